//! Keeps downloaded blocks on disk after they leave the memory, for other consumers of the same records.
//!
//! The blocks are in one file, which is written in a circle and never synced. Its index is in memory and has
//! a checksum for each block, so any fault of the file only causes another download.
//!
//! If the broker merges or copies a segment, as it does shortly after a takeover, its records are downloaded
//! once more.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;
use verdict_io::{FileOp, FileOutcome, FilePath, FileResult, IoQueue};

use super::block_cache::BlockId;
use crate::time::Timestamp;

const FILE: &str = "verdict-downloads";
/// The time after which the file is removed, in ms. It limits how long deleted records stay on the disk.
const FILE_MS_MAX: u64 = 15 * 60_000;
/// The space of the file is reserved in this many steps, because each visits all logs.
const RESERVATION_STEPS: u64 = 32;
/// The number of blocks from which the oldest are forgotten, which limits the memory of the index.
const BLOCKS_MAX: usize = 16_384;

#[derive(Clone, Copy, Debug)]
struct StoredBlock {
    position: u64,
    length: u32,
    crc: u32,
}

#[derive(Clone, Debug)]
enum Purpose {
    Read(BlockId, StoredBlock),
    /// A read of a block that has been forgotten since.
    OutdatedRead(BlockId),
    Write(u64),
    Remove,
}

/// The blocks on disk, and the operations on their file. All use one I/O queue, so a read follows its write.
#[derive(Clone, Debug, Default)]
pub(crate) struct DownloadCache {
    capacity: u64,
    /// The bytes that may still wait for the disk. Further blocks are not stored.
    write_budget: u64,
    blocks: ChunkMap<BlockId, StoredBlock>,
    /// The blocks with their positions, the oldest first.
    order: VecDeque<(u64, BlockId)>,
    next_position: u64,
    file_bytes: u64,
    reported_bytes: u64,
    remove_at: Option<Timestamp>,
    /// Whether a write has failed. Nothing is stored until `remove_at`, because the logs need the space.
    has_failed: bool,
    ops: VecDeque<(u64, FileOp)>,
    in_flight: ChunkMap<u64, Purpose>,
    last_number: u64,
}

impl DownloadCache {
    pub(super) fn new(capacity: u64, write_budget: u64) -> Self {
        Self { capacity, write_budget, ..Self::default() }
    }

    fn submit(&mut self, purpose: Purpose, op: FileOp) {
        self.last_number += 1;
        self.in_flight.insert(self.last_number, purpose);
        self.ops.push_back((self.last_number, op));
    }

    /// Starts to read the block that contains a position, if there is one. Returns the block and its end.
    pub(super) fn read(&mut self, at: &BlockId) -> Option<(BlockId, u64)> {
        let (id, &block) = self.blocks.range(..=at).next_back()?;
        let end = id.position + u64::from(block.length);
        if id.key != at.key || end <= at.position {
            return None;
        }
        let id = id.clone();
        self.submit(
            Purpose::Read(id.clone(), block),
            FileOp::Read {
                path: FilePath::from(FILE),
                position: block.position,
                length: block.length,
            },
        );
        Some((id, end))
    }

    /// Forgets the blocks that overlap a range of one object.
    pub(super) fn forget(&mut self, start: &BlockId, end: &BlockId) {
        let overlaps = |id: &BlockId, block: &StoredBlock| {
            id.key == start.key
                && id.position < end.position
                && start.position < id.position + u64::from(block.length)
        };
        let before_end = self.blocks.range(..end).rev();
        let ids =
            before_end.take_while(|(id, block)| overlaps(id, block)).map(|(id, _)| id.clone());
        for id in ids.collect::<Vec<_>>() {
            self.blocks.remove(&id);
        }
        for purpose in self.in_flight.values_mut() {
            if let Purpose::Read(id, block) = purpose
                && overlaps(id, block)
            {
                *purpose = Purpose::OutdatedRead(id.clone());
            }
        }
    }

    /// Returns the start of the next stored block of the same object.
    pub(super) fn next_start(&self, at: &BlockId) -> Option<u64> {
        self.blocks.range(at..).next().filter(|(id, _)| id.key == at.key).map(|(id, _)| id.position)
    }

    pub(super) fn store(&mut self, id: BlockId, bytes: Bytes) {
        let size = bytes.len() as u64;
        if self.has_failed
            || size > self.capacity.min(self.write_budget)
            || self.blocks.contains_key(&id)
        {
            return;
        }
        if self.next_position + size > self.capacity {
            self.forget_until(u64::MAX);
            self.next_position = 0;
        }
        let position = self.next_position;
        self.forget_until(position + size);
        self.next_position += size;
        self.file_bytes = self.file_bytes.max(self.next_position);
        self.write_budget -= size;
        let length = u32::try_from(size).expect("a block is at most 8 MiB");
        self.blocks
            .insert(id.clone(), StoredBlock { position, length, crc: crc32c::crc32c(&bytes) });
        self.order.push_back((position, id));
        self.submit(
            Purpose::Write(size),
            FileOp::Write {
                path: FilePath::from(FILE),
                position,
                data: Vec::from([bytes]),
                sync: false,
                lane: IoQueue::Data,
            },
        );
    }

    /// Forgets the blocks from the next position up to `end`.
    fn forget_until(&mut self, end: u64) {
        while let Some((position, id)) = self.order.front()
            && (self.order.len() >= BLOCKS_MAX || (self.next_position..end).contains(position))
        {
            self.blocks.remove(id);
            self.order.pop_front();
        }
    }

    fn remove_file(&mut self) {
        self.blocks.clear();
        self.order.clear();
        self.next_position = 0;
        self.file_bytes = 0;
        self.submit(Purpose::Remove, FileOp::Remove { path: FilePath::from(FILE) });
    }

    pub(crate) fn poll_op(&mut self, now: Timestamp) -> Option<(u64, FileOp)> {
        if self.remove_at.take_if(|at| *at <= now).is_some() {
            self.has_failed = false;
            self.remove_file();
        } else if self.file_bytes > 0 || self.has_failed {
            self.remove_at.get_or_insert(now.after_ms(FILE_MS_MAX));
        }
        self.ops.pop_front()
    }

    /// Returns the space that the cached segments must leave to the file, if it has changed.
    pub(crate) fn poll_reserved_bytes(&mut self) -> Option<u64> {
        let bytes = self.file_bytes.next_multiple_of((self.capacity / RESERVATION_STEPS).max(1));
        (core::mem::replace(&mut self.reported_bytes, bytes) != bytes).then_some(bytes)
    }

    /// Handles the result of an operation. For a read, returns the block with its bytes if they are intact.
    pub(super) fn on_result(
        &mut self,
        number: u64,
        result: FileResult,
    ) -> Option<(BlockId, Option<Bytes>)> {
        match self.in_flight.remove(&number).expect("the operation was submitted") {
            Purpose::Read(id, block) => {
                if let Ok(FileOutcome::Bytes(bytes)) = result
                    && bytes.len() == block.length as usize
                    && crc32c::crc32c(&bytes) == block.crc
                {
                    return Some((id, Some(bytes)));
                }
                self.blocks.remove(&id);
                return Some((id, None));
            }
            Purpose::OutdatedRead(id) => return Some((id, None)),
            Purpose::Write(size) => {
                self.write_budget += size;
                if let Err(error) = result
                    && !self.has_failed
                {
                    tracing::warn!(%error, "failed to cache downloaded records on disk; consumers download them separately for now");
                    self.has_failed = true;
                    self.remove_file();
                }
            }
            Purpose::Remove => self.has_failed |= result.is_err(),
        }
        None
    }
}
