//! The client side of the transaction protocol, which every simulated producer shares.
//!
//! [`ProducerSession`] corresponds to a client library. It chooses the requests and their versions, keeps
//! the epoch and the sequences, and writes the history. A workload is the application: it decides what
//! to write, when to commit, and what to do after an error.

use std::collections::{BTreeMap, BTreeSet};

use verdict_core::wire::{Request, Response};

use super::error_codes::{DUPLICATE_SEQUENCE_NUMBER, ErrorReaction, ProducerApi, react};
use super::records::{BatchProducer, batch, validated};
use crate::env::Env;
use crate::history::{ClientId, Event, OpOutcome, PartitionNumber, TxnNumber};
use crate::requests::{self, ProducerIdAndEpoch};

/// The kind of producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum ProducerKind {
    /// No transactions; up to five batches in flight.
    Idempotent,
    /// AddPartitionsToTxn before the data, EndTxn v4.
    Classic,
    /// Produce v12 adds partitions implicitly, and EndTxn v5 bumps the epoch.
    V2,
}

impl ProducerKind {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Idempotent => "idempotent",
            Self::Classic => "classic",
            Self::V2 => "v2",
        }
    }

    pub(crate) const fn produce_version(self) -> i16 {
        if matches!(self, Self::Classic) { 11 } else { 12 }
    }
}

/// The purpose of a producer's request.
#[derive(Clone, Debug)]
pub(crate) enum TxnCall {
    Find,
    Init,
    Add(Vec<PartitionNumber>),
    Produce { part: PartitionNumber, apps: Vec<u64> },
    AddOffsets(u16),
    Offsets { group: u16, offsets: Vec<(PartitionNumber, i64)> },
    End { txn: TxnNumber, commit: bool },
}

impl TxnCall {
    pub(crate) fn reaction(&self, code: i16) -> ErrorReaction {
        let api = match self {
            Self::Find => ProducerApi::Other,
            Self::Init => ProducerApi::InitProducerId,
            Self::Add(_) | Self::AddOffsets(_) => ProducerApi::AddToTxn,
            Self::Produce { .. } if code == DUPLICATE_SEQUENCE_NUMBER => {
                return ErrorReaction::Done;
            }
            Self::Produce { .. } => ProducerApi::Produce,
            Self::Offsets { .. } => ProducerApi::TxnOffsetCommit,
            Self::End { .. } => ProducerApi::EndTxn,
        };
        react(api, code)
    }

    /// Adds the outcome of this call to the history.
    pub(crate) fn note(&self, env: &mut Env, client: ClientId, outcome: OpOutcome) {
        match *self {
            Self::Produce { ref apps, .. } => {
                note_outcome(env, client, apps.iter().copied(), outcome, None);
            }
            Self::Offsets { group, ref offsets } => {
                for &(part, offset) in offsets {
                    env.note(client, Event::OffsetEnded { group, part, offset, outcome });
                }
            }
            Self::End { txn, commit } => env.note(client, Event::Ended { txn, commit, outcome }),
            Self::Find | Self::Init | Self::Add(_) | Self::AddOffsets(_) => {}
        }
    }
}

/// A request that a workload must send for its producer.
#[must_use]
pub(crate) struct TxnRequest {
    pub(crate) call: TxnCall,
    pub(crate) version: i16,
    pub(crate) request: Request,
}

impl TxnRequest {
    /// Makes an InitProducerId ask for two-phase commit (KIP-939).
    pub(crate) const fn enable_two_phase(&mut self, keeps_transaction: bool) {
        if let Request::InitProducerId(init) = &mut self.request {
            init.enable2_pc = true;
            init.keep_prepared_txn = keeps_transaction;
            self.version = 6;
        }
    }
}

/// A batch for the main topic.
pub(crate) struct NewBatch {
    pub(crate) txn: Option<TxnNumber>,
    pub(crate) part: PartitionNumber,
    pub(crate) records: Vec<u64>,
    /// Replaces the producer's usual version of Produce.
    pub(crate) version: Option<i16>,
    pub(crate) age_ms: i64,
    pub(crate) timeout_ms: i32,
}

impl NewBatch {
    pub(crate) const fn new(
        txn: Option<TxnNumber>,
        part: PartitionNumber,
        records: Vec<u64>,
    ) -> Self {
        Self { txn, part, records, version: None, age_ms: 0, timeout_ms: 5_000 }
    }
}

