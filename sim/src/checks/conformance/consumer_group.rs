//! A member of a consumer group (KIP-848), and the checks of its assignment and its description.

use kacrab_protocol::generated as k;
use kacrab_protocol::uuid::KafkaUuid;
use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};
use verdict_core::wire::Request;

use super::harness::{check_eq, check_that, request};
use super::request_helpers::{create, text};
use super::{BrokerHarness, CheckFailure, CheckResult};

/// An assignment: partitions by the index of their topic in the check's topic list.
pub(crate) type TopicAssignment = ChunkMap<usize, ChunkSet<i32>>;

/// A topic that a check created.
#[derive(Debug)]
pub(crate) struct TestTopic {
    pub(super) name: String,
    pub(super) id: KafkaUuid,
    pub(super) partitions: i32,
}

/// The client-side state of a consumer group member.
#[derive(Clone, Debug)]
pub(super) struct ConsumerMember {
    pub(crate) group: String,
    pub(crate) member: String,

    pub(super) epoch: i32,
    /// The indexes of the topics that the member subscribes to by name.
    pub(crate) topics: Vec<usize>,
    pub(crate) pattern: Option<String>,
    pub(super) assignor: Option<&'static str>,
    /// The partitions that the member owns.
    pub(super) owned: TopicAssignment,
    /// The last assignment received from the coordinator.
    pub(crate) assigned: TopicAssignment,
}

const INTERVAL_MS: i32 = 500;
pub(crate) const REBALANCE_MS: i32 = 2_000;

impl ConsumerMember {
    pub(super) fn new(group: &str, member: &str, topics: &[usize]) -> Self {
        Self {
            group: group.to_owned(),
            member: member.to_owned(),

            epoch: 0,
            topics: topics.to_vec(),
            pattern: None,
            assignor: None,
            owned: TopicAssignment::new(),
            assigned: TopicAssignment::new(),
        }
    }

    /// Builds a heartbeat: with all fields when joining, and otherwise with only the owned
    /// partitions.
    pub(super) fn heartbeat_request(
        &self,
        topics: &[TestTopic],
    ) -> k::ConsumerGroupHeartbeatRequestData {
        let joins = self.epoch == 0;
        let owned = self.owned.iter().map(|(at, partitions)| {
            k::consumer_group_heartbeat_request::TopicPartitions {
                topic_id: topics[*at].id,
                partitions: partitions.iter().copied().collect(),
                ..Default::default()
            }
        });
        let names = self.topics.iter().map(|at| text(&topics[*at].name)).collect();
        let named = joins && self.pattern.is_none();
        k::ConsumerGroupHeartbeatRequestData {
            group_id: text(&self.group),
            member_id: text(&self.member),
            member_epoch: self.epoch,

            rebalance_timeout_ms: if joins { REBALANCE_MS } else { -1 },
            subscribed_topic_names: named.then_some(names),
            subscribed_topic_regex: self.pattern.as_deref().filter(|_| joins).map(text),
            server_assignor: self.assignor.filter(|_| joins).map(text),
            topic_partitions: Some(owned.collect()),
            ..Default::default()
        }
    }

    /// Sends a heartbeat and returns whether the member's epoch or assignment changed.
    pub(super) fn heartbeat(
        &mut self,
        harness: &mut BrokerHarness<'_>,
        topics: &[TestTopic],
    ) -> CheckResult<bool> {
        let heartbeat = self.heartbeat_request(topics);
        self.send_heartbeat(harness, topics, heartbeat)
    }

