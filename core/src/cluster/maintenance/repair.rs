//! Plans and applies a repair.
//!
//! Damaged metadata objects are replaced from their copies. To repair logs, the repair acts as a
//! broker: it joins the cluster and thereby leads every partition, writes one checkpoint of all
//! logs, and leaves. Every step leaves a bucket that brokers can use, and the
//! conditional PUTs of the metadata detect a broker that starts in the meantime. Brokers later
//! delete the objects that the checkpoint has replaced.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::access::{BucketAccess, MaintenanceError, SegmentContent};
use super::coordinator_logs::{correct_transactions, read_history};
use super::inspection::{Inspection, REPAIR_HOST, REPAIR_NODE};
use super::pieces::{LogPieces, REPAIR_NUMBER};
use super::rebuild::LogRebuilder;
use super::salvage::{Salvage, SalvagedLog};
use crate::batch::{StoredBatch, join};
use crate::cluster::chain::envelope::{self, BucketObjectKind, ObjectHeader};
use crate::cluster::keys::SharedObjectId;
use crate::cluster::logs::checkpoint_format::CheckpointEncoder;
use crate::cluster::logs::image::BucketLogImage;
use crate::cluster::logs::remote_segment::RemoteSegment;
use crate::cluster::logs::shared_object;
use crate::cluster::metadata::entry::{self, BrokerProperties, FORMAT, MetadataEntry};
use crate::cluster::metadata::scan::{MetadataDamage, is_placeholder, repack};
use crate::cluster::{BrokerRegistration, BucketOp, Incarnation, Leadership, keys};
use crate::damage::{Impact, RepairReport};
use crate::partition::snapshot::with_latest_producers_kept;
use crate::txn::history::TxnHistory;
use crate::types::PartitionId;

/// A change to the bucket.
#[derive(Clone, Debug)]
enum RepairStep {
    Create(String, Bytes),
    Delete(String),
    Copy(SharedObjectCopy),
    /// Seals the journal of a repair, unless a broker has already done so.
    Seal(Incarnation),
}

/// A copy of a shared object that belongs to the repair.
#[derive(Clone, Debug)]
struct SharedObjectCopy {
    from: SharedObjectId,
    to: SharedObjectId,
    /// The segments in it that a log needs.
    segments: Vec<(PartitionId, RemoteSegment)>,
}

impl SharedObjectCopy {
    fn perform(&self, bucket: &mut BucketAccess<'_, '_>) -> Result<(), MaintenanceError> {
        let bytes = bucket.get(&self.from.key())?.unwrap_or_default();
        for (id, segment) in &self.segments {
            let stored = shared_object::slice(&bytes, segment.position(), segment.stored_bytes());
            if !SegmentContent::verify(*id, segment, None, &stored).damage.is_empty() {
                return Err(MaintenanceError::Conflict(self.from.key()));
            }
        }
        bucket.create(&self.to.key(), &bytes)
    }
}

/// The changes of a repair, in the order in which they are applied.
#[derive(Debug, Default)]
pub(super) struct RepairPlan {
    pub(super) report: RepairReport,
    /// The objects that are copied to the quarantine before any other change.
    quarantined: ChunkSet<String>,
    steps: Vec<RepairStep>,
    now_ms: i64,
}

impl RepairPlan {
    pub(super) fn new(
        bucket: &mut BucketAccess<'_, '_>,
        inspection: Inspection,
        now_ms: i64,
    ) -> Result<Self, MaintenanceError> {
        let mut plan = Self { now_ms, ..Self::default() };
        plan.report.damage = inspection.report().damage;
        let lost =
            inspection.metadata_damage.iter().filter(|it| it.damage.impact == Impact::CannotStart);
        plan.report.unrepairable = lost.map(|it| it.damage.clone()).collect();
        if !plan.report.unrepairable.is_empty() {
            return Ok(plan);
        }
        let members = inspection.state.members();
        let brokers = members.iter().filter(|(_, it)| it.registration.host != REPAIR_HOST);
        let brokers: Vec<_> = brokers.map(|(node, _)| *node).collect();
        if !brokers.is_empty() {
            return Err(match inspection.rescue_advice() {
                Some(advice) => MaintenanceError::SavableByBroker { running: brokers, advice },
                None => MaintenanceError::Running(brokers),
            });
        }
        for damage in plan.report.damage.clone() {
            plan.quarantine(bucket, damage.file)?;
        }
        for MetadataDamage { damage, replacement } in inspection.metadata_damage.clone() {
            plan.report.actions.push(match &replacement {
                Some(bytes) if is_placeholder(bytes) => {
                    format!("replace {} with a placeholder", damage.file)
                }
                Some(_) => format!("restore {} from another copy", damage.file),
                None => {
                    format!("delete {}, which the metadata objects make redundant", damage.file)
                }
            });
            plan.steps.push(RepairStep::Delete(damage.file.clone()));
            if let Some(bytes) = replacement {
                plan.steps.push(RepairStep::Create(damage.file, bytes));
            }
        }
        let has_damaged_log = inspection.logs.values().any(|log| !log.damage.is_empty());
        if has_damaged_log || !inspection.harmless.is_empty() || !members.is_empty() {
            plan.rewrite_logs(bucket, &inspection)?;
        }
        Ok(plan)
    }

