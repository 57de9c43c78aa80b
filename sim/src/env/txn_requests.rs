//! Records transactional requests and their responses in the history.
//!
//! In a cluster without a bucket, a former coordinator may respond from stale state. Such responses
//! are flagged.

use kacrab_protocol::generated::{EndTxnResponseData, ErrorCode, InitProducerIdResponseData};
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::io::ConnId;
use verdict_core::types::PartitionId;
use verdict_core::wire::{Request, Response, code_of};

use super::disk::AgedEpochs;
use super::holds::ProtocolStep;
use crate::env::Env;
use crate::env::cluster::BrokerIncarnation;
use crate::history::{ClientId, Event, Exemption, History, PartitionNumber, TxnRequestKind};
use crate::requests::{RequestKey, TOPIC};

/// The number of the first transactional id of a service, well above those of other clients.
const FIRST_SERVICE_ID: u32 = 3_000;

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
    /// Whether producer epochs have been advanced to near exhaustion.
    has_aged_epochs: bool,
}

/// Returns a unique number for an attempt, from its connection and correlation id.
const fn attempt_number(conn: ConnId, corr: u32) -> u64 {
    (conn.0 << 32) | corr as u64
}

/// Returns the transactional id, producer id, producer epoch and operation of a request.
fn txn_fields(request: &Request, version: i16) -> Option<(&str, i64, i16, TxnRequestKind)> {
    Some(match request {
        Request::InitProducerId(init) => {
            let is_two_phase = init.enable2_pc && init.keep_prepared_txn;
            let timeout_ms = if is_two_phase { -1 } else { init.transaction_timeout_ms };
            let ask = TxnRequestKind::Init { timeout_ms };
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

impl TxnRequests {
    /// Sets the transactional ids and their numbers.
    pub(crate) fn set_ids(&mut self, ids: impl Iterator<Item = (String, u32)>) {
        self.ids = ids.collect();
    }

    /// Returns the number of a transactional id that a service has chosen.
    pub(crate) fn add_id(&mut self, id: &str) -> u32 {
        let next = FIRST_SERVICE_ID + self.ids.len() as u32;
        *self.ids.entry(id.to_owned()).or_insert(next)
    }

    /// Returns the number of known transactional ids that have this prefix.
    pub(crate) fn count_ids(&self, prefix: &str) -> usize {
        self.ids.keys().filter(|id| id.starts_with(prefix)).count()
    }

    /// Starts to track an attempt and returns its event, if it is for a known transactional id.
    fn on_send(
        &mut self,
        key: RequestKey,
        version: i16,
        request: &Request,
        is_duplicate: bool,
    ) -> Option<Event> {
        let RequestKey { conn, corr } = key;
        let (id, pid, epoch, ask) = txn_fields(request, version)?;
        let id = *self.ids.get(id)?;
        self.outstanding.insert((conn, corr));
        let request = attempt_number(conn, corr);
        let conn = if is_duplicate { 0 } else { conn.0 };
        Some(Event::TxnAsked { request, conn, id, pid, epoch, ask })
    }

    fn on_lost(&mut self, history: &mut History, now_us: u64, conn: ConnId, corr: u32) {
        if self.outstanding.remove(&(conn, corr)) {
            let request = attempt_number(conn, corr);
            history.push(now_us, 0, Event::TxnSettled { request, arrived: false });
        }
    }

    fn on_begin(&mut self, key: RequestKey, coordinated: Option<PartitionId>) {
        let at = (key.conn, key.corr);
        if self.outstanding.contains(&at) {
            self.begun.insert(at, coordinated);
        }
    }

    fn settle(
        &mut self,
        history: &mut History,
        now_us: u64,
        is_over: impl Fn(Option<PartitionId>) -> bool,
    ) {
        let begun = core::mem::take(&mut self.begun).into_iter();
        let (over, left): (ChunkMap<_, _>, _) = begun.partition(|(_, of)| is_over(*of));
        self.begun = left;
        for (conn, corr) in over.into_keys() {
            let request = attempt_number(conn, corr);
            let arrived = true;
            history.push(now_us, 0, Event::TxnSettled { request, arrived });
        }
    }

    /// Records the producer epochs that were advanced.
    pub(crate) fn on_aged(&mut self, history: &mut History, now_us: u64, aged: AgedEpochs) {
        self.has_aged_epochs = true;
        for (id, moved) in aged {
            if let (Some(&id), Some((pid, epoch))) = (self.ids.get(&id), moved) {
                history.push(now_us, 0, Event::EpochMoved { id, pid, epoch });
            }
        }
    }

    /// Records the response to an attempt. `is_stale` marks a response from a stale leader.
    pub(crate) fn on_response(
        &mut self,
        history: &mut History,
        now_us: u64,
        client: ClientId,
        key: RequestKey,
        response: &Response,
        is_stale: bool,
    ) {
        let RequestKey { conn, corr } = key;
        if !self.outstanding.remove(&(conn, corr)) {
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
            self.begun.remove(&(conn, corr));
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
            history.push(now_us, client, Event::Fenced { member });
        }
        let event = Event::TxnAnswered { request, code, pid, epoch, of_old: is_stale };
        history.push(now_us, client, event);
    }

    pub(crate) const fn has_aged_epochs(&self) -> bool {
        self.has_aged_epochs
    }
}

impl Env {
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
        if let Some(event) = self.txn_requests.on_send(key, version, request, is_duplicate) {
            self.history.push(self.now_us, client, event);
        }
    }

    /// Records that an attempt was lost before it reached the node.
    pub(crate) fn note_lost(&mut self, conn: ConnId, corr: u32) {
        self.trace.update_timeline(|timeline| timeline.mark_lost((conn, corr, false)));
        self.txn_requests.on_lost(&mut self.history, self.now_us, conn, corr);
    }

    /// Records that an attempt had no effect, if one of a scenario's limits on state has rejected it.
    pub(crate) fn note_if_limited(&mut self, key: RequestKey) {
        self.responder.is_limited = self.limited_requests.remove(&(key.conn, key.corr));
        if self.exempts(Exemption::StateLimit, self.responder.is_limited) {
            self.txn_requests.begun.remove(&(key.conn, key.corr));
            self.txn_requests.on_lost(&mut self.history, self.now_us, key.conn, key.corr);
        }
    }

    /// Records that the node started to handle an attempt.
    pub(crate) fn note_begun(
        &mut self,
        process: BrokerIncarnation,
        key: RequestKey,
        request: &Request,
    ) {
        self.note_static_join(key.conn, request);
        self.durable.iter_mut().for_each(|durable| durable.on_request(request));
        if let Request::DescribeProducers(describe) = request
            && let Some(from) = self.peer(key.conn).map(|peer| peer.from)
        {
            self.cluster_mut().note_describe_forwarded(from, describe);
        }
        let coordinated = match &mut self.cluster {
            Some(cluster) => cluster.begin_request(self.now_us, process, key, request),
            None => None,
        };
        if coordinated.is_some() || !self.is_cluster() {
            self.txn_requests.on_begin(key, coordinated);
        }
    }

    /// Records a node crash: each attempt that it had started has either taken effect or never
    /// will. This does not hold in a cluster, where its commits may still be in flight.
    pub(crate) fn note_crash(&mut self) {
        if !self.is_cluster() {
            self.txn_requests.settle(&mut self.history, self.now_us, |_| true);
        }
    }

    /// Records a coordinator change: each attempt that the previous coordinator had started has
    /// either taken effect or never will. The new coordinator's wall clock may differ.
    pub(crate) fn note_leader_change(&mut self, id: PartitionId) {
        self.report_leader(id);
        self.holds.on_step(ProtocolStep::Move);
        if self.cluster_mut().is_txn_coordinator_partition(id) {
            self.holds.on_step(ProtocolStep::CoordinatorMove);
        }
        self.txn_requests
            .settle(&mut self.history, self.now_us, |coordinated| coordinated == Some(id));
        if self.clocks_differ && self.cluster_mut().is_txn_coordinator_partition(id) {
            self.history.push(self.now_us, 0, Event::ClockJumped);
        }
    }

    /// Records that `transaction.version` may have this level from now on.
    pub(crate) fn note_level(&mut self, level: i16) {
        self.history.push(self.now_us, 0, Event::Level { level });
    }
}
