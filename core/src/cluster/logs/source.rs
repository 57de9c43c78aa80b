//! Reads the state of an incarnation: its newest checkpoint, then the journal objects after it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::described;
use super::image::{Image, Led, Logs};
use crate::cluster::chain::changes;
use crate::cluster::chain::object::{self, Kind, ObjectFault};
use crate::cluster::keys::{self, Found};
use crate::cluster::{BucketOp, BucketOutcome, Change, Life, Pause};
use crate::mark;
use crate::time::Timestamp;

/// The maximum number of journal objects that are read concurrently.
const FLYING_MAX: u64 = 32;
/// A warning is logged after every this many restarts.
const ROUNDS_TO_WARN: u32 = 16;

/// The target of an operation of a journal reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum What {
    Names,
    Checkpoint(u64),
    Number(u64),
    /// A second LIST after a seal is found, to check that no newer checkpoint makes the seal
    /// invalid.
    Ground,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Ask(What),
    Wait,
    Journal,
}

/// A reader of one incarnation's checkpoint and journal.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    life: Life,
    /// The first object number that is not needed.
    until: u64,
    step: Step,
    /// The number of the object to apply next, and (next field) of the first one not yet requested.
    next: u64,
    asked: u64,
    /// Objects that arrived out of order; `None` for an object that does not exist.
    early: BTreeMap<u64, Option<Bytes>>,
    images: Logs,
    /// The changes to each requested log.
    changes: BTreeMap<Led, Vec<Change>>,
    again_at: Timestamp,
    pause: Pause,
    /// The number of restarts. Results from earlier rounds are ignored.
    round: u32,
}

impl Source {
    pub(crate) fn new(life: Life) -> Self {
        Self {
            life,
            until: 0,
            step: Step::Ask(What::Names),
            next: 0,
            asked: 0,
            early: BTreeMap::new(),
            images: Logs::new(),
            changes: BTreeMap::new(),
            again_at: Timestamp::default(),
            pause: Pause::default(),
            round: 0,
        }
    }

    pub(crate) const fn round(&self) -> u32 {
        self.round
    }

    /// Requests a log whose changes are all in journal objects below `end`.
    pub(crate) fn want(&mut self, of: Led, end: u64) {
        self.changes.insert(of, Vec::new());
        self.until = self.until.max(end);
    }

    /// Returns whether all needed objects have been read.
    pub(crate) fn is_read(&self) -> bool {
        self.step == Step::Journal && self.next >= self.until
    }

    /// Restarts from the LIST. An object has been deleted, which means that there is a newer
    /// checkpoint.
    pub(crate) fn begin_again(&mut self, now: Timestamp) {
        mark!(SourceReadAgain);
        let (again_at, round) = (self.pause.next(now), self.round + 1);
        if round.is_multiple_of(ROUNDS_TO_WARN) {
            let prefix = keys::life(self.life);
            tracing::warn!(%prefix, "partition takeover is stalled: a required object is missing from the bucket");
        }
        let changes = self.changes.keys().map(|of| (*of, Vec::new())).collect();
        let Self { life, until, pause, .. } = *self;
        *self = Self { until, changes, again_at, pause, round, ..Self::new(life) };
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        matches!(self.step, Step::Ask(_)).then_some(self.again_at)
    }

    /// Returns the next operation.
    pub(crate) fn op(&mut self, now: Timestamp) -> Option<(What, BucketOp)> {
        let what = match self.step {
            Step::Ask(what) if self.again_at <= now => {
                self.step = Step::Wait;
                what
            }
            Step::Journal if self.asked < self.until.min(self.next.saturating_add(FLYING_MAX)) => {
                self.asked += 1;
                What::Number(self.asked - 1)
            }
            _ => return None,
        };
        let op = match what {
            What::Names | What::Ground => BucketOp::List { folder: keys::life(self.life) },
            What::Checkpoint(number) => BucketOp::Get { key: keys::checkpoint(self.life, number) },
            What::Number(number) => BucketOp::Get { key: keys::journal(self.life, number) },
        };
        Some((what, op))
    }

