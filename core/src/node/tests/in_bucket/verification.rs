//! Tests that a broker finds damage to its own objects, and replaces them from memory.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use super::admin::assign;
use super::damage::{SETTLE_MS, journaled};
use super::test_cluster::TestCluster;
use crate::damage::Impact;
use crate::health::HealthProblem;
use crate::io::Input;
use crate::node::tests::requests::TestProducer;

const HARMS: [fn(&mut TestCluster, &str) -> Bytes; 2] = [TestCluster::corrupt, TestCluster::remove];
const PRODUCERS: i64 = 20;

impl TestCluster {
    fn newest_checkpoint(&self) -> Option<String> {
        self.keys("/checkpoint/").pop()
    }

    /// Writes to `t-0` until there are more checkpoints.
    fn run_checkpoints(&mut self, count: usize) {
        for _ in 0..count {
            let before = self.newest_checkpoint();
            while self.newest_checkpoint() == before {
                self.produce_record("t-0", 0, 1);
            }
        }
        self.pass_ms(100);
    }

    fn assert_healed(&self, key: &str) {
        let view = self.brokers[&1].inner.view();
        let [damage] = &self.damage(1)[..] else { panic!("{:?}", self.damage(1)) };
        assert_eq!((damage.file.as_str(), damage.impact), (key, Impact::Recovered));
        assert_eq!((view.unhealed_objects(), view.healed_objects()), (0, 1));
        assert!(!view.health().has(HealthProblem::CorruptData));
    }

    fn assert_idle_partitions_are_intact(&mut self) {
        (1..30).for_each(|at| assert_eq!(self.read(&format!("t-{at}"), 0), [0]));
        assert_eq!(self.damage(1), []);
    }

    fn object_with(&self, content: &[u8]) -> String {
        let mut objects = self.bucket.with_prefix("segments");
        let holds = |object: &Bytes| object.windows(content.len()).any(|it| it == content);
        objects.find(|(_, object)| holds(object)).unwrap().0.clone()
    }
}

/// Returns a running broker, and the layer with the only copy of the records of `t-1` to `t-29`.
fn layered(value_bytes: usize) -> (TestCluster, String) {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(30, &[]);
    (1..30).for_each(|at| _ = cluster.produce_record(&format!("t-{at}"), 0, value_bytes));
    cluster.run_checkpoints(1);
    cluster.pass_ms(SETTLE_MS);
    let [layer] = cluster.layers().try_into().unwrap();
    (cluster, layer)
}

/// Returns a running broker, and the object with the producers of `t-1`.
fn with_log_state() -> (TestCluster, String) {
    let mut cluster = TestCluster::start(&[1]);
    cluster.create(2, &[]);
    for id in 0..PRODUCERS {
        assert_eq!(cluster.write("t-1", None, TestProducer(id, 0), 0), Ok(id));
    }
    cluster.produce_record("t-1", 0, 10_000);
    cluster.run_checkpoints(1);
    let key = cluster.object_with(b"VDB\x01\x07");
    (cluster, key)
}

fn assert_producers_are_known(cluster: &mut TestCluster) {
    for id in 0..PRODUCERS {
        assert_eq!(cluster.write("t-1", None, TestProducer(id, 0), 0), Ok(id));
    }
}

#[test]
fn damaged_layer_is_replaced_while_its_broker_runs() {
    for harm in HARMS {
        let (mut cluster, layer) = layered(10);
        harm(&mut cluster, &layer);
        cluster.run_checkpoints(1);
        cluster.assert_healed(&layer);
        cluster.pass_ms(SETTLE_MS);
        assert_eq!((cluster.check(), cluster.keys(&layer).len()), (Vec::new(), 0));
        cluster.restart(1);
        cluster.assert_idle_partitions_are_intact();
    }
}

#[test]
fn idle_broker_replaces_a_damaged_layer() {
    let (mut cluster, layer) = layered(10);
    cluster.corrupt(&layer);
    let before = cluster.newest_checkpoint();
    while cluster.newest_checkpoint() == before {
        cluster.pass_ms(100);
    }
    cluster.pass_ms(100);
    cluster.assert_healed(&layer);
}

