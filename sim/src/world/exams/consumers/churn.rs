//! Members of a consumer group join, leave and change their subscriptions at random, sometimes
//! while writes fail.

use super::{Seat, Share, Topic, count, is_described, is_fair, is_whole, settle, topics_of};
use crate::world::exams::desk::{holds, same};
use crate::world::exams::say::text;
use crate::world::exams::{Desk, Graded, operator};

/// The subscriptions to choose from.
const WISHES: [&[usize]; 5] = [&[0, 1], &[0, 1], &[0, 1], &[0], &[1]];

/// Checks that each change bumps the epoch once and results in a balanced assignment.
pub(crate) fn life(desk: &mut Desk<'_>) -> Graded {
    let group = desk.name("churn");
    let sizes = [1 + desk.pick(5) as i32, 1 + desk.pick(3) as i32];
    let topics = topics_of(desk, &sizes)?;
    let mut seats = vec![Seat::new(&group, "first", &[0, 1])];
    let mut epoch = settle(desk, &mut seats, &topics)?;
    for step in 0..7 {
        let before = seats.clone();
        let is_news = desk.may_fail_a_write(|desk| change(desk, &mut seats, &topics, step))?;
        let assignor = chosen(&seats);
        epoch += i32::from(is_news || assignor != chosen(&before));
        same("group epoch after a change", settle(desk, &mut seats, &topics)?, epoch)?;
        if assignor == "range" {
            is_fair(&seats, &topics, assignor)?;
        } else {
            is_even(&before, &seats, &topics)?;
        }
        is_described(desk, &seats, &topics, ("Stable", epoch, assignor))?;
    }
    operator::sees_what_clients_do(desk)
}

/// Returns the assignor that most members prefer.
fn chosen(seats: &[Seat]) -> &'static str {
    let votes = |name| seats.iter().filter(|seat| seat.assignor == Some(name)).count();
    if votes("range") > votes("uniform") { "range" } else { "uniform" }
}

/// Makes one random change. Returns whether the membership or a subscription changed.
fn change(desk: &mut Desk<'_>, seats: &mut Vec<Seat>, topics: &[Topic], step: u32) -> Graded<bool> {
    let (at, wish) = (desk.pick(seats.len() as u32) as usize, WISHES[desk.pick(5) as usize]);
    let mut beat = seats[at].beat(topics);
    let mut is_news = false;
    match desk.pick(6) {
        0..3 if seats.len() < 3 => {
            let mut seat = Seat::new(&seats[0].group, &format!("{}-{step}", desk.pick(9)), wish);
            seat.ask(desk, topics)?;
            seats.push(seat);
            return Ok(true);
        }
        0..3 => return seats.remove(at).leave(desk, -1).map(|()| true),
        3 => {
            seats[at].assignor = Some(["uniform", "range"][desk.pick(2) as usize]);
            beat.server_assignor = seats[at].assignor.map(text);
        }
        _ => {
            is_news = core::mem::replace(&mut seats[at].topics, wish.to_vec()) != wish;
            beat.subscribed_topic_names =
                Some(wish.iter().map(|at| text(&topics[*at].0)).collect());
        }
    }
    seats[at].tell(desk, topics, beat).map(|_| is_news)
}

/// Checks that no partition could move to a member that has at least two fewer. If all
/// subscriptions are equal, also checks that no member both loses and gains partitions.
fn is_even(before: &[Seat], seats: &[Seat], topics: &[Topic]) -> Graded {
    is_whole(seats, topics)?;
    let is_within = |part: &Share, whole: &Share| {
        part.iter().all(|(at, some)| whole.get(at).is_some_and(|all| some.is_subset(all)))
    };
    let is_alike = before.iter().chain(seats).all(|seat| seat.topics == seats[0].topics);
    for seat in seats {
        let could_take = |other: &&Seat| other.topics.iter().any(|at| seat.has.contains_key(at));
        let mut others = seats.iter().filter(could_take);
        holds("assignment must be balanced", others.all(|other| count(seat) <= count(other) + 1))?;
        if let Some(was) = before.iter().find(|was| is_alike && was.member == seat.member) {
            let stays = is_within(&was.has, &seat.has) || is_within(&seat.has, &was.has);
            holds("a member must not both lose and gain partitions", stays)?;
        }
    }
    Ok(())
}
