//! Takes the snapshots for the checks of a scenario when their points are reached.

use super::World;
use crate::env::application::ApplicationLog;
use crate::env::observations::{CheckPoint, Observations, StableOffset};
use crate::env::snapshot::Snapshot;
use crate::history::History;
use crate::oracles::Oracle;

/// The time for which the end of a scenario waits in addition to the transaction timeout. It is
/// shorter than the time after which the run counts as stuck.
const SETTLE_US: u64 = super::SLACK_US / 2;

impl World {
    /// Makes the world record these observations.
    pub(crate) fn with_observations(mut self, observations: Observations) -> Self {
        self.env.observations = observations;
        self
    }

    pub(crate) const fn observations(&self) -> &Observations {
        &self.env.observations
    }

    pub(crate) const fn application(&self) -> &ApplicationLog {
        &self.env.application
    }

    pub(crate) fn note_checked(&mut self, oracle: Oracle) {
        self.env.note_checked(oracle);
    }

    pub(crate) const fn observed_history(&self) -> &History {
        &self.env.history
    }

    /// Returns the state of all brokers. `earlier` replaces the state of one of them.
    fn snapshot(&self, earlier: Option<&(usize, Snapshot)>) -> Snapshot {
        let states = self.brokers.iter().map(|broker| match earlier {
            Some((index, state)) if *index == broker.index => state.clone(),
            _ => Snapshot::of_broker(broker.node.as_ref().map(|node| node.view())),
        });
        states.fold(Snapshot::default(), Snapshot::merge)
    }

    pub(crate) fn serves_every_partition(&self) -> bool {
        self.snapshot(None).partitions.len() == usize::from(self.env.settings.parts)
    }

    /// Takes the snapshots for the points that have been reached.
    pub(super) fn observe_points(&mut self) {
        while let Some(due) = self.env.observations.next_due(self.env.now_us) {
            let snapshot = self.snapshot(self.env.observations.points[due].at_mark.as_ref());
            self.env.observations.points[due].snapshot = Some(snapshot);
        }
    }

    /// Records the last stable offsets that have advanced, if the scenario needs them.
    pub(super) fn observe_stable_offsets(&mut self) {
        let Some(advances) = &mut self.env.observations.stable_offsets else { return };
        let views =
            Vec::from_iter(self.brokers.iter().filter_map(|it| Some(it.node.as_ref()?.view())));
        for log in views.iter().flat_map(verdict_core::node::NodeView::partitions) {
            if log.topic().topic.as_str() != crate::requests::TOPIC {
                continue;
            }
            let part = log.topic().partition.try_into().expect("the topic has few partitions");
            let offset = log.last_stable_offset();
            if advances.iter().rfind(|it| it.part == part).is_none_or(|it| it.offset < offset) {
                advances.push(StableOffset { part, offset, at_us: self.env.now_us });
            }
        }
    }

    /// Returns whether the scenario's transactions complete before the simulator adds its own.
    pub(super) fn awaits_end(&self) -> bool {
        let observations = &self.env.observations;
        observations.awaits_transactions
            || observations.points.iter().any(|pending| pending.point == CheckPoint::End)
    }

    /// Takes the snapshot for the checks at the end, before the liveness check adds transactions of
    /// its own. Returns `false` while it waits for the scenario's transactions to complete.
    pub(super) fn observe_end(&mut self) -> bool {
        if !self.awaits_end() {
            return true;
        }
        let snapshot = self.snapshot(None);
        let timeout_us = u64::try_from(self.timeout_ms).unwrap_or(0) * 1_000;
        let is_late = self.env.now_us > self.phase_began_us + timeout_us + SETTLE_US;
        if !is_late && !snapshot.is_settled(self.env.settings.parts) {
            return false;
        }
        let ends = self
            .env
            .observations
            .points
            .iter_mut()
            .filter(|pending| pending.point == CheckPoint::End);
        ends.for_each(|end| end.snapshot = Some(snapshot.clone()));
        self.env.scripted_faults.end();
        true
    }
}
