//! Connects the share coordinator to `__share_group_state`.

use super::effects::coordinator_batch;
use super::{Broker, BrokerEvent, BrokerTimer, BrokerTimerQueue, OnPersisted};
use crate::config::BrokerConfig;
use crate::share::{ShareConfig, ShareEffect};
use crate::time::Now;
use crate::types::{PartitionId, SHARE_GROUP_STATE_TOPIC};

/// The number of share partitions after which pruning continues in the next tick.
const STATES_PER_TICK: usize = 1_000;

impl<A> Broker<A> {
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
                        self.turns.when_persisted(OnPersisted::ShareLog {
                            key: key.into(),
                            base_offset: appended.base_offset,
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
                self.events.push_back(BrokerEvent::ShareStateReply { to, result });
            }
        }
    }

    pub(super) fn share_state_loaded(&mut self, partition: i32) {
        self.share.loaded(partition);
        if !self.is_pruning {
            self.is_pruning = true;
            self.timers.schedule_pruning(self.now, &self.config);
        }
    }

    /// Deletes the records that newer snapshots have replaced.
    pub(super) fn prune_share_state(&mut self, from: i32) {
        let topic = self.meta.topic(SHARE_GROUP_STATE_TOPIC).map(|it| (it.id, it.partitions));
        let ids = topic.into_iter().flat_map(|(topic_id, count)| {
            (from..count).map(move |partition| PartitionId { topic_id, partition })
        });
        let mut visited = 0;
        for id in ids {
            if visited >= STATES_PER_TICK.min(self.config.limits.step_items.get()) {
                let timer = BrokerTimer::PruneShareState(id.partition);
                return self.timers.set(self.now.at.after_ms(1), timer);
            }
            visited += self.share.state_count_in(id.partition);
            let Some(log) = self.partitions.get(&id) else { continue };
            let needed =
                self.share.prune(self.now.wall_ms, id.partition, log.high_watermark(), |it| {
                    self.meta.has_partition(it)
                });
            if let Some(offset) = needed.filter(|needed| *needed > log.log_start()) {
                crate::mark!(ShareStatePruned);
                self.move_log_start(id, offset);
                self.turns.when_persisted(OnPersisted::LogStart { partition: id, offset });
            }
        }
        self.timers.schedule_pruning(self.now, &self.config);
    }
}

impl BrokerTimerQueue {
    fn schedule_pruning(&mut self, now: Now, config: &BrokerConfig) {
        let interval_ms = config.share_coordinator_state_topic_prune_interval_ms.unsigned_abs();
        self.set(now.at.after_ms(interval_ms.into()), BrokerTimer::PruneShareState(0));
    }
}
