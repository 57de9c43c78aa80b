//! Tests that the repair of a bucket loses only what has no intact copy.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use verdict_store::maintenance::NO_TIME;

use super::damage::{SETTLE_MS, checkpointed, journaled};
use super::test_cluster::TestCluster;
use crate::batch::{BatchBuilder, ValidatedRecords};
use crate::cluster::maintenance::{MaintenanceError, check, repair};
use crate::cluster::{BucketOp, BucketOutcome};
use crate::damage::RepairReport;
use crate::node::tests::requests::{
    ABORT, CLASSIC, COMMIT, TV2, TestProducer, TxnFlavour, add, added, batch, end, ended, produce,
    produced,
};
use crate::types::TxnDecision;

/// The number of partitions that [`layered`] fills before each of its checkpoints.
const GROUP: usize = 10;
const GROUPS: usize = 3;

fn value(partition: usize) -> String {
    format!("<record of t-{partition}>")
}

fn position(bytes: &[u8], part: &[u8]) -> Option<usize> {
    bytes.windows(part.len()).position(|it| it == part)
}

impl TestCluster {
    fn produce_marked(&mut self, partition: usize) {
        let mut batch = BatchBuilder::new(self.now.wall_ms);
        batch.push(None, Some(format!("{:x<600}", value(partition)).as_bytes()), &[]);
        let to = format!("t-{partition}");
        let request = produce(12, None, &to, ValidatedRecords::Batch(batch.build()));
        produced(self.call(self.leader(&to), 12, request)).unwrap();
    }

    /// Writes to the last partition of [`layered`] until there is a new checkpoint.
    fn run_checkpoint(&mut self) {
        let before = self.keys("/checkpoint/");
        while self.keys("/checkpoint/").iter().all(|key| before.contains(key)) {
            self.produce_record(&format!("t-{}", GROUP * GROUPS), 0, 100_000);
        }
    }

    /// Returns the keys of the objects with the record of a partition.
    fn holders(&self, partition: usize) -> Vec<String> {
        let value = value(partition);
        let mut keys = self.keys("");
        keys.retain(|key| position(&self.bucket.objects[key], value.as_bytes()).is_some());
        keys
    }

    fn edit(&mut self, key: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = self.bucket.objects[key].to_vec();
        change(&mut bytes);
        self.bucket.objects.insert(key.into(), bytes.into());
    }

    /// Returns the partitions of [`layered`] that lack their record.
    fn emptied(&mut self) -> Vec<usize> {
        let mut emptied = Vec::new();
        for at in 0..GROUP * GROUPS {
            let name = format!("t-{at}");
            let view = self.broker(1).inner.view();
            let mut logs = view.partitions();
            let start = logs.find(|it| it.topic().to_string() == name).unwrap().log_start();
            drop(logs);
            if self.read(&name, start) != [0] {
                emptied.push(at);
            }
        }
        emptied
    }
}

/// Returns a running broker on which each group of partitions has its records in another layer.
fn layered() -> TestCluster {
    let mut cluster = TestCluster::with(&[1], |config| config.verdict_journal_bytes = 4 << 20);
    cluster.create((GROUP * GROUPS + 1).try_into().unwrap(), &[]);
    for group in 0..GROUPS {
        (0..GROUP).for_each(|at| cluster.produce_marked(group * GROUP + at));
        cluster.run_checkpoint();
    }
    cluster.pass_ms(SETTLE_MS);
    assert_eq!(cluster.layers().len(), GROUPS);
    for (group, layer) in cluster.layers().into_iter().enumerate() {
        assert_eq!(cluster.holders(group * GROUP), [layer]);
    }
    cluster
}

fn stopped_with_layers() -> TestCluster {
    let mut cluster = layered();
    cluster.stop(1);
    cluster
}

/// Returns the partitions in which a report lists offset 0 as lost.
fn listed(report: &RepairReport) -> Vec<usize> {
    let lost = report.lost.iter().filter(|it| it.offsets.contains(&0));
    lost.map(|it| it.partition.partition.try_into().unwrap()).collect()
}

