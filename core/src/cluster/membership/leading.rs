//! Takes over the partitions that the metadata assigns to this incarnation and passes their logs to
//! the broker.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::{Errand, Membership};
use crate::cluster::logs::image::{Image, Led};
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::{Earlier, Lead, Leader, Told};
use crate::time::Timestamp;
use crate::types::PartitionId;

impl Membership {
    /// Schedules an immediate rebalance if this broker leads a partition whose preferred leader is
    /// another broker.
    pub(super) fn look_for_home(&mut self, now: Timestamp, id: PartitionId) {
        let own = self.config.member.id;
        let placed = self.state.partitions().get(&id).filter(|it| it.leader == Some(own));
        if placed.and_then(|it| self.state.home(it)).is_some_and(|home| home != own) {
            self.handover.balance_by(now);
        }
    }

    /// Starts taking over the partitions in `leaders` that are assigned to this incarnation.
    pub(super) fn place(&mut self, now: Timestamp, leaders: Vec<(PartitionId, Leader)>) {
        let mut wanted = BTreeMap::new();
        for (id, Leader { node, epoch }) in leaders {
            let is_own = node == self.config.member.id && self.state.is_current((id, epoch));
            self.handover.moved(now, id, is_own);
            if !is_own {
                continue;
            }
            self.look_for_home(now, id);
            let before = self.state.partitions()[&id].before.clone();
            if before.is_empty() {
                self.begin_to_lead((id, epoch), Image::default());
            } else {
                wanted.insert((id, epoch), before);
            }
        }
        if !wanted.is_empty() {
            tracing::info!(partitions = wanted.len(), "taking over partitions");
            self.upkeep.is_rootless = true;
            let number = self.next_number();
            self.takeovers.insert(number, Takeover::new(wanted));
        }
    }

    /// Advances the takeovers in progress.
    pub(super) fn take_over(&mut self, now: Timestamp) {
        let mut taken = Vec::new();
        self.takeovers.retain(|number, takeover| {
            while let Some((part, op)) = takeover.op(now) {
                self.errands.push(Errand::Takeover(*number, part), op);
            }
            taken.extend(takeover.take());
            !takeover.is_over()
        });
        for (of, image) in taken {
            // By then, any PUTs that the previous leader had in flight have completed.
            self.upkeep.unlisted.push_back((now.after_ms(2 * self.config.lease_ms), of));
            self.begin_to_lead(of, image);
        }
    }

    /// Starts leading a log whose image is complete.
    fn begin_to_lead(&mut self, (id, epoch): Led, image: Image) {
        let Image { log_start, front, tail, .. } = &image;
        let earlier = (front.end > 0).then(|| Earlier {
            segments: front.pieces.iter().map(|piece| piece.elsewhere(id)).collect(),
            end: front.end,
            holes_end: front.holes_end,
            known: front.known.clone(),
        });
        let lead = Lead { partition: id, epoch, log_start: *log_start, batches: tail.clone() };
        self.logs.insert((id, epoch), image);
        // Do not open a partition that is already being handed over.
        if self.leads((id, epoch)) {
            self.tell_node(Told::Lead(lead, earlier));
        }
    }
}
