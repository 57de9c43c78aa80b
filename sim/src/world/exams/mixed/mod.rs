//! Group protocol migration: a KIP-848 member joins a classic consumer group and leaves it again.

pub(super) mod statics;

use bytes::{BufMut, Bytes, BytesMut};
use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::classic::{self, listed};
use super::consumers::{self, Topic, topics_of};
use super::desk::{request, same};
use super::say::text;
use super::{Desk, Graded, Wrong};

const PARTITIONS: i32 = 4;

fn put(out: &mut BytesMut, topic: &str, partitions: &[i32]) {
    out.put_i32(1);
    out.put_i16(topic.len() as i16);
    out.put_slice(topic.as_bytes());
    out.put_i32(partitions.len() as i32);
    partitions.iter().for_each(|partition| out.put_i32(*partition));
}

/// Encodes a `ConsumerProtocolSubscription` of version 1 or later.
fn subscription(version: i16, topic: &str, has: &[i32], generation: i32) -> Bytes {
    let mut out = BytesMut::new();
    out.put_i16(version);
    out.put_i32(1);
    out.put_i16(topic.len() as i16);
    out.put_slice(topic.as_bytes());
    out.put_i32(-1);
    put(&mut out, topic, has);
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
        put(&mut out, topic, partitions);
    }
    out.put_i32(-1);
    out.freeze()
}

/// A consumer that uses the classic protocol.
struct Old {
    seat: classic::Seat,
    version: i16,
    topic: String,
}

impl Old {
    /// Joins the group and reports the owned partitions.
    fn join(&mut self, desk: &mut Desk<'_>, has: &[i32]) -> Graded<k::JoinGroupResponseData> {
        let said = subscription(self.version, &self.topic, has, self.seat.generation);
        self.seat.protocols[0].1 = said;
        let told = request!(desk, 9, JoinGroup(self.seat.join()));
        same(
            "error code and member id of the classic member's JoinGroup",
            (told.error_code, told.member_id.as_str()),
            (0, &*self.seat.member),
        )?;
        self.seat.generation = told.generation_id;
        Ok(told)
    }

    /// Sends SyncGroup and expects the given partitions.
    fn is_given(&self, desk: &mut Desk<'_>, right: &[i32]) -> Graded {
        let told = request!(desk, 5, SyncGroup(self.seat.sync(&[])));
        let right = (0, assignment(self.version, &self.topic, right));
        same(
            "error code and assignment of the classic member's SyncGroup",
            (told.error_code, told.assignment),
            right,
        )
    }

    fn beats(&self, desk: &mut Desk<'_>, right: i16) -> Graded {
        desk.code(4, self.seat.beat(), right)
    }
}

/// A member's type, epoch, rack and number of assigned partitions.
type Described = (i8, i32, Option<String>, usize);

/// Returns the members as reported by ConsumerGroupDescribe.
fn members(desk: &mut Desk<'_>, group: &str) -> Graded<Vec<Described>> {
    let group_ids = vec![text(group)];
    let request = k::ConsumerGroupDescribeRequestData { group_ids, ..Default::default() };
    let mut told = request!(desk, 1, ConsumerGroupDescribe(request));
    let told = told
        .groups
        .pop()
        .ok_or_else(|| Wrong("ConsumerGroupDescribe response contains no group".to_owned()))?;
    same("error code of ConsumerGroupDescribe for a mixed group", told.error_code, 0)?;
    let about = told.members.iter().map(|member| {
        let share = &member.assignment.topic_partitions;
        let rack = member.rack_id.as_ref().map(|rack| rack.as_str().to_owned());
        let count = share.iter().map(|topic| topic.partitions.len()).sum();
        (member.member_type, member.member_epoch, rack, count)
    });
    let mut about: Vec<_> = about.collect();
    about.sort();
    Ok(about)
}

