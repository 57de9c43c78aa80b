//! The disk of one simulated node. It outlives the node, and may lose anything that was not synced.
//!
//! * A write goes to the page cache, and only a sync makes it durable. A crash keeps, drops or
//!   tears each unsynced sector independently, as a kernel may.
//! * A create, rename or remove is durable only after its directory is synced. Until then, a crash
//!   may keep or drop it.
//! * If only the process is killed ([`SimDisk::kill`]), all written data survives, synced or not.
//! * After a failed sync the data is lost, although its pages are marked clean.
//! * Operations in one I/O queue complete in order, each with a random latency.
//! * A sync in the sync queue covers the data written before it was submitted, and nothing later.

mod copies;
mod corruption;
mod damage;
mod dir_entries;
mod edit_records;
mod epoch_exhaustion;
mod export_import;
mod file;
mod log_dir;
mod sync;
mod unknown_dir;

use std::collections::VecDeque;
use std::ops::Bound;

use bytes::Bytes;
use verdict_collections::{ChunkMap, IndirectSort};
use verdict_core::io::{FileError, FileOp, FileOutcome, FilePath, FileResult, IoQueue, Ticket};

use self::dir_entries::{DirEntries, DirEntryChange, Inode};
pub(crate) use self::epoch_exhaustion::{AgedEpochs, age_epochs_of};
pub(crate) use self::export_import::MigrationMethod;
use self::file::FileContents;
pub(crate) use self::log_dir::LogDirCopy;
use self::sync::{SyncSnapshot, is_sync};
pub(crate) use self::unknown_dir::TOPIC as BYSTANDER;
use crate::faults::choices::{ChoiceSource, Choices, Label};
use crate::faults::{Fault, FaultProfile};
use crate::trace::{hash_bytes, mix};

/// A fault that a scenario injects into a specific operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    /// The operation fails with an I/O error.
    Io,
    /// The operation fails because the disk is full.
    NoSpace,
}

/// An operation in an I/O queue.
#[derive(Clone, Debug)]
struct QueuedFileOp {
    ticket: Ticket,
    op: FileOp,
    /// The state that a sync covers.
    as_of: SyncSnapshot,
}

/// A simulated disk with a page cache.
#[derive(Clone, Debug, Default)]
pub(crate) struct SimDisk {
    inodes: ChunkMap<u32, FileContents>,
    next_inode: u32,
    cached: DirEntries,
    durable: DirEntries,
    /// Directory changes that are not durable yet, each with its sequence number.
    changes: Vec<(u64, DirEntryChange)>,
    next_change: u64,
    queues: [VecDeque<QueuedFileOp>; 3],
    busy_until: [u64; 3],
    full_until_us: u64,
    pinned: Option<(Ticket, DiskFault)>,
    /// Whether the disk acknowledges synced writes without syncing them. No broker can be correct
    /// on such a disk.
    ignores_sync: bool,
    /// Whether a sync has failed since the last power loss.
    sync_failed: bool,
    /// Whether the disk has a directory that does not belong to the node.
    pub(crate) has_unknown_dir: bool,
    /// Whether the simulator has damaged or deleted an index or a snapshot.
    pub(crate) has_damaged_derived_file: bool,
    /// The segments in which the simulator has changed records.
    edited: Vec<FilePath>,
    corruption: Option<corruption::Corruption>,
    /// Whether the last crash lost bytes of a segment of the workload topic but kept a later
    /// segment.
    has_hole: bool,
    /// The segments whose removal a power loss has undone.
    revived_segments: Vec<Inode>,
}

/// Returns the name of an operation in scenarios and traces.
#[must_use]
pub(crate) fn op_name(op: &FileOp) -> &'static str {
    op.name()
}

/// Returns the path of an operation, or "" if it has several.
#[must_use]
pub(crate) fn op_path(op: &FileOp) -> &str {
    op.path()
}

const fn queue_index(lane: IoQueue) -> usize {
    match lane {
        IoQueue::Journal => 0,
        IoQueue::Data => 1,
        IoQueue::Sync => 2,
    }
}

