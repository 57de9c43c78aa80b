//! Consumer groups (KIP-848): assignments, epochs and the admin APIs.

pub(super) mod beats;
pub(super) mod churn;

use std::collections::{BTreeMap, BTreeSet};

use kacrab_protocol::generated as k;
use kacrab_protocol::uuid::KafkaUuid;
use verdict_core::wire::Request;

use super::classic::{delete_group, listed};
use super::desk::{holds, request, same};
use super::say::{create, text};
use super::{Desk, Graded, Wrong};

/// An assignment: partitions by the index of their topic in the check's topic list.
type Share = BTreeMap<usize, BTreeSet<i32>>;

/// The name, id and partition count of a topic.
pub(super) type Topic = (String, KafkaUuid, i32);

/// The client-side state of a consumer group member.
#[derive(Clone, Debug)]
pub(super) struct Seat {
    group: String,
    member: String,
    pub(super) instance: Option<String>,
    rack: Option<&'static str>,
    pub(super) epoch: i32,
    /// The indexes of the topics that the member subscribes to by name.
    topics: Vec<usize>,
    pattern: Option<String>,
    pub(super) assignor: Option<&'static str>,
    /// The partitions that the member owns.
    pub(super) has: Share,
    /// The last assignment received from the coordinator.
    told: Share,
}

const INTERVAL_MS: i32 = 500;
const REBALANCE_MS: i32 = 2_000;

impl Seat {
    pub(super) fn new(group: &str, member: &str, topics: &[usize]) -> Self {
        Self {
            group: group.to_owned(),
            member: member.to_owned(),
            instance: None,
            rack: None,
            epoch: 0,
            topics: topics.to_vec(),
            pattern: None,
            assignor: None,
            has: Share::new(),
            told: Share::new(),
        }
    }

    /// Builds a heartbeat: with all fields when joining, and otherwise with only the owned
    /// partitions.
    pub(super) fn beat(&self, topics: &[Topic]) -> k::ConsumerGroupHeartbeatRequestData {
        let joins = self.epoch == 0;
        let owned = self.has.iter().map(|(at, partitions)| {
            k::consumer_group_heartbeat_request::TopicPartitions {
                topic_id: topics[*at].1,
                partitions: partitions.iter().copied().collect(),
                ..Default::default()
            }
        });
        let names = self.topics.iter().map(|at| text(&topics[*at].0)).collect();
        let named = joins && self.pattern.is_none();
        k::ConsumerGroupHeartbeatRequestData {
            group_id: text(&self.group),
            member_id: text(&self.member),
            member_epoch: self.epoch,
            instance_id: self.instance.as_deref().map(text),
            rack_id: self.rack.filter(|_| joins).map(text),
            rebalance_timeout_ms: if joins { REBALANCE_MS } else { -1 },
            subscribed_topic_names: named.then_some(names),
            subscribed_topic_regex: self.pattern.as_deref().filter(|_| joins).map(text),
            server_assignor: self.assignor.filter(|_| joins).map(text),
            topic_partitions: Some(owned.collect()),
            ..Default::default()
        }
    }

    /// Sends a heartbeat and returns whether the member's epoch or assignment changed.
    pub(super) fn ask(&mut self, desk: &mut Desk<'_>, topics: &[Topic]) -> Graded<bool> {
        let beat = self.beat(topics);
        self.tell(desk, topics, beat)
    }

    /// Sends the given heartbeat and applies the response.
    fn tell(
        &mut self,
        desk: &mut Desk<'_>,
        topics: &[Topic],
        beat: k::ConsumerGroupHeartbeatRequestData,
    ) -> Graded<bool> {
        let told = request!(desk, 1, ConsumerGroupHeartbeat(beat));
        if told.error_code != 0 {
            return Err(Wrong(format!("heartbeat of {self:?} was rejected: {told:?}")));
        }
        same("member id in the heartbeat response", told.member_id, Some(text(&self.member)))?;
        same("heartbeat interval", told.heartbeat_interval_ms, INTERVAL_MS)?;
        holds("member epoch must not decrease", told.member_epoch >= self.epoch)?;
        let had = (self.epoch, self.has.clone());
        self.epoch = told.member_epoch;
        if let Some(assignment) = told.assignment {
            self.told = Share::new();
            for one in assignment.topic_partitions {
                let at = topics.iter().position(|topic| topic.1 == one.topic_id);
                let at =
                    at.ok_or_else(|| Wrong("assignment contains an unknown topic".to_owned()))?;
                self.told.insert(at, one.partitions.into_iter().collect());
            }
        }
        self.has = self.told.clone();
        Ok(had != (self.epoch, self.has.clone()))
    }

