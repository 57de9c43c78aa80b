//! Keeps the memory of requests within [`Budgets`], so that no class of requests keeps another one waiting.
//!
//! A request is charged for what it holds, while it holds it:
//!
//! 1. *Input* is its frame as that arrives, and its decoded form. It needs nothing else in its class's queue.
//! 2. *Work* is its estimate, from the node's step until the response exists. Each class has a reserve, and
//!    the rest is shared.
//! 3. Its *response* counts until it is sent. One with records or stored state has no known size in advance,
//!    so the node takes its request only while the class has room, and only one at a time can exceed that.
//!
//! Produce also waits in its queue while the storage is behind. An error would lose the records of `acks=0`,
//! and reorder those of a producer without idempotence.
//!
//! This cannot deadlock. Input waits for work, and never the reverse. A request that waits for other clients
//! returns its work, so nothing shared is held at a client's pace. The others wait for storage or for a
//! broker's request, that one for storage or a marker, and both fit into their reserves.
//!
//! [`RequestMemory`] stands beside the node, so that a driver need not use it.

mod budgets;
mod input;
#[cfg(test)]
mod tests;

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use core::ops::RangeInclusive;

pub use self::budgets::Budgets;
use self::input::InputAccount;
use crate::io::ConnId;
use crate::time::Timestamp;
use crate::wire::{CheckedRequest, FetchResponse, Request, RequestClass, RequestHead, Response};

const CLASSES: usize = RequestClass::ALL.len();

/// The memory that counts as part of a connection, for one request at a time. Pings, heartbeats and
/// commits therefore wait for no memory.
pub const OWN_BYTES: usize = 128 << 10;
/// The largest Produce frame that can use that memory. The records of many connections add up to one journal
/// object, which a slow bucket must write within the lease.
const OWN_PRODUCE_BYTES_MAX: usize = 16 << 10;
/// The stored state in a response that counts as part of its connection.
const OWN_STATE_BYTES: usize = 32 << 10;

/// How long producers wait for storage that is behind. In an outage, they then get an error before they time out.
const STORAGE_WAIT_MS: u64 = 10_000;

/// Identifies a request from its first byte until its response is sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChargeId {
    pub conn: ConnId,
    /// Unique within the connection.
    pub number: u64,
    pub class: RequestClass,
}

impl ChargeId {
    /// Returns the range of the ids of a connection.
    #[must_use]
    pub const fn of(conn: ConnId) -> RangeInclusive<Self> {
        let class = RequestClass::Produce;
        Self { conn, number: 0, class }..=Self { conn, number: u64::MAX, class }
    }
}

/// What a request needs before the node takes it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Demand {
    pub work_bytes: usize,
    /// Whether its class must have room for responses.
    pub needs_room: bool,
    /// Whether the driver must call [`RequestMemory::on_waiting`] after the node's step.
    pub waits_for_clients: bool,
}

impl Demand {
    /// `own_bytes` is the part of [`OWN_BYTES`] that the request may use.
    #[must_use]
    pub fn of(head: RequestHead, request: &CheckedRequest, own_bytes: usize) -> Self {
        let kept_bytes = if keeps_input(head.class) { request.input_bytes } else { 0 };
        let work_bytes = request.memory_bytes.saturating_sub(own_bytes.max(kept_bytes));
        Self { work_bytes, needs_room: head.reads_state, waits_for_clients: head.waits_for_clients }
    }

    /// Returns whether the node can take a request without asking.
    pub fn is_empty(self, class: RequestClass, node: impl FnOnce() -> NodeMemory) -> bool {
        self.work_bytes == 0
            && !self.needs_room
            && !(class == RequestClass::Produce && node().is_storage_behind)
    }
}

/// Returns the part of [`OWN_BYTES`] that the only request of a connection may use.
#[must_use]
pub fn own_bytes(class: RequestClass, frame_bytes: usize) -> usize {
    if keeps_input(class) && frame_bytes > OWN_PRODUCE_BYTES_MAX { 0 } else { OWN_BYTES }
}

/// The records of a Produce request stay in its frame until they are written.
fn keeps_input(class: RequestClass) -> bool {
    class == RequestClass::Produce
}

/// Returns the memory for the records and the stored state of a response.
#[must_use]
pub fn response_bytes(response: &Response, version: i16) -> usize {
    response.state_memory_bytes(version).saturating_sub(OWN_STATE_BYTES) + response.record_bytes()
}

