//! Group members in scenario files. They transform each record of the shared partitions into a
//! record of an additional partition, and commit the group's offset in the same transaction.

use std::collections::BTreeMap;

use super::cluster::ClusterSettings;
use super::format::{ClientEntry, Text};
use super::settings::Settings;
use super::source::{MS_MAX, ParseError, ParseResult, invalid_form, op_error, resolve};
use crate::history::{ClientId, GroupProtocol};
use crate::workloads::member::default_request_ms;
use crate::workloads::{
    Client, Member, MemberPlan, MemberScript, MemberTimeouts, ProducerKind, StreamsMember,
};

/// The value of `kind` for a group member.
pub(super) const KIND: &str = "member";
/// The value of `kind` for a member of a share group.
pub(super) const SHARE_KIND: &str = "share";
/// The value of `kind` for a member of a streams group.
pub(super) const STREAMS_KIND: &str = "streams";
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
    settings: &mut Settings<'_>,
    cluster: ClusterSettings,
) -> ParseResult<Client> {
    let protocols = [("classic", GroupProtocol::Classic), ("consumer", GroupProtocol::Consumer)];
    let protocol = entry.protocol.as_ref().map(|name| resolve("group protocol", name, protocols));
    let protocol = protocol.transpose()?.unwrap_or(GroupProtocol::Classic);
    let kinds = [("v2", ProducerKind::V2), ("classic", ProducerKind::Classic)];
    let kind = entry.producer.as_ref().map(|name| resolve("producer kind", name, kinds));
    let kind = kind.transpose()?.unwrap_or(ProducerKind::V2);
    let id = entry.id.as_ref().map_or_else(|| format!("member-{nth}"), |id| id.get_ref().clone());
    let is_random = settings.is_random(entry)?;
    let switches = settings.flag("switches_protocol")?;
    let rebalance_ms = settings.number("rebalance_ms", 100..=120_000)?;
    let rebalance_ms = rebalance_ms.unwrap_or(2 * cluster.session_ms);
    let request_ms = settings.number("request_ms", 100..=600_000)?;
    let is_only_classic = is_random && protocol == GroupProtocol::Classic && !switches;
    let plan = MemberPlan {
        group: cluster.groups,
        inputs: cluster.shared_partitions,
        outputs: (cluster.partitions, cluster.outputs),
        kind,
        id: (id, FIRST_ID + nth),
        timeout_ms: settings.number("timeout_ms", 1..=i32::MAX)?.unwrap_or(cluster.timeout_ms),
        instance: entry.instance.as_ref().map(|id| *id.get_ref()),
        protocol,
        switches,
        heartbeat_version: settings.number("heartbeat_version", 0..=1)?.unwrap_or(1),
        timeouts: MemberTimeouts {
            session_ms: settings.number("session_ms", 100..=60_000)?.unwrap_or(cluster.session_ms),
            rebalance_ms,
        },
        consumer_session_ms: if is_only_classic { 0 } else { cluster.session_ms },
        join_version: settings.number("join_version", 3..=9)?.unwrap_or(9),
        request_us: request_ms.unwrap_or(default_request_ms(rebalance_ms)) * 1_000,
        survives: nth == 0,
        script: if is_random { None } else { Some(script(&entry.ops)?) },
    };
    if plan.instance.is_some() && plan.join_version < 5 {
        return Err(ParseError::at(&entry.kind, "a static member needs join_version 5 or later"));
    }
    let mut member = Member::new(client, plan);
    member.requires_stable = entry.require_stable.as_ref().is_none_or(|flag| *flag.get_ref());
    member.sends_group_metadata = entry.group_metadata.as_ref().is_none_or(|flag| *flag.get_ref());
    Ok(Client::new(member))
}

/// Returns the time of the last operation of any member. One that starts then gets a session timeout
/// to join its group.
pub(super) fn scripts_end_us(entries: &[ClientEntry], cluster: ClusterSettings) -> u64 {
    let members = entries
        .iter()
        .filter(|entry| [KIND, STREAMS_KIND].contains(&entry.kind.get_ref().as_str()));
    let ends = members.flat_map(|member| &member.ops).filter_map(|op| {
        let (word, ms) = op.get_ref().split_once(' ')?;
        let extra_ms = if word == "from" { cluster.session_ms.unsigned_abs() } else { 1 };
        Some(ms.parse::<u64>().ok()? + u64::from(extra_ms))
    });
    ends.max().unwrap_or(0) * 1_000
}

fn script(ops: &[Text]) -> ParseResult<MemberScript> {
    const EXPECTED: &str =
        "a member alternates between \"from MS\" and \"leave MS\" or \"crash MS\"";
    let mut lines = Vec::new();
    let mut script = MemberScript::parse(&[]).unwrap_or_default();
    // Each prefix is parsed, to find the position of an error.
    for op in ops {
        lines.push(op.get_ref().clone());
        let ms = op.get_ref().split(' ').nth(1).and_then(|ms| ms.parse::<u64>().ok());
        let parsed = ms.filter(|ms| *ms <= MS_MAX).and_then(|_| MemberScript::parse(&lines).ok());
        script = parsed.ok_or_else(|| op_error(op, EXPECTED))?;
    }
    Ok(script)
}

/// Builds the member of a streams group that follows `others`. By default, each is a process of its
/// own.
pub(super) fn streams_member(
    client: ClientId,
    others: &[Client],
    entry: &ClientEntry,
    settings: &mut Settings<'_>,
    cluster: ClusterSettings,
) -> ParseResult<Client> {
    if cluster.is_clustered() && !cluster.has_bucket {
        return Err(ParseError::at(
            &entry.kind,
            "a streams member needs a single broker or a bucket",
        ));
    }
    let index_of = |client: &Client| Some(client.get::<StreamsMember>()?.index);
    let taken: Vec<u8> = others.iter().filter_map(index_of).collect();
    let index = settings.number("index", 0..=u8::MAX)?.or(u8::try_from(2 * taken.len() + 1).ok());
    let index = index.filter(|index| !taken.contains(index)).ok_or_else(|| {
        ParseError::at(&entry.kind, "there are too many streams members, or two have one index")
    })?;
    let mut member = StreamsMember::new(client, index);
    for text in &entry.ops {
        let op = text
            .get_ref()
            .split_once(' ')
            .and_then(|(word, ms)| Some((word, ms.parse().ok().filter(|ms| *ms <= MS_MAX)?)));
        match op {
            Some(("from", ms)) => member.start_at(ms),
            Some(("hold", ms)) => member.hold_until(ms),
            _ => {
                return Err(ParseError::at(
                    text,
                    invalid_form("operation", text.get_ref(), &["from MS", "hold MS"]),
                ));
            }
        }
    }
    Ok(Client::new(member))
}
