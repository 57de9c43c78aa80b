//! The clients and producer steps that shrinking removed from a plan.
//!
//! Removals are applied after the plan is generated, so they do not change the random choices for
//! the rest of it.

use std::collections::{BTreeMap, BTreeSet};

use crate::history::ClientId;
use crate::workloads::{
    Client, ClientOp, ConformanceClient, InvalidOp, Producer, Removed, check_ops,
};
use crate::world::WorldPlan;

/// The parts removed from a plan.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlanRemovals {
    /// The removed clients.
    pub clients: BTreeSet<ClientId>,
    /// Whether the disk ignores syncs. This is an addition, not a removal, and is used by the
    /// canary.
    pub lying_disk: bool,
    /// The removed producer steps, by their index in the generated plan.
    pub steps: BTreeMap<ClientId, BTreeSet<u32>>,
}

impl PlanRemovals {
    /// Formats the removals as one string per client: `2 gone`, `3 without 0 4 5-9`.
    #[must_use]
    pub(crate) fn to_texts(&self) -> Vec<String> {
        let gone = self.clients.iter().map(|client| format!("{client} gone"));
        let steps = self.steps.iter().filter(|(client, _)| !self.clients.contains(client));
        let steps =
            steps.map(|(client, indexes)| format!("{client} without {}", format_ranges(indexes)));
        let lie = self.lying_disk.then(|| "lying disk".to_owned());
        lie.into_iter().chain(gone).chain(steps).collect()
    }

    /// Parses the output of [`Self::to_texts`]. Returns `None` if a string is malformed.
    #[must_use]
    pub(crate) fn from_texts(texts: &[String]) -> Option<Self> {
        let mut removals = Self::default();
        for text in texts {
            if text == "lying disk" {
                removals.lying_disk = true;
                continue;
            }
            let mut words = text.split_whitespace();
            let client = words.next()?.parse().ok()?;
            match words.next()? {
                "gone" => {
                    removals.clients.insert(client);
                }
                "without" => {
                    let indexes = removals.steps.entry(client).or_default();
                    for word in words {
                        let (from, to) = word.split_once('-').unwrap_or((word, word));
                        let (from, to): (u32, u32) = (from.parse().ok()?, to.parse().ok()?);
                        // No plan has more steps than this.
                        indexes.extend(from..=to.min(100_000));
                    }
                }
                _ => return None,
            }
        }
        Some(removals)
    }
}

fn format_ranges(indexes: &BTreeSet<u32>) -> String {
    let mut spans: Vec<(u32, u32)> = Vec::new();
    for &index in indexes {
        match spans.last_mut() {
            Some((_, to)) if *to + 1 == index => *to = index,
            _ => spans.push((index, index)),
        }
    }
    let text = |(from, to): (u32, u32)| {
        if from == to { from.to_string() } else { format!("{from}-{to}") }
    };
    spans.into_iter().map(text).collect::<Vec<_>>().join(" ")
}

impl WorldPlan {
    /// Applies the removals to this plan.
    #[must_use]
    pub(crate) fn without(mut self, removals: &PlanRemovals) -> Self {
        self.lying_disk = removals.lying_disk;
        for (client, at) in (1..).zip(&mut self.clients) {
            if removals.clients.contains(&client) {
                *at = Client::new(Removed);
            } else if let Some(producer) = at.get_mut::<Producer>()
                && let Some(indexes) = removals.steps.get(&client)
            {
                producer.leave_out(indexes);
            }
        }
        self
    }

    /// Removes the scripted checks at the end of the world.
    pub fn remove_checks(&mut self) {
        let checks = self.clients.iter_mut().filter(|client| client.is::<ConformanceClient>());
        checks.for_each(|client| *client = Client::new(Removed));
    }

    /// Returns the steps of each producer.
    pub(crate) fn steps(&self) -> impl Iterator<Item = (ClientId, Vec<&ClientOp>)> {
        (1..)
            .zip(&self.clients)
            .filter_map(|(client, at)| Some((client, at.get::<Producer>()?.ops().collect())))
    }

    /// Returns the first producer with an operation that it cannot execute, and that operation.
    pub(crate) fn invalid_op(&self) -> Option<(ClientId, InvalidOp)> {
        (1..).zip(&self.clients).find_map(|(client, at)| {
            let producer = at.get::<Producer>()?;
            let ops: Vec<ClientOp> = producer.ops().cloned().collect();
            Some((client, check_ops(producer.kind(), &ops).err()?))
        })
    }

    /// Returns the size of the workload: one for each producer step, and one for each other client
    /// that does more than read.
    #[must_use]
    pub fn size(&self) -> usize {
        self.clients.iter().map(|client| client.size()).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removals_round_trip_through_text() {
        let mut removals = PlanRemovals { lying_disk: true, ..PlanRemovals::default() };
        removals.clients.insert(2);
        removals.steps.insert(3, BTreeSet::from([0, 4, 5, 6]));
        let texts = removals.to_texts();
        assert_eq!(texts, ["lying disk", "2 gone", "3 without 0 4-6"]);
        assert_eq!(PlanRemovals::from_texts(&texts), Some(removals));
    }

    #[test]
    fn malformed_removal_is_rejected() {
        for text in ["", "x gone", "1 here", "1 without a"] {
            assert_eq!(PlanRemovals::from_texts(&[text.to_owned()]), None, "{text}");
        }
    }
}
