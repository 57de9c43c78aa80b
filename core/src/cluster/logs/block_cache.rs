//! Reads of remote segments, for consumers and for loading coordinators.
//!
//! A segment is read in blocks, which are cached because readers request ranges that are too small
//! to justify a GET, and often repeat them. The blocks after each read are prefetched.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use crate::batch::join;
use crate::cluster::{BucketOp, BucketOutcome};
use crate::outstanding::OutstandingWork;
use crate::paths_and_regions::ObjectRange;

/// The maximum number of cached blocks.
const BLOCKS_MAX: usize = 64;
/// The number of blocks prefetched for one reader.
const PREFETCH_BLOCKS: u64 = 8;
/// The maximum number of prefetched blocks across all readers. More would evict each other before
/// being read.
const PREFETCH_BLOCKS_MAX: usize = BLOCKS_MAX / 2;
/// The number of prefetches that one read may start, so that the first partitions of a Fetch leave
/// some to the others.
const PREFETCHES_PER_READ: usize = 2;
/// The number of later reads for which a block is expected to be read again.
const RETAINED_READS: u64 = 256;

/// A block of an object. Blocks are aligned to the start of the range that is being read.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct BlockId {
    key: Arc<str>,
    position: u64,
    length: u32,
}

#[derive(Clone, Debug)]
struct CachedBlock {
    bytes: Option<Bytes>,
    /// The reads that are waiting for the block.
    waiting: Vec<u64>,
    /// The sequence number of the last read that used or prefetched the block, plus
    /// [`RETAINED_READS`] if its reader has not passed it. The block with the lowest is evicted.
    needed_until: u64,
    /// Whether the block was prefetched and no read has requested it yet.
    is_prefetched: bool,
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
    reads: ChunkMap<u64, PendingBlockRead>,
    count: u64,
    ops: VecDeque<(BlockId, BucketOp)>,
    completed: VecDeque<(u64, Option<Bytes>)>,
}

impl RemoteBlockCache {
    /// Creates a cache with a capacity of about `bytes`.
    pub(crate) fn new(bytes: u64) -> Self {
        Self { block_bytes: (bytes / BLOCKS_MAX as u64).clamp(1, 8 << 20), ..Self::default() }
    }

    /// Starts a read of `range`, which is relative to the start of `file`. Nothing outside `file` is
    /// fetched. `ticket` is the caller's id for the read.
    pub(crate) fn begin(&mut self, ticket: u64, file: ObjectRange<'_>, range: Range<u64>) {
        let range = range.start..range.end.min(file.bytes);
        if range.is_empty() {
            return self.completed.push_back((ticket, Some(Bytes::new())));
        }
        self.count += 1;
        let (key, block_bytes) = (Arc::<str>::from(file.key), self.block_bytes);
        let block_id = |index: u64| {
            let length = block_bytes.min(file.bytes - index * block_bytes);
            let length = u32::try_from(length).expect("a block is at most 8 MiB");
            BlockId { key: key.clone(), position: file.position + index * block_bytes, length }
        };
        let (first, end) = (range.start / block_bytes, range.end.div_ceil(block_bytes));
        // The next read begins with the batch that this one has cut off.
        let passed = range.end.saturating_sub(block_bytes / 8) / block_bytes;
        let passed = if range.end == file.bytes { end } else { passed };
        let range = file.position + range.start..file.position + range.end;
        self.reads.insert(
            ticket,
            PendingBlockRead { range, parts: ChunkMap::new(), blocks: end - first },
        );
        let count = self.count;
        if let Some(block) = first.checked_sub(1).and_then(|it| self.blocks.get_mut(&block_id(it)))
        {
            block.needed_until = block.needed_until.min(count);
        }
        for index in first..end {
            let id = block_id(index);
            let position = id.position;
            let block = self.get_or_fetch(id);
            block.is_prefetched = false;
            if index < passed {
                block.needed_until = count;
            }
            match block.bytes.clone() {
                Some(bytes) => self.deliver(ticket, position, &bytes),
                None => block.waiting.push(ticket),
            }
        }
        let until = file.bytes.div_ceil(block_bytes).min(end + PREFETCH_BLOCKS);
        self.prefetch((end..until).map(block_id));
    }

    /// Fetches the first of these blocks, as far as that evicts no block that a reader needs.
    fn prefetch(&mut self, ids: impl Iterator<Item = BlockId>) {
        let needed = || self.blocks.values().filter(|block| block.needed_until > self.count);
        let prefetched = needed().filter(|block| block.is_prefetched).count();
        let mut room = PREFETCHES_PER_READ
            .min(PREFETCH_BLOCKS_MAX.saturating_sub(prefetched))
            .min(BLOCKS_MAX.saturating_sub(needed().count()));
        for id in ids {
            let is_new = !self.blocks.contains_key(&id);
            let Some(left) = room.checked_sub(is_new.into()) else { return };
            room = left;
            self.get_or_fetch(id);
        }
    }

