//! Reading what a life has written: its newest checkpoint, then the journal behind it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::changes;
use crate::cluster::chain::object::{self, Kind, ObjectFault};
use crate::cluster::keys::{self, Found};
use crate::cluster::logs::image::{self, Image, Logs};
use crate::cluster::{Change, Life, Pause};
use crate::mark;
use crate::time::Timestamp;
use crate::types::PartitionId;

/// Numbers that are read at once.
const FLYING_MAX: usize = 8;

/// What is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum What {
    Names,
    Checkpoint,
    Number(u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Listing,
    /// The checkpoint is read.
    Checkpoint(u64),
    /// The journal is read, from `next` on.
    Journal,
}

/// A life that is read.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    life: Life,
    /// Nobody needs numbers from here on.
    until: u64,
    step: Step,
    is_waiting: bool,
    next: u64,
    flying: BTreeSet<u64>,
    /// Numbers that came before their turn.
    early: BTreeMap<u64, Bytes>,
    images: Logs,
    changes: BTreeMap<(PartitionId, i32), Vec<Change>>,
    again_at: Timestamp,
    pause: Pause,
    /// Somebody sealed it at `next`: what is behind that was never committed.
    is_sealed: bool,
    /// How often it was begun: answers to older questions are of no use.
    round: u32,
}

impl Source {
    pub(crate) fn new(life: Life, until: u64) -> Self {
        Self {
            life,
            until,
            step: Step::Listing,
            is_waiting: false,
            next: 0,
            flying: BTreeSet::new(),
            early: BTreeMap::new(),
            images: Logs::new(),
            changes: BTreeMap::new(),
            again_at: Timestamp::default(),
            pause: Pause::default(),
            is_sealed: false,
            round: 0,
        }
    }

    pub(crate) const fn round(&self) -> u32 {
        self.round
    }

    /// Numbers up to `until` are needed, too.
    pub(crate) fn extend(&mut self, until: u64) {
        self.until = self.until.max(until);
    }

    /// Whether all of it was read.
    pub(crate) fn is_read(&self) -> bool {
        self.step == Step::Journal && (self.is_sealed || self.next >= self.until)
    }

    /// Begins from the front: what was to be read is gone, so there is a newer checkpoint.
    pub(crate) fn begin_again(&mut self, now: Timestamp) {
        mark!(SourceReadAgain);
        let again_at = self.pause.next(now);
        let (round, pause) = (self.round + 1, self.pause);
        *self = Self { round, pause, again_at, ..Self::new(self.life, self.until) };
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        (!self.is_read() && !self.is_waiting && self.flying.is_empty()).then_some(self.again_at)
    }

    /// The next operation.
    pub(crate) fn op(&mut self, now: Timestamp) -> Option<(What, BucketOp)> {
        if self.again_at > now || self.is_read() {
            return None;
        }
        match self.step {
            Step::Journal => {
                let begun = self.flying.last().map_or(self.next, |last| last + 1);
                let begun = self.early.keys().next_back().map_or(begun, |last| begun.max(last + 1));
                if begun >= self.until || self.flying.len() + self.early.len() >= FLYING_MAX {
                    return None;
                }
                self.flying.insert(begun);
                let key = keys::journal(self.life, begun);
                Some((What::Number(begun), BucketOp::Get { key }))
            }
            _ if core::mem::replace(&mut self.is_waiting, true) => None,
            Step::Listing => Some((What::Names, BucketOp::List { folder: keys::life(self.life) })),
            Step::Checkpoint(number) => {
                let key = keys::checkpoint(self.life, number);
                Some((What::Checkpoint, BucketOp::Get { key }))
            }
        }
    }

