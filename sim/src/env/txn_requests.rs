//! Records transactional requests and their responses in the history.
//!
//! In a cluster without a bucket, a former coordinator may respond from stale state. Such responses
//! are flagged.

use kacrab_protocol::generated::{EndTxnResponseData, ErrorCode, InitProducerIdResponseData};
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::io::ConnId;
use verdict_core::types::PartitionId;
use verdict_core::wire::{Request, Response, code_of};

use crate::client_requests::RequestKey;
use crate::client_requests::TOPIC;

use crate::disk::AgedEpochs;
use crate::env::Env;
use crate::history::{ClientId, Event, PartitionNumber, TxnRequestKind};

/// The known transactional ids and the outstanding requests for them.
#[derive(Clone, Debug, Default)]
pub(crate) struct TxnRequests {
    ids: ChunkMap<String, u32>,
    /// Requests that are recorded and have no response yet.
    outstanding: ChunkSet<(ConnId, u32)>,
    /// Requests that the running node has received and that have no successful response. In a
    /// cluster, the value is the coordinator's partition, and requests that go through another
    /// broker are excluded.
    begun: ChunkMap<(ConnId, u32), Option<PartitionId>>,
}

/// Returns a unique number for an attempt, from its connection and correlation id.
const fn attempt_number(conn: ConnId, corr: u32) -> u64 {
    (conn.0 << 32) | corr as u64
}

/// Returns the transactional id, producer id, producer epoch and operation of a request.
fn txn_fields(request: &Request, version: i16) -> Option<(&str, i64, i16, TxnRequestKind)> {
    Some(match request {
        Request::InitProducerId(init) => {
            let ask = TxnRequestKind::Init { timeout_ms: init.transaction_timeout_ms };
            let id = init.transactional_id.as_ref()?.as_str();
            (id, init.producer_id, init.producer_epoch, ask)
        }
        Request::AddPartitionsToTxn(add) if version < 4 => {
            let topics =
                add.v3_and_below_topics.iter().filter(|topic| topic.name.as_str() == TOPIC);
            let parts = topics
                .flat_map(|topic| topic.partitions.iter().map(|&part| part as PartitionNumber));
            let ask = TxnRequestKind::AddPartitions { parts: parts.collect() };
            let id = add.v3_and_below_transactional_id.as_str();
            (id, add.v3_and_below_producer_id, add.v3_and_below_producer_epoch, ask)
        }
        Request::AddOffsetsToTxn(add) => {
            let ask = TxnRequestKind::AddOffsets { group: group_number(add.group_id.as_str())? };
            (add.transactional_id.as_str(), add.producer_id, add.producer_epoch, ask)
        }
        Request::EndTxn(end) => {
            let ask = TxnRequestKind::End { commit: end.committed, bumps: version >= 5 };
            (end.transactional_id.as_str(), end.producer_id, end.producer_epoch, ask)
        }
        Request::Produce(produce) => {
            let id = produce.transactional_id.as_ref()?.as_str();
            let topic = produce.topics.first()?;
            let (part, records) = topic.partitions.first()?;
            let header = records.header()?;
            let part = (topic.name.as_str() == TOPIC).then_some(*part as PartitionNumber);
            let ask = TxnRequestKind::Produce { part, adds: version >= 12 };
            (id, header.producer_id, header.producer_epoch, ask)
        }
        Request::TxnOffsetCommit(commit) => {
            let group = group_number(commit.group_id.as_str())?;
            let ask = TxnRequestKind::CommitOffsets { group, adds: version >= 5 };
            (commit.transactional_id.as_str(), commit.producer_id, commit.producer_epoch, ask)
        }
        _ => return None,
    })
}

fn group_number(name: &str) -> Option<u16> {
    name.strip_prefix('g')?.parse().ok()
}

impl Env {
    /// Sets the transactional ids and their numbers.
    pub(crate) fn with_ids(mut self, ids: impl Iterator<Item = (String, u32)>) -> Self {
        self.txn_requests.ids = ids.collect();
        self
    }

    /// Records that an attempt was sent. `beside` marks a duplicate that the client does not know
    /// about.
    pub(crate) fn note_request(
        &mut self,
        client: ClientId,
        key: RequestKey,
        version: i16,
        request: &Request,
        is_duplicate: bool,
    ) {
        let RequestKey { conn, corr } = key;

        let Some((id, pid, epoch, ask)) = txn_fields(request, version) else { return };
        let Some(&id) = self.txn_requests.ids.get(id) else { return };
        self.txn_requests.outstanding.insert((conn, corr));
        let request = attempt_number(conn, corr);
        let conn = if is_duplicate { 0 } else { conn.0 };
        let event = Event::TxnAsked { request, conn, id, pid, epoch, ask };
        self.history.push(self.now_us, client, event);
    }