#[test]
fn repair_of_a_missing_layer_keeps_the_records_of_the_other_layers() {
    let intact = stopped_with_layers();
    for (group, layer) in intact.layers().into_iter().enumerate() {
        let mut cluster = intact.copy();
        cluster.remove(&layer);
        let report = cluster.repair_and_start();
        cluster.pass_ms(SETTLE_MS);
        let in_layer = Vec::from_iter(group * GROUP..(group + 1) * GROUP);
        assert_eq!((cluster.emptied(), listed(&report)), (in_layer.clone(), in_layer));
        for at in 0..GROUP * GROUPS {
            let next = cluster.try_produce(&format!("t-{at}")).unwrap();
            // Only a newer layer shows where a log ends.
            assert_eq!(next == 1, at / GROUP > group, "t-{at} continues at {next}");
            assert_ne!(next, 0);
        }
    }
}

#[test]
fn repair_takes_the_batches_of_a_layer_that_is_stored_under_another_key() {
    let mut cluster = stopped_with_layers();
    let layers = cluster.layers();
    let misdirected = cluster.bucket.objects.remove(&layers[0]).unwrap();
    cluster.bucket.objects.insert(layers[1].clone(), misdirected);
    cluster.repair_and_start();
    assert_eq!(cluster.emptied(), Vec::from_iter(GROUP..2 * GROUP));
}

#[test]
fn repair_takes_the_inherited_batches_of_a_misdirected_layer_of_another_broker() {
    let mut cluster = stopped_with_layers();
    let mut restart = || {
        let earlier = cluster.layers();
        cluster.restart(1);
        cluster.run_checkpoint();
        cluster.pass_ms(SETTLE_MS);
        cluster.stop(1);
        let layer = cluster.holders(0).into_iter().find(|key| !earlier.contains(key)).unwrap();
        (cluster.bucket.objects[&layer].clone(), layer)
    };
    let (misdirected, _) = restart();
    let (_, layer) = restart();
    for key in cluster.holders(0) {
        cluster.remove(&key);
    }
    cluster.bucket.objects.insert(layer, misdirected);
    cluster.repair_and_start();
    assert!(!cluster.emptied().contains(&0));
}

#[test]
fn flipped_bit_in_a_layer_costs_only_its_batch() {
    let mut cluster = stopped_with_layers();
    let layer = cluster.holders(13).remove(0);
    cluster.edit(&layer, |bytes| {
        let at = position(bytes, value(13).as_bytes()).unwrap();
        bytes[at] ^= 1;
    });
    let report = cluster.repair_and_start();
    assert_eq!((cluster.emptied(), listed(&report)), ([13].into(), [13].into()));
    assert!(report.lost.iter().map(|it| &it.offsets).eq([&(0..1)]));
    assert_eq!(cluster.try_produce("t-13"), Ok(1));
    assert_eq!(cluster.keys(&format!("quarantine/{layer}")).len(), 1);
}

#[test]
fn flipped_bit_outside_of_the_batches_costs_nothing() {
    let intact = stopped_with_layers();
    for key in [intact.layers().remove(1), intact.keys("/checkpoint/").remove(0)] {
        let length = intact.bucket.objects[&key].len();
        for at in [0, 4, 29, 30, 45, 46, 47, 48, 49, length - 1] {
            let mut cluster = intact.copy();
            cluster.edit(&key, |bytes| bytes[at] ^= 2);
            assert_eq!(cluster.repair_and_start().lost, [], "byte {at} of {key}");
            assert_eq!(cluster.emptied(), [0; 0]);
        }
    }
}

#[test]
fn zeroed_sector_of_a_layer_costs_only_its_batch() {
    let mut cluster = stopped_with_layers();
    let layer = cluster.holders(13).remove(0);
    cluster.edit(&layer, |bytes| {
        let at = position(bytes, value(13).as_bytes()).unwrap();
        bytes[at - 300..at + 212].fill(0);
    });
    let report = cluster.repair_and_start();
    assert_eq!((cluster.emptied(), listed(&report)), ([12, 13].into(), [12, 13].into()));
}

