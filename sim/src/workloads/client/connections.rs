//! A client's connections and outstanding requests. Requests are pipelined in order and retried
//! until a deadline, on a new connection if the old one has closed. The client's
//! [library](crate::env::client_library) can have a pool of connections instead, or not retry.

use std::collections::VecDeque;

use verdict_collections::ChunkMap;
use verdict_core::io::ConnId;
use verdict_core::wire::Request;

use super::error_codes::NOT_LEADER_OR_FOLLOWER;
use crate::env::Env;
use crate::history::{ClientId, OpOutcome};
use crate::requests::{OpKey, RequestKey};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CallState {
    Ready,
    InFlight { conn: ConnId, corr: u32, since_us: u64, is_first: bool },
    Failed,
}

/// A request and its retry state.
#[derive(Clone, Debug)]
pub(crate) struct ClientCall<K> {
    pub(crate) kind: K,
    version: i16,
    pub(crate) request: Request,
    state: CallState,
    pub(crate) asked_us: u64,
    deadline_us: u64,
    /// Whether an earlier attempt failed.
    is_retry: bool,
    /// The broker that rejected the last attempt with NOT_LEADER_OR_FOLLOWER.
    former_leader: Option<usize>,
    /// Whether an attempt got OUT_OF_ORDER_SEQUENCE_NUMBER.
    pub(crate) was_out_of_order: bool,
    /// Whether the request may have been applied, or may still be, because an attempt got no
    /// response or was duplicated.
    pub(crate) maybe_applied: bool,
    /// The named operation of a scenario that made the call.
    pub(crate) op: Option<OpKey>,
}

/// A client's timeouts and retry backoff, in microseconds.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClientTimeouts {
    pub(crate) request_us: u64,
    pub(crate) delivery_us: u64,
    pub(super) backoff_us: u64,
}

impl ClientTimeouts {
    pub(crate) const JAVA: Self =
        Self { request_us: 30_000_000, delivery_us: 120_000_000, backoff_us: 100_000 };
}

impl Default for ClientTimeouts {
    fn default() -> Self {
        Self { request_us: 1_000_000, delivery_us: 12_000_000, backoff_us: 30_000 }
    }
}

/// A client's queue of calls and its connections.
#[derive(Clone, Debug)]
pub(crate) struct ClientSession<K> {
    client: ClientId,
    /// The open connections, by broker and position in the pool.
    conns: ChunkMap<(usize, u32), ConnId>,
    calls: VecDeque<ClientCall<K>>,
    max_in_flight: usize,
    next_corr: u32,
    backoff_until_us: u64,
    /// The number of consecutive failures.
    failures: u32,
    timeouts: ClientTimeouts,
    /// Whether all requests may still arrive after their connection has closed, as TCP allows.
    /// Otherwise only those that the protocol protects against late delivery may.
    late_arrivals: bool,
}

impl<K> ClientSession<K> {
    pub(crate) fn new(client: ClientId, max_in_flight: usize) -> Self {
        Self {
            client,
            conns: ChunkMap::new(),
            calls: VecDeque::new(),
            max_in_flight,
            next_corr: 0,
            backoff_until_us: 0,
            failures: 0,
            timeouts: ClientTimeouts::default(),
            late_arrivals: false,
        }
    }

    /// Lets all requests arrive after their connection has closed, including those that Kafka's
    /// protocol does not protect against late delivery.
    pub(crate) fn with_late_arrivals(mut self) -> Self {
        self.late_arrivals = true;
        self
    }

    /// Sets the request timeout, in microseconds.
    pub(crate) fn with_request_timeout(mut self, us: u64) -> Self {
        self.set_request_timeout(us);
        self
    }

    /// Sets the retry backoff, in microseconds.
    pub(crate) fn with_back_off(mut self, us: u64) -> Self {
        self.timeouts.backoff_us = us;
        self
    }

    pub(crate) const fn backoff_us(&self) -> u64 {
        self.timeouts.backoff_us
    }

    /// Uses the default timeouts and backoff of the Java client.
    pub(crate) const fn use_defaults(&mut self) {
        self.timeouts = ClientTimeouts::JAVA;
    }

    /// Changes the request timeout, in microseconds.
    pub(crate) fn set_request_timeout(&mut self, us: u64) {
        self.timeouts.request_us = us;
    }

    pub(crate) fn is_idle(&self) -> bool {
        self.calls.is_empty()
    }

    /// Returns the earliest time at which the next request can be sent.
    pub(crate) const fn next_send_us(&self) -> u64 {
        self.backoff_until_us
    }

    pub(crate) fn calls(&self) -> impl Iterator<Item = &ClientCall<K>> {
        self.calls.iter()
    }

    /// Describes the oldest outstanding request, for the report of a stuck run.
    pub(crate) fn waits_for(&self) -> Option<String> {
        let call = self.calls.front()?;
        let action = if call.is_retry { "is retrying" } else { "is waiting for the response to" };
        let api = call.request.api_key();
        Some(format!("{action} {api:?}, first sent at {} us", call.asked_us))
    }

