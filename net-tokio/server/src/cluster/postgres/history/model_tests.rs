//! Runs brokers against a model of PostgreSQL and of its administrator. `net-tokio/tests/postgres/tests.py`
//! confirms each behaviour of the model on real servers.
//!
//! The oracles know the requests in each server's log, whereas the brokers see only receipts. A broker
//! never relies on a server that lacks one of its acknowledged requests, never reports a loss that did
//! not happen, and in the end either works or has reported a loss.

use fastrand::Rng;

use super::*;

const DATABASE: i64 = 7;
const SLOTS: usize = 3;
const BROKERS: usize = 2;
/// The hosts 0 and 1 are a primary and its standby. This one is an unrelated server.
const UNRELATED: usize = 2;

/// The contents of a database.
#[derive(Clone, Default)]
struct Data {
    requests: Vec<i64>,
    receipts: Vec<Receipt>,
    has_loss: bool,
    last_loss_us: i64,
}

impl Data {
    fn has(&self, receipt: &Receipt) -> bool {
        self.receipts.iter().any(|it| it.counter == receipt.counter && it.number >= receipt.number)
    }

    fn knows_process_of(&self, receipt: &Receipt) -> bool {
        self.receipts.iter().any(|it| it.counter.abs_diff(receipt.counter) < SLOTS as u64)
    }

    fn has_all(&self, requests: &[i64]) -> bool {
        requests.iter().all(|it| self.requests.contains(it))
    }
}

#[derive(Clone)]
struct Server {
    data: Data,
    lineage: Lineage,
    started_at_us: i64,
    is_up: bool,
    is_writable: bool,
}

struct Request {
    id: i64,
    attempt: Attempt,
    /// The requests that the broker relied on when it sent this one.
    earlier: Vec<i64>,
    /// The response, and whether the server really had those requests.
    response: Option<(Commit, bool)>,
}

struct Broker {
    history: History,
    requests: [Option<Request>; SLOTS],
    /// Reports that are on their way to the broker, and the data on which they are based.
    survey: Option<(Vec<HostState>, Vec<Data>)>,
    acknowledged: Vec<i64>,
    /// The stored evidence, and the acknowledged requests at its time.
    stored: Option<(String, Vec<i64>)>,
}

struct World {
    rng: Rng,
    now_us: i64,
    /// Whether the administrator does things that can lose writes.
    is_lossy: bool,
    /// Whether connections survive a change of the server behind an address.
    has_pooler: bool,
    hides_system: bool,
    servers: [Server; 3],
    primary: usize,
    dumps: Vec<Data>,
    abandoned: Vec<Request>,
    brokers: Vec<Broker>,
    acknowledgements: usize,
    losses: usize,
    accepted_loss_us: i64,
}