#[test]
fn repair_of_a_missing_checkpoint_keeps_and_quarantines_its_layers() {
    let mut cluster = stopped_with_layers();
    let layers = cluster.layers();
    cluster.remove(&cluster.keys("/checkpoint/")[0]);
    cluster.repair_and_start();
    cluster.pass_ms(SETTLE_MS);
    assert_eq!(cluster.emptied(), [0; 0]);
    assert!(layers.iter().all(|key| cluster.keys(&format!("quarantine/{key}")).len() == 1));
}

#[test]
fn repair_takes_the_batches_of_a_missing_segment_from_the_old_journal() {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(1, &[]);
    let mut journal = Vec::new();
    for key in 0..300 {
        cluster.produce_record("t-0", key, 8_000);
        let key = cluster.last_journal_object();
        journal.push((key.clone(), cluster.bucket.objects[&key].clone()));
    }
    cluster.pass_ms(10_000);
    cluster.stop(1);
    cluster.bucket.objects.extend(journal);
    cluster.remove(&cluster.keys("segments/")[1]);
    assert_eq!(cluster.repair_and_start().lost, []);
    assert!(cluster.read("t-0", 0).into_iter().eq(0..300));
}

#[test]
fn repair_keeps_the_complete_batches_of_a_truncated_journal_object() {
    let (mut cluster, objects) = journaled();
    cluster.stop(1);
    cluster.edit(&objects[1], |bytes| bytes.truncate(bytes.len() - 2));
    assert_eq!(cluster.repair_and_start().lost, []);
    assert_eq!(cluster.read("t-0", 0), [0, 1, 2, 3]);
}

#[test]
fn check_and_dry_run_name_the_command_with_which_a_running_broker_saves_its_data() {
    let mut cluster = layered();
    let layer = cluster.layers().remove(0);
    cluster.corrupt(&layer);
    let error = cluster.try_repair(false).unwrap_err();
    let MaintenanceError::SavableByBroker { advice, .. } = error else { panic!("{error}") };
    assert!(advice.contains(&layer) && advice.contains("verdict broker drain 1 "), "{advice}");
    let report = check(&mut |op| Ok(cluster.bucket.peek(&op)), &mut |_| {}).unwrap();
    assert_eq!(report.rescue_advice, Some(advice));
}

#[test]
fn broker_that_could_not_load_a_log_is_not_said_to_have_it() {
    let mut cluster = stopped_with_layers();
    cluster.corrupt(&cluster.layers()[0]);
    cluster.restart(1);
    assert_eq!(cluster.try_repair(false), Err(MaintenanceError::Running([1].into())));
}

/// Runs a repair in which the read with the number `bad` returns a flipped bit. Returns its report,
/// and the number of reads.
fn repair_with_bad_read(cluster: &mut TestCluster, bad: usize) -> (RepairReport, usize) {
    let mut reads = 0;
    let mut perform = |op| {
        let outcome = cluster.bucket.perform(op);
        let BucketOutcome::Bytes(bytes) = &outcome else { return Ok(outcome) };
        let mut bytes = bytes.to_vec();
        reads += 1;
        if reads == bad {
            let middle = bytes.len() / 2;
            bytes[middle] ^= 4;
        }
        Ok(BucketOutcome::Bytes(bytes.into()))
    };
    let report = repair(&mut perform, true, NO_TIME, &mut |_| {}).unwrap();
    (report, reads)
}

#[test]
fn one_bad_read_changes_nothing_about_a_repair() {
    let mut damaged = TestCluster::with(&[1], |config| config.verdict_journal_bytes = 1 << 20);
    damaged.create(40, &[]);
    for key in 0..120 {
        damaged.produce_record(&format!("t-{}", key % 40), key, 10_000);
    }
    damaged.pass_ms(SETTLE_MS);
    let last = damaged.journal_record("t-0");
    damaged.stop(1);
    damaged.remove(&last);
    let mut expected = damaged.copy();
    let (report, reads) = repair_with_bad_read(&mut expected, 0);
    let copied = expected.keys("segments/shared").len() - damaged.keys("segments/shared").len();
    assert!(copied > 0, "the repair copies a shared object");
    // The last reads are those of the copies.
    for bad in (1..reads).step_by(7).chain(reads - 10..=reads) {
        let mut cluster = damaged.copy();
        assert_eq!(repair_with_bad_read(&mut cluster, bad).0, report, "read {bad}");
        assert!(cluster.bucket == expected.bucket, "read {bad}");
    }
}

