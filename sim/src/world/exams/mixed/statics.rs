//! Static members that rejoin with the other group protocol, and invalid requests from classic
//! members.

use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::{Old, assignment, members, subscription};
use crate::world::exams::classic::{self, listed};
use crate::world::exams::consumers::{self, Topic, topics_of};
use crate::world::exams::desk::{request, same};
use crate::world::exams::offsets::deletion;
use crate::world::exams::say::text;
use crate::world::exams::{Desk, Graded, operator};

/// Joins the group as a classic consumer with the given instance id.
fn of_old(desk: &mut Desk<'_>, group: &str, topic: &str, instance: &str) -> Graded<Old> {
    let version = 1 + desk.pick(3) as i16;
    let mut seat = classic::Seat::new(group, &["range"], "");
    (seat.kind, seat.instance) = ("consumer", Some(instance.to_owned()));
    seat.protocols[0].1 = subscription(version, topic, &[], -1);
    let told = request!(desk, 9, JoinGroup(seat.join()));
    same("error code of a static classic member's JoinGroup", told.error_code, 0)?;
    (seat.member, seat.generation) = (told.member_id.as_str().to_owned(), told.generation_id);
    Ok(Old { seat, version, topic: topic.to_owned() })
}

fn is_stable(desk: &mut Desk<'_>, group: &str, kind: &str) -> Graded {
    let right = ("consumer".to_owned(), "Stable".to_owned(), kind.to_owned());
    same(
        "protocol type, state and group type in ListGroups",
        listed(desk, group, "", "")?,
        Some(right),
    )
}

/// Downgrades a group to the classic protocol member by member and upgrades it again. No member may
/// lose a partition.
pub(crate) fn life(desk: &mut Desk<'_>) -> Graded {
    let (group, topics) = (desk.name("rolled"), topics_of(desk, &[2, 1])?);
    let new = |member: &str, instance: &str| {
        let mut seat = consumers::Seat::new(&group, member, &[0]);
        seat.instance = Some(instance.to_owned());
        seat
    };
    let mut seats = [new("a", "i0"), new("b", "i1")];
    let epoch = consumers::settle(desk, &mut seats, &topics)?;
    let mut olds = Vec::new();
    for (seat, (instance, kind)) in seats.iter().zip([("i0", "consumer"), ("i1", "classic")]) {
        seat.leave(desk, -2)?;
        let old = desk.may_fail_a_write(|desk| of_old(desk, &group, &topics[0].0, instance))?;
        same(
            "generation of a static member that rejoined with the classic protocol",
            old.seat.generation,
            epoch,
        )?;
        old.is_given(desk, &seat.has.values().flatten().copied().collect::<Vec<_>>())?;
        is_stable(desk, &group, kind)?;
        refusals(desk, &old, &topics)?;
        olds.push(old);
    }
    operator::sees_what_clients_do(desk)?;
    desk.may_reopen()?;
    let mut back = new("c", "i0");
    desk.may_fail_a_write(|desk| back.ask(desk, &topics))?;
    same(
        "assignment and epoch of a static member that rejoined with the consumer protocol",
        (&back.has, back.epoch),
        (&seats[0].has, epoch),
    )?;
    is_stable(desk, &group, "consumer")?;
    olds[0].beats(desk, 82)?;
    olds[1].beats(desk, 0)?;
    operator::sees_what_clients_do(desk)?;
    let id = olds[1].seat.member.clone();
    let last = if desk.pick(2) == 0 { (&*id, None, 0) } else { ("", Some("i1"), 0) };
    for (member, instance, right) in
        [("x", None, 25), ("", Some("x"), 25), ("x", Some("i1"), 82), last]
    {
        let seat = &mut olds[1].seat;
        (seat.member, seat.instance) = (member.to_owned(), instance.map(str::to_owned));
        let told = request!(desk, 5, LeaveGroup(seat.leave()));
        same(
            "member error code of a classic LeaveGroup",
            told.members.first().map(|one| one.error_code),
            Some(right),
        )?;
    }
    same("member count after LeaveGroup", members(desk, &group)?.len(), 1)?;
    stays_classic(desk, &topics)
}

/// Checks rejections that are the same in classic groups and consumer groups.
fn refusals(desk: &mut Desk<'_>, old: &Old, topics: &[Topic]) -> Graded {
    let (sync, other) = (old.seat.sync(&[]), Some(text("other")));
    for (wrong, right) in [
        (k::SyncGroupRequestData { generation_id: 77, ..sync.clone() }, 22),
        (k::SyncGroupRequestData { protocol_type: other.clone(), ..sync.clone() }, 23),
        (k::SyncGroupRequestData { protocol_name: other, ..sync.clone() }, 23),
        (k::SyncGroupRequestData { member_id: text("x"), ..sync }, 82),
    ] {
        desk.code(5, Request::SyncGroup(wrong), right)?;
    }
    let [mut alien, mut foreign] = [old.seat.join(), old.seat.join()];
    (alien.protocol_type, foreign.protocols[0].name) = (text("other"), text("other"));
    desk.code(9, Request::JoinGroup(alien), 23)?;
    desk.code(9, Request::JoinGroup(foreign), 23)?;
    desk.code(0, deletion(&old.seat.group, &topics[0].0, 0), 86)?;
    desk.code(0, deletion(&old.seat.group, &topics[1].0, 0), 0)?;
    old.beats(desk, 0)
}

/// Checks that a group is not upgraded if an assignment has user data from a custom assignor, which
/// would be lost.
fn stays_classic(desk: &mut Desk<'_>, topics: &[Topic]) -> Graded {
    let group = desk.name("own-assignor");
    let old = of_old(desk, &group, &topics[0].0, "i")?;
    let share = assignment(old.version, &old.topic, &[0, 1]);
    let share = [&share[..share.len() - 4], &[0, 0, 0, 1, 7]].concat().into();
    desk.code(5, Request::SyncGroup(old.seat.sync(&[(old.seat.member.clone(), share)])), 0)?;
    let beat = consumers::Seat::new(&group, "new", &[0]).beat(topics);
    desk.code(1, Request::ConsumerGroupHeartbeat(beat), 69)?;
    is_stable(desk, &group, "classic")
}
