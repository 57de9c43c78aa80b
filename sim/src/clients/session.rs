//! A client's connections and outstanding requests. Requests are pipelined in order and retried
//! until a deadline, on a new connection if the old one has closed.

use std::collections::{BTreeMap, VecDeque};

use verdict_core::io::ConnId;
use verdict_core::wire::Request;

use crate::history::ClientId;
use crate::world::Env;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Ready,
    InFlight { conn: ConnId, corr: u32, since_us: u64 },
    Failed,
}

/// A request and its retry state.
#[derive(Clone, Debug)]
pub(super) struct Call<K> {
    pub(super) kind: K,
    version: i16,
    request: Request,
    state: State,
    pub(super) asked_us: u64,
    deadline_us: u64,
    /// Whether an earlier attempt failed.
    again: bool,
    /// Whether the request may have been applied, or may still be, because an attempt got no
    /// response or was duplicated.
    pub(super) unsure: bool,
}

/// A client's timeouts and retry backoff, in microseconds.
#[derive(Clone, Copy, Debug)]
pub(super) struct Patience {
    pub(super) request_us: u64,
    pub(super) delivery_us: u64,
    pub(super) backoff_us: u64,
}

impl Default for Patience {
    fn default() -> Self {
        Self { request_us: 1_000_000, delivery_us: 12_000_000, backoff_us: 30_000 }
    }
}

/// A client's queue of calls and its connections.
#[derive(Clone, Debug)]
pub(super) struct Session<K> {
    client: ClientId,
    /// The open connections, by broker.
    conns: BTreeMap<usize, ConnId>,
    calls: VecDeque<Call<K>>,
    most_in_flight: usize,
    next_corr: u32,
    backoff_until_us: u64,
    /// The number of consecutive failures.
    failures: u32,
    patience: Patience,
    /// Whether all requests may still arrive after their connection has closed, as TCP allows.
    /// Otherwise only those that the protocol protects against late delivery may.
    late: bool,
}

impl<K> Session<K> {
    pub(super) fn new(client: ClientId, most_in_flight: usize) -> Self {
        Self {
            client,
            conns: BTreeMap::new(),
            calls: VecDeque::new(),
            most_in_flight,
            next_corr: 0,
            backoff_until_us: 0,
            failures: 0,
            patience: Patience::default(),
            late: false,
        }
    }

    /// Lets all requests arrive after their connection has closed, including those that Kafka's
    /// protocol does not protect against late delivery.
    pub(super) fn with_late_arrivals(mut self) -> Self {
        self.late = true;
        self
    }

    /// Sets the request timeout, in microseconds.
    pub(super) fn with_request_timeout(mut self, us: u64) -> Self {
        self.wait_for(us);
        self
    }

    /// Sets the retry backoff, in microseconds.
    pub(super) fn with_back_off(mut self, us: u64) -> Self {
        self.patience.backoff_us = us;
        self
    }

    /// Changes the request timeout, in microseconds.
    pub(super) fn wait_for(&mut self, us: u64) {
        self.patience.request_us = us;
    }

    pub(super) fn is_idle(&self) -> bool {
        self.calls.is_empty()
    }

    /// Returns the earliest time at which the next request can be sent.
    pub(super) const fn sends_from_us(&self) -> u64 {
        self.backoff_until_us
    }

    pub(super) fn calls(&self) -> impl Iterator<Item = &Call<K>> {
        self.calls.iter()
    }

    /// Queues a request and sends it as soon as possible.
    pub(super) fn call(&mut self, env: &mut Env, kind: K, version: i16, request: Request) {
        self.call_within(env, kind, (version, request), self.patience.delivery_us);
    }

    /// Like [`Self::call`], but with the given delivery timeout in microseconds.
    pub(super) fn call_within(
        &mut self,
        env: &mut Env,
        kind: K,
        (version, request): (i16, Request),
        delivery_us: u64,
    ) {
        self.calls.push_back(Call {
            kind,
            version,
            request,
            state: State::Ready,
            asked_us: env.now_us,
            deadline_us: env.now_us + delivery_us,
            again: false,
            unsure: false,
        });
        self.pump(env);
    }

    /// Removes the call that a response belongs to, and returns it with its index in the queue.
    pub(super) fn take(&mut self, conn: ConnId, corr: u32) -> Option<(usize, Call<K>)> {
        let place = self.calls.iter().position(|call| {
            matches!(call.state, State::InFlight { conn: over, corr: known, .. }
                if over == conn && known == corr)
        })?;
        self.calls.remove(place).map(|call| (place, call))
    }

