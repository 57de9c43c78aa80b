//! The queue of scheduled events, ordered by time and then by insertion order.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;
use verdict_collections::IndirectSort;
use verdict_core::clean::CleanerJobResult;
use verdict_core::cluster::{
    BucketOp, BucketOutcome, BucketTicket, ClusterInput, ConfirmId, ObjectVersion, SharedChange,
};
use verdict_core::io::{ConnId, IoQueue, RequestId, Ticket};
use verdict_core::partition::RecompressionResult;
use verdict_core::request_memory::ChargeId;
use verdict_core::wire::{Request, Response};

use crate::faults::choices::Situation;
use crate::history::ClientId;

/// The simulated outcome of a bucket operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BucketOpFate {
    /// The operation is applied and the broker receives the response.
    Success,
    /// The operation is applied but the response is lost.
    ResponseLost,
    /// The PUT is applied but reports an existing object, because it was retried in transit.
    Repeated,
    /// The PUT is not applied and reports an existing object, because of a concurrent request for
    /// the same key.
    Conflict,
    /// The request is lost.
    RequestLost,
    /// The request is not applied, and its connection stays open without a response.
    RequestHangs,
    /// The operation is applied, and the connection stays open without a complete response. A read
    /// delivers half of its data.
    ResponseHangs,
}

/// An event that is scheduled for a simulated time.
#[derive(Clone, Debug)]
pub(crate) enum ScheduledEvent {
    /// A client's timer fires.
    Wake { client: ClientId },
    /// A request reaches a broker.
    RequestArrives { conn: ConnId, corr: u32, version: i16, request: Box<Request> },
    /// A broker detects that a connection is closed.
    ConnClosed { conn: ConnId },
    /// A response reaches a client. `is_stale` is set if it came from a stale leader.
    ResponseArrives {
        client: ClientId,
        conn: ConnId,
        corr: u32,
        api: &'static str,
        is_stale: bool,
        response: Box<Response>,
    },
    /// A client detects that a connection is closed.
    ClientDisconnected { client: ClientId, conn: ConnId },
    /// A node's timer fires.
    Tick { broker: usize, incarnation: u32 },
    /// A file operation completes.
    FileDone { broker: usize, incarnation: u32, lane: IoQueue },
    /// A node's background job completes.
    JobDone { broker: usize, incarnation: u32, ticket: Ticket, done: Box<CleanerJobResult> },
    /// A broker has recompressed the batches of a request.
    Recompressed { broker: usize, incarnation: u32, id: RequestId, done: RecompressionResult },
    /// A slow client has read a response, whose memory becomes free.
    ResponseRead { broker: usize, incarnation: u32, charge: ChargeId },
    /// A node restarts.
    Restart { broker: usize, incarnation: u32 },
    /// The supervisor kills a node that reported a fatal error.
    Kill { broker: usize, incarnation: u32 },
    /// A cluster input reaches a broker.
    ClusterInput { broker: usize, incarnation: u32, input: Box<ClusterInput> },
    /// A broker's commit request reaches the simulated shared store.
    Confirm { broker: usize, incarnation: u32, id: ConfirmId, changes: Vec<SharedChange> },
    /// A broker's operation reaches the bucket.
    Bucket {
        broker: usize,
        incarnation: u32,
        ticket: BucketTicket,
        op: Box<BucketOp>,
        fate: BucketOpFate,
        sent_us: u64,
    },
    /// A broker receives a part of the response to a read from the bucket.
    BucketData {
        broker: usize,
        incarnation: u32,
        request: BucketTicket,
        version: ObjectVersion,
        bytes: Bytes,
    },
    /// The timer of a broker's bucket queue fires.
    BucketTimer { broker: usize, incarnation: u32 },
    /// A broker receives the current leader assignments.
    LeaderUpdate { broker: usize },
    /// An inter-broker request times out.
    PeerTimeout { conn: ConnId },
    /// A scripted fault is due.
    ScriptedFault,
}

impl ScheduledEvent {
    pub(crate) fn as_request(&self) -> Option<&Request> {
        if let Self::RequestArrives { request, .. } = self { Some(request) } else { None }
    }

    pub(crate) fn is_marker_response(&self) -> bool {
        matches!(self, Self::ClusterInput { input, .. }
            if matches!(**input, ClusterInput::Answer { result: Ok(Response::WriteTxnMarkers(_)), .. }))
    }

