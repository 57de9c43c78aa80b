//! Reads of objects that stand for segment files.
//!
//! A bucket that is silent is asked again: a consumer may wait, and must not be told that records are
//! damaged.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::Pause;
use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::time::Timestamp;

/// A read of a part of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Read {
    /// What whoever asks calls it.
    pub(crate) ticket: u64,
    pub(crate) key: String,
    pub(crate) position: u64,
    pub(crate) length: u32,
}

/// Reads that are to be begun, or begun again.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reads {
    waiting: Vec<Read>,
    again_at: Timestamp,
    pause: Pause,
}

impl Reads {
    pub(crate) fn begin(&mut self, read: Read) {
        self.waiting.push(read);
    }

    /// The next operation.
    pub(crate) fn op(&mut self, now: Timestamp) -> Option<(Read, BucketOp)> {
        if self.again_at > now {
            return None;
        }
        let read = self.waiting.pop()?;
        let Read { key, position, length, .. } = read.clone();
        Some((read, BucketOp::Read { key, position, length }))
    }

    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        (!self.waiting.is_empty()).then_some(self.again_at)
    }

    /// Takes the answer to one; what was read, if it has ended, and `None` of an object that is gone.
    pub(crate) fn answered(
        &mut self,
        now: Timestamp,
        read: Read,
        result: BucketResult,
    ) -> Option<(u64, Option<Bytes>)> {
        match result {
            Ok(BucketOutcome::Bytes(bytes)) => {
                self.pause = Pause::default();
                Some((read.ticket, Some(bytes)))
            }
            Ok(_) => Some((read.ticket, None)),
            Err(_) => {
                self.waiting.push(read);
                self.again_at = self.pause.next(now);
                None
            }
        }
    }
}
