//! Delivers coordinator effects, store events and messages between state machines.

use alloc::vec::Vec;

use bytes::Bytes;

use super::internal_topics::log_rejected_append;
use super::message::{MarkerReply, Message};
use super::on_persisted::OnPersisted;
use super::{AppendRejection, AppendedBatch, Broker, BrokerEvent};
use crate::batch::{BatchBuilder, CheckedBatch};
use crate::cluster::ClusterOutput;
use crate::error::ErrorCode;
use crate::group::GroupEffect;
use crate::io::Output;
use crate::partition::{AppendError, AppendOrigin, VerificationGuard};
use crate::store::StoreEvent;
use crate::txn::{
    LogAppendError, TxnEffect, TxnProducer, TxnProtocol, TxnReply, TxnReplyTo, VerifyId,
};
use crate::types::{
    CONSUMER_OFFSETS_TOPIC, NO_SEQUENCE, PartitionId, TRANSACTION_STATE_TOPIC, TopicPartition,
    TxnMarker,
};
use crate::{mark, txn};

impl<A> Broker<A> {
    /// Carries out one effect, or closes the turn if none is left. Returns `false` if there was
    /// nothing to do.
    pub(crate) fn step(&mut self) -> bool {
        debug_assert!(self.events.is_empty(), "the handlers' appends must join the open turn");
        self.process_one_effect() || self.close_turn() || self.process_dependent_effect()
    }

    fn process_one_effect(&mut self) -> bool {
        if let Some(event) = self.store.poll_event() {
            self.store_event(event);
        } else if let Some(id) = self.store.poll_corrupt_cache() {
            // The next leader, which may be this broker, reads the log from the bucket again.
            self.resign_leadership(id);
        } else if let Some(effect) = self.txn.poll_independent_effect() {
            self.txn_effect(effect);
        } else if let Some(effect) = self.group.poll_effect() {
            self.group_effect(effect);
        } else if let Some(effect) = self.share.poll_effect() {
            self.share_effect(effect);
        } else {
            return false;
        }
        true
    }

    /// Carries out an effect that relies on the order of the journal. It starts a turn, so that a crash
    /// can separate it from its cause, and all failures so far have been reported. It is not queued as
    /// a message, because its cause could fail before the delivery.
    fn process_dependent_effect(&mut self) -> bool {
        match self.txn.poll_effect() {
            None => return false,
            Some(TxnEffect::Reply { to: TxnReplyTo::Verify(verify), reply }) => {
                self.deliver(verified(verify, reply));
            }
            Some(TxnEffect::Marker { to, marker, token }) => {
                self.write_marker(&to, &marker, MarkerReply::Coordinator(token));
            }
            Some(effect) => self.txn_effect(effect),
        }
        true
    }

    fn store_event(&mut self, event: StoreEvent) {
        match event {
            StoreEvent::TurnsPersisted { through } => self.turns_persisted(through),
            StoreEvent::TurnsFailed { from, error } => self.turns_failed(from, error),
            StoreEvent::LogRecovered(log) => self.log_recovered(*log),
            StoreEvent::LogsUnjudged => {
                self.boot.needs_classification = true;
                self.boot.classify_logs(self.mode, &self.meta, &self.partitions, &mut self.store);
            }
            StoreEvent::Recovered => self.recovered(),
            StoreEvent::ReadDone { id, result } => {
                if let Some(load) = self.replays.take_read(id) {
                    self.load_read(load, result);
                } else {
                    self.events.push_back(BrokerEvent::ReadDone { read: id, result });
                }
            }
            StoreEvent::CheckpointDue => self.boot.checkpoint(&mut self.store),
            StoreEvent::SnapshotWanted { id } => self.snapshot_for_checkpoint(id),
            StoreEvent::LogCleaned { id, end, aborted } => {
                self.partitions.log_cleaned(id, end, aborted);
            }
            StoreEvent::CleaningEnded { done, .. } => {
                self.cleaner.cleaning_ended(done, self.now, &self.config, &mut self.timers);
            }
            StoreEvent::Stopped => self.stopped(),
            StoreEvent::Fault(reason) => self.report_fatal_error(reason),
        }
    }

