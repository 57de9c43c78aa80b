//! Turns the bucket operations of a node into requests to the object store.
//!
//! The server and the simulator both run their operations through a [`BucketQueue`], which applies
//! these rules:
//!
//! * Downloads and uploads never take the slot of an urgent operation ([`class`]), and fewer of
//!   them run at once when they slow down each other or the journal ([`concurrency`]).
//! * A read times out only if it makes no progress, and resumes where it stopped.
//! * A request that is much slower than similar ones is sent a second time ([`hedging`]).
//! * The node retries an operation that fails. After a timeout, the retry gets more time.

mod class;
mod concurrency;
mod hedging;
mod partial_read;
mod responses;
#[cfg(test)]
mod tests;

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use self::class::OpClass;
use self::concurrency::{JournalDelay, TransferLimit};
use self::hedging::HedgePolicy;
pub use self::partial_read::ObjectVersion;
use self::partial_read::PartialRead;
use super::bucket::{BucketOp, BucketResult, BucketTicket};
use crate::config::BrokerConfig;
use crate::invariants::impossible;
use crate::mark;
use crate::time::Timestamp;

/// The maximum number of operations of one class that are in flight.
const IN_FLIGHT_MAX: usize = 64;
/// The same for maintenance, whose DELETEs must keep up with the journal.
const MAINTENANCE_IN_FLIGHT_MAX: usize = 160;
/// The bounds of the time that a first attempt may go without progress.
const IDLE_TIMEOUT_MS_MIN: u64 = 1_000;
const IDLE_TIMEOUT_MS_MAX: u64 = 10_000;
/// The concurrency with which downloads and uploads start, and below which it never falls.
const DOWNLOADS_MIN: u64 = 4;
const UPLOADS_MIN: u64 = 2;
/// A smaller transfer overtakes the larger ones that were queued within [`OVERTAKE_MS`] before it.
const SMALL_TRANSFER_BYTES: u64 = 64 * 1024;
const OVERTAKE_MS: u64 = 1_000;

/// The reason for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestCause {
    /// The first request of an operation.
    First,
    /// A copy of a request that has no response yet.
    Hedge,
    /// A request for the rest of an interrupted read.
    Resume,
}

/// An instruction to the driver of a [`BucketQueue`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BucketAction {
    /// Send a request, and report its progress and its result to the queue.
    Send {
        /// The id of the request, which is unrelated to the node's tickets.
        request: BucketTicket,
        /// The request.
        op: BucketOp,
        /// The reason for the request.
        cause: RequestCause,
    },
    /// Abandon a request. The store may still apply it.
    Cancel {
        /// The id of the request.
        request: BucketTicket,
        /// Whether the request has timed out, as opposed to being no longer needed.
        has_timed_out: bool,
    },
    /// Pass the result of an operation to the node.
    Complete {
        /// The node's ticket.
        ticket: BucketTicket,
        /// The result.
        result: BucketResult,
    },
}

/// An operation that has started.
#[derive(Clone, Debug)]
struct RunningOp {
    op: BucketOp,
    class: OpClass,
    /// The result of [`BucketOp::known_size`].
    size: u64,
    started_at: Timestamp,
    /// The requests in flight.
    requests: Vec<BucketTicket>,
    /// The time that the requests may go without progress.
    timeout_ms: u64,
    expires_at: Timestamp,
    /// The time of the next hedge, or of the request that resumes a read.
    send_at: Option<Timestamp>,
    hedge_delay_ms: u64,
    /// The age from which a hedge may use the reserve of the budget.
    overdue_ms: u64,
    /// The time at which the response began, and the bytes received since.
    received: Option<(Timestamp, PartialRead)>,
    /// The number of requests that failed since the last progress.
    failures: u32,
    /// Whether the store has reported to one of the PUTs that the key exists.
    key_exists: bool,
}

impl RunningOp {
    const fn is_put(&self) -> bool {
        matches!(self.op, BucketOp::Create { .. })
    }

    /// Returns the bytes that must be transferred before the response can begin.
    const fn request_bytes(&self) -> u64 {
        if self.is_put() { self.size } else { 0 }
    }

    fn next_timeout(&self) -> Timestamp {
        self.send_at.map_or(self.expires_at, |at| at.min(self.expires_at))
    }
}

