//! Joining and leaving the cluster. To join, a broker probes the bucket, reads the metadata, seals
//! its previous incarnation and writes a `Join` entry.

use alloc::vec::Vec;

use super::purpose::{Errand, Purpose};
use super::{Membership, Said};
use crate::cluster::bucket::{BucketOp, BucketOutcome, BucketResult};
use crate::cluster::chain::creation::{Creation, Next};
use crate::cluster::chain::journal::{Journal, Turn};
use crate::cluster::chain::object::Kind;
use crate::cluster::chain::watch::Watch;
use crate::cluster::metadata::entry::{Entry, FORMAT};
use crate::cluster::{Life, Told, keys};
use crate::mark;
use crate::time::Timestamp;

/// The membership phase of a broker.
#[derive(Clone, Debug)]
pub(super) enum Phase {
    /// Probing whether the bucket enforces conditional PUTs. `nonce` identifies the probe object,
    /// and `is_created` is set once the first PUT has succeeded.
    Trying { nonce: Option<u128>, is_created: bool },
    /// The bucket cannot be used.
    Refused,
    /// Reading the metadata.
    Reading,
    /// The bucket has no metadata, so the first object is being written.
    Founding,
    /// Sealing the previous incarnation.
    Ending(Life, Watch),
    /// Writing the `Join` entry.
    Joining,
    /// The broker has joined the cluster.
    Member,
    /// Draining the journal and then sealing it.
    Leaving(Option<Creation>),
}

impl Default for Phase {
    fn default() -> Self {
        Self::Trying { nonce: None, is_created: false }
    }
}

impl Phase {
    pub(super) const fn is_leaving(&self) -> bool {
        matches!(self, Self::Leaving(_))
    }
}

impl Membership {
    /// Performs the next step of the current phase, if it is due.
    pub(super) fn advance(&mut self, now: Timestamp) {
        match &mut self.phase {
            Phase::Trying { nonce: None, .. } if self.again_at <= now => self.try_bucket(),
            Phase::Reading if self.metadata.is_current() && self.state.next() == 0 => {
                let records = self.config.founding.clone();
                self.metadata.wish(Entry::Found { format: FORMAT });
                self.metadata.wish(Entry::Records { proposal: u64::MAX, records });
                self.phase = Phase::Founding;
            }
            Phase::Founding if self.state.next() > 0 => {
                // The cluster now exists, whichever broker wrote the first object.
                self.metadata.keep(|_| false);
                self.phase = Phase::Reading;
            }
            Phase::Reading if self.metadata.is_current() => self.seek_place(),
            Phase::Ending(life, _) if !self.state.lives(*life) => self.seek_place(),
            Phase::Ending(_, watch) => {
                if let Some(op) = watch.op(now) {
                    self.emit(Purpose::Predecessor, op);
                }
            }
            Phase::Joining if self.metadata.is_idle() => self.joined(now),
            Phase::Leaving(_) => self.go_on_leaving(now),
            _ => {}
        }
    }

    /// Starts the probe: two conditional PUTs of the same key, of which the second must be
    /// rejected.
    fn try_bucket(&mut self) {
        let nonce = self.nonce();
        self.phase = Phase::Trying { nonce: Some(nonce), is_created: false };
        self.emit(Purpose::Probe, Self::probe(nonce));
    }

    fn probe(nonce: u128) -> BucketOp {
        BucketOp::Create { key: keys::probe(nonce), data: Vec::new() }
    }

    pub(super) fn probed(&mut self, now: Timestamp, result: &BucketResult) {
        let Phase::Trying { nonce: Some(nonce), is_created } = &mut self.phase else { return };
        let key = keys::probe(*nonce);
        match (*is_created, result) {
            (false, Ok(BucketOutcome::Done)) => {
                *is_created = true;
                let again = Self::probe(*nonce);
                self.emit(Purpose::Probe, again);
            }
            (true, Ok(BucketOutcome::Exists)) => {
                self.phase = Phase::Reading;
                self.emit(Purpose::Nothing, BucketOp::Delete { key });
            }
            (true, Ok(BucketOutcome::Done)) => {
                self.phase = Phase::Refused;
                self.emit(Purpose::Nothing, BucketOp::Delete { key });
                let reason = "the bucket cannot be used: a conditional PUT overwrote an existing \
                              object, so two brokers could both lead a partition";
                self.said.push_back(Said::Fault(reason.into()));
            }
            _ => {
                self.phase = Phase::default();
                self.again_at = self.pause.next(now);
            }
        }
    }