fn broker_history(first_counter: i64) -> History {
    History { reports_losses: true, ..History::new("url", first_counter, SLOTS) }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = Rng::with_seed(seed);
        let servers = [0, 1, 2].map(|host| Server {
            data: Data::default(),
            lineage: Lineage { system: 1 + host / 2, timeline: 1 },
            started_at_us: host,
            is_up: host < 2,
            is_writable: host != 1,
        });
        let brokers = (0..BROKERS).map(|_| Broker {
            history: broker_history(rng.i64(..)),
            requests: Default::default(),
            survey: None,
            acknowledged: Vec::new(),
            stored: None,
        });
        Self {
            brokers: brokers.collect(),
            now_us: 10,
            is_lossy: rng.bool(),
            has_pooler: rng.bool(),
            hides_system: seed.is_multiple_of(4),
            rng,
            servers,
            primary: 0,
            dumps: Vec::new(),
            abandoned: Vec::new(),
            acknowledgements: 0,
            losses: 0,
            accepted_loss_us: 0,
        }
    }

    fn tick(&mut self) -> i64 {
        self.now_us += 1;
        self.now_us
    }

    fn ask_hosts(&mut self, broker: usize) {
        let receipts = self.brokers[broker].history.receipts();
        let hosts = self.servers.iter().enumerate().map(|(host, server)| {
            let Server { ref data, lineage, started_at_us, is_up, is_writable } = *server;
            if !is_up {
                return if self.rng.bool() && host == self.primary {
                    HostState::Refusing
                } else {
                    HostState::Unavailable
                };
            }
            HostState::Reported(ServerReport {
                is_writable,
                lineage: if self.hides_system && !self.is_lossy {
                    Lineage { system: 0, ..lineage }
                } else {
                    lineage
                },
                started_at_us,
                database: (host != UNRELATED).then_some(DATABASE),
                has_objects: host != UNRELATED,
                accepted_loss_us: if data.has_loss { 0 } else { data.last_loss_us },
                missing: receipts.iter().filter(|it| !data.has(it)).copied().collect(),
                foreign: receipts.iter().filter(|it| !data.knows_process_of(it)).copied().collect(),
            })
        });
        self.brokers[broker].survey =
            Some((hosts.collect(), self.servers.iter().map(|it| it.data.clone()).collect()));
    }

    /// Returns whether the start of the broker has failed.
    fn choose(&mut self, index: usize) -> bool {
        let now_us = self.tick();
        let broker = &mut self.brokers[index];
        let Some((hosts, data)) = broker.survey.take() else { return false };
        match broker.history.choose(&hosts) {
            Choice::Use(primary) => assert_ne!(primary.host, UNRELATED, "a second cluster"),
            Choice::ReportLoss { host, after_us } => {
                // An accepted loss is one again in a dump from before its acceptance.
                let is_unaccepted =
                    data[host].has_loss || data[host].last_loss_us < self.accepted_loss_us;
                assert!(
                    self.is_lossy
                        && host != UNRELATED
                        && (is_unaccepted || !data[host].has_all(&broker.acknowledged)),
                    "a false report of a loss on host {host} of {hosts:?} by {:?}",
                    broker.history
                );
                self.servers[host].data.has_loss = true;
                self.servers[host].data.last_loss_us = now_us.max(after_us + 1);
                self.losses += 1;
                self.restart(index);
            }
            Choice::Incomplete(host) => {
                assert!(
                    self.is_lossy && host != UNRELATED,
                    "a start fails without cause: {:?}",
                    broker.history
                );
                self.restart(index);
                return true;
            }
            _ => {}
        }
        false
    }

    fn store(&mut self, index: usize) {
        let broker = &mut self.brokers[index];
        if let Some(evidence) = broker.history.evidence() {
            assert!(evidence.receipts.len() <= SLOTS, "the evidence grows");
            broker.stored = Some((evidence.encode(), broker.acknowledged.clone()));
        }
    }

    /// The new process knows what its predecessor has stored, or, through a main bucket, what all have.
    fn restart(&mut self, index: usize) {
        let mut history = broker_history(self.rng.i64(..));
        let mut acknowledged = Vec::new();
        let sources =
            if self.rng.bool() { &self.brokers[..] } else { &self.brokers[index..=index] };
        for (text, requests) in sources.iter().filter_map(|it| it.stored.as_ref()) {
            history.inherit(Evidence::decode(text.as_bytes()).unwrap());
            acknowledged.extend(requests);
        }
        acknowledged.sort_unstable();
        acknowledged.dedup();
        let broker = &mut self.brokers[index];
        self.abandoned.extend(broker.requests.iter_mut().filter_map(Option::take));
        broker.history = history;
        broker.acknowledged = acknowledged;
        broker.survey = None;
    }

    fn execute(&mut self, request: &Request, is_cancelled: bool) -> Option<(Commit, bool)> {
        let at_us = self.tick();
        let Attempt { primary, receipt, previous, ref required, .. } = request.attempt;
        let server = &mut self.servers[primary.host];
        if !server.is_up
            || !server.is_writable
            || (server.started_at_us != primary.started_at_us && !self.has_pooler)
        {
            return None;
        }
        // The connection rejects the response of another backend, unless that has the same process id.
        let is_accepted = server.started_at_us == primary.started_at_us || self.is_lossy;
        let data = &mut server.data;
        let has_required = required.iter().all(|it| data.has(it));
        if has_required && !data.has_loss {
            data.receipts.retain(|it| {
                it.counter != receipt.counter || !(previous..receipt.number).contains(&it.number)
            });
            data.receipts.push(receipt);
            data.requests.push(request.id);
        }
        let loss = data.has_loss.then(String::new);
        let had_earlier = data.has_all(&request.earlier);
        // A failover manager lets a promoted server commit until its standby has been rebuilt.
        let is_alone = primary.host == self.primary && self.servers[1 - primary.host].is_writable;
        let is_asynchronous = is_alone || (self.is_lossy && self.rng.bool());
        let is_confirmed = is_asynchronous || (!is_cancelled && self.replicate(primary.host));
        let warning = (!is_confirmed).then(String::new);
        is_accepted.then_some((
            Commit { database: DATABASE, at_us, has_required, loss, warning },
            had_earlier,
        ))
    }

    fn replicate(&mut self, from: usize) -> bool {
        let [primary, standby] = self.servers.get_disjoint_mut([from, 1 - from]).unwrap();
        let follows = standby.is_up && !standby.is_writable;
        if follows {
            standby.data = primary.data.clone();
        }
        follows
    }

    /// Sends, executes or completes the request of a slot.
    fn advance(&mut self, index: usize, slot: usize, is_cancelled: bool) {
        let id = self.tick();
        let broker = &mut self.brokers[index];
        let Some(mut request) = broker.requests[slot].take() else {
            let attempt = broker.history.primary().map(|it| broker.history.begin(it, slot));
            broker.requests[slot] = attempt.map(|attempt| Request {
                id,
                attempt,
                earlier: broker.acknowledged.clone(),
                response: None,
            });
            return;
        };
        let Some((commit, had_earlier)) = request.response else {
            request.response = self.execute(&request, is_cancelled);
            self.brokers[index].requests[slot] = request.response.is_some().then_some(request);
            return;
        };
        match broker.history.acknowledge(&request.attempt, commit) {
            Ok(()) => {
                assert!(had_earlier, "a loss was not noticed");
                broker.acknowledged.push(request.id);
                self.acknowledgements += 1;
            }
            Err(Rejection::DataLost(_)) => self.restart(index),
            Err(_) => {}
        }
    }

    fn rebuild_standby(&mut self) {
        self.servers[1 - self.primary] = Server {
            is_up: true,
            is_writable: false,
            started_at_us: self.tick(),
            ..self.servers[self.primary].clone()
        };
    }

    /// Follows the manual: stops the brokers, and deletes the report.
    fn accept_loss(&mut self) {
        let data = &mut self.servers[self.primary].data;
        if !core::mem::take(&mut data.has_loss) {
            return;
        }
        self.accepted_loss_us = self.accepted_loss_us.max(data.last_loss_us);
        for (text, requests) in self.brokers.iter_mut().filter_map(|it| it.stored.as_mut()) {
            if Evidence::decode(text.as_bytes()).unwrap().at_us < data.last_loss_us {
                requests.clear();
            }
        }
        self.rebuild_standby();
        for broker in 0..BROKERS {
            self.restart(broker);
        }
        self.settle();
    }

    fn administer(&mut self) {
        let now_us = self.tick();
        let primary = self.primary;
        match self.rng.u8(..12) {
            0 => self.servers[self.rng.usize(..3)].is_up = false,
            1..=3 => {
                let server = &mut self.servers[self.rng.usize(..3)];
                server.is_up = true;
                server.started_at_us = now_us;
            }
            // The former primary may keep running.
            4 | 5 if !self.servers[1 - primary].is_writable => {
                self.primary = 1 - primary;
                self.servers[self.primary].is_writable = true;
                self.servers[self.primary].lineage.timeline += 1;
            }
            4..=6 => self.rebuild_standby(),
            // An upgrade or a move, which loses writes if it follows a restore.
            7 => {
                self.servers[primary].lineage = Lineage { system: now_us, timeline: 1 };
                self.servers[primary].started_at_us = now_us;
                self.rebuild_standby();
            }
            8 | 9 => self.dumps.push(self.servers[primary].data.clone()),
            10 if self.is_lossy && !self.dumps.is_empty() => {
                self.servers[primary].data = self.rng.choice(&self.dumps).unwrap().clone();
            }
            _ => self.accept_loss(),
        }
    }

    fn step(&mut self) {
        let broker = self.rng.usize(..BROKERS);
        let slot = self.rng.usize(..SLOTS);
        match self.rng.u8(..100) {
            0..8 => self.administer(),
            8..16 => self.ask_hosts(broker),
            16..28 => _ = self.choose(broker),
            28..34 => self.store(broker),
            34 => self.restart(broker),
            35..39 => self.abandoned.extend(self.brokers[broker].requests[slot].take()),
            39..43 => {
                if let Some(request) = self.abandoned.pop().filter(|it| it.response.is_none()) {
                    self.execute(&request, true);
                }
            }
            other => self.advance(broker, slot, other < 50),
        }
    }

    /// Repairs the servers, and checks that each broker then works or exits.
    fn settle(&mut self) {
        self.servers[self.primary].is_up = true;
        self.rebuild_standby();
        for broker in 0..BROKERS {
            let before = self.acknowledgements;
            self.brokers[broker].requests = Default::default();
            self.ask_hosts(broker);
            let has_refused = self.choose(broker);
            (0..3).for_each(|_| self.advance(broker, 0, false));
            self.store(broker);
            assert!(
                self.acknowledgements > before
                    || has_refused
                    || self.servers[self.primary].data.has_loss,
                "a broker waits forever"
            );
        }
    }
}