impl SimDisk {
    /// Queues an operation and returns its I/O queue and completion time.
    pub(crate) fn submit(
        &mut self,
        now_us: u64,
        ticket: Ticket,
        op: FileOp,
        profile: &FaultProfile,
        choices: &mut ChoiceSource,
    ) -> (IoQueue, u64) {
        let lane = op.lane();
        let syncs = is_sync(&op) || matches!(op, FileOp::Write { sync: true, .. });
        let mut latency = if syncs {
            choices.between(Label::DiskLatency, 200, 3_000)
        } else {
            choices.between(Label::DiskLatency, 5, 200)
        };
        if profile.fires(Fault::Stall, choices) {
            latency += choices.between(Label::DiskStall, 50_000, 3_000_000);
        }
        let index = queue_index(lane);
        let end = self.busy_until[index].max(now_us) + latency;
        self.busy_until[index] = end;
        let as_of = self.sync_snapshot(&op);
        self.queues[index].push_back(QueuedFileOp { ticket, op, as_of });
        (lane, end)
    }

    /// Makes the operations that are submitted to an I/O queue from now on wait for `us` longer.
    pub(crate) fn stall(&mut self, now_us: u64, lane: IoQueue, us: u64) {
        let busy_until = &mut self.busy_until[queue_index(lane)];
        *busy_until = now_us.max(*busy_until) + us;
    }

    /// Ends a stall, after the operations in the queue have been moved to end by `at_us`.
    pub(crate) fn resume(&mut self, lane: IoQueue, at_us: u64) {
        let busy_until = &mut self.busy_until[queue_index(lane)];
        *busy_until = at_us.min(*busy_until);
    }

    /// Performs the first operation in an I/O queue.
    pub(crate) fn complete(
        &mut self,
        now_us: u64,
        lane: IoQueue,
        profile: &FaultProfile,
        choices: &mut ChoiceSource,
    ) -> Option<(Ticket, FileOp, FileResult)> {
        let QueuedFileOp { ticket, op, as_of } = self.queues[queue_index(lane)].pop_front()?;
        let pinned = self.pinned.take_if(|(pinned, _)| *pinned == ticket).map(|(_, fault)| fault);
        let result = self.perform(now_us, &op, as_of, pinned, profile, choices);
        Some((ticket, op, result))
    }

    /// Returns the operations in an I/O queue, oldest first.
    pub(crate) fn queued(&self, lane: IoQueue) -> impl DoubleEndedIterator<Item = &FileOp> {
        self.queues[queue_index(lane)].iter().map(|queued| &queued.op)
    }

    /// Performs an operation at once and without faults, as a tool does while the node is down.
    pub(crate) fn perform_now(&mut self, op: FileOp) -> FileResult {
        let as_of = self.sync_snapshot(&op);
        let mut choices = ChoiceSource::all_default();
        self.perform(u64::MAX, &op, as_of, None, &FaultProfile::no_faults(), &mut choices)
    }

    /// Returns a hash of the disk's contents and queued operations.
    pub(crate) fn state_hash(&self) -> u64 {
        let rest = (&self.cached, &self.durable, &self.changes, &self.queues, self.sync_failed);
        let files =
            self.inodes.iter().map(|(&inode, contents)| mix(inode.into(), contents.state_hash()));
        files.fold(hash_bytes(format!("{rest:?}").as_bytes()), mix)
    }

    /// Marks all queues as idle, so that later operations do not wait for the latency of earlier
    /// ones.
    pub(crate) const fn reset_queue_times(&mut self) {
        self.busy_until = [0; 3];
    }

    /// Makes the disk acknowledge synced writes without syncing them, from now on.
    pub(crate) fn lie(&mut self) {
        self.ignores_sync = true;
    }

    /// Makes one operation fail.
    pub(crate) fn pin(&mut self, ticket: Ticket, fault: DiskFault) {
        self.pinned = Some((ticket, fault));
    }

    /// Makes the disk full until the given time.
    pub(crate) fn fill_until(&mut self, until_us: u64) {
        self.full_until_us = until_us;
    }

