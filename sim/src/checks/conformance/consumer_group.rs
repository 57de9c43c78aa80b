//! Consumer groups (KIP-848): assignments, epochs and the admin APIs.

use kacrab_protocol::generated as k;
use kacrab_protocol::uuid::KafkaUuid;
use verdict_collections::{ChunkMap, ChunkSet, IndirectSort};
use verdict_core::wire::Request;

use super::classic_group::list_group;
use super::harness::{check_eq, check_that, request};
use super::request_helpers::{create, text};
use super::{BrokerHarness, CheckFailure, CheckResult};
use crate::requests::delete_groups;
use crate::workloads::client::error_codes::{
    FENCED_INSTANCE_ID, FENCED_MEMBER_EPOCH, GROUP_ID_NOT_FOUND, GROUP_MAX_SIZE_REACHED,
    INVALID_REGULAR_EXPRESSION, INVALID_REQUEST, NON_EMPTY_GROUP, NONE, UNKNOWN_MEMBER_ID,
    UNRELEASED_INSTANCE_ID, UNSUPPORTED_ASSIGNOR,
};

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
    pub(super) instance: Option<String>,
    pub(crate) rack: Option<&'static str>,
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
            instance: None,
            rack: None,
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
            instance_id: self.instance.as_deref().map(text),
            rack_id: self.rack.filter(|_| joins).map(text),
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
            instance_id: self.instance.as_deref().map(text),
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
    state: &str,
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
                instance_id: client.instance.as_deref().map(text),
                rack_id: client.rack.map(text),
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
        group_state: text(state),
        group_epoch: epoch,
        assignment_epoch: epoch,
        assignor_name: text(assignor),
        members: if state == "Empty" { Vec::new() } else { members },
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

/// Checks that all partitions are assigned and, if all subscriptions are equal, that the assignment
/// is balanced.
fn check_assignment(
    clients: &[ConsumerMember],
    topics: &[TestTopic],
    assignor: &str,
    is_mixed: bool,
) -> CheckResult {
    if is_mixed {
        check_complete(clients, topics)
    } else {
        check_balanced(clients, topics, assignor)
    }
}

