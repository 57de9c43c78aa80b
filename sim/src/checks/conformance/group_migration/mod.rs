//! Group protocol migration: a KIP-848 member joins a classic consumer group and leaves it again.

pub(super) mod static_members;

use bytes::{BufMut, Bytes, BytesMut};
use kacrab_protocol::generated as k;
use verdict_collections::IndirectSort;
use verdict_core::wire::Request;

use super::classic_group::list_group;
use super::consumer_group::{TestTopic, create_topics};
use super::harness::{check_eq, request};
use super::request_helpers::text;
use super::{BrokerHarness, CheckFailure, CheckResult, classic_group, consumer_group};
use crate::workloads::client::error_codes::{NONE, REBALANCE_IN_PROGRESS};

const PARTITIONS: i32 = 4;

fn put_topic_partitions(out: &mut BytesMut, topic: &str, partitions: &[i32]) {
    out.put_i32(1);
    out.put_i16(topic.len() as i16);
    out.put_slice(topic.as_bytes());
    out.put_i32(partitions.len() as i32);
    partitions.iter().for_each(|partition| out.put_i32(*partition));
}

/// Encodes a `ConsumerProtocolSubscription` of version 1 or later.
fn subscription(version: i16, topic: &str, owned: &[i32], generation: i32) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(version);
    out.put_i32(1);
    out.put_i16(topic.len() as i16);
    out.put_slice(topic.as_bytes());
    out.put_i32(-1);
    put_topic_partitions(&mut out, topic, owned);
    if version >= 2 {
        out.put_i32(generation);
    }
    if version >= 3 {
        out.put_i16(4);
        out.put_slice(b"here");
    }
    out.freeze()
}

/// Encodes a `ConsumerProtocolAssignment`.
fn assignment(version: i16, topic: &str, partitions: &[i32]) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(version);
    if partitions.is_empty() {
        out.put_i32(0);
    } else {
        put_topic_partitions(&mut out, topic, partitions);
    }
    out.put_i32(-1);
    out.freeze()
}

/// A consumer that uses the classic protocol.
struct ClassicConsumer {
    client: classic_group::ClassicMember,
    version: i16,
    topic: String,
}

impl ClassicConsumer {
    /// Joins the group and reports the owned partitions.
    fn join(
        &mut self,
        harness: &mut BrokerHarness<'_>,
        owned: &[i32],
    ) -> CheckResult<k::JoinGroupResponseData> {
        let metadata = subscription(self.version, &self.topic, owned, self.client.generation);
        self.client.protocols[0].1 = metadata;
        let actual = request!(harness, 9, JoinGroup(self.client.join()));
        check_eq(
            "error code and member id of the classic member's JoinGroup",
            (actual.error_code, actual.member_id.as_str()),
            (0, &*self.client.member),
        )?;
        self.client.generation = actual.generation_id;
        Ok(actual)
    }

    /// Sends SyncGroup and expects the given partitions.
    fn expect_assignment(&self, harness: &mut BrokerHarness<'_>, expected: &[i32]) -> CheckResult {
        let actual = request!(harness, 5, SyncGroup(self.client.sync(&[])));
        let expected = (0, assignment(self.version, &self.topic, expected));
        check_eq(
            "error code and assignment of the classic member's SyncGroup",
            (actual.error_code, actual.assignment),
            expected,
        )
    }

    fn expect_heartbeat(&self, harness: &mut BrokerHarness<'_>, expected: i16) -> CheckResult {
        harness.expect_code(4, self.client.heartbeat(), expected)
    }
}

/// A member's type, epoch, rack and number of assigned partitions.
type MemberSummary = (i8, i32, Option<String>, usize);

/// Returns the members as reported by ConsumerGroupDescribe.
fn describe_members(
    harness: &mut BrokerHarness<'_>,
    group: &str,
) -> CheckResult<Vec<MemberSummary>> {
    let group_ids = vec![text(group)];
    let request = k::ConsumerGroupDescribeRequestData { group_ids, ..Default::default() };
    let mut actual = request!(harness, 1, ConsumerGroupDescribe(request));
    let actual = actual.groups.pop().ok_or_else(|| {
        CheckFailure("ConsumerGroupDescribe response contains no group".to_owned())
    })?;
    check_eq("error code of ConsumerGroupDescribe for a mixed group", actual.error_code, 0)?;
    let summaries = actual.members.iter().map(|member| {
        let assigned = &member.assignment.topic_partitions;
        let rack = member.rack_id.as_ref().map(|rack| rack.as_str().to_owned());
        let count = assigned.iter().map(|topic| topic.partitions.len()).sum();
        (member.member_type, member.member_epoch, rack, count)
    });
    let mut summaries: Vec<_> = summaries.collect();
    summaries.order_by(Ord::cmp);
    Ok(summaries)
}

