//! Brokers [ping](crate::cluster::greeting) all other brokers after a metadata change, and
//! periodically ping those that they monitor. No safety guarantee depends on pings. They serve two
//! purposes:
//!
//! * A client that has changed the metadata sees the change on every broker.
//! * A broker that reaches the bucket but cannot reach any other broker, or cannot be reached by
//!   any, marks itself as isolated and gives up its partitions. No transaction could span its
//!   partitions and theirs.

use alloc::collections::{BTreeMap, VecDeque};

use super::{Membership, Said};
use crate::cluster::metadata::entry::Entry;
use crate::cluster::{Life, NodeId};
use crate::time::Timestamp;

/// The maximum time that a broker may take to read announced metadata before it responds to a ping,
/// in ms.
const READING_MS_MAX: u64 = 1_000;

/// The ping state of another broker.
#[derive(Clone, Debug, Default)]
struct Other {
    node: NodeId,
    /// The ping in flight: its id and the metadata end that it announces.
    asked: Option<(u64, u64)>,
    /// The metadata end announced by the last completed ping.
    has_read: u64,
    /// Whether the broker is unresponsive, so that propagation does not wait for it.
    is_silent: bool,
    /// The time at which the last ping started or completed.
    last_at: Timestamp,
}

/// The state of outgoing and incoming pings.
#[derive(Clone, Debug, Default)]
pub(super) struct Greetings {
    others: BTreeMap<Life, Other>,
    /// The metadata end after each of this broker's changes, with the deadline for the other
    /// brokers to read it.
    unspread: VecDeque<(u64, Timestamp)>,
    /// Incoming pings that await a response: the request id, the metadata end to reach first, and
    /// the deadline.
    unanswered: VecDeque<(u64, u64, Timestamp)>,
    /// The time of the last ping response, and (next field) of the last incoming ping.
    reached_at: Timestamp,
    greeted_at: Timestamp,
    /// The time of the next check for pings to send.
    next_at: Option<Timestamp>,
}

impl Greetings {
    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        let unspread = self.unspread.front().map(|(_, until)| *until);
        let unanswered = self.unanswered.front().map(|(.., until)| *until);
        [self.next_at, unspread, unanswered].into_iter().flatten().min()
    }
}

impl Membership {
    fn reading_ms(&self) -> u64 {
        (self.config.lease_ms / 8).min(READING_MS_MAX)
    }

    /// Updates the set of peers after a membership change.
    pub(super) fn meet(&mut self, now: Timestamp) {
        let (greetings, own) = (&mut self.greetings, self.config.member.id);
        let mut known = core::mem::take(&mut greetings.others);
        for (&node, joined) in self.state.members().iter().filter(|(node, _)| **node != own) {
            let other = known.remove(&joined.life).unwrap_or(Other { node, ..Other::default() });
            greetings.others.insert(joined.life, other);
        }
        if self.journal.is_none() || self.state.takes_partitions(own) {
            (greetings.reached_at, greetings.greeted_at) = (now, now);
        }
        greetings.next_at = Some(now);
    }

    /// Starts announcing a metadata change made by this broker.
    pub(super) fn spread(&mut self, now: Timestamp) {
        let until = now.after_ms(self.reading_ms() * 3 / 2);
        self.greetings.unspread.push_back((self.state.next(), until));
        self.greetings.next_at = Some(now);
    }

    /// Returns whether all responsive brokers have read this broker's metadata changes below `end`.
    pub(crate) fn has_spread(&self, end: u64) -> bool {
        self.greetings.unspread.front().is_none_or(|(first, _)| *first > end)
    }

    /// Sends the pings and ping responses that are due. Both wait for logs that are being loaded,
    /// because clients cannot use a new partition until then.
    pub(super) fn greet(&mut self, now: Timestamp, is_importing: bool) {
        // Let the broker apply the metadata that was read first.
        if !self.said.is_empty() {
            return;
        }
        let Greetings { others, unspread, unanswered, next_at, .. } = &mut self.greetings;
        while let Some((id, ..)) = unanswered.pop_front_if(|(_, end, until)| {
            *until <= now || (*end <= self.state.next() && !is_importing)
        }) {
            self.said.push_back(Said::GreetedBack(id));
        }
        let has_all = |other: &Other, end| other.is_silent || other.has_read >= end;
        while let Some((end, _)) = unspread.pop_front_if(|(end, until)| {
            *until <= now || (!is_importing && others.values().all(|other| has_all(other, *end)))
        }) {
            others.values_mut().for_each(|other| other.is_silent |= other.has_read < end);
        }
        if next_at.take_if(|at| *at <= now).is_some() && !self.contacts.is_empty() {
            self.send_greetings(now);
            self.step_aside_or_back(now);
        }
    }

    fn send_greetings(&mut self, now: Timestamp) {
        let (greetings, lease_ms) = (&mut self.greetings, self.config.lease_ms);
        let owed = greetings.unspread.back().map_or(0, |(end, _)| *end);
        for (life, other) in &mut greetings.others {
            let rest_ms = match other.asked {
                Some(_) => lease_ms,
                None if other.has_read < owed && !other.is_silent => 0,
                None if other.is_silent || self.watches.contains_key(life) => lease_ms / 6,
                None => continue,
            };
            if other.last_at.after_ms(rest_ms) <= now {
                self.last_number += 1;
                (other.asked, other.last_at) = (Some((self.last_number, self.state.next())), now);
                self.said.push_back(Said::Greeting(self.last_number, other.node));
            }
        }
        greetings.next_at = (!greetings.others.is_empty()).then(|| now.after_ms(lease_ms / 12));
    }

    /// Handles the completion of a ping that this broker sent.
    pub(crate) fn greeting_ended(&mut self, now: Timestamp, number: u64, is_answered: bool) {
        let greetings = &mut self.greetings;
        for other in greetings.others.values_mut() {
            if let Some((_, end)) = other.asked.take_if(|(asked, _)| *asked == number) {
                (other.has_read, other.is_silent, other.last_at) = (end, !is_answered, now);
            }
        }
        if is_answered {
            greetings.reached_at = now;
        }
        greetings.next_at = Some(now);
    }

    /// Handles a ping from another broker that announces the metadata end `end`.
    pub(crate) fn greeted(&mut self, now: Timestamp, id: u64, end: u64) {
        self.greetings.greeted_at = now;
        self.greetings.unanswered.push_back((id, end, now.after_ms(self.reading_ms())));
        if end > self.state.next() {
            self.metadata.look_at_once();
        }
    }

    fn step_aside_or_back(&mut self, now: Timestamp) {
        let (own, lease_ms) = (self.config.member.id, self.config.lease_ms);
        if self.journal.is_none() || !self.metadata.is_idle() {
            return;
        }
        let since = self.greetings.reached_at.min(self.greetings.greeted_at);
        let is_alone = now.ms_since(since) > lease_ms / 2;
        // Crashed brokers do not respond either, and must not be handed partitions.
        let others_live = || {
            self.greetings.others.iter().any(|(life, other)| {
                let alive_at = self.watches.get(life).map(super::Watch::alive_at);
                alive_at > Some(since.after_ms(lease_ms / 4))
                    && self.state.takes_partitions(other.node)
            })
        };
        match (self.state.takes_partitions(own), is_alone) {
            (true, true) if others_live() => {
                tracing::warn!(
                    "this broker cannot reach any other broker or cannot be reached; \
                         handing over its partitions"
                );
            }
            (false, false) => tracing::info!("connectivity to other brokers restored"),
            _ => return,
        }
        self.metadata.wish_as(self.writer(), Entry::Aside { is_so: is_alone });
    }
}
