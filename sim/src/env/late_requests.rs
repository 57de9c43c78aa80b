//! Decides which late requests a broker with the protections cannot recognize.
//!
//! Such a request does the same harm as on Kafka, so a generated world drops it and counts an exemption.
//! Every other late request is delivered, with or without the end of its connection.

use verdict_collections::ChunkMap;
use verdict_core::io::ConnId;
use verdict_core::wire::Request;

use super::Env;
use super::event_queue::{QueuePosition, ScheduledEvent};
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, Exemption};
use crate::requests::RequestKey;

/// An end that follows a request within this time arrives with it.
const SAME_PACKET_US: u64 = 100;
/// The longest time by which the end of a connection follows a late request.
const END_DELAY_MAX_US: u64 = 2_000_000;

/// When a broker sees the end of the connection on which a late request arrives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionEnd {
    WithRequest,
    Later,
}

/// Requests of one client that must take effect in the order in which it sent them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    Transaction,
    Batches { partition: i32 },
    TransactionalOffsets,
    Offsets,
    Heartbeats,
}

impl Purpose {
    fn of(request: &Request) -> Option<Self> {
        Some(match request {
            Request::AddPartitionsToTxn(_) | Request::AddOffsetsToTxn(_) | Request::EndTxn(_) => {
                Self::Transaction
            }
            Request::Produce(produce) => {
                Self::Batches { partition: produce.topics.first()?.partitions.first()?.0 }
            }
            Request::TxnOffsetCommit(_) => Self::TransactionalOffsets,
            Request::OffsetCommit(_) => Self::Offsets,
            Request::ConsumerGroupHeartbeat(_) => Self::Heartbeats,
            _ => return None,
        })
    }
}

/// The highest correlation ids that one broker has seen for one purpose.
#[derive(Clone, Copy, Debug, Default)]
struct LatestRequests {
    received: u32,
    succeeded: u32,
}

/// How far each client has moved on, by purpose and broker.
#[derive(Clone, Debug, Default)]
pub(crate) struct ClientProgress(ChunkMap<(ClientId, Purpose, usize), LatestRequests>);

impl Env {
    /// Notes that a broker receives a request. Returns its purpose, if the protections concern it.
    pub(crate) fn note_progress(
        &mut self,
        key: RequestKey,
        version: i16,
        request: &Request,
    ) -> Option<Purpose> {
        let purpose = Purpose::of(request).filter(|_| self.is_protected(request, version))?;
        let latest = self.latest_requests(key, purpose)?;
        latest.received = latest.received.max(key.corr);
        Some(purpose)
    }

    pub(crate) fn note_success(&mut self, key: RequestKey, purpose: Purpose) {
        if let Some(latest) = self.latest_requests(key, purpose) {
            latest.succeeded = latest.succeeded.max(key.corr);
        }
    }

    fn latest_requests(
        &mut self,
        key: RequestKey,
        purpose: Purpose,
    ) -> Option<&mut LatestRequests> {
        let client = self.network.client_of(key.conn)?;
        let broker = self.broker_of(key.conn);
        Some(self.client_progress.0.entry((client, purpose, broker)).or_default())
    }

    /// Returns whether the network delivers a request after its sender has given up the connection, and
    /// decides when the end of that connection follows.
    pub(crate) fn delivers_late_request(&mut self, key: RequestKey, request: &Request) -> bool {
        let Some(client) = self.network.client_of(key.conn) else { return true };
        // A scenario says itself when a connection ends.
        let is_drawn = self.profile.pacing.is_enabled()
            && self.choices.of(client).below(Label::ConnectionEnd, 3) == 2;
        let end = if is_drawn { ConnectionEnd::Later } else { ConnectionEnd::WithRequest };
        if self.exempts_late_request(client, key, request, end) {
            return false;
        }
        // An unlisted client could still overtake this request, which the broker would not notice.
        if end == ConnectionEnd::Later && self.library_of(client).is_listed() {
            let us = self.choices.of(client).between(Label::ConnectionEnd, 1, END_DELAY_MAX_US);
            self.delay_end(key.conn, us);
        }
        true
    }

    /// Makes the end of a connection arrive later.
    pub(super) fn delay_end(&mut self, conn: ConnId, us: u64) {
        if let Some(position) = self.end_of(conn) {
            self.queue.reschedule(position, position.at_us + us);
        }
    }

    fn end_of(&self, conn: ConnId) -> Option<QueuePosition> {
        let ends = self.queue.entries().filter_map(|(position, event)| {
            matches!(event, ScheduledEvent::ConnClosed { conn: it } if *it == conn)
                .then_some(position)
        });
        ends.min()
    }

    /// Returns whether a later request has overtaken this one, and the manual says that the broker then
    /// handles it as Kafka does.
    fn exempts_late_request(
        &mut self,
        client: ClientId,
        key: RequestKey,
        request: &Request,
        end: ConnectionEnd,
    ) -> bool {
        let Some(purpose) = Purpose::of(request) else { return false };
        let library = self.library_of(client);
        let here = self.broker_of(key.conn);
        let all = (client, purpose, 0)..=(client, purpose, usize::MAX);
        let mut overtaken = self.client_progress.0.range(all).filter(|it| it.1.received > key.corr);
        let is_overtaken = overtaken.clone().next().is_some();
        let is_known_here =
            overtaken.clone().any(|(at, it)| at.2 == here && it.succeeded > key.corr);
        let has_moved = overtaken.any(|(at, _)| at.2 != here);
        if !library.is_listed() {
            let is_next = |it: QueuePosition| it.at_us <= self.now_us + SAME_PACKET_US;
            let arrives_with_end = self.end_of(key.conn).is_some_and(is_next);
            // The retry of a pool can use an older connection, and its connections wait only once.
            let is_recognized = self.network.note_late_request(key.conn, arrives_with_end)
                && end == ConnectionEnd::WithRequest
                && library.pool_size() == 1;
            if self.exempts(Exemption::UnlistedClient, is_overtaken && !is_recognized) {
                return true;
            }
        }
        let applies = has_moved && !is_known_here && !library.may_be_suspected(request);
        self.exempts(Exemption::LateAfterMove, applies)
    }
}