/// The state of one producer.
#[derive(Clone, Debug)]
pub(crate) struct ProducerSession {
    client: ClientId,
    kind: ProducerKind,
    /// The transactional ID and its number in the history.
    pub(crate) id: Option<(String, u32)>,
    has_coordinator: bool,
    pub(crate) identity: Option<ProducerIdAndEpoch>,
    /// The next sequence of each partition in this epoch.
    pub(crate) sequences: BTreeMap<PartitionNumber, i32>,
    added_parts: BTreeSet<PartitionNumber>,
    added_groups: BTreeSet<u16>,
}

impl ProducerSession {
    pub(crate) const fn new(
        client: ClientId,
        kind: ProducerKind,
        id: Option<(String, u32)>,
    ) -> Self {
        Self {
            client,
            kind,
            id,
            has_coordinator: false,
            identity: None,
            sequences: BTreeMap::new(),
            added_parts: BTreeSet::new(),
            added_groups: BTreeSet::new(),
        }
    }

    /// Returns a producer without a producer ID, which needs no initialization.
    pub(crate) fn plain(client: ClientId) -> Self {
        Self {
            identity: Some(ProducerIdAndEpoch::NONE),
            ..Self::new(client, ProducerKind::Idempotent, None)
        }
    }

    /// Discards what a producer forgets when its process ends.
    pub(crate) fn restart(&mut self) {
        *self = Self::new(self.client, self.kind, self.id.take());
    }

    /// Continues the transaction of an earlier process.
    pub(crate) fn resume(&mut self, saved: Self) {
        *self = Self { has_coordinator: self.has_coordinator, ..saved };
    }

    pub(crate) const fn current(&self) -> ProducerIdAndEpoch {
        self.identity.expect("the producer is initialized")
    }

    fn transactional_id(&self) -> &str {
        &self.id.as_ref().expect("the producer is transactional").0
    }

    pub(crate) const fn must_find_coordinator(&self) -> bool {
        self.id.is_some() && !self.has_coordinator
    }

    /// Returns the next request of the initialization. With `bumps`, it keeps the producer ID (KIP-360).
    pub(crate) fn init(&self, timeout_ms: i32, bumps: bool) -> TxnRequest {
        let id = self.id.as_ref().map(|(id, _)| id.as_str());
        if self.must_find_coordinator() {
            let request = requests::find_coordinator(self.transactional_id(), 1);
            return TxnRequest { call: TxnCall::Find, version: 4, request };
        }
        let known = match self.identity {
            Some(known) if bumps => known,
            _ => ProducerIdAndEpoch::NONE,
        };
        let request = requests::init_producer_id(id, timeout_ms, known);
        TxnRequest { call: TxnCall::Init, version: 4, request }
    }

    pub(crate) fn begin(&mut self, env: &mut Env) -> TxnNumber {
        let &(_, id) = self.id.as_ref().expect("the producer is transactional");
        let txn = env.next_txn();
        env.note(self.client, Event::Begun { txn, id });
        self.added_parts.clear();
        self.added_groups.clear();
        txn
    }

    /// Returns the request that must succeed before a transaction writes to a partition, if there is one.
    /// It also adds the partitions of `queued` records.
    pub(crate) fn add_partition(
        &self,
        part: PartitionNumber,
        queued: impl IntoIterator<Item = PartitionNumber>,
    ) -> Option<TxnRequest> {
        if self.kind != ProducerKind::Classic || self.added_parts.contains(&part) {
            return None;
        }
        let mut parts = vec![part];
        for part in queued {
            if !parts.contains(&part) {
                parts.push(part);
            }
        }
        let request = requests::add_partitions(self.transactional_id(), self.current(), &parts);
        Some(TxnRequest { call: TxnCall::Add(parts), version: 3, request })
    }

    pub(crate) fn has_group(&self, group: u16) -> bool {
        self.kind != ProducerKind::Classic || self.added_groups.contains(&group)
    }

    /// Returns the request that must succeed before a transaction commits offsets, if there is one.
    pub(crate) fn add_group(&self, group: u16) -> Option<TxnRequest> {
        if self.has_group(group) {
            return None;
        }
        let request =
            requests::add_offsets(self.transactional_id(), self.current(), &format!("g{group}"));
        Some(TxnRequest { call: TxnCall::AddOffsets(group), version: 3, request })
    }

