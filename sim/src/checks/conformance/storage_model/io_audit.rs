//! Audits the file operations of a store: they must respect its configuration, and none may be
//! redundant.

use bytes::Bytes;
use verdict_collections::ChunkSet;
use verdict_core::io::{FileOp, FilePath, IoQueue};
use verdict_core::store::export::JOURNAL_STATE_FILE;
use verdict_core::store::{Durability, StoreConfig};

use crate::checks::conformance::harness::{check_eq, check_that};
use crate::checks::conformance::{CheckFailure, CheckResult};
use crate::env::disk::SimDisk;

/// The size of a journal frame header, which the frame's length field excludes.
pub(super) const FRAME_HEADER: u64 = 36;

/// Counters and checks for the file operations that a store submits.
#[derive(Debug, Default)]
pub(crate) struct IoAudit {
    /// Whether the store has been idle and no operation has failed since, so that it knows the
    /// state of its disk.
    pub(super) is_strict: bool,
    pub(super) checkpoints: u32,
    pub(super) journal_bytes: u64,
    pub(super) dir_syncs: u32,
    /// The number of segment reads.
    pub(crate) reads: u32,
    /// The last file in a log directory that was modified or synced.
    pub(crate) touched: Option<FilePath>,
    /// The files written since the store was last idle.
    written: ChunkSet<FilePath>,
}

impl IoAudit {
    /// Creates an audit for an idle store.
    pub(super) fn strict() -> Self {
        Self { is_strict: true, ..Self::default() }
    }

    /// Records that an operation has failed.
    pub(super) const fn on_failure(&mut self) {
        self.is_strict = false;
    }

    pub(super) fn on_submit(
        &mut self,
        op: &FileOp,
        disk: &SimDisk,
        config: &StoreConfig,
    ) -> CheckResult {
        self.check(op, disk, config).map_err(|CheckFailure(what)| {
            CheckFailure(format!("{} {}: {what}", op.name(), op.path()))
        })
    }

    fn check(&mut self, op: &FileOp, disk: &SimDisk, config: &StoreConfig) -> CheckResult {
        match op {
            FileOp::Read { path, .. } => self.reads += u32::from(path.as_str().ends_with(".log")),
            FileOp::Write { path, position, data, sync, lane } => {
                if path.as_str() == JOURNAL_STATE_FILE {
                    return Ok(());
                }
                let is_journal = path.as_str().starts_with("journal");
                if *lane == IoQueue::Journal {
                    check_eq(
                        "sync flag of a journal write",
                        *sync,
                        config.durability == Durability::Fsync,
                    )?;
                }
                if is_journal && *lane == IoQueue::Data && data.concat().starts_with(b"VJ") {
                    let bytes = data.concat();
                    let stored = disk.as_read(path, *position, bytes.len() as u64);
                    return check_that(
                        "recovery rewrites frames unchanged",
                        stored == Some(&bytes),
                    );
                }
                if is_journal {
                    return self.check_journal_write(*position, data, config);
                }
                self.touch(path);
                self.written.insert(path.clone());
            }
            FileOp::Rename { target, .. } => drop(self.written.insert(target.clone())),
            FileOp::Truncate { path, .. } | FileOp::Remove { path } => self.touch(path),
            FileOp::Allocate { path, length } => {
                check_that(
                    "an allocation must grow the file",
                    (disk.bytes(path.as_str()).len() as u64) < *length,
                )?;
            }
            FileOp::SyncFolder { .. } => self.dir_syncs += 1,
            FileOp::SyncAll { files, .. } => {
                // With `durability=os`, segments are synced on behalf of the journal, regardless of
                // pending writes.
                let is_checked = self.is_strict && config.durability == Durability::Fsync;
                let redundant =
                    files.iter().find(|file| is_checked && !self.written.contains(*file));
                check_eq("file that was synced without having been written", redundant, None)?;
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

    /// Returns the names of the files in a directory that were written since the store was last
    /// idle.
    pub(super) fn written_in(&self, dir: &str) -> impl Iterator<Item = &str> {
        self.written.iter().filter(move |path| path.is_in(dir)).map(FilePath::name)
    }

    fn check_journal_write(
        &mut self,
        position: u64,
        data: &[Bytes],
        config: &StoreConfig,
    ) -> CheckResult {
        // A synced write ends with padding and a trailer, which the limits exclude.
        let excluded_parts = if config.durability == Durability::Fsync { 2 } else { 0 };
        let data = &data[..data.len() - excluded_parts];
        let bytes: u64 = data.iter().map(|part| part.len() as u64).sum();
        self.journal_bytes += bytes;
        check_that(
            "the journal must not exceed journal_bytes",
            position + bytes <= config.journal_bytes,
        )?;
        let length = data.iter().flatten().skip(4).take(4);
        let first = FRAME_HEADER + length.fold(0, |all, byte| all << 8 | u64::from(*byte));
        check_that(
            "a journal write must be a single turn or at most journal_write_bytes",
            bytes <= config.journal_write_bytes.max(first),
        )
    }
}
