//! Retention by time and size (`retention.ms`, `retention.bytes`). Deletes the oldest segments and
//! advances the log start offset, as DeleteRecords would (Kafka's `deleteOldSegments`).

use crate::audit::Origin;
use crate::audit::audit;
use crate::types::Offset;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound;

use super::{Broker, BrokerTimer, BrokerTimerQueue, OnPersisted};
use crate::config::BrokerConfig;
use crate::mark;
use crate::metadata::retention_pause::RetentionPause;
use crate::partition::Partition;
use crate::time::Now;
use crate::types::{PartitionId, SHARE_GROUP_STATE_TOPIC};

/// The number of logs checked per tick. The next tick continues with the rest.
const LOGS_PER_TICK: usize = 500;
/// The delay between ticks of one retention pass, in ms.
const PAUSE_MS: u64 = 10;
const FIRST_START_PAUSE_MS: i64 = 24 * 3_600_000;

impl<A> Broker<A> {
    /// Enforces retention on the next logs that sort after `after`.
    pub(super) fn enforce_retention(&mut self, after: Option<PartitionId>) {
        let begin = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut last = None;
        let mut due = Vec::new();
        let mut checked = 0;
        let logs_max = LOGS_PER_TICK.min(self.config.limits.step_items.get());
        for (id, partition) in self.partitions.range((begin, Bound::Unbounded)).take(logs_max) {
            last = Some(*id);
            checked += 1;
            // Only a snapshot makes the older records of these logs obsolete.
            let has_snapshots = *id == PartitionId::METADATA
                || partition.topic().topic.as_str() == SHARE_GROUP_STATE_TOPIC;
            if partition.config().deleted && !has_snapshots {
                due.push(*id);
            }
        }
        self.enforce_log_retention(due);
        if checked == logs_max {
            self.timers.set(self.now.at.after_ms(PAUSE_MS), BrokerTimer::Retention(last));
        } else {
            self.update_retention_pause();
            self.snapshot.erase_obsolete_secrets(self.now, self.mode, &mut self.timers);
            self.store.erase_journal_if_due(self.now.at);
            self.timers.schedule_retention(self.now, &self.config);
            // An earlier proposal may have been rejected.
            self.record_retention_defaults();
        }
    }

    /// Enforces retention on logs that are also compacted. As in Kafka, this runs on the cleaner's
    /// schedule.
    pub(super) fn enforce_compacted_retention(&mut self) {
        let both = self.partitions.compacted().filter(|partition| partition.config().deleted);
        let both: Vec<PartitionId> = both.map(Partition::id).collect();
        self.enforce_log_retention(both);
    }

    fn retained_from(&mut self, id: PartitionId) -> Option<Offset> {
        let partition = self.partitions.get(&id)?;
        let config = partition.config();
        let ms = config.retention_ms;
        let bytes = config.retention_bytes;
        let end = partition.high_watermark();
        self.store.retained_from(id, self.now.wall_ms, ms, bytes, end)
    }

    fn enforce_log_retention(&mut self, logs: Vec<PartitionId>) {
        let starts: Vec<_> =
            logs.into_iter().filter_map(|id| Some((id, self.retained_from(id)?))).collect();
        if self.is_retention_paused() {
            return self.for_each_deletion(&starts, |topic, offsets| {
tracing::warn!(topic, offsets, "retention will delete these records when verdict.retention.pause.ms has passed; raise the retention to keep them");
});
        }
        self.log_deleted_records(&starts, &Origin::Retention);
        for (id, offset) in starts {
            mark!(RetentionMovedLogStart);
            self.move_log_start(id, offset);
            self.turns.when_persisted(OnPersisted::LogStart { partition: id, offset });
            self.split_large_turn();
        }
    }

    pub(super) fn report_inherited_retention(&self) {
        let properties = self.meta.inherited_retention_in_effect();
        if !properties.is_empty() {
            tracing::info!(%properties, "using retention and cleanup defaults inherited from the source of the data; set a property to replace its value");
        }
    }