    /// Sends the given heartbeat and applies the response.
    pub(crate) fn send_heartbeat(
        &mut self,
        harness: &mut BrokerHarness<'_>,
        topics: &[TestTopic],
        heartbeat: k::ConsumerGroupHeartbeatRequestData,
    ) -> CheckResult<bool> {
        let actual = request!(harness, 1, ConsumerGroupHeartbeat(heartbeat));
        if actual.error_code != 0 {
            return Err(CheckFailure(format!("heartbeat of {self:?} was rejected: {actual:?}")));
        }
        check_eq(
            "member id in the heartbeat response",
            actual.member_id,
            Some(text(&self.member)),
        )?;
        check_eq("heartbeat interval", actual.heartbeat_interval_ms, INTERVAL_MS)?;
        check_that("member epoch must not decrease", actual.member_epoch >= self.epoch)?;
        let had = (self.epoch, self.owned.clone());
        self.epoch = actual.member_epoch;
        if let Some(assignment) = actual.assignment {
            self.assigned = TopicAssignment::new();
            for one in assignment.topic_partitions {
                let at = topics.iter().position(|topic| topic.id == one.topic_id);
                let at = at.ok_or_else(|| {
                    CheckFailure("assignment contains an unknown topic".to_owned())
                })?;
                self.assigned.insert(at, one.partitions.into_iter().collect());
            }
        }
        self.owned = self.assigned.clone();
        Ok(had != (self.epoch, self.owned.clone()))
    }

    pub(super) fn leave(&self, harness: &mut BrokerHarness<'_>, epoch: i32) -> CheckResult {
        let heartbeat = k::ConsumerGroupHeartbeatRequestData {
            group_id: text(&self.group),
            member_id: text(&self.member),
            member_epoch: epoch,

            rebalance_timeout_ms: -1,
            ..Default::default()
        };
        let actual = request!(harness, 1, ConsumerGroupHeartbeat(heartbeat));
        check_eq(
            "error code and member epoch of a leave heartbeat",
            (actual.error_code, actual.member_epoch),
            (0, epoch),
        )
    }

    pub(crate) fn expect_heartbeat_code(
        &self,
        harness: &mut BrokerHarness<'_>,
        topics: &[TestTopic],
        expected: i16,
    ) -> CheckResult {
        harness.expect_code(
            1,
            Request::ConsumerGroupHeartbeat(self.heartbeat_request(topics)),
            expected,
        )
    }
}

/// Sends heartbeats for all members until nothing changes, and returns the group epoch.
pub(super) fn stabilize(
    harness: &mut BrokerHarness<'_>,
    clients: &mut [ConsumerMember],
    topics: &[TestTopic],
) -> CheckResult<i32> {
    for _ in 0..12 {
        let mut changed = false;
        for client in clients.iter_mut() {
            changed |= client.heartbeat(harness, topics)?;
        }
        if !changed {
            let epoch = clients[0].epoch;
            check_that(
                "all members of a stable group must have the same epoch",
                clients.iter().all(|client| client.epoch == epoch),
            )?;
            return Ok(epoch);
        }
    }
    Err(CheckFailure(format!("group did not become stable: {clients:?}")))
}

fn describe_assignment(
    assignment: &TopicAssignment,
    topics: &[TestTopic],
) -> k::consumer_group_describe_response::Assignment {
    let mut of_topics: Vec<_> = assignment
        .iter()
        .filter(|(_, partitions)| !partitions.is_empty())
        .map(|(at, partitions)| k::consumer_group_describe_response::TopicPartitions {
            topic_id: topics[*at].id,
            topic_name: text(&topics[*at].name),
            partitions: partitions.iter().copied().collect(),
            ..Default::default()
        })
        .collect();
    of_topics.order_by(|a, b| a.topic_name.as_str().cmp(b.topic_name.as_str()));
    k::consumer_group_describe_response::Assignment {
        topic_partitions: of_topics,
        ..Default::default()
    }
}

