//! Group members in scenario files. They transform each record of the shared partitions into a
//! record of an additional partition, and commit the group's offset in the same transaction.

use std::collections::BTreeMap;

use super::ScenarioError;
use super::format::{ClientEntry, ClusterEntry};
use crate::clients::{Client, Member, MemberPlan, MemberScript, MemberTimeouts, ProducerKind};
use crate::history::{ClientId, GroupProtocol};

/// The value of `kind` for a group member.
pub(super) const KIND: &str = "member";
/// The number of the first member's transactional ID, well above those of the producers.
const FIRST_ID: u32 = 1_000;

/// Returns broker properties that make groups rebalance fast enough for a scenario. The file's own
/// properties override them.
pub(super) fn properties(session_ms: i32) -> BTreeMap<String, String> {
    [
        ("group.min.session.timeout.ms", 100),
        ("group.initial.rebalance.delay.ms", 0),
        ("group.consumer.min.session.timeout.ms", 100),
        ("group.consumer.session.timeout.ms", session_ms),
        ("group.consumer.min.heartbeat.interval.ms", 10),
        ("group.consumer.heartbeat.interval.ms", session_ms / 5),
        ("group.consumer.assignment.interval.ms", 0),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value.to_string()))
    .collect()
}

/// Builds the file's `nth` member.
pub(super) fn member(
    client: ClientId,
    nth: u32,
    entry: &ClientEntry,
    cluster: &ClusterEntry,
) -> Result<Client, ScenarioError> {
    let unknown = |what: &str| ScenarioError::Client(format!("{KIND} with {what}"));
    let protocol = match entry.protocol.as_deref() {
        None | Some("classic") => GroupProtocol::Classic,
        Some("consumer") => GroupProtocol::Consumer,
        Some(other) => return Err(unknown(other)),
    };
    let kind = match entry.producer.as_deref() {
        None | Some("v2") => ProducerKind::V2,
        Some("classic") => ProducerKind::Classic,
        Some(other) => return Err(unknown(other)),
    };
    let id = entry.id.clone().unwrap_or_else(|| format!("member-{nth}"));
    let rebalance_ms = 2 * cluster.session_ms;
    let plan = MemberPlan {
        group: cluster.groups,
        inputs: cluster.partitions,
        outputs: (cluster.partitions, 1),
        kind,
        id: (id, FIRST_ID + nth),
        timeout_ms: cluster.timeout_ms,
        instance: entry.instance,
        protocol,
        switches: false,
        heartbeat_version: 1,
        timeouts: MemberTimeouts { session_ms: cluster.session_ms, rebalance_ms },
        consumer_session_ms: cluster.session_ms,
        join_version: 9,
        request_us: u64::try_from(rebalance_ms).unwrap_or(0) * 1_000 + 2_000_000,
        survives: nth == 0,
        script: Some(MemberScript::parse(&entry.ops)?),
    };
    Ok(Client::Member(Box::new(Member::new(client, plan))))
}
