//! Prepares a broker to leave the cluster. It keeps serving while it does two things in parallel:
//!
//! * It verifies or replaces the objects that the next leaders will read, because its memory is the only
//!   other copy.
//! * It moves the groups that commit offsets in transactions, and stays until their busy producers have
//!   received `NOT_COORDINATOR`. librdkafka hangs if a coordinator in its cache disappears from Metadata
//!   responses (confluentinc/librdkafka#5511). Other brokers learn of the shutdown only from a ping, so
//!   a group can still arrive afterwards, and must move on.

use verdict_collections::ChunkMap;

use super::{Membership, OpenPartitionMap};
use crate::cluster::Leadership;
use crate::partition::Partition;
use crate::time::Timestamp;
use crate::types::CONSUMER_OFFSETS_TOPIC;

/// A producer that has committed offsets within this time is likely to do so again soon.
const BUSY_PRODUCER_MS: i64 = 15_000;
/// The longest time for which a broker that is shutting down redirects such producers after a move.
const REDIRECT_MS_MAX: u64 = 3_000;
/// The longest time for which a broker that is shutting down verifies objects and moves groups.
const PREPARATION_MS_MAX: u64 = 5_000;
/// The interval at which a broker that is shutting down looks for busy groups.
const GROUP_CHECK_INTERVAL_MS: u64 = 100;

/// The times that a broker waits for before it leaves.
#[derive(Clone, Copy, Debug)]
pub(super) struct Shutdown {
    /// Set while the broker redirects producers.
    redirects_until: Option<Timestamp>,
    /// `None` once no more groups are moved.
    group_check_at: Option<Timestamp>,
    prepares_until: Timestamp,
}

impl Shutdown {
    pub(super) fn next_timeout(self) -> Timestamp {
        let end = self.redirects_until.unwrap_or(self.prepares_until);
        self.group_check_at.map_or(end, |at| at.min(end))
    }
}

impl Membership {
    pub(crate) fn begin_shutdown(&mut self) {
        self.wake();
        let Some(journal) = self.view.journal.as_ref().filter(|_| !self.view.phase.is_leaving())
        else {
            return self.leave();
        };
        self.led.begin_final_verification(journal, &mut self.out);
        self.shutdown = Some(Shutdown {
            redirects_until: None,
            group_check_at: Some(self.now.at),
            prepares_until: self.now.at.after_ms(PREPARATION_MS_MAX),
        });
    }

    /// Returns whether the broker had any groups to move.
    fn move_busy_groups(&mut self, open: &OpenPartitionMap) -> bool {
        let since_ms = self.now.wall_ms.saturating_sub(BUSY_PRODUCER_MS);
        let cached = open.values().filter(|log| {
            log.topic().topic.as_str() == CONSUMER_OFFSETS_TOPIC
                && self.view.leads(Leadership::new(log.id(), log.leader_epoch()))
                && log.producers().any(|it| it.last_timestamp_ms > since_ms)
        });
        let recipients = self.reachability.recipients();
        let others = recipients.iter().copied().filter(|node| self.view.state.can_lead(*node));
        let moves: ChunkMap<_, _> = cached.map(Partition::id).zip(others.cycle()).collect();
        if moves.is_empty() {
            return false;
        }
        self.view.hand_over(moves);
        true
    }

    /// Begins to leave once the broker is prepared, or its time is up.
    pub(super) fn advance_shutdown(&mut self, now: Timestamp, open: &OpenPartitionMap) {
        let Some(mut shutdown) = self.shutdown else { return };
        if self.view.journal.is_none() {
            return self.leave();
        }
        if shutdown.group_check_at.is_some() && shutdown.next_timeout() <= now {
            // Producers can only be redirected once the move is written, which a slow bucket delays.
            let is_moving =
                shutdown.redirects_until.is_some() && self.view.handover.is_in_progress();
            if self.move_busy_groups(open) || is_moving {
                let redirect_ms = REDIRECT_MS_MAX.min(self.view.config.lease_ms);
                shutdown.redirects_until = Some(now.after_ms(redirect_ms));
            }
            let next = now.after_ms(GROUP_CHECK_INTERVAL_MS);
            shutdown.group_check_at = (next < shutdown.prepares_until).then_some(next);
        }
        shutdown.redirects_until.take_if(|until| *until <= now);
        self.shutdown = Some(shutdown);
        if shutdown.redirects_until.is_some() {
            return;
        }
        if self.led.is_verified() {
            return self.leave();
        }
        if now < shutdown.prepares_until {
            return;
        }
        tracing::warn!(
            timeout_ms = PREPARATION_MS_MAX,
            "verification did not finish before the shutdown; run `verdict check`"
        );
        for damage in self.led.unhealed() {
            tracing::error!(
                object = damage.file,
                problem = damage.problem,
                "failed to replace a damaged object before the shutdown; its partitions may go offline"
            );
        }
        self.leave();
    }
}
