//! Checks that a joining process uses the same journal bucket as the live brokers, and not a copy.
//!
//! Brokers on different copies would see each other's journals stop, and seal them too early. Nothing that
//! is stored identifies a copy, and a replica even receives the new writes, so both directions are tested:
//!
//! 1. The process writes a token to its journal bucket, and a `Challenge` entry to the metadata.
//! 2. A live broker looks for the token in its journal bucket, writes a reply there if it finds it, and
//!    then writes a `Response` entry.
//! 3. The process may join if it finds the reply, for as long as that broker is live.
//!
//! Without a response, it may join once it has sealed every broker that should have responded. A broker that
//! runs on another copy responds before that, unless it stalls for a lease or its copy is unavailable. The
//! process therefore reads the marker of a retired bucket again, which makes the driver compare a database with
//! what the other brokers have recorded meanwhile.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use verdict_collections::{ChunkMap, ChunkSet};

use super::Membership;
use super::join_and_leave::MembershipPhase;
use super::op_kind::{BucketOpKind, CheckOpKind, Exchange, RetriedOpKind};
use super::outbox::Outbox;
use super::probe::ProbeCleanup;
use super::view::ClusterView;
use crate::cluster::chain::failure_detector::{FailureDetector, SealWriter};
use crate::cluster::metadata::entry::MetadataEntry;
use crate::cluster::{BucketOp, BucketOutcome, BucketResult, Incarnation, keys};
use crate::time::Timestamp;

/// Another starting broker may delete an old token, so one failure proves nothing.
const FAILURES_MAX: u32 = 2;

/// What the joining process knows about a live broker.
#[derive(Clone, Debug)]
enum Member {
    Unasked,
    Asked(Box<FailureDetector>),
    Sealed,
}

/// The stage of this process's challenge, with its token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Idle,
    WritingToken(u128),
    WritingChallenge(u128),
    AwaitingResponse(u128),
    ReadingReply(u128),
    /// This broker has confirmed the journal bucket, which counts while it is live.
    Confirmed(Incarnation),
}

impl Stage {
    const fn token(self) -> Option<u128> {
        match self {
            Self::WritingToken(token)
            | Self::WritingChallenge(token)
            | Self::AwaitingResponse(token)
            | Self::ReadingReply(token) => Some(token),
            Self::Idle | Self::Confirmed(_) => None,
        }
    }

