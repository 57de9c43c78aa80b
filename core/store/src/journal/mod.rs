//! The journal makes turns durable in order, many per write (group commit).
//!
//! * At most one write is in flight. Turns that end meanwhile go into the next write.
//! * Two files are used alternately. A file is reused only after a checkpoint covers all of it.
//! * After a failed write, every unpersisted turn fails and the next turn is written at the same
//!   position. [`crate::journal::frame`] explains why the remains of the failed write are
//!   harmless.
//! * After a failed sync nothing more is written, because the data may be lost even if a later sync
//!   succeeds.

pub mod end_marker;
pub mod frame;
pub mod reader;
pub mod search;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::{Bytes, BytesMut};

use self::end_marker::{JournalState, WriteTrailer};
use self::frame::{FrameStamp, JournalEntry};
use crate::events::{StorageError, TurnId};

/// Maximum number of generations assigned since the last durable checkpoint: one per file. Recovery
/// may not see them, because a power loss can lose a file's first frame and keep later ones.
pub(crate) const GENERATIONS_UNREAD_MAX: u64 = 2;
/// The least number of turns that a journal skips when it continues a generation after a recovery.
pub(crate) const RESUMED_TURNS_SKIPPED: u64 = 1 << 32;
/// The size up to which a queued turn can be extended.
const EXTENDED_BYTES_MAX: u64 = 64 << 10;

/// The state of one of the two journal files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct JournalFile {
    pub(crate) generation: u64,
    /// The last turn before the file's first frame.
    pub(crate) previous: u64,
    /// Position of the next frame.
    pub(crate) end: u64,
    /// The last persisted turn in the file, or 0 if there is none.
    pub(crate) last: u64,
    /// Whether it holds turns that no checkpoint covers.
    pub(crate) needed: bool,
}

/// What recovery found in the journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct RecoveredJournal {
    /// The highest generation of a file.
    pub(crate) generation: u64,
    /// The last turn that was replayed.
    pub(crate) last: u64,
    /// A turn number higher than any that was read.
    pub(crate) next_turn: u64,
    /// The file that was in use, if any.
    pub(crate) active: Option<usize>,
    /// The state of both files, if they can be appended to without a new checkpoint.
    pub(crate) resumable: Option<[JournalFile; 2]>,
    /// The size of a file in the previous run, or 0 if it is unknown.
    pub(crate) file_bytes: u64,
}

/// A turn that has ended but is not persisted yet.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct EndedTurn {
    sequence: u64,
    pub(crate) entries: Vec<JournalEntry>,
    bytes: u64,
}

/// A write to be emitted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct JournalWrite {
    /// 0 or 1.
    pub(crate) file: usize,
    pub(crate) position: u64,
    pub(crate) data: Vec<Bytes>,
    /// Whether this is the first write after a switch of files.
    pub(crate) switched: bool,
    /// The journal state to write first, and whether it must be synced.
    pub(crate) state: Option<(JournalState, bool)>,
}

/// The journal's write state.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Journal {
    file_bytes: u64,
    /// The size of a file before it has grown.
    configured_bytes: u64,
    /// The bytes by which a turn may exceed the configured size. The files are enlarged for it.
    pub(crate) large_batch_bytes: u64,
    /// The bytes by which the queue may exceed the configured size, for the last request before it is behind.
    pub(crate) request_bytes: u64,
    /// The size of a file before the restart.
    previous_file_bytes: u64,
    files: [JournalFile; 2],
    active: usize,
    generation: u64,
    /// A file of this or an older generation is replaced as soon as possible.
    retired_generation: u64,
    /// Whether every batch in a segment after the checkpoint has been synced in the journal first.
    precedes_segments: bool,
    /// Set once recovery's checkpoint is durable, so that both files may be overwritten.
    ready: bool,
    next_turn: u64,
    persisted: u64,
    open: Vec<JournalEntry>,
    open_bytes: u64,
    waiting: VecDeque<EndedTurn>,
    waiting_bytes: u64,
    writing: Option<Vec<EndedTurn>>,
    writing_end: u64,
    /// The first turn that must fail, and the error. Reported once all earlier turns have
    /// completed.
    pending_failure: Option<(u64, StorageError)>,
    /// The failure has been reported, but the node has not polled it yet. Until then, new turns
    /// depend on the failed ones and fail too.
    failure_reported: bool,
    /// Whether frames may contain references to batches in segments.
    allows_references: bool,
    /// The sequence of an empty frame to write next. A failed write may have left complete frames
    /// that reference segment positions. They must be overwritten before those positions are
    /// written again.
    filler_sequence: Option<u64>,
    faulted: Option<StorageError>,
    /// Whether every write is synced.
    pub(crate) syncs: bool,
    /// A random value that keeps generations unpredictable for clients.
    pub(crate) entropy: u32,
    resumable: Option<[JournalFile; 2]>,
    /// The state file is from the previous run, or from before the files grew.
    has_stale_state: bool,
    /// Spare capacity for trailers, so that a write does not allocate one.
    trailer_buffer: BytesMut,
}