    fn quarantine(
        &mut self,
        bucket: &mut BucketAccess<'_, '_>,
        key: String,
    ) -> Result<(), MaintenanceError> {
        // The report of a missing checkpoint names only its prefix.
        if !key.ends_with('/')
            && !self.quarantined.contains(&key)
            && bucket.perform(BucketOp::look_for(key.clone()))?.into_bytes().is_some()
        {
            self.report.actions.push(format!("copy {key} to {}/", keys::QUARANTINE));
            self.quarantined.insert(key);
        }
        Ok(())
    }

    fn rewrite_logs(
        &mut self,
        bucket: &mut BucketAccess<'_, '_>,
        inspection: &Inspection,
    ) -> Result<(), MaintenanceError> {
        let salvage = Salvage::run(bucket, inspection)?;
        for key in &salvage.incomplete_objects {
            self.quarantine(bucket, key.clone())?;
        }
        let is_intact = salvage.logs.values().all(SalvagedLog::is_intact);
        let history =
            if is_intact { None } else { Some(read_history(bucket, inspection, &salvage)?) };
        let incarnation = Incarnation(inspection.state.next());
        let mut entries = Vec::new();
        if let Some(interrupted) = inspection.state.members().get(&REPAIR_NODE) {
            self.steps.push(RepairStep::Seal(interrupted.incarnation));
            entries.push(MetadataEntry::End { incarnation: interrupted.incarnation, end: 0 });
        }
        let format = inspection.state.format();
        if format < FORMAT {
            self.report
                .actions
                .push(format!("upgrade the bucket from format {format} to {FORMAT}"));
            entries.push(MetadataEntry::Bootstrap { format: FORMAT });
        }
        let host = REPAIR_HOST.into();
        let listeners = String::new();
        let member = BrokerRegistration { id: REPAIR_NODE, host, port: 0, listeners };
        entries.push(MetadataEntry::Join {
            member,
            properties: BrokerProperties { format_max: FORMAT, ..BrokerProperties::default() },
            process: Default::default(),
        });
        self.append_metadata(incarnation.0, Incarnation(0), &entries);
        let mut images = ChunkMap::new();
        for (current, log) in &inspection.logs {
            let leadership = Leadership::new(current.partition, current.epoch.saturating_add(1));
            let image = match salvage.logs.get(current) {
                None => log.image.clone(),
                Some(salvaged) if salvaged.is_intact() => salvaged.log.image.clone(),
                Some(salvaged) => {
                    let history = history.as_ref().expect("a log is not intact");
                    self.rebuild_log(bucket, inspection, leadership, salvaged, history)?
                }
            };
            images.insert(current.partition, (leadership, image));
        }
        if let Some(history) = &history {
            correct_transactions(inspection, history, &mut images, &mut self.report);
        }
        let mut encoder = CheckpointEncoder::default();
        let mut copies = ChunkMap::new();
        for (leadership, mut image) in images.into_values() {
            reference_copies(leadership.partition, &mut image, incarnation, &mut copies);
            encoder.put(leadership, image.log_start, &image.prefix, &image.tail);
        }
        self.steps.extend(copies.into_values().map(RepairStep::Copy));
        let key = keys::checkpoint(incarnation, 0);
        self.report.actions.push(format!("write {key}, which replaces all journals"));
        let header = ObjectHeader { kind: CheckpointEncoder::KIND, writer: incarnation, nonce: 0 };
        self.steps.push(RepairStep::Create(key, join(&envelope::pack(header, encoder.finish()))));
        self.steps.push(RepairStep::Seal(incarnation));
        let through = incarnation.0 + 1;
        let entries =
            [MetadataEntry::Checkpointed { through }, MetadataEntry::End { incarnation, end: 0 }];
        self.append_metadata(through, incarnation, &entries);
        Ok(())
    }

