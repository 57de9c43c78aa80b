//! What later runs learn from the run without faults.

use std::collections::BTreeSet;
use std::time::Duration;

use super::exits::exits;
use super::outcome::{BrokerSnapshot, RunResult};
use super::plan::RehearsalPlan;
use crate::topics::{GroupOffsets, first_unconsumed};

/// By default, a run counts as hung after this time plus `HANG_TIMEOUT_FACTOR` times the duration
/// of the run without faults.
const HANG_TIMEOUT_BASE: Duration = Duration::from_secs(60);
const HANG_TIMEOUT_FACTOR: u32 = 5;

/// The properties of the run without faults.
pub(super) struct Baseline {
    pub(super) snapshot: BrokerSnapshot,
    pub(super) hang_timeout: Duration,
    /// The groups whose offsets cover all processed records.
    pub(super) groups: BTreeSet<String>,
    /// The groups and topics for which the committed offsets cover all records.
    pub(super) consumed: BTreeSet<(String, String)>,
    /// Whether the program fetches records.
    pub(super) is_consumer: bool,
    /// The time from the start of the program to its first request.
    pub(super) startup: Duration,
    /// The longest time between two writes.
    pub(super) longest_pause: Duration,
    /// The topics for which the program's groups needed a committed offset.
    pub(super) preset_topics: Vec<String>,
    /// The number of processes that failed.
    pub(super) exits: usize,
}

impl Baseline {
    pub(super) fn of(plan: &RehearsalPlan, result: &RunResult) -> Self {
        let RunResult { snapshot, traffic, process_events, .. } = result;
        let mut groups = BTreeSet::new();
        let mut consumed = BTreeSet::new();
        for (group, offsets) in &snapshot.offsets {
            let one = GroupOffsets::from([(group.clone(), offsets.clone())]);
            if !offsets.is_empty() && plan.check.offsets_behind(&snapshot.records, &one).is_empty()
            {
                groups.insert(group.clone());
            }
            for topic in offsets.keys().map(|it| &it.topic).collect::<BTreeSet<_>>() {
                let records = snapshot.records.iter().filter(|it| it.partition.topic == *topic);
                if first_unconsumed(records, offsets).is_none() {
                    consumed.insert((group.clone(), topic.to_string()));
                }
            }
        }
        let started_us = process_events
            .iter()
            .find(|it| matches!(it.role, super::process::ProcessRole::Program(_)))
            .map_or(0, |it| it.at_us);
        let first_request_us =
            traffic.processes.values().find_map(|process| process.first_request_us);
        let work: Vec<u64> = traffic
            .writes
            .iter()
            .filter(|it| it.request.api != "InitProducerId")
            .map(|it| it.at_us)
            .collect();
        let pauses = work.windows(2).map(|pair| pair[1].saturating_sub(pair[0]));
        Self {
            snapshot: snapshot.clone(),
            preset_topics: traffic.preset_topics.clone(),
            hang_timeout: plan
                .hang_timeout
                .unwrap_or(HANG_TIMEOUT_BASE + result.duration * HANG_TIMEOUT_FACTOR),
            exits: exits(process_events).len(),
            groups,
            consumed,
            is_consumer: traffic.has_fetched(),
            startup: Duration::from_micros(
                first_request_us.unwrap_or(0).saturating_sub(started_us),
            ),
            longest_pause: Duration::from_micros(pauses.max().unwrap_or(0)),
        }
    }
}
