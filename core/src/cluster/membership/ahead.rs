//! Reading the metadata from their beginning: many objects at a time, as a start waits for it.

use alloc::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Membership;
use super::ops::Purpose;
use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::keys;
use crate::cluster::metadata::writer::Object;
use crate::time::Timestamp;

/// Objects that are read at once.
const FLYING_MAX: usize = 32;

/// Objects that came, or will, before their turn.
#[derive(Clone, Debug, Default)]
pub(super) struct Ahead {
    flying: BTreeSet<u64>,
    read: BTreeMap<u64, Bytes>,
    /// The first number that was missing: from there on they are read one by one.
    end: Option<u64>,
}

impl Ahead {
    /// Whether the rest is read one by one.
    pub(super) fn is_over(&self, next: u64) -> bool {
        self.flying.is_empty() && self.end.is_some_and(|end| end <= next)
    }
}

impl Membership {
    /// Asks for what comes next.
    pub(super) fn read_ahead(&mut self) {
        let (next, end) = (self.state.next(), self.ahead.end.unwrap_or(u64::MAX));
        for number in (next..end).take(FLYING_MAX) {
            let is_new = !self.ahead.read.contains_key(&number);
            if is_new && self.ahead.flying.len() < FLYING_MAX && self.ahead.flying.insert(number) {
                self.emit(Purpose::Ahead(number), BucketOp::Get { key: keys::metadata(number) });
            }
        }
    }

    pub(super) fn was_read(&mut self, now: Timestamp, number: u64, result: BucketResult) {
        self.ahead.flying.remove(&number);
        match result {
            Ok(BucketOutcome::Bytes(bytes)) => {
                self.ahead.read.insert(number, bytes);
            }
            // What was silent is read one by one, which has its pauses.
            _ => self.ahead.end = Some(self.ahead.end.map_or(number, |end| end.min(number))),
        }
        while let Some(bytes) = self.ahead.read.remove(&self.state.next()) {
            self.take_object(now, Object::Others(bytes));
        }
    }
}
