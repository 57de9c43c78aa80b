//! The observations that a scenario's checks need: the requests and responses of named operations,
//! and the state of the brokers at named points. A world without checks records nothing.

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::io::ConnId;
use verdict_core::marks::Mark;

use crate::env::snapshot::Snapshot;
use crate::history::{ClientId, Event, PartitionNumber, TxnNumber};
use crate::marks;
use crate::requests::{OpKey, RequestKey};
use crate::trace::names::Names;

/// The requests and responses of one operation.
#[derive(Clone, Debug, Default)]
pub(crate) struct ObservedOp {
    name: String,
    /// The last request that the operation sent.
    pub(crate) last_request: Option<(ConnId, u32)>,
    /// Whether the producer still waits for the response to that request.
    is_awaited: bool,
    /// The error code of the response to that request, if the client received it.
    pub(crate) result: Option<i16>,
    /// The error codes of all responses, including those that did not reach the client.
    pub(crate) codes: ChunkSet<i16>,
    /// The application ids of the records that it sent.
    pub(crate) records: Vec<u64>,
    /// The group offset that it committed.
    pub(crate) offset: Option<i64>,
    /// The transaction in which it did that.
    pub(crate) txn: Option<TxnNumber>,
    /// Whether it requested an abort.
    pub(crate) aborts: bool,
    /// Whether it saved the producer's state.
    pub(crate) has_saved: bool,
    /// Whether it has its result, or will not get one.
    is_finished: bool,
}

/// The moment at which a check looks at the brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CheckPoint {
    /// The clients have finished their operations, and no transaction is open.
    End,
    Mark {
        mark: Mark,
        nth: u64,
    },
    Time {
        us: u64,
    },
    /// The producer has moved on from this operation.
    AfterOp(OpKey),
}

/// A point, and the state at that point once it has been reached.
#[derive(Clone, Debug)]
pub(crate) struct ObservedPoint {
    pub(crate) point: CheckPoint,
    /// The broker that hit the mark and its state then, because a fault may crash it at that mark.
    pub(crate) at_mark: Option<(usize, Snapshot)>,
    pub(crate) snapshot: Option<Snapshot>,
}

/// An advance of the last stable offset of a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StableOffset {
    pub(crate) part: PartitionNumber,
    pub(crate) offset: i64,
    pub(crate) at_us: u64,
}

/// The observations of a run.
#[derive(Clone, Debug, Default)]
pub(crate) struct Observations {
    pub(crate) ops: ChunkMap<OpKey, ObservedOp>,
    pub(crate) points: Vec<ObservedPoint>,
    pub(crate) names: Names,
    /// The transactional IDs that the file determines, in its order.
    pub(crate) transactional_ids: std::sync::Arc<[String]>,
    /// Whether the scenario lasts until its transactions are complete, although no check needs that.
    pub(crate) awaits_transactions: bool,
    /// The producers that wait for the operation of another.
    pub(crate) waiting: ChunkSet<ClientId>,
    /// Set if the scenario needs the times at which records became visible.
    pub(crate) stable_offsets: Option<Vec<StableOffset>>,
    /// The operation that is being executed.
    current: Option<OpKey>,
    /// The operation of each producer whose request is sent before a later operation.
    deferred: ChunkMap<ClientId, OpKey>,
    /// The time until which the scripts of group members keep the workload running.
    pub(crate) scripts_end_us: u64,
    /// In a search, the time for which consumers keep running after each write and each pause.
    pub(crate) linger_us: Option<u64>,
    pub(crate) idle: super::idle_requests::IdleRequests,
    /// The length of each producer's queue when it last looked for an operation.
    progress: ChunkMap<ClientId, usize>,
    requests: ChunkMap<(ConnId, u32), OpKey>,
    /// Whether the producers' queues still hold the scenario's operations.
    follows_ops: bool,
    /// Whether the workload ended before the clients had run all their operations.
    pub(crate) is_cut_short: bool,
}

impl Observations {
    pub(crate) fn new(ops: impl Iterator<Item = (OpKey, String)>, points: &[CheckPoint]) -> Self {
        let pending = |&point| ObservedPoint { point, at_mark: None, snapshot: None };
        Self {
            ops: ops.map(|(op, name)| (op, ObservedOp { name, ..ObservedOp::default() })).collect(),
            points: points.iter().map(pending).collect(),
            follows_ops: true,
            ..Self::default()
        }
    }

    pub(crate) fn observe_only(&mut self, point: CheckPoint) {
        self.points = vec![ObservedPoint { point, at_mark: None, snapshot: None }];
    }

    /// Attributes the following requests and events to this operation, if it has a name.
    pub(crate) fn enter_op(&mut self, op: OpKey) {
        if self.follows_ops {
            self.progress.insert(op.client, op.remaining);
            self.current = Some(op).filter(|op| self.ops.contains_key(op));
        }
    }

    /// Returns the named operations of a client that `is_over` has not held for before.
    pub(crate) fn finish_ops(
        &mut self,
        client: ClientId,
        is_over: impl Fn(OpKey) -> bool,
    ) -> Vec<OpKey> {
        let own = OpKey { client, remaining: 0 }..=OpKey { client, remaining: usize::MAX };
        let open = self.ops.range(own).filter(|(_, op)| self.follows_ops && !op.is_finished);
        let mut finished = Vec::from_iter(open.map(|(key, _)| *key).filter(|key| is_over(*key)));
        finished.reverse();
        for key in &finished {
            self.ops.get_mut(key).expect("the key is from this map").is_finished = true;
        }
        finished
    }

