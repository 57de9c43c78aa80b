//! Tests the metrics scan, including changes that happen while it runs.

use alloc::string::ToString;
use alloc::vec::Vec;

use kacrab_protocol::generated::OffsetCommitRequestData;
use kacrab_protocol::generated::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

use super::requests::{COMMIT, TV2, TestProducer, batch, text};
use crate::in_memory::requests::produce_request;
use crate::node::testing::TestNode;
use crate::node::{BrokerMetrics, CommittedOffset, MetricsScan};
use crate::txn::TxnState;
use crate::types::TopicPartition;
use crate::wire::Request;
use crate::wire::Response;

impl TestNode {
    /// Runs a scan, calling `between` between steps. Returns the metrics and the number of steps.
    fn scan_metrics(
        &mut self,
        mut between: impl FnMut(&mut Self, usize),
    ) -> (BrokerMetrics, usize) {
        let (mut scan, mut steps) = (MetricsScan::default(), 1);
        while !self.inner.view().scan_step(&mut scan) {
            between(self, steps);
            steps += 1;
        }
        (scan.into_metrics(), steps)
    }
}

fn commit(group: &str, topic: &str, offsets: &[(i32, i64)]) -> Request {
    let partition = |&(partition_index, committed_offset)| OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        ..Default::default()
    };
    let partitions = offsets.iter().map(partition).collect();
    let topic = OffsetCommitRequestTopic { name: text(topic), partitions, ..Default::default() };
    Request::OffsetCommit(OffsetCommitRequestData {
        group_id: text(group),
        topics: alloc::vec![topic],
        ..Default::default()
    })
}

#[test]
fn scan_of_many_partitions_takes_many_steps() {
    let mut node = TestNode::open();
    node.topic("t", 2_000);
    node.topic("u", 3);
    let (metrics, steps) = node.scan_metrics(|_, _| {});
    assert!(steps > 7, "{steps} steps");
    assert_eq!(metrics, node.inner.view().metrics());
    let counts: Vec<usize> = metrics.topics.iter().map(|topic| topic.partitions.len()).collect();
    assert_eq!(counts[counts.len() - 2..], [2_000, 3]);
}

#[test]
fn scan_continues_when_the_current_topic_is_deleted() {
    let mut node = TestNode::open();
    node.topic("t", 1_000);
    node.topic("u", 3);
    let (metrics, _) = node.scan_metrics(|node, step| {
        if step == 2 {
            assert_eq!(node.delete_topic("t"), 0);
        }
    });
    let last = metrics.topics.last().expect("there are topics");
    assert_eq!((last.name.as_str(), last.partitions.len()), ("u", 3));
}

#[test]
fn scan_reports_the_producer_that_blocks_the_last_stable_offset() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    node.plain("t-1", 2);
    let first = node.init("first").unwrap();
    let second = node.init("second").unwrap();
    node.write_as(TV2, "first", "t-1", first, 0, 3).unwrap();
    node.write_as(TV2, "second", "t-1", second, 0, 1).unwrap();
    let metrics = node.inner.view().metrics();
    let [held] = &metrics.held[..] else { panic!("{:?}", metrics.held) };
    assert_eq!((held.partition.to_string().as_str(), held.hidden), ("t-1", 4));
    assert_eq!((held.producer.producer_id, held.producer.current_txn_start_offset), (first.0, 2));
    assert_eq!((metrics.transactional_ids, metrics.knows_transactions), (2, true));
    let open: Vec<&str> = metrics.transactions.iter().map(|open| &*open.transactional_id).collect();
    assert_eq!(open, ["first", "second"]);
    assert_eq!(metrics.transactions[0].state, TxnState::Ongoing);
    assert!(metrics.transactions[0].timeout_ms.is_some());

    node.end_with_retries(TV2.end, "first", first, COMMIT).unwrap();
    let metrics = node.inner.view().metrics();
    assert_eq!(metrics.held.len(), 1, "the second transaction now blocks the partition");
    assert_eq!(metrics.held[0].producer.producer_id, second.0);
    node.end_with_retries(TV2.end, "second", second, COMMIT).unwrap();
    let metrics = node.inner.view().metrics();
    assert_eq!((metrics.held.len(), metrics.transactions.len()), (0, 0));
}

#[test]
fn consumer_lag_is_measured_to_the_high_watermark() {
    let mut node = TestNode::open();
    node.topic("t", 400);
    node.plain("t-7", 5);
    let before = CommittedOffset {
        partition: TopicPartition::new("t", 0),
        offset: i64::MIN,
        end: 5,
        unchanged_since_ms: None,
    };
    assert_eq!(before.lag(), 5, "a client may commit any offset");
    assert_eq!(CommittedOffset { offset: i64::MAX, ..before }.lag(), 0);
    let offsets: Vec<_> =
        (0..400).map(|partition| (partition, i64::from(partition == 7))).collect();
    let response = node.call(8, commit("readers", "t", &offsets));
    assert!(matches!(response, Response::OffsetCommit(_)), "{response:?}");
    let metrics = node.inner.view().metrics();
    let [group] = &metrics.group_figures[..] else { panic!("{:?}", metrics.group_figures) };
    assert_eq!((&*group.group.id, group.group.state, group.is_cut), ("readers", "Empty", false));
    assert_eq!((metrics.groups, group.offsets.len()), (1, 400));
    assert!(metrics.knows_groups);
    let lags: Vec<u64> =
        group.offsets.iter().map(CommittedOffset::lag).filter(|lag| *lag > 0).collect();
    assert_eq!(lags, [4]);
    assert_eq!(node.delete_topic("t"), 0);
    node.topic("t", 1);
    let offsets = &node.inner.view().metrics().group_figures;
    assert!(offsets.iter().all(|group| group.offsets.is_empty()), "{offsets:?}");
}

#[test]
fn total_traffic_includes_deleted_topics() {
    let mut node = TestNode::open();
    for _ in 0..5 {
        node.topic("t", 1);
        node.plain("t-0", 3);
        node.delete_topic("t");
    }
    assert!(node.inner.view().topic_traffic().count() < 5);
    assert_eq!(node.inner.view().total_traffic().messages_in, 15);
}

#[test]
fn traffic_of_one_request_is_counted_for_each_of_its_topics() {
    let mut node = TestNode::open();
    let topics = [("t", 2), ("u", 3)].map(|(name, count)| {
        node.topic(name, count);
        let partitions = (0..count).map(|index| (index, batch(TestProducer::NONE, -1, 5, false)));
        (name, partitions.collect())
    });
    let request = produce_request(None, 1_000, topics);
    node.call(9, Request::Produce(request));
    let mut counted: Vec<_> =
        node.inner.view().topic_traffic().map(|(_, it)| (it.produces, it.messages_in)).collect();
    counted.sort_unstable();
    assert_eq!(counted, [(2, 10), (3, 15)]);
}

#[test]
fn repeated_commit_of_an_offset_is_no_progress() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let mut commit_later = |offset| {
        node.pass_ms(5_000);
        node.call(8, commit("readers", "t", &[(0, offset)]));
        node.inner.view().metrics().group_figures[0].offsets[0].unchanged_since_ms.unwrap()
    };
    let first = commit_later(1);
    assert_eq!(commit_later(1), first);
    assert!(commit_later(2) >= first + 10_000);
}
