//! Completes the recorded history with a final read of all partitions, so that the oracles can
//! compare the broker's responses with its logs.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use verdict_client::ClientError;
use verdict_client::consumer::IsolationLevel;
use verdict_core::batch::{batches, parse_marker};
use verdict_core::types::{TopicPartition, TxnDecision};
use verdict_judge::history::{
    BatchKind, ClientId, Event, History, ObservedBatch, ObservedFetch, PartitionNumber,
};

use super::FaultInjector;
use super::history::TrafficRecorder;
use crate::topics::KitClient;

/// The client id under which the final read appears in the history.
const OBSERVER: ClientId = 0;

impl FaultInjector {
    /// Returns the history of client requests and responses, followed by the current contents of
    /// the partitions. Partitions that lost records to deletion, retention or compaction are
    /// omitted.
    pub(crate) async fn history(&self, broker: SocketAddr) -> Result<History, ClientError> {
        let mut recorder = self.state().recorder.clone();
        if recorder.is_full() {
            let message =
                "the history is too long to check: it has reached the limit of one million events";
            return Err(ClientError::Protocol(message.to_owned()));
        }
        let mut source = KitClient::connect(broker).await?;
        source.wait_for_markers().await;
        let existing = source.partitions().await?;
        let (mut fetches, mut omitted) = (Vec::new(), Vec::new());
        for (topic, partition) in recorder.parts() {
            let part = recorder.part(&topic, partition);
            let topic_partition = TopicPartition::new(&*topic, partition);
            let read = if existing.contains(&topic_partition) && !recorder.deleted.contains(&topic)
            {
                read_partition(&mut source, &topic_partition, &recorder, part).await?
            } else {
                None
            };
            match read {
                Some(read) => fetches.extend(read),
                None => omitted.push(part),
            }
        }
        let has_open = fetches.iter().any(|fetch| fetch.last_stable < fetch.high_watermark);
        let now_us = self.state().events.now_us();
        let mut history = std::mem::take(&mut recorder.history);
        let mut omitted_records = BTreeSet::new();
        history.entries.retain(|entry| match &entry.event {
            Event::Sent { part, app, .. } if omitted.contains(part) => {
                !omitted_records.insert(*app)
            }
            Event::SendEnded { app, .. } => !omitted_records.contains(app),
            _ => true,
        });
        for fetch in fetches {
            let fetch = ObservedFetch { asked_us: now_us, is_final: !has_open, ..fetch };
            history.push(now_us, OBSERVER, Event::Fetched(Box::new(fetch)));
        }
        Ok(history)
    }
}

/// Reads a whole partition at both isolation levels. Returns `None` if records have been removed
/// from it.
async fn read_partition(
    source: &mut KitClient,
    topic_partition: &TopicPartition,
    recorder: &TrafficRecorder,
    part: PartitionNumber,
) -> Result<Option<Vec<ObservedFetch>>, ClientError> {
    let mut fetches = Vec::new();
    for isolation in [IsolationLevel::Uncommitted, IsolationLevel::Committed] {
        let mut from = 0;
        if source.log_start(topic_partition).await? != from {
            return Ok(None);
        }
        let mut combined: Option<ObservedFetch> = None;
        loop {
            let Some(fetched) = source.fetch(topic_partition, from, isolation).await? else {
                break;
            };
            let mut read = Vec::new();
            for batch in batches(fetched.batches) {
                let batch = batch.map_err(|error| ClientError::Protocol(error.to_string()))?;
                let Some(batch) = to_history_batch(&batch, recorder, part) else { return Ok(None) };
                from = batch.last + 1;
                read.push(batch);
            }
            let is_at_end = read.is_empty();
            let combined = combined.get_or_insert_with(|| ObservedFetch {
                part,
                committed: isolation == IsolationLevel::Committed,
                from: 0,
                asked_us: 0,
                high_watermark: 0,
                last_stable: 0,
                log_start: 0,
                aborted: Vec::new(),
                batches: Vec::new(),
                is_final: false,
                broker: 0,
            });
            combined.high_watermark = fetched.high_watermark;
            combined.last_stable = fetched.last_stable;
            combined.aborted.extend(fetched.aborted);
            combined.aborted.sort_unstable();
            combined.aborted.dedup();
            combined.batches.extend(read);
            if is_at_end {
                break;
            }
        }
        fetches.extend(combined);
    }
    Ok(Some(fetches))
}

/// Converts a batch to the oracles' representation. Returns `None` if compaction has removed some
/// of its records.
fn to_history_batch(
    batch: &verdict_core::batch::CheckedBatch,
    recorder: &TrafficRecorder,
    part: PartitionNumber,
) -> Option<ObservedBatch> {
    let header = batch.header();
    let marker = parse_marker(batch);
    let kind = match marker {
        Some((TxnDecision::Commit, _)) => BatchKind::CommitMarker,
        Some((TxnDecision::Abort, _)) => BatchKind::AbortMarker,
        None if header.is_transactional() => BatchKind::Transactional,
        None => BatchKind::Plain,
    };
    let is_complete =
        i64::from(header.record_count) == header.last_offset() + 1 - header.base_offset;
    if !is_complete {
        return None;
    }
    let known = |nth| recorder.app(part, header, nth).map(|app| (i64::from(nth), app));
    let records = if kind.is_marker() { 0 } else { header.record_count };
    let (deltas, apps): (Vec<i64>, Vec<u64>) = (0..records).filter_map(known).unzip();
    let is_dense = !kind.is_marker() && apps.len() as i64 == i64::from(header.record_count);
    Some(ObservedBatch {
        base: header.base_offset,
        last: header.last_offset(),
        leader_epoch: header.partition_leader_epoch,
        pid: header.producer_id,
        epoch: header.producer_epoch,
        sequence: header.base_sequence,
        kind,
        coordinator_epoch: marker.map_or(-1, |(_, epoch)| epoch),
        apps,
        deltas: if is_dense { Vec::new() } else { deltas },
    })
}