    /// Returns whether an operation may still get its result.
    pub(crate) fn is_pending(&self, name: &str) -> bool {
        self.follows_ops && self.ops.values().any(|op| op.name == name && !op.is_finished)
    }

    /// Keeps the current operation for [`Self::resume_op`].
    pub(crate) fn defer_op(&mut self) {
        self.deferred.extend(self.current.map(|op| (op.client, op)));
    }

    /// Attributes the following requests to the client's deferred operation, if it has one.
    pub(crate) fn resume_op(&mut self, client: ClientId) {
        if self.follows_ops
            && let Some(op) = self.deferred.remove(&client)
        {
            self.current = Some(op);
        }
    }

    pub(crate) fn on_save(&mut self) {
        if let Some(op) = self.current.and_then(|op| self.ops.get_mut(&op)) {
            op.has_saved = true;
        }
    }

    pub(crate) fn on_send(&mut self, api: &str, now_us: u64) {
        if let Some(linger_us) = self.linger_us
            && crate::faults::scripted::is_write_api(api)
        {
            self.scripts_end_us = self.scripts_end_us.max(now_us + linger_us);
        }
    }

    /// Keeps the workload running until a broker has handled a late request.
    pub(crate) fn await_arrival(&mut self, at_us: u64) {
        const HANDLING_US: u64 = 200_000;
        self.scripts_end_us = self.scripts_end_us.max(at_us + HANDLING_US);
    }

    /// Attributes the response to a released request to the operation that sent it.
    pub(crate) fn on_release(&mut self, held: RequestKey, released: RequestKey) {
        if let Some(&op) = self.requests.get(&(held.conn, held.corr)) {
            self.requests.insert((released.conn, released.corr), op);
        }
    }

    pub(crate) const fn leave_op(&mut self) {
        self.current = None;
    }

    /// Ends the attribution, because the simulator replaces the producers' operations.
    pub(crate) const fn stop_following_ops(&mut self, is_cut_short: bool) {
        (self.follows_ops, self.is_cut_short) = (false, is_cut_short);
    }

    pub(crate) const fn current_op(&self) -> Option<OpKey> {
        self.current
    }

    pub(crate) fn on_request(&mut self, op: Option<OpKey>, key: RequestKey) {
        if let Some((op, observed)) = op.and_then(|op| Some((op, self.ops.get_mut(&op)?))) {
            self.requests.insert((key.conn, key.corr), op);
            (observed.last_request, observed.result) = (Some((key.conn, key.corr)), None);
            observed.is_awaited = true;
        }
    }

    /// Keeps a later response from becoming the result, because the producer has crashed or given up.
    pub(crate) fn on_call_failed(&mut self, op: Option<OpKey>) {
        if let Some(observed) = op.and_then(|op| self.ops.get_mut(&op)) {
            observed.is_awaited = false;
        }
    }

    fn op_of(&mut self, key: RequestKey) -> Option<&mut ObservedOp> {
        self.ops.get_mut(self.requests.get(&(key.conn, key.corr))?)
    }

    pub(crate) fn on_response_sent(&mut self, key: RequestKey, code: impl FnOnce() -> i16) {
        if let Some(op) = self.op_of(key) {
            op.codes.insert(code());
        }
    }

    pub(crate) fn on_response_received(&mut self, key: RequestKey, code: impl FnOnce() -> i16) {
        if let Some(op) = self.op_of(key).filter(|op| op.last_request == Some((key.conn, key.corr)))
            && op.is_awaited
        {
            op.result = Some(code());
        }
    }

    pub(crate) fn on_event(&mut self, event: &Event) {
        if let Event::Derived { app, from, .. } = *event
            && let Some(input) = self.names.records.get(&from)
        {
            self.names.add_record(app, &format!("{input} → output"));
        }
        let Some(op) = self.current.and_then(|op| self.ops.get_mut(&op)) else { return };
        match *event {
            Event::Sent { app, .. } => {
                op.records.push(app);
                self.names.add_record(app, &op.name);
            }
            Event::OffsetAsked { offset, txn, .. } => {
                op.offset = Some(offset);
                op.txn = txn;
            }
            Event::EndAsked { commit, .. } => op.aborts = !commit,
            _ => {}
        }
    }

    /// Keeps the state of a broker that has just hit marks, for the points at those marks.
    pub(crate) fn on_marks(&mut self, broker: usize, state: impl Fn() -> Snapshot) {
        for pending in self.points.iter_mut().filter(|pending| pending.at_mark.is_none()) {
            if matches!(pending.point, CheckPoint::Mark { mark, nth } if marks::count(mark) >= nth)
            {
                pending.at_mark = Some((broker, state()));
            }
        }
    }

    /// Returns the index of a point before the end that has been reached and has no snapshot yet.
    pub(crate) fn next_due(&self, now_us: u64) -> Option<usize> {
        self.points.iter().position(|pending| {
            pending.snapshot.is_none()
                && match pending.point {
                    CheckPoint::End => false,
                    CheckPoint::Mark { .. } => pending.at_mark.is_some(),
                    CheckPoint::Time { us } => now_us > us,
                    CheckPoint::AfterOp(op) => {
                        self.progress.get(&op.client).is_some_and(|left| *left < op.remaining)
                    }
                }
        })
    }
}
