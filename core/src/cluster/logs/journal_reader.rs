//! Reads the state of an incarnation: its newest checkpoint, then the journal objects after it.
//!
//! An object usually is missing because a newer checkpoint has replaced it, so the reader starts
//! again from the LIST. If it then finds the same checkpoint and reads the same bad bytes, the
//! object is damaged. The reader records that and continues with an older checkpoint or with the
//! next journal object.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::checkpoint_format;
use super::checkpoint_layers::LayerReader;
use super::image::{BucketLogImage, BucketLogImages};
use crate::cluster::bad_reads::{Agreement, BadReads, ReadDigest};
use crate::cluster::chain::changes;
use crate::cluster::chain::envelope::{self, BucketObjectKind, MISSING, ObjectError};
use crate::cluster::chain::evidence::{self, JournalEvidence, PartitionFilter, UNCOMMITTED_MAX};
use crate::cluster::keys::{self, JournalListing, SharedObjectId};
use crate::cluster::{Backoff, BucketOp, BucketOutcome, Incarnation, Leadership, LogChange};
use crate::damage::{Damage, Impact};
use crate::mark;
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The maximum number of journal objects that are read concurrently.
const IN_FLIGHT_MAX: u64 = 32;

/// The target of an operation of a journal reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalReadTarget {
    List,
    Checkpoint(u64),
    /// A layer of the checkpoint with this number.
    Layer(u64, SharedObjectId),
    Object(u64),
    /// An object after a seal. Its evidence may show that the seal has replaced a committed object.
    AfterSeal(u64),
    /// A second LIST after a seal is found, to check that no newer checkpoint makes the seal
    /// invalid.
    ValidateSeal,
    /// The object at which reading began, which must have outlasted that LIST.
    Base,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JournalReaderStep {
    Request(JournalReadTarget),
    Wait,
    Journal,
    /// A valid seal was found.
    Sealed,
}

enum CheckpointProgress {
    Needs(SharedObjectId),
    Complete(BucketLogImages),
}

/// Consecutive journal objects that are corrupt or missing.
#[derive(Clone, Debug)]
pub(crate) struct JournalGap {
    pub(crate) numbers: Range<u64>,
    pub(crate) damage: Damage,
    /// Whether the objects may have been deleted because of a checkpoint that is now unreadable.
    pub(crate) may_be_checkpointed: bool,
    /// The partitions that the objects changed, if they are known.
    partitions: Option<PartitionFilter>,
}

/// A reader of one incarnation's checkpoint and journal.
#[derive(Clone, Debug)]
pub(crate) struct JournalReader {
    incarnation: Incarnation,
    /// The first object number that is not needed.
    until: u64,
    step: JournalReaderStep,
    /// The numbers of the listed checkpoints and (next field) journal objects.
    checkpoints: ChunkSet<u64>,
    listed: ChunkSet<u64>,
    /// The number of the object to apply next, and (next field) of the first one not yet requested.
    next: u64,
    requested: u64,
    /// Objects that arrived out of order; `None` for an object that does not exist.
    out_of_order: ChunkMap<u64, Option<Bytes>>,
    /// The requested logs in the checkpoint, if one was read.
    images: Option<BucketLogImages>,
    layers: LayerReader,
    /// The changes to each requested log, with the numbers of their objects.
    changes: ChunkMap<Leadership, Vec<(u64, LogChange)>>,
    /// The checkpoints that could not be read, newest first.
    bad_checkpoints: Vec<(u64, Damage)>,
    gaps: Vec<JournalGap>,
    /// The objects below this number are known to have been committed.
    committed: u64,
    /// The bad reads of each object in all rounds, with the newest checkpoint at the time.
    suspected: ChunkMap<(Option<u64>, String), BadReads>,
    /// The number of a seal that an earlier round has found to belong to another journal.
    misplaced_seal: Option<u64>,
    /// A corrupt object after the seal, while no other has confirmed that seal.
    unconfirmed_seal: Option<Damage>,
    retry_at: Timestamp,
    backoff: Backoff,
    /// The number of restarts. Results from earlier rounds are ignored.
    round: u32,
    /// Whether to copy the batches, so that they do not keep whole objects in memory.
    pub(super) copies: bool,
}

