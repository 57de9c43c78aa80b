//! Members that keep their logs in a bucket, and nothing else between them but requests.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::looks::{UNCOMMITTED, fetch_request};
use super::verbs::{
    COMMIT, LONG_MS, Who, batch, create_topics, end, find_coordinator, init, produce,
};
use crate::batch::batches;
use crate::cluster::{
    BucketOp, BucketOutcome, BucketSilent, ClusterInput, ClusterOutput, PeerError, PeerRequestId,
};
use crate::io::{Input, RequestId};
use crate::node::testing::Bench;
use crate::time::{Now, Timestamp};
use crate::types::{PartitionId, TRANSACTION_STATE_TOPIC, TopicPartition};
use crate::wire::{Request, Response};

/// Members, their bucket, and the requests between them.
struct Crowd {
    members: BTreeMap<i32, Bench>,
    bucket: crate::memory::Bucket,
    under_way: Vec<(i32, PeerRequestId, i32, RequestId)>,
    now: Now,
    lives: u128,
    /// A member that gets no answer from the bucket.
    cut_off: Option<i32>,
    /// Objects that were created.
    created: usize,
}

impl Crowd {
    fn start(nodes: &[i32]) -> Self {
        let mut crowd = Self {
            members: BTreeMap::new(),
            bucket: Default::default(),
            under_way: Vec::new(),
            now: Now { at: Timestamp(1), wall_ms: 1_000_000 },
            lives: 0,
            cut_off: None,
            created: 0,
        };
        for node in nodes {
            crowd.join(*node);
        }
        crowd
    }

    fn join(&mut self, node: i32) {
        self.lives += 1;
        self.members.insert(node, Bench::in_bucket(node, self.lives << 64, self.now));
        self.pass_ms(500);
        assert!(self.members[&node].ready, "{:?}", self.members[&node].faults);
    }

    /// Does what the members ask for until they ask no more.
    fn settle(&mut self) {
        loop {
            let mut moved = false;
            let nodes: Vec<i32> = self.members.keys().copied().collect();
            for node in nodes {
                let wanted = core::mem::take(&mut self.members.get_mut(&node).unwrap().wanted);
                for output in wanted {
                    moved = true;
                    self.serve(node, output);
                }
            }
            for (from, id, to, request) in core::mem::take(&mut self.under_way) {
                let result = match self.members.get_mut(&to) {
                    None => Err(PeerError::Disconnected),
                    Some(member) => match member.take(request) {
                        Some(response) => Ok(response),
                        None => {
                            self.under_way.push((from, id, to, request));
                            continue;
                        }
                    },
                };
                moved = true;
                self.tell(from, ClusterInput::Answer { id, result });
            }
            if !moved {
                return;
            }
        }
    }

    fn tell(&mut self, node: i32, input: ClusterInput) {
        if let Some(member) = self.members.get_mut(&node) {
            member.input(Input::Cluster(Box::new(input)));
        }
    }

    fn serve(&mut self, node: i32, output: ClusterOutput) {
        match output {
            ClusterOutput::Bucket { ticket, op } => {
                let result = if self.cut_off == Some(node) {
                    Err(BucketSilent)
                } else {
                    Ok(self.perform(op))
                };
                self.tell(node, ClusterInput::Bucket { ticket, result });
            }
            ClusterOutput::Request { id, to, version, request } => {
                match self.members.get_mut(&to) {
                    Some(member) => {
                        let request = member.send_over(99, version, *request);
                        self.under_way.push((node, id, to, request));
                    }
                    None => {
                        let result = Err(PeerError::Disconnected);
                        self.tell(node, ClusterInput::Answer { id, result });
                    }
                }
            }
            other => panic!("the bucket takes the place of this: {other:?}"),
        }
    }

    fn perform(&mut self, op: BucketOp) -> BucketOutcome {
        self.created += usize::from(op.name() == "create");
        self.bucket.perform(op)
    }

    fn pass_ms(&mut self, ms: u64) {
        for _ in 0..ms.div_ceil(10) {
            self.members.values_mut().for_each(|member| member.pass_ms(10));
            self.now = Now { at: self.now.at.after_ms(10), wall_ms: self.now.wall_ms + 10 };
            self.settle();
        }
    }

    /// Asks a member, and lets time pass until it has answered.
    fn ask(&mut self, node: i32, version: i16, request: Request) -> Response {
        let id = self.members.get_mut(&node).unwrap().send(version, request);
        for _ in 0..3_000 {
            self.settle();
            if let Some(answer) = self.members.get_mut(&node).unwrap().take(id) {
                return answer;
            }
            self.pass_ms(10);
        }
        panic!("no answer");
    }

    fn create(&mut self, node: i32, topic: &str, partitions: i32) {
        let Response::CreateTopics(data) = self.ask(node, 7, create_topics(topic, partitions, &[]))
        else {
            panic!("another answer");
        };
        assert_eq!(data.topics[0].error_code, 0, "{:?}", data.topics[0].error_message);
    }

