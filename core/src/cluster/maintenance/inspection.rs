//! One pass over everything in a bucket that the cluster needs.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};

use super::access::{BucketAccess, MaintenanceError};
use crate::cluster::chain::evidence;
use crate::cluster::keys::{self, JournalListing, SharedObjectId};
use crate::cluster::logs::assembly::AssembledLog;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::brokers_and_leaders::{ClusterMetadata, JournalSpan};
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::metadata::scan::{MetadataDamage, MetadataScan};
use crate::cluster::{BrokerRegistration, Incarnation, Leadership, NodeId};
use crate::damage::{CheckReport, Damage, Impact};
use crate::types::{PartitionId, TopicPartition};

/// The node id and host with which a repair joins the cluster. No broker can advertise that host.
pub(super) const REPAIR_NODE: NodeId = NodeId::MAX;
pub(super) const REPAIR_HOST: &str = "verdict repair";

/// The maximum number of times that a journal is listed.
const LISTINGS_MAX: usize = 8;

/// The metadata and logs of a bucket, and their damage.
#[derive(Debug, Default)]
pub(super) struct Inspection {
    pub(super) state: ClusterMetadata,
    pub(super) metadata_damage: Vec<MetadataDamage>,
    /// Every log at its current epoch. Empty if metadata is lost.
    pub(super) logs: ChunkMap<Leadership, AssembledLog>,
    /// The journal spans of those logs.
    pub(super) spans: ChunkMap<Leadership, Vec<JournalSpan>>,
    /// The damaged checkpoints and journal objects that no log needs.
    pub(super) harmless: Vec<Damage>,
    /// The incarnations of repairs that did not finish.
    pub(super) interrupted: ChunkSet<Incarnation>,
}

impl Inspection {
    pub(super) fn read(bucket: &mut BucketAccess<'_, '_>) -> Result<Self, MaintenanceError> {
        let scan = MetadataScan::read(&mut |op| bucket.perform(op))?;
        let mut inspection = Self { metadata_damage: scan.damage.clone(), ..Self::default() };
        if scan.lost().is_some() {
            return Ok(inspection);
        }
        if scan.objects.is_empty() && scan.base.next() == 0 {
            return Err(MaintenanceError::NoCluster);
        }
        inspection.apply_metadata(&scan)?;
        inspection.spans = inspection.find_spans(bucket)?;
        let takeover = Takeover::new(inspection.spans.clone());
        let outcome = takeover.run(|op| bucket.perform(op))?;
        inspection.logs = outcome.logs;
        inspection.harmless = outcome.harmless.into_iter().map(|(_, damage)| damage).collect();
        inspection.verify_segments(bucket)?;
        Ok(inspection)
    }

    fn apply_metadata(&mut self, scan: &MetadataScan) -> Result<(), MaintenanceError> {
        self.state = scan.base.clone();
        for object in &scan.objects {
            let number = self.state.next();
            let unsupported =
                |reason| MaintenanceError::Unsupported { key: keys::metadata(number), reason };
            let entries =
                entry::decode(&object.content).map_err(|it| unsupported(it.to_string()))?;
            for entry in &entries {
                match entry {
                    MetadataEntry::Join { member, .. } if member.host == REPAIR_HOST => {
                        self.interrupted.insert(Incarnation(number));
                    }
                    MetadataEntry::Checkpointed { .. } => {
                        self.interrupted.remove(&object.writer);
                    }
                    _ => {}
                }
            }
            self.state.apply(object.writer, entries).map_err(|it| unsupported(it.to_string()))?;
        }
        Ok(())
    }

    /// Returns the journal spans of every log, including that of its current leader.
    fn find_spans(
        &self,
        bucket: &mut BucketAccess<'_, '_>,
    ) -> Result<ChunkMap<Leadership, Vec<JournalSpan>>, MaintenanceError> {
        let mut ends = ChunkMap::new();
        for (node, broker) in self.state.members() {
            ends.insert(*node, (broker.incarnation, journal_end(bucket, broker.incarnation)?));
        }
        let spans = self.state.partitions().iter().map(|(id, placement)| {
            let epoch = placement.epoch;
            let leader = placement.leader.and_then(|it| ends.get(&it));
            let own = leader.map(|&(incarnation, end)| JournalSpan { incarnation, epoch, end });
            let spans = placement.previous_spans.iter().copied().chain(own).collect();
            (Leadership::new(*id, epoch), spans)
        });
        Ok(spans.collect())
    }

    fn verify_segments(
        &mut self,
        bucket: &mut BucketAccess<'_, '_>,
    ) -> Result<(), MaintenanceError> {
        let mut unverified = Vec::new();
        for (leadership, log) in &mut self.logs {
            log.image.drop_deleted_segments(leadership.partition);
            let segments = log.image.prefix.segments.iter();
            let new = segments.filter(|it| !bucket.intact.contains(&it.path(leadership.partition)));
            unverified.extend(new.map(|segment| (*leadership, *segment)));
        }
        bucket.expect_bytes(unverified.iter().map(|(_, segment)| segment.bytes).sum());
        // Read each shared object once, instead of once for each of its segments.
        unverified.order_by_key(|(_, segment)| segment.shared);
        for (leadership, segment) in unverified {
            bucket.preload(segment.shared.map(|location| location.object))?;
            let log = self.logs.get_mut(&leadership).expect("the segment belongs to a log");
            let prefix = Some(&log.image.prefix);
            log.damage.extend(bucket.read_segment(leadership.partition, &segment, prefix)?.damage);
        }
        bucket.preload(None)
    }

