//! A classic group of consumers that a member with the new protocol joins, and leaves again.

pub(super) mod statics;

use bytes::{BufMut, Bytes, BytesMut};
use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::classic::{self, listed};
use super::consumers::{self, Topic, topics_of};
use super::desk::{answer, same};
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

/// What a consumer says when it joins: `ConsumerProtocolSubscription`, from version 1 on.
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

/// What a leader gives: `ConsumerProtocolAssignment`.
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

/// The member of old.
struct Old {
    seat: classic::Seat,
    version: i16,
    topic: String,
}

impl Old {
    /// Joins, saying what it has.
    fn join(&mut self, desk: &mut Desk<'_>, has: &[i32]) -> Graded<k::JoinGroupResponseData> {
        let said = subscription(self.version, &self.topic, has, self.seat.generation);
        self.seat.protocols[0].1 = said;
        let told = answer!(desk, 9, JoinGroup(self.seat.join()));
        same("a join of old", (told.error_code, told.member_id.as_str()), (0, &*self.seat.member))?;
        self.seat.generation = told.generation_id;
        Ok(told)
    }

    /// What it is given.
    fn is_given(&self, desk: &mut Desk<'_>, right: &[i32]) -> Graded {
        let told = answer!(desk, 5, SyncGroup(self.seat.sync(&[])));
        let right = (0, assignment(self.version, &self.topic, right));
        same("a share of old", (told.error_code, told.assignment), right)
    }

    fn beats(&self, desk: &mut Desk<'_>, right: i16) -> Graded {
        desk.code(4, self.seat.beat(), right)
    }
}

/// A member's type, epoch and rack, and how many partitions it has.
type Described = (i8, i32, Option<String>, usize);

/// How each member is described.
fn members(desk: &mut Desk<'_>, group: &str) -> Graded<Vec<Described>> {
    let group_ids = vec![text(group)];
    let request = k::ConsumerGroupDescribeRequestData { group_ids, ..Default::default() };
    let mut told = answer!(desk, 1, ConsumerGroupDescribe(request));
    let told = told.groups.pop().ok_or_else(|| Wrong("no group is described".to_owned()))?;
    same("a group of both", told.error_code, 0)?;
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
    let told = answer!(desk, 5, SyncGroup(old.seat.sync(&[given])));
    same("the first share", told.error_code, 0)?;
    let as_listed =
        |kind: &str| Some(("consumer".to_owned(), "Stable".to_owned(), kind.to_owned()));
    same("a list", listed(desk, &group, "", "")?, as_listed("classic"))?;
    desk.may_reopen()?;
    let mut new = consumers::Seat::new(&group, "new", &[0]);
    new.ask(desk, &topics)?;
    same("what is free", new.has.len(), 0)?;
    old.beats(desk, 27)?;
    goes_on(desk, &mut old, &mut new, &topics, &all)?;
    let rack = (version >= 3).then(|| "here".to_owned());
    let epoch = new.epoch;
    same("both members", members(desk, &group)?, vec![(0, epoch, rack, 2), (1, epoch, None, 2)])?;
    same("a list", listed(desk, &group, "", "Consumer")?, as_listed("consumer"))?;
    desk.may_reopen()?;
    old.beats(desk, 0)?;
    // Nobody is left who speaks the new protocol.
    new.leave(desk, -1)?;
    desk.may_reopen()?;
    old.beats(desk, 27).map_err(|Wrong(what)| Wrong(format!("after the downgrade, {what}")))?;
    let before = old.seat.generation;
    let told = old.join(desk, &[0, 1])?;
    same("who leads", told.leader.as_str(), &*old.seat.member)?;
    same("the generation after that", told.generation_id, before + 1)?;
    let given = (old.seat.member.clone(), assignment(version, &old.topic, &all));
    let told = answer!(desk, 5, SyncGroup(old.seat.sync(&[given])));
    same("the last share", told.assignment, assignment(version, &old.topic, &all))?;
    same("a list", listed(desk, &group, "", "")?, as_listed("classic"))?;
    desk.code(5, Request::LeaveGroup(old.seat.leave()), 0)?;
    joins_later(desk, topics, version)
}

/// A member of old comes to one that has everything: it is to join again when its share is free, and
/// not before.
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
    same("half of all", half.len(), 2)?;
    old.is_given(desk, &half)?;
    old.beats(desk, 0)
}

/// The member of old is told to let go of half, and says so; the other one gets that.
fn goes_on(
    desk: &mut Desk<'_>,
    old: &mut Old,
    new: &mut consumers::Seat,
    topics: &[Topic],
    all: &[i32],
) -> Graded {
    old.join(desk, all)?;
    let told = answer!(desk, 5, SyncGroup(old.seat.sync(&[])));
    let half = [&all[..2], &all[2..]]
        .into_iter()
        .find(|half| told.assignment == assignment(old.version, &old.topic, half));
    let half = half.ok_or_else(|| Wrong(format!("it is to keep half, not {told:?}")))?;
    old.beats(desk, 27)?;
    old.join(desk, half)?;
    old.is_given(desk, half)?;
    old.beats(desk, 0)?;
    for _ in 0..3 {
        new.ask(desk, topics)?;
    }
    let rest = all.iter().filter(|partition| !half.contains(partition)).copied().collect();
    same("the other half", new.has.get(&0), Some(&rest))?;
    same("one epoch", new.epoch, old.seat.generation)
}