    /// Queues a request and sends it as soon as possible.
    pub(crate) fn call(&mut self, env: &mut Env, kind: K, version: i16, request: Request) {
        self.call_within(env, kind, version, request, self.timeouts.delivery_us);
    }

    /// Like [`Self::call`], but with the given delivery timeout in microseconds.
    pub(crate) fn call_within(
        &mut self,
        env: &mut Env,
        kind: K,
        version: i16,
        request: Request,
        delivery_us: u64,
    ) {
        self.calls.push_back(ClientCall {
            kind,
            version,
            request,
            state: CallState::Ready,
            asked_us: env.now_us,
            deadline_us: env.now_us + delivery_us,
            is_retry: false,
            former_leader: None,
            was_out_of_order: false,
            maybe_applied: false,
            op: env.observations.current_op(),
        });
        self.send_ready(env);
    }

    /// Removes the call that a response belongs to, and returns it with its index in the queue.
    pub(crate) fn take(&mut self, conn: ConnId, corr: u32) -> Option<(usize, ClientCall<K>)> {
        let index = self.calls.iter().position(|call| {
            matches!(call.state, CallState::InFlight { conn: over, corr: known, .. }
                if over == conn && known == corr)
        })?;
        self.calls.remove(index).map(|call| (index, call))
    }

    /// Notes that a request in flight was duplicated, so that it may be applied even if it is
    /// rejected.
    pub(crate) fn note_duplicate(&mut self, conn: ConnId, corr: u32) {
        if let Some((index, call)) = self.take(conn, corr) {
            self.calls.insert(index, ClientCall { maybe_applied: true, ..call });
        }
    }

    /// Reinserts a call at its index, to be retried after the backoff.
    pub(crate) fn retry(&mut self, env: &mut Env, index: usize, mut call: ClientCall<K>) {
        // The leader may have changed.
        self.invalidate_route(env, &call);
        call.state = CallState::Failed;
        call.is_retry = true;
        self.calls.insert(index.min(self.calls.len()), call);
        self.back_off(env);
    }

    /// Like [`Self::retry`], unless the client's library does not retry this error. The call then expires.
    pub(crate) fn retry_error(
        &mut self,
        env: &mut Env,
        index: usize,
        mut call: ClientCall<K>,
        code: i16,
    ) {
        if !env.library_of(self.client).retries_error(code) {
            call.deadline_us = env.now_us;
        }
        if let (NOT_LEADER_OR_FOLLOWER, CallState::InFlight { conn, .. }) = (code, call.state) {
            call.former_leader = self.slot_of(conn).map(|(broker, _)| broker);
        }
        self.retry(env, index, call);
    }

    /// Repeats a call whose deadline has passed, with a new deadline.
    pub(crate) fn renew(&mut self, env: &mut Env, mut call: ClientCall<K>) {
        call.deadline_us = env.now_us + self.timeouts.delivery_us;
        call.maybe_applied = true;
        self.retry(env, 0, call);
    }

    /// Invalidates the cached leader or coordinator of a call, so that the next attempt looks it up
    /// again.
    pub(crate) fn invalidate_route(&self, env: &mut Env, call: &ClientCall<K>) {
        if let Some(cluster) = &mut env.cluster {
            let broker = cluster.route_now(self.client, &call.request);
            cluster.invalidate_routes(self.client, broker);
        }
    }

    fn slot_of(&self, conn: ConnId) -> Option<(usize, u32)> {
        self.conns.iter().find(|(_, of)| **of == conn).map(|(slot, _)| *slot)
    }