impl JournalReader {
    pub(crate) fn new(incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            until: 0,
            step: JournalReaderStep::Request(JournalReadTarget::List),
            checkpoints: ChunkSet::new(),
            listed: ChunkSet::new(),
            next: 0,
            requested: 0,
            out_of_order: ChunkMap::new(),
            images: None,
            layers: LayerReader::default(),
            copies: false,
            changes: ChunkMap::new(),
            bad_checkpoints: Vec::new(),
            gaps: Vec::new(),
            committed: 0,
            suspected: ChunkMap::new(),
            misplaced_seal: None,
            unconfirmed_seal: None,
            retry_at: Timestamp::default(),
            backoff: Backoff::default(),
            round: 0,
        }
    }

    pub(crate) const fn round(&self) -> u32 {
        self.round
    }

    /// Requests a log whose changes are all in journal objects below `end`.
    pub(crate) fn request_log(&mut self, leadership: Leadership, end: u64) {
        self.changes.insert(leadership, Vec::new());
        self.until = self.until.max(end);
    }

    /// Returns the first object number that is not read. If the last needed object is damaged, the
    /// one after it is read for its evidence.
    fn limit(&self) -> u64 {
        self.until + u64::from(self.gaps.last().is_some_and(|gap| gap.numbers.end == self.until))
    }

    /// Returns whether all needed objects have been read.
    pub(crate) fn is_read(&self) -> bool {
        self.step == JournalReaderStep::Sealed
            || (self.step == JournalReaderStep::Journal && self.next >= self.limit())
    }

    /// Discards what has been read and starts again from the LIST at `retry_at`.
    pub(crate) fn restart_at(&mut self, retry_at: Timestamp) {
        mark!(SourceReadAgain);
        let changes = self.changes.keys().map(|leadership| (*leadership, Vec::new())).collect();
        let suspected = core::mem::take(&mut self.suspected);
        let round = self.round + 1;
        let Self { incarnation, until, backoff, misplaced_seal, .. } = *self;
        let new = Self { copies: self.copies, ..Self::new(incarnation) };
        *self = Self { until, changes, suspected, misplaced_seal, retry_at, backoff, round, ..new };
    }

    fn restart(&mut self, now: Timestamp) {
        let retry_at = self.backoff.next(now);
        self.restart_at(retry_at);
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        matches!(self.step, JournalReaderStep::Request(_)).then_some(self.retry_at)
    }

    /// Returns the next operation.
    pub(crate) fn poll_op(&mut self, now: Timestamp) -> Option<(JournalReadTarget, BucketOp)> {
        let what = match self.step {
            JournalReaderStep::Request(what) if self.retry_at <= now => {
                self.step = JournalReaderStep::Wait;
                what
            }
            JournalReaderStep::Journal
                if self.requested < self.limit().min(self.next.saturating_add(IN_FLIGHT_MAX)) =>
            {
                self.requested += 1;
                JournalReadTarget::Object(self.requested - 1)
            }
            _ => return None,
        };
        let op = match what {
            JournalReadTarget::List | JournalReadTarget::ValidateSeal => {
                BucketOp::List { folder: keys::incarnation(self.incarnation) }
            }
            JournalReadTarget::Base => {
                BucketOp::look_for(keys::base(self.incarnation, self.checkpoints.last().copied()))
            }
            JournalReadTarget::Checkpoint(number) => {
                BucketOp::Get { key: keys::checkpoint(self.incarnation, number) }
            }
            JournalReadTarget::Layer(_, id) => BucketOp::Get { key: id.key() },
            JournalReadTarget::Object(number) | JournalReadTarget::AfterSeal(number) => {
                BucketOp::Get { key: keys::journal(self.incarnation, number) }
            }
        };
        Some((what, op))
    }

    /// Handles the outcome of an operation.
    pub(crate) fn on_result(
        &mut self,
        now: Timestamp,
        what: JournalReadTarget,
        outcome: BucketOutcome,
    ) {
        match (what, outcome) {
            (JournalReadTarget::List, BucketOutcome::Keys(listed)) => {
                self.checkpoints = keys::checkpoint_numbers(self.incarnation, &listed);
                self.listed = keys::journal_numbers(self.incarnation, &listed);
                self.read_checkpoint(self.checkpoints.last().copied());
            }
            // Objects after a seal were in flight and were never committed.
            (JournalReadTarget::ValidateSeal, BucketOutcome::Keys(listed))
                if !JournalListing::parse(self.incarnation, &listed).is_checkpointed(self.next) =>
            {
                // A damaged journal may have lost that object.
                let is_damaged = !self.bad_checkpoints.is_empty() || !self.gaps.is_empty();
                self.step = if is_damaged {
                    JournalReaderStep::Sealed
                } else {
                    JournalReaderStep::Request(JournalReadTarget::Base)
                };
            }
            (JournalReadTarget::Base, BucketOutcome::Bytes(_)) => {
                self.step = JournalReaderStep::Sealed;
            }
            (JournalReadTarget::AfterSeal(number), outcome) => {
                self.on_object_after_seal(now, number, outcome.into_bytes());
            }
            (JournalReadTarget::Checkpoint(number), outcome) => {
                let key = keys::checkpoint(self.incarnation, number);
                let bytes = outcome.into_bytes();
                let result = bytes.as_ref().map(|bytes| self.decode_checkpoint(bytes));
                if matches!(result, Some(Ok(_))) || self.confirm(now, what, &key, bytes.as_ref()) {
                    self.on_checkpoint(number, key, result);
                }
            }
            (JournalReadTarget::Layer(number, id), outcome) => {
                let bytes = outcome.into_bytes();
                let result = bytes.as_ref().map(|bytes| self.decode_layer(bytes));
                if matches!(result, Some(Ok(_)))
                    || self.confirm(now, what, &id.key(), bytes.as_ref())
                {
                    self.on_checkpoint(number, id.key(), result);
                }
            }
            (JournalReadTarget::Object(number), outcome) => {
                if number == self.next {
                    // This may be the repetition of a bad read.
                    self.step = JournalReaderStep::Journal;
                }
                self.out_of_order.insert(number, outcome.into_bytes());
                self.apply_objects(now);
            }
            _ => self.restart(now),
        }
    }

    fn apply_objects(&mut self, now: Timestamp) {
        while let Some(bytes) = self.out_of_order.remove(&self.next) {
            let error = match bytes.as_ref().map(|bytes| self.apply_object(bytes)) {
                Some(Ok(())) => continue,
                _ if self.next >= self.until => {
                    self.next += 1;
                    continue;
                }
                result => result.and_then(Result::err),
            };
            let key = keys::journal(self.incarnation, self.next);
            if !self.confirm(now, JournalReadTarget::Object(self.next), &key, bytes.as_ref()) {
                return;
            }
            match error {
                Some(error) => self.skip(self.next + 1, error.problem()),
                None => self.skip_missing(),
            }
        }
    }

    /// Reads the last listed object between the seal and `end`, or else validates the seal. A seal by
    /// another broker does not name its journal, so only the objects after it can contradict it.
    fn examine_seal(&mut self, end: u64) {
        let last = self.listed.range(..end).next_back().filter(|number| **number > self.next);
        self.step = JournalReaderStep::Request(
            last.map_or(JournalReadTarget::ValidateSeal, |it| JournalReadTarget::AfterSeal(*it)),
        );
    }

    fn on_object_after_seal(&mut self, now: Timestamp, number: u64, bytes: Option<Bytes>) {
        let key = keys::journal(self.incarnation, number);
        let target = JournalReadTarget::AfterSeal(number);
        let header = match bytes.as_ref().map(|bytes| evidence::unpack_journal(bytes, number)) {
            None => None,
            Some(Ok((header, _))) => Some(header),
            Some(Err(_)) if !self.confirm(now, target, &key, bytes.as_ref()) => return,
            // No writer gets this far ahead of an object that it has not committed.
            Some(Err(_)) if number > self.next + UNCOMMITTED_MAX as u64 => {
                self.misplaced_seal = Some(self.next);
                return self.restart(now);
            }
            Some(Err(error)) => {
                let problem = format!(
                    "{}, so it cannot confirm that the journal ends at the seal in object {}",
                    error.problem(),
                    self.next
                );
                self.unconfirmed_seal = Some(Damage::new(key, problem, Impact::Discarded));
                None
            }
        };
        let own = header.filter(|header| header.writer == self.incarnation);
        match own.and_then(|header| JournalEvidence::decode(header.nonce, number)) {
            Some(evidence) if evidence.committed > self.next => {
                self.misplaced_seal = Some(self.next);
                self.restart(now);
            }
            Some(_) => {
                self.unconfirmed_seal = None;
                self.step = JournalReaderStep::Request(JournalReadTarget::ValidateSeal);
            }
            // The journals of earlier releases have no evidence, so the search is bounded.
            None => self.examine_seal(number.min(self.next + UNCOMMITTED_MAX as u64)),
        }
    }

    fn read_checkpoint(&mut self, number: Option<u64>) {
        self.step = number.map_or(JournalReaderStep::Journal, |number| {
            JournalReaderStep::Request(JournalReadTarget::Checkpoint(number))
        });
    }

    /// Handles a checkpoint or one of its layers. `result` is `None` if the object is missing.
    fn on_checkpoint(
        &mut self,
        number: u64,
        key: String,
        result: Option<Result<CheckpointProgress, ObjectError>>,
    ) {
        let problem = match result {
            Some(Ok(CheckpointProgress::Needs(layer))) => {
                self.step = JournalReaderStep::Request(JournalReadTarget::Layer(number, layer));
                return;
            }
            Some(Ok(CheckpointProgress::Complete(mut images))) => {
                images.retain(|leadership, _| self.changes.contains_key(leadership));
                if self.copies {
                    images
                        .values_mut()
                        .flat_map(|image| &mut image.tail)
                        .for_each(crate::batch::StoredBatch::unshare);
                }
                self.images = Some(images);
                self.step = JournalReaderStep::Journal;
                self.next = number;
                self.requested = number;
                return;
            }
            Some(Err(error)) => error.problem(),
            None => MISSING.into(),
        };
        self.bad_checkpoints.push((number, Damage::new(key, problem, Impact::Offline)));
        self.read_checkpoint(self.checkpoints.range(..number).next_back().copied());
    }

    fn decode_checkpoint(&mut self, bytes: &Bytes) -> Result<CheckpointProgress, ObjectError> {
        let (header, content) = envelope::unpack(bytes)?;
        let kinds = [
            BucketObjectKind::Checkpoint,
            BucketObjectKind::CheckpointV3,
            BucketObjectKind::LayeredCheckpoint,
        ];
        if header.writer != self.incarnation || !kinds.contains(&header.kind) {
            return Err(ObjectError::Misplaced);
        }
        if header.kind != BucketObjectKind::LayeredCheckpoint {
            return Ok(CheckpointProgress::Complete(checkpoint_format::decode(
                header.kind,
                &content,
            )?));
        }
        self.layers =
            LayerReader::new(self.incarnation, &content, |log| self.changes.contains_key(log))?;
        self.after_layer()
    }

    fn decode_layer(&mut self, bytes: &Bytes) -> Result<CheckpointProgress, ObjectError> {
        self.layers.add_layer(bytes, |log| self.changes.contains_key(log))?;
        self.after_layer()
    }

    fn after_layer(&mut self) -> Result<CheckpointProgress, ObjectError> {
        Ok(match self.layers.next_layer() {
            Some(layer) => CheckpointProgress::Needs(layer),
            None => CheckpointProgress::Complete(core::mem::take(&mut self.layers).finish()?),
        })
    }

    /// Returns whether a bad read shows that the object is damaged. If not, the object is read again.
    fn confirm(
        &mut self,
        now: Timestamp,
        target: JournalReadTarget,
        key: &str,
        bytes: Option<&Bytes>,
    ) -> bool {
        // Confirmed damage shows that no newer checkpoint is replacing the objects.
        let is_settled = self.damage().next().is_some();
        let read = ReadDigest::of(bytes);
        if is_settled && read.is_missing() {
            return true;
        }
        let checkpoint = self.checkpoints.last().copied();
        self.suspected.retain(|(newest, _), _| *newest == checkpoint);
        let bad_reads = self.suspected.entry((checkpoint, key.into())).or_default();
        let agreement = bad_reads.add(read);
        match agreement {
            // A later round that reads the same bytes needs no repetition.
            Agreement::Confirmed => _ = bad_reads.add(read),
            Agreement::ReadAgain if is_settled => self.step = JournalReaderStep::Request(target),
            Agreement::ReadAgain | Agreement::Unstable => self.restart(now),
        }
        agreement == Agreement::Confirmed
    }

    /// Skips all missing objects at once. There are very many if a checkpoint is lost.
    fn skip_missing(&mut self) {
        let listed = self.listed.range(self.next + 1..).next();
        let end = listed.map_or(self.until, |number| self.until.min(*number));
        let problem = match end - self.next - 1 {
            0 => MISSING.into(),
            more => format!("and the next {more} objects are missing, or their checkpoint is"),
        };
        self.skip(end, problem);
    }

    fn skip(&mut self, end: u64, problem: String) {
        let key = keys::journal(self.incarnation, self.next);
        // The objects that a damaged checkpoint covers were deleted on purpose.
        let checkpoint = self.bad_checkpoints.first().filter(|(covers, _)| self.next < *covers);
        let own = || Damage::new(key, problem, Impact::Offline);
        self.gaps.push(JournalGap {
            numbers: self.next..end,
            damage: checkpoint.map_or_else(own, |(_, damage)| damage.clone()),
            may_be_checkpointed: checkpoint.is_some() || end > self.next + 1,
            partitions: None,
        });
        self.next = end;
        self.requested = self.requested.max(end);
    }

    fn apply_object(&mut self, bytes: &Bytes) -> Result<(), ObjectError> {
        let number = self.next;
        let (header, content) = evidence::unpack_journal(bytes, number)?;
        if let Some(evidence) = JournalEvidence::decode(header.nonce, number) {
            if header.writer != self.incarnation {
                return Err(ObjectError::Misplaced);
            }
            self.committed = self.committed.max(evidence.committed);
            if let Some(gap) = self.gaps.last_mut().filter(|gap| gap.numbers.start + 1 == number) {
                gap.partitions = Some(evidence.previous);
            }
        }
        if number >= self.until {
            self.next += 1;
        } else if header.kind == BucketObjectKind::Seal {
            if self.misplaced_seal == Some(number) {
                return Err(ObjectError::Misplaced);
            }
            self.examine_seal(u64::MAX);
        } else {
            for mut change in changes::decode(&content)? {
                let leadership = Leadership::new(change.partition, change.epoch);
                if let Some(changes) = self.changes.get_mut(&leadership) {
                    if let LogChange::Append(batch) = &mut change.what
                        && self.copies
                    {
                        batch.unshare();
                    }
                    changes.push((number, change.what));
                }
            }
            self.next += 1;
        }
        Ok(())
    }

    /// Returns whether a checkpoint was read.
    pub(crate) const fn has_checkpoint(&self) -> bool {
        self.images.is_some()
    }

    /// Returns the image of a log in the checkpoint.
    pub(crate) fn image(&self, leadership: Leadership) -> Option<&BucketLogImage> {
        self.images.as_ref()?.get(&leadership)
    }

    /// Returns the changes to a log in the journal after the checkpoint, with their object numbers.
    pub(crate) fn changes(&self, leadership: Leadership) -> &[(u64, LogChange)] {
        self.changes.get(&leadership).map_or(&[], Vec::as_slice)
    }

    /// Returns the gaps that may have held changes to a partition. An object that is not known to
    /// have been committed may have been a seal, so it affects all partitions.
    pub(crate) fn gaps_of(&self, id: PartitionId) -> impl Iterator<Item = &JournalGap> {
        self.gaps.iter().filter(move |gap| {
            gap.numbers.end > self.committed || gap.partitions.is_none_or(|it| it.may_contain(id))
        })
    }

    /// Returns the damage of the newest checkpoint, if it is unreadable.
    pub(crate) fn checkpoint_damage(&self) -> Option<&Damage> {
        self.bad_checkpoints.first().map(|(_, damage)| damage)
    }

    /// Returns all damage that was found.
    pub(crate) fn damage(&self) -> impl Iterator<Item = &Damage> {
        let checkpoints = self.bad_checkpoints.iter().map(|(_, damage)| damage);
        checkpoints.chain(self.gaps.iter().map(|gap| &gap.damage)).chain(&self.unconfirmed_seal)
    }
}
