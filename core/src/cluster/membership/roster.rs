//! What an operator wants to know about the brokers, and the metadata does not have: their releases,
//! and when they left. Each process keeps what it has seen since it joined.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use super::Membership;
use crate::cluster::metadata::brokers_and_leaders::LiveBroker;
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::{BrokerRegistration, Incarnation, NodeId};

/// The time for which a departure is kept, in ms.
const DEPARTURE_RETENTION_MS: i64 = 24 * 60 * 60 * 1_000;

/// A broker that is a member of the cluster, or that was one in the last day.
#[doc(hidden)]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownBroker {
    pub registration: BrokerRegistration,
    pub rack: Option<String>,
    /// `None` for this broker, and for one that has not pinged it.
    pub release: Option<Arc<str>>,
    pub is_member: bool,
    /// Whether a fault or a drain keeps it from leading partitions.
    pub is_isolated: bool,
    /// The last time that it left. It may have joined again.
    pub departure: Option<Departure>,
}

/// The end of a broker's membership.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Departure {
    /// The time at which this broker learned of it.
    pub wall_ms: i64,
    /// Whether the broker recorded its own end. One that joins again may also do that after a fault.
    pub is_clean: bool,
    /// The number of its departures with less than a day between them, including this one.
    pub count: u32,
    /// The number of those that were not clean.
    pub unclean_count: u32,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Roster {
    releases: ChunkMap<NodeId, Arc<str>>,
    departed: ChunkMap<NodeId, KnownBroker>,
}

impl Roster {
    fn describe(&self, broker: &LiveBroker) -> KnownBroker {
        let id = broker.registration.id;
        KnownBroker {
            registration: broker.registration.clone(),
            rack: broker.properties.rack.clone(),
            release: self.releases.get(&id).cloned(),
            is_member: true,
            is_isolated: broker.is_isolated,
            departure: self.departed.get(&id).and_then(|it| it.departure),
        }
    }
}

fn is_recent(departure: Departure, wall_ms: i64) -> bool {
    wall_ms.saturating_sub(departure.wall_ms) < DEPARTURE_RETENTION_MS
}

impl Membership {
    /// Notes the release of a broker that has sent a ping.
    pub(crate) fn note_release(&mut self, node: NodeId, release: &str) {
        let is_known = self.roster.releases.get(&node).is_some_and(|it| **it == *release);
        if !is_known && self.view.state.members().contains_key(&node) {
            self.roster.releases.insert(node, release.into());
        }
    }

    /// Notes the brokers that end in a metadata object, before it is applied.
    pub(super) fn note_departures(&mut self, writer: Incarnation, entries: &[MetadataEntry]) {
        let state = &self.view.state;
        let wall_ms = self.now.wall_ms;
        // After a crash, the next process records the end together with its own join.
        let is_own_end = !state.is_live(writer)
            && !entries.iter().any(|it| matches!(it, MetadataEntry::Join { .. }));
        for entry in entries {
            let MetadataEntry::End { incarnation, .. } = entry else { continue };
            let Some(node) = state.node_of(*incarnation) else { continue };
            let broker = &state.members()[&node];
            let member = self.roster.describe(broker);
            let earlier = member.departure.filter(|it| is_recent(*it, wall_ms));
            let count = earlier.map_or(1, |it| it.count.saturating_add(1));
            let unclean_count =
                earlier.map_or(0, |it| it.unclean_count).saturating_add((!is_own_end).into());
            let departure = Some(Departure { wall_ms, is_clean: is_own_end, count, unclean_count });
            let known = KnownBroker { is_member: false, departure, ..member };
            let Roster { releases, departed } = &mut self.roster;
            releases.remove(&node);
            departed.retain(|_, it| it.departure.is_some_and(|it| is_recent(it, wall_ms)));
            // The entries that a process reads before it joins may be of any age.
            if self.joined_as.is_some_and(|own| own.0 < state.next()) {
                departed.insert(node, known);
            }
        }
    }

    /// Returns the members and the brokers that have left in the last day, by id.
    pub(crate) fn known_brokers(&self) -> Vec<KnownBroker> {
        let mut brokers = self.roster.departed.clone();
        let members = self.view.state.members().iter();
        brokers.extend(members.map(|(node, it)| (*node, self.roster.describe(it))));
        let current = brokers.into_values().filter_map(|mut it| {
            it.departure.take_if(|it| !is_recent(*it, self.now.wall_ms));
            (it.is_member || it.departure.is_some()).then_some(it)
        });
        current.collect()
    }
}