impl Journal {
    /// Creates a journal. It cannot be written until the first checkpoint is durable.
    pub(crate) fn new(file_bytes: u64, allows_references: bool) -> Self {
        Self {
            file_bytes,
            configured_bytes: file_bytes,
            large_batch_bytes: 0,
            request_bytes: 0,
            previous_file_bytes: 0,
            allows_references,
            files: [JournalFile::default(); 2],
            active: 1,
            generation: 0,
            retired_generation: 0,
            precedes_segments: !allows_references,
            ready: false,
            next_turn: 1,
            persisted: 0,
            open: Vec::new(),
            open_bytes: frame::HEADER_BYTES,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            writing: None,
            writing_end: 0,
            pending_failure: None,
            failure_reported: false,
            filler_sequence: None,
            faulted: None,
            syncs: false,
            entropy: 0,
            resumable: None,
            has_stale_state: false,
            trailer_buffer: BytesMut::new(),
        }
    }

    /// Resumes from the state that recovery found. Both files stay needed until a checkpoint covers
    /// them.
    ///
    /// The generation skips any values that lost frames may have used, so that stale frames behind
    /// those cannot appear to follow new ones. One more value is skipped for the checkpoint that
    /// ends recovery: any lower generation that a later recovery finds was either covered or
    /// discarded.
    ///
    /// Writing continues in the other file, so that the latest turns remain as a second copy.
    pub(crate) fn recovered(&mut self, found: RecoveredJournal) {
        let RecoveredJournal { generation, last, next_turn, active, resumable, file_bytes } = found;
        self.previous_file_bytes = file_bytes;
        let generation = generation.saturating_add(GENERATIONS_UNREAD_MAX + 1);
        let generation = generation.saturating_add(self.entropy.into());
        self.generation = generation;
        self.persisted = last;
        self.next_turn = next_turn.max(last.saturating_add(1));
        (self.active, self.resumable) = (active.unwrap_or(self.active), resumable);
        let end = self.file_bytes;
        self.files.fill(JournalFile { generation, previous: last, end, last, needed: true });
    }

    /// Starts writing before the checkpoint that ends recovery, because there is no space for it.
    /// Returns whether that is possible.
    pub(crate) fn resume(&mut self) -> bool {
        let Some(files) = self.resumable.take().filter(|_| !self.ready) else { return false };
        self.has_stale_state = true;
        // Without a checkpoint, a power loss can bring back what recovery has truncated.
        self.precedes_segments = false;
        if !files[self.active].needed {
            self.checkpointed(self.persisted);
            return true;
        }
        // The generation continues, so only unique turn numbers keep the remains of a torn write
        // from following the new frames.
        self.fail(StorageError::NoSpace);
        // The frames may already extend beyond the configured size.
        self.file_bytes = self.file_bytes.max(self.previous_file_bytes);
        self.next_turn =
            self.next_turn.saturating_add(RESUMED_TURNS_SKIPPED + u64::from(self.entropy));
        (self.files, self.generation, self.ready) = (files, files[self.active].generation, true);
        true
    }

