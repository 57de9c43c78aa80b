//! Finds the ends that the metadata chain and all journals had at one instant.
//!
//! A transaction spans the journals of several brokers, so ends from different times could include
//! its commit marker but not its records. Chains only grow: if a round of probes finds no new
//! change in any chain, the known ends hold the changes that existed when the round began. On a busy
//! cluster that happens only while the brokers pause their journals, which a metadata entry asks
//! them to do.
//!
//! Heartbeats are not changes. They continue during a pause, and with many brokers or a short lease
//! every round finds one.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use super::metadata::{MetadataCopy, get_checked};
use crate::backup::error::{BackupError, CopyError, SourceProblem};
use crate::backup::io::{BucketIo, NewObject, create_all, get, keys_of, perform_all};
use crate::backup::writer::BackupWriter;
use crate::cluster::chain::envelope::{self, BucketObjectKind, ObjectHeader};
use crate::cluster::chain::evidence;
use crate::cluster::keys::{self, JournalListing};
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::metadata::entry::{self, MetadataEntry};
use crate::cluster::{BucketOp, BucketOutcome, Incarnation};
use crate::id_generator::IdGenerator;

/// The number of objects per journal that one round probes for.
const PROBES: usize = 8;
/// The length of a probe, which exceeds the size of a heartbeat.
const PROBE_BYTES: u32 = 64;
/// The wait after a round that found new changes.
const ROUND_INTERVAL_MS: u64 = 10;
/// The number of rounds before the first pause, so that an idle cluster is not paused.
const ROUNDS_WITHOUT_PAUSE: u32 = 4;
/// The time for the brokers to notice a pause request. It exceeds the default interval at which
/// they poll the metadata.
const NOTICE_MS: u64 = 1_200;
/// The lengths of the pauses that are requested in turn.
const PAUSES_MS: [u32; 8] = [200, 400, 800, 1_600, 2_000, 2_000, 2_000, 2_000];
/// A gap in a live broker's journal is attributed to a crash once it has outlasted the longest
/// lease, which is assumed to be at least this long.
const GAP_LEASE_MS_MIN: u64 = 6_000;
const GAP_CHECK_INTERVAL_MS: u64 = 100;

/// One incarnation's journal.
#[derive(Clone, Debug)]
struct JournalEnd {
    listing: JournalListing,
    /// The last object, if the incarnation is live and that object follows a missing one.
    after_gap: Option<u64>,
    /// Whether the listing [cannot have missed a checkpoint](JournalListing).
    is_confirmed: bool,
}

/// The journals that are needed to rebuild all logs.
#[derive(Clone, Debug)]
pub(super) struct JournalCut {
    journals: ChunkMap<Incarnation, JournalEnd>,
}

impl JournalCut {
    /// Returns a cut, and advances `metadata` to the same instant.
    pub(super) fn take(
        bucket: &mut BucketIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
        metadata: &mut MetadataCopy,
        ids: &mut IdGenerator,
    ) -> Result<Self, CopyError> {
        let mut pauses = PAUSES_MS.into_iter();
        let mut next_pause_ms = 0;
        let mut rounds = 0;
        let mut cut = Self::list(bucket, &metadata.state)?;
        loop {
            rounds += 1;
            let mut is_stale = false;
            if cut.probe(bucket)? {
                writer.observer.sleep_ms(ROUND_INTERVAL_MS);
            } else if let Some(cut) = cut.complete(bucket, writer, &metadata.state)? {
                return Ok(cut);
            } else {
                is_stale = true;
            }
            if rounds >= ROUNDS_WITHOUT_PAUSE && writer.observer.now_ms() >= next_pause_ms {
                let Some(ms) = pauses.next() else {
                    let problem = "did not pause long enough; a broker pauses for at most a third of \
                         verdict.lease.ms, brokers of earlier releases do not pause, and no pause \
                         counts in which a partition moves";
                    return Err(BackupError::SourceTooBusy(SourceProblem::new(
                        "the journals",
                        problem,
                        0,
                    ))
                    .into());
                };
                request_pause(bucket, writer, metadata, ids, ms)?;
                next_pause_ms = writer.observer.now_ms() + NOTICE_MS + u64::from(ms);
            }
            metadata.read_new(bucket, writer)?;
            if is_stale || !cut.journals.keys().eq(&needed(&metadata.state)) {
                cut = Self::list(bucket, &metadata.state)?;
            }
        }
    }