    /// Reinserts a call at its index, to be retried after the backoff.
    pub(super) fn retry(&mut self, env: &mut Env, place: usize, mut call: Call<K>) {
        // The leader may have changed.
        self.doubt(env, &call);
        call.state = State::Failed;
        call.again = true;
        self.calls.insert(place.min(self.calls.len()), call);
        self.back_off(env);
    }

    /// Invalidates the cached leader or coordinator of a call, so that the next attempt looks it up
    /// again.
    pub(super) fn doubt(&self, env: &mut Env, call: &Call<K>) {
        env.doubt_route(self.client, &call.request);
    }

    /// Handles a closed connection by marking its in-flight calls for retry.
    pub(super) fn cut(&mut self, env: &mut Env, conn: ConnId) {
        let Some(broker) = self.conns.iter().find(|(_, of)| **of == conn).map(|(at, _)| *at) else {
            return;
        };
        self.conns.remove(&broker);
        env.forget_routes(self.client, broker);
        if !self.late {
            env.reset(conn);
        }
        for call in &mut self.calls {
            if matches!(call.state, State::InFlight { conn: over, .. } if over == conn) {
                call.state = State::Failed;
                call.again = true;
                call.unsure = true;
            }
        }
        self.back_off(env);
    }

    /// Closes all connections, and removes and returns all calls.
    pub(super) fn abandon(&mut self, env: &mut Env) -> Vec<Call<K>> {
        for conn in core::mem::take(&mut self.conns).into_values() {
            env.close(conn);
            if !self.late {
                env.reset(conn);
            }
        }
        let mut calls = core::mem::take(&mut self.calls);
        for call in &mut calls {
            call.unsure |= matches!(call.state, State::InFlight { .. });
        }
        calls.into()
    }

    /// Handles request timeouts and the end of a backoff. Returns a call whose deadline has passed,
    /// if there is one.
    pub(super) fn wake(&mut self, env: &mut Env) -> Option<Call<K>> {
        let late = env.now_us.saturating_sub(self.patience.request_us);
        let timed_out = |call: &Call<K>| match call.state {
            State::InFlight { conn, since_us, .. } if since_us <= late => Some(conn),
            _ => None,
        };
        while let Some(conn) = self.calls.iter().find_map(timed_out) {
            env.close(conn);
            self.cut(env, conn);
        }
        let due = self.calls.iter().position(|call| {
            // A single-attempt call must not expire while it is still waiting for the leader
            // lookup.
            let tried = call.again || call.deadline_us > call.asked_us;
            let over = call.deadline_us <= env.now_us && tried;
            over && !matches!(call.state, State::InFlight { .. })
        });
        if let Some(place) = due {
            // Wake up again to process the remaining calls.
            env.wake(self.client, env.now_us + 1);
            return self.calls.remove(place);
        }
        self.pump(env);
        None
    }

    fn back_off(&mut self, env: &mut Env) {
        self.backoff_until_us =
            env.now_us + env.more_and_more(self.patience.backoff_us, self.failures);
        self.failures += 1;
        env.wake(self.client, self.backoff_until_us);
    }

    /// Sends all calls that are ready.
    ///
    /// After a failure, nothing is sent until no request is in flight. The failed calls are then
    /// resent in their original order, and new calls wait until they complete. A broker remembers
    /// only the last five batches of a producer, so it might not recognize a retry that more
    /// batches have followed.
    fn pump(&mut self, env: &mut Env) {
        if env.now_us < self.backoff_until_us {
            return;
        }
        let mut in_flight =
            self.calls.iter().filter(|call| matches!(call.state, State::InFlight { .. })).count();
        if self.calls.iter().any(|call| call.state == State::Failed) {
            if in_flight > 0 {
                return;
            }
            for call in self.calls.iter_mut().filter(|call| call.state == State::Failed) {
                call.state = State::Ready;
            }
        }
        let repeats = self.calls.iter().any(|call| call.again);
        for call in self.calls.iter_mut().filter(|call| call.state == State::Ready) {
            if repeats && !call.again {
                break;
            }
            if in_flight >= self.most_in_flight {
                break;
            }
            // Later calls wait too, to preserve the order.
            let Some(broker) = env.route(self.client, &call.request) else { break };
            if !call.again {
                self.failures = 0;
            }
            let conn =
                *self.conns.entry(broker).or_insert_with(|| env.connect(self.client, broker));
            let corr = self.next_corr;
            self.next_corr += 1;
            call.state = State::InFlight { conn, corr, since_us: env.now_us };
            // A duplicate may be applied even if the original was rejected.
            call.unsure |= env.send(conn, corr, call.version, call.request.clone());
            env.wake(self.client, env.now_us + self.patience.request_us);
            in_flight += 1;
        }
    }
}
