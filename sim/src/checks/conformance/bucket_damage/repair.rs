//! Repairs a bucket, and checks that every loss is both named and necessary.

use verdict_collections::ChunkSet;
use verdict_core::damage::RepairReport;
use verdict_core::in_memory::InMemoryBucket;
use verdict_core::types::{Offset, TopicPartition};

use super::copies::{BatchId, batches_in};
use super::damaged_object::DamagedObject;
use super::setup::Setup;
use super::workload::{PARTITIONS, TIMEOUT_MS, Workload, WrittenBatch, WrittenLog};
use crate::checks::conformance::harness::{check_eq, check_that};
use crate::checks::conformance::single_broker::{PartitionRead, TOPIC};
use crate::checks::conformance::{CheckFailure, CheckResult};

/// The states PrepareCommit and CompleteCommit in a record of `__transaction_state`.
const COMMIT_STATES: [u8; 2] = [2, 4];

/// A bucket before and after its repair, and what consumers then read.
struct Repaired<'a> {
    workload: &'a Workload,
    before: InMemoryBucket,
    after: InMemoryBucket,
    report: RepairReport,
    reads: Vec<PartitionRead>,
}

/// Returns whether the repair has lost records. It may lose only those of `damaged`.
pub(super) fn check_repair(
    setup: &mut Setup,
    workload: &mut Workload,
    mut bucket: InMemoryBucket,
    damaged: Option<&DamagedObject>,
) -> CheckResult<bool> {
    let before = bucket.clone();
    let plan = setup.repair(&mut bucket, false)?;
    check_that("a dry run changes nothing", bucket == before)?;
    let report = setup.repair(&mut bucket, true)?;
    check_eq("the report of the dry run", &plan, &report)?;
    check_eq("damage after the repair", setup.find_damage(&bucket)?, Vec::new())?;
    for bytes in report.damage.iter().filter_map(|damage| before.objects.get(&damage.file)) {
        let is_kept = bucket.with_prefix("quarantine").any(|(_, kept)| kept == bytes);
        check_that("the repair keeps the damaged object", is_kept)?;
    }
    if bucket == before {
        return Ok(false);
    }
    let mut broker = setup.start(bucket.clone())?;
    workload.resume_transactions(&mut broker)?;
    let mut reads = Vec::new();
    for partition in 0..PARTITIONS {
        let last = workload.written[partition].keys().next_back().copied();
        let offset = workload.write(&mut broker, None, partition)?;
        check_that("no offset is assigned again", Some(offset) > last)?;
        reads.push(broker.read(partition as i32)?);
    }
    check_eq("damage that the broker finds after the repair", broker.damage().next(), None)?;
    let repaired = Repaired { workload, before, after: bucket, report, reads };
    repaired.check(damaged).map_err(|CheckFailure(what)| CheckFailure(format!("{what}; {plan:?}")))
}

fn name(partition: usize) -> TopicPartition {
    TopicPartition::new(TOPIC, partition as i32)
}