    /// Simulates a power loss. Queued operations are dropped, and `choices` decides what happens to
    /// unsynced data. The first operation in each queue may have been in progress.
    pub(crate) fn crash(&mut self, choices: &mut ChoiceSource) {
        for op in self.interrupt() {
            if let FileOp::Write { path, position, data, .. } = op {
                if self.cached.files.contains_key(&path)
                    && choices.below(Label::PartialWrite, 2) == 1
                {
                    self.write(&path, position, &data, usize::MAX);
                }
            } else if choices.below(Label::PartialWrite, 2) == 1 {
                // The effect is only in the cache, so it may be lost like any other unsynced
                // change.
                let _ = self.perform(
                    0,
                    &op,
                    SyncSnapshot::default(),
                    None,
                    &FaultProfile::no_faults(),
                    choices,
                );
            }
        }
        let segments = self.segments();
        let changes: Vec<DirEntryChange> =
            core::mem::take(&mut self.changes).into_iter().map(|(_, change)| change).collect();
        self.durable.crash(&changes, choices);
        for change in &changes {
            if let DirEntryChange::Remove { path } = change
                && path.as_str().ends_with(".log")
                && !self.cached.files.contains_key(path)
            {
                self.revived_segments.extend(self.durable.files.get(path));
            }
        }
        let durable = &self.durable;
        let orphans: Vec<FilePath> =
            durable.files.keys().filter(|path| !durable.has_dir(path.parent())).cloned().collect();
        for path in orphans {
            self.durable.files.remove(&path);
        }
        self.cached = self.durable.clone();
        self.drop_unlinked_inodes();
        for contents in self.inodes.values_mut() {
            contents.crash(choices);
        }
        self.has_hole = has_hole(&segments, &self.segments());
        self.sync_failed = false;
    }

    /// Simulates a process kill without a power loss. All written data remains, but is no more
    /// durable than before. The first operation in each queue was in progress and may be partially
    /// applied.
    pub(crate) fn kill(&mut self, choices: &mut ChoiceSource) {
        for op in self.interrupt() {
            if let FileOp::Write { path, position, data, .. } = op {
                let quarters = choices.below(Label::PartialWrite, 5) as usize;
                let total: usize = data.iter().map(Bytes::len).sum();
                if quarters > 0 && self.create(&path).is_ok() {
                    self.write(&path, position, &data, total * quarters / 4);
                }
            } else if choices.below(Label::PartialWrite, 2) == 1 {
                let _ = self.perform(
                    0,
                    &op,
                    SyncSnapshot::default(),
                    None,
                    &FaultProfile::no_faults(),
                    choices,
                );
            }
        }
        self.has_hole = false;
    }

    /// Drops all queued operations and returns those in progress: the first in each queue, except
    /// syncs.
    fn interrupt(&mut self) -> Vec<FileOp> {
        self.pinned = None;
        self.busy_until = [0; 3];
        let lanes = self.queues.iter_mut().map(core::mem::take);
        let first = lanes.filter_map(|mut lane| Some(lane.pop_front()?.op));
        first.filter(|op| !is_sync(op)).collect()
    }

    /// Simulates the kernel's periodic writeback, which makes all written data durable.
    pub(crate) fn write_back(&mut self) {
        if !self.changes.is_empty() {
            self.changes.clear();
            self.durable = self.cached.clone();
            self.drop_unlinked_inodes();
        }
        self.inodes.values_mut().for_each(FileContents::write_back);
    }

    /// Returns whether a sync has failed. Its data is still in the cache, but no later sync writes
    /// it.
    pub(crate) const fn has_failed_sync(&self) -> bool {
        self.sync_failed
    }

    /// Returns whether the last crash left a gap in a log of the workload topic. Only the
    /// checkpoint or the journal can distinguish it from a gap left by compaction.
    pub(crate) const fn has_hole(&self) -> bool {
        self.has_hole
    }

    /// Returns the non-empty segments of the workload topic, with their sizes.
    fn segments(&self) -> ChunkMap<FilePath, usize> {
        let length = |inode: &Inode| self.inodes.get(&inode.0).map_or(0, FileContents::len);
        let is_segment =
            |path: &FilePath| path.as_str().ends_with(".log") && !path.as_str().starts_with("__");
        let files = self.cached.files.iter().filter(|(path, _)| is_segment(path));
        files
            .map(|(path, inode)| (path.clone(), length(inode)))
            .filter(|&(_, length)| length > 0)
            .collect()
    }

    /// Returns whether a compacted log has a segment that a power loss has brought back.
    pub(crate) fn has_revived_source(&self) -> bool {
        let files = &self.durable.files;
        let mut revived = files.iter().filter(|(_, inode)| self.revived_segments.contains(inode));
        revived.any(|(path, _)| files.contains_key(&*format!("{}/verdict-cleaned", path.parent())))
    }

    /// Returns the durable contents of every durable file, for oracles that inspect the disk image.
    pub(crate) fn durable_files(&self) -> impl Iterator<Item = (&FilePath, &[u8])> {
        self.durable.files.iter().filter_map(|(path, inode)| {
            Some((path, self.inodes.get(&inode.0).map(FileContents::durable)?))
        })
    }

