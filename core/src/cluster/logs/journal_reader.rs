//! Reads the state of an incarnation: its newest checkpoint, then the journal objects after it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::checkpoint_format;
use super::image::{BucketLogImage, BucketLogImages};
use crate::cluster::chain::changes;
use crate::cluster::chain::envelope;
use crate::cluster::chain::envelope::BucketObjectKind;
use crate::cluster::chain::envelope::ObjectError;
use crate::cluster::keys::{self, JournalListing};
use crate::cluster::{Backoff, BucketOp, BucketOutcome, Incarnation, Leadership, LogChange};
use crate::mark;
use crate::time::Timestamp;

/// The maximum number of journal objects that are read concurrently.
const IN_FLIGHT_MAX: u64 = 32;
/// A warning is logged after every this many restarts.
const ROUNDS_TO_WARN: u32 = 16;

/// The target of an operation of a journal reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JournalReadTarget {
    List,
    Checkpoint(u64),
    Object(u64),
    /// A second LIST after a seal is found, to check that no newer checkpoint makes the seal
    /// invalid.
    ValidateSeal,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JournalReaderStep {
    Request(JournalReadTarget),
    Wait,
    Journal,
}

/// A reader of one incarnation's checkpoint and journal.
#[derive(Clone, Debug)]
pub(crate) struct JournalReader {
    incarnation: Incarnation,
    /// The first object number that is not needed.
    until: u64,
    step: JournalReaderStep,
    /// The number of the object to apply next, and (next field) of the first one not yet requested.
    next: u64,
    requested: u64,
    /// Objects that arrived out of order; `None` for an object that does not exist.
    out_of_order: BTreeMap<u64, Option<Bytes>>,
    images: BucketLogImages,
    /// The changes to each requested log.
    changes: BTreeMap<Leadership, Vec<LogChange>>,
    retry_at: Timestamp,
    backoff: Backoff,
    /// The number of restarts. Results from earlier rounds are ignored.
    round: u32,
}