impl Repaired<'_> {
    fn check(&self, damaged: Option<&DamagedObject>) -> CheckResult<bool> {
        let mut has_lost = false;
        for (partition, read) in self.reads.iter().enumerate() {
            let name = name(partition);
            let written = &self.workload.written[partition];
            check_that(&format!("{name} is served after the repair"), read.end.is_some())?;
            check_eq(&format!("hanging transaction in {name}"), read.blocked_at, None)?;
            for (offset, payload) in &read.visible {
                let is_expected =
                    written.get(offset).is_some_and(|it| it.is_visible && it.payload == payload);
                let rule = format!("{name} has no aborted or unknown record at {offset}");
                check_that(&rule, is_expected)?;
            }
            has_lost |= self.missing(partition).next().is_some();
        }
        if !has_lost {
            return Ok(false);
        }
        let copies = damaged.map(|damaged| damaged.copies_in(&self.before));
        let stored = batches_in(self.before.objects.values().map(|object| &object[..]));
        let quarantined = batches_in(self.after.with_prefix("quarantine").map(|(_, it)| &it[..]));
        for partition in 0..PARTITIONS {
            for (offset, batch) in self.missing(partition) {
                let record = format!("{} at {offset}", name(partition));
                let rule = format!("the transaction of {record} cannot commit after its loss");
                check_that(&rule, !batch.is_open())?;
                let is_necessary = damaged.zip(copies.as_ref()).is_some_and(|(damaged, copies)| {
                    !copies.contains(&batch.id)
                        || self.is_outcome_lost(batch, damaged, copies)
                        || self.may_have_aborted(partition, offset, copies)
                });
                if !is_necessary {
                    return Err(CheckFailure(format!(
                        "{record} ({:?}) must be readable: an intact copy existed in {:?}, and of its \
                         marker in {:?}",
                        batch.marker,
                        self.holders(Some(batch.id)),
                        self.holders(batch.marker),
                    )));
                }
                let is_kept = quarantined.contains(&batch.id) || !stored.contains(&batch.id);
                check_that(&format!("the repair keeps the dropped batch of {record}"), is_kept)?;
                self.check_loss_is_named(partition, offset, batch)?;
            }
        }
        Ok(true)
    }

    /// Returns the keys of the objects that had a batch before the repair.
    fn holders(&self, batch: Option<BatchId>) -> Vec<&String> {
        let has_batch = |object: &[u8]| batch.is_some_and(|it| batches_in([object]).contains(&it));
        self.before.objects.iter().filter(|(_, it)| has_batch(it)).map(|(key, _)| key).collect()
    }

    /// Returns the plain and committed records that consumers do not receive.
    fn missing(&self, partition: usize) -> impl Iterator<Item = (Offset, &WrittenBatch)> {
        let visible = &self.reads[partition].visible;
        let written = self.workload.written[partition].iter().map(|(offset, it)| (*offset, it));
        written.filter(|(offset, batch)| batch.is_visible && !visible.contains_key(offset))
    }

    /// Returns whether the log no longer shows that a batch was committed. The log state shows that for
    /// the markers in segments.
    fn is_outcome_lost(
        &self,
        batch: &WrittenBatch,
        damaged: &DamagedObject,
        copies: &ChunkSet<BatchId>,
    ) -> bool {
        let Some(marker @ BatchId::Marker { offset, producer }) = batch.marker else {
            return false;
        };
        // A coordinator that has moved may write a marker again.
        let original = BatchId::Marker { offset: offset - 1, producer };
        let has_marker = |log: &&WrittenLog| {
            let mut markers = log.values().filter_map(|other| other.marker);
            markers.any(|it| it == marker || (it == original && !log.contains_key(&offset)))
        };
        let may_be_of_other_log = self.workload.written.iter().filter(has_marker).count() > 1;
        !damaged.kind.has_segments()
            && batches_in([&damaged.original[..]]).contains(&marker)
            && (may_be_of_other_log || !copies.contains(&marker))
    }

    /// Returns whether a lost batch before a record's marker may have been an ABORT marker, because
    /// no object has the coordinator's record of the commit any more.
    fn may_have_aborted(
        &self,
        partition: usize,
        offset: Offset,
        copies: &ChunkSet<BatchId>,
    ) -> bool {
        let log = &self.workload.written[partition];
        let (Some((id, epoch)), Some(BatchId::Marker { offset: end, .. })) =
            (log[&offset].transaction, log[&offset].marker)
        else {
            return false;
        };
        // The value of a coordinator's record begins with these fields, and the state follows.
        let head =
            [&id.to_be_bytes()[..], &(epoch + 1).to_be_bytes(), &TIMEOUT_MS.to_be_bytes()].concat();
        let is_commit =
            |it: &[u8]| it.starts_with(&head) && COMMIT_STATES.contains(&it[head.len()]);
        let mut objects = self.before.objects.values();
        let is_between = |id: &BatchId| matches!(id, BatchId::Marker { offset: at, .. } if (offset..end).contains(at));
        let markers = log.values().filter_map(|batch| batch.marker).filter(is_between);
        let mut between = log.range(offset..end).map(|(_, batch)| batch.id).chain(markers);
        between.any(|id| !copies.contains(&id))
            && !objects.any(|object| object.windows(head.len() + 1).any(is_commit))
    }

    fn check_loss_is_named(
        &self,
        partition: usize,
        offset: Offset,
        lost: &WrittenBatch,
    ) -> CheckResult {
        let own = name(partition);
        let mut losses = self.report.lost.iter();
        let is_named = losses.any(|loss| loss.partition == own && loss.offsets.contains(&offset));
        check_that(&format!("the repair names the loss of {own} at {offset}"), is_named)?;
        let Some((producer_id, _)) = lost.transaction else { return Ok(()) };
        let named: Vec<_> =
            self.report.transactions.iter().filter(|it| it.producer_id == producer_id).collect();
        for (other, read) in self.reads.iter().enumerate() {
            let written = &self.workload.written[other];
            for at in read.visible.keys().filter(|at| written[at].transaction == lost.transaction) {
                let is_named = named.iter().any(|it| {
                    other != partition || (it.partition == own && it.offsets.contains(at))
                });
                let rule = format!(
                    "the repair names the transaction of {own} at {offset}, which is partly visible \
                     in {} at {at}",
                    name(other)
                );
                check_that(&rule, is_named)?;
            }
        }
        Ok(())
    }
}
