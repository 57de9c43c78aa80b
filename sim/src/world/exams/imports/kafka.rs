//! Builds a log directory as Apache Kafka writes it, without using the store's code.

use verdict_core::batch::{BatchBuilder, control_batch};
use verdict_core::types::{Decision, Marker};

use super::pick;
use crate::disk::Folder;
use crate::world::Env;
use crate::world::exams::files::{Batch, INDEX_INTERVAL, Producers, Segment, name};

pub(super) const EPOCHS: &str = "leader-epoch-checkpoint";

/// Generates segments from two transactional producers, with occasional offset gaps as left by
/// compaction.
pub(super) fn draw(env: &mut Env) -> Vec<Segment> {
    let (mut all, mut offset, mut count, mut sequences) = (Vec::new(), 0, 0, [0; 2]);
    for _ in 0..=pick(env, 4) {
        let mut segment = Segment { base: offset, batches: Vec::new() };
        for _ in 0..=pick(env, 6) {
            let at_ms = (count - i64::from(pick(env, 3))).max(0);
            let (who, kind) = (pick(env, 2) as usize, pick(env, 6));
            let batch = if kind < 4 {
                let builder = BatchBuilder::new(at_ms).producer(who as i64, 0, sequences[who]);
                let mut builder = builder.transactional();
                builder.push(None, Some(&[0; 4_100][..[9, 4_100][kind as usize % 2]]), &[]);
                builder.push(None, None, &[]);
                sequences[who] += 2;
                builder.build()
            } else {
                let marker = Marker {
                    producer_id: who as i64,
                    producer_epoch: 0,
                    decision: if pick(env, 3) < 2 { Decision::Abort } else { Decision::Commit },
                    coordinator_epoch: 3,
                    transaction_version: 1,
                };
                control_batch(&marker, at_ms)
            };
            let hole = i64::from(pick(env, 8) == 7);
            let stored = batch.store_at(offset + hole, (count / 5) as i32, None);
            (offset, count) = (stored.last_offset() + 1, count + 1);
            segment.batches.push(Batch { header: *stored.header(), bytes: stored.to_bytes() });
        }
        all.push(segment);
    }
    all
}

/// Returns the log end offset.
pub(super) fn end(all: &[Segment]) -> i64 {
    all.last().map_or(0, |last| last.batches.last().map_or(last.base, Batch::end))
}

/// Returns the leader epochs with their start offsets.
pub(super) fn epochs(all: &[Segment]) -> Vec<(i32, i64)> {
    let batches = all.iter().flat_map(|segment| &segment.batches);
    let mut epochs: Vec<_> =
        batches.map(|it| (it.header.partition_leader_epoch, it.base())).collect();
    epochs.dedup_by_key(|(epoch, _)| *epoch);
    epochs
}

/// Returns the files that a clean shutdown leaves for these segments.
pub(super) fn folder(all: &[Segment]) -> Folder {
    let (mut folder, mut producers) = (Folder::default(), Producers::default());
    let mut put = |name: String, bytes: Vec<u8>| drop(folder.0.insert(name, bytes.into()));
    for (at, segment) in all.iter().enumerate() {
        let [offsets, times] = segment.indexes(INDEX_INTERVAL, true);
        put(name(segment.base, "log"), segment.bytes().into());
        put(name(segment.base, "index"), offsets);
        put(name(segment.base, "timeindex"), times);
        let aborted = segment.batches.iter().filter_map(|batch| producers.add(batch));
        let aborted: Vec<u8> = aborted.flatten().collect();
        if !aborted.is_empty() {
            put(name(segment.base, "txnindex"), aborted);
        }
        put(name(end(&all[..=at]), "snapshot"), producers.snapshot());
    }
    let lines: Vec<_> = epochs(all).iter().map(|(epoch, at)| format!("{epoch} {at}\n")).collect();
    put(EPOCHS.to_owned(), format!("0\n{}\n{}", lines.len(), lines.concat()).into_bytes());
    folder
}