    /// Returns the contents of the journal state file.
    pub(crate) const fn state(&self, is_clean: bool) -> JournalState {
        let previous = if is_clean { self.persisted } else { self.files[self.active].previous };
        let Self { generation, active, syncs, file_bytes: journal_bytes, .. } = *self;
        let precedes_segments = syncs && self.precedes_segments;
        JournalState {
            generation,
            previous,
            journal_bytes,
            active,
            syncs,
            is_clean,
            precedes_segments,
        }
    }

    /// Repeats a failed write of the state with the next write. With an outdated state, recovery would
    /// not notice that the file in use is missing.
    pub(crate) const fn state_written(&mut self, is_ok: bool) {
        self.has_stale_state |= !is_ok;
    }

    /// Returns the maximum size of a turn that needs no larger files.
    pub(crate) const fn max_turn_bytes(&self) -> u64 {
        self.configured_bytes
    }

    /// Returns the current size of the open turn.
    pub(crate) const fn turn_bytes(&self) -> u64 {
        self.open_bytes
    }

    /// Returns the last persisted turn, or 0 if there is none.
    pub(crate) const fn persisted(&self) -> u64 {
        self.persisted
    }

    /// Returns the last ended turn, persisted or not, or 0 if there is none.
    pub(crate) const fn ended(&self) -> u64 {
        self.next_turn - 1
    }

    /// Returns the highest generation assigned to a file.
    pub(crate) const fn generation(&self) -> u64 {
        self.generation
    }

    /// Returns whether any ended turn is not persisted yet.
    pub(crate) fn is_busy(&self) -> bool {
        self.writing.is_some() || !self.waiting.is_empty()
    }

    pub(crate) fn reserve(&mut self, entries: usize) {
        self.open.reserve(entries);
    }

    /// Adds an entry to the open turn.
    #[inline]
    pub(crate) fn push(&mut self, entry: JournalEntry) {
        self.open_bytes = self.open_bytes.saturating_add(entry.size());
        self.open.push(entry);
    }

    /// Ends the open turn. A turn that cannot be queued fails after the earlier turns complete.
    pub(crate) fn end_turn(&mut self) -> Option<TurnId> {
        if self.open.is_empty() {
            return None;
        }
        let sequence = self.next_turn;
        self.next_turn += 1;
        let bytes = core::mem::replace(&mut self.open_bytes, frame::HEADER_BYTES);
        let entries = core::mem::take(&mut self.open);
        if self.pending_failure.is_none() {
            if let Some(error) = self.faulted {
                self.pending_failure = Some((sequence, error));
            } else if bytes > self.max_turn_bytes() + self.large_batch_bytes {
                self.pending_failure = Some((sequence, StorageError::TurnTooLarge));
            } else if !self.has_room_in_queue(bytes) {
                self.pending_failure = Some((sequence, StorageError::JournalFull));
            }
        }
        if self.pending_failure.is_none() {
            self.waiting_bytes += bytes;
            self.waiting.push_back(EndedTurn { sequence, entries, bytes });
        }
        Some(TurnId(sequence))
    }

    /// Moves the entries of the open turn into `turn`, if that is the newest one, still waits for its
    /// write and stays small. Returns whether it did.
    pub(crate) fn extend_turn(&mut self, turn: TurnId) -> bool {
        let bytes = self.open_bytes - frame::HEADER_BYTES;
        // A frame that does not fit into the rest of a file wastes that rest.
        let bytes_max = EXTENDED_BYTES_MAX.min(self.max_turn_bytes() / 16);
        let is_accepted = self.pending_failure.is_none()
            && self.faulted.is_none()
            && self.waiting_bytes.saturating_add(bytes) <= self.queued_bytes_max();
        let Some(newest) = self.waiting.back_mut() else { return false };
        if !is_accepted
            || bytes == 0
            || newest.sequence != turn.0
            || newest.bytes + bytes > bytes_max
        {
            return false;
        }
        verdict_collections::append_to_batch(&mut newest.entries, &mut self.open);
        newest.bytes += bytes;
        self.waiting_bytes += bytes;
        self.open_bytes = frame::HEADER_BYTES;
        true
    }

    /// Returns whether a turn waits and no write is in flight.
    pub(crate) fn wants_write(&self) -> bool {
        self.writing.is_none() && !self.waiting.is_empty()
    }