#[test]
fn bad_read_of_an_intact_bucket_is_not_repaired() {
    let mut cluster = checkpointed();
    let (_, reads) = repair_with_bad_read(&mut cluster, 0);
    for bad in 1..=reads {
        assert_eq!(repair_with_bad_read(&mut cluster, bad).0, RepairReport::default());
    }
}

#[test]
fn repair_fails_if_no_two_reads_of_an_object_agree() {
    let mut cluster = checkpointed();
    let key = cluster.keys("segments/").remove(0);
    let mut reads = 0_u32;
    let mut perform = |op: BucketOp| {
        reads += 1;
        if op.key() == key {
            return Ok(BucketOutcome::Bytes(Bytes::copy_from_slice(&reads.to_be_bytes())));
        }
        Ok(cluster.bucket.perform(op))
    };
    let result = repair(&mut perform, true, NO_TIME, &mut |_| {});
    assert_eq!(result, Err(MaintenanceError::UnstableReads(key)));
}

/// A producer that writes one record to `t-0` in each transaction.
struct Transactions {
    cluster: TestCluster,
    flavour: TxnFlavour,
    producer: TestProducer,
    sequence: i32,
}

impl Transactions {
    /// Starts a broker whose log has a plain record at offset 0.
    fn start(flavour: TxnFlavour) -> Self {
        let mut cluster = TestCluster::start(&[1]);
        cluster.create(2, &[]);
        cluster.produce_record("t-0", 0, 1);
        let producer = cluster.init("a");
        Self { cluster, flavour, producer, sequence: 0 }
    }

    fn write(&mut self) {
        if !self.flavour.is_tv2() {
            assert_eq!(added(self.cluster.call(1, 3, add("a", self.producer, &["t-0"]))), [0]);
        }
        let version = self.flavour.produce;
        let records = batch(self.producer, self.sequence, 1, true);
        produced(self.cluster.call(1, version, produce(version, Some("a"), "t-0", records)))
            .unwrap();
        self.sequence += 1;
    }

    fn end(&mut self, decision: TxnDecision) {
        let request = end("a", self.producer, decision);
        let next = ended(self.cluster.call(1, self.flavour.end, request)).unwrap();
        if self.flavour.is_tv2() {
            self.producer = next;
            self.sequence = 0;
        }
        self.cluster.pass_ms(50);
    }

    /// Returns the id and the end of the coordinator's log.
    fn coordinator_log(&mut self) -> (crate::types::PartitionId, i64) {
        let view = self.cluster.broker(1).inner.view();
        let mut logs = view.partitions().filter(|it| it.topic().to_string().starts_with("__trans"));
        logs.find(|it| it.log_end() > 0).map(|it| (it.id(), it.log_end())).unwrap()
    }

    fn repair_without(&mut self, offsets: core::ops::Range<i64>) -> RepairReport {
        self.stop_without(offsets);
        self.cluster.repair_and_start()
    }

    /// Stops the broker, and overwrites the batches at some offsets of `t-0` in the journal.
    fn stop_without(&mut self, offsets: core::ops::Range<i64>) {
        let view = self.cluster.broker(1).inner.view();
        let id = view.partitions().find(|it| it.topic().to_string() == "t-0").unwrap().id();
        self.cluster.stop(1);
        self.overwrite(id, offsets);
    }