    /// Returns whether a new challenge may replace the current one.
    const fn may_restart(self) -> bool {
        matches!(self, Self::Idle | Self::AwaitingResponse(_) | Self::Confirmed(_))
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct JournalCheck {
    members: ChunkMap<Incarnation, Member>,
    /// The live incarnations whose process is known to have ended.
    dead: ChunkSet<Incarnation>,
    stage: Stage,
    failures: u32,
}

fn token_key(token: u128) -> String {
    format!("{}{token:032x}", keys::JOURNAL_PROBES)
}

fn reply_key(token: u128) -> String {
    format!("{}-reply", token_key(token))
}

fn create(key: String) -> BucketOp {
    BucketOp::Create { key, data: Vec::from([Bytes::from_static(b"\n")]) }
}

fn push(out: &mut Outbox, kind: CheckOpKind, op: BucketOp) {
    out.retries.push(RetriedOpKind::JournalCheck(kind), op);
}

impl JournalCheck {
    pub(super) fn has_passed(&self, view: &ClusterView) -> bool {
        let is_excused = |incarnation| {
            self.dead.contains(&incarnation)
                || matches!(self.members.get(&incarnation), Some(Member::Sealed))
        };
        !view.config.has_journal_bucket
            || matches!(self.stage, Stage::Confirmed(it) if view.state.is_live(it))
            || view.incarnations().all(|(incarnation, _)| is_excused(incarnation))
    }

    pub(super) fn note_dead(&mut self, incarnation: Incarnation) {
        self.dead.insert(incarnation);
    }

    pub(super) fn has_sealed(&self, incarnation: Incarnation) -> bool {
        matches!(self.members.get(&incarnation), Some(Member::Sealed))
    }

    pub(super) fn detectors(
        &mut self,
    ) -> impl Iterator<Item = (Incarnation, &mut FailureDetector)> {
        self.members.iter_mut().filter_map(|(incarnation, member)| match member {
            Member::Asked(detector) => Some((*incarnation, &mut **detector)),
            _ => None,
        })
    }

    pub(super) fn next_timeout(&self) -> Option<Timestamp> {
        let timeouts = self.members.values().filter_map(|member| match member {
            Member::Asked(detector) => detector.next_timeout(),
            _ => None,
        });
        timeouts.min()
    }

    pub(super) fn on_detector_result(
        &mut self,
        now: Timestamp,
        incarnation: Incarnation,
        writer: SealWriter,
        result: BucketResult,
    ) {
        if let Some(member) = self.members.get_mut(&incarnation)
            && let Member::Asked(detector) = member
            && detector.on_result(now, writer, result).is_some()
        {
            *member = Member::Sealed;
        }
    }

    /// Forgets the silence of the brokers, which only counts while the current challenge has no response.
    fn stop_waiting(&mut self, out: &mut Outbox) {
        out.ignore_results(|kind| matches!(kind, BucketOpKind::AskedBroker(_)));
        for member in self.members.values_mut() {
            if matches!(member, Member::Asked(_) | Member::Sealed) {
                *member = Member::Unasked;
            }
        }
    }

    fn discard_token(&mut self, now: Timestamp, cleanup: &mut ProbeCleanup, out: &mut Outbox) {
        if let Some(token) = self.stage.token() {
            self.stage = Stage::Idle;
            out.metadata.retain(|entry| !matches!(entry, MetadataEntry::Challenge { .. }));
            cleanup.add_shared(now, [token_key(token), reply_key(token)]);
        }
    }

    /// Follows the challenges of this process and of others.
    pub(super) fn on_metadata_object(
        &mut self,
        entries: &[MetadataEntry],
        own: Option<Incarnation>,
        view: &ClusterView,
        out: &mut Outbox,
    ) {
        for entry in entries {
            match *entry {
                MetadataEntry::Challenge { token, dead } => {
                    self.dead.extend(dead);
                    if self.stage.token() == Some(token) {
                        self.stage = Stage::AwaitingResponse(token);
                        self.wait_for_responses(view);
                    } else if let Some(from) = own.filter(|it| view.state.is_live(*it)) {
                        let read = BucketOp::look_for(token_key(token));
                        push(out, CheckOpKind::ReadToken(Exchange { token, from }), read);
                    }
                }
                MetadataEntry::Response { token, from } if self.stage.token() == Some(token) => {
                    self.stop_waiting(out);
                    self.stage = Stage::ReadingReply(token);
                    let read = BucketOp::look_for(reply_key(token));
                    push(out, CheckOpKind::ReadReply(Exchange { token, from }), read);
                }
                // One response is enough.
                MetadataEntry::Response { token, .. } => out.metadata.retain(
                    |own| !matches!(own, MetadataEntry::Response { token: it, .. } if *it == token),
                ),
                _ => {}
            }
        }
    }

    fn wait_for_responses(&mut self, view: &ClusterView) {
        for broker in view.state.members().values() {
            if let Some(member @ Member::Unasked) = self.members.get_mut(&broker.incarnation) {
                // No ping announces the challenge, so the broker first has to poll.
                let wait_ms = view.leases.of(broker) + view.config.poll_ms;
                *member =
                    Member::Asked(Box::new(FailureDetector::new(broker.incarnation, wait_ms)));
            }
        }
    }
}

impl Membership {
    pub(super) fn advance_journal_check(&mut self, now: Timestamp) {
        let Self { journal_check: check, view, out, probe_cleanup, .. } = self;
        if !view.config.has_journal_bucket {
            return;
        }
        check.dead.retain(|incarnation| view.state.is_live(*incarnation));
        check.members.retain(|it, _| view.state.is_live(*it) && !check.dead.contains(it));
        let is_joining =
            self.gate.is_holding() || matches!(view.phase, MembershipPhase::SealingPredecessor(..));
        if !is_joining {
            // A process that has asked its predecessor to leave is about to need the result again.
            if view.journal.is_some() || view.phase.is_leaving() {
                check.members = ChunkMap::new();
                check.discard_token(now, probe_cleanup, out);
            }
            return;
        }
        if check.has_passed(view) {
            return;
        }
        for (incarnation, _) in view.incarnations().filter(|it| !check.dead.contains(&it.0)) {
            check.members.entry(incarnation).or_insert(Member::Unasked);
        }
        let has_unasked = check.members.values().any(|it| matches!(it, Member::Unasked));
        if has_unasked && check.stage.may_restart() {
            tracing::info!(
                "waiting until a live broker confirms the journal bucket, or all their journals in it stop for a lease"
            );
            check.stop_waiting(out);
            check.discard_token(now, probe_cleanup, out);
            let token = self.ids.next_id().0;
            check.stage = Stage::WritingToken(token);
            push(out, CheckOpKind::WriteToken(token), create(token_key(token)));
        }
    }

    pub(super) fn on_journal_check_result(
        &mut self,
        now: Timestamp,
        kind: CheckOpKind,
        outcome: BucketOutcome,
    ) {
        let Self { journal_check: check, view, out, .. } = self;
        match kind {
            CheckOpKind::WriteToken(token) if check.stage == Stage::WritingToken(token) => {
                check.stage = Stage::WritingChallenge(token);
                let predecessor = view.state.members().get(&view.config.member.id);
                let dead =
                    predecessor.map(|it| it.incarnation).filter(|it| check.dead.contains(it));
                out.metadata.submit(MetadataEntry::Challenge { token, dead });
            }
            CheckOpKind::ReadReply(Exchange { token, from })
                if check.stage == Stage::ReadingReply(token) =>
            {
                check.discard_token(now, &mut self.probe_cleanup, out);
                let has_reply = outcome != BucketOutcome::Absent;
                check.stage = if has_reply { Stage::Confirmed(from) } else { Stage::Idle };
                check.failures = if has_reply { 0 } else { check.failures + 1 };
                if check.failures == FAILURES_MAX {
                    self.refuse_to_join(
                        "the live brokers of this cluster use another copy of the journal bucket; \
                         correct verdict.bucket.journal, or stop all brokers before you move it",
                    );
                }
            }
            CheckOpKind::WriteToken(_) | CheckOpKind::ReadReply(_) => {}
            CheckOpKind::ReadToken(exchange) if outcome != BucketOutcome::Absent => {
                push(out, CheckOpKind::WriteReply(exchange), create(reply_key(exchange.token)));
            }
            CheckOpKind::ReadToken(Exchange { token, from })
            | CheckOpKind::WriteReply(Exchange { token, from }) => {
                out.metadata.submit(MetadataEntry::Response { token, from });
            }
        }
    }
}
