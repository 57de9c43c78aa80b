//! Builds a log directory as Apache Kafka writes it, without using the store's code.

use verdict_core::batch::{BatchBuilder, control_batch};
use verdict_core::types::{TxnDecision, TxnMarker};

use super::pick;
use crate::checks::conformance::files::{
    INDEX_INTERVAL, ParsedBatch, ParsedSegment, ProducerModel, file_name,
};
use crate::env::Env;
use crate::env::disk::LogDirCopy;
use crate::faults::choices::{Choices, Label};

pub(super) const LEADER_EPOCH_FILE: &str = "leader-epoch-checkpoint";

/// The content of a generated batch.
#[derive(Clone, Copy)]
enum BatchContent {
    Records { value_bytes: usize },
    Marker,
}

/// Generates segments from two transactional producers, with occasional offset gaps as left by
/// compaction.
pub(super) fn draw(env: &mut Env) -> Vec<ParsedSegment> {
    let small = BatchContent::Records { value_bytes: 9 };
    let large = BatchContent::Records { value_bytes: 4_100 };
    let contents = [(1, small), (1, large), (1, small), (1, large), (2, BatchContent::Marker)];
    let decisions = [(2, TxnDecision::Abort), (1, TxnDecision::Commit)];
    let mut segments = Vec::new();
    let mut offset = 0;
    let mut count = 0;
    let mut sequences = [0; 2];
    for _ in 0..=pick(env, 4) {
        let mut segment = ParsedSegment { base: offset, batches: Vec::new() };
        for _ in 0..=pick(env, 6) {
            let at_ms = (count - i64::from(pick(env, 3))).max(0);
            let producer = pick(env, 2) as usize;
            let content = env.choices.weighted(Label::Exam, &contents);
            let batch = if let BatchContent::Records { value_bytes } = content {
                let builder =
                    BatchBuilder::new(at_ms).producer(producer as i64, 0, sequences[producer]);
                let mut builder = builder.transactional();
                builder.push(None, Some(&[0; 4_100][..value_bytes]), &[]);
                builder.push(None, None, &[]);
                sequences[producer] += 2;
                builder.build()
            } else {
                let marker = TxnMarker {
                    producer_id: producer as i64,
                    producer_epoch: 0,
                    decision: env.choices.weighted(Label::Exam, &decisions),
                    coordinator_epoch: 3,
                    transaction_version: 1,
                };
                control_batch(&marker, at_ms)
            };
            let hole = i64::from(pick(env, 8) == 7);
            let stored = batch.store_at(offset + hole, (count / 5) as i32, None);
            (offset, count) = (stored.last_offset() + 1, count + 1);
            segment
                .batches
                .push(ParsedBatch { header: *stored.header(), bytes: stored.to_bytes() });
        }
        segments.push(segment);
    }
    segments
}

/// Returns the log end offset.
pub(super) fn end_offset(segments: &[ParsedSegment]) -> i64 {
    segments.last().map_or(0, |last| last.batches.last().map_or(last.base, ParsedBatch::end))
}

/// Returns the leader epochs with their start offsets.
pub(super) fn epochs(segments: &[ParsedSegment]) -> Vec<(i32, i64)> {
    let batches = segments.iter().flat_map(|segment| &segment.batches);
    let mut epochs: Vec<_> =
        batches.map(|batch| (batch.header.partition_leader_epoch, batch.base())).collect();
    epochs.dedup_by_key(|(epoch, _)| *epoch);
    epochs
}

/// Returns the files that a clean shutdown leaves for these segments.
pub(super) fn log_dir(segments: &[ParsedSegment]) -> LogDirCopy {
    let mut dir = LogDirCopy::default();
    let mut producers = ProducerModel::default();
    let mut put = |name: String, bytes: Vec<u8>| drop(dir.0.insert(name, bytes.into()));
    for (at, segment) in segments.iter().enumerate() {
        let [offsets, times] = segment.indexes(INDEX_INTERVAL, true);
        put(file_name(segment.base, "log"), segment.bytes().into());
        put(file_name(segment.base, "index"), offsets);
        put(file_name(segment.base, "timeindex"), times);
        let aborted = segment.batches.iter().filter_map(|batch| producers.add(batch));
        let aborted: Vec<u8> = aborted.flatten().collect();
        if !aborted.is_empty() {
            put(file_name(segment.base, "txnindex"), aborted);
        }
        put(file_name(end_offset(&segments[..=at]), "snapshot"), producers.snapshot());
    }
    let lines: Vec<_> =
        epochs(segments).iter().map(|(epoch, at)| format!("{epoch} {at}\n")).collect();
    put(
        LEADER_EPOCH_FILE.to_owned(),
        format!("0\n{}\n{}", lines.len(), lines.concat()).into_bytes(),
    );
    dir
}
