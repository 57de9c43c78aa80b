//! Drives a cleaning run chunk by chunk: issues the next read and writes the batches that a job
//! retained.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{CleaningRun, CleaningStage, SourceSegment};
use crate::batch::CheckedBatch;
use crate::clean::CleanedChunk;
use crate::files::{self, LogFileKind, SEGMENT_KINDS, replace_ops};
use crate::io::{FileOp, FilePath, IoQueue};
use crate::log::registry::LogRegistry;
use crate::log::segment::Segment;
use crate::repeated_read::{Agreement, RepeatedRead, are_headers_proven, batch_headers};

impl CleaningRun {
    /// Queues the read of the next chunk, or advances to the next segment or stage.
    pub(super) fn next_chunk(&mut self, chunk_bytes: u32) {
        let Some(cleaner) = self.cleaner.as_mut() else { return };
        let full = self.stage == CleaningStage::Collect && cleaner.is_full();
        let source = self.sources.get(self.source_index).filter(|_| !full);
        if let Some(source) = source {
            if self.position < source.size {
                let left = source.size - self.position;
                let length = self.needed.max(chunk_bytes.into()).min(left);
                self.queue.push_back(FileOp::Read {
                    path: LogFileKind::Log.path(&self.dir, source.base),
                    position: self.position,
                    length: u32::try_from(length).unwrap_or(u32::MAX),
                });
            } else {
                self.source_index += 1;
                self.position = 0;
                if self.stage == CleaningStage::Filter {
                    self.source_ended();
                }
            }
        } else if self.stage == CleaningStage::Collect {
            self.clean_end = cleaner.clean_end();
            // This run would copy the segments beyond its offset map unchanged.
            let mapped = self.sources.partition_point(|it| it.base < self.clean_end).max(1);
            if let Some(next) = self.sources.get(mapped) {
                self.end = next.base;
                self.cleaned_to.0 = cleaner.shorten(self.end);
                self.sources.truncate(mapped);
            }
            cleaner.begin_filter();
            (self.stage, self.source_index, self.position, self.needed) =
                (CleaningStage::Filter, 0, 0, 0);
        } else {
            if let (offset, false) = self.cleaned_to {
                // Write this before the gaps become visible. Recovery without a checkpoint depends
                // on it.
                let path = files::path_in_dir(&self.dir, files::CLEANED_TO);
                let text = Bytes::from(files::format_offset_file(offset));
                self.queue.extend(replace_ops(path, text, true, IoQueue::Data));
            }
            let dir = FilePath::from(self.dir.as_str());
            self.queue.push_back(FileOp::SyncFolder { folder: dir });
            self.stage = CleaningStage::Install;
        }
    }

    /// Queues the operations that move the new files into place and remove the replaced ones.
    pub(super) fn begin_rename(&mut self) {
        self.stage = CleaningStage::Rename;
        let dir = &self.dir;
        for segment in &self.outputs {
            for kind in SEGMENT_KINDS {
                let target = kind.path(dir, segment.base);
                self.queue.push_back(
                    if kind == LogFileKind::TxnIndex && segment.txn.last().is_none() {
                        FileOp::Remove { path: target }
                    } else {
                        let source = kind.cleaned_path(dir, segment.base);
                        FileOp::Rename { source, target }
                    },
                );
            }
        }
        // Unsynced changes can be lost in any order. Sync the renames before the removals, or
        // recovery without a checkpoint could not detect that a source is gone and its replacement
        // is missing.
        let dir_path = FilePath::from(dir.as_str());
        self.queue.push_back(FileOp::SyncFolder { folder: dir_path });
        for source in &self.sources {
            if self.outputs.iter().all(|segment| segment.base != source.base) {
                for kind in SEGMENT_KINDS {
                    let path = kind.path(dir, source.base);
                    self.queue.push_back(FileOp::Remove { path });
                }
            }
        }
        let dir = FilePath::from(dir.as_str());
        self.queue.push_back(FileOp::SyncFolder { folder: dir });
    }

