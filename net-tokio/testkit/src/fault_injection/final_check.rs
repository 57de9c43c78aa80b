//! Completes the recorded history with a final read of all partitions, so that the oracles can
//! compare the broker's responses with its logs.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use verdict_client::consumer::{Isolation, Source};
use verdict_client::{ClientError, Entry};
use verdict_core::batch::{batches, parse_marker};
use verdict_core::types::{Decision, TopicPartition};
use verdict_judge::history::{Batch, BatchKind, ClientId, Event, Fetch, History, Part};

use super::history::Recorder;
use super::{OWN_CLIENT, Rig};

/// The client id under which the final read appears in the history.
const OBSERVER: ClientId = 0;

impl Rig {
    /// Returns the history of client requests and responses, followed by the current contents of
    /// the partitions. Partitions that lost records to deletion, retention or compaction are
    /// omitted.
    pub(crate) async fn history(&self, broker: SocketAddr) -> Result<History, ClientError> {
        let mut recorder = self.state().recorder.clone();
        if recorder.is_full() {
            let why =
                "the history is too long to check: it has reached the limit of one million events";
            return Err(ClientError::Protocol(why.to_owned()));
        }
        let mut source =
            Source::connect(&broker.to_string(), &Entry::default(), OWN_CLIENT).await?;
        let overview = source.overview().await?;
        let (mut fetches, mut left_out) = (Vec::new(), Vec::new());
        for (topic, partition) in recorder.parts() {
            let part = recorder.part(&topic, partition);
            let of = TopicPartition::new(&*topic, partition);
            let is_same = !recorder.deleted.contains(&topic);
            let leader = overview.partitions.get(&of).filter(|_| is_same).map(|led| led.leader);
            let read = match leader {
                Some(leader) => read(&mut source, leader, &of, (&recorder, part)).await?,
                None => None,
            };
            match read {
                Some(read) => fetches.extend(read),
                None => left_out.push(part),
            }
        }
        let has_open = fetches.iter().any(|fetch| fetch.last_stable < fetch.high_watermark);
        let now_us = self.state().events.now_us();
        let mut history = std::mem::take(&mut recorder.history);
        let mut gone = BTreeSet::new();
        history.entries.retain(|entry| match &entry.event {
            Event::Sent { part, app, .. } if left_out.contains(part) => !gone.insert(*app),
            Event::SendEnded { app, .. } => !gone.contains(app),
            _ => true,
        });
        for fetch in fetches {
            let fetch = Fetch { asked_us: now_us, is_final: !has_open, ..fetch };
            history.push(now_us, OBSERVER, Event::Fetched(Box::new(fetch)));
        }
        Ok(history)
    }
}

/// Reads a whole partition at both isolation levels. Returns `None` if records have been removed
/// from it.
async fn read(
    source: &mut Source,
    leader: i32,
    of: &TopicPartition,
    (recorder, part): (&Recorder, Part),
) -> Result<Option<Vec<Fetch>>, ClientError> {
    let mut fetches = Vec::new();
    for isolation in [Isolation::Uncommitted, Isolation::Committed] {
        let mut from = 0;
        if source.log_start(leader, of).await? != from {
            return Ok(None);
        }
        let mut whole: Option<Fetch> = None;
        loop {
            let wanted = [(of.clone(), from)];
            let fetched = source.fetch_as(leader, &wanted, 0, isolation).await?;
            let Some(fetched) = fetched.into_iter().next() else { break };
            if fetched.error_code != 0 {
                return Err(ClientError::Refused(fetched.error_code.into()));
            }
            let mut read = Vec::new();
            for batch in batches(fetched.batches) {
                let batch = batch.map_err(|fault| ClientError::Protocol(fault.to_string()))?;
                let Some(batch) = as_judged(&batch, recorder, part) else { return Ok(None) };
                from = batch.last + 1;
                read.push(batch);
            }
            let is_all = read.is_empty();
            let whole = whole.get_or_insert_with(|| Fetch {
                part,
                committed: isolation == Isolation::Committed,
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
            whole.high_watermark = fetched.high_watermark;
            whole.last_stable = fetched.last_stable;
            whole.aborted.extend(fetched.aborted);
            whole.aborted.sort_unstable();
            whole.aborted.dedup();
            whole.batches.extend(read);
            if is_all {
                break;
            }
        }
        fetches.extend(whole);
    }
    Ok(Some(fetches))
}

/// Converts a batch to the oracles' representation. Returns `None` if compaction has removed some
/// of its records.
fn as_judged(
    batch: &verdict_core::batch::CheckedBatch,
    recorder: &Recorder,
    part: Part,
) -> Option<Batch> {
    let header = batch.header();
    let marker = parse_marker(batch);
    let kind = match marker {
        Some((Decision::Commit, _)) => BatchKind::CommitMarker,
        Some((Decision::Abort, _)) => BatchKind::AbortMarker,
        None if header.is_transactional() => BatchKind::Transactional,
        None => BatchKind::Plain,
    };
    let is_whole = i64::from(header.record_count) == header.last_offset() + 1 - header.base_offset;
    if !is_whole {
        return None;
    }
    let known = |nth| recorder.app(part, header, nth).map(|app| (i64::from(nth), app));
    let records = if kind.is_marker() { 0 } else { header.record_count };
    let (deltas, apps): (Vec<i64>, Vec<u64>) = (0..records).filter_map(known).unzip();
    let is_dense = !kind.is_marker() && apps.len() as i64 == i64::from(header.record_count);
    Some(Batch {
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
