//! The part of a transaction that every simulated producer has: its epoch, its sequences and its batches.
//!
//! The workloads differ in what they do next, and in how they react to an error.

use std::collections::BTreeMap;

use verdict_core::wire::{Request, Response};

use super::records::{BatchProducer, batch, validated};
use crate::env::Env;
use crate::history::{ClientId, Event, OpOutcome, PartitionNumber, TxnNumber};
use crate::requests::{self, ProducerIdAndEpoch};

/// What a producer forgets when its process ends.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProducerSession {
    pub(crate) identity: Option<ProducerIdAndEpoch>,
    /// The next sequence of each partition in this epoch.
    pub(crate) sequences: BTreeMap<PartitionNumber, i32>,
}

/// A batch for the main topic.
#[derive(Clone, Copy)]
pub(crate) struct NewBatch<'a> {
    pub(crate) client: ClientId,
    pub(crate) transactional_id: Option<&'a str>,
    pub(crate) txn: Option<TxnNumber>,
    pub(crate) part: PartitionNumber,
    pub(crate) records: &'a [u64],
    pub(crate) version: i16,
    pub(crate) age_ms: i64,
    pub(crate) timeout_ms: i32,
}

impl<'a> NewBatch<'a> {
    pub(crate) const fn new(
        client: ClientId,
        part: PartitionNumber,
        records: &'a [u64],
        version: i16,
    ) -> Self {
        Self {
            client,
            transactional_id: None,
            txn: None,
            part,
            records,
            version,
            age_ms: 0,
            timeout_ms: 5_000,
        }
    }

    pub(crate) const fn within(
        self,
        transactional_id: Option<&'a str>,
        txn: Option<TxnNumber>,
    ) -> Self {
        Self { transactional_id, txn, ..self }
    }
}

impl ProducerSession {
    pub(crate) fn begin_epoch(&mut self, pid: i64, epoch: i16) {
        self.identity = Some(ProducerIdAndEpoch::new(pid, epoch));
        self.sequences.clear();
    }

    /// Takes the epoch that ends a transaction of version 2. Returns whether the response has one.
    pub(crate) fn on_ended(&mut self, response: &Response) -> bool {
        let Response::EndTxn(ended) = response else { return false };
        if ended.producer_id >= 0 {
            self.begin_epoch(ended.producer_id, ended.producer_epoch);
        }
        ended.producer_id >= 0
    }

    /// Gives a batch its sequences, adds its records to the history, and builds the request. `announce`
    /// precedes each record, and gets its position.
    pub(crate) fn produce(
        &mut self,
        env: &mut Env,
        new: NewBatch<'_>,
        announce: impl Fn(&mut Env, usize),
    ) -> Request {
        let NewBatch { client, txn, part, records, .. } = new;
        let ProducerIdAndEpoch { pid, epoch } = self.identity.expect("the producer is initialized");
        let next = self.sequences.entry(part).or_insert(0);
        let first = *next;
        let sequence_at =
            |index: usize| if pid < 0 { -1 } else { first.wrapping_add(index as i32) & i32::MAX };
        *next = sequence_at(records.len());
        for (index, &app) in records.iter().enumerate() {
            announce(env, index);
            env.note(
                client,
                Event::Sent { app, part, txn, pid, epoch, sequence: sequence_at(index) },
            );
            if new.age_ms > 0 {
                env.reads.record_ages_ms.insert(app, new.age_ms);
            }
        }
        let writer =
            BatchProducer { pid, epoch, sequence: sequence_at(0), transactional: txn.is_some() };
        let batch = validated(batch(writer, env.wall_ms() - new.age_ms, records), new.version);
        requests::produce(new.transactional_id, part, batch, new.timeout_ms)
    }
}

/// Like [`ProducerSession::produce`], for a client without a producer ID.
pub(crate) fn produce_plain(env: &mut Env, new: NewBatch<'_>) -> Request {
    let identity = Some(ProducerIdAndEpoch::NONE);
    ProducerSession { identity, ..Default::default() }.produce(env, new, |_, _| {})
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
