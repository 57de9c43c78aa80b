//! Reads of remote segments, for consumers and for loading coordinators.
//!
//! Readers request ranges that are too small to justify a GET, so the cache downloads whole blocks,
//! prefetches the next ones, and holds them until their reader has passed them. If there are more
//! readers than that has room for, the others download only what they request. Evicting a held
//! block wastes its download, which is limited to a fraction of the bytes that are read.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::download_cache::DownloadCache;
use crate::batch::join;
use crate::cluster::{BucketOp, BucketOutcome};
use crate::mark;
use crate::outstanding::OutstandingWork;
use verdict_io::{FileResult, ObjectRange};

/// The capacity, in blocks of the full size.
const BLOCKS_MAX: u64 = 64;
/// The number of blocks prefetched for one reader.
const PREFETCH_BLOCKS: u64 = 8;
/// The number of prefetches that one read may start, so that the first partitions of a Fetch leave
/// some to the others.
const PREFETCHES_PER_READ: usize = 2;
/// The number of bytes that must be read for each held byte that is given up.
const BYTES_PER_WASTED_BYTE: u64 = 16;
/// The number of later reads after which the reader of a held block may be gone.
const RETAINED_READS: u64 = 256;

/// The start of a block. The blocks of an object do not overlap.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BlockId {
    pub(super) key: Arc<str>,
    pub(super) position: u64,
}

#[derive(Clone, Debug)]
struct CachedBlock {
    end: u64,
    /// What the block counts against the capacity. The minimum limits the number of blocks.
    cost: u64,
    bytes: Option<Bytes>,
    /// The reads that are waiting for the block.
    waiting: Vec<u64>,
    /// The sequence number of the last read that used or prefetched the block.
    used_at: u64,
}

/// A read that is waiting for blocks.
#[derive(Clone, Debug)]
struct PendingBlockRead {
    /// The requested positions in the object.
    range: Range<u64>,
    parts: ChunkMap<u64, Bytes>,
    blocks: u64,
}

/// The block cache and the pending reads.
#[derive(Clone, Debug, Default)]
pub(crate) struct RemoteBlockCache {
    block_bytes: u64,
    blocks: ChunkMap<BlockId, CachedBlock>,
    /// The blocks that a reader is expected to need, by their last use.
    held: ChunkSet<(u64, BlockId)>,
    /// The other downloaded blocks, by their last use.
    evictable: ChunkSet<(u64, BlockId)>,
    held_bytes: u64,
    total_bytes: u64,
    /// The bytes that were read and have not paid for a held block that was given up.
    credit: u64,
    reads: ChunkMap<u64, PendingBlockRead>,
    count: u64,
    ops: VecDeque<(BlockId, BucketOp)>,
    completed: VecDeque<(u64, Option<Bytes>)>,
    /// Its blocks are either equal to those in memory or do not overlap them.
    pub(crate) disk: DownloadCache,
}

impl RemoteBlockCache {
    /// Creates a cache with a capacity of about `bytes` in memory.
    pub(crate) fn new(bytes: u64, disk_bytes: u64) -> Self {
        Self {
            block_bytes: (bytes / BLOCKS_MAX).clamp(1, 8 << 20),
            disk: DownloadCache::new(disk_bytes, bytes),
            ..Self::default()
        }
    }

    const fn capacity(&self) -> u64 {
        self.block_bytes * BLOCKS_MAX
    }

