//! Reports the damage that takeovers find.
//!
//! A broker with outdated metadata can find objects missing that were deleted on purpose. A report
//! therefore waits until the metadata has been read to its end, and is dropped if the partition no
//! longer belongs to this broker.

use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::outbox::Outbox;
use super::view::ClusterView;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::brokers_and_leaders::ClusterMetadata;
use crate::cluster::{Leadership, MembershipEvent, NodeId, keys};
use crate::damage::{Damage, Impact};
use crate::time::Timestamp;
use crate::types::TopicPartition;

/// The reports that are waiting for current metadata, and the partitions that are reported offline.
#[derive(Clone, Debug, Default)]
pub(super) struct DamageReports {
    pending: Vec<(Leadership, Damage)>,
    /// The time at which the newest pending damage was found.
    found_at: Timestamp,
    offline: ChunkMap<Leadership, TopicPartition>,
}

impl DamageReports {
    /// Collects new damage from the takeovers, and passes confirmed and resolved damage on.
    pub(super) fn update(
        &mut self,
        now: Timestamp,
        takeovers: &mut ChunkMap<u64, Takeover>,
        view: &ClusterView,
        out: &mut Outbox,
    ) {
        if takeovers.is_empty() && self.pending.is_empty() && self.offline.is_empty() {
            return;
        }
        let known = self.pending.len();
        for takeover in takeovers.values_mut() {
            self.pending.extend(takeover.take_harmless());
            for (leadership, log) in takeover.take_damaged() {
                self.pending.extend(log.damage.into_iter().map(|damage| (leadership, damage)));
            }
        }
        if self.pending.len() > known {
            self.found_at = now;
            out.metadata.poll_now();
        }
        let is_damaged = |leadership| takeovers.values().any(|it| it.is_damaged(leadership));
        let resolved = self.offline.extract_if(.., |leadership, _| !is_damaged(*leadership));
        let mut events: Vec<_> =
            resolved.map(|(_, partition)| MembershipEvent::NoLongerOffline(partition)).collect();
        if out.metadata.read_to_end_at() >= self.found_at {
            for (leadership, damage) in self.pending.drain(..) {
                let partition = view.state.topic_partition(leadership.partition);
                if !view.state.is_current(leadership) {
                    continue;
                }
                match partition {
                    Some(_) if damage.impact == Impact::Recovered => {
                        if !is_shared(&view.state, view.config.member.id, &damage) {
                            events.push(MembershipEvent::Damage(damage));
                            continue;
                        }
                        tracing::warn!(
                            object = damage.file,
                            problem = damage.problem,
                            "the partitions of this broker do not need a damaged object, but \
                             those of other brokers may; run `verdict check`"
                        );
                    }
                    Some(_) if damage.impact == Impact::Discarded => {
                        events.push(MembershipEvent::Damage(damage));
                    }
                    Some(partition) if is_damaged(leadership) => {
                        events.push(MembershipEvent::Damage(damage.in_partition(&partition)));
                        self.offline.insert(leadership, partition);
                    }
                    _ => {}
                }
            }
        }
        events.into_iter().for_each(|event| out.notify_broker(event));
    }
}

/// Returns whether a partition of another broker depends on the journal with a damaged object.
fn is_shared(state: &ClusterMetadata, own: NodeId, damage: &Damage) -> bool {
    let incarnation = keys::incarnation_of(&damage.file)
        .or_else(|| Some(keys::SharedObjectId::parse(&damage.file)?.owner));
    let others = state.partitions().values().filter(|placement| placement.leader != Some(own));
    others.flat_map(|it| &it.previous_spans).any(|span| Some(span.incarnation) == incarnation)
}