/// The state of one [`OpClass`].
#[derive(Clone, Debug, Default)]
struct ClassQueue {
    waiting: ChunkMap<(Timestamp, BucketTicket), BucketOp>,
    running: usize,
    limit: Option<TransferLimit>,
    hedging: HedgePolicy,
    /// The number of consecutive timeouts, by key.
    timeouts: ChunkMap<String, u32>,
}

impl ClassQueue {
    fn pop_startable(&mut self, class: OpClass) -> Option<(BucketTicket, BucketOp)> {
        let is_maintenance = class == OpClass::Maintenance;
        if self.running >= if is_maintenance { MAINTENANCE_IN_FLIGHT_MAX } else { IN_FLIGHT_MAX } {
            return None;
        }
        let next = self.waiting.first_entry()?;
        let may_start = match &mut self.limit {
            Some(limit) => limit.try_acquire(next.get().known_size()),
            None => true,
        };
        if !may_start {
            mark!(BucketTransferWaits);
            return None;
        }
        self.running += 1;
        let ((_, ticket), op) = next.remove_entry();
        Some((ticket, op))
    }
}

/// The bucket operations of a broker that are waiting or in flight.
#[derive(Clone, Debug)]
pub struct BucketQueue {
    lease_ms: u64,
    classes: [ClassQueue; OpClass::ALL.len()],
    running: ChunkMap<BucketTicket, RunningOp>,
    /// The operation of each request in flight.
    requests: ChunkMap<BucketTicket, BucketTicket>,
    last_request: u64,
    /// Whether the last operation other than a LIST has failed.
    is_failing: bool,
    journal_delay: JournalDelay,
    actions: VecDeque<BucketAction>,
}

impl BucketQueue {
    /// The lowest rate at which PUTs complete before their timeout.
    pub const BYTES_PER_SECOND_MIN: u64 = 256 * 1024;

    /// Creates the queue of a broker.
    #[must_use]
    pub fn new(config: &BrokerConfig) -> Self {
        // The size in which consumers read remote segments.
        let block_bytes = (config.verdict_journal_bytes / 64).clamp(1, 1 << 20);
        let classes = OpClass::ALL.map(|class| {
            let limit = match class {
                OpClass::Download => Some(TransferLimit::new(DOWNLOADS_MIN, block_bytes)),
                OpClass::Upload => Some(TransferLimit::new(UPLOADS_MIN, block_bytes)),
                _ => None,
            };
            ClassQueue { limit, ..ClassQueue::default() }
        });
        Self {
            lease_ms: config.verdict_lease_ms,
            classes,
            running: ChunkMap::new(),
            requests: ChunkMap::new(),
            last_request: 0,
            is_failing: false,
            journal_delay: JournalDelay::default(),
            actions: VecDeque::new(),
        }
    }

    /// Returns the time that a first attempt may go without progress. A third of the lease leaves
    /// time for a retry.
    #[must_use]
    pub fn idle_timeout_ms(&self) -> u64 {
        (self.lease_ms / 3).clamp(IDLE_TIMEOUT_MS_MIN, IDLE_TIMEOUT_MS_MAX)
    }

    /// Returns the time that a PUT of this many bytes may take, on top of the idle timeout.
    #[must_use]
    pub const fn transfer_timeout_ms(bytes: u64) -> u64 {
        bytes.saturating_mul(1_000) / Self::BYTES_PER_SECOND_MIN
    }

    /// Returns the current limit on concurrent reads of remote segments.
    #[must_use]
    pub fn read_concurrency(&self) -> u64 {
        self.classes[OpClass::Download as usize].limit.as_ref().map_or(0, TransferLimit::transfers)
    }

    /// Adds an operation that the node has issued.
    pub fn push(&mut self, now: Timestamp, ticket: BucketTicket, op: BucketOp) {
        let class = &mut self.classes[OpClass::of(&op) as usize];
        let is_large = class.limit.is_some() && op.known_size() > SMALL_TRANSFER_BYTES;
        class.waiting.insert((now.after_ms(if is_large { OVERTAKE_MS } else { 0 }), ticket), op);
    }

    /// Returns the next action. Call this after every other method, until it returns `None`.
    pub fn poll(&mut self, now: Timestamp) -> Option<BucketAction> {
        if self.actions.is_empty() {
            let (class, (ticket, op)) = OpClass::ALL.into_iter().find_map(|class| {
                Some((class, self.classes[class as usize].pop_startable(class)?))
            })?;
            self.start(now, class, ticket, op);
        }
        self.actions.pop_front()
    }

