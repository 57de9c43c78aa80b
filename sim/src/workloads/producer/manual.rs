//! Lets a user inspect a producer and give it operations while the world runs.

use std::collections::BTreeMap;

use serde::Serialize;
use verdict_core::io::ConnId;
use verdict_core::wire::code_name;

use super::{Producer, ProducerCall, ProducerKind};
use crate::env::Env;
use crate::history::{ClientId, PartitionNumber, TxnNumber};
use crate::workloads::ClientOp;
use crate::workloads::client::transaction::TxnCall;

/// The state of a producer, as the producer itself knows it.
#[derive(Debug, Serialize)]
pub(crate) struct ProducerView {
    transactional_id: Option<String>,
    producer_id: Option<i64>,
    epoch: Option<i16>,
    /// The next sequence number, by partition.
    sequences: BTreeMap<PartitionNumber, i32>,
    /// The open transaction.
    transaction: Option<TxnNumber>,
    /// The number of operations that have not started.
    queued: usize,
    /// The error in the last response.
    error: Option<String>,
    /// Whether a transaction is open after the queued operations.
    ends_in_transaction: bool,
}

impl Producer {
    pub(crate) fn view(&self) -> ProducerView {
        ProducerView {
            transactional_id: self.writer.id.as_ref().map(|(id, _)| id.clone()),
            producer_id: self.writer.identity.map(|identity| identity.pid),
            epoch: self.writer.identity.map(|identity| identity.epoch),
            sequences: self.writer.sequences.clone(),
            transaction: self.open.as_ref().map(|open| open.txn),
            queued: self.ops.len(),
            error: (self.last_code != 0).then(|| code_name(self.last_code)),
            ends_in_transaction: self.ends_in_transaction(),
        }
    }

    /// Returns whether a transaction is open after the queued operations.
    pub(crate) fn ends_in_transaction(&self) -> bool {
        let is_ending = self
            .session
            .calls()
            .any(|call| matches!(call.kind, ProducerCall::Txn(TxnCall::End { .. })));
        self.ops.iter().fold(self.open.is_some() && !is_ending, |is_open, op| match op {
            ClientOp::Begin => self.writer.id.is_some(),
            ClientOp::Commit | ClientOp::Abort | ClientOp::Init | ClientOp::Die => false,
            _ => is_open,
        })
    }

    /// Queues an operation, or returns the reason why a Kafka client would reject the call.
    pub(crate) fn enqueue(&mut self, env: &mut Env, op: ClientOp) -> Result<(), &'static str> {
        let is_transactional = self.kind != ProducerKind::Idempotent;
        match (&op, is_transactional, self.ends_in_transaction()) {
            (ClientOp::Send { .. }, false, _) | (ClientOp::Begin, true, false) => {}
            (_, false, _) => return Err("it is not transactional"),
            (ClientOp::Begin, true, true) => return Err("it already has an open transaction"),
            (_, true, false) => return Err("it has no open transaction"),
            (_, true, true) => {}
        }
        // No operation is left of a transaction that a restart interrupted.
        self.skip &= !self.ops.is_empty();
        self.ops.push_back(op);
        self.done = false;
        env.wake(self.client, env.now_us);
        Ok(())
    }

    /// Returns a new process with the same configuration, which begins a transaction.
    pub(crate) fn new_instance(&self, client: ClientId) -> Option<Self> {
        let id = Some(self.writer.id.clone()?);
        Some(Self::new(client, self.kind, id, self.timeout_ms, vec![ClientOp::Begin]))
    }

    /// Notes that the network duplicated a request.
    pub(crate) fn note_duplicate(&mut self, conn: ConnId, corr: u32) {
        self.session.note_duplicate(conn, corr);
    }
}
