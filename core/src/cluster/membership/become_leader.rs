//! Takes over the partitions that the metadata assigns to this incarnation and passes their logs to
//! the broker.

use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::{Membership, RetriedOpKind};
use crate::cluster::logs::image::BucketLogImage;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::{
    LeaderAssignment, Leadership, MembershipEvent, PartitionLeader, RemotePrefix,
};
use crate::time::Timestamp;
use crate::types::PartitionId;

impl Membership {
    /// Schedules an immediate rebalance if this broker leads a partition whose preferred leader is
    /// another broker.
    pub(super) fn check_preferred_leader(&mut self, now: Timestamp, id: PartitionId) {
        let own = self.config.member.id;
        let placement = self.state.partitions().get(&id).filter(|it| it.leader == Some(own));
        if placement
            .and_then(|it| self.state.preferred_leader(it))
            .is_some_and(|preferred| preferred != own)
        {
            self.handover.balance_by(now);
        }
    }

    /// Starts taking over the partitions in `leaders` that are assigned to this incarnation.
    pub(super) fn start_takeovers(
        &mut self,
        now: Timestamp,
        leaders: Vec<(PartitionId, PartitionLeader)>,
    ) {
        let mut wanted = ChunkMap::new();
        for (id, PartitionLeader { node, epoch }) in leaders {
            let is_own =
                node == self.config.member.id && self.state.is_current(Leadership::new(id, epoch));
            self.handover.moved(now, id, is_own);
            if !is_own {
                continue;
            }
            self.check_preferred_leader(now, id);
            let spans = self.state.partitions()[&id].previous_spans.clone();
            if spans.is_empty() {
                self.start_leading(Leadership::new(id, epoch), BucketLogImage::default());
            } else {
                wanted.insert(Leadership::new(id, epoch), spans);
            }
        }
        if !wanted.is_empty() {
            tracing::info!(partitions = wanted.len(), "taking over partitions");
            self.checkpointer.needs_other_journals = true;
            let number = self.next_number();
            self.takeovers.insert(number, Takeover::new(wanted));
        }
    }

    /// Advances the takeovers in progress.
    pub(super) fn advance_takeovers(&mut self, now: Timestamp) {
        let mut taken = Vec::new();
        for (number, takeover) in &mut self.takeovers {
            while let Some((kind, op)) = takeover.poll_op(now) {
                self.retries.push(RetriedOpKind::Takeover(*number, kind), op);
            }
            taken.extend(takeover.take_complete());
        }
        self.report_damage(now);
        self.takeovers.retain(|_, takeover| !takeover.is_done());
        for (leadership, image) in taken {
            // By then, any PUTs that the previous leader had in flight have completed.
            let at = now.after_ms(2 * self.cleanup_delay_ms());
            self.checkpointer.orphan_scans.push_back((at, leadership));
            self.start_leading(leadership, image);
        }
    }

    /// Starts leading a log whose image is complete.
    fn start_leading(&mut self, leadership: Leadership, mut image: BucketLogImage) {
        let (Leadership { partition: id, epoch }, own) = (leadership, self.writer());
        image.drop_shared_log_state(|object| object.owner != own);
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
        self.logs.insert(leadership, image);
        // Do not open a partition that is already being handed over.
        if self.leads(leadership) {
            self.notify_broker(MembershipEvent::BecomeLeader(lead, remote_prefix));
        }
    }
}
