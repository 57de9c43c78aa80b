//! Reads the metadata at startup: first the newest valid snapshot, or else the bundles, and then the
//! later objects. Reads are concurrent because startup waits for them.

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::outbox::Outbox;
use super::view::ClusterView;
use super::{Membership, RetriedOpKind};
use crate::cluster::metadata::lookup::VerifiedObject;
use crate::cluster::metadata::writer::MetadataObject;
use crate::cluster::metadata::{bundle, snapshot};
use crate::cluster::{BucketOp, BucketOutcome, MembershipEvent, keys};
use crate::damage::{Damage, Impact};
use crate::time::Timestamp;

/// The maximum number of objects that are read ahead.
const READ_AHEAD_MAX: u64 = 16;

/// The kind of object that is being prefetched.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum PrefetchStage {
    #[default]
    NotStarted,
    Snapshot,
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
    out_of_order: ChunkMap<u64, Option<Bytes>>,
    /// The listed snapshots that have not been tried.
    snapshots: ChunkSet<u64>,
}

impl Membership {
    pub(super) fn on_prefetched(&mut self, now: Timestamp, number: u64, outcome: BucketOutcome) {
        if self.prefetch.stage == PrefetchStage::Snapshot {
            return self.on_snapshot_result(now, number, outcome);
        }
        self.prefetch.out_of_order.insert(number, outcome.into_bytes());
        while let Some(bytes) = self.prefetch.out_of_order.remove(&self.prefetch.next) {
            self.prefetch.next += 1;
            match (self.prefetch.stage, bytes) {
                (PrefetchStage::Bundles, bytes) => self.apply_bundle(now, bytes),
                // A missing or corrupt object is left to the chain, which also reads its copy.
                (_, bytes) => match bytes.map(|it| VerifiedObject::new(it, self.view.state.next()))
                {
                    Some(Ok(object)) => {
                        self.apply_metadata_object(now, MetadataObject::Fetched(object, None));
                    }
                    _ => self.prefetch.start_stage(PrefetchStage::Done, &self.view, &mut self.out),
                },
            }
        }
    }

    /// Handles the listing of the snapshots or the read of one, and tries the next older one.
    fn on_snapshot_result(&mut self, now: Timestamp, number: u64, outcome: BucketOutcome) {
        match outcome {
            BucketOutcome::Keys(_) => {
                self.prefetch.snapshots = snapshot::listed(outcome);
                // Even a damaged snapshot shows that the objects before it have existed.
                if let Some(newest) = self.prefetch.snapshots.last() {
                    self.out.metadata.expect_object(newest - 1);
                }
            }
            BucketOutcome::Bytes(bytes) => match snapshot::decode(&bytes, number) {
                Ok(state) => {
                    self.load_snapshot(now, state);
                    return self.prefetch.start_stage(
                        PrefetchStage::Objects,
                        &self.view,
                        &mut self.out,
                    );
                }
                Err(error) => {
                    let key = keys::snapshot(number);
                    let damage = Damage::new(key, error.problem(), Impact::Recovered);
                    self.out.notify_broker(MembershipEvent::Damage(damage));
                }
            },
            // Another broker has deleted the snapshot since the LIST.
            _ => {}
        }
        match self.prefetch.snapshots.pop_last() {
            Some(number) => {
                let get = BucketOp::Get { key: keys::snapshot(number) };
                self.out.retries.push(RetriedOpKind::Prefetch(number), get);
            }
            None => self.prefetch.start_stage(PrefetchStage::Bundles, &self.view, &mut self.out),
        }
    }

    /// Applies the next bundle. If it is missing or corrupt, the chain has the same entries.
    fn apply_bundle(&mut self, now: Timestamp, bytes: Option<Bytes>) {
        let number = self.view.state.next() / bundle::OBJECTS;
        match bytes.map(|bytes| bundle::decode(&bytes, number)) {
            Some(Ok(objects)) => {
                for (writer, entries) in objects {
                    self.apply_entries(now, writer, &entries, false);
                }
                return;
            }
            Some(Err(error)) => {
                let damage = Damage::new(keys::bundle(number), error.problem(), Impact::Recovered);
                self.out.notify_broker(MembershipEvent::Damage(damage));
            }
            None => {}
        }
        self.prefetch.start_stage(PrefetchStage::Objects, &self.view, &mut self.out);
    }
}

impl MetadataPrefetch {
    /// Requests the next objects. The window grows with the number of objects already read.
    pub(super) fn advance(&mut self, out: &mut Outbox) {
        let name = match self.stage {
            PrefetchStage::NotStarted => {
                self.stage = PrefetchStage::Snapshot;
                return out.retries.push(RetriedOpKind::Prefetch(0), snapshot::list());
            }
            PrefetchStage::Snapshot | PrefetchStage::Done => return,
            PrefetchStage::Bundles => keys::bundle,
            PrefetchStage::Objects => keys::metadata,
        };
        while self.requested <= self.next + (4 * self.next).min(READ_AHEAD_MAX) {
            out.retries.push(
                RetriedOpKind::Prefetch(self.requested),
                BucketOp::Get { key: name(self.requested) },
            );
            self.requested += 1;
        }
    }

    fn start_stage(&mut self, stage: PrefetchStage, view: &ClusterView, out: &mut Outbox) {
        out.retries.cancel(|kind| matches!(kind, RetriedOpKind::Prefetch(_)));
        let next = view.state.next();
        *self = MetadataPrefetch { stage, next, requested: next, ..MetadataPrefetch::default() };
    }
}
