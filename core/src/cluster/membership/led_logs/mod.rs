//! The logs that an incarnation leads, and the jobs that maintain their objects in the bucket.

mod checkpointing;
mod compaction;
mod healing;
mod repacking;

use verdict_collections::ChunkMap;

use self::checkpointing::BucketCheckpointer;
use self::compaction::RewriteScheduler;
use self::healing::Healer;
use self::repacking::RepackScheduler;
use crate::cluster::chain::changes;
use crate::cluster::logs::checkpoint_format::CheckpointEncoder;
use crate::cluster::logs::image::{BucketLogImage, BucketLogImages};
use crate::cluster::membership::outbox::Outbox;
use crate::cluster::membership::view::ClusterView;
use crate::cluster::{
    LeaderAssignment, Leadership, MembershipEvent, NodeId, RemotePrefix, SharedChange,
};
use crate::outstanding::OutstandingWork;
use crate::time::Timestamp;
use crate::types::PartitionId;

/// The images of the logs. Checkpoints, rewrites and repacks all change them, and so exclude each other
/// in places.
#[derive(Clone, Debug, Default)]
pub(super) struct LedLogs {
    logs: BucketLogImages,
    checkpointer: BucketCheckpointer,
    healer: Healer,
    rewriter: RewriteScheduler,
    repacker: RepackScheduler,
}

impl LedLogs {
    /// Applies a change that has been added to the journal. Returns its size there.
    pub(super) fn apply(&mut self, change: &SharedChange) -> u64 {
        if let Some(image) = self.logs.get_mut(&Leadership::new(change.partition, change.epoch)) {
            image.apply(&change.what);
        }
        let bytes = changes::size_of(change) as u64;
        self.checkpointer.grown_bytes += bytes;
        bytes
    }

    /// Returns the growth of the journal since the last checkpoint began.
    pub(super) const fn tail_bytes(&self) -> u64 {
        self.checkpointer.grown_bytes
    }

    pub(super) fn next_timeout(&self, view: &ClusterView) -> Option<Timestamp> {
        let is_leading = view.journal.is_some() && !view.phase.is_leaving();
        is_leading.then_some(self.checkpointer.check_at)
    }

    pub(super) const fn on_takeover_started(&mut self) {
        self.checkpointer.needs_other_journals = true;
    }

    pub(super) fn scan_for_orphans_at(&mut self, at: Timestamp, leadership: Leadership) {
        self.checkpointer.orphan_scans.push_back((at, leadership));
    }

    pub(super) const fn on_consumer_download(&mut self, now: Timestamp) {
        self.rewriter.throttle.on_consumer_download(now);
    }

    pub(super) fn count_outstanding(&self, view: &ClusterView, work: &mut OutstandingWork) {
        let not_led = self.logs.keys().filter(|leadership| !view.leads(**leadership));
        work.add("bucket logs that this broker no longer leads", not_led.count());
        self.checkpointer.count_outstanding(work);
        self.healer.count_outstanding(work);
        self.rewriter.count_outstanding(work);
        self.repacker.count_outstanding(work);
    }

    pub(super) fn check_invariants(&self, view: &ClusterView, out: &Outbox) {
        self.checkpointer.check_invariants(&out.retries);
        assert!(view.journal.is_some() || self.logs.is_empty(), "logs of an ended incarnation");
    }

    /// Encodes the logs that are being handed over, for each of their new leaders. Those that are not loaded are left out.
    pub(super) fn encode_handed_over(
        &self,
        to: &ChunkMap<PartitionId, NodeId>,
        view: &ClusterView,
    ) -> ChunkMap<NodeId, CheckpointEncoder> {
        let mut entries: ChunkMap<_, CheckpointEncoder> = ChunkMap::new();
        for (id, node) in to {
            let Some(placement) = view.state.partitions().get(id) else { continue };
            let leadership = Leadership::new(*id, placement.epoch);
            if let Some(image) = self.logs.get(&leadership) {
                let encoder = entries.entry(*node).or_default();
                encoder.put(leadership, image.log_start, &image.prefix, &image.tail);
            }
        }
        entries
    }

    /// Starts leading a log whose image is complete.
    pub(super) fn start_leading(
        &mut self,
        leadership: Leadership,
        mut image: BucketLogImage,
        view: &ClusterView,
        out: &mut Outbox,
    ) {
        let Leadership { partition: id, epoch } = leadership;
        let own = view.writer();
        // The next checkpoint writes the state again, because a broker verifies only what it has written.
        image.drop_log_state_ref();
        if epoch > 0 || image.end() > 0 {
            self.healer.on_log_inherited();
        }
        self.repacker.has_inherited |= image.shared_ranges().any(|(object, _)| object.owner != own);
        let BucketLogImage { log_start, prefix, tail, .. } = &image;
        let remote_prefix = (prefix.end > 0).then(|| RemotePrefix {
            segments: prefix.segments.iter().map(|segment| segment.remote_file(id)).collect(),
            end: prefix.end,
            holes_end: prefix.holes_end,
            log_state: prefix.log_state.clone(),
        });
        let lead =
            LeaderAssignment { partition: id, epoch, log_start: *log_start, batches: tail.clone() };
        self.checkpointer.inherited_bytes += image.tail_bytes();
        self.logs.insert(leadership, image);
        // Do not open a partition that is already being handed over.
        if view.leads(leadership) {
            out.notify_broker(MembershipEvent::BecomeLeader(lead, remote_prefix));
        }
    }
}
