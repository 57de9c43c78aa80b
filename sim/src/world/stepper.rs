//! Steps a world one event at a time, in an order that the caller chooses.
//!
//! Network and disk latencies are arbitrary: any event in flight may come next, provided that each
//! connection and each disk I/O queue stays in order. Time advances only when nothing is in flight,
//! and then jumps to the next timer. An exhaustive search therefore does not visit the same state
//! at many different times.

use core::fmt::{self, Write as _};

use verdict_collections::IndirectSort;
use verdict_core::io::IoQueue;

use super::{RunPhase, World};
use crate::env::event_queue::ScheduledEvent;
use crate::faults::choices::{Choice, ChoiceLog, ChoiceSource, Label};
use crate::trace::{hash_bytes, mix};

/// A FIFO channel: the events in one channel are delivered in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum EventChannel {
    ToBroker(u64),
    ToClient(u64),
    Disk(usize, IoQueue),
    /// The commit requests of a clustered broker without a bucket.
    Store(usize),
    Job(usize, u64),
    Recompression(usize, u64),
    Client(u16),
    Timer(usize),
    /// An event that is delivered only at its scheduled time.
    Later,
}

/// An event that can be delivered next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EnabledEvent {
    slot: usize,
    at_us: u64,
    channel: EventChannel,
    /// Whether the event is an input to a running broker, which can crash while handling it.
    pub(crate) is_broker_input: bool,
}

pub(super) fn channel(event: &ScheduledEvent, is_due: bool) -> EventChannel {
    match event {
        ScheduledEvent::RequestArrives { conn, .. } | ScheduledEvent::ConnClosed { conn } => {
            EventChannel::ToBroker(conn.0)
        }
        ScheduledEvent::ResponseArrives { conn, .. }
        | ScheduledEvent::ClientDisconnected { conn, .. } => EventChannel::ToClient(conn.0),
        ScheduledEvent::FileDone { broker, lane, .. } => EventChannel::Disk(*broker, *lane),
        ScheduledEvent::Confirm { broker, .. } => EventChannel::Store(*broker),
        ScheduledEvent::JobDone { broker, ticket, .. } => EventChannel::Job(*broker, ticket.0),
        ScheduledEvent::Recompressed { broker, id, .. } => {
            EventChannel::Recompression(*broker, id.0)
        }
        ScheduledEvent::Wake { client } if is_due => EventChannel::Client(*client),
        ScheduledEvent::Tick { broker, .. } if is_due => EventChannel::Timer(*broker),
        _ => EventChannel::Later,
    }
}

/// The point at which a broker crashes while handling its next input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CrashPoint {
    /// The number of outputs before the crash.
    pub(crate) outputs: u32,
    /// Whether this is a power loss, which discards unsynced data, or only a process crash.
    pub(crate) is_power_loss: bool,
}

impl CrashPoint {
    /// Returns the choices that cause this crash.
    fn choices(self) -> ChoiceSource {
        let mut recording = ChoiceLog::default();
        let mut pick = |label, n, picked| recording.append((label, 0), Choice { n, picked });
        pick(Label::Crash, 2, 1);
        pick(Label::CrashOutput, 8, self.outputs);
        pick(Label::Death, 4, if self.is_power_loss { 0 } else { 3 });
        ChoiceSource::recorded(&recording)
    }
}

impl World {
    /// Runs in the default order until the work phase starts.
    pub(crate) fn begin(&mut self) {
        self.start();
        while self.phase == RunPhase::Create && self.step() {}
    }

    /// Returns whether the run is in the work phase. Later phases use the default order.
    pub(crate) fn is_working(&self) -> bool {
        self.phase == RunPhase::Work
    }

    /// Runs to the end in the default order.
    pub(crate) fn finish(&mut self) {
        while self.is_working()
            && let Some(&next) = self.enabled_events().first()
        {
            self.deliver(next, None);
        }
        while self.step() {}
        self.check_unknown_dirs();
    }

