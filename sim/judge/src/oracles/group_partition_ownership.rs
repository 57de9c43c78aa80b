//! O11, based on the coordinator's responses in either group protocol: a partition that one member
//! definitely owns is not assigned to another, no other member commits offsets for it, and member
//! epochs never decrease.
//!
//! A member *definitely* owns a partition from the response that assigns it until the member starts
//! to release it, or until the coordinator may have timed the member out. Epochs alone prove
//! nothing, because they restart when an empty group changes protocol. Ownership is also not
//! definite while another client may take over the same instance id: a classic member retries
//! JoinGroup until it gets a response, and replaces the current member (KIP-345). A delayed
//! JoinGroup does the same, so the simulator records one again when the broker receives it.

use verdict_collections::ChunkMap;

use super::{HistoryIndex, Invariant, Oracle, Report, Violations};
use crate::history::{ClientId, Event, Exemption, GroupProtocol, OpOutcome, PartitionNumber};

const MEMBER_EPOCH_NEVER_DECREASES: Invariant =
    Invariant::new(Oracle::Groups, "The epoch of a group member never decreases.");
const PARTITION_HAS_ONE_OWNER: Invariant = Invariant::new(
    Oracle::Groups,
    "A partition is assigned to a member only after its previous owner has released it or timed \
     out.",
);
const ONLY_THE_OWNER_COMMITS: Invariant = Invariant::new(
    Oracle::Groups,
    "The coordinator rejects an offset commit for a partition that another member owns.",
);

/// The last assignment that a member received.
struct MemberAssignment {
    client: ClientId,
    epoch: i32,
    until_us: u64,
    /// The time since which the member has owned each partition.
    since: OwnedSince,
}

/// An offset commit in flight.
struct InFlightCommit {
    client: ClientId,
    group: u16,
    part: PartitionNumber,
    offset: i64,
    owner: u32,
    requested_us: u64,
}

impl InFlightCommit {
    /// Returns a filter for the request and the response of this commit.
    fn events(&self) -> impl Fn(&Event) -> bool + use<> {
        let key = (self.group, self.part, self.offset);
        move |event| match *event {
            Event::OffsetAsked { group, part, offset, .. }
            | Event::OffsetEnded { group, part, offset, .. } => (group, part, offset) == key,
            _ => false,
        }
    }
}

/// The time of the response that first assigned each partition.
type OwnedSince = ChunkMap<PartitionNumber, u64>;

/// Assignments by group and member.
type MemberAssignments = ChunkMap<(u16, u32), MemberAssignment>;

/// The client that last tried to join as each member with the classic protocol, until it receives
/// an assignment.
type JoiningClients = ChunkMap<(u16, u32), ClientId>;

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    let mut assignments = MemberAssignments::new();
    let mut joining = JoiningClients::new();
    let mut joined_us = ChunkMap::new();
    let mut commits: Vec<InFlightCommit> = Vec::new();
    for entry in index.intact {
        match entry.event {
            Event::LetGo { group, owner, ref kept, protocol } => {
                if protocol == GroupProtocol::Classic {
                    joining.insert((group, owner), entry.client);
                    joined_us.insert((group, owner), entry.at_us);
                }
                if kept.is_empty() {
                    assignments.remove(&(group, owner));
                } else if let Some(assignment) = assignments.get_mut(&(group, owner)) {
                    assignment.since.retain(|part, _| kept.contains(part));
                }
            }
            Event::Held { group, owner, epoch, ref parts, asked_us, until_us } => {
                let to_us = entry.at_us;
                check_assignment(&assignments, group, parts, owner, asked_us, to_us, violations);
                let before =
                    assignments.remove(&(group, owner)).filter(|old| old.client == entry.client);
                if let Some(before) = before.as_ref().filter(|before| before.epoch > epoch) {
                    violations.add(MEMBER_EPOCH_NEVER_DECREASES, || {
                        Report::new(format!(
                            "group {group}: the epoch of member {owner} decreased from {} \
                             to {epoch}",
                            before.epoch
                        ))
                        .expected(format!("at least epoch {}", before.epoch))
                        .observed(format!("epoch {epoch}"))
                        .events(3, to_us, ownership(group, owner))
                    });
                }
                let other_client = joining
                    .get(&(group, owner))
                    .filter(|other_client| **other_client != entry.client);
                let is_replaced = joined_us.get(&(group, owner)).is_some_and(|us| *us > asked_us);
                let mut since = OwnedSince::new();
                if !index.exempts(Exemption::StaticRejoin, other_client.is_some() || is_replaced) {
                    joining.remove(&(group, owner));
                    since = owned_since(before.as_ref(), parts, entry.at_us);
                }
                let assignment = MemberAssignment { client: entry.client, epoch, until_us, since };
                assignments.insert((group, owner), assignment);
            }
            Event::OffsetAsked { group, part, offset, owner: Some(owner), .. } => {
                let client = entry.client;
                let requested_us = entry.at_us;
                commits.push(InFlightCommit { client, group, part, offset, owner, requested_us });
            }
            Event::PowerLost { lost_us, .. } => commits.retain(|it| it.requested_us >= lost_us),
            Event::OffsetEnded { group, part, offset, outcome } => {
                let is_match = |one: &InFlightCommit| {
                    (one.client, one.group, one.part, one.offset)
                        == (entry.client, group, part, offset)
                };
                let Some(position) = commits.iter().position(is_match) else { continue };
                let commit = commits.swap_remove(position);
                if outcome == OpOutcome::Ok {
                    check_commit(&assignments, &commit, entry.at_us, violations);
                }
            }
            _ => {}
        }
    }
}