    fn txn_effect(&mut self, effect: TxnEffect) {
        match effect {
            TxnEffect::Append { id, partition, records } => {
                self.append_txn_log(id, partition, records);
            }
            TxnEffect::Reply { to: TxnReplyTo::Client(request), reply } => {
                self.events.push_back(BrokerEvent::TxnReply { request, reply });
            }
            TxnEffect::Reply { to: TxnReplyTo::Verify(verify), reply } => {
                self.messages.send(verified(verify, reply));
            }
            TxnEffect::Marker { to, marker, token } => {
                let reply = MarkerReply::Coordinator(token);
                self.messages.send_marker(Message::WriteMarker { to, marker, reply });
            }
            TxnEffect::AllocateProducerIds if self.mode.is_clustered() => {
                self.output(Output::Cluster(ClusterOutput::WantProducerIds));
            }
            TxnEffect::AllocateProducerIds => self.allocate_producer_ids(),
        }
    }

    fn append_txn_log(
        &mut self,
        append: txn::AppendId,
        partition: i32,
        records: Vec<(Bytes, Option<Bytes>)>,
    ) {
        // A sweep writes records for many ids at once. In a single turn too large for the journal
        // they would all fail, and so would every retry.
        self.split_large_turn();
        let key = records.first().map(|(key, _)| key.clone()).unwrap_or_default();
        let batch = coordinator_batch(self.now.wall_ms, records);
        match self.append_internal(TRANSACTION_STATE_TOPIC, partition, &batch, None) {
            Ok((partition, _)) => {
                self.turns.when_persisted(OnPersisted::TxnLog { append, key, partition });
            }
            Err(rejection) => {
                let error = match rejection {
                    AppendRejection::NotLeader => LogAppendError::NotLeader,
                    AppendRejection::DiskFull => LogAppendError::Storage,
                    AppendRejection::Partition(error) => log_append_error(&error),
                };
                self.txn.appended(self.now, append, Err(error));
            }
        }
    }

    fn group_effect(&mut self, effect: GroupEffect) {
        match effect {
            GroupEffect::Append { id, partition, records, txn } => {
                let mut batch = BatchBuilder::new(self.now.wall_ms);
                if let Some(txn) = txn {
                    let producer_id = txn.producer_id;
                    let epoch = txn.producer_epoch;
                    batch = batch.producer(producer_id, epoch, NO_SEQUENCE).transactional();
                }
                for (key, value) in &records {
                    batch.push(Some(key), value.as_deref(), &[]);
                }
                self.split_large_turn();
                let guard = txn.and_then(|txn| txn.guard).map(VerificationGuard);
                let batch = batch.build();
                match self.append_internal(CONSUMER_OFFSETS_TOPIC, partition, &batch, guard) {
                    Ok((partition, appended)) => {
                        let base_offset = appended.base_offset;
                        let done = OnPersisted::GroupLog { append: id, base_offset, partition };
                        self.turns.when_persisted(done);
                    }
                    Err(rejection) => {
                        self.group.appended(self.now, id, Err((&rejection).into()));
                    }
                }
            }
            GroupEffect::Reply { to: request, reply } => {
                self.events.push_back(BrokerEvent::GroupReply { request, reply });
            }
        }
    }

    pub(super) fn append_internal(
        &mut self,
        topic: &str,
        partition: i32,
        batch: &CheckedBatch,
        guard: Option<VerificationGuard>,
    ) -> Result<(PartitionId, AppendedBatch), AppendRejection> {
        let to = TopicPartition::new(topic, partition);
        let id = self.meta.partition_id(&to).ok_or(AppendRejection::NotLeader)?;
        match self.append(id, batch, AppendOrigin::Coordinator, guard) {
            Ok(appended) => Ok((id, appended)),
            Err(rejection) => {
                log_rejected_append(topic, &rejection);
                Err(rejection)
            }
        }
    }

    /// Delivers a message, which is one turn. A message for another broker is sent as an
    /// inter-broker request.
    pub(crate) fn deliver(&mut self, message: Message) {
        let Some(message) = self.deliver_to_peer(message) else { return };
        match message {
            Message::Verify(asked) => {
                let to = TxnReplyTo::Verify(asked.verify);
                let name = &asked.transactional_id;
                let partitions = asked.partitions;
                let id = asked.producer_id;
                let epoch = asked.producer_epoch;
                if asked.add {
                    let producer = TxnProducer::new(name, id, epoch, TxnProtocol::V2);
                    self.add_to_transaction(to, producer, partitions);
                } else {
                    self.txn.verify_partitions(to, name, id, epoch, partitions);
                }
            }
            Message::Verified { verify, whole, results } => {
                self.events.push_back(BrokerEvent::Verified { verify, whole, results });
            }
            Message::Call(call) => self.events.push_back(BrokerEvent::Call(call)),
            Message::CallDone { id, result } => {
                self.events.push_back(BrokerEvent::CallDone { id, result });
            }
            Message::WriteMarker { to, marker, reply } => self.write_marker(&to, &marker, reply),
            Message::MarkerWritten { reply: MarkerReply::Coordinator(token), result } => {
                self.txn.marker_done(self.now, token, result);
            }
            Message::MarkerWritten { reply: MarkerReply::Discard, .. } => {}
            Message::MarkerWritten { reply: MarkerReply::Request { request, part }, result } => {
                self.events.push_back(BrokerEvent::PartCompleted { request, part, result });
            }
        }
    }