pub(super) fn life(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("mixed");
    let topics = topics_of(desk, &[PARTITIONS])?;
    let topic = topics[0].0.clone();
    let version = 1 + desk.pick(3) as i16;
    let mut seat = classic::Seat::new(&group, &["range"], "");
    seat.kind = "consumer";
    let mut old = Old { seat, version, topic };
    old.seat.protocols[0].1 = subscription(version, &old.topic, &[], -1);
    old.seat.introduce(desk)?;
    old.join(desk, &[])?;
    let all: Vec<i32> = (0..PARTITIONS).collect();
    let given = (old.seat.member.clone(), assignment(version, &old.topic, &all));
    let told = request!(desk, 5, SyncGroup(old.seat.sync(&[given])));
    same("error code of the first SyncGroup", told.error_code, 0)?;
    let as_listed =
        |kind: &str| Some(("consumer".to_owned(), "Stable".to_owned(), kind.to_owned()));
    same("ListGroups before the upgrade", listed(desk, &group, "", "")?, as_listed("classic"))?;
    desk.may_reopen()?;
    let mut new = consumers::Seat::new(&group, "new", &[0]);
    new.ask(desk, &topics)?;
    same(
        "topics assigned to the new member before the classic member revokes any",
        new.has.len(),
        0,
    )?;
    old.beats(desk, 27)?;
    goes_on(desk, &mut old, &mut new, &topics, &all)?;
    let rack = (version >= 3).then(|| "here".to_owned());
    let epoch = new.epoch;
    same(
        "members of the mixed group",
        members(desk, &group)?,
        vec![(0, epoch, rack, 2), (1, epoch, None, 2)],
    )?;
    same(
        "ListGroups after the upgrade",
        listed(desk, &group, "", "Consumer")?,
        as_listed("consumer"),
    )?;
    desk.may_reopen()?;
    old.beats(desk, 0)?;
    // The last member with the consumer protocol leaves, which downgrades the group.
    new.leave(desk, -1)?;
    desk.may_reopen()?;
    old.beats(desk, 27).map_err(|Wrong(what)| Wrong(format!("after the downgrade: {what}")))?;
    let before = old.seat.generation;
    let told = old.join(desk, &[0, 1])?;
    same("group leader after the downgrade", told.leader.as_str(), &*old.seat.member)?;
    same("generation after the downgrade", told.generation_id, before + 1)?;
    let given = (old.seat.member.clone(), assignment(version, &old.topic, &all));
    let told = request!(desk, 5, SyncGroup(old.seat.sync(&[given])));
    same("assignment after the downgrade", told.assignment, assignment(version, &old.topic, &all))?;
    same("ListGroups after the downgrade", listed(desk, &group, "", "")?, as_listed("classic"))?;
    desk.code(5, Request::LeaveGroup(old.seat.leave()), 0)?;
    joins_later(desk, topics, version)
}

/// A classic member joins a group whose only member owns all partitions. It must rejoin
/// once its partitions have been revoked, and not earlier.
fn joins_later(desk: &mut Desk<'_>, topics: Vec<Topic>, version: i16) -> Graded {
    let group = desk.name("mixed-later");
    let mut new = consumers::Seat::new(&group, "new", &[0]);
    for _ in 0..2 {
        new.ask(desk, &topics)?;
    }
    let mut seat = classic::Seat::new(&group, &["range"], "");
    seat.kind = "consumer";
    let mut old = Old { seat, version, topic: topics[0].0.clone() };
    old.seat.protocols[0].1 = subscription(version, &old.topic, &[], -1);
    old.seat.introduce_anyhow(desk)?;
    old.join(desk, &[])?;
    old.is_given(desk, &[])?;
    old.beats(desk, 0)?;
    new.ask(desk, &topics)?;
    old.beats(desk, 0)?;
    new.ask(desk, &topics)?;
    old.beats(desk, 27)?;
    old.join(desk, &[])?;
    let half: Vec<i32> = (0..PARTITIONS).filter(|part| !new.has[&0].contains(part)).collect();
    same("number of partitions revoked for the classic member", half.len(), 2)?;
    old.is_given(desk, &half)?;
    old.beats(desk, 0)
}

/// The classic member revokes half of its partitions and acknowledges it. The new member then
/// receives them.
fn goes_on(
    desk: &mut Desk<'_>,
    old: &mut Old,
    new: &mut consumers::Seat,
    topics: &[Topic],
    all: &[i32],
) -> Graded {
    old.join(desk, all)?;
    let told = request!(desk, 5, SyncGroup(old.seat.sync(&[])));
    let half = [&all[..2], &all[2..]]
        .into_iter()
        .find(|half| told.assignment == assignment(old.version, &old.topic, half));
    let half = half.ok_or_else(|| {
        Wrong(format!("expected the classic member to keep half of the partitions, got {told:?}"))
    })?;
    old.beats(desk, 27)?;
    old.join(desk, half)?;
    old.is_given(desk, half)?;
    old.beats(desk, 0)?;
    for _ in 0..3 {
        new.ask(desk, topics)?;
    }
    let rest = all.iter().filter(|partition| !half.contains(partition)).copied().collect();
    same("partitions of the new member", new.has.get(&0), Some(&rest))?;
    same(
        "epoch of the new member, which must equal the classic member's generation",
        new.epoch,
        old.seat.generation,
    )
}
