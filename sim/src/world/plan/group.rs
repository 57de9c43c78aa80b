//! Generates the consume-transform-produce group of a world: the coordinator's configuration, the
//! group protocols and the members.

use super::WorldParams;
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::history::{ClientId, GroupProtocol, PartitionNumber};
use crate::workloads::{Client, Member, MemberPlan, MemberTimeouts, ProducerKind};

/// The parameters of the group that are chosen before its members.
#[derive(Clone, Debug)]
pub(super) struct GroupPlan {
    members: u32,
    /// The maximum group size after the first restart.
    pub(super) restart_max_size: Option<i32>,
    /// The protocol of all members, or `None` if members use both protocols and switch between
    /// them.
    protocol: Option<GroupProtocol>,
    consumer_session_ms: i32,
}

impl GroupPlan {
    /// Chooses whether there is a group, the coordinator's configuration, the number of members and
    /// their protocol.
    pub(super) fn draw(
        choices: &mut ChoiceSource,
        is_paced: bool,
        set: &mut impl FnMut(&str, String),
    ) -> Option<Self> {
        if !matches!(choices.below(Label::Size, if is_paced { 7 } else { 3 }), 2..5) {
            return None;
        }
        let members = 2 + choices.below(Label::Size, 3);
        set("group.min.session.timeout.ms", "300".to_owned());
        let delay_ms = [0, 200, 700][choices.below(Label::Property, 3) as usize];
        set("group.initial.rebalance.delay.ms", delay_ms.to_string());
        let mut later_size = None;
        if choices.below(Label::Property, 5) == 4 {
            set("group.max.size", (members - 1).to_string());
        } else {
            later_size = (choices.below(Label::Property, 6) == 5).then_some(1);
        }
        let protocol = match choices.below(Label::Property, 4) {
            0 | 1 => Some(GroupProtocol::Classic),
            2 => Some(GroupProtocol::Consumer),
            _ => None,
        };
        let mut consumer_session_ms = 0;
        if protocol != Some(GroupProtocol::Classic) {
            consumer_session_ms = draw_timeout_ms(choices, is_paced);
            draw_consumer_config(choices, members, consumer_session_ms, set);
        }
        Some(Self { members, restart_max_size: later_size, protocol, consumer_session_ms })
    }

    /// Adds the members, which consume the shared partitions. Returns the number of output
    /// partitions, which are numbered from `first`.
    pub(super) fn draw_members(
        &self,
        choices: &mut ChoiceSource,
        params: &WorldParams,
        first: PartitionNumber,
        clients: &mut Vec<Client>,
    ) -> PartitionNumber {
        let outputs = 1 + choices.below(Label::Size, 2) as PartitionNumber;
        let statics = choices.below(Label::ClientKind, 3);
        let mut instances = 0;
        for member in 0..self.members {
            let client = clients.len() as ClientId + 1;
            let choices = &mut choices.of(client);
            let is_static =
                statics == 2 || (statics == 1 && choices.below(Label::ClientKind, 2) == 1);
            if is_static && (instances == 0 || choices.below(Label::ClientKind, 6) != 5) {
                instances += 1;
            }
            let v2 = params.version == 2 && choices.below(Label::ClientKind, 3) != 2;
            let rebalance_ms = draw_timeout_ms(choices, params.is_paced);
            // Version 5 is the first with an instance id.
            let join_version = [9, 9, 9, 6, if is_static { 5 } else { 3 }];
            let plan = MemberPlan {
                group: params.groups,
                inputs: params.parts,
                outputs: (first, outputs),
                kind: if v2 { ProducerKind::V2 } else { ProducerKind::Classic },
                id: (format!("member-{member}"), 1_000 + member),
                // A zombie's transaction must still be open for the group to reject its commit.
                timeout_ms: params.timeout_ms + if params.is_paced { 2_000 } else { 0 },
                instance: is_static.then_some(instances),
                timeouts: MemberTimeouts {
                    session_ms: draw_timeout_ms(choices, params.is_paced),
                    rebalance_ms,
                },
                join_version: join_version[choices.below(Label::ClientKind, 5) as usize],
                request_us: match choices.below(Label::Size, 2) {
                    0 => rebalance_ms as u64 * 1_000 + 2_000_000,
                    _ => 600_000,
                },
                protocol: self.protocol.unwrap_or_else(|| {
                    match choices.below(Label::ClientKind, 2) {
                        0 => GroupProtocol::Classic,
                        _ => GroupProtocol::Consumer,
                    }
                }),
                switches: self.protocol.is_none(),
                heartbeat_version: i16::from(choices.below(Label::ClientKind, 4) != 3),
                consumer_session_ms: self.consumer_session_ms,
                survives: member == 0,
                script: None,
            };
            clients.push(Client::new(Member::new(client, plan)));
        }
        outputs
    }
}

/// Chooses a session or rebalance timeout. A paced world waits for these, so they are shorter.
fn draw_timeout_ms(choices: &mut impl Choices, is_paced: bool) -> i32 {
    400 + choices.below(Label::Size, if is_paced { 900 } else { 2_600 }) as i32
}

/// Chooses the configuration for consumer groups (KIP-848).
fn draw_consumer_config(
    choices: &mut ChoiceSource,
    members: u32,
    session_ms: i32,
    set: &mut impl FnMut(&str, String),
) {
    let heartbeats_per_session = [3, 5, 8][choices.below(Label::Property, 3) as usize];
    set("group.consumer.min.session.timeout.ms", "300".to_owned());
    set("group.consumer.session.timeout.ms", session_ms.to_string());
    set("group.consumer.min.heartbeat.interval.ms", "40".to_owned());
    set("group.consumer.heartbeat.interval.ms", (session_ms / heartbeats_per_session).to_string());
    let interval_ms = [0, 200, 1_000][choices.below(Label::Property, 3) as usize];
    set("group.consumer.assignment.interval.ms", interval_ms.to_string());
    if choices.below(Label::Property, 5) == 4 {
        set("group.consumer.max.size", (members - 1).to_string());
    }
    let policies = [(5, "bidirectional"), (1, "upgrade"), (1, "downgrade"), (1, "disabled")];
    let policy = choices.weighted(Label::Property, &policies);
    set("group.consumer.migration.policy", policy.to_owned());
}