    /// Who leads a partition, as the first member has it.
    fn leader(&self, to: &str) -> i32 {
        let (topic, partition) = super::verbs::split(to);
        let broker = &self.members.values().next().unwrap().node.broker;
        let id: PartitionId =
            broker.meta.partition_id(&TopicPartition::new(topic, partition)).expect("it is known");
        broker.leader_of(id).expect("somebody leads it").node
    }

    /// The error code and offset of a Produce of one record.
    fn write(&mut self, to: &str, txn: Option<&str>, who: Who, sequence: i32) -> (i16, i64) {
        let leader = self.leader(to);
        let request = produce(12, txn, to, batch(who, sequence, 1, txn.is_some()));
        let Response::Produce(data) = self.ask(leader, 12, request) else {
            panic!("another answer");
        };
        let part = &data.responses[0].partition_responses[0];
        (part.error_code, part.base_offset)
    }

    /// The offsets of the batches that a reader gets from an offset on.
    fn read(&mut self, to: &str, from: i64) -> Vec<i64> {
        let request = Request::Fetch(fetch_request(UNCOMMITTED, &[(to, from)]));
        let leader = self.leader(to);
        let Response::Fetch(answer) = self.ask(leader, 12, request) else {
            panic!("another answer");
        };
        assert_eq!(answer.data.responses[0].partitions[0].error_code, 0);
        let batches = answer.records[0][0].iter().cloned().flat_map(batches);
        batches.map(|batch| batch.unwrap().header().base_offset).collect()
    }

    /// The member that coordinates a transactional id.
    fn coordinator(&mut self, id: &str) -> i32 {
        let node = *self.members.keys().next().unwrap();
        self.ask(node, 4, find_coordinator(id, 1));
        self.pass_ms(500);
        let partition = self.members[&node].node.broker.txn.partition_of(id);
        self.leader(&alloc::format!("{TRANSACTION_STATE_TOPIC}-{partition}"))
    }

    fn init(&mut self, txn: &str) -> Who {
        let node = self.coordinator(txn);
        for _ in 0..50 {
            let Response::InitProducerId(data) =
                self.ask(node, 4, init(Some(txn), LONG_MS, Who::NOBODY))
            else {
                panic!("another answer");
            };
            if data.error_code == 0 {
                return Who(data.producer_id, data.producer_epoch);
            }
            self.pass_ms(100);
        }
        panic!("the coordinator never serves");
    }
}

#[test]
fn members_share_topics_and_lead_as_many_partitions_each() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    crowd.create(2, "t", 6);
    crowd.pass_ms(500);
    let leaders: Vec<i32> = (0..6).map(|at| crowd.leader(&alloc::format!("t-{at}"))).collect();
    assert_eq!(leaders, [1, 2, 3, 1, 2, 3]);
    for at in 0..6 {
        assert_eq!(crowd.write(&alloc::format!("t-{at}"), None, Who::NOBODY, -1), (0, 0));
    }
}

#[test]
fn a_topic_that_all_members_create_at_once_is_created_once() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    for member in crowd.members.values_mut() {
        member.send(4, find_coordinator("a", 1));
    }
    crowd.pass_ms(2_000);
    let name = TRANSACTION_STATE_TOPIC.as_bytes();
    let speaks_of_it = |object: &&Bytes| object.windows(name.len()).any(|part| part == name);
    let metadata = crowd.bucket.objects.iter().filter(|(key, _)| key.starts_with("metadata/"));
    assert_eq!(metadata.map(|(_, object)| object).filter(speaks_of_it).count(), 1);
}

#[test]
fn what_a_member_acknowledged_is_there_when_others_lead_after_it_died() {
    let mut crowd = Crowd::start(&[1, 2, 3]);
    crowd.create(1, "t", 3);
    crowd.pass_ms(500);
    let who = crowd.init("a");
    let dead = crowd.leader("t-2");
    assert_eq!(crowd.write("t-2", Some("a"), who, 0), (0, 0));
    crowd.members.remove(&dead);
    crowd.pass_ms(8_000);
    let next = crowd.leader("t-2");
    assert_ne!(next, dead);
    assert_eq!(crowd.write("t-2", Some("a"), who, 0), (0, 0), "it is known to be there");
    assert_eq!(crowd.write("t-2", Some("a"), who, 1), (0, 1));
    let node = crowd.coordinator("a");
    let Response::EndTxn(data) = crowd.ask(node, 5, end("a", who, COMMIT)) else {
        panic!("another answer");
    };
    assert_eq!(data.error_code, 0);
}

