//! An in-memory bucket that performs operations synchronously.

use alloc::collections::BTreeMap;
use alloc::string::String;

use bytes::Bytes;

use crate::cluster::{BucketOp, BucketOutcome};

/// An in-memory object store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InMemoryBucket {
    /// The objects by key.
    pub objects: BTreeMap<String, Bytes>,
}

impl InMemoryBucket {
    /// Performs an operation.
    pub fn perform(&mut self, op: BucketOp) -> BucketOutcome {
        let outcome = self.peek(&op);
        match op {
            BucketOp::Create { key, data } if outcome == BucketOutcome::Done => {
                self.objects.insert(key, data.concat().into());
            }
            BucketOp::Delete { key } => drop(self.objects.remove(&key)),
            _ => {}
        }
        outcome
    }

    /// Returns the outcome that an operation would have, without applying it.
    #[must_use]
    pub fn peek(&self, op: &BucketOp) -> BucketOutcome {
        match (self.objects.get(op.key()), op) {
            (Some(_), BucketOp::Create { .. }) => BucketOutcome::Exists,
            (_, BucketOp::Create { .. } | BucketOp::Delete { .. }) => BucketOutcome::Done,
            (None, BucketOp::Get { .. } | BucketOp::Read { .. }) => BucketOutcome::Absent,
            (Some(bytes), BucketOp::Get { .. }) => BucketOutcome::Bytes(bytes.clone()),
            (Some(bytes), &BucketOp::Read { position, length, .. }) => {
                let from = usize::try_from(position).unwrap_or(usize::MAX).min(bytes.len());
                BucketOutcome::Bytes(bytes.slice(from..(from + length as usize).min(bytes.len())))
            }
            (_, BucketOp::List { folder: prefix }) => {
                BucketOutcome::Keys(self.with_prefix(prefix).map(|(key, _)| key.clone()).collect())
            }
        }
    }

    /// Returns the objects whose keys start with the given prefix followed by `/`.
    pub fn with_prefix(&self, prefix: &str) -> impl Iterator<Item = (&String, &Bytes)> {
        let start = alloc::format!("{prefix}/");
        self.objects.range(start.clone()..).take_while(move |(key, _)| key.starts_with(&start))
    }
}