    /// Stores the retention and cleanup properties of the live broker with the lowest id in the cluster's
    /// metadata. A standalone broker writes them with its boot record.
    pub(super) fn record_retention_defaults(&mut self) {
        if !self.mode.is_in_bucket() || !self.meta.is_first_node() {
            return;
        }
        let records = self.meta.plan_retention_defaults(&self.static_config);
        if !records.is_empty() {
            self.cluster.proposals.propose(records, Origin::Broker);
        }
    }

    /// Returns `verdict.retention.pause.ms`, which replaces the cluster's pause on this broker.
    fn configured_pause_ms(&self) -> Option<u32> {
        self.config.given_others.get("verdict.retention.pause.ms")?.trim().parse().ok()
    }

    pub(super) fn is_retention_paused(&mut self) -> bool {
        let Some(ms) = self.configured_pause_ms() else {
            return self.meta.retention_pause.applies_at(self.now.wall_ms);
        };
        self.now.at < *self.retention_paused_until.get_or_insert(self.now.at.after_ms(ms.into()))
    }

    /// Reports the cluster's pause of retention when the broker starts.
    pub(super) fn report_retention_pause(&mut self) {
        let left_ms = match self.meta.retention_pause {
            RetentionPause::None => 0,
            RetentionPause::Requested => FIRST_START_PAUSE_MS,
            RetentionPause::Until(end_ms) => end_ms.saturating_sub(self.now.wall_ms),
        };
        if left_ms > 0 && self.configured_pause_ms().is_none() {
            tracing::warn!(
                "the data was migrated or restored, so retention is paused for {} more minutes; verdict.retention.pause.ms=0 ends that",
                left_ms / 60_000
            );
        }
        self.update_retention_pause();
    }

    /// Starts or ends the cluster's pause. Each pass repeats this, because another broker's change may win.
    fn update_retention_pause(&mut self) {
        let stored = self.meta.retention_pause;
        let next = if self.configured_pause_ms() == Some(0) {
            RetentionPause::None
        } else if stored == RetentionPause::Requested {
            RetentionPause::Until(self.now.wall_ms.saturating_add(FIRST_START_PAUSE_MS))
        } else {
            stored
        };
        if next != stored {
            // Only a standalone broker can reject the append, and it stores no pause.
            let _ = self.append_metadata(Vec::from([next.record()]), Origin::Broker);
        }
    }

    /// Logs new log start offsets before they are written, so that no crash leaves a deletion without its event.
    pub(crate) fn log_deleted_records(&self, starts: &[(PartitionId, Offset)], origin: &Origin) {
        self.for_each_deletion(
            starts,
            |topic, offsets| audit!(origin, "records_deleted", %topic, offsets, "deleting records"),
        );
    }

    /// Calls `each` with a topic and the offsets below its new starts, such as `0:10-49,1:0-7`.
    fn for_each_deletion(&self, starts: &[(PartitionId, Offset)], each: impl Fn(&str, &str)) {
        for of_topic in starts.chunk_by(|one, other| one.0.topic_id == other.0.topic_id) {
            let range = |(id, start): &(PartitionId, Offset)| {
                let former = self.partitions.get(id)?.log_start();
                (former < *start).then(|| alloc::format!("{}:{former}-{}", id.partition, start - 1))
            };
            let ranges: Vec<String> = of_topic.iter().filter_map(range).collect();
            if !ranges.is_empty()
                && let Some(topic) = self.meta.topic_by_id(of_topic[0].0.topic_id)
            {
                each(topic.name.as_str(), &ranges.join(","));
            }
        }
    }
}

impl BrokerTimerQueue {
    /// Schedules the next pass over all logs after `log.retention.check.interval.ms`.
    fn schedule_retention(&mut self, now: Now, config: &BrokerConfig) {
        let interval = u64::try_from(config.log_retention_check_interval_ms).unwrap_or(1);
        self.set(now.at.after_ms(interval), BrokerTimer::Retention(None));
    }
}
