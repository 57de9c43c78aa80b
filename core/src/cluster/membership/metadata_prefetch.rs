//! Reads the metadata chain at startup: first the bundles, then the objects after them. Reads are
//! concurrent because startup waits for them.

use alloc::collections::BTreeMap;

use bytes::Bytes;

use super::{Membership, RetriedOpKind};
use crate::cluster::metadata::bundle;
use crate::cluster::metadata::lookup::VerifiedObject;
use crate::cluster::metadata::writer::MetadataObject;
use crate::cluster::{BucketOp, BucketOutcome, MembershipEvent, keys};
use crate::damage::{Damage, Impact};
use crate::time::Timestamp;

/// The maximum number of objects that are read ahead.
const READ_AHEAD_MAX: u64 = 16;

/// The kind of object that is being prefetched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum PrefetchStage {
    #[default]
    Bundles,
    Objects,
    /// The end of the chain was reached. Later objects are read one at a time.
    Done,
}

/// The progress of reading the metadata at startup.
#[derive(Clone, Debug, Default)]
pub(super) struct MetadataPrefetch {
    pub(super) stage: PrefetchStage,
    /// The number of the object to apply next, and (next field) of the first one not yet requested.
    next: u64,
    requested: u64,
    /// Objects that arrived out of order; `None` for an object that does not exist.
    out_of_order: BTreeMap<u64, Option<Bytes>>,
}

impl Membership {
    /// Requests the next objects. The window grows with the number of objects already read.
    pub(super) fn prefetch_metadata(&mut self) {
        let prefetch = &mut self.prefetch;
        let name =
            if prefetch.stage == PrefetchStage::Bundles { keys::bundle } else { keys::metadata };
        while prefetch.requested <= prefetch.next + (4 * prefetch.next).min(READ_AHEAD_MAX) {
            self.retries.push(
                RetriedOpKind::Prefetch(prefetch.requested),
                BucketOp::Get { key: name(prefetch.requested) },
            );
            prefetch.requested += 1;
        }
    }

    pub(super) fn on_prefetched(&mut self, now: Timestamp, number: u64, outcome: BucketOutcome) {
        self.prefetch.out_of_order.insert(number, outcome.into_bytes());
        while let Some(bytes) = self.prefetch.out_of_order.remove(&self.prefetch.next) {
            self.prefetch.next += 1;
            match (self.prefetch.stage, bytes) {
                (PrefetchStage::Bundles, bytes) => self.apply_bundle(now, bytes),
                // A missing or corrupt object is left to the chain, which also reads its copy.
                (_, bytes) => match bytes.map(|it| VerifiedObject::new(it, self.state.next())) {
                    Some(Ok(object)) => {
                        self.apply_metadata_object(now, MetadataObject::Fetched(object, None));
                    }
                    _ => self.start_prefetch_stage(PrefetchStage::Done),
                },
            }
        }
    }

    /// Applies the next bundle. If it is missing or corrupt, the chain has the same entries.
    fn apply_bundle(&mut self, now: Timestamp, bytes: Option<Bytes>) {
        let number = self.state.next() / bundle::OBJECTS;
        match bytes.map(|bytes| bundle::decode(&bytes, number)) {
            Some(Ok(objects)) => {
                for (writer, entries) in objects {
                    self.apply_entries(now, writer, &entries, false);
                }
                return;
            }
            Some(Err(error)) => {
                let damage = Damage::new(keys::bundle(number), error.problem(), Impact::Recovered);
                self.notify_broker(MembershipEvent::Damage(damage));
            }
            None => {}
        }
        self.start_prefetch_stage(PrefetchStage::Objects);
    }

    fn start_prefetch_stage(&mut self, stage: PrefetchStage) {
        self.retries.cancel(|kind| matches!(kind, RetriedOpKind::Prefetch(_)));
        let next = self.state.next();
        self.prefetch =
            MetadataPrefetch { stage, next, requested: next, out_of_order: BTreeMap::new() };
    }
}
