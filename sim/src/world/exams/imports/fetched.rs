//! Imports a log by fetching from a running broker. The copying process may restart in between.

use verdict_core::store::import::{CopiedLog, KafkaLog};

use super::{is_taken_over, kafka, pick};
use crate::disk::Folder;
use crate::world::Env;
use crate::world::exams::Graded;
use crate::world::exams::desk::same;
use crate::world::exams::files::{Batch, Segment};

pub(super) fn life(env: &mut Env, log: &KafkaLog, all: &[Segment]) -> Graded {
    let log = KafkaLog { log_start: 0, ..log.clone() };
    let (mut copied, mut folder) = (CopiedLog::new(&log, 0), Folder::default());
    let mut right: Vec<Segment> = Vec::new();
    for (at, segment) in all.iter().enumerate() {
        let is_replaced = pick(env, 2) == 1;
        if is_replaced {
            let (changes, before) = copied.finish(0);
            changes.into_iter().for_each(|change| folder.change(change));
            copied = CopiedLog::resume(&log, before);
        }
        same("next offset to fetch", copied.next_offset(), segment.base)?;
        same(
            "file changes from skipping to the current offset",
            copied.skip_to(segment.base),
            Vec::new(),
        )?;
        // A response may start with a batch that was already copied, and may end inside a batch.
        let known = right.last().and_then(|last| last.batches.last());
        let next = all.get(at + 1).and_then(|next| next.batches.first());
        let known = known.map_or(&[][..], |batch: &Batch| &batch.bytes);
        let answer = [known, &segment.bytes(), next.map_or(&[], |it| &it.bytes[..70])].concat();
        copied.append(answer.into()).into_iter().for_each(|change| folder.change(change));
        match right.last_mut().filter(|_| !is_replaced) {
            Some(last) => last.batches.extend_from_slice(&segment.batches),
            None => right.push(segment.clone()),
        }
    }
    let (mut overtaken, mut left, behind) = (copied.clone(), folder.clone(), kafka::end(all) + 1);
    overtaken.skip_to(behind).into_iter().for_each(|change| left.change(change));
    same(
        "file count and next offset after retention overtook the copy",
        (left.0.len(), overtaken.next_offset()),
        (0, behind),
    )?;

    let (changes, mut imported) = copied.finish(0);
    changes.into_iter().for_each(|change| folder.change(change));
    imported.copied = folder.0.keys().filter(|name| name.ends_with("index")).cloned().collect();
    is_taken_over(env, &log, &right, (&folder, imported))
}
