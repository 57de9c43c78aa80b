//! The optional settings of a producer, and the operations that only scenarios use.

use std::collections::BTreeMap;

use super::steps::OpProgress;
use super::{OpenTransaction, Producer};
use crate::env::Env;
use crate::env::client_library::ClientLibrary;
use crate::history::{PartitionNumber, TxnNumber, is_tombstone, key_of};
use crate::requests::ProducerIdAndEpoch;
use crate::workloads::client::transaction::ProducerSession;
use verdict_core::wire::Response;

/// What an application stores in its checkpoint to continue a transaction after a restart.
#[derive(Clone, Debug)]
struct SavedTransaction {
    writer: ProducerSession,
    open: OpenTransaction,
}

#[derive(Clone, Debug, Default)]
pub(super) struct ScriptState {
    library: ClientLibrary,
    /// Whether batches have no producer ID and no sequence number.
    pub(super) is_plain: bool,
    /// Whether a second batch may follow before the partition has accepted the first.
    pub(super) pipelines_first_batch: bool,
    /// Whether an abort gives up the unacknowledged batches, and their sequences go to the next ones.
    pub(super) reuses_sequences: bool,
    /// The age of a record's timestamp when it is sent.
    pub(super) record_age_ms: i64,
    /// The time for which an offset commit is retried, if it differs from the default.
    pub(super) give_up_us: Option<u64>,
    /// The chosen keys and offsets, and the uses of `anyway`, by the length of the queue at their operation.
    pub(super) values: BTreeMap<usize, u32>,
    /// The length of the queue at the last restart, or initially. A generated producer has none.
    ops_at_restart: Option<usize>,
    pub(super) resumed: Option<TxnNumber>,
    saved: Option<SavedTransaction>,
    pub(super) is_two_phase: bool,
    /// Whether the next InitProducerId keeps the open transaction.
    pub(super) keeps_transaction: bool,
    /// The time limit of each `commit within`, by the length of the queue at that operation.
    pub(super) commit_limits_us: BTreeMap<usize, u64>,
    /// The length of the queue at the running `commit within`, and its deadline.
    pub(super) commit_deadline: Option<(usize, u64)>,
}

/// The settings in which generated producers differ.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProducerSettings {
    pub(crate) own_partition: Option<PartitionNumber>,
    pub(crate) high_sequences: bool,
    pub(crate) uses_old_produce: bool,
    pub(crate) delivery_us: u64,
    pub(crate) backoff_us: u64,
    pub(crate) produce_timeout_ms: i32,
    pub(crate) uses_defaults: bool,
    pub(crate) reuses_sequences: bool,
    pub(crate) has_old_timestamps: bool,
}

impl Producer {
    pub(crate) const fn settings(&self) -> ProducerSettings {
        ProducerSettings {
            own_partition: self.own_partition,
            high_sequences: self.high_sequences,
            uses_old_produce: self.uses_old_produce,
            delivery_us: self.delivery_us,
            backoff_us: self.session.backoff_us(),
            produce_timeout_ms: self.produce_timeout_ms,
            uses_defaults: self.timeout_ms == Self::DEFAULT_TIMEOUT_MS,
            reuses_sequences: self.script.reuses_sequences,
            has_old_timestamps: self.script.record_age_ms > 0,
        }
    }

    pub(crate) const fn library(&self) -> ClientLibrary {
        self.script.library
    }

    pub(crate) const fn imitate(&mut self, library: ClientLibrary) {
        self.script.library = library;
    }

    /// Makes a classic producer abort as librdkafka and KafkaJS do.
    pub(crate) const fn reuse_sequences(&mut self) {
        self.script.reuses_sequences = true;
    }

    /// Makes the records two days old, which exceeds the default `producer.id.expiration.ms`.
    pub(crate) const fn use_old_timestamps(&mut self) {
        self.script.record_age_ms = 2 * 86_400_000;
    }

    pub(crate) const fn disable_idempotence(&mut self) {
        self.script.is_plain = true;
    }

    pub(crate) const fn pipeline_first_batch(&mut self) {
        self.script.pipelines_first_batch = true;
    }

    pub(crate) const fn pipelines_first_batch(&self) -> bool {
        self.script.pipelines_first_batch
    }

    pub(crate) const fn is_plain(&self) -> bool {
        self.script.is_plain
    }

    pub(crate) const fn give_up_after(&mut self, us: u64) {
        self.delivery_us = us;
        self.script.give_up_us = Some(us);
    }

    /// Applies the restart limit to each operation, so that restarts do not cut the script short.
    pub(crate) fn limit_restarts_per_op(&mut self) {
        self.script.ops_at_restart = Some(self.ops.len());
    }

    /// Resets the restart count if the script has advanced since the last restart.
    pub(super) fn forget_restarts_of_earlier_ops(&mut self) {
        if self.script.ops_at_restart.is_some_and(|before| self.ops.len() < before) {
            self.script.ops_at_restart = Some(self.ops.len());
            self.restarts = 0;
        }
    }

    pub(crate) fn choose_values(&mut self, values: BTreeMap<usize, u32>) {
        self.script.values = values;
    }

    /// Allocates a record ID. The ID determines the key, so those with another key are skipped.
    pub(super) fn next_record(&self, env: &mut Env) -> u64 {
        let key = self.script.values.get(&self.ops.len());
        loop {
            let app = env.next_app();
            if key.is_none_or(|key| key_of(app) == u64::from(*key) && !is_tombstone(app)) {
                return app;
            }
        }
    }

    pub(super) fn save(&mut self, env: &mut Env) -> OpProgress {
        if !self.session.is_idle() {
            return OpProgress::Wait;
        }
        if let Some(open) = self.open.clone()
            && !open.failed
        {
            self.script.saved = Some(SavedTransaction { writer: self.writer.clone(), open });
            env.trace_line(self.client, || "saves its transaction".to_owned());
            env.observations.on_save();
        }
        OpProgress::Next
    }

    pub(crate) const fn use_two_phase_commit(&mut self) {
        self.script.is_two_phase = true;
    }

    /// Continues the transaction that InitProducerId has kept. It can commit only if it is the saved one.
    pub(super) fn continue_kept(&mut self, env: &Env, response: &Response) {
        let (Response::InitProducerId(data), Some((_, id))) = (response, &self.writer.id) else {
            return;
        };
        let (pid, epoch) = (data.ongoing_txn_producer_id, data.ongoing_txn_producer_epoch);
        if !core::mem::take(&mut self.script.keeps_transaction) || pid < 0 {
            return;
        }
        let txn = env.outside.txn_of(*id, ProducerIdAndEpoch::new(pid, epoch));
        let failed = self.script.saved.as_ref().map(|saved| saved.open.txn) != txn;
        self.script.resumed = txn;
        self.open = txn.map(|txn| OpenTransaction { txn, touched: true, failed });
    }

    pub(super) fn resume(&mut self, env: &mut Env) -> OpProgress {
        if !self.session.is_idle() {
            return OpProgress::Wait;
        }
        if self.script.is_two_phase {
            (self.skip, self.bump, self.script.keeps_transaction) = (false, false, true);
            return self.begin_init(env);
        }
        let saved = self.script.saved.clone();
        // A fault may have ended the transaction before it was saved.
        self.skip = saved.is_none();
        self.writer.identity = None;
        self.open = None;
        self.bump = false;
        if let Some(SavedTransaction { open, writer }) = saved {
            self.script.resumed = Some(open.txn);
            self.open = Some(open);
            self.writer.resume(writer);
        }
        OpProgress::Next
    }
}
