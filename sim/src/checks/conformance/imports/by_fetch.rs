//! Imports a log by fetching from a running broker. The copying process may restart in between.

use verdict_core::store::import::{CopiedLog, KafkaLog};

use super::{check_imported, kafka_log, pick};
use crate::checks::conformance::CheckResult;
use crate::checks::conformance::files::{ParsedBatch, ParsedSegment};
use crate::checks::conformance::harness::check_eq;
use crate::env::Env;
use crate::env::disk::LogDirCopy;

pub(super) fn check_import_by_fetch(
    env: &mut Env,
    log: &KafkaLog,
    segments: &[ParsedSegment],
) -> CheckResult {
    let log = KafkaLog { log_start: 0, ..log.clone() };
    let mut copied = CopiedLog::new(&log, 0);
    let mut dir = LogDirCopy::default();
    let mut expected: Vec<ParsedSegment> = Vec::new();
    for (at, segment) in segments.iter().enumerate() {
        let restarts = pick(env, 2) == 1;
        if restarts {
            let (changes, before) = copied.finish(0);
            changes.into_iter().for_each(|change| dir.change(change));
            copied = CopiedLog::resume(&log, before);
        }
        check_eq("next offset to fetch", copied.next_offset(), segment.base)?;
        check_eq(
            "file changes from skipping to the current offset",
            copied.skip_to(segment.base),
            Vec::new(),
        )?;
        // A response may start with a batch that was already copied, and may end inside a batch.
        let known = expected.last().and_then(|last| last.batches.last());
        let next = segments.get(at + 1).and_then(|next| next.batches.first());
        let known = known.map_or(&[][..], |batch: &ParsedBatch| &batch.bytes);
        let response =
            [known, &segment.bytes(), next.map_or(&[], |batch| &batch.bytes[..70])].concat();
        copied.append(response.into()).into_iter().for_each(|change| dir.change(change));
        match expected.last_mut().filter(|_| !restarts) {
            Some(last) => last.batches.extend_from_slice(&segment.batches),
            None => expected.push(segment.clone()),
        }
    }
    let mut overtaken = copied.clone();
    let mut left = dir.clone();
    let past_end = kafka_log::end_offset(segments) + 1;
    overtaken.skip_to(past_end).into_iter().for_each(|change| left.change(change));
    check_eq(
        "file count and next offset after retention overtook the copy",
        (left.0.len(), overtaken.next_offset()),
        (0, past_end),
    )?;

    let (changes, mut imported) = copied.finish(0);
    changes.into_iter().for_each(|change| dir.change(change));
    imported.copied = dir.0.keys().filter(|name| name.ends_with("index")).cloned().collect();
    check_imported(env, &log, &expected, &dir, imported)
}