#[test]
fn damaged_log_state_is_replaced() {
    for harm in HARMS {
        let (mut cluster, state) = with_log_state();
        harm(&mut cluster, &state);
        cluster.run_checkpoints(1);
        cluster.assert_healed(&state);
        cluster.restart(1);
        assert_producers_are_known(&mut cluster);
    }
}

#[test]
fn inherited_log_state_is_verified() {
    let (mut cluster, _) = with_log_state();
    cluster.restart(1);
    cluster.pass_ms(SETTLE_MS);
    let state = cluster.object_with(b"VDB\x01\x07");
    cluster.corrupt(&state);
    cluster.stop(1);
    cluster.restart(1);
    assert_producers_are_known(&mut cluster);
}

#[test]
fn log_state_is_replaced_after_its_partition_has_moved() {
    let (mut cluster, state) = with_log_state();
    cluster.corrupt(&state);
    cluster.join(2);
    super::drain::cordon(&mut cluster, 1, "*");
    cluster.pass_ms(SETTLE_MS);
    assert!(cluster.leader("t-1") == 2 && cluster.try_produce("t-1").is_err());
    cluster.stop(1);
    cluster.pass_ms(SETTLE_MS);
    assert_producers_are_known(&mut cluster);
}

#[test]
fn one_bad_read_is_not_damage() {
    for harm in HARMS {
        let (mut cluster, layer) = layered(10);
        let original = harm(&mut cluster, &layer);
        cluster.bucket_ops.clear();
        cluster.put_latency_ms = 20;
        while cluster.count("read", &layer) == 0 {
            cluster.produce_record("t-0", 0, 1);
        }
        cluster.bucket.objects.insert(layer.clone(), original);
        cluster.pass_ms(SETTLE_MS);
        assert!(cluster.count("read", &layer) > 1 && cluster.layers().contains(&layer));
        assert_eq!(cluster.damage(1), []);
    }
}

#[test]
fn damage_is_a_health_problem_until_it_is_replaced() {
    let (mut cluster, layer) = layered(10);
    cluster.corrupt(&layer);
    cluster.held_key = Some("/checkpoint/");
    cluster.broker(1).input(Input::Stop);
    cluster.pass_ms(1_000);
    let view = cluster.brokers[&1].inner.view();
    assert!(view.health().has(HealthProblem::CorruptData));
    assert_eq!((view.unhealed_objects(), view.healed_objects()), (1, 0));
    cluster.held_key = None;
    cluster.pass_ms(100);
    cluster.assert_healed(&layer);
}

#[test]
fn each_checkpoint_reads_a_bounded_part_and_no_journal_object() {
    let (mut cluster, layer) = layered(1_300);
    let size = cluster.bucket.objects[&layer].len();
    cluster.bucket_ops.clear();
    cluster.read_bytes = 0;
    cluster.run_checkpoints(1);
    assert_eq!((cluster.count("read", "segments/"), cluster.count("get", "lives/")), (8, 0));
    assert!(
        cluster.read_bytes <= 8 * 4_097 && cluster.read_bytes < size,
        "{} of {size} bytes",
        cluster.read_bytes
    );
}

#[test]
fn every_range_of_a_large_layer_is_verified_in_turn() {
    for percent in [0, 50, 99] {
        let (mut cluster, _) = layered(10);
        for at in 1..30 {
            cluster.produce_record(&format!("t-{at}"), 0, 500);
        }
        cluster.run_checkpoints(1);
        let layer = cluster.object_with(&[b'x'; 500]);
        let mut bytes = cluster.bucket.objects[&layer].to_vec();
        let at = bytes.len() * percent / 100;
        bytes[at] ^= 1;
        cluster.bucket.objects.insert(layer.clone(), bytes.into());
        cluster.run_checkpoints(2);
        cluster.assert_healed(&layer);
    }
}

#[test]
fn clean_stop_replaces_a_damaged_layer_or_checkpoint() {
    for harm in HARMS {
        for is_layer in [true, false] {
            let (mut cluster, layer) = layered(10);
            let key = if is_layer { layer } else { cluster.newest_checkpoint().unwrap() };
            harm(&mut cluster, &key);
            cluster.stop(1);
            cluster.restart(1);
            cluster.assert_idle_partitions_are_intact();
        }
    }
}

