//! Runs expired timers and periodic tasks.

use super::timers::Timer;
use super::{Broker, Listener, Notice};

impl<L: Listener> Broker<L> {
    /// Runs all expired timers and ticks the state machines.
    pub(crate) fn tick(&mut self) {
        while let Some(timer) = self.timers.pop(self.now.at) {
            match timer {
                Timer::Deadline(request) => L::notify(self, Notice::Deadline { request }),
                Timer::VerifyAgain(request) => L::notify(self, Notice::VerifyAgain { request }),
                Timer::CreateLogs => self.create_missing_logs(),
                Timer::Import(partition) => self.import_again(partition),
                Timer::Boot => self.write_boot_record(),
                Timer::ExpireProducers => self.expire_producers(),
                Timer::ExpireOffsets => self.expire_offsets(),
                Timer::Clean => self.clean_next(),
                Timer::Retention(after) => self.retain(after),
            }
        }
        self.txn.tick(self.now);
        self.group.tick(self.now);
        self.store.tick(self.now);
    }

    /// Schedules the periodic tasks that expire idle producers, offsets and old segments.
    pub(super) fn start_expiry(&mut self) {
        self.plan_producer_expiry();
        self.plan_offset_expiry();
        let delay_ms = u64::try_from(self.config.log_initial_task_delay_ms).unwrap_or(0);
        self.timers.set(self.now.at.after_ms(delay_ms), Timer::Retention(None));
    }

    fn plan_producer_expiry(&mut self) {
        let interval = self.config.producer_id_expiration_check_interval_ms;
        let interval = u64::try_from(interval).unwrap_or(1);
        self.timers.set(self.now.at.after_ms(interval), Timer::ExpireProducers);
    }

    fn plan_offset_expiry(&mut self) {
        let interval = self.config.offsets_retention_check_interval_ms;
        let interval = u64::try_from(interval).unwrap_or(1);
        self.timers.set(self.now.at.after_ms(interval), Timer::ExpireOffsets);
    }

    fn expire_offsets(&mut self) {
        self.group.expire_offsets(self.now);
        self.plan_offset_expiry();
    }

    fn expire_producers(&mut self) {
        let now_ms = self.now.wall_ms;
        for partition in self.partitions.values_mut() {
            partition.expire_producers(now_ms);
        }
        self.plan_producer_expiry();
    }
}
