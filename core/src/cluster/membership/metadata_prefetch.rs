//! Reads the metadata chain at startup: first the bundles, then the objects after them. Reads are
//! concurrent because startup waits for them.

use alloc::collections::BTreeMap;

use bytes::Bytes;

use super::{Membership, RetriedOpKind};
use crate::cluster::metadata::bundle;
use crate::cluster::metadata::writer::MetadataObject;
use crate::cluster::{BucketOp, BucketOutcome, keys};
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
                // Treat a corrupt bundle as missing, since the chain has the same entries.
                (PrefetchStage::Bundles, bytes) => {
                    match bytes.and_then(|it| bundle::decode(&it).ok()) {
                        Some(objects) => {
                            for (writer, entries) in objects {
                                self.apply_entries(now, writer, &entries, false);
                            }
                        }
                        None => self.start_prefetch_stage(PrefetchStage::Objects),
                    }
                }
                (_, Some(bytes)) => self.apply_metadata_object(now, MetadataObject::Fetched(bytes)),
                (_, None) => self.start_prefetch_stage(PrefetchStage::Done),
            }
        }
    }

    fn start_prefetch_stage(&mut self, stage: PrefetchStage) {
        self.retries.cancel(|kind| matches!(kind, RetriedOpKind::Prefetch(_)));
        let next = self.state.next();
        self.prefetch =
            MetadataPrefetch { stage, next, requested: next, out_of_order: BTreeMap::new() };
    }
}
