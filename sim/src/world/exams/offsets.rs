//! Committed offsets: the last commit is returned with all its fields until it is deleted, its
//! topic is deleted, or it expires.

use kacrab_protocol::generated as k;
use verdict_core::types::TopicId;
use verdict_core::wire::{
    Request, TxnOffsetCommitPartition, TxnOffsetCommitRequest, TxnOffsetCommitTopic,
};

use super::classic::listed;
use super::consumers::{Seat, settle, topics_of};
use super::desk::{request, same};
use super::say::{create, delete, text};
use super::transactions::{End, Owner};
use super::{Desk, Graded, HOUR_MS, Wrong};

/// A committed offset with its leader epoch and metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Kept {
    topic: String,
    partition: i32,
    pub(super) offset: i64,
    leader_epoch: i32,
    metadata: String,
}

fn kept(topic: &str, partition: i32, offset: i64, metadata: &str) -> Kept {
    let (topic, metadata) = (topic.to_owned(), metadata.to_owned());
    Kept { topic, partition, offset, leader_epoch: offset as i32 % 3, metadata }
}

/// Builds an OffsetCommit request without a member id. A `retention_ms` of -1 selects the broker's
/// retention.
fn commit(group: &str, all: &[&Kept], retention_ms: i64) -> Request {
    as_member((group, "", -1), all, retention_ms)
}

/// Builds an OffsetCommit request from a member with its epoch or generation.
fn as_member(
    (group, member, epoch): (&str, &str, i32),
    all: &[&Kept],
    retention_ms: i64,
) -> Request {
    let topics = all.iter().map(|one| k::offset_commit_request::OffsetCommitRequestTopic {
        name: text(&one.topic),
        partitions: vec![k::offset_commit_request::OffsetCommitRequestPartition {
            partition_index: one.partition,
            committed_offset: one.offset,
            committed_leader_epoch: one.leader_epoch,
            committed_metadata: (!one.metadata.is_empty()).then(|| text(&one.metadata)),
            ..Default::default()
        }],
        ..Default::default()
    });
    Request::OffsetCommit(k::OffsetCommitRequestData {
        group_id: text(group),
        member_id: text(member),
        generation_id_or_member_epoch: epoch,
        retention_time_ms: retention_ms,
        topics: topics.collect(),
        ..Default::default()
    })
}

/// Fetches all offsets of a group in sorted order, or the first error code in the response.
pub(super) fn all_of(
    desk: &mut Desk<'_>,
    group: &str,
    stable: bool,
) -> Graded<Result<Vec<Kept>, i16>> {
    asked_by(desk, (group, None, -1), stable)
}

/// Like [`all_of`], with a member id and epoch.
fn asked_by(
    desk: &mut Desk<'_>,
    (group, member, epoch): (&str, Option<&str>, i32),
    stable: bool,
) -> Graded<Result<Vec<Kept>, i16>> {
    let wanted = k::offset_fetch_request::OffsetFetchRequestGroup {
        group_id: text(group),
        member_id: member.map(text),
        member_epoch: epoch,
        topics: None,
        ..Default::default()
    };
    let request = k::OffsetFetchRequestData {
        groups: vec![wanted],
        require_stable: stable,
        ..Default::default()
    };
    let mut told = request!(desk, 9, OffsetFetch(request));
    let told = told
        .groups
        .pop()
        .ok_or_else(|| Wrong("OffsetFetch response contains no group".to_owned()))?;
    if told.error_code != 0 {
        return Ok(Err(told.error_code));
    }
    let mut all = Vec::new();
    for topic in told.topics {
        for one in topic.partitions {
            if one.error_code != 0 {
                return Ok(Err(one.error_code));
            }
            all.push(Kept {
                topic: topic.name.as_str().to_owned(),
                partition: one.partition_index,
                offset: one.committed_offset,
                leader_epoch: one.committed_leader_epoch,
                metadata: one.metadata.as_ref().map_or("null", |text| text.as_str()).to_owned(),
            });
        }
    }
    all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(Ok(all))
}

fn has(desk: &mut Desk<'_>, group: &str, right: &[&Kept]) -> Graded {
    let right = right.iter().map(|one| (*one).clone()).collect();
    let told = all_of(desk, group, true)?;
    same("committed offsets of the group", told, Ok(right))
}

