//! Operations on the bucket: which are due, and what their answers lead to.

use alloc::collections::BTreeMap;

use super::begin::Phase;
use super::{Membership, Said};
use crate::cluster::bucket::{BucketOp, BucketResult, BucketTicket};
use crate::cluster::chain::journal::Journal;
use crate::cluster::chain::object::ObjectFault;
use crate::cluster::logs::checkpoint;
use crate::cluster::logs::compaction::Compaction;
use crate::cluster::logs::reads::Read;
use crate::cluster::logs::takeover;
use crate::cluster::metadata::entry::Entry;
use crate::cluster::{Life, Told, keys};
use crate::file::FilePath;
use crate::time::Timestamp;

/// Numbers that a journal has at most behind its checkpoint, give or take those on their way.
const NUMBERS_MAX: u64 = 256;

/// What an operation is for.
#[derive(Clone, Debug)]
pub(super) enum Purpose {
    Nothing,
    Probe,
    Predecessor,
    Seal,
    Metadata,
    Journal(Life, u64),
    Watch(Life),
    Takeover(Life, takeover::Part),
    Checkpoint(Life, checkpoint::Part),
    Read(Read),
    Compaction(Life),
    Sweep(Life),
    /// An object of the metadata, before its turn.
    Ahead(u64),
}

impl Membership {
    pub(super) fn emit(&mut self, purpose: Purpose, op: BucketOp) {
        let ticket = BucketTicket(self.next_ticket);
        self.next_ticket += 1;
        self.purposes.insert(ticket, purpose);
        self.said.push_back(Said::Op(ticket, op));
    }

    fn beat_ms(&self) -> u64 {
        (self.config.lease_ms / 3).max(1)
    }

    /// Begins everything that is due.
    pub(super) fn go_on(&mut self, now: Timestamp) {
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
        if !is_trying && !self.ahead.is_over(self.state.next()) {
            self.read_ahead();
        } else if !is_trying {
            let (writer, nonce) = (self.writer(), self.nonce());
            if let Some(op) = self.metadata.op(now, self.state.next(), writer, || nonce) {
                self.emit(Purpose::Metadata, op);
            }
        }
        self.write_journal(now);
        self.write_checkpoint(now);
        self.hand_over_due(now);
        let due = self.watches.iter_mut().filter_map(|(life, watch)| Some((*life, watch.op(now)?)));
        for (life, op) in due.collect::<alloc::vec::Vec<_>>() {
            self.emit(Purpose::Watch(life), op);
        }
        let own = self.writer();
        while let Some((part, op)) = self.takeovers.op(now) {
            self.emit(Purpose::Takeover(own, part), op);
        }
        self.compact(now);
        self.sweep();
        while let Some(taken) = self.takeovers.take() {
            self.begin_to_lead(taken);
        }
        while let Some((read, op)) = self.reads.op(now) {
            self.emit(Purpose::Read(read), op);
        }
    }

    /// A part of a file is to be read: whether that is an object, and not in the data directory.
    pub(crate) fn reads(&mut self, ticket: u64, path: &FilePath, part: (u64, u32)) -> bool {
        let Some(key) = keys::object(path) else { return false };
        let (position, length) = part;
        self.reads.begin(Read { ticket, key: key.into(), position, length });
        true
    }

    pub(super) fn writer(&self) -> Life {
        self.journal.as_ref().map(Journal::life).unwrap_or_default()
    }

