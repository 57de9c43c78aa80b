//! Classic groups: JoinGroup, SyncGroup, Heartbeat, LeaveGroup and the admin APIs.

pub(super) mod rounds;

use std::collections::BTreeMap;

use bytes::Bytes;
use kacrab_protocol::generated as k;
use verdict_core::wire::{Request, Response};

use super::desk::{Sent, holds, request, same};
use super::say::text;
use super::{Desk, Graded, HOUR_MS, Wrong};
use crate::clients::TOPIC;

/// The client-side state of a classic group member.
#[derive(Clone, Debug)]
pub(super) struct Seat {
    pub(super) group: String,
    pub(super) member: String,
    pub(super) instance: Option<String>,
    pub(super) generation: i32,
    /// The protocol type.
    pub(super) kind: &'static str,
    /// The supported protocols in order of preference, each with its metadata.
    pub(super) protocols: Vec<(&'static str, Bytes)>,
    /// The protocol that the group selected.
    protocol: &'static str,
    session_ms: i32,
    rebalance_ms: i32,
    /// The member's assignment.
    share: Bytes,
    /// A JoinGroup request that is waiting for the other members.
    joins: Option<Sent>,
}

impl Seat {
    pub(super) fn new(group: &str, protocols: &[&'static str], says: &str) -> Self {
        let says = |name: &&'static str| (*name, Bytes::from(format!("{says} {name}")));
        Self {
            group: group.to_owned(),
            member: String::new(),
            instance: None,
            generation: -1,
            kind: "exam",
            protocols: protocols.iter().map(says).collect(),
            protocol: protocols[0],
            session_ms: 8_000,
            rebalance_ms: 4_000,
            share: Bytes::new(),
            joins: None,
        }
    }

    fn says(&self, protocol: &str) -> Bytes {
        let said = self.protocols.iter().find(|(name, _)| *name == protocol);
        said.map(|(_, says)| says.clone()).unwrap_or_default()
    }

    pub(super) fn join(&self) -> k::JoinGroupRequestData {
        let protocols = self.protocols.iter().map(|(name, says)| {
            k::join_group_request::JoinGroupRequestProtocol {
                name: text(name),
                metadata: says.clone(),
                ..Default::default()
            }
        });
        k::JoinGroupRequestData {
            group_id: text(&self.group),
            session_timeout_ms: self.session_ms,
            rebalance_timeout_ms: self.rebalance_ms,
            member_id: text(&self.member),
            group_instance_id: self.instance.as_deref().map(text),
            protocol_type: text(self.kind),
            protocols: protocols.collect(),
            ..Default::default()
        }
    }

    pub(super) fn sync(&self, shares: &[(String, Bytes)]) -> k::SyncGroupRequestData {
        let shares = shares.iter().map(|(member, share)| {
            k::sync_group_request::SyncGroupRequestAssignment {
                member_id: text(member),
                assignment: share.clone(),
                ..Default::default()
            }
        });
        k::SyncGroupRequestData {
            group_id: text(&self.group),
            generation_id: self.generation,
            member_id: text(&self.member),
            group_instance_id: self.instance.as_deref().map(text),
            protocol_type: Some(text(self.kind)),
            protocol_name: Some(text(self.protocol)),
            assignments: shares.collect(),
            ..Default::default()
        }
    }

    pub(super) fn beat(&self) -> Request {
        Request::Heartbeat(k::HeartbeatRequestData {
            group_id: text(&self.group),
            generation_id: self.generation,
            member_id: text(&self.member),
            group_instance_id: self.instance.as_deref().map(text),
            ..Default::default()
        })
    }

    pub(super) fn leave(&self) -> k::LeaveGroupRequestData {
        let member = k::leave_group_request::MemberIdentity {
            member_id: text(&self.member),
            group_instance_id: self.instance.as_deref().map(text),
            ..Default::default()
        };
        let (group_id, members) = (text(&self.group), vec![member]);
        k::LeaveGroupRequestData { group_id, members, ..Default::default() }
    }

    /// Obtains a member id through MEMBER_ID_REQUIRED, unless the member has one or is static.
    pub(super) fn introduce(&mut self, desk: &mut Desk<'_>) -> Graded {
        if !self.member.is_empty() || self.instance.is_some() {
            return Ok(());
        }
        let told = request!(desk, 9, JoinGroup(self.join()));
        let right = k::JoinGroupResponseData {
            error_code: 79,
            generation_id: -1,
            protocol_name: None,
            member_id: told.member_id.clone(),
            ..Default::default()
        };
        holds(
            "member id must start with the client id",
            told.member_id.as_str().starts_with("sim-"),
        )?;
        self.member = told.member_id.as_str().to_owned();
        same("response to the first JoinGroup", told, right)
    }
}

impl Seat {
    /// Like [`Self::introduce`], for groups whose member ids have a different format.
    pub(super) fn introduce_anyhow(&mut self, desk: &mut Desk<'_>) -> Graded {
        let told = request!(desk, 9, JoinGroup(self.join()));
        self.member = told.member_id.as_str().to_owned();
        same("error code of the first JoinGroup", told.error_code, 79)
    }
}

fn joined(desk: &mut Desk<'_>, sent: Sent) -> Graded<k::JoinGroupResponseData> {
    match desk.wait(sent)? {
        Response::JoinGroup(data) => Ok(data),
        other => Err(Wrong(format!("expected a JoinGroup response, got {other:?}"))),
    }
}

/// Runs a rebalance: all members join, the given generation and protocol are expected, and the
/// leader distributes the assignments. Returns the index of the leader.
fn rally(
    desk: &mut Desk<'_>,
    seats: &mut [Seat],
    generation: i32,
    protocol: &'static str,
) -> Graded<usize> {
    for seat in seats.iter_mut() {
        seat.introduce(desk)?;
    }
    let mut sent = Vec::new();
    for seat in seats.iter_mut() {
        let waits = seat.joins.take();
        sent.push(waits.unwrap_or_else(|| desk.send(9, Request::JoinGroup(seat.join()))));
    }
    let mut told = Vec::new();
    for sent in sent {
        told.push(joined(desk, sent)?);
    }
    let leader = told[0].leader.clone();
    for (seat, told) in seats.iter_mut().zip(&told) {
        seat.member = told.member_id.as_str().to_owned();
        (seat.generation, seat.protocol) = (generation, protocol);
    }
    let mut members: Vec<_> = seats.iter().map(|seat| (seat.member.clone(), seat)).collect();
    members.sort_by(|a, b| a.0.cmp(&b.0));
    let members: Vec<_> = members
        .into_iter()
        .map(|(member, seat)| k::join_group_response::JoinGroupResponseMember {
            member_id: text(&member),
            group_instance_id: seat.instance.as_deref().map(text),
            metadata: seat.says(protocol),
            ..Default::default()
        })
        .collect();
    for (seat, mut told) in seats.iter().zip(told) {
        told.members.sort_by(|a, b| a.member_id.as_str().cmp(b.member_id.as_str()));
        let right = k::JoinGroupResponseData {
            generation_id: generation,
            protocol_type: Some(text("exam")),
            protocol_name: Some(text(protocol)),
            leader: leader.clone(),
            member_id: text(&seat.member),
            members: if leader.as_str() == seat.member { members.clone() } else { Vec::new() },
            ..Default::default()
        };
        same("JoinGroup response", told, right)?;
    }
    let leads = seats.iter().position(|seat| seat.member == leader.as_str());
    let leads = leads.ok_or_else(|| Wrong("the group leader is not a member".to_owned()))?;
    share_out(desk, seats, leads, protocol)?;
    Ok(leads)
}

/// Sends SyncGroup for all members and checks that each receives its own assignment. The followers
/// sync either before or after the leader.
fn share_out(desk: &mut Desk<'_>, seats: &mut [Seat], leads: usize, protocol: &str) -> Graded {
    for (at, seat) in seats.iter_mut().enumerate() {
        seat.share = Bytes::from(format!("share {at} of generation {}", seat.generation));
    }
    let shares: Vec<_> =
        seats.iter().map(|seat| (seat.member.clone(), seat.share.clone())).collect();
    let waits = desk.pick(2) == 0;
    let mut order: Vec<usize> = (0..seats.len()).filter(|at| *at != leads).collect();
    order.insert(if waits { order.len() } else { 0 }, leads);
    let mut sent = Vec::new();
    for at in order {
        let shares = if at == leads { shares.as_slice() } else { &[] };
        sent.push((at, desk.send(5, Request::SyncGroup(seats[at].sync(shares)))));
        desk.rest(5)?;
    }
    for (at, sent) in sent {
        let right = k::SyncGroupResponseData {
            protocol_type: Some(text("exam")),
            protocol_name: Some(text(protocol)),
            assignment: seats[at].share.clone(),
            ..Default::default()
        };
        match desk.wait(sent)? {
            Response::SyncGroup(told) => same("SyncGroup response", told, right)?,
            other => return Err(Wrong(format!("expected a SyncGroup response, got {other:?}"))),
        }
    }
    Ok(())
}

/// Returns the expected DescribeGroups result for a stable group.
fn described(
    group: &str,
    seats: &[Seat],
    protocol: &str,
) -> k::describe_groups_response::DescribedGroup {
    let mut members: Vec<_> = seats
        .iter()
        .map(|seat| k::describe_groups_response::DescribedGroupMember {
            member_id: text(&seat.member),
            group_instance_id: seat.instance.as_deref().map(text),
            client_id: text("sim"),
            member_metadata: seat.says(protocol),
            member_assignment: seat.share.clone(),
            ..Default::default()
        })
        .collect();
    members.sort_by(|a, b| a.member_id.as_str().cmp(b.member_id.as_str()));
    k::describe_groups_response::DescribedGroup {
        group_id: text(group),
        group_state: text("Stable"),
        protocol_type: text("exam"),
        protocol_data: text(protocol),
        members,
        authorized_operations: i32::MIN,
        ..Default::default()
    }
}

pub(super) fn describe(
    desk: &mut Desk<'_>,
    group: &str,
) -> Graded<k::describe_groups_response::DescribedGroup> {
    let request = k::DescribeGroupsRequestData { groups: vec![text(group)], ..Default::default() };
    let mut told = request!(desk, 6, DescribeGroups(request));
    let mut told = told
        .groups
        .pop()
        .ok_or_else(|| Wrong("DescribeGroups response contains no group".to_owned()))?;
    told.members.sort_by(|a, b| a.member_id.as_str().cmp(b.member_id.as_str()));
    Ok(told)
}

/// Lists groups with a state filter and a type filter. Returns the group's protocol type, state and
/// type if it is listed.
pub(super) fn listed(
    desk: &mut Desk<'_>,
    group: &str,
    state: &str,
    kind: &str,
) -> Graded<Option<(String, String, String)>> {
    let request = k::ListGroupsRequestData {
        states_filter: if state.is_empty() { Vec::new() } else { vec![text(state)] },
        types_filter: if kind.is_empty() { Vec::new() } else { vec![text(kind)] },
        ..Default::default()
    };
    let told = request!(desk, 5, ListGroups(request));
    let found = told.groups.iter().find(|listed| listed.group_id.as_str() == group);
    Ok(found.map(|listed| {
        let (protocol, state) = (listed.protocol_type.as_str(), listed.group_state.as_str());
        (protocol.to_owned(), state.to_owned(), listed.group_type.as_str().to_owned())
    }))
}

pub(super) fn delete_group(group: &str) -> Request {
    Request::DeleteGroups(k::DeleteGroupsRequestData {
        groups_names: vec![text(group)],
        ..Default::default()
    })
}

/// Sends a heartbeat for each member and expects the given error code.
fn beats(desk: &mut Desk<'_>, seats: &[Seat], right: i16) -> Graded {
    seats.iter().try_for_each(|seat| desk.code(4, seat.beat(), right))
}

/// Checks the lifecycle of a group: creation, a metadata change, members that leave or time out,
/// and deletion.
pub(super) fn life(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("classic");
    let mut seats = vec![
        Seat::new(&group, &["p", "q"], "one"),
        Seat::new(&group, &["q", "p"], "two"),
        Seat::new(&group, &["r", "q", "p"], "three"),
    ];
    let none = k::JoinGroupRequestData { session_timeout_ms: 200, ..seats[0].join() };
    desk.code(9, Request::JoinGroup(none), 26)?;
    let none = k::JoinGroupRequestData { session_timeout_ms: 60_001, ..seats[0].join() };
    desk.code(9, Request::JoinGroup(none), 26)?;
    let none = k::JoinGroupRequestData { member_id: text("nobody"), ..seats[0].join() };
    desk.code(9, Request::JoinGroup(none), 25)?;
    rally(desk, &mut seats, 1, "q")?;
    refusals(desk, &seats)?;
    commits(desk, &seats)?;
    desk.may_reopen()?;
    beats(desk, &seats, 0)?;
    same(
        "description of the stable group",
        describe(desk, &group)?,
        described(&group, &seats, "q"),
    )?;
    let as_listed = |state: &str| Some(("exam".to_owned(), state.to_owned(), "classic".to_owned()));
    same(
        "ListGroups with matching filters",
        listed(desk, &group, "stable", "Classic")?,
        as_listed("Stable"),
    )?;
    same("ListGroups filtered by another state", listed(desk, &group, "Empty", "")?, None)?;
    same("ListGroups filtered by another group type", listed(desk, &group, "", "consumer")?, None)?;
    desk.code(2, delete_group(&group), 68)?;
    // A member that rejoins with changed metadata triggers a rebalance.
    seats[1].protocols[0].1 = Bytes::from_static(b"something else");
    let changed = desk.send(9, Request::JoinGroup(seats[1].join()));
    desk.rest(5)?;
    desk.code(4, seats[0].beat(), 27)?;
    holds(
        "JoinGroup must not complete before all members have rejoined",
        desk.is_answered(changed).is_none(),
    )?;
    seats[1].joins = Some(desk.send(9, Request::JoinGroup(seats[1].join())));
    joined(desk, changed)
        .and_then(|told| same("error code of a superseded JoinGroup", told.error_code, 27))?;
    rally(desk, &mut seats, 2, "q")?;
    leave_and_be_silent(desk, &mut seats)?;
    let empty = k::describe_groups_response::DescribedGroup {
        group_state: text("Empty"),
        protocol_data: text(""),
        ..described(&group, &[], "")
    };
    desk.may_reopen()?;
    same("description of the empty group", describe(desk, &group)?, empty)?;
    same("ListGroups after all members left", listed(desk, &group, "", "")?, as_listed("Empty"))?;
    if desk.pick(2) == 1 {
        desk.code(2, delete_group(&group), 0)?;
    } else {
        // The group expires with its offsets, one day after its last member left.
        desk.reopen(22 * HOUR_MS)?;
        desk.rest(1_500)?;
        same(
            "ListGroups before the group expires",
            listed(desk, &group, "", "")?,
            as_listed("Empty"),
        )?;
        desk.reopen(3 * HOUR_MS)?;
        desk.rest(1_500)?;
    }
    desk.may_reopen()?;
    desk.code(2, delete_group(&group), 69)?;
    same("ListGroups after the group was removed", listed(desk, &group, "", "")?, None)
}

/// Builds an OffsetCommit request for the clients' topic from a member of the given generation.
fn commit(group: &str, member: &str, generation: i32) -> Request {
    let partition = k::offset_commit_request::OffsetCommitRequestPartition {
        committed_offset: 7,
        committed_leader_epoch: -1,
        ..Default::default()
    };
    let topic = k::offset_commit_request::OffsetCommitRequestTopic {
        name: text(TOPIC),
        partitions: vec![partition],
        ..Default::default()
    };
    Request::OffsetCommit(k::OffsetCommitRequestData {
        group_id: text(group),
        generation_id_or_member_epoch: generation,
        member_id: text(member),
        topics: vec![topic],
        ..Default::default()
    })
}

/// Checks that only members of the current generation can commit offsets.
fn commits(desk: &mut Desk<'_>, seats: &[Seat]) -> Graded {
    let group = &seats[0].group;
    let (member, generation) = (&seats[0].member, seats[0].generation);
    desk.code(8, commit(group, member, generation), 0)?;
    desk.code(8, commit(group, member, generation + 1), 22)?;
    desk.code(8, commit(group, "stranger", generation), 25)?;
    desk.code(8, commit(group, "", -1), 25)
}

/// Checks that a stable group rejects invalid requests without changing its state.
fn refusals(desk: &mut Desk<'_>, seats: &[Seat]) -> Graded {
    let older = Seat { generation: 0, ..seats[0].clone() };
    desk.code(4, older.beat(), 22)?;
    desk.code(5, Request::SyncGroup(older.sync(&[])), 22)?;
    let stranger = Seat { member: "stranger".to_owned(), ..seats[0].clone() };
    desk.code(4, stranger.beat(), 25)?;
    desk.code(5, Request::SyncGroup(stranger.sync(&[])), 25)?;
    let other = k::SyncGroupRequestData { protocol_name: Some(text("p")), ..seats[0].sync(&[]) };
    desk.code(5, Request::SyncGroup(other), 23)?;
    let full = Seat { member: String::new(), ..seats[0].clone() };
    desk.code(9, Request::JoinGroup(full.join()), 81)?;
    let alien = k::JoinGroupRequestData { protocol_type: text("alien"), ..seats[0].join() };
    desk.code(9, Request::JoinGroup(alien), 23)?;
    let right = seats.iter().map(|seat| (seat.member.clone(), seat.share.clone()));
    let right: BTreeMap<String, Bytes> = right.collect();
    for seat in seats {
        let told = request!(desk, 5, SyncGroup(seat.sync(&[])));
        same("assignment in a repeated SyncGroup", told.assignment, right[&seat.member].clone())?;
    }
    Ok(())
}

/// One member leaves, the session of another expires, and then the last one leaves.
fn leave_and_be_silent(desk: &mut Desk<'_>, seats: &mut Vec<Seat>) -> Graded {
    let gone = seats.remove(desk.pick(3) as usize);
    let told = request!(desk, 5, LeaveGroup(gone.leave()));
    same("error codes of LeaveGroup", (told.error_code, told.members[0].error_code), (0, 0))?;
    let told = request!(desk, 5, LeaveGroup(gone.leave()));
    same(
        "error codes of a repeated LeaveGroup",
        (told.error_code, told.members[0].error_code),
        (0, 25),
    )?;
    beats(desk, seats, 27)?;
    // A tied vote is decided by the iteration order of a Java HashMap.
    let protocol = if seats.iter().any(|seat| seat.protocols[0].0 == "p") { "p" } else { "q" };
    rally(desk, seats, 3, protocol)?;
    // One member lets its session expire. The other commits offsets, which counts as a heartbeat.
    for _ in 0..3 {
        desk.rest(2_500)?;
        desk.code(8, commit(&seats[0].group, &seats[0].member, 3), 0)?;
    }
    desk.rest(600)?;
    desk.code(4, seats[0].beat(), 27)?;
    desk.code(4, seats[1].beat(), 25)?;
    seats.truncate(1);
    let protocol = seats[0].protocols[0].0;
    rally(desk, seats, 4, protocol)?;
    let told = request!(desk, 5, LeaveGroup(seats[0].leave()));
    same("error code of the last member's LeaveGroup", told.members[0].error_code, 0)
}

/// Checks that static members rejoin without a rebalance and fence the previous holder of their
/// instance id.
pub(super) fn statics(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("static");
    let named = |name: &str, says: &str| Seat {
        instance: Some(name.to_owned()),
        // A protocol that is listed twice counts once.
        ..Seat::new(&group, &["p", "p"], says)
    };
    let mut seats = vec![named("i1", "one"), named("i2", "two")];
    let leads = rally(desk, &mut seats, 1, "p")?;
    desk.may_reopen()?;
    same(
        "description of the group with static members",
        describe(desk, &group)?,
        described(&group, &seats, "p"),
    )?;
    for at in [1 - leads, leads] {
        let old = seats[at].clone();
        seats[at].member = String::new();
        let told = request!(desk, 9, JoinGroup(seats[at].join()));
        holds(
            "a rejoining static member must get a new member id",
            told.member_id.as_str() != old.member,
        )?;
        seats[at].member = told.member_id.as_str().to_owned();
        same(
            "error code and generation after a static member rejoins",
            (told.error_code, told.generation_id),
            (0, 1),
        )?;
        same(
            "skip_assignment (set only for the leader) after a static member rejoins",
            told.skip_assignment,
            at == leads,
        )?;
        let told = request!(desk, 5, SyncGroup(seats[at].sync(&[])));
        same("assignment after a static member rejoins", told.assignment, old.share.clone())?;
        desk.code(4, old.beat(), 82)?;
        desk.code(5, Request::SyncGroup(old.sync(&[])), 82)?;
        desk.code(9, Request::JoinGroup(old.join()), 82)?;
        desk.may_reopen()?;
        same(
            "description of the group after a static member rejoins",
            describe(desk, &group)?,
            described(&group, &seats, "p"),
        )?;
    }
    beats(desk, &seats, 0)?;
    // An admin client removes a member by its instance id alone.
    let by_name = Seat { member: String::new(), ..seats[0].clone() };
    let told = request!(desk, 5, LeaveGroup(by_name.leave()));
    same(
        "error codes of LeaveGroup by instance id",
        (told.error_code, told.members[0].error_code),
        (0, 0),
    )?;
    desk.code(4, seats[0].beat(), 25)?;
    desk.code(4, seats[1].beat(), 27)?;
    seats.remove(0);
    rally(desk, &mut seats, 2, "p")?;
    // A static member rejoins with a different subscription.
    seats[0].member = String::new();
    seats[0].protocols[0].1 = Bytes::from_static(b"changed");
    seats[0].protocols.push(("q", Bytes::from_static(b"more")));
    let told = request!(desk, 9, JoinGroup(seats[0].join()));
    same("error code of a static member's JoinGroup with a new subscription", told.error_code, 0)?;
    seats[0].member = told.member_id.as_str().to_owned();
    late(desk)
}

/// Checks that a member that joins but never sends SyncGroup is removed after the rebalance
/// timeout.
fn late(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("late");
    let mut seats = vec![Seat::new(&group, &["p"], "one"), Seat::new(&group, &["p"], "two")];
    for seat in &mut seats {
        seat.introduce(desk)?;
        seat.joins = Some(desk.send(9, Request::JoinGroup(seat.join())));
    }
    let mut leads = 0;
    for (at, seat) in seats.iter_mut().enumerate() {
        let sent = seat
            .joins
            .take()
            .ok_or_else(|| Wrong("no JoinGroup request is in flight".to_owned()))?;
        let told = joined(desk, sent)?;
        same(
            "error code and generation of JoinGroup",
            (told.error_code, told.generation_id),
            (0, 1),
        )?;
        seat.generation = 1;
        leads = if told.leader.as_str() == seat.member { at } else { leads };
    }
    let shares: Vec<_> = seats.iter().map(|seat| (seat.member.clone(), Bytes::new())).collect();
    desk.code(5, Request::SyncGroup(seats[leads].sync(&shares)), 0)?;
    desk.rest(3_800)?;
    beats(desk, &seats, 0)?;
    desk.rest(400)?;
    desk.code(4, seats[leads].beat(), 27)?;
    desk.code(4, seats[1 - leads].beat(), 25)
}
