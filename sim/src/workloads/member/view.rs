//! The state of a group member for display.

use serde::Serialize;

use super::{JoinStage, Member};
use crate::env::Env;
use crate::history::{PartitionNumber, TxnNumber};

/// The state of a member, as the member itself knows it.
#[derive(Debug, Serialize)]
pub(crate) struct MemberView {
    group: String,
    is_paused: bool,
    /// The generation or the member epoch, while it believes that it is in the group.
    generation: Option<i32>,
    /// Whether it has exited for good, or (next field) waits to start.
    is_stopped: bool,
    is_waiting: bool,
    pub(super) is_service: bool,
    /// Whether it assigns its partitions itself.
    pub(super) is_manual: bool,
    pub(super) can_fail: bool,
    pub(super) positions: Vec<PositionView>,
    pub(super) transaction: Option<TxnNumber>,
    /// Its transactional IDs, each with its epoch.
    pub(super) producers: Vec<(String, i16)>,
}

/// An assigned partition, and the offset of the next record to read if that is known.
#[derive(Debug, Serialize)]
pub(super) struct PositionView {
    pub(super) partition: PartitionNumber,
    pub(super) offset: Option<i64>,
}

impl Member {
    pub(crate) fn has_member_id(&self, group: u16, member_id: &str) -> bool {
        self.plan.group == group && self.membership.member == member_id
    }

    pub(crate) fn view(&self, env: &Env) -> MemberView {
        let now_us = env.now_us;
        let position = |&partition| PositionView {
            partition,
            offset: self.positions.get(&partition).copied(),
        };
        let mut view = MemberView {
            group: env.observations.names.group(self.plan.group),
            is_paused: env.paused.get(&self.client).is_some_and(|until_us| *until_us > now_us),
            generation: (self.stage == JoinStage::Member).then_some(self.membership.generation),
            is_stopped: self.done,
            is_waiting: now_us < self.asleep_until_us
                || self.plan.script.as_ref().is_some_and(|script| script.is_waiting(now_us)),
            is_service: false,
            is_manual: false,
            can_fail: false,
            positions: self.parts.keys().map(position).collect(),
            transaction: self.transform_txn.as_ref().map(|transform| transform.txn),
            producers: self
                .writer
                .identity
                .map(|identity| (self.plan.id.0.clone(), identity.epoch))
                .into_iter()
                .collect(),
        };
        if let Some(service) = &self.service {
            service.add_to_view(&mut view);
        }
        view
    }
}
