//! O11, based on the coordinator's responses in either group protocol: a partition that one member
//! definitely owns is not assigned to another, no other member commits offsets for it, and member
//! epochs never decrease.
//!
//! A member *definitely* owns a partition from the response that assigns it until the member starts
//! to release it, or until the coordinator may have timed the member out. Epochs alone prove
//! nothing, because they restart when an empty group changes protocol. Ownership is also not
//! definite while another client may take over the same instance id: a classic member retries
//! JoinGroup until it gets a response, and replaces the current member (KIP-345).

use std::collections::BTreeMap;

use super::{Facts, Findings};
use crate::history::{ClientId, Event, GroupProtocol, Outcome, Part};

/// The last assignment that a member received.
struct Hold {
    client: ClientId,
    epoch: i32,
    until_us: u64,
    /// The time since which the member has owned each partition.
    since: Since,
}

/// An offset commit in flight.
struct Commit {
    client: ClientId,
    group: u16,
    part: Part,
    offset: i64,
    owner: u32,
    asked_us: u64,
}

/// The time of the response that first assigned each partition.
type Since = BTreeMap<Part, u64>;

/// Assignments by group and member.
type Holds = BTreeMap<(u16, u32), Hold>;

/// The client that last tried to join as each member with the classic protocol, until it receives
/// an assignment.
type Joining = BTreeMap<(u16, u32), ClientId>;

pub(super) fn judge(facts: &Facts<'_>, findings: &mut Findings) {
    if facts.damaged {
        return;
    }
    let mut holds = Holds::new();
    let mut joining = Joining::new();
    let mut commits: Vec<Commit> = Vec::new();
    for entry in &facts.history.entries {
        match entry.event {
            Event::LetGo { group, owner, ref kept, protocol } => {
                if protocol == GroupProtocol::Classic {
                    joining.insert((group, owner), entry.client);
                }
                if kept.is_empty() {
                    holds.remove(&(group, owner));
                } else if let Some(hold) = holds.get_mut(&(group, owner)) {
                    hold.since.retain(|part, _| kept.contains(part));
                }
            }
            Event::Held { group, owner, epoch, ref parts, asked_us, until_us } => {
                for part in parts {
                    let time = (asked_us, entry.at_us);
                    if let Some(other) = certain_owner(&holds, (group, *part), owner, time) {
                        findings.add(11, || {
                            format!(
                                "group {group}: partition {part} was assigned to member {owner} \
                                 at {} us, while member {other} still owned it",
                                entry.at_us
                            )
                        });
                    }
                }
                let before = holds.remove(&(group, owner)).filter(|old| old.client == entry.client);
                if let Some(before) = before.as_ref().filter(|before| before.epoch > epoch) {
                    findings.add(11, || {
                        format!(
                            "group {group}: the epoch of member {owner} decreased from {} \
                                 to {epoch}",
                            before.epoch
                        )
                    });
                }
                let rival = joining.get(&(group, owner)).filter(|rival| **rival != entry.client);
                let mut hold = Hold { client: entry.client, epoch, until_us, since: Since::new() };
                if rival.is_none() {
                    joining.remove(&(group, owner));
                    hold.since = since_when(before.as_ref(), parts, entry.at_us);
                }
                holds.insert((group, owner), hold);
            }
            Event::OffsetAsked { group, part, offset, owner: Some(owner), .. } => {
                let (client, asked_us) = (entry.client, entry.at_us);
                commits.push(Commit { client, group, part, offset, owner, asked_us });
            }
            Event::OffsetEnded { group, part, offset, outcome } => {
                let is_it = |one: &Commit| {
                    (one.client, one.group, one.part, one.offset)
                        == (entry.client, group, part, offset)
                };
                let Some(place) = commits.iter().position(is_it) else { continue };
                let commit = commits.swap_remove(place);
                let time = (commit.asked_us, entry.at_us);
                let other = certain_owner(&holds, (group, part), commit.owner, time);
                if let Some(other) = other.filter(|_| outcome == Outcome::Ok) {
                    findings.add(11, || {
                        format!(
                            "group {group}: member {} committed offset {offset} for partition \
                             {part}, while member {other} owned it",
                            commit.owner
                        )
                    });
                }
            }
            _ => {}
        }
    }
}

/// Returns the ownership start times. Retained partitions keep theirs, and new partitions start at
/// `now_us`.
fn since_when(before: Option<&Hold>, parts: &[Part], now_us: u64) -> Since {
    let known = |part| before.and_then(|before| before.since.get(part)).copied();
    parts.iter().map(|part| (*part, known(part).unwrap_or(now_us))).collect()
}

/// Returns a member other than `owner` that owned the partition for the entire interval.
fn certain_owner(
    holds: &Holds,
    (group, part): (u16, Part),
    owner: u32,
    (from_us, to_us): (u64, u64),
) -> Option<u32> {
    let of_group = holds.range((group, 0)..=(group, u32::MAX));
    let mut others = of_group.filter(|((_, other), _)| *other != owner);
    let other = others.find(|(_, hold)| {
        let since = hold.since.get(&part);
        since.is_some_and(|since| *since <= from_us) && hold.until_us >= to_us
    });
    other.map(|((_, other), _)| *other)
}