    /// Starts a read of `range`, which is relative to the start of `file`. Nothing outside `file` is
    /// fetched. `ticket` is the caller's id for the read.
    pub(crate) fn begin(&mut self, ticket: u64, file: ObjectRange<'_>, range: Range<u64>) {
        let range = file.position + range.start..file.position + range.end.min(file.bytes);
        if range.is_empty() {
            return self.completed.push_back((ticket, Some(Bytes::new())));
        }
        let file_end = file.position + file.bytes;
        let mut next = BlockId { key: file.key.into(), position: range.start };
        self.count += 1;
        self.credit =
            (self.credit + range.end - range.start).min(self.capacity() * BYTES_PER_WASTED_BYTE);
        self.release_passed(&next, file.position);
        // The next read begins with the batch that this one has cut off.
        let passed = if range.end == file_end {
            file_end
        } else {
            range.end.saturating_sub(self.block_bytes / 8)
        };
        let mut ids = Vec::new();
        while next.position < range.end {
            let has_room = self.make_room(self.capacity() * 7 / 8);
            let id = self.block_at(&next).unwrap_or_else(|| {
                self.fetch(next.clone(), if has_room { file_end } else { range.end })
            });
            next.position = self.blocks[&id].end;
            let may_hold = has_room || self.held.contains(&(self.blocks[&id].used_at, id.clone()));
            self.set_held(&id, may_hold && next.position > passed);
            ids.push(id);
        }
        self.reads.insert(
            ticket,
            PendingBlockRead { range, parts: ChunkMap::new(), blocks: ids.len() as u64 },
        );
        for id in ids {
            let block = self.blocks.get_mut(&id).expect("only a download evicts a block");
            match block.bytes.clone() {
                Some(bytes) => self.deliver(ticket, id.position, &bytes),
                None => block.waiting.push(ticket),
            }
        }
        self.prefetch(next, file_end);
    }