/// Checks that ConsumerGroupDescribe matches the members' own state.
pub(crate) fn check_description(
    harness: &mut BrokerHarness<'_>,
    clients: &[ConsumerMember],
    topics: &[TestTopic],

    epoch: i32,
    assignor: &str,
) -> CheckResult {
    let group = text(&clients[0].group);
    let request = k::ConsumerGroupDescribeRequestData {
        group_ids: vec![group.clone()],
        ..Default::default()
    };
    let mut actual = request!(harness, 1, ConsumerGroupDescribe(request));
    for member in actual.groups.iter_mut().flat_map(|group| &mut group.members) {
        for assignment in [&mut member.assignment, &mut member.target_assignment] {
            assignment
                .topic_partitions
                .order_by(|a, b| a.topic_name.as_str().cmp(b.topic_name.as_str()));
        }
    }
    let mut members: Vec<_> = clients
        .iter()
        .map(|client| {
            let mut names: Vec<_> =
                client.topics.iter().map(|at| text(&topics[*at].name)).collect();
            names.order_by(|a, b| a.as_str().cmp(b.as_str()));
            k::consumer_group_describe_response::Member {
                member_id: text(&client.member),

                member_epoch: client.epoch,
                client_id: text("sim"),
                subscribed_topic_names: names,
                subscribed_topic_regex: Some(text(client.pattern.as_deref().unwrap_or(""))),
                assignment: describe_assignment(&client.owned, topics),
                target_assignment: describe_assignment(&client.owned, topics),
                member_type: 1,
                ..Default::default()
            }
        })
        .collect();
    members.order_by(|a, b| a.member_id.as_str().cmp(b.member_id.as_str()));
    let expected = k::consumer_group_describe_response::DescribedGroup {
        group_id: group,
        group_state: text("Stable"),
        group_epoch: epoch,
        assignment_epoch: epoch,
        assignor_name: text(assignor),
        members,
        authorized_operations: i32::MIN,
        ..Default::default()
    };
    check_eq("ConsumerGroupDescribe response", actual.groups, vec![expected])
}

pub(crate) fn partition_count(client: &ConsumerMember) -> usize {
    client.owned.values().map(ChunkSet::len).sum()
}

/// Checks that every partition of a subscribed topic is assigned to exactly one of its subscribers.
pub(crate) fn check_complete(clients: &[ConsumerMember], topics: &[TestTopic]) -> CheckResult {
    let mut all: Vec<(usize, i32)> = Vec::new();
    for client in clients {
        for (at, partitions) in &client.owned {
            check_that(
                "a member must only own partitions of topics that it subscribes to",
                client.topics.contains(at),
            )?;
            all.extend(partitions.iter().map(|partition| (*at, *partition)));
        }
    }
    all.order_by(Ord::cmp);
    let subscribed: ChunkSet<usize> =
        clients.iter().flat_map(|client| client.topics.clone()).collect();
    let expected = subscribed
        .into_iter()
        .flat_map(|at| (0..topics[at].partitions).map(move |part| (at, part)));
    check_eq("partitions owned by all members", all, expected.collect())
}

/// Checks the balance: with `uniform`, assignment sizes differ by at most one; with `range`, each
/// member has its range of every topic.
pub(crate) fn check_balanced(
    clients: &[ConsumerMember],
    topics: &[TestTopic],
    assignor: &str,
) -> CheckResult {
    check_complete(clients, topics)?;
    if assignor == "uniform" {
        let counts = clients.iter().map(partition_count);
        let most = counts.clone().max();
        let least = counts.min();
        return check_that(
            &format!("assignment sizes must differ by at most one: {clients:?}"),
            most <= least.map(|least| least + 1),
        );
    }
    let mut order: Vec<&ConsumerMember> = clients.iter().collect();
    order.order_by(|a, b| a.member.cmp(&b.member));
    for (at, topic) in topics.iter().enumerate() {
        let of_topic: Vec<&&ConsumerMember> =
            order.iter().filter(|client| client.topics.contains(&at)).collect();
        let count = of_topic.len() as i32;
        let mut next = 0;
        for (place, client) in (0..).zip(of_topic) {
            let more = i32::from(place < topic.partitions % count);
            let expected = next..next + topic.partitions / count + more;
            next = expected.end;
            let has = client.owned.get(&at).cloned().unwrap_or_default();
            check_eq(
                &format!("range assignment of member {}", client.member),
                has,
                expected.collect(),
            )?;
        }
    }
    Ok(())
}

pub(super) fn create_topics(
    harness: &mut BrokerHarness<'_>,
    sizes: &[i32],
) -> CheckResult<Vec<TestTopic>> {
    let mut topics = Vec::new();
    for (at, partitions) in sizes.iter().enumerate() {
        let name = harness.name(&format!("topic-{at}"));
        let id = create(harness, &name, *partitions, &[])?;
        topics.push(TestTopic { name, id, partitions: *partitions });
    }
    Ok(topics)
}
