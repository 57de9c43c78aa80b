//! The part of a broker's [`Health`] that depends on its cluster.

use super::Membership;
use crate::health::{Health, HealthProblem};
use crate::time::Timestamp;

/// Work counts as stalled after this many leases.
const STALLED_LEASES: u64 = 4;

/// Measures how long one piece of work has been pending.
#[derive(Clone, Copy, Debug, Default)]
struct PendingWork {
    /// The number that identifies the work, and the time at which it was first seen.
    current: Option<(u64, Timestamp)>,
}

impl PendingWork {
    fn observe(&mut self, now: Timestamp, number: Option<u64>) {
        if self.current.map(|(known, _)| known) != number {
            self.current = number.map(|number| (number, now));
        }
    }

    fn age_ms(self, now: Timestamp) -> u64 {
        self.current.map_or(0, |(_, since)| now.ms_since(since))
    }
}

/// The work that can stall while the journal is still being written.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stalls {
    metadata: PendingWork,
    takeover: PendingWork,
    /// The checkpoint for which queued takeovers wait.
    flush: PendingWork,
}

impl Membership {
    pub(super) fn observe_stalls(&mut self, now: Timestamp) {
        let is_writing = !self.out.metadata.is_idle();
        self.stalls.metadata.observe(now, is_writing.then(|| self.view.state.next()));
        // A blocked takeover is reported as damage.
        let oldest = self.takeovers.iter().find(|(_, takeover)| !takeover.is_blocked());
        self.stalls.takeover.observe(now, oldest.map(|(number, _)| *number));
        let awaits_flush =
            !self.takeover_queue.is_empty() && self.led.must_flush_inherited(&self.view);
        self.stalls.flush.observe(now, awaits_flush.then_some(0));
    }

    /// Returns whether a heartbeat is overdue. Other brokers learn this before their own leases can
    /// expire in the same outage.
    pub(super) fn lacks_bucket(&self, now: Timestamp) -> bool {
        let overdue_ms = self.view.config.lease_ms / 2;
        self.view.journal.as_ref().is_none_or(|it| now.ms_since(it.last_commit_at()) > overdue_ms)
    }

    /// Returns the number of damaged objects that the broker is replacing from memory.
    pub(crate) fn unhealed_objects(&self) -> usize {
        self.led.unhealed().count()
    }

    /// Returns the number of damaged objects that the broker has replaced since it started.
    pub(crate) const fn healed_objects(&self) -> u64 {
        self.out.healed_objects
    }

    /// Adds the problems with the bucket and the other brokers, and their effect on readiness.
    pub(crate) fn report_health(&self, health: &mut Health) {
        let now = self.now.at;
        let view = &self.view;
        let has_failing_peer = self.reachability.has_failing_peer(now, view);
        if view.journal.is_none() {
            let wants_to_join = !view.phase.is_leaving();
            health.set(HealthProblem::NotJoined, wants_to_join);
            // A sealed broker keeps pinging the others, and may be unable to join for a long time.
            health.set(HealthProblem::PeerUnreachable, wants_to_join && has_failing_peer);
            health.is_ready = false;
            return;
        }
        let is_cut_off = self.is_cut_off(now);
        // A drained broker stays ready, because a rolling update would wait for it forever.
        let is_isolated = !view.state.can_lead(view.config.member.id) && !self.isolation.is_drained;
        let is_stalled =
            |work: PendingWork| work.age_ms(now) > STALLED_LEASES * view.leases.longest_ms;
        health.set(HealthProblem::CorruptData, self.unhealed_objects() > 0);
        health.set(HealthProblem::BucketUnreachable, is_cut_off);
        health.set(HealthProblem::MetadataStalled, is_stalled(self.stalls.metadata));
        health.set(
            HealthProblem::TakeoverStalled,
            is_stalled(self.stalls.takeover) || is_stalled(self.stalls.flush),
        );
        health
            .set(HealthProblem::Unreachable, self.isolation.reports.is_unreachable(view.writer()));
        health.set(HealthProblem::PeerUnreachable, has_failing_peer);
        health.set(HealthProblem::Isolated, is_isolated);
        health.is_drained = self.isolation.is_cordoned;
        // Waiting for this keeps a rolling update from moving all partitions to unreachable brokers.
        // The brokers of a new cluster have none, and need not wait for their names to resolve.
        let may_lead = !is_isolated && self.reachability.has_been_reached(now, view);
        health.is_ready &= (may_lead || view.state.partitions().is_empty())
            && (!is_cut_off || self.reachability.shares_bucket_outage());
    }
}