    /// Drops the blocks that overlap `file`, in memory and on disk. A download in flight stays,
    /// because it is not the one that was found to be invalid.
    pub(crate) fn forget(&mut self, file: ObjectRange<'_>) {
        let start = BlockId { key: file.key.into(), position: file.position };
        let end = BlockId { position: file.position + file.bytes, ..start.clone() };
        self.disk.forget(&start, &end);
        let first = self.block_at(&start).unwrap_or(start);
        let downloaded = self.blocks.range(&first..&end).filter(|(_, it)| it.bytes.is_some());
        for id in downloaded.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.set_held(&id, false);
            self.evictable.remove(&(self.count, id.clone()));
            self.remove(&id);
        }
    }

    /// Returns the block that contains a position.
    fn block_at(&self, at: &BlockId) -> Option<BlockId> {
        let (id, block) = self.blocks.range(..=at).next_back()?;
        (id.key == at.key && block.end > at.position).then(|| id.clone())
    }

    /// Releases the block of a file that precedes the one in which a read begins.
    fn release_passed(&mut self, start: &BlockId, file_start: u64) {
        let mut before = self.block_at(start).unwrap_or_else(|| start.clone());
        if before.position > file_start {
            before.position -= 1;
            if let Some(id) = self.block_at(&before) {
                self.set_held(&id, false);
            }
        }
    }

    fn prefetch(&mut self, mut next: BlockId, file_end: u64) {
        let until = file_end.min(next.position + PREFETCH_BLOCKS * self.block_bytes);
        let mut started = 0;
        while next.position < until && started < PREFETCHES_PER_READ {
            let id = match self.block_at(&next) {
                Some(id) => id,
                None => {
                    let has_room = self.make_room(self.capacity() / 2);
                    if !has_room {
                        return;
                    }
                    started += 1;
                    let id = self.fetch(next.clone(), file_end);
                    self.set_held(&id, true);
                    id
                }
            };
            next.position = self.blocks[&id].end;
        }
    }

    /// Returns whether another block can be held within `limit`, after giving up old ones.
    fn make_room(&mut self, limit: u64) -> bool {
        while self.held_bytes + self.block_bytes > limit {
            let (used_at, oldest) = self.held.first().cloned().expect("the limit exceeds a block");
            let price = self.blocks[&oldest].cost * BYTES_PER_WASTED_BYTE;
            if used_at + RETAINED_READS > self.count || price > self.credit {
                return false;
            }
            self.credit -= price;
            self.set_held(&oldest, false);
        }
        true
    }

    /// Starts to download a block, which ends at `limit` at the latest. Returns its end.
    fn download(&mut self, id: &BlockId, limit: u64) -> u64 {
        let later = BlockId { position: id.position + 1, ..id.clone() };
        let following = self.blocks.range(&later..).next().filter(|(next, _)| next.key == id.key);
        let end = following
            .map_or(limit, |(next, _)| next.position.min(limit))
            .min(self.disk.next_start(&later).unwrap_or(limit))
            .min(id.position + self.block_bytes);
        let length = u32::try_from(end - id.position).expect("a block is at most 8 MiB");
        self.ops.push_back((
            id.clone(),
            BucketOp::Read { key: (*id.key).into(), position: id.position, length },
        ));
        end
    }

    /// Starts to load the block that contains a position, from the disk or else from the bucket.
    fn fetch(&mut self, at: BlockId, limit: u64) -> BlockId {
        let (id, end) = self.disk.read(&at).unwrap_or_else(|| {
            let end = self.download(&at, limit);
            (at, end)
        });
        let cost = (end - id.position).max(self.block_bytes / 64);
        self.total_bytes += cost;
        self.blocks.insert(
            id.clone(),
            CachedBlock { end, cost, bytes: None, waiting: Vec::new(), used_at: 0 },
        );
        id
    }

    /// Records a use of a block.
    fn set_held(&mut self, id: &BlockId, is_held: bool) {
        let block = self.blocks.get_mut(id).expect("the block exists");
        let mut entry = (block.used_at, id.clone());
        self.evictable.remove(&entry);
        let was_held = self.held.remove(&entry);
        if was_held {
            self.held_bytes -= block.cost;
        }
        block.used_at = self.count;
        entry.0 = self.count;
        if is_held {
            self.held_bytes += block.cost;
            self.held.insert(entry);
        } else if block.bytes.is_some() {
            self.evictable.insert(entry);
        }
    }

    /// Delivers the relevant part of the block at `block_position` to a read.
    fn deliver(&mut self, ticket: u64, block_position: u64, bytes: &Bytes) {
        let Some(read) = self.reads.get_mut(&ticket) else { return };
        let in_block = |position: u64| {
            let inside = position.saturating_sub(block_position);
            usize::try_from(inside).unwrap_or(usize::MAX).min(bytes.len())
        };
        let from = in_block(read.range.start);
        let to = in_block(read.range.end);
        read.parts.insert(block_position, bytes.slice(from..to));
        if read.parts.len() as u64 == read.blocks {
            let parts: Vec<Bytes> = core::mem::take(&mut read.parts).into_values().collect();
            self.reads.remove(&ticket);
            self.completed.push_back((ticket, Some(join(&parts))));
        }
    }

    fn remove(&mut self, id: &BlockId) {
        self.total_bytes -= self.blocks.remove(id).expect("the block exists").cost;
    }

    /// Returns the next operation.
    pub(crate) fn poll_op(&mut self) -> Option<(BlockId, BucketOp)> {
        self.ops.pop_front()
    }

    /// Handles the outcome of a block read.
    pub(crate) fn on_result(&mut self, id: &BlockId, outcome: BucketOutcome) {
        let block = self.blocks.get_mut(id).expect("a block stays until it is downloaded");
        let waiting = core::mem::take(&mut block.waiting);
        if let BucketOutcome::Bytes(bytes) = outcome {
            block.bytes = Some(bytes.clone());
            let is_held = self.held.contains(&(block.used_at, id.clone()));
            self.set_held(id, is_held);
            for ticket in waiting {
                self.deliver(ticket, id.position, &bytes);
            }
        } else {
            self.set_held(id, false);
            self.remove(id);
            for ticket in waiting {
                // A read of several blocks fails only once.
                let was_pending = self.reads.remove(&ticket).is_some();
                if was_pending {
                    self.completed.push_back((ticket, None));
                }
            }
        }
        while self.total_bytes > self.capacity() {
            let Some((_, oldest)) = self.evictable.pop_first() else { break };
            let block = &self.blocks[&oldest];
            // A truncated object yields less than the block.
            let bytes =
                block.bytes.clone().filter(|it| it.len() as u64 == block.end - oldest.position);
            self.remove(&oldest);
            if let Some(bytes) = bytes {
                self.disk.store(oldest, bytes);
            }
        }
    }

    pub(crate) fn on_file_result(&mut self, number: u64, result: FileResult) {
        match self.disk.on_result(number, result) {
            Some((id, Some(bytes))) => {
                mark!(DownloadReused);
                self.on_result(&id, BucketOutcome::Bytes(bytes));
            }
            Some((id, None)) => {
                let end = self.blocks[&id].end;
                assert_eq!(self.download(&id, end), end, "blocks do not overlap");
            }
            None => {}
        }
    }

    /// Returns a completed read with its bytes, or with `None` if the object no longer exists.
    pub(crate) fn poll_completed(&mut self) -> Option<(u64, Option<Bytes>)> {
        self.completed.pop_front()
    }

    pub(crate) fn count_outstanding(&self, work: &mut OutstandingWork) {
        let fetching = self.blocks.values().filter(|block| block.bytes.is_none());
        work.add("remote segment reads", self.reads.len());
        work.add("remote blocks being fetched", fetching.count());
        work.add(
            "cached bytes above the limit",
            self.total_bytes.saturating_sub(self.capacity()) as usize,
        );
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::in_memory::{InMemoryBucket, InMemoryFiles};
    use crate::time::Timestamp;
    use verdict_io::FileOutcome;

    const BYTES: u64 = 2_005;

    /// Reads ranges of one object. Returns the number of GETs and the number of reads that had to
    /// wait. If `faults` is not 0, one in that many reads from the disk returns wrong bytes.
    fn read_all(
        disk_bytes: u64,
        faults: u64,
        ranges: impl IntoIterator<Item = Range<u64>>,
    ) -> (usize, usize) {
        let object: Bytes = (0..BYTES).map(|at| u8::try_from(at % 251).unwrap()).collect();
        let (mut bucket, mut reads) =
            (InMemoryBucket::default(), RemoteBlockCache::new(640, disk_bytes));
        bucket.objects.insert("a".into(), [&[0; 3][..], &object, &[0; 50]].concat().into());
        let file = ObjectRange { key: "a", position: 3, bytes: BYTES, index_bytes: 0 };
        let (mut requests, mut waits) = (0, 0);
        let mut files = InMemoryFiles::default();
        for range in ranges {
            reads.begin(7, file, range.clone());
            waits += usize::from(reads.completed.is_empty());
            while let Some((number, op)) = reads.disk.poll_op(Timestamp(0)) {
                let mut result = files.perform(op);
                if let Ok(FileOutcome::Bytes(bytes)) = &mut result
                    && number.is_multiple_of(faults)
                {
                    *bytes = bytes.iter().map(|byte| !byte).collect();
                }
                reads.on_file_result(number, result);
            }
            while let Some((id, op)) = reads.poll_op() {
                requests += 1;
                reads.on_result(&id, bucket.perform(op));
            }
            let [from, to] =
                [range.start, range.end].map(|at| usize::try_from(at.min(BYTES)).unwrap());
            assert_eq!(reads.poll_completed(), Some((7, Some(object.slice(from..to)))));
            assert!(reads.total_bytes <= reads.capacity());
        }
        (requests, waits)
    }

    #[test]
    fn sequential_reader_waits_once_and_fetches_each_block_once() {
        assert_eq!(read_all(0, 0, (0..BYTES).step_by(7).map(|at| at..at + 12)), (201, 1));
    }

    #[test]
    fn later_readers_use_the_downloads_of_the_first() {
        let readers = (3..13).flat_map(|step| (0..BYTES).step_by(step).map(|at| at..at + 12));
        assert_eq!(read_all(BYTES, 0, readers).0, 201);
    }

    #[test]
    fn forgotten_range_is_downloaded_again_wherever_it_was_cached() {
        let file = ObjectRange { key: "a", position: 0, bytes: BYTES, index_bytes: 0 };
        let mut cache = RemoteBlockCache::new(640, BYTES);
        let mut files = InMemoryFiles::default();
        let mut finish = |cache: &mut RemoteBlockCache, byte: u8| {
            while let Some((number, op)) = cache.disk.poll_op(Timestamp(0)) {
                cache.on_file_result(number, files.perform(op));
            }
            while let Some((id, BucketOp::Read { length, .. })) = cache.poll_op() {
                cache.on_result(
                    &id,
                    BucketOutcome::Bytes(alloc::vec![byte; length as usize].into()),
                );
            }
            cache.poll_completed().unwrap().1.unwrap()[0]
        };
        for at in 0..BYTES {
            cache.begin(7, file, at..at + 1);
            finish(&mut cache, 0);
        }
        cache.begin(7, file, 0..1);
        cache.forget(file.part(5, 1));
        assert_eq!(finish(&mut cache, 1), 1, "the block was being read from the disk");
        cache.begin(7, file, 100..101);
        assert_eq!(finish(&mut cache, 1), 0, "other blocks stay");
        cache.forget(file);
        for at in 0..BYTES {
            cache.begin(7, file, at..at + 1);
            assert_eq!(finish(&mut cache, 2), 2, "byte {at}");
        }
    }

    #[test]
    fn consumer_of_many_partitions_fetches_each_block_about_once() {
        const BLOCK: u64 = 100;
        for partitions in [4, 16, 48] {
            let (mut cache, mut requests) = (RemoteBlockCache::new(64 * BLOCK, 0), 0);
            let keys: Vec<_> = (0..partitions).map(|at| alloc::format!("{at}")).collect();
            // Each read ends in an incomplete batch, with which the next one begins.
            for position in (0..30 * BLOCK).step_by(94) {
                for (ticket, key) in (0..).zip(&keys) {
                    let file = ObjectRange { key, position: 0, bytes: 30 * BLOCK, index_bytes: 0 };
                    cache.begin(ticket, file, position..position + BLOCK);
                }
                while let Some((id, _)) = cache.poll_op() {
                    requests += 1;
                    cache.on_result(&id, BucketOutcome::Bytes(alloc::vec![0; 100].into()));
                }
            }
            assert!(requests <= partitions * 33, "{requests} GETs for {partitions} partitions");
        }
    }

    #[test]
    fn consumer_of_many_partitions_downloads_each_byte_about_once() {
        const BLOCK: u64 = 1_000;
        for (partitions, read_bytes, blocks) in [(150, 125, 3), (2_000, 125, 1)] {
            let mut cache = RemoteBlockCache::new(64 * BLOCK, 0);
            let mut downloaded = 0;
            let keys: Vec<_> = (0..partitions).map(|at| alloc::format!("{at}")).collect();
            // Each read ends in an incomplete batch, with which the next one begins.
            for position in (0..blocks * BLOCK).step_by(read_bytes * 15 / 16) {
                for (ticket, key) in (0..).zip(&keys) {
                    let file =
                        ObjectRange { key, position: 0, bytes: blocks * BLOCK, index_bytes: 0 };
                    cache.begin(ticket, file, position..position + read_bytes as u64);
                }
                while let Some((id, BucketOp::Read { length, .. })) = cache.poll_op() {
                    downloaded += u64::from(length);
                    cache.on_result(
                        &id,
                        BucketOutcome::Bytes(alloc::vec![0; length as usize].into()),
                    );
                }
            }
            let percent = 100 * downloaded / (partitions * blocks * BLOCK);
            assert!(percent <= 115, "{percent}% of {partitions} partitions");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_ranges_return_the_correct_bytes(ranges in prop::collection::vec((0..2_100_u64, 0..900_u64), 0..20)) {
            read_all(900, 5, ranges.into_iter().map(|(from, length)| from..from + length));
        }
    }
}
