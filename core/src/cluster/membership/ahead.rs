//! Reading the metadata from their beginning, as a start waits for it: the volumes, then the objects
//! behind them, many at a time.

use alloc::collections::BTreeMap;

use bytes::Bytes;

use super::{Errand, Membership};
use crate::cluster::metadata::volume;
use crate::cluster::metadata::writer::Object;
use crate::cluster::{BucketOp, BucketOutcome, keys};
use crate::time::Timestamp;

/// Objects that are read at once.
const FLYING_MAX: u64 = 16;

/// What is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Reading {
    #[default]
    Volumes,
    Objects,
    /// The end was seen: from there on they are read one by one.
    Over,
}

/// How far a start has come.
#[derive(Clone, Debug, Default)]
pub(super) struct Ahead {
    pub(super) reading: Reading,
    /// The number whose turn it is, and the first that was not asked for.
    next: u64,
    asked: u64,
    /// What came before its turn; `None` is not there.
    early: BTreeMap<u64, Option<Bytes>>,
}

impl Membership {
    /// Asks for what comes next: the more there was, the more at once.
    pub(super) fn read_ahead(&mut self) {
        let ahead = &mut self.ahead;
        let name = if ahead.reading == Reading::Volumes { keys::volume } else { keys::metadata };
        while ahead.asked <= ahead.next + (4 * ahead.next).min(FLYING_MAX) {
            self.errands.push(Errand::Ahead(ahead.asked), BucketOp::Get { key: name(ahead.asked) });
            ahead.asked += 1;
        }
    }

    pub(super) fn was_read(&mut self, now: Timestamp, number: u64, outcome: BucketOutcome) {
        self.ahead.early.insert(number, outcome.into_bytes());
        while let Some(bytes) = self.ahead.early.remove(&self.ahead.next) {
            self.ahead.next += 1;
            match (self.ahead.reading, bytes) {
                // One that is damaged is as good as none: the chain has it all.
                (Reading::Volumes, bytes) => match bytes.and_then(|it| volume::decode(&it).ok()) {
                    Some(objects) => {
                        for (writer, entries) in objects {
                            self.take_entries(now, writer, &entries, false);
                        }
                    }
                    None => self.read_from_here(Reading::Objects),
                },
                (_, Some(bytes)) => self.take_object(now, Object::Others(bytes)),
                (_, None) => self.read_from_here(Reading::Over),
            }
        }
    }

    fn read_from_here(&mut self, reading: Reading) {
        self.errands.forget(|errand| matches!(errand, Errand::Ahead(_)));
        let next = self.state.next();
        self.ahead = Ahead { reading, next, asked: next, early: BTreeMap::new() };
    }
}