    /// Records that an attempt was lost before it reached the node.
    pub(crate) fn note_lost(&mut self, conn: ConnId, corr: u32) {
        self.trace.update_timeline(|timeline| timeline.mark_lost((conn, corr, false)));
        if self.txn_requests.outstanding.remove(&(conn, corr)) {
            let request = attempt_number(conn, corr);
            let arrived = false;
            self.history.push(self.now_us, 0, Event::TxnSettled { request, arrived });
        }
    }

    /// Records that the node started to handle an attempt.
    pub(crate) fn note_begun(&mut self, broker: usize, key: RequestKey, request: &Request) {
        self.note_static_join(key.conn, request);
        let coordinated = self.begin_request(broker, key, request);
        let at = (key.conn, key.corr);
        let counts = coordinated.is_some() || !self.is_cluster();
        if counts && self.txn_requests.outstanding.contains(&at) {
            self.txn_requests.begun.insert(at, coordinated);
        }
    }

    /// Records a node crash: each attempt that it had started has either taken effect or never
    /// will. This does not hold in a cluster, where its commits may still be in flight.
    pub(crate) fn note_crash(&mut self) {
        if !self.is_cluster() {
            self.settle(|_| true);
        }
    }

    /// Records a coordinator change: each attempt that the previous coordinator had started has
    /// either taken effect or never will. The new coordinator's wall clock may differ.
    pub(crate) fn note_leader_change(&mut self, id: PartitionId) {
        self.settle(|coordinated| coordinated == Some(id));
        if self.clocks_differ && self.is_txn_coordinator_partition(id) {
            self.history.push(self.now_us, 0, Event::ClockJumped);
        }
    }

    fn settle(&mut self, is_over: impl Fn(Option<PartitionId>) -> bool) {
        let begun = core::mem::take(&mut self.txn_requests.begun).into_iter();
        let (over, left): (ChunkMap<_, _>, _) = begun.partition(|(_, of)| is_over(*of));
        self.txn_requests.begun = left;
        for (conn, corr) in over.into_keys() {
            let request = attempt_number(conn, corr);
            let arrived = true;
            self.history.push(self.now_us, 0, Event::TxnSettled { request, arrived });
        }
    }

    /// Records the producer epochs that were advanced.
    pub(crate) fn note_aged(&mut self, aged: AgedEpochs) {
        self.has_aged_epochs = true;
        for (id, moved) in aged {
            if let (Some(&id), Some((pid, epoch))) = (self.txn_requests.ids.get(&id), moved) {
                self.history.push(self.now_us, 0, Event::EpochMoved { id, pid, epoch });
            }
        }
    }

    /// Records that `transaction.version` may have this level from now on.
    pub fn note_level(&mut self, level: i16) {
        self.history.push(self.now_us, 0, Event::Level { level });
    }

    /// Records the response to an attempt.
    pub(crate) fn note_response(
        &mut self,
        client: ClientId,
        conn: ConnId,
        corr: u32,
        response: &Response,
    ) {
        if !self.txn_requests.outstanding.remove(&(conn, corr)) {
            return;
        }
        let (pid, epoch) = match response {
            Response::InitProducerId(InitProducerIdResponseData {
                producer_id,
                producer_epoch,
                ..
            })
            | Response::EndTxn(EndTxnResponseData { producer_id, producer_epoch, .. }) => {
                (*producer_id, *producer_epoch)
            }
            _ => (-1, -1),
        };
        let request = attempt_number(conn, corr);
        let code = code_of(response);
        if code == 0 {
            self.txn_requests.begun.remove(&(conn, corr));
        }
        let error = ErrorCode::from(code);
        let member = matches!(
            error,
            ErrorCode::IllegalGeneration
                | ErrorCode::UnknownMemberId
                | ErrorCode::StaleMemberEpoch
                | ErrorCode::FencedInstanceId
        );
        if member || matches!(error, ErrorCode::InvalidProducerEpoch | ErrorCode::ProducerFenced) {
            self.history.push(self.now_us, client, Event::Fenced { member });
        }
        let of_old = self.is_response_stale();
        let event = Event::TxnAnswered { request, code, pid, epoch, of_old };
        self.history.push(self.now_us, client, event);
    }
}