pub(super) fn upgrade_and_downgrade(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("mixed");
    let topics = create_topics(harness, &[PARTITIONS])?;
    let topic = topics[0].name.clone();
    let version = 1 + harness.pick(3) as i16;
    let mut client = classic_group::ClassicMember::new(&group, &["range"], "");
    client.protocol_type = "consumer";
    let mut old = ClassicConsumer { client, version, topic };
    old.client.protocols[0].1 = subscription(version, &old.topic, &[], -1);
    old.client.obtain_member_id(harness)?;
    old.join(harness, &[])?;
    let all: Vec<i32> = (0..PARTITIONS).collect();
    let member_assignment = (old.client.member.clone(), assignment(version, &old.topic, &all));
    let actual = request!(harness, 5, SyncGroup(old.client.sync(&[member_assignment])));
    check_eq("error code of the first SyncGroup", actual.error_code, 0)?;
    let as_listed =
        |kind: &str| Some(("consumer".to_owned(), "Stable".to_owned(), kind.to_owned()));
    check_eq(
        "ListGroups before the upgrade",
        list_group(harness, &group, "", "")?,
        as_listed("classic"),
    )?;
    harness.maybe_restart()?;
    let mut new = consumer_group::ConsumerMember::new(&group, "new", &[0]);
    new.heartbeat(harness, &topics)?;
    check_eq(
        "topics assigned to the new member before the classic member revokes any",
        new.owned.len(),
        0,
    )?;
    old.expect_heartbeat(harness, REBALANCE_IN_PROGRESS)?;
    check_revocation(harness, &mut old, &mut new, &topics, &all)?;
    let rack = (version >= 3).then(|| "here".to_owned());
    let epoch = new.epoch;
    check_eq(
        "members of the mixed group",
        describe_members(harness, &group)?,
        vec![(0, epoch, rack, 2), (1, epoch, None, 2)],
    )?;
    check_eq(
        "ListGroups after the upgrade",
        list_group(harness, &group, "", "Consumer")?,
        as_listed("consumer"),
    )?;
    harness.maybe_restart()?;
    old.expect_heartbeat(harness, NONE)?;
    // The last member with the consumer protocol leaves, which downgrades the group.
    new.leave(harness, -1)?;
    harness.maybe_restart()?;
    old.expect_heartbeat(harness, REBALANCE_IN_PROGRESS)
        .map_err(|CheckFailure(what)| CheckFailure(format!("after the downgrade: {what}")))?;
    let before = old.client.generation;
    let actual = old.join(harness, &[0, 1])?;
    check_eq("group leader after the downgrade", actual.leader.as_str(), &*old.client.member)?;
    check_eq("generation after the downgrade", actual.generation_id, before + 1)?;
    let member_assignment = (old.client.member.clone(), assignment(version, &old.topic, &all));
    let actual = request!(harness, 5, SyncGroup(old.client.sync(&[member_assignment])));
    check_eq(
        "assignment after the downgrade",
        actual.assignment,
        assignment(version, &old.topic, &all),
    )?;
    check_eq(
        "ListGroups after the downgrade",
        list_group(harness, &group, "", "")?,
        as_listed("classic"),
    )?;
    harness.expect_code(5, Request::LeaveGroup(old.client.leave()), NONE)?;
    check_classic_member_joins_later(harness, topics, version)
}

/// A classic member joins a group whose only member owns all partitions. It must rejoin
/// once its partitions have been revoked, and not earlier.
fn check_classic_member_joins_later(
    harness: &mut BrokerHarness<'_>,
    topics: Vec<TestTopic>,
    version: i16,
) -> CheckResult {
    let group = harness.name("mixed-later");
    let mut new = consumer_group::ConsumerMember::new(&group, "new", &[0]);
    for _ in 0..2 {
        new.heartbeat(harness, &topics)?;
    }
    let mut client = classic_group::ClassicMember::new(&group, &["range"], "");
    client.protocol_type = "consumer";
    let mut old = ClassicConsumer { client, version, topic: topics[0].name.clone() };
    old.client.protocols[0].1 = subscription(version, &old.topic, &[], -1);
    old.client.obtain_any_member_id(harness)?;
    old.join(harness, &[])?;
    old.expect_assignment(harness, &[])?;
    old.expect_heartbeat(harness, NONE)?;
    new.heartbeat(harness, &topics)?;
    old.expect_heartbeat(harness, NONE)?;
    new.heartbeat(harness, &topics)?;
    old.expect_heartbeat(harness, REBALANCE_IN_PROGRESS)?;
    old.join(harness, &[])?;
    let half: Vec<i32> = (0..PARTITIONS).filter(|part| !new.owned[&0].contains(part)).collect();
    check_eq("number of partitions revoked for the classic member", half.len(), 2)?;
    old.expect_assignment(harness, &half)?;
    old.expect_heartbeat(harness, NONE)
}

/// The classic member revokes half of its partitions and acknowledges it. The new member then
/// receives them.
fn check_revocation(
    harness: &mut BrokerHarness<'_>,
    old: &mut ClassicConsumer,
    new: &mut consumer_group::ConsumerMember,
    topics: &[TestTopic],
    all: &[i32],
) -> CheckResult {
    old.join(harness, all)?;
    let actual = request!(harness, 5, SyncGroup(old.client.sync(&[])));
    let half = [&all[..2], &all[2..]]
        .into_iter()
        .find(|half| actual.assignment == assignment(old.version, &old.topic, half));
    let half = half.ok_or_else(|| {
        CheckFailure(format!(
            "expected the classic member to keep half of the partitions, got {actual:?}"
        ))
    })?;
    old.expect_heartbeat(harness, REBALANCE_IN_PROGRESS)?;
    old.join(harness, half)?;
    old.expect_assignment(harness, half)?;
    old.expect_heartbeat(harness, NONE)?;
    for _ in 0..3 {
        new.heartbeat(harness, topics)?;
    }
    let rest = all.iter().filter(|partition| !half.contains(partition)).copied().collect();
    check_eq("partitions of the new member", new.owned.get(&0), Some(&rest))?;
    check_eq(
        "epoch of the new member, which must equal the classic member's generation",
        new.epoch,
        old.client.generation,
    )
}
