//! The fault points of one pass, each with the number of brokers on which it is tried.

use std::sync::Arc;

use verdict_faults::Fault as Kind;

use super::action::is_among;
use super::fault_points::{PointSelection, is_slow, points};
use super::key_triggers::KeyTriggers;
use super::move_points::{CLUSTER_KINDS, move_points, name_partition};
use super::outcome::RunResult;
use super::plan::RehearsalPlan;
use super::traffic::Traffic;
use super::transaction_classes::classify;
use crate::fault_injection::{Fault, TimedEvent};

#[derive(Clone)]
pub(super) struct Point {
    pub(super) plan: Arc<RehearsalPlan>,
    pub(super) fault: Fault,
}

pub(super) struct Pass {
    /// The points in the order in which to try them.
    pub(super) points: Vec<Point>,
    /// The number of further points that `--all-points` adds.
    pub(super) omitted: usize,
}

type PointFinder = fn(&[TimedEvent], &Traffic, PointSelection<'_>) -> Vec<Fault>;

impl Pass {
    /// Derives the points from a run without faults.
    pub(super) fn of(plan: &Arc<RehearsalPlan>, baseline: &RunResult) -> Self {
        let mut pass = Self::found_by(points, plan, baseline);
        if plan.brokers() > 1 {
            pass.add_moves(plan, baseline);
        }
        pass
    }

    /// Adds the moves and takeovers from a cluster's run without faults, before the slow faults.
    pub(super) fn add_moves(&mut self, plan: &Arc<RehearsalPlan>, baseline: &RunResult) {
        let moves = Self::found_by(move_points, plan, baseline);
        let quick = self.points.iter().take_while(|point| !is_slow(&point.fault)).count();
        self.points.splice(quick..quick, moves.points);
        self.omitted += moves.omitted;
    }

    /// Returns whether the user has left out every fault that needs a cluster.
    pub(super) fn skips_all_moves(plan: &RehearsalPlan) -> bool {
        let mut kinds = CLUSTER_KINDS.into_iter().chain([Kind::CrashBroker]);
        kinds.all(|kind| is_among(&Fault::now(kind.name()), &plan.skipped_kinds))
    }

    fn found_by(find: PointFinder, plan: &Arc<RehearsalPlan>, baseline: &RunResult) -> Self {
        let RunResult { events, traffic, snapshot, .. } = baseline;
        let transactions = classify(traffic, &snapshot.records, |it| plan.check.by.extract(it));
        let (faults, omitted) =
            sample(find, events, traffic, PointSelection::of(plan, &transactions));
        let keys = KeyTriggers::of(baseline, &transactions);
        let points = faults.into_iter().map(|fault| {
            let mut fault = if fault.at.partition.is_none() {
                name_partition(fault, events, traffic)
            } else {
                fault
            };
            keys.iter().for_each(|keys| keys.apply(&mut fault));
            Point { plan: Arc::clone(plan), fault }
        });
        Self { points: points.collect(), omitted }
    }
}

/// Returns the selected points, and the number of the others.
fn sample(
    find: PointFinder,
    events: &[TimedEvent],
    traffic: &Traffic,
    selection: PointSelection<'_>,
) -> (Vec<Fault>, usize) {
    let all = find(events, traffic, PointSelection { tries_all: true, ..selection }).len();
    let faults = find(events, traffic, selection);
    let omitted = all - faults.len();
    (faults, omitted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault_injection::{Event, RequestInfo};

    #[test]
    fn repeated_requests_are_counted_as_omitted_points() {
        let (client, api) = ("a".into(), "Fetch");
        let info = RequestInfo { client, connection: 1, api, nth: 1, id: None, group: None };
        let fetch = TimedEvent { at_us: 0, broker: None, event: Event::Request(info) };
        let omitted = |count| {
            let events = vec![fetch.clone(); count];
            sample(points, &events, &Traffic::default(), PointSelection::default()).1
        };
        assert_eq!((omitted(1), omitted(500)), (0, 2 * 499));
    }
}