    fn cannot_read(&mut self, fault: ObjectFault) {
        let reason = alloc::format!("what a member wrote cannot be read: {fault}");
        self.said.push_back(Said::Fault(reason));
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

    fn write_checkpoint(&mut self, now: Timestamp) {
        let nonce = self.nonce();
        let Some(journal) = &self.journal else { return };
        let (life, committed) = (journal.life(), journal.committed());
        let numbers = journal.end().saturating_sub(self.checkpoints.covers());
        let is_wanted = self.is_rootless
            || numbers > NUMBERS_MAX
            || self.grown_bytes > self.config.checkpoint_bytes;
        if is_wanted
            && self.checkpoints.is_free(journal.end())
            && self.takeovers.is_idle()
            && journal.is_cut()
            && !self.phase.is_leaving()
        {
            let (state, own) = (&self.state, self.config.member.id);
            let mut gone = alloc::vec::Vec::new();
            self.logs.retain(|(id, epoch), image| {
                let Some(placed) = state.partitions().get(id) else {
                    gone.extend(image.pieces.iter().map(|piece| (*id, piece.key(*id))));
                    return false;
                };
                let is_led = (placed.leader, placed.epoch) == (Some(own), *epoch);
                is_led || state.needs(life, *id, *epoch)
            });
            self.checkpoints.retire(gone.into_iter());
            let bytes = self.config.checkpoint_bytes;
            let covers = (journal.end(), self.state.next());
            let times = (self.wall_ms, self.config.producer_id_expiration_ms);
            self.checkpoints.begin(&self.logs, covers, bytes, times);
            (self.grown_bytes, self.is_rootless) = (0, false);
        }
        while let Some((part, op)) =
            self.checkpoints.op(now, (life, committed), &self.logs, || nonce)
        {
            self.emit(Purpose::Checkpoint(life, part), op);
        }
    }

    /// Hands partitions over, once all that was said of them is committed.
    fn hand_over_due(&mut self, now: Timestamp) {
        let Some(journal) = &self.journal else { return };
        if let Some(leaving) = &mut self.leaving {
            if !leaving.is_asked && journal.committed() >= leaving.end {
                leaving.is_asked = true;
                let (end, to) = (leaving.end, leaving.to.clone());
                // From the moment that it is written others may answer.
                to.keys().for_each(|id| self.checkpoints.keep_pieces(*id));
                let lost = to.keys().copied().collect();
                self.said.push_back(Said::News(Told::Lose(lost)));
                let entry = Entry::Move { to: to.into_iter().collect(), end };
                self.metadata.wish_as(journal.life(), entry);
            } else if leaving.is_asked && self.metadata.is_idle() {
                self.leaving = None;
                self.balance_at = Some(now.after_ms(self.config.lease_ms));
                let later = core::mem::take(&mut self.later);
                if !later.is_empty() {
                    self.hand_over(later);
                }
            }
        } else if self.balance_at.is_some_and(|at| at <= now) && self.takeovers.is_idle() {
            self.balance_at = None;
            let to: BTreeMap<_, _> =
                self.state.surplus(self.config.member.id).into_iter().collect();
            if !to.is_empty() {
                self.hand_over(to);
            }
        }
    }

    /// When something is due, without an answer of the bucket.
    pub(crate) fn next_timeout(&self) -> Option<Timestamp> {
        let of_phase = match &self.phase {
            Phase::Refused => return None,
            Phase::Trying { nonce: None, .. } => Some(self.again_at),
            Phase::Leaving(Some(_)) => Some(self.again_at).filter(|at| *at < Timestamp(u64::MAX)),
            Phase::Ending(_, watch) => watch.next_timeout(),
            _ => None,
        };
        let is_trying = matches!(self.phase, Phase::Trying { .. });
        let is_ahead = !self.ahead.is_over(self.state.next());
        let metadata = self.metadata.next_timeout().filter(|_| !is_trying && !is_ahead);
        let journal =
            self.journal.as_ref().and_then(|journal| journal.next_timeout(self.beat_ms()));
        let balance = self.balance_at.filter(|_| self.journal.is_some() && self.leaving.is_none());
        let watches = self.watches.values().filter_map(super::Watch::next_timeout);
        let others = [
            of_phase,
            metadata,
            journal,
            balance.filter(|_| self.takeovers.is_idle()),
            self.checkpoints.next_timeout(),
            self.takeovers.next_timeout(),
            self.reads.next_timeout(),
            self.compaction.as_ref().and_then(Compaction::next_timeout),
        ];
        others.into_iter().flatten().chain(watches).min()
    }

    /// The bucket has answered.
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
            Purpose::Checkpoint(life, part) => {
                let journal = self.journal.as_ref().filter(|journal| journal.life() == life);
                let Some(end) = journal.map(Journal::end) else { return };
                let (next, through) =
                    self.checkpoints.answered(now, (life, end), &mut self.logs, (part, result));
                if let Some(through) = through {
                    self.metadata.wish_as(life, Entry::Rooted { through });
                    self.may_compact = true;
                }
                next
            }
            purpose => return self.ended(now, purpose, result),
        };
        if let Some(op) = next {
            self.emit(purpose, op);
        }
    }

    /// Takes the answer to an operation that no other has to follow at once.
    fn ended(&mut self, now: Timestamp, purpose: Purpose, result: BucketResult) {
        let own = self.writer();
        match purpose {
            Purpose::Read(read) => {
                if let Some((ticket, result)) = self.reads.answered(now, read, result) {
                    self.said.push_back(Said::Read(ticket, result));
                }
            }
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
                    self.metadata.wish(Entry::End { life, end });
                }
            }
            Purpose::Sweep(life) => self.swept(life, result),
            Purpose::Ahead(number) => self.was_read(now, number, result),
            Purpose::Compaction(life) if life == own => self.compaction_answered(now, result),
            Purpose::Takeover(life, part) if life == own => {
                if let Err(fault) = self.takeovers.answered(now, part, result) {
                    self.cannot_read(fault);
                }
            }
            // What an earlier life has asked for.
            Purpose::Compaction(_) | Purpose::Takeover(..) => {}
            Purpose::Nothing
            | Purpose::Metadata
            | Purpose::Journal(..)
            | Purpose::Checkpoint(..) => {}
        }
    }
}
