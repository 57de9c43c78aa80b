//! What a store asks of its disk: within its settings, and nothing for nothing.

use std::collections::BTreeSet;

use bytes::Bytes;
use verdict_core::io::{FileOp, FilePath, Lane};
use verdict_core::store::{Durability, StoreConfig};

use crate::disk::SimDisk;
use crate::world::exams::desk::{holds, same};
use crate::world::exams::{Graded, Wrong};

/// Bytes of a frame of the journal that its length does not count.
pub(super) const FRAME_HEADER: u64 = 36;

/// What was asked.
#[derive(Debug, Default)]
pub(crate) struct Thrift {
    /// The store has been at rest, and nothing has failed since: it knows what its disk holds.
    pub(super) is_watched: bool,
    pub(super) checkpoints: u32,
    pub(super) journal_bytes: u64,
    pub(super) folder_syncs: u32,
    /// Reads of segments.
    pub(crate) reads: u32,
    /// The last thing that was changed or synced in a log's folder.
    pub(crate) touched: Option<FilePath>,
    /// Files that were written since it was at rest.
    written: BTreeSet<FilePath>,
}

impl Thrift {
    /// Of a store that is at rest.
    pub(super) fn watched() -> Self {
        Self { is_watched: true, ..Self::default() }
    }

    pub(super) fn asked(&mut self, op: &FileOp, disk: &SimDisk, config: &StoreConfig) -> Graded {
        self.judge(op, disk, config)
            .map_err(|Wrong(what)| Wrong(format!("{} {}: {what}", op.name(), op.path())))
    }

    fn judge(&mut self, op: &FileOp, disk: &SimDisk, config: &StoreConfig) -> Graded {
        match op {
            FileOp::Read { path, .. } => self.reads += u32::from(path.as_str().ends_with(".log")),
            FileOp::Write { path, position, data, sync, lane } => {
                if *lane == Lane::Journal {
                    same("whether it syncs", *sync, config.durability == Durability::Fsync)?;
                }
                if path.as_str().starts_with("journal") {
                    return self.journal(*position, data, config);
                }
                self.touch(path);
                self.written.insert(path.clone());
            }
            FileOp::Rename { target, .. } => drop(self.written.insert(target.clone())),
            FileOp::Truncate { path, .. } | FileOp::Remove { path } => self.touch(path),
            FileOp::Allocate { path, length } => {
                holds("it grows", (disk.bytes(path.as_str()).len() as u64) < *length)?;
            }
            FileOp::SyncFolder { .. } => self.folder_syncs += 1,
            FileOp::SyncAll { files, .. } => {
                // With `os` segments are synced for the journal, whatever is on its way to them.
                let is_sure = self.is_watched && config.durability == Durability::Fsync;
                let needless = files.iter().find(|file| is_sure && !self.written.contains(*file));
                same("what is synced and was not written", needless, None)?;
                files.iter().for_each(|file| self.touch(file));
            }
            _ => {}
        }
        Ok(())
    }

    fn touch(&mut self, path: &FilePath) {
        if !path.parent().is_empty() {
            self.touched = Some(path.clone());
        }
    }

    /// The names of the files of a folder that were written since the store was at rest.
    pub(super) fn written_in(&self, folder: &str) -> impl Iterator<Item = &str> {
        self.written.iter().filter(move |path| path.is_in(folder)).map(FilePath::name)
    }

    fn journal(&mut self, position: u64, data: &[Bytes], config: &StoreConfig) -> Graded {
        let bytes: u64 = data.iter().map(|part| part.len() as u64).sum();
        self.journal_bytes += bytes;
        holds("the journal keeps its size", position + bytes <= config.journal_bytes)?;
        let length = data.iter().flatten().skip(4).take(4);
        let first = FRAME_HEADER + length.fold(0, |all, byte| all << 8 | u64::from(*byte));
        holds("a write is bounded, or one turn", bytes <= config.journal_write_bytes.max(first))
    }
}