    /// Returns the maximum total size of the queued turns.
    const fn queued_bytes_max(&self) -> u64 {
        self.configured_bytes + self.request_bytes
    }

    /// Returns whether the turns that have not been written would fill a file.
    pub(crate) const fn is_behind(&self) -> bool {
        self.waiting_bytes + self.open_bytes >= self.configured_bytes
    }

    /// One very large turn must not take the room of the others.
    fn has_room_in_queue(&self, bytes: u64) -> bool {
        let total = self.waiting_bytes.saturating_add(bytes);
        if total <= self.queued_bytes_max() {
            return true;
        }
        let largest = self.waiting.iter().map(|turn| turn.bytes).fold(bytes, u64::max);
        largest > self.queued_bytes_max() && total - largest <= self.queued_bytes_max()
    }

    /// Returns the size of the next turn to be written, if the files are too small for it.
    pub(crate) fn oversized_turn_bytes(&self) -> Option<u64> {
        let next = self.waiting.front().filter(|_| self.ready && self.writing.is_none())?;
        (next.bytes > self.file_bytes).then_some(next.bytes)
    }

    /// Returns the next write, if none is in flight and there is space. `refer` may replace batches
    /// with references, for direct segment writes.
    pub(crate) fn next_write(
        &mut self,
        max_bytes: u64,
        refer: impl FnOnce(&mut [EndedTurn]),
    ) -> Option<JournalWrite> {
        if !self.ready || self.writing.is_some() || self.faulted.is_some() {
            return None;
        }
        let first = self.waiting.front().filter(|turn| turn.bytes <= self.file_bytes)?.bytes;
        let switched = self.ensure_space(first)?;
        let active = self.files[self.active];
        let mut previous = self.persisted;
        let mut turns = match self.filler_sequence {
            Some(sequence) => alloc::vec![EndedTurn { sequence, entries: Vec::new(), bytes: 0 }],
            None => self.next_group(active.end, max_bytes),
        };
        refer(&mut turns);
        // Most frames consist of two buffers, and so does the trailer.
        let mut data = Vec::with_capacity(2 * turns.len() + 2);
        let mut end = active.end;
        for turn in &turns {
            let generation = active.generation;
            let follows_sync = self.syncs && end == active.end;
            let stamp = FrameStamp { generation, sequence: turn.sequence, previous, follows_sync };
            frame::encode(stamp, &turn.entries, &mut data);
            previous = turn.sequence;
            let bytes: u64 = turn.entries.iter().map(JournalEntry::size).sum();
            end = end.saturating_add(frame::HEADER_BYTES + bytes);
        }
        if self.syncs {
            let generation = active.generation;
            let synced = self.persisted;
            let trailer =
                WriteTrailer { generation, synced, last: previous, start: active.end, end };
            data.extend(trailer.encode(self.file_bytes, &mut self.trailer_buffer));
        }
        let is_stale = core::mem::take(&mut self.has_stale_state);
        let state = (switched || is_stale).then(|| (self.state(false), self.syncs || is_stale));
        self.writing = Some(turns);
        self.writing_end = end;
        Some(JournalWrite { file: self.active, position: active.end, data, switched, state })
    }

    /// Dequeues the turns for one write. Sizes are computed as if no batch were replaced by a
    /// reference.
    fn next_group(&mut self, begin: u64, max_bytes: u64) -> Vec<EndedTurn> {
        let mut turns = Vec::new();
        let mut end = begin;
        while let Some(turn) = self.waiting.front() {
            let next = end.saturating_add(turn.bytes);
            let grouped = next - begin > max_bytes && !turns.is_empty();
            if next > self.file_bytes || grouped {
                break;
            }
            let turn = self.waiting.pop_front().expect("front() was Some");
            self.waiting_bytes -= turn.bytes;
            turns.push(turn);
            end = next;
        }
        turns
    }

