//! Connects the share coordinator to `__share_group_state`.

use super::effects::coordinator_batch;
use super::{Broker, BrokerEvent, BrokerTimer, EventSink, OnPersisted};
use crate::share::{ShareConfig, ShareEffect};
use crate::types::{PartitionId, SHARE_GROUP_STATE_TOPIC};

impl<L: EventSink> Broker<L> {
    pub(crate) fn share_config(&self, group: &str) -> ShareConfig {
        self.meta.share_config(&self.config, group)
    }

    pub(super) fn share_effect(&mut self, effect: ShareEffect) {
        match effect {
            ShareEffect::Append { partition, key, records } => {
                self.split_large_turn();
                let batch = coordinator_batch(self.now.wall_ms, records);
                match self.append_internal(SHARE_GROUP_STATE_TOPIC, partition, &batch, None) {
                    Ok((partition, appended)) => {
                        self.when_persisted(OnPersisted::ShareLog {
                            key: key.into(),
                            base_offset: appended.base_offset(),
                            partition,
                        });
                    }
                    Err(rejection) => self.share.appended(
                        self.now.wall_ms,
                        partition,
                        key,
                        Err((&rejection).into()),
                    ),
                }
            }
            ShareEffect::Reply { to, result } => {
                L::notify(self, BrokerEvent::ShareStateReply { to, result });
            }
        }
    }

    pub(super) fn share_state_loaded(&mut self, partition: i32) {
        self.share.loaded(partition);
        if !core::mem::replace(&mut self.is_pruning, true) {
            self.schedule_pruning();
        }
    }

    fn schedule_pruning(&mut self) {
        let interval_ms =
            self.config.share_coordinator_state_topic_prune_interval_ms.unsigned_abs();
        self.timers.set(self.now.at.after_ms(interval_ms.into()), BrokerTimer::PruneShareState);
    }

    /// Deletes the records that newer snapshots have replaced.
    pub(super) fn prune_share_state(&mut self) {
        self.schedule_pruning();
        let Some((topic_id, count)) =
            self.meta.topic(SHARE_GROUP_STATE_TOPIC).map(|it| (it.id, it.partitions))
        else {
            return;
        };
        for id in (0..count).map(|partition| PartitionId { topic_id, partition }) {
            let Some(log) = self.partitions.get(&id) else { continue };
            let needed =
                self.share.prune(self.now.wall_ms, id.partition, log.high_watermark(), |it| {
                    self.meta.has_partition(it)
                });
            if let Some(offset) = needed.filter(|needed| *needed > log.log_start()) {
                crate::mark!(ShareStatePruned);
                self.move_log_start(id, offset);
                self.when_persisted(OnPersisted::LogStart { partition: id, offset });
            }
        }
    }
}
