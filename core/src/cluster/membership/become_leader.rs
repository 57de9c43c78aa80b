//! Takes over the partitions that the metadata assigns to this incarnation and passes their logs to
//! the broker.

use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::{Membership, RetriedOpKind};
use crate::cluster::logs::image::BucketLogImage;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::{Leadership, PartitionLeader};
use crate::time::Timestamp;
use crate::types::PartitionId;

impl Membership {
    /// Starts taking over the partitions in `leaders` that are assigned to this incarnation.
    pub(super) fn start_takeovers(
        &mut self,
        now: Timestamp,
        leaders: Vec<(PartitionId, PartitionLeader)>,
    ) {
        let mut wanted = ChunkMap::new();
        for (id, PartitionLeader { node, epoch }) in leaders {
            let is_own = node == self.view.config.member.id
                && self.view.state.is_current(Leadership::new(id, epoch));
            self.view.handover.moved(now, id, is_own);
            if !is_own {
                continue;
            }
            self.view.check_preferred_leader(now, id);
            let spans = self.view.state.partitions()[&id].previous_spans.clone();
            if spans.is_empty() {
                self.led.start_leading(
                    Leadership::new(id, epoch),
                    BucketLogImage::default(),
                    &self.view,
                    &mut self.out,
                );
            } else {
                wanted.insert(Leadership::new(id, epoch), spans);
            }
        }
        if !wanted.is_empty() {
            tracing::info!(partitions = wanted.len(), "taking over partitions");
            self.led.on_takeover_started();
            let number = self.out.next_number();
            self.takeovers.insert(number, Takeover::new(wanted));
        }
    }

    /// Advances the takeovers in progress.
    pub(super) fn advance_takeovers(&mut self, now: Timestamp) {
        let mut taken = Vec::new();
        for (number, takeover) in &mut self.takeovers {
            while let Some((kind, op)) = takeover.poll_op(now) {
                self.out.retries.push(RetriedOpKind::Takeover(*number, kind), op);
            }
            taken.extend(takeover.take_complete());
        }
        self.damage_reports.update(now, &mut self.takeovers, &self.view, &mut self.out);
        self.takeovers.retain(|_, takeover| !takeover.is_done());
        for (leadership, image) in taken {
            // By then, any PUTs that the previous leader had in flight have completed.
            let at = now.after_ms(2 * self.view.cleanup_delay_ms());
            self.led.scan_for_orphans_at(at, leadership);
            self.led.start_leading(leadership, image, &self.view, &mut self.out);
        }
    }
}