    pub(super) fn leave(&self, desk: &mut Desk<'_>, epoch: i32) -> Graded {
        let beat = k::ConsumerGroupHeartbeatRequestData {
            group_id: text(&self.group),
            member_id: text(&self.member),
            member_epoch: epoch,
            instance_id: self.instance.as_deref().map(text),
            rebalance_timeout_ms: -1,
            ..Default::default()
        };
        let told = request!(desk, 1, ConsumerGroupHeartbeat(beat));
        same(
            "error code and member epoch of a leave heartbeat",
            (told.error_code, told.member_epoch),
            (0, epoch),
        )
    }

    fn refused(&self, desk: &mut Desk<'_>, topics: &[Topic], right: i16) -> Graded {
        desk.code(1, Request::ConsumerGroupHeartbeat(self.beat(topics)), right)
    }
}

/// Sends heartbeats for all members until nothing changes, and returns the group epoch.
pub(super) fn settle(desk: &mut Desk<'_>, seats: &mut [Seat], topics: &[Topic]) -> Graded<i32> {
    for _ in 0..12 {
        let mut news = false;
        for seat in seats.iter_mut() {
            news |= seat.ask(desk, topics)?;
        }
        if !news {
            let epoch = seats[0].epoch;
            holds(
                "all members of a stable group must have the same epoch",
                seats.iter().all(|seat| seat.epoch == epoch),
            )?;
            return Ok(epoch);
        }
    }
    Err(Wrong(format!("group did not become stable: {seats:?}")))
}

fn of_share(share: &Share, topics: &[Topic]) -> k::consumer_group_describe_response::Assignment {
    let mut of_topics: Vec<_> = share
        .iter()
        .filter(|(_, partitions)| !partitions.is_empty())
        .map(|(at, partitions)| k::consumer_group_describe_response::TopicPartitions {
            topic_id: topics[*at].1,
            topic_name: text(&topics[*at].0),
            partitions: partitions.iter().copied().collect(),
            ..Default::default()
        })
        .collect();
    of_topics.sort_by(|a, b| a.topic_name.as_str().cmp(b.topic_name.as_str()));
    k::consumer_group_describe_response::Assignment {
        topic_partitions: of_topics,
        ..Default::default()
    }
}

/// Checks that ConsumerGroupDescribe matches the members' own state.
fn is_described(
    desk: &mut Desk<'_>,
    seats: &[Seat],
    topics: &[Topic],
    (state, epoch, assignor): (&str, i32, &str),
) -> Graded {
    let group = text(&seats[0].group);
    let request = k::ConsumerGroupDescribeRequestData {
        group_ids: vec![group.clone()],
        ..Default::default()
    };
    let mut told = request!(desk, 1, ConsumerGroupDescribe(request));
    for member in told.groups.iter_mut().flat_map(|group| &mut group.members) {
        for share in [&mut member.assignment, &mut member.target_assignment] {
            share.topic_partitions.sort_by(|a, b| a.topic_name.as_str().cmp(b.topic_name.as_str()));
        }
    }
    let mut members: Vec<_> = seats
        .iter()
        .map(|seat| {
            let mut names: Vec<_> = seat.topics.iter().map(|at| text(&topics[*at].0)).collect();
            names.sort_by(|a, b| a.as_str().cmp(b.as_str()));
            k::consumer_group_describe_response::Member {
                member_id: text(&seat.member),
                instance_id: seat.instance.as_deref().map(text),
                rack_id: seat.rack.map(text),
                member_epoch: seat.epoch,
                client_id: text("sim"),
                subscribed_topic_names: names,
                subscribed_topic_regex: Some(text(seat.pattern.as_deref().unwrap_or(""))),
                assignment: of_share(&seat.has, topics),
                target_assignment: of_share(&seat.has, topics),
                member_type: 1,
                ..Default::default()
            }
        })
        .collect();
    members.sort_by(|a, b| a.member_id.as_str().cmp(b.member_id.as_str()));
    let right = k::consumer_group_describe_response::DescribedGroup {
        group_id: group,
        group_state: text(state),
        group_epoch: epoch,
        assignment_epoch: epoch,
        assignor_name: text(assignor),
        members: if state == "Empty" { Vec::new() } else { members },
        authorized_operations: i32::MIN,
        ..Default::default()
    };
    same("ConsumerGroupDescribe response", told.groups, vec![right])
}