    fn overwrite(&mut self, id: crate::types::PartitionId, offsets: core::ops::Range<i64>) {
        for key in self.cluster.keys("/journal/") {
            for offset in offsets.clone() {
                let bytes = &self.cluster.bucket.objects[&key];
                // A change begins with its log. Its batch follows the epoch, the kind and a length.
                let topic = id.topic_id.0.to_be_bytes();
                let head = [&topic[..], &id.partition.to_be_bytes(), &[0; 4], &[1]].concat();
                let is_change = |at: &usize| {
                    bytes[*at..].starts_with(&head)
                        && bytes[at + 29..].starts_with(&offset.to_be_bytes())
                };
                if let Some(at) = (0..bytes.len()).find(is_change) {
                    self.cluster.edit(&key, |bytes| bytes[at + 50..at + 80].fill(0xee));
                }
            }
        }
    }
}

/// Runs a transaction with each decision, loses the marker of the second one, and returns the offsets
/// that stay visible.
fn visible_without_second_marker(flavour: TxnFlavour, decisions: &[TxnDecision]) -> Vec<i64> {
    let mut transactions = Transactions::start(flavour);
    for decision in decisions {
        transactions.write();
        transactions.end(*decision);
    }
    transactions.cluster.produce_record("t-0", 0, 1);
    transactions.repair_without(4..5);
    transactions.cluster.read("t-0", 0)
}

#[test]
fn committed_records_stay_visible_when_their_marker_is_lost() {
    for flavour in [TV2, CLASSIC] {
        assert_eq!(visible_without_second_marker(flavour, &[COMMIT, COMMIT]), [0, 1, 3, 5]);
        assert_eq!(visible_without_second_marker(flavour, &[ABORT, COMMIT, COMMIT]), [0, 3, 5, 7]);
    }
    assert_eq!(visible_without_second_marker(TV2, &[COMMIT, COMMIT, ABORT]), [0, 1, 3, 7]);
}

#[test]
fn commit_that_only_an_old_journal_still_has_keeps_its_records_visible() {
    let mut cluster = TestCluster::with(&[1, 2], |config| {
        config.log_cleaner_backoff_ms = 1_000;
    });
    cluster.create(2, &[]);
    let producer = cluster.init("a");
    let coordinator = cluster.coordinator("a");
    let mut partitions = ["t-0", "t-1"];
    partitions.sort_by_key(|it| cluster.leader(it) == coordinator);
    let damaged = partitions[0];
    cluster.produce_record(damaged, 0, 1);
    cluster.write(damaged, Some("a"), producer, 0).unwrap();
    let lost = cluster.journal_record(damaged);
    ended(cluster.call(coordinator, TV2.end, end("a", producer, COMMIT))).unwrap();
    cluster.pass_ms(50);
    let journal = cluster.keys("/journal/").into_iter();
    let journal = Vec::from_iter(journal.map(|key| (cluster.bucket.objects[&key].clone(), key)));
    // Only the coordinator's broker compacts and writes checkpoints.
    (0..1_000).for_each(|_| _ = cluster.init("a"));
    cluster.pass_ms(3_000);
    cluster.brokers.remove(&(3 - coordinator));
    cluster.remove(&lost);
    cluster.pass_ms(60_000);
    cluster.stop(coordinator);
    let old = journal.into_iter().filter(|(_, key)| *key != lost);
    cluster.bucket.objects.extend(old.map(|(bytes, key)| (key, bytes)));
    cluster.repair_and_start();
    assert_eq!(cluster.read(damaged, 0), [0, 1]);
}

#[test]
fn aborted_records_stay_hidden_between_committed_transactions() {
    for flavour in [TV2, CLASSIC] {
        assert_eq!(visible_without_second_marker(flavour, &[COMMIT, ABORT]), [0, 1, 5]);
        assert_eq!(visible_without_second_marker(flavour, &[COMMIT, ABORT, COMMIT]), [0, 1, 5, 7]);
        let decisions = [ABORT, ABORT, COMMIT, ABORT];
        assert_eq!(visible_without_second_marker(flavour, &decisions), [0, 5, 9]);
    }
}