    /// Ensures that the active file has space for a frame. Returns whether it switched files, or
    /// `None` if neither file has space.
    fn ensure_space(&mut self, bytes: u64) -> Option<bool> {
        let active = self.files[self.active];
        let fits = active.end.saturating_add(bytes) <= self.file_bytes;
        // After a checkpoint covers the active file, switch even if it still has space.
        if fits && (active.needed || active.end == 0) && active.generation > 0 && !self.can_renew()
        {
            return Some(false);
        }
        let other = 1 - self.active;
        if self.files[other].needed {
            return None;
        }
        self.generation += 1;
        self.files[other] = JournalFile {
            generation: self.generation,
            previous: self.persisted,
            ..JournalFile::default()
        };
        self.active = other;
        Some(true)
    }

    /// Makes both files begin a new generation as soon as checkpoints allow it.
    pub(crate) const fn retire_generations(&mut self) {
        self.retired_generation = self.generation;
    }

    pub(crate) fn has_retired_frames(&self) -> bool {
        self.files.iter().any(|file| file.generation <= self.retired_generation)
    }

    /// Returns whether the next write can replace a retired file.
    const fn can_renew(&self) -> bool {
        let other = &self.files[1 - self.active];
        self.retired_generation > 0
            && other.generation <= self.retired_generation
            && !other.needed
            && self.files[self.active].end > 0
    }

    /// Queues an empty turn if the replacement of a retired file waits for a write. Returns whether
    /// it did.
    pub(crate) fn queue_turn_for_renewal(&mut self) -> bool {
        let is_idle =
            self.ready && !self.is_busy() && self.open.is_empty() && self.pending_failure.is_none();
        if !is_idle || !(self.can_renew() || self.files[self.active].end == 0) {
            return false;
        }
        let bytes = frame::HEADER_BYTES;
        self.waiting.push_back(EndedTurn { sequence: self.next_turn, entries: Vec::new(), bytes });
        self.waiting_bytes += bytes;
        self.next_turn += 1;
        true
    }

    /// Returns the position after the frames and the trailer of a file's current generation.
    pub(crate) const fn used_bytes(&self, file: usize) -> u64 {
        let is_written = file == self.active && self.writing.is_some();
        let end = if is_written { self.writing_end } else { self.files[file].end };
        if self.syncs {
            end_marker::trailer_position(end, self.file_bytes) + end_marker::TRAILER_BYTES
        } else {
            end
        }
    }

    /// Returns whether turns are waiting for a checkpoint to free a file.
    pub(crate) fn is_stalled(&self) -> bool {
        let Some(first) = self.waiting.front() else { return false };
        let active = self.files[self.active];
        self.ready
            && self.writing.is_none()
            && self.faulted.is_none()
            && first.bytes <= self.file_bytes
            && active.end.saturating_add(first.bytes) > self.file_bytes
            && self.files[1 - self.active].needed
    }

    /// Returns the total size of the turns queued for the next write.
    pub(crate) const fn waiting_bytes(&self) -> u64 {
        self.waiting_bytes
    }

    /// Returns how many bytes can be written before turns must wait for a checkpoint.
    pub(crate) fn free_bytes(&self) -> u64 {
        let other = if self.files[1 - self.active].needed { 0 } else { self.file_bytes };
        self.file_bytes.saturating_sub(self.files[self.active].end).saturating_add(other)
    }

    /// Returns whether more than half of the journal is not covered by a checkpoint.
    pub(crate) fn is_half_full(&self) -> bool {
        let needed = |file: &JournalFile| if file.needed { file.end } else { 0 };
        needed(&self.files[0]).saturating_add(needed(&self.files[1])) > self.file_bytes
    }

    /// Returns whether the journal is filling, and its files are smaller than this.
    pub(crate) fn should_grow_to(&self, bytes: u64) -> bool {
        bytes > self.file_bytes && self.ready && self.is_half_full()
    }

    /// Starts to use files of this size, which must have been allocated durably.
    pub(crate) const fn grow_to(&mut self, bytes: u64) {
        (self.file_bytes, self.has_stale_state) = (bytes, true);
    }

    /// Completes the in-flight write and returns its turns in order.
    pub(crate) fn write_done(&mut self) -> Vec<EndedTurn> {
        let turns = self.writing.take().unwrap_or_default();
        self.filler_sequence = None;
        let file = &mut self.files[self.active];
        file.end = self.writing_end;
        if let Some(last) = turns.last() {
            self.persisted = last.sequence;
            file.last = last.sequence;
            file.needed = true;
        }
        if let Some(error) = self.faulted {
            self.fail(error);
        }
        turns
    }

