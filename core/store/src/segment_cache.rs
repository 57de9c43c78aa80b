//! Eviction of local segments of [remote logs](super::log::remote). These segments are cached
//! copies of data in the bucket, and their total size is limited.

use alloc::vec::Vec;

use verdict_collections::IndirectSort;

use super::Store;
use super::log::segment::Segment;
use super::writing::removals::FileRemoval;
use crate::damage::Impact;
use crate::io::RemoteFile;
use crate::mark;
use crate::types::{Offset, PartitionId};

impl Store {
    /// Makes a newly created log begin locally at `end`. All lower offsets are remote.
    #[doc(hidden)]
    pub fn begin_at(&mut self, id: PartitionId, end: Offset) {
        let Some(log) = self.logs.by_id.get_mut(&id) else { return };
        log.segments = alloc::vec![Segment::new(end)];
        log.log_end = end;
        self.logs.dirty.insert(id);
    }

    /// Records that all offsets below `end` are remote, and adds `files` to the log's remote files.
    /// Offsets below `holes_end` may have gaps. Reads of files that `files` replace are restarted.
    #[doc(hidden)]
    pub fn add_remote_files(
        &mut self,
        id: PartitionId,
        files: &[RemoteFile],
        end: Offset,
        holes_end: Offset,
    ) {
        let Some(log) = self.logs.by_id.get_mut(&id) else { return };
        let remote = log.remote.get_or_insert_default();
        let has_replaced = remote.insert(files);
        log.cleaned.replaced = log.cleaned.replaced.wrapping_add(has_replaced.into());
        if has_replaced && let (Some(first), Some(last)) = (files.first(), files.last()) {
            // The new files were built from verified reads of the old ones.
            self.logs.damage.log.resolve(&log.topic, |damage| {
                let start = damage.offsets.as_ref().map(|offsets| offsets.start);
                damage.impact == Impact::Unreadable
                    && start.is_some_and(|start| (first.base..last.end).contains(&start))
            });
        }
        remote.forget_below(log.log_start);
        (remote.end, remote.holes_end) = (remote.end.max(end), remote.holes_end.max(holes_end));
        let outdated = remote.holes_end;
        while self.evict_first_segment(id, outdated).is_some() {}
    }

    /// Sets the leader epochs with which the batches of a log's remote files are compared.
    #[doc(hidden)]
    pub fn set_remote_leader_epochs(&mut self, id: PartitionId, epochs: &[(i32, Offset)]) {
        if let Some(remote) = self.logs.by_id.get_mut(&id).and_then(|log| log.remote.as_mut()) {
            remote.leader_epochs = epochs.to_vec();
        }
    }

    /// Evicts the segments that may have records which compaction has removed from the bucket. A segment that is not
    /// fully uploaded and written stays, so the caller repeats this.
    #[doc(hidden)]
    pub fn evict_uncompacted_segments(&mut self, id: PartitionId) {
        while let Some(log) = self.logs.by_id.get(&id)
            && log
                .remote
                .as_ref()
                .zip(log.segments.first())
                .is_some_and(|(remote, first)| first.base < remote.holes_end)
            && self.evict_first_segment(id, Offset::MAX).is_some()
        {}
    }

    /// Returns the remote file that contains `offset`, and the offset below which it may have gaps.
    #[doc(hidden)]
    pub fn remote_file(&self, id: PartitionId, offset: Offset) -> Option<(&RemoteFile, Offset)> {
        let remote = self.logs.by_id.get(&id)?.remote.as_deref()?;
        Some((remote.file_of(offset)?, remote.holes_end))
    }

    /// Returns the offset below which a log is stored in remote files.
    #[doc(hidden)]
    pub fn remote_end(&self, id: PartitionId) -> Offset {
        self.logs.by_id.get(&id).and_then(|log| log.remote.as_ref()).map_or(0, |remote| remote.end)
    }

    /// Evicts the oldest cached segments until the total segment size is at most `bytes_max`.
    #[doc(hidden)]
    pub fn evict_segments_to_fit(&mut self, bytes_max: u64) {
        let mut bytes = self.segment_bytes();
        if bytes <= bytes_max {
            return;
        }
        let mut by_age: Vec<(i64, PartitionId)> = Vec::new();
        for (id, log) in self.logs.by_id.iter() {
            by_age.extend(log.segments.iter().map(|segment| (segment.max_timestamp, *id)));
        }
        by_age.order_by(Ord::cmp);
        for (_, id) in by_age {
            if bytes > bytes_max {
                bytes -= self.evict_first_segment(id, Offset::MAX).unwrap_or(0);
            }
        }
    }

    /// Returns the total size of all local segments.
    #[doc(hidden)]
    pub fn segment_bytes(&self) -> u64 {
        self.logs.by_id.values().flat_map(|log| &log.segments).map(|segment| segment.size).sum()
    }

    /// Evicts a log's first segment if it is entirely remote and below `bound`. Returns its size.
    fn evict_first_segment(&mut self, id: PartitionId, bound: Offset) -> Option<u64> {
        let log = self.logs.by_id.get_mut(&id)?;
        let bound = bound.min(log.remote.as_ref()?.end);
        let end = log.end_of(0).filter(|_| log.segments[0].base < bound)?.offset;
        if end > bound.min(log.written_end()) {
            // Roll and flush the segment so that the next attempt can evict it.
            log.limits.roll_next |= log.segments.len() == 1;
            self.writing.queue_now(id, &mut self.logs);
            return None;
        }
        if log.segments.len() == 1 {
            log.segments.push(Segment::new(end));
            log.limits.roll_next = false;
        }
        mark!(CopyDropped);
        self.erasure.note_deletion();
        let segment = log.segments.remove(0);
        log.cleaned.replaced = log.cleaned.replaced.wrapping_add(1);
        self.removals.queue.extend(FileRemoval::segment(log, segment.base));
        self.logs.dirty.insert(id);
        Some(segment.size)
    }
}