#[test]
fn open_transaction_cannot_commit_after_it_has_lost_a_batch() {
    for flavour in [TV2, CLASSIC] {
        let mut transactions = Transactions::start(flavour);
        (0..2).for_each(|_| transactions.write());
        transactions.cluster.produce_record("t-0", 0, 1);
        let report = transactions.repair_without(2..3);
        assert!(report.actions.iter().any(|it| it.starts_with("abort the open transaction")));
        let Transactions { mut cluster, producer, .. } = transactions;
        cluster.pass_ms(1_000);
        ended(cluster.call(1, flavour.end, end("a", producer, COMMIT))).unwrap_err();
        assert_eq!(cluster.read("t-0", 0), [0, 3]);
        let producer = cluster.init("a");
        let mut transactions = Transactions { cluster, flavour, producer, sequence: 0 };
        transactions.write();
        transactions.end(COMMIT);
        assert_eq!(transactions.cluster.read("t-0", 0), [0, 3, 5]);
    }
}

#[test]
fn open_transaction_continues_after_a_loss_in_another_partition() {
    let mut transactions = Transactions::start(TV2);
    transactions.write();
    (0..2).for_each(|_| _ = transactions.cluster.produce_record("t-1", 0, 1));
    let view = transactions.cluster.broker(1).inner.view();
    let id = view.partitions().find(|it| it.topic().to_string() == "t-1").unwrap().id();
    transactions.cluster.stop(1);
    transactions.overwrite(id, 0..1);
    assert_eq!(transactions.cluster.repair_and_start().lost.len(), 1);
    transactions.cluster.pass_ms(1_000);
    transactions.end(COMMIT);
    assert_eq!(transactions.cluster.read("t-0", 0), [0, 1]);
}

#[test]
fn committed_transaction_that_is_entirely_within_lost_offsets_is_listed() {
    for flavour in [TV2, CLASSIC] {
        let mut transactions = Transactions::start(flavour);
        transactions.write();
        transactions.end(COMMIT);
        transactions.cluster.produce_record("t-0", 0, 1);
        let report = transactions.repair_without(1..3);
        let listed = report.transactions.iter().map(|it| (it.producer_id, it.offsets.clone()));
        assert_eq!(Vec::from_iter(listed), [(transactions.producer.0, 1..3)]);
        // The coordinator's batches in the same journal objects are intact.
        assert_eq!(report.lost.len(), 1, "{report:?}");
    }
}

#[test]
fn producer_whose_commit_the_coordinator_no_longer_has_is_listed() {
    let mut transactions = Transactions::start(TV2);
    transactions.write();
    transactions.end(COMMIT);
    let (id, end) = transactions.coordinator_log();
    transactions.cluster.produce_record("t-0", 0, 1);
    transactions.write();
    transactions.end(COMMIT);
    transactions.stop_without(1..3);
    transactions.overwrite(id, 0..end);
    let report = transactions.cluster.repair_and_start();
    let mut listed = report.transactions.iter();
    assert!(listed.any(|it| it.offsets == (1..3)), "{report:?}");
}

#[test]
fn transaction_that_both_a_partition_and_the_coordinator_have_lost_is_listed() {
    let mut transactions = Transactions::start(TV2);
    let producer = transactions.producer;
    transactions.write();
    let request = produce(TV2.produce, Some("a"), "t-1", batch(producer, 0, 1, true));
    produced(transactions.cluster.call(1, TV2.produce, request)).unwrap();
    transactions.end(COMMIT);
    transactions.cluster.produce_record("t-0", 0, 1);
    let (id, end) = transactions.coordinator_log();
    transactions.stop_without(1..3);
    transactions.overwrite(id, 0..end);
    let report = transactions.cluster.repair_and_start();
    assert_eq!(transactions.cluster.read("t-1", 0), [0], "the transaction is partly visible");
    assert!(report.transactions.iter().any(|it| it.producer_id == producer.0), "{report:?}");
}