    fn list(bucket: &mut BucketIo<'_>, state: &ClusterMetadata) -> Result<Self, BackupError> {
        let needed = needed(state);
        let lists = needed.iter().map(|it| BucketOp::List { folder: keys::incarnation(*it) });
        let mut journals = ChunkMap::new();
        for (&incarnation, outcome) in needed.iter().zip(perform_all(bucket, lists)?) {
            let listed = keys_of(outcome);
            let listing = JournalListing::parse(incarnation, &listed);
            let numbers =
                listed.iter().filter_map(|key| key.split_once("/journal/")?.1.parse().ok());
            let after_gap =
                numbers.max().filter(|last| *last > listing.end && state.is_live(incarnation));
            // An incarnation that has ended writes no further checkpoint.
            let is_confirmed = !state.is_live(incarnation);
            journals.insert(incarnation, JournalEnd { listing, after_gap, is_confirmed });
        }
        Ok(Self { journals })
    }

    /// Advances the ends past the new objects. Returns whether any of them may be more than a
    /// heartbeat. Probes are used because a LIST can take longer than a pause.
    fn probe(&mut self, bucket: &mut BucketIo<'_>) -> Result<bool, BackupError> {
        let probes = self.journals.iter().flat_map(|(incarnation, journal)| {
            (journal.listing.end..).take(PROBES).map(|number| keys::journal(*incarnation, number))
        });
        let reads = probes.map(|key| BucketOp::Read { key, position: 0, length: PROBE_BYTES });
        let outcomes = perform_all(bucket, reads)?;
        let mut has_grown = false;
        for (journal, outcomes) in self.journals.values_mut().zip(outcomes.chunks(PROBES)) {
            let found = outcomes.iter().take_while(|it| **it != BucketOutcome::Absent).count();
            journal.listing.end += found as u64;
            has_grown |= found == PROBES || !outcomes[..found].iter().all(is_heartbeat);
        }
        Ok(has_grown)
    }

    /// Adds the newest checkpoints to the ends that the last round confirmed. Returns `None` if the
    /// metadata has changed since, or a checkpoint is past its journal's end. Objects that the
    /// round did not find may then have been deleted.
    fn complete(
        &self,
        bucket: &mut BucketIo<'_>,
        writer: &mut BackupWriter<'_, '_>,
        state: &ClusterMetadata,
    ) -> Result<Option<Self>, CopyError> {
        let lease_ms = state.longest_lease_ms().max(GAP_LEASE_MS_MIN);
        let mut checks = 0;
        let checks_max = lease_ms * 4 / 3 / GAP_CHECK_INTERVAL_MS;
        loop {
            let mut cut = Self::list(bucket, state)?;
            cut.confirm_listings(bucket)?;
            if get(bucket, &keys::metadata(state.next()))?.is_some() {
                return Ok(None);
            }
            for (incarnation, JournalEnd { listing, after_gap, .. }) in &mut cut.journals {
                let end = self.end(*incarnation);
                if listing.is_checkpointed(end) {
                    return Ok(None);
                }
                if listing.end != end {
                    *after_gap = None;
                }
                listing.end = end;
            }
            // A PUT in flight leaves a gap or an empty journal only briefly.
            checks += 1;
            if cut.journals.values().all(|it| it.is_confirmed) || checks == checks_max {
                cut.check_gaps(bucket)?;
                if cut.gaps().next().is_none() || checks == checks_max {
                    return Ok(Some(cut));
                }
            }
            writer.observer.sleep_ms(GAP_CHECK_INTERVAL_MS);
        }
    }

    fn confirm_listings(&mut self, bucket: &mut BucketIo<'_>) -> Result<(), BackupError> {
        let unconfirmed = self.journals.iter_mut().filter(|(_, it)| !it.is_confirmed);
        let unconfirmed: Vec<_> = unconfirmed.collect();
        let bases =
            unconfirmed.iter().map(|(of, it)| BucketOp::look_for(it.listing.base_key(**of)));
        let outcomes = perform_all(bucket, bases)?;
        for ((_, journal), outcome) in unconfirmed.into_iter().zip(outcomes) {
            journal.is_confirmed = outcome != BucketOutcome::Absent;
        }
        Ok(())
    }