#[test]
fn clean_stop_replaces_any_damaged_journal_object() {
    for harm in HARMS {
        for at in 0..journaled().0.keys("/journal/").len() {
            let (mut cluster, _) = journaled();
            let key = cluster.keys("/journal/").remove(at);
            harm(&mut cluster, &key);
            cluster.stop(1);
            assert_eq!(cluster.check(), []);
            cluster.restart(1);
            assert_eq!([cluster.read("t-0", 0), cluster.read("t-1", 0)], [[0, 1, 2, 3]; 2]);
        }
    }
}

#[test]
fn clean_stop_verifies_the_checkpoint_in_progress() {
    let (mut cluster, old) = layered(10);
    cluster.held_key = Some("/checkpoint/");
    (1..30).for_each(|at| _ = cluster.produce_record(&format!("t-{at}"), 0, 500));
    while cluster.layers().last() == Some(&old) {
        cluster.produce_record("t-0", 0, 1);
    }
    cluster.corrupt(&cluster.layers().pop().unwrap());
    cluster.broker(1).input(Input::Stop);
    cluster.pass_ms(100);
    cluster.held_key = None;
    cluster.stop(1);
    assert_eq!(cluster.check(), []);
}

#[test]
fn clean_stop_does_not_depend_on_the_journal_of_an_earlier_leader() {
    let (mut cluster, objects) = journaled();
    cluster.held_key = Some("/checkpoint/");
    cluster.restart(1);
    cluster.corrupt(&objects[1]);
    cluster.broker(1).input(Input::Stop);
    cluster.pass_ms(100);
    assert!(!cluster.broker(1).stopped);
    cluster.held_key = None;
    cluster.pass_ms(100);
    cluster.restart(1);
    assert_eq!(cluster.read("t-0", 0), [0, 1, 2, 3]);
}

#[test]
fn stopping_broker_serves_while_it_verifies_and_leaves_after_five_seconds() {
    let (mut cluster, _) = layered(10);
    cluster.failing_prefix = Some("segments/");
    cluster.broker(1).input(Input::Stop);
    cluster.pass_ms(4_900);
    assert_eq!(cluster.produce_record("t-1", 0, 10), 1);
    cluster.pass_ms(150);
    assert!(cluster.broker(1).stopped);
}

#[test]
fn move_does_not_wait_for_verification() {
    let (mut cluster, _) = layered(10);
    cluster.lost_read = Some(Err("segments/shared"));
    cluster.run_checkpoints(1);
    assert!(matches!(cluster.lost_read, Some(Ok(_))));
    cluster.join(2);
    assign(&mut cluster, Some([2].into()));
    cluster.pass_ms(1_000);
    assert_eq!(cluster.leader("t-0"), 2);
    assert!(cluster.try_produce("t-0").is_ok());
}

#[test]
fn missing_object_is_not_damage_while_the_broker_may_be_sealed() {
    let (mut cluster, layer) = layered(10);
    cluster.held_key = Some("/journal/");
    cluster.remove(&layer);
    cluster.bucket_ops.clear();
    cluster.broker(1).input(Input::Stop);
    cluster.pass_ms(1_000);
    assert!(cluster.count("read", &layer) > 0);
    assert_eq!(cluster.brokers[&1].inner.view().unhealed_objects(), 0);
}

#[test]
fn reads_that_keep_differing_are_retried_and_are_no_damage() {
    let (mut cluster, _) = with_log_state();
    let last = cluster.produce_record("t-0", 0, 10);
    cluster.brokers.remove(&1);
    cluster.unstable_reads = Some(Default::default());
    cluster.spawn(2);
    for _ in 0..600 {
        cluster.pass_ms(100);
        assert_eq!(cluster.damage(2), []);
    }
    assert_producers_are_known(&mut cluster);
    assert_eq!(cluster.produce_record("t-0", 0, 10), last + 1);
}

#[test]
fn verification_does_not_take_reads_that_keep_differing_for_damage() {
    let (mut cluster, _) = with_log_state();
    cluster.unstable_reads = Some(Default::default());
    cluster.run_checkpoints(3);
    assert!(
        cluster.unstable_reads.as_ref().is_some_and(|counts| counts.values().any(|it| *it > 2))
    );
    assert_eq!(cluster.damage(1), []);
}