impl JournalReader {
    pub(crate) fn new(incarnation: Incarnation) -> Self {
        Self {
            incarnation,
            until: 0,
            step: JournalReaderStep::Request(JournalReadTarget::List),
            next: 0,
            requested: 0,
            out_of_order: BTreeMap::new(),
            images: BucketLogImages::new(),
            changes: BTreeMap::new(),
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

    /// Returns whether all needed objects have been read.
    pub(crate) fn is_read(&self) -> bool {
        self.step == JournalReaderStep::Journal && self.next >= self.until
    }

    /// Restarts from the LIST. An object has been deleted, which means that there is a newer
    /// checkpoint.
    pub(crate) fn restart(&mut self, now: Timestamp) {
        mark!(SourceReadAgain);
        let (retry_at, round) = (self.backoff.next(now), self.round + 1);
        if round.is_multiple_of(ROUNDS_TO_WARN) {
            let prefix = keys::incarnation(self.incarnation);
            tracing::warn!(%prefix, "partition takeover is stalled: a required object is missing from the bucket");
        }
        let changes = self.changes.keys().map(|leadership| (*leadership, Vec::new())).collect();
        let Self { incarnation, until, backoff, .. } = *self;
        *self = Self { until, changes, retry_at, backoff, round, ..Self::new(incarnation) };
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
                if self.requested < self.until.min(self.next.saturating_add(IN_FLIGHT_MAX)) =>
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
            JournalReadTarget::Checkpoint(number) => {
                BucketOp::Get { key: keys::checkpoint(self.incarnation, number) }
            }
            JournalReadTarget::Object(number) => {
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
    ) -> Result<(), ObjectError> {
        match (what, outcome) {
            (JournalReadTarget::List, BucketOutcome::Keys(listed)) => {
                let checkpoint = JournalListing::parse(self.incarnation, &listed).checkpoint;
                self.step = checkpoint.map_or(JournalReaderStep::Journal, |it| {
                    JournalReaderStep::Request(JournalReadTarget::Checkpoint(it))
                });
            }
            // Objects after a seal were in flight and were never committed.
            (JournalReadTarget::ValidateSeal, BucketOutcome::Keys(listed))
                if !JournalListing::parse(self.incarnation, &listed).is_checkpointed(self.next) =>
            {
                (self.step, self.until) = (JournalReaderStep::Journal, self.next);
            }
            (JournalReadTarget::Checkpoint(number), BucketOutcome::Bytes(bytes)) => {
                let (header, content) = envelope::unpack(&bytes)?;
                self.images = checkpoint_format::decode(header.kind, &content)?;
                (self.step, self.next, self.requested) =
                    (JournalReaderStep::Journal, number, number);
            }
            (JournalReadTarget::Object(number), outcome) => {
                self.out_of_order.insert(number, outcome.into_bytes());
                while let Some(bytes) = self.out_of_order.remove(&self.next) {
                    match bytes {
                        Some(bytes) => self.apply_object(&bytes)?,
                        None => self.restart(now),
                    }
                }
            }
            _ => self.restart(now),
        }
        Ok(())
    }

    fn apply_object(&mut self, bytes: &Bytes) -> Result<(), ObjectError> {
        let (header, content) = envelope::unpack(bytes)?;
        if header.kind == BucketObjectKind::Seal {
            self.step = JournalReaderStep::Request(JournalReadTarget::ValidateSeal);
            return Ok(());
        }
        for change in changes::decode(&content)? {
            if let Some(changes) =
                self.changes.get_mut(&Leadership::new(change.partition, change.epoch))
            {
                changes.push(change.what);
            }
        }
        self.next += 1;
        Ok(())
    }

    /// Returns the image of a log in the checkpoint.
    pub(crate) fn image(&self, leadership: Leadership) -> Option<&BucketLogImage> {
        self.images.get(&leadership)
    }

    /// Returns the changes to a log in the journal after the checkpoint.
    pub(crate) fn changes(&self, leadership: Leadership) -> &[LogChange] {
        self.changes.get(&leadership).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use BucketObjectKind::{Journal, Seal};

    use super::*;
    use crate::batch::join;
    use crate::cluster::SharedChange;
    use crate::cluster::chain::changes::tests::batch;
    use crate::cluster::chain::envelope::ObjectHeader;
    use crate::cluster::chain::envelope::pack;
    use crate::in_memory::InMemoryBucket;
    use crate::types::{PartitionId, TopicId};

    const INCARNATION: Incarnation = Incarnation(1);
    const LOG: Leadership = Leadership::new(PartitionId { topic_id: TopicId(1), partition: 0 }, 3);

    fn object(kind: BucketObjectKind, number: u64) -> Bytes {
        let Leadership { partition, epoch } = LOG;
        let what = LogChange::Append(batch(number.cast_signed(), b"x"));
        let change = (kind == Journal).then_some(SharedChange { partition, epoch, what });
        join(&pack(ObjectHeader { kind, writer: INCARNATION, nonce: 1 }, changes::encode(&change)))
    }

    /// Reads a journal, writing `checkpoint` after the first LIST. Returns the numbers of the
    /// objects that were applied.
    fn read(journal: &[BucketObjectKind], checkpoint: Option<u64>) -> Vec<i64> {
        let (mut bucket, mut reader) = (InMemoryBucket::default(), JournalReader::new(INCARNATION));
        for (number, kind) in (0..).zip(journal) {
            bucket.objects.insert(keys::journal(INCARNATION, number), object(*kind, number));
        }
        reader.request_log(LOG, journal.len() as u64);
        while !reader.is_read() {
            let requested: Vec<_> =
                core::iter::from_fn(|| reader.poll_op(Timestamp(1 << 40))).collect();
            // Deliver the results in reverse order.
            for (what, op) in requested.into_iter().rev() {
                reader.on_result(Timestamp(0), what, bucket.perform(op)).unwrap();
            }
            let written =
                |at| (keys::checkpoint(INCARNATION, at), object(BucketObjectKind::Checkpoint, at));
            bucket.objects.extend(checkpoint.map(written));
        }
        let offset = |change: &LogChange| match change {
            LogChange::Append(batch) => batch.base_offset(),
            LogChange::LogStart(offset) => *offset,
        };
        reader.changes(LOG).iter().map(offset).collect()
    }

    #[test]
    fn journal_is_read_in_order_up_to_its_seal() {
        assert!(read(&[Journal; 70], None).into_iter().eq(0..70));
        assert_eq!(read(&[Journal, Journal, Seal], None), [0, 1]);
        assert_eq!(
            read(&[Journal, Seal, Journal], None),
            [0],
            "objects after the seal are not committed"
        );
    }

    #[test]
    fn seal_below_a_newer_checkpoint_does_not_end_the_journal() {
        assert_eq!(read(&[Journal, Seal, Journal, Journal], Some(2)), [2, 3]);
    }
}