fn count(seat: &Seat) -> usize {
    seat.has.values().map(BTreeSet::len).sum()
}

/// Checks that every partition of a subscribed topic is assigned to exactly one of its subscribers.
fn is_whole(seats: &[Seat], topics: &[Topic]) -> Graded {
    let mut all: Vec<(usize, i32)> = Vec::new();
    for seat in seats {
        for (at, partitions) in &seat.has {
            holds(
                "a member must only own partitions of topics that it subscribes to",
                seat.topics.contains(at),
            )?;
            all.extend(partitions.iter().map(|partition| (*at, *partition)));
        }
    }
    all.sort_unstable();
    let wanted: BTreeSet<usize> = seats.iter().flat_map(|seat| seat.topics.clone()).collect();
    let right = wanted.into_iter().flat_map(|at| (0..topics[at].2).map(move |part| (at, part)));
    same("partitions owned by all members", all, right.collect())
}

/// Checks the balance: with `uniform`, assignment sizes differ by at most one; with `range`, each
/// member has its range of every topic.
fn is_fair(seats: &[Seat], topics: &[Topic], assignor: &str) -> Graded {
    is_whole(seats, topics)?;
    if assignor == "uniform" {
        let counts = seats.iter().map(count);
        let (most, least) = (counts.clone().max(), counts.min());
        return holds(
            &format!("assignment sizes must differ by at most one: {seats:?}"),
            most <= least.map(|least| least + 1),
        );
    }
    let mut order: Vec<&Seat> = seats.iter().collect();
    order.sort_by(|a, b| a.member.cmp(&b.member));
    for (at, topic) in topics.iter().enumerate() {
        let of_topic: Vec<&&Seat> = order.iter().filter(|seat| seat.topics.contains(&at)).collect();
        let (count, mut next) = (of_topic.len() as i32, 0);
        for (place, seat) in (0..).zip(of_topic) {
            let more = i32::from(place < topic.2 % count);
            let right = next..next + topic.2 / count + more;
            next = right.end;
            let has = seat.has.get(&at).cloned().unwrap_or_default();
            same(&format!("range assignment of member {}", seat.member), has, right.collect())?;
        }
    }
    Ok(())
}

/// Checks that all partitions are assigned and, if all subscriptions are equal, that the assignment
/// is balanced.
fn is_shared_out(seats: &[Seat], topics: &[Topic], assignor: &str, is_mixed: bool) -> Graded {
    if is_mixed { is_whole(seats, topics) } else { is_fair(seats, topics, assignor) }
}

/// Returns the number of partitions that stayed with the same member.
fn kept(before: &[Seat], after: &[Seat]) -> usize {
    let pairs = |seat: &Seat| -> BTreeSet<(usize, i32)> {
        seat.has.iter().flat_map(|(at, all)| all.iter().map(move |part| (*at, *part))).collect()
    };
    let of = |seat: &Seat| after.iter().find(|other| other.member == seat.member).map(pairs);
    before.iter().map(|seat| of(seat).map_or(0, |now| now.intersection(&pairs(seat)).count())).sum()
}

pub(super) fn topics_of(desk: &mut Desk<'_>, sizes: &[i32]) -> Graded<Vec<Topic>> {
    let mut topics = Vec::new();
    for (at, partitions) in sizes.iter().enumerate() {
        let name = desk.name(&format!("topic-{at}"));
        let id = create(desk, &name, *partitions, &[])?;
        topics.push((name, id, *partitions));
    }
    Ok(topics)
}

