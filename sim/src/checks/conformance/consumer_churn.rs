//! Members of a consumer group join, leave and change their subscriptions at random, sometimes
//! while writes fail.

use super::consumer_group::{
    ConsumerMember, TestTopic, TopicAssignment, check_balanced, check_complete, check_description,
    create_topics, partition_count, stabilize,
};
use super::harness::{check_eq, check_that};
use super::request_helpers::text;
use super::{BrokerHarness, CheckResult, metrics};
use crate::faults::choices::one_of;

/// The subscriptions to choose from.
const SUBSCRIPTIONS: [&[usize]; 5] = [&[0, 1], &[0, 1], &[0, 1], &[0], &[1]];

/// Checks that each change bumps the epoch once and results in a balanced assignment.
pub(crate) fn random_changes(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = harness.name("churn");
    let sizes = [1 + harness.pick(5) as i32, 1 + harness.pick(3) as i32];
    let topics = create_topics(harness, &sizes)?;
    let mut clients = vec![ConsumerMember::new(&group, "first", &[0, 1])];
    let mut epoch = stabilize(harness, &mut clients, &topics)?;
    for step in 0..7 {
        let before = clients.clone();
        let changed =
            harness.with_write_fault(|harness| change(harness, &mut clients, &topics, step))?;
        let assignor = preferred_assignor(&clients);
        epoch += i32::from(changed || assignor != preferred_assignor(&before));
        check_eq("group epoch after a change", stabilize(harness, &mut clients, &topics)?, epoch)?;
        if assignor == "range" {
            check_balanced(&clients, &topics, assignor)?;
        } else {
            check_uniform(&before, &clients, &topics)?;
        }
        check_description(harness, &clients, &topics, epoch, assignor)?;
    }
    metrics::check_metrics(harness)
}

/// Returns the assignor that most members prefer.
fn preferred_assignor(clients: &[ConsumerMember]) -> &'static str {
    let votes = |name| clients.iter().filter(|client| client.assignor == Some(name)).count();
    if votes("range") > votes("uniform") { "range" } else { "uniform" }
}

/// Makes one random change. Returns whether the membership or a subscription changed.
fn change(
    harness: &mut BrokerHarness<'_>,
    clients: &mut Vec<ConsumerMember>,
    topics: &[TestTopic],
    step: u32,
) -> CheckResult<bool> {
    let at = harness.pick(clients.len() as u32) as usize;
    let subscription = SUBSCRIPTIONS[harness.pick(5) as usize];
    let mut heartbeat = clients[at].heartbeat_request(topics);
    let mut changed = false;
    one_of! { |sum| harness.pick(sum);
        weight 3 if clients.len() < 3 => {
            let mut client = ConsumerMember::new(
                &clients[0].group,
                &format!("{}-{step}", harness.pick(9)),
                subscription,
            );
            client.heartbeat(harness, topics)?;
            clients.push(client);
            return Ok(true);
        },
        weight 1 => {
            clients[at].assignor = Some(["uniform", "range"][harness.pick(2) as usize]);
            heartbeat.server_assignor = clients[at].assignor.map(text);
        },
        weight 2 => {
            changed =
                core::mem::replace(&mut clients[at].topics, subscription.to_vec()) != subscription;
            heartbeat.subscribed_topic_names =
                Some(subscription.iter().map(|at| text(&topics[*at].name)).collect());
        },
        else => return clients.remove(at).leave(harness, -1).map(|()| true),
    }
    clients[at].send_heartbeat(harness, topics, heartbeat).map(|_| changed)
}

/// Checks that no partition could move to a member that has at least two fewer. If all
/// subscriptions are equal, also checks that no member both loses and gains partitions.
fn check_uniform(
    before: &[ConsumerMember],
    clients: &[ConsumerMember],
    topics: &[TestTopic],
) -> CheckResult {
    check_complete(clients, topics)?;
    let is_within = |part: &TopicAssignment, whole: &TopicAssignment| {
        part.iter().all(|(at, some)| whole.get(at).is_some_and(|all| some.is_subset(all)))
    };
    let is_alike = before.iter().chain(clients).all(|client| client.topics == clients[0].topics);
    for client in clients {
        let could_take =
            |other: &&ConsumerMember| other.topics.iter().any(|at| client.owned.contains_key(at));
        let mut others = clients.iter().filter(could_take);
        check_that(
            "assignment must be balanced",
            others.all(|other| partition_count(client) <= partition_count(other) + 1),
        )?;
        if let Some(was) = before.iter().find(|was| is_alike && was.member == client.member) {
            let stays =
                is_within(&was.owned, &client.owned) || is_within(&client.owned, &was.owned);
            check_that("a member must not both lose and gain partitions", stays)?;
        }
    }
    Ok(())
}