    /// Decides whether a job may process the bytes that were read. The job verifies the CRCs, and
    /// the base offsets outside of the range that has gaps.
    pub(super) fn on_chunk_read(&mut self, bytes: &Bytes, logs: &LogRegistry) -> Agreement {
        let headers = batch_headers(bytes);
        let is_proven = logs.by_id.get(&self.id).is_some_and(|log| {
            let first = headers.first().map_or(0, |header| header.base_offset);
            self.sources[self.source_index].base >= log.cleaned.holes_end
                && are_headers_proven(&headers, first, &log.durable.leader_epochs)
        });
        if is_proven {
            self.reads = RepeatedRead::default();
            return Agreement::Confirmed;
        }
        self.reads.add(bytes.clone())
    }

    /// Processes the result of a job.
    pub(super) fn on_chunk_done(&mut self, chunk: CleanedChunk, interval: u32) -> Result<(), ()> {
        let Some(source) = self.sources.get(self.source_index).copied() else { return Err(()) };
        let Some(cleaner) = self.cleaner.as_mut() else { return Err(()) };
        if chunk.consumed == 0 && self.stage == CleaningStage::Collect && cleaner.is_full() {
            return Ok(());
        }
        self.position = self.position.saturating_add(chunk.consumed);
        let left = source.size.saturating_sub(self.position);
        let stuck = chunk.consumed == 0 && chunk.needed <= self.needed;
        if (left > 0 && (stuck || chunk.needed > left)) || self.position > source.size {
            return Err(());
        }
        self.needed = if chunk.consumed == 0 { chunk.needed } else { 0 };
        if self.stage == CleaningStage::Filter {
            let aborted = cleaner.take_aborted();
            self.write(source, chunk.kept, interval);
            if let Some(output) = &mut self.output {
                for txn in &aborted {
                    output.add_aborted(txn);
                }
            }
            self.aborted.extend(aborted);
        }
        Ok(())
    }

    fn write(&mut self, source: SourceSegment, retained: Vec<CheckedBatch>, interval: u32) {
        if retained.is_empty() {
            return;
        }
        let dir = &self.dir;
        let output = self.output.get_or_insert_with(|| {
            for kind in SEGMENT_KINDS {
                // A file left by an earlier attempt may be longer.
                let path = kind.cleaned_path(dir, source.base);
                self.queue.push_back(FileOp::Remove { path });
            }
            Segment { cleaned: true, uses_cleaned_path: true, ..Segment::new(source.base) }
        });
        let position = output.size;
        let mut data = Vec::new();
        for batch in retained {
            output.add(batch.header(), batch.size() as u64, interval);
            data.push(batch.bytes().clone());
        }
        self.queue.push_back(FileOp::Write {
            path: LogFileKind::Log.cleaned_path(dir, output.base),
            position,
            data,
            sync: false,
            lane: IoQueue::Data,
        });
    }

    /// Handles the end of a source segment. The next source is merged into the same output segment
    /// only if it is certain to fit (`Cleaner.groupSegmentsBySize`).
    fn source_ended(&mut self) {
        let next = self.sources.get(self.source_index).copied();
        let next_end =
            self.sources.get(self.source_index + 1).map_or(self.end, |source| source.base);
        let Some(output) = &self.output else { return };
        let fits = next.is_some_and(|next| {
            output.size.saturating_add(next.size) <= self.segment_bytes.into()
                && next_end.saturating_sub(output.base) <= i32::MAX.into()
        });
        if !fits && let Some(output) = self.output.take() {
            self.finish_output(output);
        }
    }

    /// Makes a new segment's files durable.
    fn finish_output(&mut self, mut output: Segment) {
        output.index_time();
        (output.written, output.durable) = (output.size, output.size);
        let dir = &self.dir;
        let path = LogFileKind::Log.cleaned_path(dir, output.base);
        self.queue.push_back(FileOp::Sync { path });
        for (kind, bytes) in [
            (LogFileKind::Index, output.index.unwritten(output.index.image())),
            (LogFileKind::TimeIndex, output.time.unwritten(output.time.image())),
            (LogFileKind::TxnIndex, output.txn.unwritten(output.txn.image())),
        ] {
            if kind == LogFileKind::TxnIndex && bytes.is_none() {
                continue;
            }
            self.queue.push_back(FileOp::Write {
                path: kind.cleaned_path(dir, output.base),
                position: 0,
                data: alloc::vec![bytes.unwrap_or_default().1],
                sync: true,
                lane: IoQueue::Data,
            });
        }
        output.index.mark_durable(output.index.image());
        output.time.mark_durable(output.time.image());
        output.txn.mark_durable(output.txn.image());
        self.outputs.push(output);
    }
}