/// Loses the marker of a transaction that an aborted one follows, and returns whether its record is listed as lost.
fn is_listed_before_an_abort(
    flavour: TxnFlavour,
    decision: TxnDecision,
    has_history: bool,
) -> bool {
    let mut transactions = Transactions::start(flavour);
    for decision in [decision, ABORT] {
        transactions.write();
        transactions.end(decision);
    }
    let (id, end) = transactions.coordinator_log();
    transactions.stop_without(2..3);
    transactions.overwrite(id, 0..if has_history { 0 } else { end });
    let report = transactions.cluster.repair_and_start();
    assert_eq!(transactions.cluster.read("t-0", 0), [0]);
    report.lost.iter().any(|it| it.partition.to_string() == "t-0" && it.offsets.contains(&1))
}

#[test]
fn unknown_outcome_before_an_abort_is_listed_as_lost() {
    assert!([TV2, CLASSIC].into_iter().all(|it| is_listed_before_an_abort(it, COMMIT, false)));
}

#[test]
fn known_abort_before_an_abort_is_not_listed_as_lost() {
    assert!(!is_listed_before_an_abort(TV2, ABORT, true));
}

/// Opens a transaction in `t-0` and `t-1` after a committed one, and repairs the bucket after the
/// coordinator has lost its last records.
fn open_without_coordinator_records(flavour: TxnFlavour, lost: i64) -> Transactions {
    let mut transactions = Transactions::start(flavour);
    transactions.write();
    transactions.end(COMMIT);
    transactions.write();
    let Transactions { cluster, producer, .. } = &mut transactions;
    if !flavour.is_tv2() {
        assert_eq!(added(cluster.call(1, 3, add("a", *producer, &["t-1"]))), [0]);
    }
    let request = produce(flavour.produce, Some("a"), "t-1", batch(*producer, 0, 1, true));
    produced(cluster.call(1, flavour.produce, request)).unwrap();
    cluster.pass_ms(50);
    let (id, end) = transactions.coordinator_log();
    transactions.cluster.stop(1);
    transactions.overwrite(id, end - lost..end);
    transactions.cluster.repair_and_start();
    transactions.cluster.pass_ms(1_000);
    transactions
}

#[test]
fn transaction_that_its_coordinator_has_forgotten_neither_commits_nor_joins_the_next() {
    for (flavour, lost) in [TV2, CLASSIC].into_iter().flat_map(|it| [(it, 1), (it, 2)]) {
        let Transactions { mut cluster, producer, .. } =
            open_without_coordinator_records(flavour, lost);
        ended(cluster.call(1, flavour.end, end("a", producer, COMMIT))).unwrap_err();
        let producer = cluster.init("a");
        let request = produce(TV2.produce, Some("a"), "t-1", batch(producer, 0, 1, true));
        let offset = produced(cluster.call(1, TV2.produce, request)).unwrap();
        ended(cluster.call(1, TV2.end, end("a", producer, COMMIT))).unwrap();
        let plain = cluster.try_produce("t-0").unwrap();
        cluster.pass_ms(50);
        assert_eq!(cluster.read("t-1", 0), [offset], "{lost} records");
        assert_eq!(cluster.read("t-0", 0), [0, 1, plain], "{lost} records");
    }
}

#[test]
fn transaction_cannot_commit_after_a_partition_and_the_record_of_its_addition_are_lost() {
    let mut transactions = Transactions::start(TV2);
    let producer = transactions.producer;
    let request = produce(TV2.produce, Some("a"), "t-1", batch(producer, 0, 1, true));
    produced(transactions.cluster.call(1, TV2.produce, request)).unwrap();
    transactions.write();
    transactions.cluster.produce_record("t-0", 0, 1);
    let (id, log_end) = transactions.coordinator_log();
    transactions.stop_without(1..2);
    transactions.overwrite(id, log_end - 1..log_end);
    let mut cluster = transactions.cluster;
    cluster.repair_and_start();
    cluster.pass_ms(1_000);
    ended(cluster.call(1, TV2.end, end("a", producer, COMMIT))).unwrap_err();
    let plain = cluster.try_produce("t-1").unwrap();
    assert_eq!(cluster.read("t-1", 0), [plain]);
}