    /// Classifies the event, so that the shrinker can fire a fault at a similar event of another
    /// run. Polls differ from writes, because polls are frequent and rarely matter to a failure.
    pub(crate) fn situation(&self) -> Situation {
        let last_write = match self {
            Self::RequestArrives { request, .. } => matches!(
                **request,
                Request::Produce(_)
                    | Request::InitProducerId(_)
                    | Request::AddPartitionsToTxn(_)
                    | Request::AddOffsetsToTxn(_)
                    | Request::TxnOffsetCommit(_)
                    | Request::EndTxn(_)
                    | Request::WriteTxnMarkers(_)
            )
            .then(|| request.key()),
            _ => None,
        };
        let event_kind = match self {
            Self::RequestArrives { .. } if last_write.is_some() => 1,
            Self::RequestArrives { .. } => 2,
            Self::Wake { .. } | Self::ResponseArrives { .. } => 3,
            Self::Tick { .. } => 4,
            Self::FileDone { .. } => 5,
            Self::ClusterInput { input, .. } => match **input {
                ClusterInput::Bucket { result: Ok(BucketOutcome::Done), .. } => 6,
                ClusterInput::Bucket { .. } => 7,
                _ => 8,
            },
            _ => 0,
        };
        Situation { event_kind, last_write }
    }
}

/// The time (64 bits), insertion order (32 bits) and slot (32 bits) of an event, packed into one
/// integer so that the heap can compare and move it cheaply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct HeapKey(u128);

impl HeapKey {
    fn new(at_us: u64, ordinal: u32, slot: u32) -> Self {
        Self(u128::from(at_us) << 64 | u128::from(ordinal) << 32 | u128::from(slot))
    }

    const fn at_us(self) -> u64 {
        (self.0 >> 64) as u64
    }

    const fn ordinal(self) -> u32 {
        (self.0 >> 32) as u32
    }

    const fn slot(self) -> usize {
        (self.0 & u32::MAX as u128) as usize
    }
}

/// The position of an event in the queue. Positions sort in the default order of delivery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueuePosition {
    pub(crate) at_us: u64,
    /// The insertion order, which identifies the event for the whole run.
    pub(crate) ordinal: u32,
    pub(crate) slot: usize,
}

/// A priority queue of scheduled events.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventQueue {
    heap: BinaryHeap<Reverse<HeapKey>>,
    slots: Vec<Option<ScheduledEvent>>,
    free: Vec<u32>,
    next_ordinal: u32,
}

impl EventQueue {
    pub(crate) fn push(&mut self, at_us: u64, event: ScheduledEvent) {
        let ordinal = self.next_ordinal;
        self.next_ordinal += 1;
        let slot = self.free.pop().unwrap_or_else(|| {
            self.slots.push(None);
            (self.slots.len() - 1) as u32
        });
        self.slots[slot as usize] = Some(event);
        self.heap.push(Reverse(HeapKey::new(at_us, ordinal, slot)));
    }

    /// Returns the slot, time and contents of all scheduled events, in order.
    pub(crate) fn pending(&self) -> impl Iterator<Item = (usize, u64, &ScheduledEvent)> {
        let mut planned: Vec<HeapKey> = self.heap.iter().map(|&Reverse(planned)| planned).collect();
        planned.order_by(Ord::cmp);
        planned.into_iter().filter_map(|planned| {
            let event = self.slots[planned.slot()].as_ref()?;
            Some((planned.slot(), planned.at_us(), event))
        })
    }

    /// Returns all scheduled events, in no particular order.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (QueuePosition, &ScheduledEvent)> {
        self.heap.iter().filter_map(|&Reverse(key)| {
            let position =
                QueuePosition { at_us: key.at_us(), ordinal: key.ordinal(), slot: key.slot() };
            Some((position, self.slots[position.slot].as_ref()?))
        })
    }

    /// Returns the ordinal that the next event will get.
    pub(crate) const fn next_ordinal(&self) -> u32 {
        self.next_ordinal
    }

    pub(crate) fn get(&self, slot: usize) -> &ScheduledEvent {
        self.slots[slot].as_ref().expect("a slot is occupied until its event is removed")
    }

    pub(crate) fn get_mut(&mut self, slot: usize) -> &mut ScheduledEvent {
        self.slots[slot].as_mut().expect("a slot is occupied until its event is removed")
    }

    /// Moves an event to another time. It keeps its ordinal.
    pub(crate) fn reschedule(&mut self, position: QueuePosition, at_us: u64) {
        self.heap.retain(|Reverse(planned)| planned.slot() != position.slot);
        self.heap.push(Reverse(HeapKey::new(at_us, position.ordinal, position.slot as u32)));
    }

    /// Removes the event in a slot, regardless of its position in the queue.
    pub(crate) fn remove(&mut self, slot: usize) -> ScheduledEvent {
        self.heap.retain(|Reverse(planned)| planned.slot() != slot);
        self.free.push(slot as u32);
        self.slots[slot].take().expect("a slot is occupied until its event is removed")
    }

    pub(crate) fn pop(&mut self) -> Option<(u64, ScheduledEvent)> {
        let Reverse(planned) = self.heap.pop()?;
        self.free.push(planned.slot() as u32);
        let event = self.slots[planned.slot()].take();
        Some((planned.at_us(), event.expect("a slot is occupied until its event is removed")))
    }
}