/// Checks the lifecycle of a group: members join, are rejected, change their subscription, time out
/// and leave.
pub(super) fn life(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("consumers");
    let topics = topics_of(desk, &[5, 3])?;
    let (assignor, mixed) =
        [("uniform", false), ("range", false), ("uniform", true)][desk.pick(3) as usize];
    let seat = |member: &str, wants: &[usize]| Seat {
        assignor: Some(assignor),
        ..Seat::new(&group, member, wants)
    };
    let mut seats = vec![seat("m1", &[0, 1])];
    seats[0].rack = Some("here");
    let first = settle(desk, &mut seats, &topics)?;
    is_fair(&seats, &topics, assignor)?;
    is_described(desk, &seats, &topics, ("Stable", first, assignor))?;
    let before = seats.clone();
    seats.push(seat("m2", if mixed { &[1] } else { &[0, 1] }));
    let second = settle(desk, &mut seats, &topics)?;
    same("group epoch after a second member joined", second, first + 1)?;
    is_shared_out(&seats, &topics, assignor, mixed)?;
    if assignor == "uniform" {
        same(
            "number of partitions that the first member retained",
            kept(&before, &seats),
            count(&seats[0]),
        )?;
    }
    desk.may_reopen()?;
    is_described(desk, &seats, &topics, ("Stable", second, assignor))?;
    let before = seats.clone();
    seats.push(seat("m0", &[0, 1]));
    let third = settle(desk, &mut seats, &topics)?;
    if assignor == "uniform" {
        let others = seats[..2].iter().map(count).sum();
        same(
            "number of partitions that the existing members retained",
            kept(&before, &seats),
            others,
        )?;
    }
    is_shared_out(&seats, &topics, assignor, mixed)?;
    refusals(desk, &seats, &topics)?;
    same("group epoch after rejected requests", settle(desk, &mut seats, &topics)?, third)?;
    // One member subscribes to fewer topics.
    seats[0].topics = vec![0];
    let fewer = k::ConsumerGroupHeartbeatRequestData {
        subscribed_topic_names: Some(vec![text(&topics[0].0)]),
        ..seats[0].beat(&topics)
    };
    seats[0].tell(desk, &topics, fewer)?;
    let fourth = settle(desk, &mut seats, &topics)?;
    same("group epoch after a subscription change", fourth, third + 1)?;
    is_whole(&seats, &topics)?;
    is_described(desk, &seats, &topics, ("Stable", fourth, assignor))?;
    ends(desk, seats, &topics, (fourth, assignor))
}

/// Checks that invalid requests are rejected without changing the group.
fn refusals(desk: &mut Desk<'_>, seats: &[Seat], topics: &[Topic]) -> Graded {
    let one = &seats[0];
    Seat { epoch: one.epoch + 1, ..one.clone() }.refused(desk, topics, 110)?;
    Seat { epoch: 1, has: Share::from([(0, BTreeSet::from([77]))]), ..one.clone() }
        .refused(desk, topics, 110)?;
    Seat { member: "nobody".to_owned(), ..one.clone() }.refused(desk, topics, 81)?;
    Seat::new(&one.group, "m9", &[0]).refused(desk, topics, 81)?;
    let unknown = Seat { assignor: Some("unknown"), ..Seat::new(&one.group, "m9", &[0]) };
    unknown.refused(desk, topics, 112)?;
    let elsewhere = Seat { group: "nowhere".to_owned(), ..one.clone() };
    elsewhere.refused(desk, topics, 69)?;
    let early = k::ConsumerGroupHeartbeatRequestData {
        rebalance_timeout_ms: -1,
        ..Seat::new(&one.group, "m9", &[0]).beat(topics)
    };
    desk.code(1, Request::ConsumerGroupHeartbeat(early), 42)?;
    desk.code(2, delete_group(&one.group), 68)
}

/// The session of one member expires, and the others leave.
fn ends(
    desk: &mut Desk<'_>,
    mut seats: Vec<Seat>,
    topics: &[Topic],
    (epoch, assignor): (i32, &str),
) -> Graded {
    let as_listed =
        |state: &str| Some(("consumer".to_owned(), state.to_owned(), "consumer".to_owned()));
    let group = seats[0].group.clone();
    same(
        "ListGroups with matching filters",
        listed(desk, &group, "Stable", "consumer")?,
        as_listed("Stable"),
    )?;
    for _ in 0..4 {
        desk.rest(700)?;
        for seat in &mut seats[1..] {
            holds(
                "epoch and assignment must not change before a session expires",
                !seat.ask(desk, topics)?,
            )?;
        }
    }
    desk.rest(250)?;
    seats[0].refused(desk, topics, 25)?;
    seats.remove(0);
    let next = settle(desk, &mut seats, topics)?;
    same("group epoch after a session expired", next, epoch + 1)?;
    is_whole(&seats, topics)?;
    seats[0].leave(desk, -1)?;
    let gone = seats.remove(0);
    gone.refused(desk, topics, 25)?;
    let next = settle(desk, &mut seats, topics)?;
    is_whole(&seats, topics)?;
    is_described(desk, &seats, topics, ("Stable", next, assignor))?;
    seats[0].leave(desk, -1)?;
    desk.may_reopen()?;
    is_described(desk, &seats, topics, ("Empty", next + 1, "uniform"))?;
    same("ListGroups after all members left", listed(desk, &group, "", "")?, as_listed("Empty"))?;
    desk.code(2, delete_group(&group), 0)?;
    desk.may_reopen()?;
    same("ListGroups after DeleteGroups", listed(desk, &group, "", "")?, None)
}