    /// Returns the bytes that a read would return now, or `None` if the file does not exist.
    pub(crate) fn as_read(&self, path: &FilePath, position: u64, length: u64) -> Option<&[u8]> {
        let contents = self.inodes.get(&self.cached.files.get(path)?.0)?;
        let number = |number| usize::try_from(number).unwrap_or(usize::MAX);
        Some(contents.read(number(position), number(length)))
    }

    fn drop_unlinked_inodes(&mut self) {
        // An unsynced create may survive a crash without the remove that followed it.
        let created = self.changes.iter().filter_map(|(_, change)| match change {
            DirEntryChange::Create { inode, .. } => Some(inode),
            _ => None,
        });
        let mut named = vec![false; self.next_inode as usize];
        for inode in self.cached.files.values().chain(self.durable.files.values()).chain(created) {
            named[inode.0 as usize] = true;
        }
        self.inodes.retain(|inode, _| named[*inode as usize]);
    }

    fn change(&mut self, change: DirEntryChange) {
        self.cached.apply(&change);
        self.changes.push((self.next_change, change));
        self.next_change += 1;
    }

    fn create(&mut self, path: &FilePath) -> Result<Inode, FileError> {
        if let Some(&inode) = self.cached.files.get(path) {
            return Ok(inode);
        }
        if !self.cached.has_dir(path.parent()) {
            return Err(FileError::NotFound);
        }
        let inode = Inode(self.next_inode);
        self.next_inode += 1;
        self.inodes.insert(inode.0, FileContents::default());
        self.change(DirEntryChange::Create { path: path.clone(), inode });
        Ok(inode)
    }

    fn contents(&mut self, path: &FilePath) -> Result<&mut FileContents, FileError> {
        let inode = self.cached.files.get(path).ok_or(FileError::NotFound)?;
        self.inodes.get_mut(&inode.0).ok_or(FileError::NotFound)
    }

    fn write(&mut self, path: &FilePath, position: u64, data: &[Bytes], max_bytes: usize) {
        if let Ok(contents) = self.contents(path) {
            contents.write_all(position as usize, data, max_bytes);
        }
    }

    fn fault(
        &mut self,
        now_us: u64,
        op: &FileOp,
        pinned: Option<DiskFault>,
        profile: &FaultProfile,
        choices: &mut ChoiceSource,
    ) -> Option<FileError> {
        match pinned {
            Some(DiskFault::Io) => return Some(FileError::Io),
            Some(DiskFault::NoSpace) => return Some(FileError::NoSpace),
            None => {}
        }
        let fails = match op {
            FileOp::Read { .. } => Some(Fault::ReadFails),
            op if is_sync(op) => Some(Fault::SyncFails),
            FileOp::Write { .. } | FileOp::Truncate { .. } | FileOp::Rename { .. } => {
                Some(Fault::WriteFails)
            }
            FileOp::Allocate { .. } => None,
            _ => return None,
        };
        if fails.is_some_and(|fault| profile.fires(fault, choices)) {
            return Some(FileError::Io);
        }
        if let FileOp::Write { path, position, data, .. } = op {
            if profile.fires(Fault::DiskFull, choices) {
                let lasts = choices.between(Label::FullFor, 10_000, 2_000_000);
                self.full_until_us = self.full_until_us.max(now_us + lasts);
            }
            let full_until_us = self.full_until_us;
            // A copy-on-write file system also needs free space for overwrites.
            let copies = choices.chance(Label::FullCopies, profile.rate_of(Fault::DiskFull) * 50);
            let end = *position as usize + data.iter().map(Bytes::len).sum::<usize>();
            let mut fits = || self.contents(path).is_ok_and(|contents| end <= contents.len());
            if now_us < full_until_us && (copies || !fits()) {
                return Some(FileError::NoSpace);
            }
        }
        let grows = matches!(op, FileOp::Allocate { .. });
        (grows && now_us < self.full_until_us).then_some(FileError::NoSpace)
    }