    pub(super) fn name(&self, id: PartitionId) -> TopicPartition {
        self.state.topic_partition(id).expect("every partition belongs to a topic")
    }

    fn current(&self, id: PartitionId) -> Option<Leadership> {
        Some(Leadership::new(id, self.state.partitions().get(&id)?.epoch))
    }

    pub(super) fn log(&self, id: PartitionId) -> Option<&AssembledLog> {
        self.logs.get(&self.current(id)?)
    }

    /// Returns whether a log still needs what an incarnation wrote to it in this leader epoch.
    pub(super) fn has_span(&self, incarnation: Incarnation, log: Leadership) -> bool {
        let spans = self.current(log.partition).and_then(|current| self.spans.get(&current));
        spans.into_iter().flatten().any(|it| it.incarnation == incarnation && it.epoch == log.epoch)
    }

    /// Returns how to save the logs that are damaged in the bucket, but that a running broker may
    /// still hold in memory.
    pub(super) fn rescue_advice(&self) -> Option<String> {
        let mut files = ChunkSet::new();
        let mut commands = ChunkSet::new();
        for (current, log) in &self.logs {
            let placement = &self.state.partitions()[&current.partition];
            let leader = placement.leader.and_then(|node| self.state.members().get(&node));
            let Some(leader) = leader.filter(|it| it.registration.host != REPAIR_HOST) else {
                continue;
            };
            // A leader that had to read the damaged object has never loaded the log.
            let was_inherited = |key: &str| {
                let owner = SharedObjectId::parse(key).map(|id| id.owner);
                let owner = owner.or_else(|| keys::incarnation_of(key));
                !placement.previous_spans.is_empty() && owner != Some(leader.incarnation)
            };
            for damage in &log.damage {
                if damage.impact == Impact::Offline && !was_inherited(&damage.file) {
                    let BrokerRegistration { id, host, port, .. } = &leader.registration;
                    files.insert(damage.file.as_str());
                    commands.insert(format!("`verdict broker drain {id} -b {host}:{port}`"));
                }
            }
        }
        if files.is_empty() {
            return None;
        }
        let files = Vec::from_iter(files).join(", ");
        let commands = Vec::from_iter(commands).join(" and ");
        Some(format!(
            "a running broker may still have the data of {files} in memory, so do not kill it; to \
             save the data, run {commands}, or stop the broker with SIGTERM, and then check again"
        ))
    }

    pub(super) fn report(&self) -> CheckReport {
        let mut report = CheckReport::default();
        report.rescue_advice = self.rescue_advice();
        report.bucket_format = (self.state.next() > 0).then(|| self.state.format());
        report.damage.extend(self.metadata_damage.iter().map(|it| it.damage.clone()));
        report.damage.extend(self.harmless.iter().cloned());
        for (leadership, AssembledLog { image, damage, .. }) in &self.logs {
            let partition = self.name(leadership.partition);
            report.damage.extend(damage.iter().map(|it| it.clone().in_partition(&partition)));
            report.partitions += 1;
            report.verified_bytes += image.tail_bytes();
            report.verified_bytes += image.prefix.segments.iter().map(|it| it.bytes).sum::<u64>();
        }
        report
    }
}

/// Lists the objects of a live incarnation until the listing has a checkpoint or the first object.
/// An outdated listing only causes another pass. A journal that is empty or has lost its checkpoint
/// has neither in several listings.
fn list_journal(
    bucket: &mut BucketAccess<'_, '_>,
    incarnation: Incarnation,
) -> Result<Vec<String>, MaintenanceError> {
    let mut listed = Vec::new();
    let mut is_unchanged = true;
    for attempt in 0..LISTINGS_MAX {
        let previous =
            core::mem::replace(&mut listed, bucket.list(&keys::incarnation(incarnation))?);
        let base = JournalListing::parse(incarnation, &listed).base_key(incarnation);
        if listed.contains(&base) {
            return Ok(listed);
        }
        // A broker that keeps writing to a damaged journal only adds objects.
        is_unchanged &=
            attempt == 0 || previous.iter().all(|key| listed.binary_search(key).is_ok());
    }
    if is_unchanged { Ok(listed) } else { Err(MaintenanceError::KeepsChanging) }
}

/// Returns the first object number of a live incarnation's journal that may be uncommitted.
fn journal_end(
    bucket: &mut BucketAccess<'_, '_>,
    incarnation: Incarnation,
) -> Result<u64, MaintenanceError> {
    let listed = list_journal(bucket, incarnation)?;
    let numbers = keys::journal_numbers(incarnation, &listed);
    let mut end = JournalListing::parse(incarnation, &listed).end;
    for &number in numbers.range(end..).rev() {
        let bytes = bucket.get(&keys::journal(incarnation, number))?;
        let object = bytes.and_then(|bytes| evidence::unpack_journal(&bytes, number).ok());
        end = end.max(evidence::written_below(number, object.as_ref().map(|(header, _)| *header)));
        if object.is_some() {
            break;
        }
    }
    while numbers.contains(&end) {
        end += 1;
    }
    Ok(end)
}