    /// Returns the events that can be delivered next, with the default one first. Empty if no event
    /// is left.
    pub(crate) fn enabled_events(&self) -> Vec<EnabledEvent> {
        let now_us = self.env.now_us;
        let mut taken = Vec::new();
        let mut enabled = Vec::new();
        let mut late = Vec::new();
        let mut later = None;
        for (slot, at_us, event) in self.env.queue.pending() {
            let channel = channel(event, at_us <= now_us);
            let is_broker_input = self.is_for_a_broker(event);
            let next = EnabledEvent { slot, at_us, channel, is_broker_input };
            if channel == EventChannel::Later {
                later = later.or(Some(next));
            } else if !taken.contains(&channel) {
                taken.push(channel);
                let is_delayed = self.delayed_channels.contains(&channel);
                if is_delayed { &mut late } else { &mut enabled }.push(next);
            }
        }
        for others in [late, later.into_iter().collect()] {
            if enabled.is_empty() {
                enabled = others;
            }
        }
        enabled
    }

    /// Delays an event, and the rest of its channel, until nothing else is in flight. Returns
    /// `false` if that does not change the order.
    pub(crate) fn delay_channel(&mut self, next: EnabledEvent) -> bool {
        let is_other =
            next.channel != EventChannel::Later && !self.delayed_channels.contains(&next.channel);
        if is_other {
            self.delayed_channels.push(next.channel);
            self.delayed_channels.order_by(Ord::cmp);
        }
        is_other
    }

    fn is_for_a_broker(&self, event: &ScheduledEvent) -> bool {
        let is_running = |broker: usize| self.brokers[broker].node.is_some();
        match event {
            ScheduledEvent::RequestArrives { conn, .. } => is_running(self.env.broker_of(*conn)),
            ScheduledEvent::Tick { broker, .. }
            | ScheduledEvent::FileDone { broker, .. }
            | ScheduledEvent::Recompressed { broker, .. }
            | ScheduledEvent::JobDone { broker, .. } => is_running(*broker),
            _ => false,
        }
    }

    /// Delivers an event, and optionally crashes the broker that handles it.
    pub(crate) fn deliver(&mut self, next: EnabledEvent, crash: Option<CrashPoint>) {
        // Nothing else was in flight.
        if self.delayed_channels.contains(&next.channel) {
            self.delayed_channels.clear();
        }
        let event = self.env.queue.remove(next.slot);
        // Events in flight take no time.
        if next.channel == EventChannel::Later {
            self.env.now_us = self.env.now_us.max(next.at_us);
        }
        if let Some(crash) = crash {
            self.env.choices = crash.choices();
        }
        self.dispatch(event);
        self.env.choices = ChoiceSource::all_default();
        self.advance();
        self.brokers.iter_mut().for_each(|broker| broker.disk.reset_queue_times());
    }

    /// Returns a hash of all state that determines the rest of the run: the brokers and their
    /// disks, the clients, the events in flight, and each client's history. The order of events
    /// across different clients is excluded.
    pub(crate) fn state_hash(&self) -> u64 {
        let mut hash = StateHasher(self.env.now_us);
        for broker in &self.brokers {
            hash.0 = mix(hash.0, broker.disk.state_hash());
            hash.update(format_args!("{:?}{}", broker.node, broker.incarnation));
        }
        hash.update(format_args!("{:?}{:?}", self.clients, self.delayed_channels));
        let now_us = self.env.now_us;
        let mut pending: Vec<(EventChannel, u64, String)> = Vec::new();
        for (_, at_us, event) in self.env.queue.pending() {
            let channel = channel(event, at_us <= now_us);
            let at_us = if channel == EventChannel::Later { at_us } else { 0 };
            pending.push((channel, at_us, format!("{event:?}")));
        }
        // Keep the order within each channel and ignore the order across channels.
        pending.order_by_key(|(channel, at_us, _)| (*channel, *at_us));
        hash.update(format_args!("{pending:?}"));
        for client in 0..self.clients.len() {
            let entries = &self.env.history.entries;
            let seen = entries.iter().filter(|entry| usize::from(entry.client) == client);
            seen.for_each(|entry| hash.update(format_args!("{:?}", entry.event)));
        }
        hash.0
    }
}

/// Hashes formatted text without allocating it.
struct StateHasher(u64);

impl StateHasher {
    fn update(&mut self, text: fmt::Arguments<'_>) {
        // `write_str` never fails.
        let _ = self.write_fmt(text);
    }
}

impl fmt::Write for StateHasher {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 = mix(self.0, hash_bytes(text.as_bytes()));
        Ok(())
    }
}