    /// Fails all unpersisted turns, because the in-flight write failed or there is no space for the
    /// queued turns.
    pub(crate) fn fail(&mut self, error: StorageError) {
        if self.failure_reported {
            // No turn has been queued since the previous failure was reported.
            return;
        }
        let first = self.persisted.saturating_add(1);
        let any =
            self.writing.is_some() || !self.waiting.is_empty() || self.pending_failure.is_some();
        self.writing = None;
        self.waiting.clear();
        self.waiting_bytes = 0;
        if any {
            // All unpersisted turns have sequences of at least `first`.
            self.pending_failure = Some((first, error));
        }
    }

    /// Stops all further writes after a fatal error.
    pub(crate) fn fail_fatally(&mut self, error: StorageError) {
        self.faulted = Some(error);
        if self.writing.is_none() {
            self.fail(error);
        }
    }

    /// Returns the first failed turn and its error, once all earlier turns have completed.
    pub(crate) fn take_failed(&mut self) -> Option<(TurnId, StorageError)> {
        if self.is_busy() || self.failure_reported {
            return None;
        }
        let (from, error) = self.pending_failure?;
        self.failure_reported = true;
        Some((TurnId(from), error))
    }

    /// Records that the node has seen the failure from [`Journal::take_failed`], so new turns are
    /// accepted again.
    pub(crate) fn acknowledge_failure(&mut self) {
        self.pending_failure = None;
        self.failure_reported = false;
        if self.allows_references {
            self.filler_sequence = Some(self.next_turn);
            self.next_turn += 1;
        }
    }

    /// Moves each batch of the open turn to a buffer of its own.
    pub(crate) fn unshare_open_turn(&mut self) {
        for entry in &mut self.open {
            if let JournalEntry::Append { block, .. } = entry {
                block.unshare();
            }
        }
    }

    /// Discards the entries of the open turn.
    pub(crate) fn discard_open_turn(&mut self) {
        self.open.clear();
        self.open_bytes = frame::HEADER_BYTES;
    }

    /// Records that a checkpoint covering all turns up to `sequence` is durable.
    pub(crate) fn checkpointed(&mut self, sequence: u64) {
        self.ready = true;
        let busy = self.writing.is_some().then_some(self.active);
        for (i, file) in self.files.iter_mut().enumerate() {
            if file.last <= sequence && busy != Some(i) {
                file.needed = false;
            }
        }
    }