/// Reports each partition assigned to `owner` that another member definitely owned from the request
/// to the response.
fn check_assignment(
    assignments: &MemberAssignments,
    group: u16,
    parts: &[PartitionNumber],
    owner: u32,
    from_us: u64,
    to_us: u64,
    violations: &mut Violations,
) {
    for part in parts {
        if let Some(other) = definite_owner(assignments, group, *part, owner, from_us, to_us) {
            violations.add(PARTITION_HAS_ONE_OWNER, || {
                Report::new(format!(
                    "group {group}: partition {part} was assigned to member {owner} at {to_us} us, \
                     while member {other} still owned it"
                ))
                .expected(format!("only member {other} owns partition {part}"))
                .observed(format!("member {owner} owns it too"))
                .events(2, to_us, ownership(group, other))
                .events(2, to_us, ownership(group, owner))
            });
        }
    }
}

/// Reports a successful offset commit for a partition that another member definitely owned.
fn check_commit(
    assignments: &MemberAssignments,
    commit: &InFlightCommit,
    to_us: u64,
    violations: &mut Violations,
) {
    let &InFlightCommit { group, part, offset, owner, requested_us, .. } = commit;
    if let Some(other) = definite_owner(assignments, group, part, owner, requested_us, to_us) {
        violations.add(ONLY_THE_OWNER_COMMITS, || {
            Report::new(format!(
                "group {group}: member {owner} committed offset {offset} for partition {part}, \
                 while member {other} owned it"
            ))
            .expected("ILLEGAL_GENERATION, UNKNOWN_MEMBER_ID or STALE_MEMBER_EPOCH")
            .observed("the commit was acknowledged")
            .events(1, to_us, ownership(group, other))
            .events(1, to_us, ownership(group, owner))
            .events(2, to_us, commit.events())
        });
    }
}

/// Returns a filter for the events that confirm or release a member's partitions.
fn ownership(of_group: u16, member: u32) -> impl Fn(&Event) -> bool {
    move |event| match *event {
        Event::Held { group, owner, .. } | Event::LetGo { group, owner, .. } => {
            (group, owner) == (of_group, member)
        }
        _ => false,
    }
}

/// Returns the ownership start times. Retained partitions keep theirs, and new partitions start at
/// `now_us`.
fn owned_since(
    before: Option<&MemberAssignment>,
    parts: &[PartitionNumber],
    now_us: u64,
) -> OwnedSince {
    let known = |part| before.and_then(|before| before.since.get(part)).copied();
    parts.iter().map(|part| (*part, known(part).unwrap_or(now_us))).collect()
}

/// Returns a member other than `owner` that owned the partition for the entire interval.
fn definite_owner(
    assignments: &MemberAssignments,
    group: u16,
    part: PartitionNumber,
    owner: u32,
    from_us: u64,
    to_us: u64,
) -> Option<u32> {
    let of_group = assignments.range((group, 0)..=(group, u32::MAX));
    let mut others = of_group.filter(|((_, other), _)| *other != owner);
    let other = others.find(|(_, assignment)| {
        let since = assignment.since.get(&part);
        since.is_some_and(|since| *since <= from_us) && assignment.until_us >= to_us
    });
    other.map(|((_, other), _)| *other)
}