    /// Handles the outcome of an operation.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        what: What,
        outcome: BucketOutcome,
    ) -> Result<(), ObjectFault> {
        match (what, outcome) {
            (What::Names, BucketOutcome::Keys(names)) => {
                let checkpoint = Found::read(self.life, &names).checkpoint;
                self.step = checkpoint.map_or(Step::Journal, |it| Step::Ask(What::Checkpoint(it)));
            }
            // Objects after a seal were in flight and were never committed.
            (What::Ground, BucketOutcome::Keys(names))
                if !Found::read(self.life, &names).has_passed(self.next) =>
            {
                (self.step, self.until) = (Step::Journal, self.next);
            }
            (What::Checkpoint(number), BucketOutcome::Bytes(bytes)) => {
                let (stamp, content) = object::unpack(&bytes)?;
                self.images = described::decode(stamp.kind, &content)?;
                (self.step, self.next, self.asked) = (Step::Journal, number, number);
            }
            (What::Number(number), outcome) => {
                self.early.insert(number, outcome.into_bytes());
                while let Some(bytes) = self.early.remove(&self.next) {
                    match bytes {
                        Some(bytes) => self.take(&bytes)?,
                        None => self.begin_again(now),
                    }
                }
            }
            _ => self.begin_again(now),
        }
        Ok(())
    }

    fn take(&mut self, bytes: &Bytes) -> Result<(), ObjectFault> {
        let (stamp, content) = object::unpack(bytes)?;
        if stamp.kind == Kind::Seal {
            self.step = Step::Ask(What::Ground);
            return Ok(());
        }
        for change in changes::decode(&content)? {
            if let Some(changes) = self.changes.get_mut(&(change.partition, change.epoch)) {
                changes.push(change.what);
            }
        }
        self.next += 1;
        Ok(())
    }

    /// Returns the image of a log in the checkpoint.
    pub(crate) fn image(&self, of: Led) -> Option<&Image> {
        self.images.get(&of)
    }

    /// Returns the changes to a log in the journal after the checkpoint.
    pub(crate) fn changes(&self, of: Led) -> &[Change] {
        self.changes.get(&of).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use Kind::{Journal, Seal};

    use super::*;
    use crate::batch::join;
    use crate::cluster::SharedChange;
    use crate::cluster::chain::changes::tests::batch;
    use crate::cluster::chain::object::{Stamp, pack};
    use crate::memory::Bucket;
    use crate::types::{PartitionId, TopicId};

    const LIFE: Life = Life(1);
    const LOG: Led = (PartitionId { topic_id: TopicId(1), partition: 0 }, 3);

    fn object(kind: Kind, number: u64) -> Bytes {
        let (partition, epoch) = LOG;
        let what = Change::Append(batch(number.cast_signed(), b"x"));
        let change = (kind == Journal).then_some(SharedChange { partition, epoch, what });
        join(&pack(Stamp { kind, writer: LIFE, nonce: 1 }, changes::encode(&change)))
    }

    /// Reads a journal, writing `checkpoint` after the first LIST. Returns the numbers of the
    /// objects that were applied.
    fn read(journal: &[Kind], checkpoint: Option<u64>) -> Vec<i64> {
        let (mut bucket, mut source) = (Bucket::default(), Source::new(LIFE));
        for (number, kind) in (0..).zip(journal) {
            bucket.objects.insert(keys::journal(LIFE, number), object(*kind, number));
        }
        source.want(LOG, journal.len() as u64);
        while !source.is_read() {
            let asked: Vec<_> = core::iter::from_fn(|| source.op(Timestamp(1 << 40))).collect();
            // Deliver the results in reverse order.
            for (what, op) in asked.into_iter().rev() {
                source.answered(Timestamp(0), what, bucket.perform(op)).unwrap();
            }
            let written = |at| (keys::checkpoint(LIFE, at), object(Kind::Checkpoint, at));
            bucket.objects.extend(checkpoint.map(written));
        }
        let offset = |change: &Change| match change {
            Change::Append(batch) => batch.base_offset(),
            Change::LogStart(offset) => *offset,
        };
        source.changes(LOG).iter().map(offset).collect()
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