    /// Handles a closed connection by marking its in-flight calls for retry.
    pub(crate) fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        let Some(slot) = self.slot_of(conn) else { return };
        self.conns.remove(&slot);
        if let Some(cluster) = &mut env.cluster {
            cluster.invalidate_routes(self.client, slot.0);
        }
        if !self.late_arrivals {
            env.reset(conn);
        }
        let library = env.library_of(self.client);
        let was_refused = env.take_refused(conn);
        for call in &mut self.calls {
            if let CallState::InFlight { conn: over, is_first, .. } = call.state
                && over == conn
            {
                if !was_refused && !library.retries_after_close(&call.request, is_first) {
                    call.deadline_us = env.now_us;
                }
                call.state = CallState::Failed;
                call.is_retry = true;
                call.maybe_applied = true;
            }
        }
        self.back_off(env);
    }

    /// Discards the requests that are still in flight.
    pub(crate) fn drop_in_flight(&self, env: &mut Env) {
        self.conns.values().for_each(|conn| env.network.drop_in_flight_on(*conn));
    }

    /// Lets the requests in flight arrive after their connections have closed.
    pub(crate) fn keep_in_flight(&self, env: &mut Env) {
        for &conn in self.conns.values() {
            env.held_requests.kept_open.push(conn);
            env.observations.await_arrival(env.network.last_arrival_us(conn));
        }
    }

    /// Closes all connections, and removes and returns all calls.
    pub(crate) fn abandon(&mut self, env: &mut Env) -> Vec<ClientCall<K>> {
        for conn in core::mem::take(&mut self.conns).into_values() {
            env.close(conn);
            if !self.late_arrivals {
                env.reset(conn);
            }
        }
        let mut calls = core::mem::take(&mut self.calls);
        for call in &mut calls {
            call.maybe_applied |= matches!(call.state, CallState::InFlight { .. });
        }
        calls.into()
    }

    /// Handles request timeouts and the end of a backoff. Returns a call whose deadline has passed,
    /// if there is one.
    pub(crate) fn wake(&mut self, env: &mut Env) -> Option<ClientCall<K>> {
        let late = env.now_us.saturating_sub(self.timeouts.request_us);
        let timed_out = |call: &ClientCall<K>| match call.state {
            CallState::InFlight { conn, since_us, .. } if since_us <= late => Some(conn),
            _ => None,
        };
        while let Some(conn) = self.calls.iter().find_map(timed_out) {
            env.close(conn);
            self.on_disconnect(env, conn);
        }
        let due = self.calls.iter().position(|call| {
            // A single-attempt call must not expire while it is still waiting for the leader
            // lookup.
            let tried = call.is_retry || call.deadline_us > call.asked_us;
            let over = call.deadline_us <= env.now_us && tried;
            over && !matches!(call.state, CallState::InFlight { .. })
        });
        if let Some(index) = due {
            // Wake up again to process the remaining calls.
            env.wake(self.client, env.now_us + 1);
            return self.calls.remove(index);
        }
        self.send_ready(env);
        None
    }

    pub(crate) const fn set_backoff(&mut self, us: u64) {
        self.timeouts.backoff_us = us;
    }

    fn back_off(&mut self, env: &mut Env) {
        self.backoff_until_us =
            env.now_us + env.retry_backoff(self.timeouts.backoff_us, self.failures);
        let deadlines = self.calls.iter().map(|call| call.deadline_us);
        self.backoff_until_us =
            self.backoff_until_us.max(deadlines.fold(env.earliest_retry_us(), Ord::min));
        self.failures += 1;
        env.wake(self.client, self.backoff_until_us);
    }

    /// Returns the index of the retry that the next new batch overtakes, if the leader has changed.
    fn late_retry(&self, env: &Env) -> Option<usize> {
        if !env.library_of(self.client).requeues_late() {
            return None;
        }
        let index = self.calls.iter().rposition(|call| call.is_retry)?;
        matches!(self.calls.get(index + 1)?.request, Request::Produce(_)).then_some(index)
    }

    /// Sends all calls that are ready.
    ///
    /// After a failure, nothing is sent until no request is in flight. The failed calls are then
    /// resent in their original order, and new calls wait until they complete. A broker remembers
    /// only the last five batches of a producer, so it might not recognize a retry that more
    /// batches have followed.
    pub(crate) fn send_ready(&mut self, env: &mut Env) {
        if env.now_us < self.backoff_until_us {
            return;
        }
        let mut in_flight = self
            .calls
            .iter()
            .filter(|call| matches!(call.state, CallState::InFlight { .. }))
            .count();
        if self.calls.iter().any(|call| call.state == CallState::Failed) {
            if in_flight > 0 {
                return;
            }
            for call in self.calls.iter_mut().filter(|call| call.state == CallState::Failed) {
                call.state = CallState::Ready;
            }
        }
        let pool_size = env.library_of(self.client).pool_size();
        // Requests on different connections would overtake each other.
        let max_in_flight = if pool_size > 1 { 1 } else { self.max_in_flight };
        let has_retries = self.calls.iter().any(|call| call.is_retry);
        let late_retry = self.late_retry(env);
        let mut overtaking = None;
        for (index, call) in self.calls.iter_mut().enumerate() {
            if call.state != CallState::Ready {
                continue;
            }
            if has_retries && !call.is_retry && overtaking != Some(index) {
                break;
            }
            if in_flight >= max_in_flight {
                break;
            }
            // Later calls wait too, to preserve the order.
            let Some(broker) = env.route(self.client, &call.request) else { break };
            if call.former_leader.take().is_some_and(|it| it != broker) && late_retry == Some(index)
            {
                call.state = CallState::Failed;
                overtaking = Some(index + 1);
                env.wake(self.client, env.now_us + self.timeouts.backoff_us);
                continue;
            }
            if !call.is_retry {
                self.failures = 0;
            }
            let corr = self.next_corr;
            self.next_corr += 1;
            let slot = (broker, corr % pool_size);
            let is_first = !self.conns.contains_key(&slot);
            let conn = *self.conns.entry(slot).or_insert_with(|| env.connect(self.client, broker));
            call.state = CallState::InFlight { conn, corr, since_us: env.now_us, is_first };
            env.observations.on_request(call.op, RequestKey { conn, corr });
            // A duplicate may be applied even if the original was rejected.
            call.maybe_applied |= env.send(conn, corr, call.version, call.request.clone());
            env.wake(self.client, env.now_us + self.timeouts.request_us);
            in_flight += 1;
        }
    }
}

impl<K> ClientCall<K> {
    /// Returns what the client knows about the call if it gives up now.
    pub(crate) const fn failure(&self) -> OpOutcome {
        if self.maybe_applied { OpOutcome::Maybe } else { OpOutcome::Failed }
    }
}