/// Checks the lifecycle of offsets: commit, overwrite, transactional commit, deletion and
/// expiration.
pub(super) fn life(desk: &mut Desk<'_>) -> Graded {
    let (group, other) = (desk.name("offsets"), desk.name("more-offsets"));
    let (a, b) = (desk.name("a"), desk.name("b"));
    create(desk, &a, 3, &[])?;
    create(desk, &b, 1, &[])?;
    let (a0, a1, b0) = (kept(&a, 0, 10, "one"), kept(&a, 1, 20, ""), kept(&b, 0, 30, "three"));
    desk.code(8, commit(&group, &[&a0, &a1, &b0], -1), 0)?;
    desk.code(8, commit(&group, &[&kept(&a, 3, 1, "")], -1), 3)?;
    desk.code(8, commit(&group, &[&kept("nowhere", 0, 1, "")], -1), 3)?;
    let (most, more) = (kept(&a, 2, 40, &"m".repeat(4096)), kept(&a, 2, 41, &"m".repeat(4097)));
    desk.code(8, commit(&group, &[&most], -1), 0)?;
    desk.code(8, commit(&group, &[&more], -1), 12)?;
    desk.may_reopen()?;
    has(desk, &group, &[&a0, &a1, &most, &b0])?;
    has(desk, &other, &[])?;
    super::operator::sees_what_clients_do(desk)?;
    let as_listed = Some((String::new(), "Empty".to_owned(), "classic".to_owned()));
    same("ListGroups for a group with only offsets", listed(desk, &group, "", "")?, as_listed)?;
    let a0 = staged(desk, &group, a0, &[&a1, &most, &b0])?;
    desk.code(0, deletion("nowhere", &a, 2), 69)?;
    desk.code(0, deletion(&group, &a, 2), 0)?;
    // A commit with a generation requires an existing group.
    desk.code(8, as_member(("nowhere", "nobody", 3), &[&a0], -1), 22)?;
    desk.code(9, as_member(("nowhere", "nobody", 3), &[&a0], -1), 69)?;
    desk.may_reopen()?;
    has(desk, &group, &[&a0, &a1, &b0])?;
    grow_old(desk, (&group, &other), (&a0, &a1, &b0))?;
    delete(desk, &b)?;
    desk.rest(50)?;
    has(desk, &other, &[])?;
    desk.rest(1_500)?;
    desk.may_reopen()?;
    has(desk, &other, &[])?;
    same(
        "ListGroups after the group's last offset was deleted",
        listed(desk, &other, "", "")?,
        None,
    )
}

/// Builds an OffsetDelete request.
pub(super) fn deletion(group: &str, topic: &str, partition: i32) -> Request {
    let partition = k::offset_delete_request::OffsetDeleteRequestPartition {
        partition_index: partition,
        ..Default::default()
    };
    let topic = k::offset_delete_request::OffsetDeleteRequestTopic {
        name: text(topic),
        partitions: vec![partition],
        ..Default::default()
    };
    let (group_id, topics) = (text(group), vec![topic]);
    Request::OffsetDelete(k::OffsetDeleteRequestData { group_id, topics, ..Default::default() })
}

/// Checks that a pending transactional offset is invisible until the transaction ends, and that
/// OffsetFetch with `require_stable` fails until then.
fn staged(desk: &mut Desk<'_>, group: &str, before: Kept, others: &[&Kept]) -> Graded<Kept> {
    let id = desk.name("offsets-owner");
    let owner = Owner::new(desk, &id, 60_000)?;
    let after = Kept { offset: before.offset + 1, metadata: "staged".to_owned(), ..before.clone() };
    let add = k::AddOffsetsToTxnRequestData {
        transactional_id: text(&id),
        producer_id: owner.pid,
        producer_epoch: owner.epoch,
        group_id: text(group),
        ..Default::default()
    };
    desk.code(3, Request::AddOffsetsToTxn(add), 0)?;
    let partition = TxnOffsetCommitPartition {
        partition: after.partition,
        committed_offset: after.offset,
        committed_leader_epoch: after.leader_epoch,
        committed_metadata: Some(text(&after.metadata)),
    };
    let request = TxnOffsetCommitRequest {
        transactional_id: text(&id),
        group_id: text(group),
        producer_id: owner.pid,
        producer_epoch: owner.epoch,
        generation_id: -1,
        member_id: text(""),
        group_instance_id: None,
        topics: vec![TxnOffsetCommitTopic {
            name: after.topic.as_str().into(),
            topic_id: TopicId(0),
            partitions: vec![partition],
        }],
    };
    desk.code(3, Request::TxnOffsetCommit(request), 0)?;
    desk.may_move()?;
    same(
        "OffsetFetch with require_stable while an offset is pending",
        all_of(desk, group, true)?,
        Err(88),
    )?;
    let all = |first: &Kept| -> Vec<Kept> {
        core::iter::once(first).chain(others.iter().copied()).cloned().collect()
    };
    same(
        "OffsetFetch without require_stable while an offset is pending",
        all_of(desk, group, false)?,
        Ok(all(&before)),
    )?;
    let commits = desk.pick(2) == 0;
    owner.end(desk, if commits { End::Commit } else { End::Abort })?;
    let left = if commits { after } else { before };
    for _ in 0..200 {
        match all_of(desk, group, true)? {
            Err(88) => desk.rest(20)?,
            told => {
                return same("committed offsets after the transaction ended", told, Ok(all(&left)))
                    .map(|()| left);
            }
        }
    }
    Err(Wrong(
        "OffsetFetch still returns UNSTABLE_OFFSET_COMMIT after the transaction ended".to_owned(),
    ))
}