    pub(crate) fn check_invariants(&self, writes_in_flight: usize) {
        assert_eq!(
            usize::from(self.writing.is_some()),
            writes_in_flight,
            "journal writes in flight"
        );
        let waiting_bytes: u64 = self.waiting.iter().map(|turn| turn.bytes).sum();
        assert_eq!(self.waiting_bytes, waiting_bytes, "size of the queued turns");
        let open_bytes: u64 = self.open.iter().map(JournalEntry::size).sum();
        assert_eq!(self.open_bytes, frame::HEADER_BYTES + open_bytes, "size of the open turn");
        let turns = self.writing.iter().flatten().chain(&self.waiting).map(|turn| turn.sequence);
        let turns = [self.persisted].into_iter().chain(turns).chain([self.next_turn]);
        assert!(turns.is_sorted_by(|a, b| a < b), "the journal's turns are out of order");
        assert!(self.pending_failure.is_none() || self.is_busy(), "a failed turn is not reported");
        for file in self.files.iter().filter(|file| file.needed) {
            assert!(file.generation <= self.generation, "the next generation would be reused");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::PartitionId;

    /// Ends a turn of 65 bytes.
    fn turn(journal: &mut Journal) -> Option<TurnId> {
        journal.push(JournalEntry::LogStart { id: PartitionId::METADATA, offset: 0 });
        journal.end_turn()
    }

    fn ready(file_bytes: u64) -> Journal {
        let mut journal = Journal::new(file_bytes, false);
        journal.checkpointed(0);
        journal
    }

    fn write(journal: &mut Journal) -> Option<(usize, u64)> {
        journal.next_write(1 << 20, |_| {}).map(|write| (write.file, write.position))
    }

    #[test]
    fn turns_ended_during_a_write_go_into_the_next_write() {
        let mut journal = ready(1000);
        assert_eq!(journal.end_turn(), None, "an empty turn gets no id");
        assert_eq!(turn(&mut journal), Some(TurnId(1)));
        assert_eq!(write(&mut journal), Some((0, 0)));
        turn(&mut journal);
        turn(&mut journal);
        assert_eq!(write(&mut journal), None);
        assert_eq!(journal.write_done().len(), 1);
        assert_eq!(write(&mut journal), Some((0, 65)));
        assert_eq!(journal.write_done().len(), 2);
        assert_eq!(journal.persisted(), 3);
    }

    #[test]
    fn files_alternate_and_full_journal_waits_for_checkpoint() {
        let mut journal = ready(100);
        for (file, position) in [(0, 0), (1, 0)] {
            turn(&mut journal);
            assert_eq!(write(&mut journal), Some((file, position)));
            journal.write_done();
        }
        assert!(journal.is_half_full());
        turn(&mut journal);
        assert_eq!(write(&mut journal), None);
        assert!(journal.is_stalled());
        journal.checkpointed(1);
        assert_eq!(
            write(&mut journal),
            Some((0, 0)),
            "the checkpoint covers turn 1 but not turn 2"
        );
        assert_eq!(journal.generation(), 3);
    }

    #[test]
    fn turn_fails_if_earlier_failure_is_not_yet_acknowledged() {
        let mut journal = ready(1000);
        turn(&mut journal);
        write(&mut journal);
        journal.fail(StorageError::NoSpace);
        assert_eq!(journal.take_failed(), Some((TurnId(1), StorageError::NoSpace)));
        assert_eq!(turn(&mut journal), Some(TurnId(2)), "turn 2 depends on turn 1");
        assert_eq!(write(&mut journal), None);
        assert_eq!(journal.take_failed(), None, "the node rolls back turn 2 together with turn 1");
        journal.acknowledge_failure();
        turn(&mut journal);
        assert_eq!(write(&mut journal), Some((0, 0)));
        journal.write_done();
        assert_eq!(journal.persisted(), 3);
    }

    #[test]
    fn failed_write_fails_unpersisted_turns_and_reuses_position() {
        let mut journal = ready(1000);
        turn(&mut journal);
        write(&mut journal);
        journal.write_done();
        turn(&mut journal);
        write(&mut journal);
        turn(&mut journal);
        journal.fail(StorageError::NoSpace);
        assert_eq!(journal.take_failed(), Some((TurnId(2), StorageError::NoSpace)));
        journal.acknowledge_failure();
        assert_eq!(turn(&mut journal), Some(TurnId(4)));
        assert_eq!(write(&mut journal), Some((0, 65)));
    }

    #[test]
    fn turn_over_queue_limit_fails_after_earlier_turns_complete() {
        let mut journal = ready(70);
        turn(&mut journal);
        write(&mut journal);
        turn(&mut journal);
        assert_eq!(turn(&mut journal), Some(TurnId(3)), "the queue is already at its limit");
        assert_eq!(journal.take_failed(), None);
        journal.write_done();
        write(&mut journal);
        assert_eq!(turn(&mut journal), Some(TurnId(4)), "turn 4 fails together with turn 3");
        assert_eq!(journal.take_failed(), None);
        journal.write_done();
        assert_eq!(journal.take_failed(), Some((TurnId(3), StorageError::JournalFull)));
    }

    #[test]
    fn every_turn_fails_after_fatal_error() {
        let mut journal = ready(1000);
        turn(&mut journal);
        write(&mut journal);
        journal.fail(StorageError::Io);
        journal.fail_fatally(StorageError::Faulted);
        assert_eq!(journal.take_failed(), Some((TurnId(1), StorageError::Faulted)));
        journal.acknowledge_failure();
        turn(&mut journal);
        assert_eq!(write(&mut journal), None);
        assert_eq!(journal.take_failed(), Some((TurnId(2), StorageError::Faulted)));
    }
}