#[test]
fn a_member_that_was_cut_off_acknowledges_nothing_and_joins_again() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(1, "t", 2);
    crowd.pass_ms(500);
    let old = crowd.leader("t-0");
    let other = 3 - old;
    assert_eq!(crowd.write("t-0", None, Who::NOBODY, -1), (0, 0));
    crowd.cut_off = Some(old);
    let request = produce(12, None, "t-0", batch(Who::NOBODY, -1, 1, false));
    let unheard = crowd.members.get_mut(&old).unwrap().send(12, request);
    crowd.pass_ms(8_000);
    crowd.cut_off = None;
    crowd.pass_ms(2_000);
    if let Some(Response::Produce(data)) = crowd.members.get_mut(&old).unwrap().take(unheard) {
        assert_ne!(data.responses[0].partition_responses[0].error_code, 0);
    }
    assert_eq!(crowd.write("t-0", None, Who::NOBODY, -1), (0, 1), "by {other}");
    crowd.pass_ms(10_000);
    let leaders = ["t-0", "t-1"].map(|to| crowd.leader(to));
    assert_eq!(leaders.iter().sum::<i32>(), 3, "it leads one of them again: {leaders:?}");
}

#[test]
fn who_stops_hands_over_before_it_goes() {
    let mut crowd = Crowd::start(&[1, 2]);
    crowd.create(1, "t", 4);
    crowd.pass_ms(500);
    for at in 0..4 {
        assert_eq!(crowd.write(&alloc::format!("t-{at}"), None, Who::NOBODY, -1), (0, 0));
    }
    crowd.members.get_mut(&2).unwrap().input(Input::Stop);
    crowd.pass_ms(300);
    assert!(crowd.members[&2].stopped);
    crowd.members.remove(&2);
    for at in 0..4 {
        assert_eq!(crowd.write(&alloc::format!("t-{at}"), None, Who::NOBODY, -1), (0, 1));
    }
}

#[test]
fn a_cluster_that_was_off_has_everything_when_it_is_back() {
    let mut crowd = Crowd::start(&[1]);
    crowd.create(1, "t", 1);
    for offset in 0..600 {
        assert_eq!(crowd.write("t-0", None, Who::NOBODY, -1), (0, offset));
    }
    assert!(crowd.bucket.objects.len() < 400, "checkpoints keep the journal short");
    for offset in 600..603 {
        crowd.members.clear();
        crowd.join(1);
        crowd.pass_ms(500);
        assert_eq!(crowd.write("t-0", None, Who::NOBODY, -1), (0, offset));
    }
}

#[test]
fn the_objects_of_a_compacted_log_hold_the_newest_of_each_key() {
    let mut crowd = Crowd::start(&[1]);
    let request = create_topics("t", 1, &[("cleanup.policy", "compact"), ("segment.ms", "1")]);
    let Response::CreateTopics(data) = crowd.ask(1, 7, request) else { panic!("another answer") };
    assert_eq!(data.topics[0].error_code, 0);
    let size = |crowd: &Crowd| {
        let of_logs = crowd.bucket.objects.iter().filter(|(key, _)| key.starts_with("segments/"));
        of_logs.map(|(_, bytes)| bytes.len()).sum::<usize>()
    };
    let mut offset = 0;
    for life in 0..3 {
        for _ in 0..1_000 {
            assert_eq!(crowd.write("t-0", None, Who::NOBODY, -1), (0, offset));
            offset += 1;
        }
        crowd.pass_ms(10_000);
        assert!(size(&crowd) < 40_000, "life {life}: {} bytes of {offset} records", size(&crowd));
        crowd.members.clear();
        crowd.join(1);
        crowd.pass_ms(500);
    }
    assert_eq!(crowd.read("t-0", offset - 1), [offset - 1]);
    assert!(crowd.read("t-0", 0).len() < 1_500, "of those before few are left");
}

#[test]
fn a_compacted_log_that_is_handed_over_keeps_the_objects_that_its_next_leader_may_name() {
    let mut crowd = Crowd::start(&[1, 2]);
    let request = create_topics("t", 1, &[("cleanup.policy", "compact"), ("segment.ms", "1")]);
    let Response::CreateTopics(data) = crowd.ask(1, 7, request) else { panic!("another answer") };
    assert_eq!(data.topics[0].error_code, 0);
    crowd.pass_ms(500);
    let mut offset = 0;
    for round in 0..40 {
        for _ in 0..60 + round * 7 {
            assert_eq!(crowd.write("t-0", None, Who::NOBODY, -1), (0, offset));
            offset += 1;
        }
        let leader = crowd.leader("t-0");
        crowd.members.get_mut(&leader).unwrap().input(Input::Stop);
        crowd.pass_ms(300);
        crowd.members.remove(&leader);
        assert!(!crowd.read("t-0", 0).is_empty(), "round {round}: the front can be read");
        crowd.join(leader);
        crowd.pass_ms(500);
    }
}

#[test]
fn an_idle_member_writes_little() {
    let mut crowd = Crowd::start(&[1]);
    let before = crowd.created;
    crowd.pass_ms(60_000);
    assert!(crowd.created - before <= 35, "{}", crowd.created - before);
}
