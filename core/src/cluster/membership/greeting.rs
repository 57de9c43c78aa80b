//! Members [greet](crate::cluster::greeting) each other: all of them after a change of the metadata, and
//! those that they watch now and then. Nothing that is promised rests on it.
//!
//! * A client that has changed something finds it changed at every member.
//! * A member that reaches the bucket and no other member, or that none reaches, steps aside: no
//!   transaction can go on between its partitions and theirs.

use alloc::collections::{BTreeMap, VecDeque};

use super::{Membership, Said};
use crate::cluster::metadata::entry::Entry;
use crate::cluster::{Life, NodeId};
use crate::time::Timestamp;

/// How long a member may take to read what it is told of, at most, in ms.
const READING_MS_MAX: u64 = 1_000;

/// Another member.
#[derive(Clone, Debug, Default)]
struct Other {
    node: NodeId,
    /// The greeting under way: its number, and the end of the metadata that it tells.
    asked: Option<(u64, u64)>,
    /// Where the metadata end that it was told of.
    has_read: u64,
    /// Nobody waits for it.
    is_silent: bool,
    /// When the last greeting began or ended.
    last_at: Timestamp,
}

/// Greetings, both ways.
#[derive(Clone, Debug, Default)]
pub(super) struct Greetings {
    others: BTreeMap<Life, Other>,
    /// Ends of the metadata behind own changes, and until when others are waited for to have them.
    unspread: VecDeque<(u64, Timestamp)>,
    /// Greetings of others: the request's number, what is to be read before the answer, and until when.
    unanswered: VecDeque<(u64, u64, Timestamp)>,
    /// When somebody answered last, and when somebody greeted.
    reached_at: Timestamp,
    greeted_at: Timestamp,
    /// When the others are looked at next.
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

    /// Others are there, or not any more.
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

    /// This member has written what concerns the others.
    pub(super) fn spread(&mut self, now: Timestamp) {
        let until = now.after_ms(self.reading_ms() * 3 / 2);
        self.greetings.unspread.push_back((self.state.next(), until));
        self.greetings.next_at = Some(now);
    }

    /// Whether all who can be told have the metadata below a number.
    pub(crate) fn has_spread(&self, end: u64) -> bool {
        self.greetings.unspread.front().is_none_or(|(first, _)| *first > end)
    }

    /// Greets and answers as is due. A new partition is not there for clients while it is imported.
    pub(super) fn greet(&mut self, now: Timestamp, is_importing: bool) {
        // The node hears first what was read.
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

    /// A greeting of this member has ended.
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

    /// Another member says that the metadata end here.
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
        // The dead do not answer either, and nothing is to be handed to them.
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
                    "no other member is reached, or none reaches this one: it leads nothing meanwhile"
                );
            }
            (false, false) => tracing::info!("other members are reached again"),
            _ => return,
        }
        self.metadata.wish_as(self.writer(), Entry::Aside { is_so: is_alone });
    }
}
