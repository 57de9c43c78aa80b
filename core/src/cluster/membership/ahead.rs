//! Reads the metadata chain at startup: first the bundles, then the objects after them. Reads are
//! concurrent because startup waits for them.

use alloc::collections::BTreeMap;

use bytes::Bytes;

use super::{Errand, Membership};
use crate::cluster::metadata::volume;
use crate::cluster::metadata::writer::Object;
use crate::cluster::{BucketOp, BucketOutcome, keys};
use crate::time::Timestamp;

/// The maximum number of objects that are read ahead.
const FLYING_MAX: u64 = 16;

/// The kind of object that is being prefetched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Reading {
    #[default]
    Volumes,
    Objects,
    /// The end of the chain was reached. Later objects are read one at a time.
    Over,
}

/// The progress of reading the metadata at startup.
#[derive(Clone, Debug, Default)]
pub(super) struct Ahead {
    pub(super) reading: Reading,
    /// The number of the object to apply next, and (next field) of the first one not yet requested.
    next: u64,
    asked: u64,
    /// Objects that arrived out of order; `None` for an object that does not exist.
    early: BTreeMap<u64, Option<Bytes>>,
}

impl Membership {
    /// Requests the next objects. The window grows with the number of objects already read.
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
                // Treat a corrupt bundle as missing, since the chain has the same entries.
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
