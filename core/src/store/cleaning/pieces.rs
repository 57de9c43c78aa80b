//! Drives a cleaning run chunk by chunk: issues the next read and writes the batches that a job
//! retained.

use alloc::vec::Vec;

use bytes::Bytes;

use super::{Cleaning, Source, Stage};
use crate::batch::CheckedBatch;
use crate::clean::Piece;
use crate::io::{FileOp, FilePath, Lane};
use crate::store::files::{self, Kind, SEGMENT_KINDS, replace_ops};
use crate::store::log::segment::Segment;

impl Cleaning {
    /// Queues the read of the next chunk, or advances to the next segment or stage.
    pub(super) fn next_piece(&mut self, chunk_bytes: u32) {
        let Some(cleaner) = self.cleaner.as_mut() else { return };
        let full = self.stage == Stage::Collect && cleaner.is_full();
        let source = self.sources.get(self.at).filter(|_| !full);
        if let Some(source) = source {
            if self.position < source.size {
                let left = source.size - self.position;
                let length = self.needed.max(chunk_bytes.into()).min(left);
                self.queue.push_back(FileOp::Read {
                    path: Kind::Log.path(&self.folder, source.base),
                    position: self.position,
                    length: u32::try_from(length).unwrap_or(u32::MAX),
                });
            } else {
                self.at += 1;
                self.position = 0;
                if self.stage == Stage::Filter {
                    self.source_ended();
                }
            }
        } else if self.stage == Stage::Collect {
            self.clean_end = cleaner.clean_end();
            cleaner.begin_filter();
            (self.stage, self.at, self.position, self.needed) = (Stage::Filter, 0, 0, 0);
        } else {
            if let (offset, false) = self.cleaned_to {
                // Write this before the gaps become visible. Recovery without a checkpoint depends
                // on it.
                let path = files::in_folder(&self.folder, files::CLEANED_TO);
                let text = Bytes::from(files::one_offset(offset));
                self.queue.extend(replace_ops(path, text, true, Lane::Data));
            }
            let folder = FilePath::from(self.folder.as_str());
            self.queue.push_back(FileOp::SyncFolder { folder });
            self.stage = Stage::Install;
        }
    }

    /// Processes the result of a job.
    pub(super) fn take_piece(&mut self, piece: Piece, interval: u32) -> Result<(), ()> {
        let Some(source) = self.sources.get(self.at).copied() else { return Err(()) };
        let Some(cleaner) = self.cleaner.as_mut() else { return Err(()) };
        if piece.consumed == 0 && self.stage == Stage::Collect && cleaner.is_full() {
            return Ok(());
        }
        self.position = self.position.saturating_add(piece.consumed);
        let left = source.size.saturating_sub(self.position);
        let stuck = piece.consumed == 0 && piece.needed <= self.needed;
        if (left > 0 && (stuck || piece.needed > left)) || self.position > source.size {
            return Err(());
        }
        self.needed = if piece.consumed == 0 { piece.needed } else { 0 };
        if self.stage == Stage::Filter {
            let aborted = cleaner.take_aborted();
            self.write(source, piece.kept, interval);
            if let Some(output) = &mut self.output {
                for txn in &aborted {
                    output.add_aborted(txn);
                }
            }
            self.aborted.extend(aborted);
        }
        Ok(())
    }

    fn write(&mut self, source: Source, kept: Vec<CheckedBatch>, interval: u32) {
        if kept.is_empty() {
            return;
        }
        let folder = &self.folder;
        let output = self.output.get_or_insert_with(|| {
            for kind in SEGMENT_KINDS {
                // A file left by an earlier attempt may be longer.
                let path = kind.cleaned_path(folder, source.base);
                self.queue.push_back(FileOp::Remove { path });
            }
            Segment { cleaned: true, aside: true, ..Segment::new(source.base) }
        });
        let position = output.size;
        let mut data = Vec::new();
        for batch in kept {
            output.add(batch.header(), batch.size() as u64, interval);
            data.push(batch.bytes().clone());
        }
        self.queue.push_back(FileOp::Write {
            path: Kind::Log.cleaned_path(folder, output.base),
            position,
            data,
            sync: false,
            lane: Lane::Data,
        });
    }

    /// Handles the end of a source segment. The next source is merged into the same output segment
    /// only if it is certain to fit (`Cleaner.groupSegmentsBySize`).
    fn source_ended(&mut self) {
        let next = self.sources.get(self.at).copied();
        let next_end = self.sources.get(self.at + 1).map_or(self.end, |source| source.base);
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
        let folder = &self.folder;
        let path = Kind::Log.cleaned_path(folder, output.base);
        self.queue.push_back(FileOp::Sync { path });
        for (kind, bytes) in [
            (Kind::Index, output.index.lacks(output.index.image())),
            (Kind::TimeIndex, output.time.lacks(output.time.image())),
            (Kind::TxnIndex, output.txn.lacks(output.txn.image())),
        ] {
            if kind == Kind::TxnIndex && bytes.is_none() {
                continue;
            }
            self.queue.push_back(FileOp::Write {
                path: kind.cleaned_path(folder, output.base),
                position: 0,
                data: alloc::vec![bytes.unwrap_or_default().1],
                sync: true,
                lane: Lane::Data,
            });
        }
        output.index.made_durable(output.index.image());
        output.time.made_durable(output.time.image());
        output.txn.made_durable(output.txn.image());
        self.outputs.push(output);
    }
}
