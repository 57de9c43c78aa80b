//! Faults that outlast the usual work phase: a long outage, and a fault that never ends.

use super::World;
use super::broker::NO_RESTART;
use crate::choices::{Choices, Fault, FaultProfile, Label};
use crate::env::long_outage::LongOutage;
use crate::history::ClientId;

/// The time for which clients keep retrying in a long outage. It exceeds their delivery timeout.
const ACTIVE_US: u64 = 20_000_000;
/// The time for which clients and faults are active before and after the end of a long outage.
const RECOVERY_US: u64 = 1_500_000;
/// An upper bound on the events of idle brokers.
const IDLE_EVENTS_PER_MS: u64 = 3;

impl World {
    /// Returns whether a long outage extends the work phase. In the middle of the outage, the
    /// clients and the other faults are paused, so that only the brokers' retries are simulated.
    pub(super) fn follow_long_outage(&mut self) -> bool {
        let LongOutage::Drawn { from_us, until_us } = self.env.long_outage else { return false };
        let now_us = self.env.now_us;
        let resume_us = until_us - RECOVERY_US;
        if (from_us + ACTIVE_US..resume_us).contains(&now_us) {
            if self.paused_profile.is_none() {
                let profile = core::mem::replace(&mut self.env.profile, FaultProfile::no_faults());
                self.paused_profile = Some(profile);
                self.events_max += (resume_us - now_us) / 1_000 * IDLE_EVENTS_PER_MS;
            }
            for client in 0..self.clients.len() as ClientId {
                // Extending a pause would reorder the events that it has deferred.
                if self.env.paused.get(&client).is_none_or(|&until_us| until_us < now_us) {
                    self.env.pause(client, resume_us);
                }
            }
        } else if let Some(profile) = self.paused_profile.take() {
            self.env.profile = profile;
        }
        now_us < until_us + RECOVERY_US
    }

    /// May leave one broker of a cluster down, or cut off from the bucket or from the other
    /// brokers, for the rest of the run. The others must make progress without it.
    pub(super) fn draw_permanent_fault(&mut self, profile: &FaultProfile) {
        let env = &mut self.env;
        let count = self.brokers.len();
        if count < 2
            || !env.has_bucket()
            || !env.choices.chance(Label::Permanent, profile.rate(Fault::Permanent))
        {
            return;
        }
        let broker = env.choices.below(Label::PermanentKind, count as u32) as usize;
        let (fault, serves_clients) = match env.choices.below(Label::PermanentKind, 3) {
            0 => {
                self.brokers[broker].stays_down = true;
                self.brokers[broker].crash(env, NO_RESTART);
                ("is down", false)
            }
            1 => {
                env.with_bucket(|bucket, scheduler| bucket.cut_off(scheduler, broker, u64::MAX));
                ("cannot reach the bucket", false)
            }
            _ => {
                let others: Vec<usize> = (0..count).filter(|other| *other != broker).collect();
                env.with_cluster(|cluster, scheduler| {
                    cluster.peers.cut(scheduler, broker, &others, u64::MAX);
                });
                ("is partitioned from the other brokers", true)
            }
        };
        if let Some(cluster) = env.cluster.as_mut()
            && !serves_clients
        {
            cluster.failed_broker = Some(broker);
        }
        let text = format!("b{broker} {fault} for the rest of the run");
        if env.trace.wants_lines() {
            env.trace.line(env.now_us, "world", &text);
        }
        self.permanent_fault = Some(text);
        // Otherwise it could take the place of a broker that is down, at an address that is too.
        self.kill_replaced();
    }
}