    /// Takes the answer to an operation.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        what: What,
        result: BucketResult,
    ) -> Result<(), ObjectFault> {
        self.is_waiting = false;
        match (what, result) {
            (What::Names, Ok(BucketOutcome::Keys(names))) => {
                let found = Found::read(self.life, &names);
                self.step = found.checkpoint.map_or(Step::Journal, Step::Checkpoint);
            }
            (What::Checkpoint, Ok(BucketOutcome::Bytes(bytes))) => {
                let (_, content) = object::unpack(&bytes)?;
                self.images = image::decode(&content)?;
                if let Step::Checkpoint(number) = self.step {
                    self.next = number;
                }
                self.step = Step::Journal;
            }
            (What::Number(number), Ok(BucketOutcome::Bytes(bytes))) => {
                self.flying.remove(&number);
                self.early.insert(number, bytes);
                while !self.is_sealed
                    && let Some(bytes) = self.early.remove(&self.next)
                {
                    self.take(&bytes)?;
                    self.next += u64::from(!self.is_sealed);
                }
            }
            (_, Ok(_)) => self.begin_again(now),
            // The same again: what was read so far still holds.
            (What::Number(_), Err(_)) => {
                self.flying.clear();
                self.early.clear();
                self.round += 1;
                self.again_at = self.pause.next(now);
            }
            (_, Err(_)) => self.again_at = self.pause.next(now),
        }
        Ok(())
    }

    fn take(&mut self, bytes: &Bytes) -> Result<(), ObjectFault> {
        let (stamp, content) = object::unpack(bytes)?;
        self.is_sealed = stamp.kind == Kind::Seal;
        for change in changes::decode(&content)? {
            self.changes.entry((change.partition, change.epoch)).or_default().push(change.what);
        }
        Ok(())
    }

    /// What its checkpoint says of a log.
    pub(crate) fn image(&self, of: (PartitionId, i32)) -> Option<&Image> {
        self.images.get(&of)
    }

    /// What its journal says of a log behind that.
    pub(crate) fn changes(&self, of: (PartitionId, i32)) -> &[Change] {
        self.changes.get(&of).map_or(&[], Vec::as_slice)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::join;
    use crate::cluster::SharedChange;
    use crate::cluster::chain::changes::tests::batch;
    use crate::cluster::chain::object::{Stamp, pack};
    use crate::types::TopicId;

    const LOG: (PartitionId, i32) = (PartitionId { topic_id: TopicId(1), partition: 0 }, 3);

    fn object(kind: Kind, number: i64) -> Bytes {
        let (partition, epoch) = LOG;
        let change = SharedChange { partition, epoch, what: Change::Append(batch(number, b"x")) };
        let content = if kind == Kind::Seal { Vec::new() } else { changes::encode([&change]) };
        join(&pack(Stamp { kind, writer: Life(1), nonce: 1 }, content))
    }

    /// Reads a journal; the numbers that count.
    fn read(journal: &[Kind]) -> usize {
        let mut source = Source::new(Life(1), journal.len() as u64);
        while !source.is_read() {
            let mut asked = Vec::new();
            while let Some((what, _)) = source.op(Timestamp(0)) {
                asked.push(what);
            }
            // The last answer comes first.
            for what in asked.into_iter().rev() {
                let outcome = match what {
                    What::Names => BucketOutcome::Keys(Vec::new()),
                    What::Checkpoint => panic!("there is none"),
                    What::Number(number) => {
                        let at = usize::try_from(number).unwrap();
                        BucketOutcome::Bytes(object(journal[at], number.cast_signed()))
                    }
                };
                source.answered(Timestamp(0), what, Ok(outcome)).unwrap();
            }
        }
        source.changes(LOG).len()
    }

    #[test]
    fn a_journal_is_read_in_order_and_ends_at_its_seal() {
        use Kind::{Journal, Seal};
        assert_eq!(read(&[Journal; 20]), 20);
        assert_eq!(read(&[Journal, Journal, Seal]), 2);
        assert_eq!(read(&[Journal, Seal, Journal, Journal]), 1, "what is behind was on its way");
    }
}
