//! Issues the bucket operations that are due and dispatches their results.

use super::ahead::Reading;
use super::purpose::{Errand, Purpose};
use super::{Membership, NodeState, Phase, Said};
use crate::cluster::chain::journal::Journal;
use crate::cluster::logs::takeover::Takeover;
use crate::cluster::metadata::entry::Entry;
use crate::cluster::{BucketOp, BucketOutcome, BucketResult, BucketTicket, Life, keys};
use crate::file::FilePath;
use crate::time::Timestamp;

impl Membership {
    pub(super) fn emit(&mut self, purpose: Purpose, op: BucketOp) {
        let ticket = BucketTicket(self.next_number());
        self.purposes.insert(ticket, purpose);
        self.said.push_back(Said::Op(ticket, op));
    }

    fn beat_ms(&self) -> u64 {
        (self.config.lease_ms / 3).max(1)
    }

    /// Starts all work that is due.
    pub(super) fn go_on(&mut self, now: Timestamp, node: NodeState<'_>) {
        if matches!(self.phase, Phase::Refused) {
            return;
        }
        self.advance(now);
        if self.journal.as_ref().is_some_and(|journal| journal.sealed_at().is_some())
            && !self.phase.is_leaving()
        {
            self.fall();
        }
        let is_trying = matches!(self.phase, Phase::Trying { .. });
        if !is_trying && self.ahead.reading != Reading::Over {
            self.read_ahead();
        } else if !is_trying {
            let (writer, nonce) = (self.writer(), self.nonce());
            if let Some(op) = self.metadata.op(now, self.state.next(), writer, || nonce) {
                self.emit(Purpose::Metadata, op);
            }
        }
        if let Some(journal) = &mut self.journal {
            journal.expects_more = node.has_more;
        }
        self.write_journal(now);
        self.hand_over_due(now);
        let due = self.watches.iter_mut().filter_map(|(life, watch)| Some((*life, watch.op(now)?)));
        for (life, op) in due.collect::<alloc::vec::Vec<_>>() {
            self.emit(Purpose::Watch(life), op);
        }
        self.take_over(now);
        self.keep_up(now, node.open);
        self.sweep(now);
        while let Some((block, op)) = self.reads.op() {
            self.errands.push(Errand::Read(block), op);
        }
        while let Some((ticket, read)) = self.reads.take() {
            self.said.push_back(Said::Read(ticket, read));
        }
        while let Some((number, op)) = self.errands.op(now) {
            self.emit(Purpose::Errand(number), op);
        }
        self.greet(now, node.is_importing);
    }

    /// Starts a ranged read if `path` refers to an object. Returns `false` if it is a file in the
    /// data directory.
    pub(crate) fn reads(&mut self, ticket: u64, path: &FilePath, part: (u64, u32)) -> bool {
        let Some(object) = keys::object(path) else { return false };
        let (position, length) = part;
        self.reads.begin(ticket, object, position..position + u64::from(length));
        true
    }

    pub(super) fn writer(&self) -> Life {
        self.journal.as_ref().map(Journal::life).unwrap_or_default()
    }

    fn write_journal(&mut self, now: Timestamp) {
        let beat_ms = self.beat_ms();
        loop {
            let ids = &mut self.ids;
            let Some(journal) = &mut self.journal else { return };
            let Some((number, op)) = journal.op(now, beat_ms, || ids.next_id().0) else { return };
            let life = journal.life();
            self.emit(Purpose::Journal(life, number), op);
        }
    }