    /// Joins, or first seals the previous incarnation. The seal is immediate if that process is
    /// known to be dead.
    fn seek_place(&mut self) {
        let own = &self.config.member;
        let Some(before) = self.state.members().get(&own.id) else {
            self.metadata.wish(Entry::Join { member: own.clone() });
            self.phase = Phase::Joining;
            return;
        };
        // Two processes cannot listen on the same address.
        let is_over = !self.is_replaced && before.member == *own;
        let life = before.life;
        let watch = if is_over {
            Watch::of_the_dead(life)
        } else {
            tracing::warn!(
                node_id = own.id,
                address = %alloc::format!("{}:{}", before.member.host, before.member.port),
                "node.id is in use by another broker; waiting for its lease to expire"
            );
            Watch::new(life, self.config.lease_ms)
        };
        self.phase = Phase::Ending(life, watch);
    }

    /// Records the seal of the previous incarnation and joins.
    pub(super) fn predecessor_ended(&mut self, end: u64) {
        let Phase::Ending(life, _) = self.phase else { return };
        self.metadata.wish(Entry::End { life, end });
        self.metadata.wish(Entry::Join { member: self.config.member.clone() });
        self.phase = Phase::Joining;
    }

    /// Starts a new incarnation once the `Join` entry is written, unless another process joined
    /// first.
    fn joined(&mut self, now: Timestamp) {
        let joined = self.state.members().get(&self.config.member.id);
        let Some(life) = joined.map(|joined| joined.life).filter(|life| Some(*life) == self.asked)
        else {
            self.is_replaced = joined.is_some();
            return self.seek_place();
        };
        mark!(MemberJoined);
        self.phase = Phase::Member;
        self.journal = Some(Journal::new(now, life, self.config.linger_ms));
        self.tell_all(now);
        self.members_changed(now);
    }

    /// Ends the incarnation after its journal was sealed. Its uncommitted turns will never be
    /// committed.
    pub(super) fn fall(&mut self) {
        let Some(mut journal) = self.journal.take() else { return };
        mark!(MemberSealed);
        let life = journal.life();
        if !self.phase.is_leaving() {
            tracing::warn!(
                "this broker's lease expired and it was sealed; other brokers take over its \
                 partitions"
            );
        }
        self.said.retain(|said| !matches!(said, Said::News(Told::Lead(..) | Told::InLine(_))));
        self.said.push_front(Said::News(Told::Fell));
        let lost = journal.give_up().into_iter().map(|turn| {
            let Turn { id, mut fenced, changed } = turn;
            fenced.extend(changed);
            Turn { id, fenced, changed: Vec::new() }
        });
        let lost: Vec<_> = lost.collect();
        self.confirmed(lost);
        if let Some(end) = journal.sealed_at().filter(|_| self.state.lives(life)) {
            // The broker that wrote the seal may crash before recording it in the metadata.
            self.metadata.wish(Entry::End { life, end });
        }
        self.logs.clear();
        self.upkeep = Default::default();
        self.errands.forget(Errand::is_of_a_life);
        self.takeovers.clear();
        self.watches.clear();
        self.rewriting = Default::default();
        self.handover = Default::default();
        if self.phase.is_leaving() {
            // Do not retry the broker's own seal: the incarnation has ended either way.
            self.phase = Phase::Leaving(None);
        } else {
            self.is_replaced = self.state.members().contains_key(&self.config.member.id)
                && !self.state.lives(life);
            self.phase = Phase::Reading;
        }
    }

    /// Advances a graceful leave: waits until all turns are committed, then seals the journal. The
    /// seal is recorded in the metadata afterwards.
    fn go_on_leaving(&mut self, now: Timestamp) {
        let nonce = self.nonce();
        let Some(journal) = &mut self.journal else { return };
        let life = journal.life();
        let Phase::Leaving(seal) = &mut self.phase else { return };
        if seal.is_none() && journal.is_idle() && journal.sealed_at().is_none() {
            let end = journal.close();
            let own = self.config.member.id;
            let led = self.state.partitions().iter().filter(|(_, it)| it.leader == Some(own));
            let lost = led.map(|(id, _)| *id).collect();
            self.said.push_back(Said::News(Told::Lose(lost)));
            let stamp = (Kind::Seal, life, nonce);
            let creation = Creation::new(keys::journal(life, end), stamp, Vec::new());
            let op = creation.op();
            *seal = Some(creation);
            self.again_at = Timestamp(u64::MAX);
            return self.emit(Purpose::Seal, op);
        }
        if let Some(creation) = seal.as_ref().filter(|_| self.again_at <= now) {
            let op = creation.op();
            self.again_at = Timestamp(u64::MAX);
            self.emit(Purpose::Seal, op);
        }
    }

    /// Handles the result of sealing this broker's own journal.
    pub(super) fn sealed(&mut self, now: Timestamp, result: BucketResult) {
        let Phase::Leaving(Some(seal)) = &mut self.phase else { return };
        match seal.answered(now, result) {
            Next::Op(op) => self.emit(Purpose::Seal, op),
            Next::Later(at) => self.again_at = at,
            // Ending the incarnation also writes its `End` entry to the metadata.
            Next::Own | Next::Others(_) => self.fall(),
        }
    }
}