    /// Returns each incarnation with a gap, and the number of its last object.
    fn gaps(&self) -> impl Iterator<Item = (Incarnation, u64)> {
        self.journals
            .iter()
            .filter_map(|(incarnation, journal)| Some((*incarnation, journal.after_gap?)))
    }

    /// Fails if the last object of a journal shows that a missing object was committed.
    fn check_gaps(&self, bucket: &mut BucketIo<'_>) -> Result<(), CopyError> {
        for (incarnation, last) in self.gaps() {
            let object = get_checked(bucket, &keys::journal(incarnation, last))?;
            let header =
                object.and_then(|bytes| Some(evidence::unpack_journal(&bytes, last).ok()?.0));
            let end = self.end(incarnation);
            if evidence::written_below(last, header) > end {
                return Err(
                    SourceProblem::new(keys::journal(incarnation, end), "is missing", 0).into()
                );
            }
        }
        Ok(())
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        let warning = |incarnation| {
            let key = keys::journal(incarnation, self.end(incarnation));
            format!("{key} is missing, as after a crash; the journal was copied up to that object")
        };
        let is_incomplete = |it: &JournalEnd| it.after_gap.is_some() || !it.is_confirmed;
        self.journals
            .iter()
            .filter(|(_, it)| is_incomplete(it))
            .map(|(of, _)| warning(*of))
            .collect()
    }

    /// Returns the first object number of a journal that is not part of the cut.
    pub(super) fn end(&self, incarnation: Incarnation) -> u64 {
        self.journals.get(&incarnation).map_or(0, |journal| journal.listing.end)
    }

    /// Returns the keys of the newest checkpoints and of the journal objects after them.
    pub(super) fn object_keys(&self) -> ChunkSet<String> {
        let mut all = ChunkSet::new();
        for (&incarnation, JournalEnd { listing, .. }) in &self.journals {
            if let Some(number) = listing.checkpoint {
                all.insert(keys::checkpoint(incarnation, number));
            }
            let numbers = listing.checkpoint.unwrap_or(0)..listing.end;
            all.extend(numbers.map(|number| keys::journal(incarnation, number)));
        }
        all
    }
}

/// Returns whether a probe has read a whole journal object without changes.
fn is_heartbeat(outcome: &BucketOutcome) -> bool {
    let BucketOutcome::Bytes(bytes) = outcome else { return false };
    envelope::unpack(bytes).is_ok_and(|(header, content)| {
        header.kind == BucketObjectKind::Journal && content.is_empty()
    })
}

/// Returns the live incarnations, and the ended ones whose journals still hold part of a log.
fn needed(state: &ClusterMetadata) -> ChunkSet<Incarnation> {
    let spans = state.partitions().values().flat_map(|placement| &placement.previous_spans);
    let live = state.members().values().map(|broker| broker.incarnation);
    spans.map(|span| span.incarnation).chain(live).collect()
}

/// Appends a pause request to the metadata chain.
fn request_pause(
    bucket: &mut BucketIo<'_>,
    writer: &mut BackupWriter<'_, '_>,
    metadata: &mut MetadataCopy,
    ids: &mut IdGenerator,
    ms: u32,
) -> Result<(), CopyError> {
    tracing::info!(ms, "asking the brokers to pause their journals");
    loop {
        metadata.read_new(bucket, writer)?;
        let number = metadata.state.next();
        // The object may have been lost, and its number must not be taken again.
        if get(bucket, &keys::metadata_copy(number))?.is_some() {
            let object = get_checked(bucket, &keys::metadata(number))?;
            metadata.add(bucket, writer, object)?;
            continue;
        }
        let kind = BucketObjectKind::Metadata;
        let nonce = evidence::with_number(ids.next_id().0, number);
        let content = Vec::from([entry::encode(&[MetadataEntry::PauseJournals { ms }])]);
        let data = envelope::pack(ObjectHeader { kind, writer: Incarnation(0), nonce }, content);
        let object = |key| Vec::from([NewObject { key, data: data.clone() }]);
        if create_all(bucket, object(keys::metadata(number)))?.is_empty() {
            create_all(bucket, object(keys::metadata_copy(number)))?;
            return Ok(());
        }
    }
}