/// The memory of requests that the node counts itself, in bytes.
#[derive(Clone, Copy, Debug, Default)]
pub struct NodeMemory {
    /// The fetches that wait for a read or for the lease.
    pub reads: usize,
    /// The responses that describe stored state, and are not complete or not safe to send yet.
    pub descriptions: usize,
    /// The fetches that wait for records, and the fetch sessions.
    pub fetch_state: usize,
    /// Whether so many records wait for the disk or the bucket that the node would reject further ones.
    pub is_storage_behind: bool,
    /// The time of the node's last input.
    pub now: Timestamp,
}

/// A request that the node must take now, before [`RequestMemory::admit`] is called again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Admitted {
    pub id: ChargeId,
    /// The memory that the node must [release](crate::io::Input::ReleaseFetchState) first.
    pub fetch_state_excess: usize,
    /// The free memory for the responses of its class.
    room_bytes: usize,
}

impl Admitted {
    /// Lowers the size limit of a fetch, so that responses shrink as their memory fills.
    pub fn limit_response(self, request: &mut Request) {
        let max_bytes = match request {
            Request::Fetch(fetch) => &mut fetch.max_bytes,
            Request::ShareFetch(fetch) => &mut fetch.max_bytes,
            _ => return,
        };
        *max_bytes = FetchResponse::max_bytes_for(self.room_bytes).min(*max_bytes);
    }
}

/// What one request holds.
#[derive(Clone, Copy, Debug, Default)]
struct Charge {
    arrival: u64,
    input: usize,
    work: usize,
    response: usize,
    queue: Option<QueueKey>,
}

/// The requests of one queue wait for the same things, so none could usefully overtake another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct QueueKey {
    class: RequestClass,
    needs_work: bool,
    needs_room: bool,
    is_replay: bool,
}

#[derive(Clone, Copy, Debug)]
struct Queued {
    position: u64,
    id: ChargeId,
    work_bytes: usize,
}

/// The accounts and queues of one broker.
#[derive(Clone, Debug)]
pub struct RequestMemory {
    budgets: Budgets,
    charges: BTreeMap<ChargeId, Charge>,
    inputs: [InputAccount; CLASSES],
    work: [usize; CLASSES],
    responses: [usize; CLASSES],
    queues: BTreeMap<QueueKey, VecDeque<Queued>>,
    queued: usize,
    arrivals: u64,
    /// The node's memory at the last attempt to admit a request.
    node: NodeMemory,
    storage_behind_since: Option<Timestamp>,
    /// The connections whose last fetch had to wait for a read.
    replaying: BTreeSet<ConnId>,
    slow: BTreeSet<ConnId>,
}

impl RequestMemory {
    #[must_use]
    pub fn new(budgets: Budgets) -> Self {
        Self {
            budgets,
            charges: BTreeMap::new(),
            inputs: RequestClass::ALL.map(|class| InputAccount::new(budgets.input(class))),
            work: [0; CLASSES],
            responses: [0; CLASSES],
            queues: BTreeMap::new(),
            queued: 0,
            arrivals: 0,
            node: NodeMemory::default(),
            storage_behind_since: None,
            replaying: BTreeSet::new(),
            slow: BTreeSet::new(),
        }
    }

    fn charge(&mut self, id: ChargeId) -> &mut Charge {
        self.arrivals += 1;
        self.charges.entry(id).or_insert(Charge { arrival: self.arrivals, ..Charge::default() })
    }

    /// Sets the input of a request. If this returns `false`, the request waits for [`Self::grant_input`].
    pub fn request_input(&mut self, id: ChargeId, bytes: usize) -> bool {
        let Charge { arrival, input, .. } = *self.charge(id);
        let is_granted = self.inputs[id.class as usize].request((arrival, id), input, bytes);
        if is_granted {
            self.set_input(id, bytes);
        }
        is_granted
    }

    /// Sets the input of a request to memory that is already allocated.
    pub fn set_input(&mut self, id: ChargeId, bytes: usize) {
        let charge = self.charge(id);
        let (arrival, held) = (charge.arrival, core::mem::replace(&mut charge.input, bytes));
        self.inputs[id.class as usize].set((arrival, id), held, bytes);
    }