/// Checks that a static member keeps its assignment while it is away, and that a regex subscription
/// picks up new topics.
pub(super) fn patterns(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("patterns");
    let mut topics = topics_of(desk, &[2, 3])?;
    let pattern = desk.name("topic-.*");
    let bad = Seat { pattern: Some("a)(b".to_owned()), ..Seat::new(&group, "m1", &[]) };
    bad.refused(desk, &topics, 128)?;
    let mut seats = vec![
        Seat { pattern: Some(pattern), ..Seat::new(&group, "m1", &[]) },
        Seat { instance: Some("i".to_owned()), ..Seat::new(&group, "m2", &[0, 1]) },
    ];
    let epoch = settle_patterns(desk, &mut seats, &topics, &[0, 1])?;
    desk.may_reopen()?;
    is_described(desk, &seats, &topics, ("Stable", epoch, "uniform"))?;
    // The static member leaves temporarily and rejoins with a new member id.
    let taken = Seat { member: "m3".to_owned(), epoch: 0, has: Share::new(), ..seats[1].clone() };
    taken.refused(desk, &topics, 111)?;
    seats[1].leave(desk, -2)?;
    let had = seats[1].clone();
    desk.may_reopen()?;
    seats[1] = Seat { told: Share::new(), ..taken };
    seats[1].ask(desk, &topics)?;
    same(
        "assignment and epoch after a static member rejoins",
        (&seats[1].has, seats[1].epoch),
        (&had.has, had.epoch),
    )?;
    had.refused(desk, &topics, 82)?;
    same("group epoch after a static member rejoins", settle(desk, &mut seats, &topics)?, epoch)?;
    // A new topic is eventually matched by the regex subscription.
    let name = desk.name("topic-later");
    let id = create(desk, &name, 4, &[])?;
    topics.push((name, id, 4));
    for _ in 0..24 {
        desk.rest(500)?;
        for seat in &mut seats {
            seat.ask(desk, &topics)?;
        }
    }
    let epoch = settle_patterns(desk, &mut seats, &topics, &[0, 1, 2])?;
    is_described(desk, &seats, &topics, ("Stable", epoch, "uniform"))?;
    // Adding partitions to a topic triggers a new assignment.
    let grown = k::create_partitions_request::CreatePartitionsTopic {
        name: text(&topics[0].0),
        count: 4,
        ..Default::default()
    };
    let request = k::CreatePartitionsRequestData {
        topics: vec![grown],
        timeout_ms: 5_000,
        ..Default::default()
    };
    same(
        "error code of CreatePartitions",
        request!(desk, 3, CreatePartitions(request)).results[0].error_code,
        0,
    )?;
    topics[0].2 = 4;
    settle_patterns(desk, &mut seats, &topics, &[0, 1, 2])?;
    // The member switches from a regex to topic names.
    (seats[0].pattern, seats[0].topics) = (None, vec![1]);
    let named = k::ConsumerGroupHeartbeatRequestData {
        subscribed_topic_names: Some(vec![text(&topics[1].0)]),
        subscribed_topic_regex: Some(text("")),
        ..seats[0].beat(&topics)
    };
    seats[0].tell(desk, &topics, named)?;
    let epoch = settle(desk, &mut seats, &topics)?;
    is_whole(&seats, &topics)?;
    is_described(desk, &seats, &topics, ("Stable", epoch, "uniform"))
}

/// Like [`settle`], for a group whose first member has a regex that matches the topics in
/// `matched`.
fn settle_patterns(
    desk: &mut Desk<'_>,
    seats: &mut [Seat],
    topics: &[Topic],
    matched: &[usize],
) -> Graded<i32> {
    settle(desk, seats, topics)?;
    let epoch = settle(desk, seats, topics)?;
    let mut named = seats.to_vec();
    named[0].topics = matched.to_vec();
    is_whole(&named, topics)?;
    Ok(epoch)
}