/// Returns the number of partitions that stayed with the same member.
fn retained_count(before: &[ConsumerMember], after: &[ConsumerMember]) -> usize {
    let pairs = |client: &ConsumerMember| -> ChunkSet<(usize, i32)> {
        client.owned.iter().flat_map(|(at, all)| all.iter().map(move |part| (*at, *part))).collect()
    };
    let of = |client: &ConsumerMember| {
        after.iter().find(|other| other.member == client.member).map(pairs)
    };
    before
        .iter()
        .map(|client| of(client).map_or(0, |now| now.intersection(&pairs(client)).count()))
        .sum()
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

/// Checks the lifecycle of a group: members join, are rejected, change their subscription, time out
/// and leave.
pub(super) fn lifecycle(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("consumers");
    let topics = create_topics(harness, &[5, 3])?;
    let (assignor, mixed) =
        [("uniform", false), ("range", false), ("uniform", true)][harness.pick(3) as usize];
    let client = |member: &str, subscription: &[usize]| ConsumerMember {
        assignor: Some(assignor),
        ..ConsumerMember::new(&group, member, subscription)
    };
    let mut clients = vec![client("m1", &[0, 1])];
    clients[0].rack = Some("here");
    let first = stabilize(harness, &mut clients, &topics)?;
    check_balanced(&clients, &topics, assignor)?;
    check_description(harness, &clients, &topics, "Stable", first, assignor)?;
    let before = clients.clone();
    clients.push(client("m2", if mixed { &[1] } else { &[0, 1] }));
    let second = stabilize(harness, &mut clients, &topics)?;
    check_eq("group epoch after a second member joined", second, first + 1)?;
    check_assignment(&clients, &topics, assignor, mixed)?;
    if assignor == "uniform" {
        check_eq(
            "number of partitions that the first member retained",
            retained_count(&before, &clients),
            partition_count(&clients[0]),
        )?;
    }
    harness.maybe_restart()?;
    check_description(harness, &clients, &topics, "Stable", second, assignor)?;
    let before = clients.clone();
    clients.push(client("m0", &[0, 1]));
    let third = stabilize(harness, &mut clients, &topics)?;
    if assignor == "uniform" {
        let others = clients[..2].iter().map(partition_count).sum();
        check_eq(
            "number of partitions that the existing members retained",
            retained_count(&before, &clients),
            others,
        )?;
    }
    check_assignment(&clients, &topics, assignor, mixed)?;
    check_rejections(harness, &clients, &topics)?;
    check_eq(
        "group epoch after rejected requests",
        stabilize(harness, &mut clients, &topics)?,
        third,
    )?;
    // One member subscribes to fewer topics.
    clients[0].topics = vec![0];
    let fewer = k::ConsumerGroupHeartbeatRequestData {
        subscribed_topic_names: Some(vec![text(&topics[0].name)]),
        ..clients[0].heartbeat_request(&topics)
    };
    clients[0].send_heartbeat(harness, &topics, fewer)?;
    let fourth = stabilize(harness, &mut clients, &topics)?;
    check_eq("group epoch after a subscription change", fourth, third + 1)?;
    check_complete(&clients, &topics)?;
    check_description(harness, &clients, &topics, "Stable", fourth, assignor)?;
    check_expiry_and_leave(harness, clients, &topics, fourth, assignor)
}

/// Checks that invalid requests are rejected without changing the group.
fn check_rejections(
    harness: &mut BrokerHarness<'_>,
    clients: &[ConsumerMember],
    topics: &[TestTopic],
) -> CheckResult {
    let one = &clients[0];
    ConsumerMember { epoch: one.epoch + 1, ..one.clone() }.expect_heartbeat_code(
        harness,
        topics,
        FENCED_MEMBER_EPOCH,
    )?;
    ConsumerMember {
        epoch: 1,
        owned: TopicAssignment::from([(0, ChunkSet::from([77]))]),
        ..one.clone()
    }
    .expect_heartbeat_code(harness, topics, FENCED_MEMBER_EPOCH)?;
    ConsumerMember { member: "nobody".to_owned(), ..one.clone() }.expect_heartbeat_code(
        harness,
        topics,
        GROUP_MAX_SIZE_REACHED,
    )?;
    ConsumerMember::new(&one.group, "m9", &[0]).expect_heartbeat_code(
        harness,
        topics,
        GROUP_MAX_SIZE_REACHED,
    )?;
    let unknown =
        ConsumerMember { assignor: Some("unknown"), ..ConsumerMember::new(&one.group, "m9", &[0]) };
    unknown.expect_heartbeat_code(harness, topics, UNSUPPORTED_ASSIGNOR)?;
    let unknown_group = ConsumerMember { group: "nowhere".to_owned(), ..one.clone() };
    unknown_group.expect_heartbeat_code(harness, topics, GROUP_ID_NOT_FOUND)?;
    let early = k::ConsumerGroupHeartbeatRequestData {
        rebalance_timeout_ms: -1,
        ..ConsumerMember::new(&one.group, "m9", &[0]).heartbeat_request(topics)
    };
    harness.expect_code(1, Request::ConsumerGroupHeartbeat(early), INVALID_REQUEST)?;
    harness.expect_code(2, delete_groups(&[&one.group]), NON_EMPTY_GROUP)
}

/// The session of one member expires, and the others leave.
fn check_expiry_and_leave(
    harness: &mut BrokerHarness<'_>,
    mut clients: Vec<ConsumerMember>,
    topics: &[TestTopic],
    epoch: i32,
    assignor: &str,
) -> CheckResult {
    let as_listed =
        |state: &str| Some(("consumer".to_owned(), state.to_owned(), "consumer".to_owned()));
    let group = clients[0].group.clone();
    check_eq(
        "ListGroups with matching filters",
        list_group(harness, &group, "Stable", "consumer")?,
        as_listed("Stable"),
    )?;
    for _ in 0..4 {
        harness.sleep(700)?;
        for client in &mut clients[1..] {
            check_that(
                "epoch and assignment must not change before a session expires",
                !client.heartbeat(harness, topics)?,
            )?;
        }
    }
    harness.sleep(250)?;
    clients[0].expect_heartbeat_code(harness, topics, UNKNOWN_MEMBER_ID)?;
    clients.remove(0);
    let next = stabilize(harness, &mut clients, topics)?;
    check_eq("group epoch after a session expired", next, epoch + 1)?;
    check_complete(&clients, topics)?;
    clients[0].leave(harness, -1)?;
    let gone = clients.remove(0);
    gone.expect_heartbeat_code(harness, topics, UNKNOWN_MEMBER_ID)?;
    let next = stabilize(harness, &mut clients, topics)?;
    check_complete(&clients, topics)?;
    check_description(harness, &clients, topics, "Stable", next, assignor)?;
    clients[0].leave(harness, -1)?;
    harness.maybe_restart()?;
    check_description(harness, &clients, topics, "Empty", next + 1, "uniform")?;
    check_eq(
        "ListGroups after all members left",
        list_group(harness, &group, "", "")?,
        as_listed("Empty"),
    )?;
    harness.expect_code(2, delete_groups(&[&group]), NONE)?;
    harness.maybe_restart()?;
    check_eq("ListGroups after DeleteGroups", list_group(harness, &group, "", "")?, None)
}

/// Checks that a static member keeps its assignment while it is away, and that a regex subscription
/// picks up new topics.
pub(super) fn regex_and_static_members(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("patterns");
    let mut topics = create_topics(harness, &[2, 3])?;
    let pattern = harness.name("topic-.*");
    let bad = ConsumerMember {
        pattern: Some("a)(b".to_owned()),
        ..ConsumerMember::new(&group, "m1", &[])
    };
    bad.expect_heartbeat_code(harness, &topics, INVALID_REGULAR_EXPRESSION)?;
    let mut clients = vec![
        ConsumerMember { pattern: Some(pattern), ..ConsumerMember::new(&group, "m1", &[]) },
        ConsumerMember {
            instance: Some("i".to_owned()),
            ..ConsumerMember::new(&group, "m2", &[0, 1])
        },
    ];
    let epoch = stabilize_with_regex(harness, &mut clients, &topics, &[0, 1])?;
    harness.maybe_restart()?;
    check_description(harness, &clients, &topics, "Stable", epoch, "uniform")?;
    // The static member leaves temporarily and rejoins with a new member id.
    let taken = ConsumerMember {
        member: "m3".to_owned(),
        epoch: 0,
        owned: TopicAssignment::new(),
        ..clients[1].clone()
    };
    taken.expect_heartbeat_code(harness, &topics, UNRELEASED_INSTANCE_ID)?;
    clients[1].leave(harness, -2)?;
    let had = clients[1].clone();
    harness.maybe_restart()?;
    clients[1] = ConsumerMember { assigned: TopicAssignment::new(), ..taken };
    clients[1].heartbeat(harness, &topics)?;
    check_eq(
        "assignment and epoch after a static member rejoins",
        (&clients[1].owned, clients[1].epoch),
        (&had.owned, had.epoch),
    )?;
    had.expect_heartbeat_code(harness, &topics, FENCED_INSTANCE_ID)?;
    check_eq(
        "group epoch after a static member rejoins",
        stabilize(harness, &mut clients, &topics)?,
        epoch,
    )?;
    // A new topic is eventually matched by the regex subscription.
    let name = harness.name("topic-later");
    let id = create(harness, &name, 4, &[])?;
    topics.push(TestTopic { name, id, partitions: 4 });
    for _ in 0..24 {
        harness.sleep(500)?;
        for client in &mut clients {
            client.heartbeat(harness, &topics)?;
        }
    }
    let epoch = stabilize_with_regex(harness, &mut clients, &topics, &[0, 1, 2])?;
    check_description(harness, &clients, &topics, "Stable", epoch, "uniform")?;
    // Adding partitions to a topic triggers a new assignment.
    increase_partitions(harness, &mut topics[0], 4)?;
    stabilize_with_regex(harness, &mut clients, &topics, &[0, 1, 2])?;
    let delete = super::offsets::offset_delete_request(&clients[0].group, &topics[2].name, 0);
    harness.expect_code(
        0,
        delete,
        crate::workloads::client::error_codes::GROUP_SUBSCRIBED_TO_TOPIC,
    )?;
    // The member switches from a regex to topic names.
    (clients[0].pattern, clients[0].topics) = (None, vec![1]);
    let named = k::ConsumerGroupHeartbeatRequestData {
        subscribed_topic_names: Some(vec![text(&topics[1].name)]),
        subscribed_topic_regex: Some(text("")),
        ..clients[0].heartbeat_request(&topics)
    };
    clients[0].send_heartbeat(harness, &topics, named)?;
    let epoch = stabilize(harness, &mut clients, &topics)?;
    check_complete(&clients, &topics)?;
    check_description(harness, &clients, &topics, "Stable", epoch, "uniform")
}

/// Increases the partition count of a topic to `count` with CreatePartitions.
fn increase_partitions(
    harness: &mut BrokerHarness<'_>,
    topic: &mut TestTopic,
    count: i32,
) -> CheckResult {
    let grown = k::create_partitions_request::CreatePartitionsTopic {
        name: text(&topic.name),
        count,
        ..Default::default()
    };
    let request = k::CreatePartitionsRequestData {
        topics: vec![grown],
        timeout_ms: 5_000,
        ..Default::default()
    };
    check_eq(
        "error code of CreatePartitions",
        request!(harness, 3, CreatePartitions(request)).results[0].error_code,
        0,
    )?;
    topic.partitions = count;
    Ok(())
}

/// Like [`stabilize`], for a group whose first member has a regex that matches the topics in
/// `matched`.
fn stabilize_with_regex(
    harness: &mut BrokerHarness<'_>,
    clients: &mut [ConsumerMember],
    topics: &[TestTopic],
    matched: &[usize],
) -> CheckResult<i32> {
    stabilize(harness, clients, topics)?;
    let epoch = stabilize(harness, clients, topics)?;
    let mut named = clients.to_vec();
    named[0].topics = matched.to_vec();
    check_complete(&named, topics)?;
    Ok(epoch)
}
