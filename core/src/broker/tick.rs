//! Runs expired timers and periodic tasks.

use core::ops::Bound;

use super::mode::BrokerMode;
use super::timers::BrokerTimer;
use super::{Broker, BrokerEvent, BrokerTimerQueue};
use crate::config::BrokerConfig;
use crate::time::Now;
use crate::types::{PartitionId, ProducerId};

/// The delay before the first scrub, in ms. Reading a bucket costs money, so a clustered broker
/// that restarts often must not start over each time.
const FIRST_SCRUB_MS: u64 = 10_000;
const FIRST_BUCKET_SCRUB_MS: u64 = 3_600_000;
/// The scrubber gets its allowance this many times per second.
const SCRUB_TICKS_PER_SECOND: u64 = 4;
/// The number of producers whose expiry one tick checks. A partition costs as much as several.
const PRODUCERS_PER_TICK: usize = 2_000;
const PRODUCERS_PER_PARTITION: usize = 8;

impl<A> Broker<A> {
    /// Runs the next expired timer. Returns `false` if there is none.
    pub(crate) fn run_timer(&mut self) -> bool {
        let Some(timer) = self.timers.pop(self.now.at) else { return false };
        match timer {
            BrokerTimer::Deadline(request) => {
                self.events.push_back(BrokerEvent::Deadline { request });
            }
            BrokerTimer::VerifyAgain(request) => {
                self.events.push_back(BrokerEvent::VerifyAgain { request });
            }
            BrokerTimer::CreateLogs => self.create_missing_logs(),
            BrokerTimer::Import(partition) => {
                self.cluster.leader_loads.retry(partition, &self.turns);
            }
            BrokerTimer::Boot => self.write_boot_record(),
            BrokerTimer::CreateDeclaredTopics => self.create_declared_topics(),
            BrokerTimer::ExpireProducers(from) => self.expire_producers(from),
            BrokerTimer::ExpireOffsets => self.expire_offsets(),
            BrokerTimer::ExpireTokens => self.remove_expired_tokens(),
            BrokerTimer::Scrub => self.scrub(),
            BrokerTimer::Load(partition) => self.retry_load(partition),
            BrokerTimer::DeleteLog(partition) => self.delete_log_if_unused(partition),
            BrokerTimer::MetadataSnapshot => self.begin_metadata_snapshot(),
            BrokerTimer::PruneShareState(from) => self.prune_share_state(from),
            BrokerTimer::Clean => self.clean_next(),
            BrokerTimer::Retention(after) => self.enforce_retention(after),
        }
        true
    }

    /// Ticks the state machines.
    pub(crate) fn tick_components(&mut self) {
        self.txn.tick(self.now);
        self.group.tick(self.now);
        self.store.tick(self.now);
    }

    fn scrub(&mut self) {
        let bytes = self.config.verdict_scrub_bytes_per_second.div_ceil(SCRUB_TICKS_PER_SECOND);
        let delay_ms = match self.store.scrub(bytes) {
            true => 1_000 / SCRUB_TICKS_PER_SECOND,
            false => self.config.verdict_scrub_interval_ms,
        };
        self.timers.set(self.now.at.after_ms(delay_ms), BrokerTimer::Scrub);
    }

    fn expire_offsets(&mut self) {
        if !self.is_retention_paused() {
            self.group.begin_offset_expiry(self.now);
        }
        self.timers.schedule_offset_expiry(self.now, &self.config);
    }

    fn expire_producers(&mut self, mut next: Option<(PartitionId, ProducerId)>) {
        let now_ms = self.now.wall_ms;
        let mut left = PRODUCERS_PER_TICK.min(self.config.limits.step_items.get());
        let mut bound = next.map_or(Bound::Unbounded, |(id, _)| Bound::Included(id));
        while let Some((&id, partition)) = self.partitions.range((bound, Bound::Unbounded)).next() {
            let from = next.filter(|(of, _)| *of == id).map_or(ProducerId::MIN, |(_, from)| from);
            if left == 0 {
                let timer = BrokerTimer::ExpireProducers(Some((id, from)));
                return self.timers.set(self.now.at.after_ms(1), timer);
            }
            let count = left;
            left = left.saturating_sub(PRODUCERS_PER_PARTITION + partition.producer_count());
            let rest =
                self.partitions.update(id, |log| log.expire_some_producers(now_ms, from, count));
            next = rest.flatten().map(|from| (id, from));
            bound = if next.is_some() { Bound::Included(id) } else { Bound::Excluded(id) };
        }
        self.timers.schedule_producer_expiry(self.now, &self.config);
    }
}

impl BrokerTimerQueue {
    /// Schedules the periodic tasks that expire idle producers, offsets, tokens and old segments.
    pub(super) fn start_expiry(&mut self, now: Now, mode: BrokerMode, config: &BrokerConfig) {
        self.schedule_producer_expiry(now, config);
        self.start_token_expiry(now, mode, config);
        self.schedule_offset_expiry(now, config);
        let delay_ms = u64::try_from(config.log_initial_task_delay_ms).unwrap_or(0);
        self.set(now.at.after_ms(delay_ms), BrokerTimer::Retention(None));
    }

    /// Schedules the first pass of the scrubber.
    pub(super) fn start_scrubber(&mut self, now: Now, mode: BrokerMode, config: &BrokerConfig) {
        if config.verdict_scrub_bytes_per_second > 0 {
            let delay_ms = if mode.is_in_bucket() { FIRST_BUCKET_SCRUB_MS } else { FIRST_SCRUB_MS };
            let delay_ms = delay_ms.min(config.verdict_scrub_interval_ms);
            self.set(now.at.after_ms(delay_ms), BrokerTimer::Scrub);
        }
    }

    fn schedule_producer_expiry(&mut self, now: Now, config: &BrokerConfig) {
        let interval = config.producer_id_expiration_check_interval_ms;
        let interval = u64::try_from(interval).unwrap_or(1);
        self.set(now.at.after_ms(interval), BrokerTimer::ExpireProducers(None));
    }

    fn schedule_offset_expiry(&mut self, now: Now, config: &BrokerConfig) {
        let interval = config.offsets_retention_check_interval_ms;
        let interval = u64::try_from(interval).unwrap_or(1);
        self.set(now.at.after_ms(interval), BrokerTimer::ExpireOffsets);
    }
}