    fn append_metadata(&mut self, number: u64, writer: Incarnation, entries: &[MetadataEntry]) {
        let bytes = repack(number, writer, &entry::encode(entries)).bytes;
        self.steps.push(RepairStep::Create(keys::metadata(number), bytes.clone()));
        self.steps.push(RepairStep::Create(keys::metadata_copy(number), bytes));
    }

    fn rebuild_log(
        &mut self,
        bucket: &mut BucketAccess<'_, '_>,
        inspection: &Inspection,
        leadership: Leadership,
        salvaged: &SalvagedLog,
        history: &TxnHistory,
    ) -> Result<BucketLogImage, MaintenanceError> {
        let log = &salvaged.log;
        let Leadership { partition: id, epoch } = leadership;
        let partition = inspection.name(id);
        let number = REPAIR_NUMBER | inspection.state.next();
        let pieces = LogPieces::collect(bucket, id, salvaged, &inspection.interrupted)?;
        let before: Vec<_> = log.image.object_keys(id).chain(pieces.unreferenced.clone()).collect();
        let mut rebuilt = LogRebuilder::new(id, partition.clone(), log, history)
            .run(bucket, log, pieces, epoch, number)?;
        let producers = &mut rebuilt.image.prefix.log_state.producers;
        *producers = with_latest_producers_kept(core::mem::take(producers), self.now_ms);
        for damage in &log.damage {
            self.quarantine(bucket, damage.file.clone())?;
        }
        let kept: ChunkSet<String> = rebuilt.image.object_keys(id).collect();
        for key in before.into_iter().filter(|key| !kept.contains(key)) {
            self.quarantine(bucket, key)?;
        }
        if !rebuilt.removed.is_empty() {
            let parts: Vec<_> = rebuilt.removed.iter().flat_map(StoredBatch::parts).collect();
            let bytes = join(&parts);
            let key = keys::quarantined(&format!("{}/removed", keys::log(id)), &bytes);
            self.report.actions.push(format!(
                "move the batches of {partition} whose transaction has an unknown outcome to {key}"
            ));
            self.steps.push(RepairStep::Create(key, bytes));
        }
        for put in rebuilt.puts {
            if let BucketOp::Create { key, data } = put {
                self.steps.push(RepairStep::Create(key, join(&data)));
            }
        }
        let start = rebuilt.image.log_start;
        let end = rebuilt.image.end();
        self.report.actions.push(format!(
            "rebuild {partition} with log start offset {start} and log end offset {end}"
        ));
        self.report.lost.extend(rebuilt.lost);
        self.report.transactions.extend(rebuilt.transactions);
        Ok(rebuilt.image)
    }

    pub(super) fn apply(&self, bucket: &mut BucketAccess<'_, '_>) -> Result<(), MaintenanceError> {
        for key in &self.quarantined {
            let bytes = bucket.get(key)?.ok_or_else(|| MaintenanceError::Conflict(key.clone()))?;
            bucket.create(&keys::quarantined(key, &bytes), &bytes)?;
        }
        for step in &self.steps {
            match step {
                RepairStep::Create(key, bytes) => bucket.create(key, bytes)?,
                RepairStep::Copy(copy) => copy.perform(bucket)?,
                RepairStep::Delete(key) => {
                    bucket.perform(BucketOp::Delete { key: key.clone() })?;
                }
                &RepairStep::Seal(writer) => {
                    let key = keys::journal(writer, 0);
                    let header = ObjectHeader { kind: BucketObjectKind::Seal, writer, nonce: 0 };
                    if bucket.get(&key)?.is_none() {
                        bucket.create(&key, &join(&envelope::pack(header, Vec::new())))?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Makes a log reference copies of its shared objects that belong to the repair, because the
/// originals are deleted with the journals. `copies` has the objects that are copied so far.
fn reference_copies(
    id: PartitionId,
    image: &mut BucketLogImage,
    owner: Incarnation,
    copies: &mut ChunkMap<SharedObjectId, SharedObjectCopy>,
) {
    image.drop_shared_log_state(|_| true);
    for segment in &mut image.prefix.segments {
        let original = *segment;
        let Some(location) = &mut segment.shared else { continue };
        let from = location.object;
        let to = SharedObjectId { owner, number: copies.len() as u64 + 1 };
        let copy = copies.entry(from).or_insert_with(|| SharedObjectCopy {
            from,
            to,
            segments: Vec::new(),
        });
        copy.segments.push((id, original));
        location.object = copy.to;
    }
}