    /// Gives a batch its sequences, and adds its records to the history. `announce` precedes each record,
    /// and gets its position.
    pub(crate) fn produce(
        &mut self,
        env: &mut Env,
        new: NewBatch,
        announce: impl Fn(&mut Env, usize),
    ) -> TxnRequest {
        let NewBatch { txn, part, records, .. } = new;
        let ProducerIdAndEpoch { pid, epoch } = self.current();
        let next = self.sequences.entry(part).or_insert(0);
        let first = *next;
        let sequence_at =
            |index: usize| if pid < 0 { -1 } else { first.wrapping_add(index as i32) & i32::MAX };
        *next = sequence_at(records.len());
        for (index, &app) in records.iter().enumerate() {
            announce(env, index);
            let sequence = sequence_at(index);
            env.note(self.client, Event::Sent { app, part, txn, pid, epoch, sequence });
            if new.age_ms > 0 {
                env.reads.record_ages_ms.insert(app, new.age_ms);
            }
        }
        let writer =
            BatchProducer { pid, epoch, sequence: sequence_at(0), transactional: txn.is_some() };
        let version = new.version.unwrap_or(self.kind.produce_version());
        let batch = validated(batch(writer, env.wall_ms() - new.age_ms, &records), version);
        let id = txn.map(|_| self.transactional_id());
        let request = requests::produce(id, part, batch, new.timeout_ms);
        TxnRequest { call: TxnCall::Produce { part, apps: records }, version, request }
    }

    /// `owner` is the history's number of the member that commits.
    pub(crate) fn commit_offsets(
        &self,
        env: &mut Env,
        txn: TxnNumber,
        group: u16,
        offsets: Vec<(PartitionNumber, i64)>,
        owner: Option<u32>,
    ) -> TxnRequest {
        let txn = Some(txn);
        for &(part, offset) in &offsets {
            env.note(self.client, Event::OffsetAsked { group, part, offset, txn, owner });
        }
        let id = self.transactional_id();
        let request =
            requests::txn_offset_commit(id, self.current(), &format!("g{group}"), &offsets);
        let version = if self.kind == ProducerKind::V2 { 5 } else { 3 };
        TxnRequest { call: TxnCall::Offsets { group, offsets }, version, request }
    }

    pub(crate) fn end(&self, env: &mut Env, txn: TxnNumber, commit: bool) -> TxnRequest {
        env.note(self.client, Event::EndAsked { txn, commit });
        self.end_again(txn, commit)
    }

    /// Repeats an EndTxn that the history already has.
    pub(crate) fn end_again(&self, txn: TxnNumber, commit: bool) -> TxnRequest {
        let request = requests::end_txn(self.transactional_id(), self.current(), commit);
        let version = if self.kind == ProducerKind::V2 { 5 } else { 4 };
        TxnRequest { call: TxnCall::End { txn, commit }, version, request }
    }

    /// Applies a successful response, and adds it to the history. Returns whether it starts an epoch.
    pub(crate) fn on_success(
        &mut self,
        env: &mut Env,
        call: &TxnCall,
        response: &Response,
    ) -> bool {
        match call {
            TxnCall::Find => self.has_coordinator = true,
            TxnCall::Add(parts) => self.added_parts.extend(parts),
            TxnCall::AddOffsets(group) => self.added_groups.extend([*group]),
            TxnCall::Produce { apps, .. } => {
                let base = requests::base_offset(response);
                note_outcome(env, self.client, apps.iter().copied(), OpOutcome::Ok, base);
            }
            _ => call.note(env, self.client, OpOutcome::Ok),
        }
        let identity = match response {
            Response::InitProducerId(data) => {
                let pid = data.producer_id;
                let epoch = data.producer_epoch;
                // The partition leaders learn of the fencing from markers, which a kept transaction lacks.
                if let Some((_, id)) = self.id
                    && data.ongoing_txn_producer_id < 0
                {
                    env.note(self.client, Event::Initialized { id, pid, epoch });
                }
                ProducerIdAndEpoch::new(pid, epoch)
            }
            Response::EndTxn(data) if self.kind == ProducerKind::V2 && data.producer_id >= 0 => {
                ProducerIdAndEpoch::new(data.producer_id, data.producer_epoch)
            }
            _ => return false,
        };
        self.identity = Some(identity);
        self.sequences.clear();
        true
    }

    pub(crate) fn trace_identity(&self, env: &mut Env) {
        let ProducerIdAndEpoch { pid, epoch } = self.current();
        env.trace_line(self.client, || format!("is initialized as producer {pid} epoch {epoch}"));
    }
}

/// Adds the outcome of a batch to the history. `base` is the offset in the response.
pub(crate) fn note_outcome(
    env: &mut Env,
    client: ClientId,
    records: impl IntoIterator<Item = u64>,
    outcome: OpOutcome,
    base: Option<i64>,
) {
    for (index, app) in (0..).zip(records) {
        let offset = base.filter(|base| *base >= 0).map(|base| base + index);
        env.note(client, Event::SendEnded { app, outcome, offset });
    }
}
