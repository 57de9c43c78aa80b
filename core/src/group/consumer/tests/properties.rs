//! Property test with random member actions, append failures and coordinator restarts. It checks
//! that no partition has two owners, that epochs never decrease, and that the log contains the
//! whole group.

use proptest::prelude::*;
use verdict_collections::ChunkMap;

use super::*;

#[derive(Clone, Debug)]
enum ConsumerModelStep {
    Join { member: usize, topics: Vec<&'static str>, range: bool },
    KeepAlive { member: usize },
    Acknowledge { member: usize },
    Leave { member: usize },
    Grow { topic: &'static str },
    Advance { ms: u64 },
    Persist,
    Fail { all_but: usize },
    Restart,
}

const MEMBERS: [&str; 4] = ["m0", "m1", "m2", "m3"];

fn step() -> impl Strategy<Value = ConsumerModelStep> {
    let topics = prop::sample::subsequence(vec!["a", "b", "c"], 0..3);
    prop_oneof![
        4 => (0_usize..4, topics, any::<bool>())
            .prop_map(|(member, topics, range)| ConsumerModelStep::Join { member, topics, range }),
        6 => (0_usize..4).prop_map(|member| ConsumerModelStep::KeepAlive { member }),
        6 => (0_usize..4).prop_map(|member| ConsumerModelStep::Acknowledge { member }),
        1 => (0_usize..4).prop_map(|member| ConsumerModelStep::Leave { member }),
        1 => prop::sample::select(vec!["a", "b", "c"]).prop_map(|topic| ConsumerModelStep::Grow { topic }),
        2 => (0_u64..20_000).prop_map(|ms| ConsumerModelStep::Advance { ms }),
        8 => Just(ConsumerModelStep::Persist),
        2 => (0_usize..3).prop_map(|all_but| ConsumerModelStep::Fail { all_but }),
        1 => Just(ConsumerModelStep::Restart),
    ]
}

/// A client's view of its member epoch and owned partitions, from its last response.
#[derive(Clone, Debug, Default)]
struct ConsumerModelClient {
    epoch: i32,
    owned: PartitionsByTopicId,
}

fn topic_partitions(has: &PartitionsByTopicId) -> impl Iterator<Item = (TopicId, i32)> {
    has.iter().flat_map(|(topic, all)| all.iter().map(|at| (*topic, *at)))
}

fn apply_response(
    clients: &mut [ConsumerModelClient; 4],
    member: usize,
    response: Result<ConsumerHeartbeatReply, GroupError>,
) {
    match response {
        Ok(heartbeat) if heartbeat.epoch < 0 => clients[member] = ConsumerModelClient::default(),
        Ok(heartbeat) => {
            clients[member].epoch = heartbeat.epoch;
            if let Some(assignment) = heartbeat.assignment {
                clients[member].owned = assignment;
            }
        }
        Err(GroupError::Log(_)) => {}
        // A fenced or unknown member gives up all its partitions.
        Err(_) => clients[member] = ConsumerModelClient::default(),
    }
}

proptest! {
    #[test]
    fn partition_never_has_two_owners(steps in prop::collection::vec(step(), 1..120)) {
        let mut world = ConsumerHarness::new();
        world.auto_persist = false;
        let mut clients: [ConsumerModelClient; 4] = Default::default();
        let mut open: Vec<(usize, RequestId)> = vec![];
        let mut epoch = 0;
        for step in steps {
            let is_busy = |member: &usize| open.iter().any(|(who, _)| who == member);
            match step {
                ConsumerModelStep::Join { member, topics, range } if !is_busy(&member) => {
                    clients[member] = ConsumerModelClient::default();
                    let assignor = range.then(|| Arc::from("range"));
                    let beat = ConsumerHeartbeat { assignor, ..join_request(MEMBERS[member], &topics) };
                    open.push((member, world.send_heartbeat(&beat)));
                }
                ConsumerModelStep::KeepAlive { member } if !is_busy(&member) && clients[member].epoch > 0 => {
                    let beat = heartbeat_request(MEMBERS[member], clients[member].epoch);
                    open.push((member, world.send_heartbeat(&beat)));
                }
                ConsumerModelStep::Acknowledge { member } if !is_busy(&member) && clients[member].epoch > 0 => {
                    let has = clients[member].owned.iter();
                    let owned = has.map(|(topic, all)| (*topic, all.iter().copied().collect()));
                    let beat = ConsumerHeartbeat {
                        owned: Some(owned.collect()),
                        ..heartbeat_request(MEMBERS[member], clients[member].epoch)
                    };
                    open.push((member, world.send_heartbeat(&beat)));
                }
                ConsumerModelStep::Leave { member } if !is_busy(&member) && clients[member].epoch > 0 => {
                    open.push((member, world.send_heartbeat(&heartbeat_request(MEMBERS[member], -1))));
                    clients[member] = ConsumerModelClient::default();
                }
                ConsumerModelStep::Grow { topic } => {
                    let partitions = world.topics.get(topic).copied().unwrap_or(0);
                    world.topic(topic, partitions + 1);
                }
                ConsumerModelStep::Advance { ms } => world.advance_ms(ms),
                ConsumerModelStep::Persist => {
                    world.persist();
                    world.run_effects();
                    world.check_recovery();
                }
                ConsumerModelStep::Fail { all_but } => world.fail_from(all_but),
                ConsumerModelStep::Restart => {
                    // Pending responses are lost. A client that the coordinator does not know
                    // starts over.
                    open.clear();
                    world.restart();
                }
                _ => {}
            }
            let mut still_open = vec![];
            for (member, to) in open {
                match world.take_response(to) {
                    Some(answer) => apply_response(&mut clients, member, answer),
                    None => still_open.push((member, to)),
                }
            }
            open = still_open;
            // Ignore removed members, whichever partitions they still claim.
            let persisted = ConsumerHarness::consumer_of(&world.reloaded());
            let mut with: ChunkMap<(TopicId, i32), usize> = ChunkMap::new();
            for (index, client) in clients.iter().enumerate() {
                let known = persisted.as_ref().and_then(|group| group.members.get(MEMBERS[index]));
                if known.is_none_or(|member| member.current.epoch < client.epoch) {
                    continue;
                }
                let is_current = known.is_some_and(|member| {
                    let holding = &member.current;
                    [holding.epoch, holding.previous_epoch].contains(&client.epoch)
                });
                for at in topic_partitions(&client.owned).filter(|_| is_current) {
                    let other = with.insert(at, index);
                    prop_assert!(other.is_none(), "{:?} is owned by both {:?} and {}", at, other, index);
                }
            }
            let now = persisted.map_or(0, |group| group.epoch);
            prop_assert!(now == 0 || now >= epoch, "the group epoch decreased");
            epoch = now.max(epoch);
        }
    }
}
