//! A snapshot of the broker's state, from which the metrics and the console pages are rendered.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::timeout;
use verdict_core::node::{CommittedOffset, Figures, GroupFigures};
use verdict_core::types::{Offset, TopicPartition};

use super::metrics;
use super::one_minute_rates::Minute;
use crate::network::connection::Shared;

/// A node that does not respond within this time is reported as not alive.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// The lag of a consumer group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Behind {
    /// The total lag over all partitions, in offsets.
    pub(super) lag: u64,
    /// The number of partitions in which an open transaction blocks the group, if it uses
    /// `read_committed`.
    pub(super) held: usize,
}

fn behind(figures: &Figures) -> Vec<Behind> {
    let held: BTreeMap<&TopicPartition, Offset> =
        figures.held.iter().map(|held| (&held.partition, held.last_stable_offset)).collect();
    let of_group = |group: &GroupFigures| {
        let is_held = |offset: &&CommittedOffset| {
            let stable = held.get(&offset.partition);
            offset.lag() > 0 && stable.is_some_and(|stable| offset.offset >= *stable)
        };
        // An assigned partition without a committed offset may be blocked from its first record.
        let never_committed = || {
            let read = group.members.iter().flat_map(|member| &member.partitions);
            let each = read.flat_map(|(topic, partitions)| {
                partitions
                    .iter()
                    .map(|partition| TopicPartition { topic: topic.clone(), partition: *partition })
            });
            let is_new = |partition: &TopicPartition| {
                let known = group.offsets.binary_search_by(|one| one.partition.cmp(partition));
                held.contains_key(partition) && known.is_err()
            };
            each.filter(is_new).count()
        };
        let new = if held.is_empty() { 0 } else { never_committed() };
        Behind {
            lag: group.offsets.iter().map(CommittedOffset::lag).sum(),
            held: new + group.offsets.iter().filter(is_held).count(),
        }
    };
    figures.group_figures.iter().map(of_group).collect()
}

/// The state of the broker at one point in time.
pub(super) struct Seen {
    pub(super) figures: Figures,
    /// The wall-clock time at which the scan finished.
    pub(super) wall_ms: i64,
    /// The lag of each group, in the same order as the groups.
    pub(super) behind: Vec<Behind>,
    /// The metrics text, rendered on first use.
    metrics: OnceLock<Bytes>,
}

impl Seen {
    /// Scans the node. Returns `None` if it does not respond in time.
    pub(super) async fn look(shared: Arc<Shared>) -> Option<Arc<Self>> {
        let (mut figures, wall_ms) = timeout(PATIENCE, shared.figures()).await.ok()??;
        figures.group_figures.sort_by(|one, other| one.group.id.cmp(&other.group.id));
        let behind = behind(&figures);
        Some(Arc::new(Self { figures, wall_ms, behind, metrics: OnceLock::new() }))
    }

    /// Returns the metrics text. It is rendered at most once per snapshot.
    pub(super) fn metrics(&self, shared: &Shared, minute: &Minute) -> Bytes {
        let text = || metrics::text(self, &shared.meters, &minute.pace()).into();
        self.metrics.get_or_init(text).clone()
    }
}