#[test]
fn acknowledged_request_is_present_or_reported_as_lost() {
    let first =
        std::env::var_os("PROPTEST_RNG_SEED").map_or(0, |it| it.to_str().unwrap().parse().unwrap());
    let mut losses = 0;
    for seed in first..first + 3_000 {
        let result = std::panic::catch_unwind(|| {
            let mut world = World::new(seed);
            world.settle();
            (0..500).for_each(|_| world.step());
            world.settle();
            world.losses
        });
        losses += result.unwrap_or_else(|_| panic!("repeat this with PROPTEST_RNG_SEED={seed}"));
    }
    assert!(losses > 500, "only {losses} losses");
}

fn server(system: i64, is_writable: bool, has_objects: bool) -> HostState {
    let lineage = Lineage { system, timeline: 1 };
    HostState::Reported(ServerReport {
        is_writable,
        lineage,
        started_at_us: system,
        has_objects,
        ..Default::default()
    })
}

#[test]
fn new_process_does_not_use_an_empty_server_beside_the_standby_of_a_cluster() {
    let hosts = [server(1, false, true), server(2, true, false)];
    assert_eq!(History::new("url", 0, 1).choose(&hosts), Choice::OtherDatabase(1));
}

#[test]
fn new_process_does_not_choose_between_two_unrelated_primaries() {
    for has_objects in [false, true] {
        let hosts = [server(1, true, has_objects), server(2, true, has_objects)];
        assert_eq!(History::new("url", 0, 1).choose(&hosts), Choice::Ambiguous([0, 1]));
    }
}

/// Returns the choice of a process that has the evidence of another, which the server lacks.
fn choice_without_receipt(mut history: History, is_foreign: bool) -> Choice {
    let receipts = vec![Receipt { counter: 1_000, number: 5 }];
    let report = ServerReport {
        is_writable: true,
        database: Some(DATABASE),
        has_objects: true,
        missing: receipts.clone(),
        foreign: if is_foreign { receipts.clone() } else { Vec::new() },
        ..Default::default()
    };
    history.inherit(Evidence {
        database: DATABASE,
        url: 0,
        at_us: 9,
        lineage: Lineage::default(),
        receipts,
    });
    history.choose(&[HostState::Reported(report)])
}

#[test]
fn restarted_broker_records_the_loss_of_its_predecessor() {
    let choice = choice_without_receipt(broker_history(0), false);
    assert_eq!(choice, Choice::ReportLoss { host: 0, after_us: 9 });
}

#[test]
fn broker_with_evidence_from_another_copy_records_no_loss() {
    assert_eq!(choice_without_receipt(broker_history(0), true), Choice::Incomplete(0));
}

#[test]
fn tool_records_no_loss() {
    assert_eq!(choice_without_receipt(History::new("url", 0, SLOTS), false), Choice::Incomplete(0));
}
