//! Writes, loads and deletes [snapshots](crate::cluster::metadata::snapshot) of the metadata.

use alloc::vec;

use super::{Membership, RetriedOpKind};
use crate::cluster::metadata::brokers_and_leaders::{ClusterMetadata, MetadataDelta};
use crate::cluster::metadata::snapshot;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, MembershipEvent, keys};
use crate::mark;
use crate::time::Timestamp;

/// The number of snapshots that are kept. The older one is used if the newer one is damaged.
const SNAPSHOTS_KEPT: usize = 2;

impl Membership {
    /// Replaces the empty state of a starting broker with that of a snapshot.
    pub(super) fn load_snapshot(&mut self, now: Timestamp, state: ClusterMetadata) {
        mark!(BucketSnapshotLoaded);
        self.snapshot_number = state.next();
        self.view.state = state;
        self.out.notify_broker(MembershipEvent::MetadataSnapshot(self.view.state.records()));
        let assigned =
            self.view.state.partitions().iter().filter(|(_, it)| !it.assigned.is_empty());
        let deltas = assigned.map(|(id, it)| MetadataDelta::Assigned(*id, it.assigned.clone()));
        self.apply_deltas(now, deltas.collect(), false);
        self.members_changed(now);
    }

    /// Writes a snapshot if this broker's last object completes an interval. A broker that has just
    /// joined also writes one if it had to read more than an interval: the snapshot was damaged, or
    /// its writer crashed or was an earlier release.
    pub(super) fn write_snapshot_if_due(&mut self) {
        let next = self.view.state.next();
        let interval = snapshot::interval(&self.view.state, self.view.config.snapshot_interval);
        let has_joined = self.joined_as.is_some_and(|Incarnation(number)| number + 1 == next);
        if next.is_multiple_of(interval) || (has_joined && next - self.snapshot_number > interval) {
            mark!(BucketSnapshotWritten);
            self.snapshot_number = next;
            // Only the newest snapshot is retried, so that failures do not accumulate memory.
            self.out.retries.cancel(|kind| matches!(kind, RetriedOpKind::WriteSnapshot));
            let key = keys::snapshot(next);
            let data = vec![snapshot::encode(&self.view.state)];
            self.out.retries.push(RetriedOpKind::WriteSnapshot, BucketOp::Create { key, data });
        }
    }

    pub(super) fn delete_old_snapshots(&mut self, listing: BucketOutcome) {
        for number in snapshot::listed(listing).into_iter().rev().skip(SNAPSHOTS_KEPT) {
            let delete = BucketOp::Delete { key: keys::snapshot(number) };
            self.out.retries.push(RetriedOpKind::DeleteSnapshot, delete);
        }
    }
}