    /// Returns the time at which work is next due, not counting results from the bucket.
    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        let of_phase = match &self.phase {
            Phase::Refused => return None,
            Phase::Trying { nonce: None, .. } => Some(self.again_at),
            Phase::Leaving(Some(_)) => Some(self.again_at).filter(|at| *at < Timestamp(u64::MAX)),
            Phase::Ending(_, watch) => watch.next_timeout(),
            _ => None,
        };
        let is_trying = matches!(self.phase, Phase::Trying { .. });
        let is_ahead = self.ahead.reading != Reading::Over;
        let metadata = self.metadata.next_timeout().filter(|_| !is_trying && !is_ahead);
        let journal =
            self.journal.as_ref().and_then(|journal| journal.next_timeout(self.beat_ms()));
        let watches = self.watches.values().filter_map(super::Watch::next_timeout);
        let others = [
            of_phase,
            metadata,
            journal,
            self.balance_at(),
            self.greetings.next_timeout(),
            self.cut_off_at().filter(|at| *at > self.now.at),
            self.journal.as_ref().filter(|_| !self.phase.is_leaving()).map(|_| self.upkeep.look_at),
            self.takeovers.values().filter_map(Takeover::next_timeout).min(),
            self.errands.next_timeout(),
        ];
        others.into_iter().flatten().chain(watches).min()
    }

    /// Handles the result of a bucket operation.
    pub(crate) fn bucket_answered(
        &mut self,
        now: Timestamp,
        ticket: BucketTicket,
        result: BucketResult,
    ) {
        let Some(purpose) = self.purposes.remove(&ticket) else { return };
        let next = match purpose.clone() {
            Purpose::Metadata => {
                let (next, object) = self.metadata.answered(now, self.config.poll_ms, result);
                if let Some(object) = object {
                    self.take_object(now, object);
                }
                next
            }
            Purpose::Journal(life, number) => {
                let journal = self.journal.as_mut().filter(|journal| journal.life() == life);
                let Some(journal) = journal else { return };
                let (next, turns) = journal.answered(now, number, result);
                self.confirmed(turns);
                next
            }
            purpose => return self.ended(now, purpose, result),
        };
        if let Some(op) = next {
            self.emit(purpose, op);
        }
    }

    /// Handles the result of an operation that needs no immediate follow-up operation.
    fn ended(&mut self, now: Timestamp, purpose: Purpose, result: BucketResult) {
        let own = self.writer();
        match purpose {
            Purpose::Probe => self.probed(now, &result),
            Purpose::Seal => self.sealed(now, result),
            Purpose::Predecessor => {
                let nonce = self.nonce();
                let Phase::Ending(_, watch) = &mut self.phase else { return };
                if let Some(end) = watch.answered(now, (own, nonce), result) {
                    self.predecessor_ended(end);
                }
            }
            Purpose::Watch(life) => {
                let nonce = self.nonce();
                let Some(watch) = self.watches.get_mut(&life) else { return };
                if let Some(end) = watch.answered(now, (own, nonce), result) {
                    tracing::warn!(
                        node_id = self.state.node_of(life),
                        "sealed a broker whose lease expired"
                    );
                    self.metadata.wish(Entry::End { life, end });
                }
            }
            Purpose::Errand(number) => {
                if let Some((errand, outcome)) = self.errands.answered(now, number, result) {
                    self.errand_ended(now, errand, outcome);
                }
            }
            Purpose::Nothing | Purpose::Metadata | Purpose::Journal(..) => {}
        }
    }

    fn errand_ended(&mut self, now: Timestamp, errand: Errand, outcome: BucketOutcome) {
        match errand {
            Errand::Ahead(number) => self.was_read(now, number, outcome),
            Errand::Volume => {}
            Errand::Read(block) => self.reads.answered(&block, outcome),
            Errand::Sweep(key) => self.swept(key, outcome),
            Errand::Takeover(number, part) => {
                let Some(takeover) = self.takeovers.get_mut(&number) else { return };
                if let Err(fault) = takeover.answered(now, part, outcome) {
                    let reason = alloc::format!(
                        "failed to decode an object of a previous leader during takeover: \
                             {fault} ({part:?})"
                    );
                    self.said.push_back(Said::Fault(reason));
                }
            }
            Errand::Checkpoint => self.checkpoint_grew(now),
            Errand::Rewrite(part) => self.rewrite_answered(part, outcome),
            Errand::Garbage => self.garbage_deleted(),
            Errand::Strays(of) => self.strays_listed(of, outcome),
        }
    }
}
