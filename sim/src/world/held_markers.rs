//! Holds back WriteTxnMarkers requests, so that a fault at a record of a transaction acts in that state.
//!
//! A coordinator sends all markers at once. Those of the other partitions therefore wait for the marker that a
//! trigger names. Whatever would advance a transaction waits for a move that such a trigger has begun.

use verdict_core::types::TopicPartition;
use verdict_core::wire::Request;

use super::{RunPhase, World};
use crate::env::event_queue::ScheduledEvent;
use crate::faults::Action;
use crate::faults::scripted::FiredFault;
use crate::requests::partitions_of;
use verdict_collections::ChunkSet;
use verdict_core::io::ConnId;

/// The longest time for which markers wait for a move. Their requests do not time out that soon.
const MOVE_US_MAX: u64 = 800_000;

/// The longest latency of a request that no fault delays.
const LATENCY_US_MAX: u64 = 1_000;

#[derive(Clone, Debug, Default)]
pub(super) struct HeldMarkers {
    arrivals: Vec<ScheduledEvent>,
    /// The connections whose requests have been counted as the moment before their markers.
    counted: ChunkSet<ConnId>,
    /// The time until which the markers of a broker that has crashed at a record can still be in flight.
    in_flight_until_us: u64,
    /// The moves in progress, with their resolved actions and their deadlines.
    moves: Vec<(FiredFault, u64)>,
}

impl HeldMarkers {
    pub(super) const fn is_empty(&self) -> bool {
        self.arrivals.is_empty() && self.moves.is_empty()
    }
}

impl World {
    /// Makes the markers wait until a move has taken effect.
    pub(super) fn hold_markers_for(&mut self, moving: FiredFault) {
        let until_us = self.env.now_us + MOVE_US_MAX;
        self.held_markers.moves.push((moving, until_us));
        self.env.queue.push(until_us, ScheduledEvent::ScriptedFault);
    }

    /// Discards the markers in flight from a broker that crashes now, like those that are held.
    pub(super) const fn discard_markers_in_flight(&mut self) {
        self.held_markers.in_flight_until_us = self.env.now_us + LATENCY_US_MAX + 1;
    }

    fn is_sender_alive(&self, conn: ConnId) -> bool {
        self.env.peer(conn).is_some_and(|peer| {
            let sender = &self.brokers[peer.from];
            sender.node.is_some() && sender.incarnation == peer.incarnation
        })
    }

    /// Keeps an event if it delivers markers that must wait, and otherwise returns it.
    pub(super) fn unless_held(&mut self, event: ScheduledEvent) -> Option<ScheduledEvent> {
        if self.must_wait(&event) || self.fires_at_arrival(&event) {
            self.held_markers.arrivals.push(event);
            return None;
        }
        Some(event)
    }

    /// Returns whether a fault has fired that must take effect before this event.
    fn fires_at_arrival(&mut self, event: &ScheduledEvent) -> bool {
        let env = &mut self.env;
        if !env.scripted_faults.awaits_record() || env.scripted_faults.has_due() {
            return false;
        }
        env.fire_before_state(event);
        if let ScheduledEvent::RequestArrives { conn, request, .. } = event
            && let Request::WriteTxnMarkers(data) = &**request
            && env.peer(*conn).is_some()
            && self.held_markers.counted.insert(*conn)
        {
            for marker in &data.markers {
                for topic in &marker.topics {
                    for partition in &topic.partition_indexes {
                        let partition = TopicPartition::new(topic.name.as_str(), *partition);
                        env.fire_before_marker(*conn, marker.producer_id, partition);
                    }
                }
            }
        }
        let has_fired = env.scripted_faults.has_due();
        self.apply_due_faults();
        has_fired
    }

    fn must_wait(&self, event: &ScheduledEvent) -> bool {
        let Some(durable) = &self.env.durable else { return false };
        let is_moving = !self.held_markers.moves.is_empty();
        let ScheduledEvent::RequestArrives { conn, request, .. } = event else {
            return is_moving && event.is_marker_response();
        };
        let data = match &**request {
            Request::WriteTxnMarkers(data) if self.env.peer(*conn).is_some() => data,
            Request::EndTxn(_) | Request::InitProducerId(_) => return is_moving,
            _ => return false,
        };
        // The first fault that waits for a marker of one of these transactions decides.
        let awaited = self.env.scripted_faults.awaited_markers().find(|(partition, wanted)| {
            let mut ids = data
                .markers
                .iter()
                .filter_map(|it| durable.id_awaiting_marker(it.producer_id, partition));
            ids.any(|id| wanted.is_none_or(|wanted| wanted == id))
        });
        let is_early =
            awaited.is_some_and(|(partition, _)| !partitions_of(request).contains(partition));
        let is_discarded =
            self.env.now_us < self.held_markers.in_flight_until_us && !self.is_sender_alive(*conn);
        is_discarded || is_moving || (is_early && self.phase == RunPhase::Work)
    }

    /// Delivers the markers that need not wait any longer. Those of a broker that has crashed are lost.
    pub(super) fn release_markers(&mut self) {
        if self.held_markers.is_empty() {
            return;
        }
        let env = &mut self.env;
        self.held_markers.moves.retain(|&(fired, until_us)| {
            let Action { topic, partition, peer, .. } = fired.action;
            let has_moved = env.leader_of(topic, partition) == Some(peer);
            if !has_moved && env.now_us >= until_us {
                env.scripted_faults.set_effect(fired, Err("the move did not complete in time"));
            }
            !has_moved && env.now_us < until_us
        });
        for event in core::mem::take(&mut self.held_markers.arrivals) {
            if let ScheduledEvent::RequestArrives { conn, .. } = event
                && self.env.peer(conn).is_some()
                && !self.is_sender_alive(conn)
            {
                self.env.note_lost(conn, 0);
            } else if let Some(event) = self.unless_held(event) {
                self.env.queue.push(self.env.now_us, event);
            }
        }
    }
}
