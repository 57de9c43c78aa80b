//! What was last seen of the broker: one look, from which every answer is made.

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

/// A node that does not answer within this time is not alive.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// How far a group is behind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Behind {
    /// Records that it has not read.
    pub(super) lag: u64,
    /// Partitions where an open transaction hides the next record from it, if it reads committed ones.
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
        // Where it reads and has never committed, it may not have got a single record.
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

/// One look at a broker.
pub(super) struct Seen {
    pub(super) figures: Figures,
    /// When it ended, by the wall clock.
    pub(super) wall_ms: i64,
    /// How far each group is behind, in the order of the groups.
    pub(super) behind: Vec<Behind>,
    /// Its metrics, once somebody wants them.
    metrics: OnceLock<Bytes>,
}

impl Seen {
    /// Looks; `None` when the broker does not answer.
    pub(super) async fn look(shared: Arc<Shared>) -> Option<Arc<Self>> {
        let (mut figures, wall_ms) = timeout(PATIENCE, shared.figures()).await.ok()??;
        figures.group_figures.sort_by(|one, other| one.group.id.cmp(&other.group.id));
        let behind = behind(&figures);
        Some(Arc::new(Self { figures, wall_ms, behind, metrics: OnceLock::new() }))
    }

    /// All metrics; written once, however many ask.
    pub(super) fn metrics(&self, shared: &Shared, minute: &Minute) -> Bytes {
        let text = || metrics::text(self, &shared.meters, &minute.pace()).into();
        self.metrics.get_or_init(text).clone()
    }
}
