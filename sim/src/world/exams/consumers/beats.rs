//! ConsumerGroupHeartbeat: validation, the contents of responses, and timeouts.

use kacrab_protocol::generated::ConsumerGroupHeartbeatRequestData as Beat;
use verdict_core::wire::Request;

use super::{REBALANCE_MS, Seat, Topic, count, settle, topics_of};
use crate::world::exams::classic::listed;
use crate::world::exams::desk::{request, same};
use crate::world::exams::say::{create, delete, text};
use crate::world::exams::settings::{GROUP, change};
use crate::world::exams::{Desk, Graded};

pub(crate) fn life(desk: &mut Desk<'_>) -> Graded {
    let (group, topics) = (desk.name("beats"), topics_of(desk, &[2])?);
    let mut seats = vec![Seat::new(&group, "m1", &[0])];
    malformed(desk, &seats[0].beat(&topics))?;
    let first = settle(desk, &mut seats, &topics)?;
    // A full request gets a full response.
    for said in 0..16 {
        let beat = seats[0].beat(&topics);
        let beat = Beat {
            rebalance_timeout_ms: if said & 1 > 0 { REBALANCE_MS } else { -1 },
            topic_partitions: beat.topic_partitions.clone().filter(|_| said & 2 > 0),
            subscribed_topic_names: (said & 4 > 0).then(|| vec![text(&topics[0].0)]),
            subscribed_topic_regex: (said & 8 > 0).then(|| text("")),
            ..beat
        };
        let told = request!(desk, 1, ConsumerGroupHeartbeat(beat));
        let right = (said, first, said & 3 == 3 && said > 3);
        same(
            "request field mask, member epoch and presence of an assignment in the response",
            (said, told.member_epoch, told.assignment.is_some()),
            right,
        )?;
    }
    put_off(desk, &mut seats, &topics)?;
    if desk.pick(2) == 1 {
        return holds_on(desk, &mut seats, &topics);
    }
    // The response with the new epoch is lost. The previous epoch is accepted only if the member
    // owns no partitions outside its assignment.
    let mut behind = seats[0].clone();
    seats[0].ask(desk, &topics)?;
    let silent = Beat { topic_partitions: None, ..behind.beat(&topics) };
    desk.code(1, Request::ConsumerGroupHeartbeat(silent), 110)?;
    Seat { has: [(0, [0, 1].into())].into(), ..behind.clone() }.refused(desk, &topics, 110)?;
    Seat { epoch: first - 1, ..behind.clone() }.refused(desk, &topics, 110)?;
    behind.ask(desk, &topics)?;
    same("member epoch after a retry with the previous epoch", behind.epoch, first + 1)
}

fn malformed(desk: &mut Desk<'_>, join: &Beat) -> Graded {
    let changes: [fn(&mut Beat); 10] = [
        |beat| beat.member_id = text(" "),
        |beat| beat.group_id = text(" "),
        |beat| beat.instance_id = Some(text(" ")),
        |beat| beat.rack_id = Some(text("")),
        |beat| beat.topic_partitions = None,
        |beat| beat.topic_partitions = Some(vec![Default::default()]),
        |beat| beat.subscribed_topic_names = None,
        |beat| beat.member_epoch = -2,
        |beat| beat.member_epoch = -3,
        |beat| beat.member_id = text(&"m".repeat(40_000)),
    ];
    for change in changes {
        let mut beat = join.clone();
        change(&mut beat);
        desk.code(1, Request::ConsumerGroupHeartbeat(beat), 42)?;
    }
    // In version 0 the coordinator generates the member id.
    for (member_epoch, right) in [(1, 42), (-1, 42), (0, 0)] {
        let (group_id, member_id) = (text(&desk.name("nameless")), text(""));
        let beat = Beat { group_id, member_id, member_epoch, ..join.clone() };
        desk.code(0, Request::ConsumerGroupHeartbeat(beat), right)?;
    }
    Ok(())
}

/// Checks that a new member does not trigger an assignment before the group's assignment interval
/// has elapsed.
fn put_off(desk: &mut Desk<'_>, seats: &mut Vec<Seat>, topics: &[Topic]) -> Graded {
    let group = seats[0].group.clone();
    let name = "consumer.assignment.interval.ms";
    same(
        "error code of setting the group's assignment interval",
        change(desk, GROUP, &group, name, Some("15000"))?,
        0,
    )?;
    seats.push(Seat::new(&group, "m2", &[0]));
    for (state, keeps) in [("Assigning", 2), ("Reconciling", 1)] {
        seats[1].ask(desk, topics)?;
        seats[0].ask(desk, topics)?;
        same(
            "partition counts of the two members",
            (count(&seats[0]), count(&seats[1])),
            (keeps, 0),
        )?;
        same("group state", listed(desk, &group, "", "")?.map(|it| it.1).as_deref(), Some(state))?;
        desk.set_clock(15_000);
    }
    Ok(())
}

/// Checks that a member that does not revoke its partitions within the rebalance timeout is fenced,
/// even though it sends heartbeats.
fn holds_on(desk: &mut Desk<'_>, seats: &mut [Seat], topics: &[Topic]) -> Graded {
    seats[0].has = [(0, [0, 1].into())].into();
    desk.may_reopen()?;
    for (ms, code, has) in [(REBALANCE_MS as u64 - 500, 0, 0), (600, 25, 2)] {
        desk.rest(ms)?;
        seats[0].refused(desk, topics, code)?;
        seats[1].ask(desk, topics)?;
        same("partition count of the other member", count(&seats[1]), has)?;
    }
    Ok(())
}

/// Checks that regexes are resolved when they are new or when topics change, at most every ten
/// seconds, and that each change of the matched topics bumps the epoch once.
pub(crate) fn patterns(desk: &mut Desk<'_>) -> Graded {
    let (group, mut topics) = (desk.name("matched"), topics_of(desk, &[2])?);
    let seat = |member, pattern| Seat { pattern: Some(pattern), ..Seat::new(&group, member, &[]) };
    let mut seats = vec![Seat::new(&group, "m0", &[0])];
    let mut epoch = settle(desk, &mut seats, &topics)?;
    let mut then = |desk: &mut Desk<'_>, seats: &mut [Seat], topics: &[Topic], (more, all)| {
        epoch += more;
        settle(desk, seats, topics)?;
        let told = (settle(desk, seats, topics)?, seats.iter().map(count).sum::<usize>());
        same("group epoch and number of assigned partitions", told, (epoch, all))
    };
    for member in ["m1", "m2"] {
        seats.push(seat(member, desk.name("topic-.*")));
        then(desk, &mut seats, &topics, (1, 2))?;
    }
    let name = desk.name("topic-later");
    topics.push((name.clone(), create(desk, &name, 1, &[])?, 1));
    then(desk, &mut seats, &topics, (0, 2))?;
    desk.set_clock(10_001);
    then(desk, &mut seats, &topics, (1, 3))?;
    seats.remove(2).leave(desk, -1)?;
    desk.set_clock(10_001);
    then(desk, &mut seats, &topics, (1, 3))?;
    seats.push(seat("m3", desk.name("topic-0")));
    then(desk, &mut seats, &topics, (1, 3))?;
    delete(desk, &name)?;
    then(desk, &mut seats, &topics, (1, 2))?;
    // The periodic refresh detects that the topic was deleted.
    desk.set_clock(600_001);
    then(desk, &mut seats, &topics, (1, 2))
}
