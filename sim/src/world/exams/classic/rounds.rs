//! What begins a rebalance of a classic group and what does not, and whom one waits for.

use verdict_core::wire::Request;

use super::{Seat, beats, commit, describe, joined, rally};
use crate::world::exams::desk::{answer, holds, same};
use crate::world::exams::{Desk, Graded, operator};

fn is(desk: &mut Desk<'_>, group: &str, right: (&str, usize)) -> Graded {
    let told = describe(desk, group)?;
    same("state and members", (told.group_state.as_str(), told.members.len()), right)
}

/// Sends a Join that waits, and lets so many ms pass.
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
    same("a group that nobody could join", describe(desk, &group)?.error_code, 69)?;
    // The first rebalance waits for 200 ms, and once more when somebody came meanwhile.
    let mut seats = vec![seat("one"), seat("two")];
    join(desk, &mut seats[0], 50)?;
    join(desk, &mut seats[1], 220)?;
    is(desk, &group, ("PreparingRebalance", 2))?;
    desk.rest(180)?;
    is(desk, &group, ("CompletingRebalance", 2))?;
    desk.code(8, commit(&group, &seats[0].member, 1), 27)?;
    let again = answer!(desk, 9, JoinGroup(seats[0].join()));
    same("a join whose answer was lost", (again.generation_id, again.members.len()), (1, 2))?;
    same("who leads", rally(desk, &mut seats, 1, "p")?, 0)?;
    same("a follower's join", answer!(desk, 9, JoinGroup(seats[1].join())).generation_id, 1)?;
    desk.code(9, Request::JoinGroup(Seat::new(&group, &["q"], "").join()), 23)?;
    beats(desk, &seats, 0)?;
    operator::sees_what_clients_do(desk)?;

    // Who has an id and does not come is waited for, until it leaves or its session is over.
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

    // The leader does not come: it is out, and its place is for who comes in time.
    let leader = seats.remove(0);
    seats.extend([seat("four"), seat("five")]);
    seats.iter_mut().rev().try_for_each(|seat| join(desk, seat, 20))?;
    desk.code(9, Request::JoinGroup(seat("six").join()), 81)?;
    desk.code(5, Request::SyncGroup(leader.sync(&[])), 27)?;
    rally(desk, &mut seats, 3, "p")?;
    desk.code(4, leader.beat(), 25)?;
    alone(desk)
}

/// A static member that is alone waits once, and comes back as often as it has to.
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
    // Below version 9 it is told that another one leads, so that it keeps the shares.
    holds("nobody is told to share out", told.members.is_empty())?;
    let other = Seat { protocols: Seat::new("", &["q", "p"], "").protocols, ..new };
    rally(desk, &mut [other], 2, "q").map(drop)
}
