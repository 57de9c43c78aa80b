//! Property tests with random members, failures and crashes. They check that generations never
//! decrease, that each generation has one leader, and that every request gets a response.

use proptest::prelude::*;
use verdict_collections::ChunkMap;

use super::*;

#[derive(Clone, Debug)]
enum ClassicModelStep {
    Join { index: usize, changed: bool },
    Restart { index: usize },
    Sync { index: usize },
    Heartbeat { index: usize },
    Leave { index: usize },
    Advance { ms: u64 },
    Persist,
    Fail,
    Crash,
}

fn step() -> impl Strategy<Value = ClassicModelStep> {
    let index = 0..4_usize;
    prop_oneof![
        6 => (index.clone(), any::<bool>()).prop_map(|(index, changed)| ClassicModelStep::Join { index, changed }),
        1 => index.clone().prop_map(|index| ClassicModelStep::Restart { index }),
        6 => index.clone().prop_map(|index| ClassicModelStep::Sync { index }),
        4 => index.clone().prop_map(|index| ClassicModelStep::Heartbeat { index }),
        2 => index.prop_map(|index| ClassicModelStep::Leave { index }),
        5 => (0..20_000_u64).prop_map(|ms| ClassicModelStep::Advance { ms }),
        6 => Just(ClassicModelStep::Persist),
        1 => Just(ClassicModelStep::Fail),
        1 => Just(ClassicModelStep::Crash),
    ]
}

/// Four clients, the last two static, each with the last generation that it saw.
struct ClassicClients {
    harness: ClassicHarness,
    clients: Vec<(TestMember, i32)>,
    pending: Vec<(RequestId, usize)>,
    /// The leader of each generation since the last crash, and the latest generation in a response.
    leaders: ChunkMap<i32, MemberId>,
    newest: i32,
}

impl ClassicClients {
    fn new() -> Self {
        let dynamic = (member(""), -1);
        let statics = [(static_member("", "i"), -1), (static_member("", "j"), -1)];
        let clients = [dynamic.clone(), dynamic].into_iter().chain(statics).collect();
        let mut harness = ClassicHarness::new();
        harness.auto_persist = false;
        Self { harness, clients, pending: vec![], leaders: ChunkMap::new(), newest: 0 }
    }

    fn run(&mut self, step: &ClassicModelStep) {
        match *step {
            ClassicModelStep::Join { index, changed } => {
                let protocols: &[_] =
                    if changed { &[("range", "x")] } else { &[("range", "m"), ("sticky", "m")] };
                let to =
                    self.harness.join(&TestMember { protocols, ..self.clients[index].0.clone() });
                self.pending.push((to, index));
            }
            ClassicModelStep::Restart { index } => self.clients[index].0.member = Arc::from(""),
            ClassicModelStep::Sync { index } => {
                let (client, generation) = self.clients[index].clone();
                let to = self.harness.sync(&client, generation, &[]);
                self.pending.push((to, index));
            }
            ClassicModelStep::Heartbeat { index } => {
                let (client, generation) = self.clients[index].clone();
                let _ = self.harness.heartbeat(&client, generation);
            }
            ClassicModelStep::Leave { index } => {
                let to = self.harness.leave(&self.clients[index].0.clone());
                self.pending.push((to, index));
            }
            ClassicModelStep::Advance { ms } => self.harness.advance_ms(ms),
            ClassicModelStep::Persist if !self.harness.in_flight.is_empty() => {
                self.harness.persist();
                self.harness.run_effects();
            }
            ClassicModelStep::Fail if !self.harness.in_flight.is_empty() => self.harness.fail(),
            ClassicModelStep::Persist | ClassicModelStep::Fail => {}
            ClassicModelStep::Crash => {
                self.harness = self.harness.clone().crash();
                self.harness.auto_persist = false;
                self.pending.clear();
                self.leaders.clear();
                self.newest = 0;
            }
        }
        self.process_responses();
    }

    fn process_responses(&mut self) {
        let pending = core::mem::take(&mut self.pending);
        for (to, index) in pending {
            match self.harness.responses.remove(&to) {
                None => self.pending.push((to, index)),
                Some(GroupReply::Join(reply)) => self.joined(index, *reply),
                Some(_) => {}
            }
        }
    }

    fn joined(&mut self, index: usize, reply: JoinReply) {
        match reply.result {
            Ok(()) => {
                assert!(reply.generation >= self.newest, "the generation must not decrease");
                self.newest = reply.generation;
                self.clients[index].0.member = reply.member.clone();
                self.clients[index].1 = reply.generation;
                // A static leader that rejoins under a new id still leads the same generation.
                if !reply.members.is_empty() && self.clients[index].0.instance.is_none() {
                    let leader =
                        self.leaders.entry(reply.generation).or_insert(reply.leader.clone());
                    assert_eq!(*leader, reply.member, "a generation must have only one leader");
                }
            }
            Err(GroupError::MemberIdRequired) => self.clients[index].0.member = reply.member,
            Err(GroupError::UnknownMember | GroupError::FencedInstance) => {
                self.clients[index].0.member = Arc::from("");
            }
            Err(_) => {}
        }
    }
}

proptest! {
    #[test]
    fn every_request_gets_a_response(steps in proptest::collection::vec(step(), 1..120)) {
        let mut clients = ClassicClients::new();
        for step in &steps {
            clients.run(step);
        }
        // Without further failures, every pending request must complete as time passes.
        clients.harness.auto_persist = true;
        clients.harness.run_effects();
        for _ in 0..8 {
            while !clients.harness.in_flight.is_empty() {
                clients.harness.persist();
                clients.harness.run_effects();
            }
            clients.harness.advance_ms(400_000);
        }
        clients.process_responses();
        prop_assert!(clients.pending.is_empty(), "requests without a response: {:?}", clients.pending);
        prop_assert_eq!(clients.harness.groups.next_timeout(), None);
    }

    #[test]
    fn restarted_coordinator_accepts_new_members(
        steps in proptest::collection::vec(step(), 1..60),
    ) {
        let mut clients = ClassicClients::new();
        for step in &steps {
            clients.run(step);
        }
        let mut world = clients.harness.crash();
        world.auto_persist = true;
        world.advance_ms(100_000);
        let (who, join) = world.join_new(&member(""));
        world.advance_ms(100_000);
        let reply = world.joined(join);
        prop_assert_eq!(reply.leader, who.member);
    }
}