    /// Gives a waiting request its input, if it fits now.
    pub fn grant_input(&mut self, class: RequestClass) -> Option<ChargeId> {
        let (id, bytes) = self.inputs[class as usize].next_ready()?;
        self.set_input(id, bytes);
        Some(id)
    }

    /// Queues a request, or the decompression of its batches, until [`Self::admit`] returns it.
    pub fn enqueue(&mut self, id: ChargeId, Demand { work_bytes, needs_room, .. }: Demand) {
        let is_replay =
            needs_room && id.class == RequestClass::Fetch && self.replaying.remove(&id.conn);
        let key = QueueKey { class: id.class, needs_work: work_bytes > 0, needs_room, is_replay };
        assert!(self.charge(id).queue.replace(key).is_none(), "a request is queued once");
        let queued = Queued { position: self.arrivals, id, work_bytes };
        self.queues.entry(key).or_default().push_back(queued);
        self.queued += 1;
    }

    #[must_use]
    pub const fn has_queued(&self) -> bool {
        self.queued > 0
    }

    /// Returns the oldest queued request that has its memory now.
    pub fn admit(&mut self, node: NodeMemory) -> Option<Admitted> {
        self.node = node;
        self.storage_behind_since =
            node.is_storage_behind.then(|| self.storage_behind_since.unwrap_or(node.now));
        let key = self.has_queued().then(|| self.ready_queue(node))??;
        let Queued { id, work_bytes, .. } =
            self.queues.get_mut(&key).and_then(VecDeque::pop_front).expect("the queue is ready");
        self.queued -= 1;
        self.work[id.class as usize] += work_bytes;
        let charge = self.charge(id);
        (charge.queue, charge.work) = (None, work_bytes);
        if charge.input > 0 && !keeps_input(id.class) {
            self.set_input(id, 0);
        }
        let free = self.budgets.shared_work().saturating_sub(self.shared_work_in_use());
        let is_shared = self.shared_part(id.class, 0) > 0 && work_bytes > 0;
        let fetch_state_excess = if is_shared { node.fetch_state.saturating_sub(free) } else { 0 };
        Some(Admitted { id, fetch_state_excess, room_bytes: self.room(id.class, node) })
    }

    fn ready_queue(&self, node: NodeMemory) -> Option<QueueKey> {
        let shared = self.budgets.shared_work();
        let mut position = 0;
        // Later requests leave the work to one that waits for it, or a large one would never get it.
        let mut is_class_awaited = [false; CLASSES];
        let mut is_shared_awaited = false;
        loop {
            let heads = self.queues.iter().filter_map(|(key, queue)| Some((*key, queue.front()?)));
            let (key, head) =
                heads.filter(|(_, it)| it.position > position).min_by_key(|(_, it)| it.position)?;
            position = head.position;
            if !self.has_room(key, node) || (key.needs_work && is_class_awaited[key.class as usize])
            {
                continue;
            }
            let held = self.shared_part(key.class, 0);
            let wanted = self.shared_part(key.class, head.work_bytes) - held;
            if wanted == 0 {
                return Some(key);
            }
            // The request that waits for shared work may wait for one that waits for this broker.
            let is_next = !is_shared_awaited
                || matches!(key.class, RequestClass::Markers | RequestClass::Broker);
            if is_next && held <= shared / 2 {
                let in_use = self.shared_work_in_use();
                if in_use == 0 || in_use + wanted <= shared {
                    return Some(key);
                }
                is_shared_awaited = true;
            }
            is_class_awaited[key.class as usize] = true;
        }
    }

    /// Returns the shared work that a class would hold with `more`.
    fn shared_part(&self, class: RequestClass, more: usize) -> usize {
        (self.work[class as usize] + more).saturating_sub(self.budgets.reserved_work(class))
    }

    fn shared_work_in_use(&self) -> usize {
        RequestClass::ALL.iter().map(|class| self.shared_part(*class, 0)).sum()
    }

    /// Returns the free memory for the responses of a class.
    #[must_use]
    pub fn room(&self, class: RequestClass, node: NodeMemory) -> usize {
        let in_node = if class == RequestClass::Fetch { node.reads } else { node.descriptions };
        let budget = self.budgets.responses(class).unwrap_or(usize::MAX);
        budget.saturating_sub(in_node + self.responses[class as usize])
    }