/// Checks that an offset expires one day after its commit, unless the commit set its own retention
/// time.
fn grow_old(
    desk: &mut Desk<'_>,
    (group, other): (&str, &str),
    (a0, a1, b0): (&Kept, &Kept, &Kept),
) -> Graded {
    desk.code(4, commit(other, &[a0], HOUR_MS as i64), 0)?;
    desk.code(4, commit(other, &[b0], 90 * HOUR_MS as i64), 0)?;
    // Kafka does not store the leader epoch of an offset with an explicit retention time.
    let b0_alone = Kept { leader_epoch: -1, ..b0.clone() };
    desk.reopen(22 * HOUR_MS)?;
    desk.rest(1_500)?;
    has(desk, group, &[a0, a1, b0])?;
    has(desk, other, &[&b0_alone])?;
    desk.code(8, commit(group, &[a1], -1), 0)?;
    desk.reopen(3 * HOUR_MS)?;
    desk.rest(1_500)?;
    has(desk, group, &[a1])?;
    has(desk, other, &[&b0_alone])?;
    desk.may_reopen()?;
    has(desk, group, &[a1])?;
    desk.reopen(22 * HOUR_MS)?;
    desk.rest(1_500)?;
    has(desk, group, &[])?;
    same("ListGroups after all offsets expired", listed(desk, group, "", "")?, None)
}

/// Checks that a consumer group validates the member id and epoch of offset commits and fetches,
/// and that offsets of subscribed topics do not expire.
pub(super) fn of_consumers(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("epochs");
    let topics = topics_of(desk, &[4, 1])?;
    let (read, other) = (topics[0].0.clone(), topics[1].0.clone());
    let mut seats = vec![Seat::new(&group, "m1", &[0])];
    let first = settle(desk, &mut seats, &topics)?;
    seats.push(Seat::new(&group, "m2", &[0]));
    let second = settle(desk, &mut seats, &topics)?;
    desk.may_reopen()?;
    // One partition that m1 has owned since before m2 joined, and one that was assigned to m2.
    let of = |at: usize| seats[at].has.values().flatten().next().copied().unwrap_or(-1);
    let (old, new) = (kept(&read, of(0), 5, "old"), kept(&read, of(1), 6, "new"));
    let aside = kept(&other, 0, 7, "aside");
    let rows = [
        ("m1", second, 9, &old, 0),
        ("m1", first, 9, &old, 0),
        ("m1", first, 9, &new, 113),
        ("m2", first, 9, &new, 113),
        ("m2", second, 9, &new, 0),
        ("m2", second + 1, 9, &new, 113),
        ("m1", second, 8, &old, 35),
        ("stranger", second, 9, &old, 25),
        ("", -1, 9, &old, 25),
        ("m2", second, 9, &aside, 0),
    ];
    for (member, epoch, version, offset, right) in rows {
        desk.code(version, as_member((&group, member, epoch), &[offset], -1), right).map_err(
            |Wrong(what)| {
                Wrong(format!("OffsetCommit from member {member} with epoch {epoch}: {what}"))
            },
        )?;
    }
    let mut all = [old, new, aside.clone()];
    all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    for (member, epoch, right) in [
        (None, -1, Ok(all.to_vec())),
        (Some("m1"), second, Ok(all.to_vec())),
        (Some("m1"), first, Err(113)),
        (Some("stranger"), second, Err(25)),
    ] {
        same(
            "OffsetFetch with a member id and epoch",
            asked_by(desk, (&group, member, epoch), true)?,
            right,
        )?;
    }
    desk.code(0, deletion(&group, &read, all[0].partition), 86)?;
    desk.code(0, deletion(&group, &other, 0), 0)?;
    // Offsets of subscribed topics never expire. Other offsets do.
    desk.code(9, as_member((&group, "m2", second), &[&aside], -1), 0)?;
    desk.set_clock(25 * HOUR_MS);
    for _ in 0..3 {
        desk.rest(500)?;
        settle(desk, &mut seats, &topics)?;
    }
    has(desk, &group, &[&all[0], &all[1]])?;
    let all = all.map(|one| Kept { offset: one.offset + 1, ..one });
    seats.iter().try_for_each(|seat| seat.leave(desk, -1))?;
    // The group is empty, so a commit without an epoch is accepted.
    desk.code(9, as_member((&group, "m1", second), &[&all[0]], -1), 25)?;
    desk.code(9, commit(&group, &[&all[0], &all[1]], -1), 0)?;
    has(desk, &group, &[&all[0], &all[1]])?;
    desk.reopen(22 * HOUR_MS)?;
    desk.rest(1_500)?;
    has(desk, &group, &[&all[0], &all[1]])?;
    desk.reopen(3 * HOUR_MS)?;
    desk.rest(1_500)?;
    has(desk, &group, &[])?;
    same("ListGroups after all offsets expired", listed(desk, &group, "", "")?, None)
}
