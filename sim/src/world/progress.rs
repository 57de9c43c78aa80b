//! Schedules the faults of a paced world by the progress of its clients.
//!
//! Faults at fixed rates leave many worlds without a commit, and then the oracles have nothing to
//! check. After a few crashes or some time without a commit, a paced world therefore starts no new
//! outage until the next commit. Lost and duplicate messages, and crashes within transactions,
//! continue.

use super::broker::Broker;
use super::{RunPhase, World};
use crate::env::long_outage::LongOutage;
use crate::history::{Event, OpOutcome, ShareEvent};
use crate::workloads::{Client, Member, RestrictedClient, ShareConsumer, StreamsMember};

/// The time without a commit after which the clients get time to recover.
const STALLED_US: u64 = 1_500_000;
/// The time by which the work phase may exceed its planned duration.
const OVERTIME_US: u64 = 10_000_000;
/// The number of successful requests that a share group, a streams group or a restricted client
/// should have before the faults stop.
const BACKGROUND_REQUESTS: u32 = 12;

/// What the clients have achieved under faults.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The number of history entries that have been counted.
    entries: usize,
    commits: u32,
    member_commits: u32,
    fenced_members: u32,
    background_requests: u32,
    crashes_since_commit: u32,
    last_commit_us: u64,
    /// The number of events up to the first commit.
    events_to_commit: Option<u64>,
}

impl Progress {
    /// Accounts for entries that were inserted among those already counted.
    pub(crate) const fn skip_entries(&mut self, count: usize) {
        self.entries += count;
    }
}

impl World {
    /// Counts the new events, and suspends or resumes the outages.
    pub(super) fn pace_faults(&mut self) {
        let pacing = self.env.profile.pacing;
        if !pacing.is_enabled() {
            return;
        }
        let progress = &mut self.progress;
        for entry in self.env.history.entries.iter().skip(progress.entries) {
            match entry.event {
                Event::Ended { commit: true, outcome: OpOutcome::Ok, .. } => {
                    let client = &self.clients[usize::from(entry.client)];
                    progress.commits += 1;
                    progress.events_to_commit.get_or_insert(self.events_processed);
                    progress.member_commits += u32::from(client.is::<Member>());
                    progress.crashes_since_commit = 0;
                    progress.last_commit_us = entry.at_us;
                }
                Event::Crashed => progress.crashes_since_commit += 1,
                Event::Fenced { member: true } => progress.fenced_members += 1,
                Event::Share(ShareEvent::Acknowledged { .. })
                | Event::Streams(_)
                | Event::Tried { .. } => progress.background_requests += 1,
                _ => {}
            }
        }
        progress.entries = self.env.history.entries.len();
        self.env.profile.suspends_outages = (pacing.starts_calm && progress.commits == 0)
            || progress.crashes_since_commit >= pacing.crashes_in_a_row
            || self.env.now_us > progress.last_commit_us + STALLED_US;
        if progress.commits > 0 && self.env.long_outage == LongOutage::NotAllowed {
            self.env.long_outage = LongOutage::Allowed;
        }
    }

    /// Returns whether the faults should stop.
    pub(super) fn is_work_done(&self) -> bool {
        debug_assert_eq!(self.phase, RunPhase::Work);
        let pacing = self.env.profile.pacing;
        let is_late = self.env.now_us > self.work_us;
        if !pacing.is_enabled() {
            // A broker can respond before it writes the records that a fault waits for.
            let awaits_record = || {
                let faults = &self.env.scripted_faults;
                (faults.awaits_record()
                    && self.env.durable.as_ref().is_some_and(|it| it.has_unfinished()))
                    || (faults.has_record_trigger()
                        && self.brokers.iter().any(Broker::is_about_to_crash))
            };
            return is_late
                || (self.producers_done() && !awaits_record() && self.held_markers.is_empty());
        }
        let progress = &self.progress;
        let needs_time = |client: &Client| {
            if client.is::<Member>() {
                let awaits_zombie = pacing.member_stalls > 0 && progress.fenced_members == 0;
                progress.member_commits == 0 || (!is_late && awaits_zombie)
            } else {
                !is_late
                    && progress.background_requests < BACKGROUND_REQUESTS
                    && (client.is::<ShareConsumer>()
                        || client.is::<StreamsMember>()
                        || client.is::<RestrictedClient>())
            }
        };
        // Producer state expires only after a long sleep.
        let has_enough = (progress.commits >= pacing.commits
            && !self.env.settings.forgets_producers)
            || self.producers_done();
        let events = progress.events_to_commit.map_or(0, |before| self.events_processed - before);
        // Leases and takeovers add events to the same work.
        let events = if self.env.has_bucket() { events / 3 } else { events };
        let has_spent =
            |budgets: u64| pacing.events > 0 && events > budgets * u64::from(pacing.events);
        let may_end = has_enough || (has_spent(1) && !self.env.settings.forgets_producers);
        self.env.now_us > self.work_us + OVERTIME_US
            || has_spent(5)
            || (may_end && !self.clients.iter().any(needs_time))
    }
}