    /// Writes a marker as the partition leader. If the log is not open yet, the write fails and is
    /// retried. Only a partition that is absent from the metadata is permanently gone, which counts
    /// as success for the coordinator.
    fn write_marker(&mut self, to: &TopicPartition, marker: &TxnMarker, reply: MarkerReply) {
        let Some(id) = self.meta.partition_id(to) else {
            mark!(MarkerToDeletedTopic);
            let result = match reply {
                // The coordinator is on this broker, so the metadata has seen every topic that was
                // ever in the transaction.
                MarkerReply::Coordinator(_) => Ok(()),
                // A remote coordinator may know of a topic that has not reached this broker yet.
                _ => Err(ErrorCode::UnknownTopicOrPartition),
            };
            return self.messages.send(Message::MarkerWritten { reply, result });
        };
        match self.append_marker(id, marker) {
            Ok(_) => {
                let marker = *marker;
                self.turns.when_persisted(OnPersisted::Marker { partition: id, marker, reply });
            }
            Err(rejection) => {
                if rejection == AppendRejection::NotLeader {
                    mark!(MarkerToUnopenedLog);
                }
                self.marker_failed(reply, (&rejection).into());
            }
        }
    }

    /// Reports that a marker was not written. The local coordinator learns it at once, because its next
    /// effect may be the completion record that relies on the marker.
    pub(super) fn marker_failed(&mut self, reply: MarkerReply, code: ErrorCode) {
        match reply {
            MarkerReply::Coordinator(token) => self.txn.marker_done(self.now, token, Err(code)),
            reply => self.messages.send(Message::MarkerWritten { reply, result: Err(code) }),
        }
    }

    /// Returns the partition index if `id` belongs to the offsets topic.
    pub(super) fn offsets_partition(&self, id: PartitionId) -> Option<i32> {
        let topic = self.meta.topic(CONSUMER_OFFSETS_TOPIC)?;
        (topic.id == id.topic_id).then_some(id.partition)
    }

    /// Notifies requests that found the previous transaction of this transactional id still
    /// completing. While it still is, they keep waiting.
    pub(super) fn notify_transaction_changed(&mut self, key: &Bytes) {
        if let Ok(transactional_id) = txn::decode_key(key)
            && !self.txn.is_in_transition(&transactional_id)
        {
            self.events.push_back(BrokerEvent::TransactionChanged { transactional_id });
        }
    }
}

/// Builds a batch of coordinator records: no producer, not transactional, CreateTime.
pub(super) fn coordinator_batch(now_ms: i64, records: Vec<(Bytes, Option<Bytes>)>) -> CheckedBatch {
    let mut batch = BatchBuilder::new(now_ms);
    for (key, value) in &records {
        batch.push(Some(key), value.as_deref(), &[]);
    }
    batch.build()
}

fn verified(verify: VerifyId, reply: TxnReply) -> Message {
    let code = |result: Result<(), txn::TxnError>| {
        result.err().map_or(ErrorCode::None, |error| (&error).into())
    };
    match reply {
        TxnReply::Verify(results) => {
            let results = results.into_iter().map(|(to, result)| (to, code(result))).collect();
            Message::Verified { verify, whole: ErrorCode::None, results }
        }
        // An implicit add succeeds or fails for all of its partitions.
        TxnReply::AddPartitions(result) => {
            Message::Verified { verify, whole: code(result), results: Vec::new() }
        }
        _ => {
            Message::Verified { verify, whole: ErrorCode::UnknownServerError, results: Vec::new() }
        }
    }
}

/// Maps a rejected transaction log append to the coordinator's error type.
fn log_append_error(error: &AppendError) -> LogAppendError {
    match error {
        AppendError::MessageTooLarge { .. } | AppendError::RecordListTooLarge { .. } => {
            LogAppendError::TooLarge
        }
        _ => LogAppendError::Storage,
    }
}
