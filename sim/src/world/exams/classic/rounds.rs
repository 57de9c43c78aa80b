//! Classic group rebalances: what triggers one, and which members it waits for.

use verdict_core::wire::Request;

use super::{Seat, beats, commit, describe, joined, rally};
use crate::world::exams::desk::{holds, request, same};
use crate::world::exams::{Desk, Graded, operator};

fn is(desk: &mut Desk<'_>, group: &str, right: (&str, usize)) -> Graded {
    let told = describe(desk, group)?;
    same("group state and member count", (told.group_state.as_str(), told.members.len()), right)
}

/// Sends JoinGroup without waiting for the response, then advances the time by `ms`.
fn join(desk: &mut Desk<'_>, seat: &mut Seat, ms: u64) -> Graded {
    seat.introduce(desk)?;
    seat.joins = Some(desk.send(9, Request::JoinGroup(seat.join())));
    desk.rest(ms)
}

pub(crate) fn life(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("rounds");
    let seat = |says| Seat { rebalance_ms: 900, ..Seat::new(&group, &["p"], says) };
    for (wrong, right) in [
        (Seat { group: String::new(), ..seat("") }, 24),
        (Seat { group: "g".repeat(40_000), ..seat("") }, 24),
        (Seat { instance: Some("i".repeat(32_731)), ..seat("") }, 42),
        (Seat { kind: "", ..seat("") }, 23),
        (Seat { protocols: Vec::new(), ..seat("") }, 23),
    ] {
        desk.code(9, Request::JoinGroup(wrong.join()), right)?;
    }
    same(
        "error code of DescribeGroups after only invalid joins",
        describe(desk, &group)?.error_code,
        69,
    )?;
    // The first rebalance waits for 200 ms, and again if another member joined in the meantime.
    let mut seats = vec![seat("one"), seat("two")];
    join(desk, &mut seats[0], 50)?;
    join(desk, &mut seats[1], 220)?;
    is(desk, &group, ("PreparingRebalance", 2))?;
    desk.rest(180)?;
    is(desk, &group, ("CompletingRebalance", 2))?;
    desk.code(8, commit(&group, &seats[0].member, 1), 27)?;
    let again = request!(desk, 9, JoinGroup(seats[0].join()));
    same(
        "generation and member count of a retried JoinGroup",
        (again.generation_id, again.members.len()),
        (1, 2),
    )?;
    same("index of the group leader", rally(desk, &mut seats, 1, "p")?, 0)?;
    same(
        "generation after a follower rejoins",
        request!(desk, 9, JoinGroup(seats[1].join())).generation_id,
        1,
    )?;
    desk.code(9, Request::JoinGroup(Seat::new(&group, &["q"], "").join()), 23)?;
    beats(desk, &seats, 0)?;
    operator::sees_what_clients_do(desk)?;

    // The rebalance waits for a pending member until it leaves or its session expires.
    let mut absent = Seat { session_ms: 300, ..seat("three") };
    absent.introduce(desk)?;
    seats.iter_mut().try_for_each(|seat| join(desk, seat, 20))?;
    is(desk, &group, ("PreparingRebalance", 2))?;
    match desk.pick(2) {
        0 => desk.code(5, Request::LeaveGroup(absent.leave()), 0)?,
        _ => desk.rest(300)?,
    }
    is(desk, &group, ("CompletingRebalance", 2))?;
    rally(desk, &mut seats, 2, "p")?;

    // The leader does not rejoin. It is removed, and a member that joined in time takes its slot.
    let leader = seats.remove(0);
    seats.extend([seat("four"), seat("five")]);
    seats.iter_mut().rev().try_for_each(|seat| join(desk, seat, 20))?;
    desk.code(9, Request::JoinGroup(seat("six").join()), 81)?;
    desk.code(5, Request::SyncGroup(leader.sync(&[])), 27)?;
    rally(desk, &mut seats, 3, "p")?;
    desk.code(4, leader.beat(), 25)?;
    alone(desk)
}

/// Checks that a single static member waits for only one initial delay, and can rejoin repeatedly.
fn alone(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("alone");
    let new = Seat { instance: Some("i".to_owned()), ..Seat::new(&group, &["p"], "") };
    let mut seats = [new.clone()];
    join(desk, &mut seats[0], 280)?;
    is(desk, &group, ("CompletingRebalance", 1))?;
    rally(desk, &mut seats, 1, "p")?;
    let told = desk.may_fail_a_write(|desk| {
        let sent = desk.send(5, Request::JoinGroup(new.join()));
        joined(desk, sent)
    })?;
    beats(desk, &seats, if told.error_code == 0 { 82 } else { 0 })?;
    // Below version 9 the response names another leader, so that the member does not compute a new
    // assignment.
    holds(
        "JoinGroup v5 response to a rejoining static leader must not list members",
        told.members.is_empty(),
    )?;
    let other = Seat { protocols: Seat::new("", &["q", "p"], "").protocols, ..new };
    rally(desk, &mut [other], 2, "q").map(drop)
}