    /// Returns the time at which [`BucketQueue::handle_timeout`] is next due.
    #[must_use]
    pub fn next_timeout(&self) -> Option<Timestamp> {
        self.running.values().map(RunningOp::next_timeout).min()
    }

    /// Expires, hedges and resumes the requests that are due.
    pub fn handle_timeout(&mut self, now: Timestamp) {
        let due = self.running.iter().filter(|(_, running)| running.next_timeout() <= now);
        for ticket in due.map(|(ticket, _)| *ticket).collect::<Vec<_>>() {
            let Some(running) = self.running.get_mut(&ticket) else { continue };
            if running.requests.is_empty() {
                mark!(BucketReadResumed);
                running.send_at = None;
                running.expires_at = now.after_ms(running.timeout_ms);
                self.send(ticket, RequestCause::Resume);
            } else if running.expires_at <= now {
                self.expire(now, ticket);
            } else {
                self.hedge(now, ticket);
            }
        }
    }

    fn start(&mut self, now: Timestamp, class: OpClass, ticket: BucketTicket, op: BucketOp) {
        let idle_timeout_ms = self.idle_timeout_ms();
        let size = op.known_size();
        let queue = &mut self.classes[class as usize];
        queue.hedging.earn();
        let doublings = queue.timeouts.get(op.key()).copied().unwrap_or(0);
        let is_put = matches!(op, BucketOp::Create { .. });
        let request_bytes = if is_put { size } else { 0 };
        let overdue_ms = (self.lease_ms / 4).min(idle_timeout_ms * 3 / 4).max(1) << doublings;
        let hedge_delay_ms = match queue.hedging.delay_ms(request_bytes) {
            Some(ms) if class.is_urgent() => (ms << doublings).min(overdue_ms),
            Some(ms) => ms << doublings,
            None if class.is_urgent() => overdue_ms,
            None => overdue_ms * (1 + (request_bytes >> 23)),
        };
        let is_hedged = class != OpClass::Maintenance && !matches!(op, BucketOp::List { .. });
        // The progress of a PUT is not visible. If its timeout allowed only for its own bytes,
        // concurrent PUTs on a slow link would all time out, and so would their retries.
        let shared_bytes: u64 =
            self.running.values().map(|other| other.request_bytes().min(request_bytes)).sum();
        let timeout_ms = (idle_timeout_ms << doublings)
            + Self::transfer_timeout_ms(shared_bytes + request_bytes);
        let running = RunningOp {
            op,
            class,
            size,
            started_at: now,
            requests: Vec::new(),
            timeout_ms,
            expires_at: now.after_ms(timeout_ms),
            send_at: is_hedged.then(|| now.after_ms(hedge_delay_ms)),
            hedge_delay_ms,
            overdue_ms,
            received: None,
            failures: 0,
            key_exists: false,
        };
        self.running.insert(ticket, running);
        self.send(ticket, RequestCause::First);
    }

    /// Sends a copy of a request if the budget allows. The operation gets another chance
    /// when it is overdue.
    fn hedge(&mut self, now: Timestamp, ticket: BucketTicket) {
        let Some(running) = self.running.get_mut(&ticket) else {
            return impossible("the operation is not running");
        };
        let overdue_at = running.started_at.after_ms(running.overdue_ms);
        let is_overdue = overdue_at <= now;
        let is_granted = self.classes[running.class as usize].hedging.try_spend(is_overdue);
        let is_hedge_recent = is_granted && overdue_at < now.after_ms(running.hedge_delay_ms);
        running.send_at = (!is_overdue && !is_hedge_recent).then_some(overdue_at);
        if is_granted {
            mark!(BucketRequestHedged);
            // The copy takes bandwidth from the first request.
            let transfer_ms = Self::transfer_timeout_ms(running.request_bytes());
            running.expires_at = running.expires_at.after_ms(transfer_ms);
            self.send(ticket, RequestCause::Hedge);
        }
    }

    fn send(&mut self, ticket: BucketTicket, cause: RequestCause) {
        let Some(running) = self.running.get_mut(&ticket) else {
            return impossible("the operation is not running");
        };
        self.last_request += 1;
        let request = BucketTicket(self.last_request);
        let op = match &running.received {
            Some((_, read)) => read.rest(running.op.key()),
            None => running.op.clone(),
        };
        running.requests.push(request);
        self.requests.insert(request, ticket);
        self.actions.push_back(BucketAction::Send { request, op, cause });
    }
}