    fn perform(
        &mut self,
        now_us: u64,
        op: &FileOp,
        as_of: SyncSnapshot,
        pinned: Option<DiskFault>,
        profile: &FaultProfile,
        choices: &mut ChoiceSource,
    ) -> FileResult {
        if let Some(error) = self.fault(now_us, op, pinned, profile, choices) {
            self.fail(op, &as_of, choices);
            return Err(error);
        }
        match op {
            FileOp::Read { path, position, length } => {
                let bytes = self.contents(path)?.read(*position as usize, *length as usize);
                return Ok(FileOutcome::Bytes(Bytes::copy_from_slice(bytes)));
            }
            FileOp::List { folder: dir } => return Ok(FileOutcome::Names(self.list(dir))),
            FileOp::Length { path } => {
                let length = self.contents(path).ok().map(|contents| contents.len() as u64);
                return Ok(FileOutcome::Length(length));
            }
            FileOp::Write { path, position, data, sync, .. } => {
                let inode = self.create(path)?;
                let contents = self.inodes.get_mut(&inode.0).ok_or(FileError::NotFound)?;
                contents.write_all(*position as usize, data, usize::MAX);
                if *sync {
                    if profile.fires(Fault::SyncFails, choices) {
                        contents.fail_sync();
                        self.sync_failed = true;
                        return Err(FileError::Io);
                    }
                    if !self.ignores_sync {
                        contents.sync();
                    }
                }
            }
            FileOp::Sync { .. } | FileOp::SyncFolder { .. } | FileOp::SyncAll { .. } => {
                self.sync(op, as_of)?;
            }
            FileOp::Truncate { path, length } => {
                self.contents(path)?.set_len(*length as usize);
            }
            FileOp::Allocate { path, length } => {
                self.create(path)?;
                let contents = self.contents(path)?;
                if contents.len() < *length as usize {
                    contents.set_len(*length as usize);
                }
            }
            FileOp::Rename { source, target } => {
                let (source, target) = (source.clone(), target.clone());
                if self.cached.dirs.contains(&source) {
                    // Pending changes inside the directory would have to be renamed too, so make
                    // all entries durable first.
                    self.changes.clear();
                    self.durable = self.cached.clone();
                    self.drop_unlinked_inodes();
                } else {
                    self.contents(&source)?;
                }
                self.change(DirEntryChange::Rename { source, target });
            }
            FileOp::Remove { path } => {
                if self.cached.files.contains_key(path) {
                    self.change(DirEntryChange::Remove { path: path.clone() });
                }
            }
            FileOp::CreateFolder { folder: dir } => {
                if !self.cached.has_dir(dir.as_str()) {
                    self.change(DirEntryChange::CreateDir { folder: dir.clone() });
                }
            }
            FileOp::RemoveFolder { folder: dir } => {
                if self.cached.dirs.contains(dir) {
                    self.change(DirEntryChange::RemoveDir { folder: dir.clone() });
                }
            }
        }
        Ok(FileOutcome::Done)
    }

    /// Applies the side effects of a failed operation: a partial write, or the data loss of a
    /// failed sync.
    fn fail(&mut self, op: &FileOp, as_of: &SyncSnapshot, choices: &mut ChoiceSource) {
        match op {
            FileOp::Write { path, position, data, .. } => {
                let total: usize = data.iter().map(Bytes::len).sum();
                let quarters = choices.below(Label::PartialWrite, 5) as usize;
                if quarters > 0 {
                    let fits = self.contents(path).map_or(0, |contents| contents.len());
                    let room = fits.saturating_sub(*position as usize);
                    self.write(path, *position, data, (total * quarters / 4).min(room));
                }
            }
            FileOp::Sync { .. } | FileOp::SyncAll { .. } => self.fail_sync(as_of, choices),
            _ => {}
        }
    }

    fn list(&self, dir: &FilePath) -> Vec<String> {
        let dir = dir.as_str();
        let below = |path: &&FilePath| path.as_str().starts_with(dir);
        let within = |path: &FilePath| {
            let is_in = path.is_in(dir) && !path.as_str().is_empty();
            is_in.then(|| path.name().to_owned())
        };
        let from = (Bound::Included(dir), Bound::Unbounded);
        let files = self.cached.files.range::<str, _>(from).map(|(path, _)| path);
        let dirs = self.cached.dirs.range::<str, _>(from);
        let mut names: Vec<String> =
            files.take_while(below).chain(dirs.take_while(below)).filter_map(within).collect();
        names.order_by(Ord::cmp);
        names
    }
}

/// Returns whether a segment lost bytes while a later segment of the same log is not empty.
fn has_hole(before: &ChunkMap<FilePath, usize>, after: &ChunkMap<FilePath, usize>) -> bool {
    before.iter().filter(|&(path, length)| after.get(path).is_none_or(|left| left < length)).any(
        |(path, _)| {
            let later = after.range(path.clone()..).find(|&(other, _)| other != path);
            later.is_some_and(|(other, _)| other.parent() == path.parent())
        },
    )
}

#[cfg(test)]
mod tests;