    /// A replay holds its memory for as long as the disk or the bucket takes, so replays leave a quarter to
    /// the other consumers.
    fn has_room(&self, key: QueueKey, node: NodeMemory) -> bool {
        if key.class == RequestClass::Produce {
            return self
                .storage_behind_since
                .is_none_or(|it| node.now.ms_since(it) >= STORAGE_WAIT_MS);
        }
        let for_replays = || self.budgets.responses(key.class).map_or(0, |all| all - all / 4);
        !key.needs_room
            || (self.room(key.class, node) > 0 && (!key.is_replay || node.reads < for_replays()))
    }

    /// Returns the work of a request that may now wait for other clients. The node counts what it keeps.
    pub fn on_waiting(&mut self, id: ChargeId, has_started_read: bool) {
        self.end_work(id);
        if has_started_read && id.class == RequestClass::Fetch {
            self.replaying.insert(id.conn);
        }
    }

    /// Returns the work of a request, or takes it out of its queue.
    pub fn end_work(&mut self, id: ChargeId) {
        let Some(charge) = self.charges.get_mut(&id) else { return };
        self.work[id.class as usize] -= core::mem::take(&mut charge.work);
        if let Some(key) = charge.queue.take() {
            self.queues.entry(key).or_default().retain(|queued| queued.id != id);
            self.queued -= 1;
        }
    }

    /// Replaces the work of a request with the [size](response_bytes) of its response.
    pub fn on_response(&mut self, id: ChargeId, bytes: usize) {
        self.end_work(id);
        if bytes > 0 && self.budgets.responses(id.class).is_some() {
            self.set_response(id, bytes);
        }
    }

    /// Records that only the encoded response of a request is left.
    pub fn on_encoded(&mut self, id: ChargeId, bytes: usize) {
        let response = self.charge(id).response;
        self.set_response(id, response.min(bytes));
        self.set_input(id, if response > 0 { 0 } else { bytes.saturating_sub(OWN_BYTES) });
    }

    fn set_response(&mut self, id: ChargeId, bytes: usize) {
        let held = core::mem::replace(&mut self.charge(id).response, bytes);
        self.responses[id.class as usize] = self.responses[id.class as usize] - held + bytes;
    }

    /// Returns everything that a request holds.
    pub fn release(&mut self, id: ChargeId) {
        self.end_work(id);
        if let Some(Charge { arrival, input, response, .. }) = self.charges.remove(&id) {
            self.inputs[id.class as usize].set((arrival, id), input, 0);
            self.responses[id.class as usize] -= response;
        }
    }

    /// Forgets a connection. The driver releases its requests.
    pub fn on_closed(&mut self, conn: ConnId) {
        self.replaying.remove(&conn);
        self.slow.remove(&conn);
    }

    /// Records whether a client transfers a request or a response too slowly.
    pub fn set_slow(&mut self, conn: ConnId, is_slow: bool) {
        if is_slow {
            self.slow.insert(conn);
        } else {
            self.slow.remove(&conn);
        }
    }

    /// Returns whether a slow client must be disconnected: it holds memory that a request waits for, and slow
    /// clients together hold more than half of that.
    #[must_use]
    pub fn is_blocking(&self, conn: ConnId) -> bool {
        RequestClass::ALL.into_iter().any(|class| {
            let is_most = |awaited: usize, part: &dyn Fn(ChargeId, &Charge) -> usize| {
                let held = |conn: &ConnId| -> usize {
                    let own = self.charges.range(ChargeId::of(*conn));
                    own.filter(|(id, _)| id.class == class).map(|(id, it)| part(*id, it)).sum()
                };
                held(&conn) > 0 && self.slow.iter().map(held).sum::<usize>() > awaited / 2
            };
            let inputs = &self.inputs[class as usize];
            let input =
                |id, it: &Charge| if inputs.is_waiting((it.arrival, id)) { 0 } else { it.input };
            let is_room_awaited = self.room(class, self.node) == 0
                && (self.queues.iter())
                    .any(|(key, queue)| key.class == class && key.needs_room && !queue.is_empty());
            let budget = self.budgets.responses(class).unwrap_or(0);
            let responses = self.responses[class as usize].max(budget);
            inputs.awaited_bytes().is_some_and(|awaited| is_most(awaited, &input))
                || (is_room_awaited && is_most(responses, &|_, it| it.response))
        })
    }
}
