//! Steps a world one event at a time, in an order that the caller chooses.
//!
//! Network and disk latencies are arbitrary: any event in flight may come next, provided that each
//! connection and each disk I/O queue stays in order. Time advances only when nothing is in flight,
//! and then jumps to the next timer. An exhaustive search therefore does not visit the same state
//! at many different times.

use core::fmt::{self, Write as _};

use verdict_core::io::Lane;

use super::queue::Happening;
use super::{Phase, World};
use crate::choices::{Choice, Label, Recording, Source};
use crate::trace::{hash_bytes, mix};

/// A FIFO channel: the events in one channel are delivered in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Channel {
    ToBroker(u64),
    ToClient(u64),
    Disk(usize, Lane),
    Job(usize, u64),
    Client(u16),
    Timer(usize),
    /// An event that is delivered only at its scheduled time.
    Later,
}

/// An event that can be delivered next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Next {
    slot: usize,
    at_us: u64,
    channel: Channel,
    /// Whether the event is an input to a running broker, which can crash while handling it.
    pub(crate) is_brokers: bool,
}

fn channel(happening: &Happening, is_due: bool) -> Channel {
    match happening {
        Happening::Arrive { conn, .. } | Happening::ConnClosed { conn } => {
            Channel::ToBroker(conn.0)
        }
        Happening::Answer { conn, .. } | Happening::Cut { conn, .. } => Channel::ToClient(conn.0),
        Happening::FileDone { broker, lane, .. } => Channel::Disk(*broker, *lane),
        Happening::JobDone { broker, ticket, .. } => Channel::Job(*broker, ticket.0),
        Happening::Wake { client } if is_due => Channel::Client(*client),
        Happening::Tick { broker, .. } if is_due => Channel::Timer(*broker),
        _ => Channel::Later,
    }
}

/// The point at which a broker crashes while handling its next input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Death {
    /// The number of outputs before the crash.
    pub(crate) outputs: u32,
    /// Whether this is a power loss, which discards unsynced data, or only a process crash.
    pub(crate) is_power: bool,
}

impl Death {
    /// Returns the choices that cause this crash.
    fn choices(self) -> Source {
        let mut recording = Recording::default();
        let mut pick = |label, n, picked| recording.push((label, 0), Choice { n, picked });
        pick(Label::Crash, 2, 1);
        pick(Label::CrashOutput, 8, self.outputs);
        pick(Label::Death, 4, if self.is_power { 0 } else { 3 });
        Source::recorded(&recording)
    }
}

impl World {
    /// Runs in the default order until the work phase starts.
    pub(crate) fn begin(&mut self) {
        self.start();
        while self.phase == Phase::Create && self.step() {}
    }

    /// Returns whether the run is in the work phase. Later phases use the default order.
    pub(crate) fn is_working(&self) -> bool {
        self.phase == Phase::Work
    }

    /// Runs to the end in the default order.
    pub(crate) fn finish(&mut self) {
        while self.is_working()
            && let Some(&next) = self.nexts().first()
        {
            self.take(next, None);
        }
        while self.step() {}
        self.look_at_bystanders();
    }

    /// Returns the events that can be delivered next, with the default one first. Empty if no event
    /// is left.
    pub(crate) fn nexts(&self) -> Vec<Next> {
        let now_us = self.env.now_us;
        let mut taken = Vec::new();
        let mut nexts = Vec::new();
        let (mut late, mut later) = (Vec::new(), None);
        for (slot, at_us, happening) in self.env.queue.pending() {
            let channel = channel(happening, at_us <= now_us);
            let is_brokers = self.is_for_a_broker(happening);
            let next = Next { slot, at_us, channel, is_brokers };
            if channel == Channel::Later {
                later = later.or(Some(next));
            } else if !taken.contains(&channel) {
                taken.push(channel);
                let held_up = self.late.contains(&channel);
                if held_up { &mut late } else { &mut nexts }.push(next);
            }
        }
        for others in [late, later.into_iter().collect()] {
            if nexts.is_empty() {
                nexts = others;
            }
        }
        nexts
    }

    /// Delays an event, and the rest of its channel, until nothing else is in flight. Returns
    /// `false` if that does not change the order.
    pub(crate) fn hold_up(&mut self, next: Next) -> bool {
        let is_other = next.channel != Channel::Later && !self.late.contains(&next.channel);
        if is_other {
            self.late.push(next.channel);
            self.late.sort_unstable();
        }
        is_other
    }

    fn is_for_a_broker(&self, happening: &Happening) -> bool {
        let lives = |broker: usize| self.brokers[broker].node.is_some();
        match happening {
            Happening::Arrive { conn, .. } => lives(self.env.broker_of(*conn)),
            Happening::Tick { broker, .. }
            | Happening::FileDone { broker, .. }
            | Happening::JobDone { broker, .. } => lives(*broker),
            _ => false,
        }
    }

    /// Delivers an event, and optionally crashes the broker that handles it.
    pub(crate) fn take(&mut self, next: Next, death: Option<Death>) {
        // Nothing else was in flight.
        if self.late.contains(&next.channel) {
            self.late.clear();
        }
        let happening = self.env.queue.remove(next.slot);
        // Events in flight take no time.
        if next.channel == Channel::Later {
            self.env.now_us = self.env.now_us.max(next.at_us);
        }
        if let Some(death) = death {
            self.env.choices = death.choices();
        }
        self.happen(happening);
        self.env.choices = Source::dull();
        self.advance();
        self.brokers.iter_mut().for_each(|broker| broker.disk.take_no_time());
    }

    /// Returns a hash of all state that determines the rest of the run: the brokers and their
    /// disks, the clients, the events in flight, and each client's history. The order of events
    /// across different clients is excluded.
    pub(crate) fn state(&self) -> u64 {
        let mut hash = Hash(self.env.now_us);
        for broker in &self.brokers {
            hash.0 = mix(hash.0, broker.disk.state());
            hash.take(format_args!("{:?}{}", broker.node, broker.life));
        }
        hash.take(format_args!("{:?}{:?}", self.clients, self.late));
        let now_us = self.env.now_us;
        let mut pending: Vec<(Channel, u64, String)> = Vec::new();
        for (_, at_us, happening) in self.env.queue.pending() {
            let channel = channel(happening, at_us <= now_us);
            let at_us = if channel == Channel::Later { at_us } else { 0 };
            pending.push((channel, at_us, format!("{happening:?}")));
        }
        // Keep the order within each channel and ignore the order across channels.
        pending.sort_by_key(|(channel, at_us, _)| (*channel, *at_us));
        hash.take(format_args!("{pending:?}"));
        for client in 0..self.clients.len() {
            let entries = &self.env.history.entries;
            let seen = entries.iter().filter(|entry| usize::from(entry.client) == client);
            seen.for_each(|entry| hash.take(format_args!("{:?}", entry.event)));
        }
        hash.0
    }
}

/// Hashes formatted text without allocating it.
struct Hash(u64);

impl Hash {
    fn take(&mut self, text: fmt::Arguments<'_>) {
        // `write_str` never fails.
        self.write_fmt(text).unwrap_or(());
    }
}

impl fmt::Write for Hash {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 = mix(self.0, hash_bytes(text.as_bytes()));
        Ok(())
    }
}