    fn get_or_fetch(&mut self, id: BlockId) -> &mut CachedBlock {
        let block = self.blocks.entry(id).or_insert_with_key(|id| {
            let BlockId { position, length, .. } = *id;
            let op = BucketOp::Read { key: (*id.key).into(), position, length };
            self.ops.push_back((id.clone(), op));
            CachedBlock { bytes: None, waiting: Vec::new(), needed_until: 0, is_prefetched: true }
        });
        block.needed_until = self.count + RETAINED_READS;
        block
    }

    /// Delivers the relevant part of the block at `block_position` to a read.
    fn deliver(&mut self, ticket: u64, block_position: u64, bytes: &Bytes) {
        let Some(read) = self.reads.get_mut(&ticket) else { return };
        let [from, to] = [read.range.start, read.range.end].map(|position| {
            let inside = position.saturating_sub(block_position);
            usize::try_from(inside).unwrap_or(usize::MAX).min(bytes.len())
        });
        read.parts.insert(block_position, bytes.slice(from..to));
        if read.parts.len() as u64 == read.blocks {
            let parts: Vec<Bytes> = core::mem::take(&mut read.parts).into_values().collect();
            self.reads.remove(&ticket);
            self.completed.push_back((ticket, Some(join(&parts))));
        }
    }

    fn evict(&mut self) {
        let cached = || self.blocks.iter().filter(|(_, block)| block.bytes.is_some());
        if cached().count() > BLOCKS_MAX
            && let Some((id, _)) = cached().min_by_key(|(_, block)| block.needed_until)
        {
            self.blocks.remove(&id.clone());
        }
    }

    /// Returns the next operation.
    pub(crate) fn poll_op(&mut self) -> Option<(BlockId, BucketOp)> {
        self.ops.pop_front()
    }

    /// Handles the outcome of a block read.
    pub(crate) fn on_result(&mut self, id: &BlockId, outcome: BucketOutcome) {
        let Some(block) = self.blocks.get_mut(id) else { return };
        let waiting = core::mem::take(&mut block.waiting);
        if let BucketOutcome::Bytes(bytes) = outcome {
            block.bytes = Some(bytes.clone());
            waiting.into_iter().for_each(|ticket| self.deliver(ticket, id.position, &bytes));
            return self.evict();
        }
        self.blocks.remove(id);
        let failed = waiting.into_iter().filter(|ticket| self.reads.remove(ticket).is_some());
        self.completed.extend(failed.map(|ticket| (ticket, None)));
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
            "remote blocks above the cache limit",
            self.blocks.len().saturating_sub(BLOCKS_MAX),
        );
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::in_memory::InMemoryBucket;

    const BYTES: u64 = 2_005;

    /// Reads ranges of one object. Returns the number of GETs and the number of reads that had to
    /// wait.
    fn read_all(ranges: impl IntoIterator<Item = Range<u64>>) -> (usize, usize) {
        let object: Bytes = (0..BYTES).map(|at| u8::try_from(at % 251).unwrap()).collect();
        let (mut bucket, mut reads) = (InMemoryBucket::default(), RemoteBlockCache::new(640));
        bucket.objects.insert("a".into(), [&[0; 3][..], &object, &[0; 50]].concat().into());
        let file = ObjectRange { key: "a", position: 3, bytes: BYTES, index_bytes: 0 };
        let (mut requests, mut waits) = (0, 0);
        for range in ranges {
            reads.begin(7, file, range.clone());
            waits += usize::from(reads.completed.is_empty());
            while let Some((id, op)) = reads.poll_op() {
                requests += 1;
                reads.on_result(&id, bucket.perform(op));
            }
            let [from, to] =
                [range.start, range.end].map(|at| usize::try_from(at.min(BYTES)).unwrap());
            assert_eq!(reads.poll_completed(), Some((7, Some(object.slice(from..to)))));
            assert!(reads.blocks.len() <= BLOCKS_MAX);
        }
        (requests, waits)
    }

    #[test]
    fn sequential_reader_waits_once_and_fetches_each_block_once() {
        assert_eq!(read_all((0..BYTES).step_by(7).map(|at| at..at + 12)), (201, 1));
    }

    #[test]
    fn consumer_of_many_partitions_fetches_each_block_about_once() {
        const BLOCK: u64 = 100;
        for partitions in [4, 16, 48] {
            let (mut cache, mut requests) = (RemoteBlockCache::new(64 * BLOCK), 0);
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

    proptest! {
        #[test]
        fn arbitrary_ranges_return_the_correct_bytes(ranges in prop::collection::vec((0..2_100_u64, 0..900_u64), 0..20)) {
            read_all(ranges.into_iter().map(|(from, length)| from..from + length));
        }
    }
}
