//! Joining and leaving the cluster.
//!
//! To join, a broker takes these steps:
//!
//! 1. It probes the bucket, because every later step relies on conditional PUTs.
//! 2. It reads the metadata to its end. Otherwise it could miss an incarnation with its node id.
//! 3. It seals the journal of that incarnation, whose process may still run. A seal takes the key of
//!    the next journal object, so nothing more can be committed there.
//! 4. It records the seal in an `End` entry. New leaders read the journal up to that end, which must
//!    therefore be final.
//! 5. It writes a `Join` entry, and only then its own journal. Other brokers can seal only a journal
//!    that the metadata names.
//!
//! The entries of the last two steps wait at the [gate](super::join_gate).
//!
//! To leave, it waits until its turns are committed, stops serving, seals its journal and writes the
//! `End` entry. The others take over at a seal without waiting for the lease, so the broker must have
//! stopped serving by then.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::op_kind::{BucketOpKind, RetriedOpKind};
use super::probe::{ConditionalPutProbe, ProbeResult};
use super::{Membership, MembershipOutput};
use crate::cluster::bucket::{BucketOp, BucketResult};
use crate::cluster::chain::conditional_put::{ConditionalPut, PutStep};
use crate::cluster::chain::envelope::{BucketObjectKind, ObjectHeader};
use crate::cluster::chain::failure_detector::FailureDetector;
use crate::cluster::chain::journal::{BucketJournal, PendingTurn};
use crate::cluster::metadata::entry::{FORMAT, MetadataEntry};
use crate::cluster::{Incarnation, MembershipEvent, keys};
use crate::invariants::impossible;
use crate::mark;
use crate::time::{Now, Timestamp};

/// The membership phase of a broker.
#[derive(Clone, Debug, Default)]
pub(super) enum MembershipPhase {
    /// The broker has not accessed the bucket yet.
    #[default]
    Starting,
    /// Probing whether the bucket enforces conditional PUTs.
    Probing(ConditionalPutProbe),
    /// The bucket has failed the probe. The error ends the process, so it is reported after the
    /// probe objects are deleted.
    ProbeFailed,
    /// The bucket cannot be used.
    BucketUnusable,
    /// Reading the metadata.
    ReadingMetadata,
    /// The bucket has no metadata, so the first object is being written.
    Bootstrapping,
    /// Reading the entry with which the [previous incarnation](super::replacement) joined.
    ReadingPredecessor(Incarnation),
    /// Sealing the previous incarnation.
    SealingPredecessor(Incarnation, Box<FailureDetector>),
    /// Writing the `Join` entry.
    Joining,
    /// The broker has joined the cluster.
    Joined,
    /// Draining the journal and then sealing it.
    Leaving(Option<ConditionalPut>),
    /// Another process has replaced this one, which does not join before this time.
    Standby(Timestamp),
}

impl MembershipPhase {
    pub(super) const fn has_read_metadata(&self) -> bool {
        !self.is_probing() && !matches!(self, Self::BucketUnusable | Self::ReadingMetadata)
    }

    pub(super) const fn is_probing(&self) -> bool {
        matches!(self, Self::Starting | Self::Probing(_) | Self::ProbeFailed)
    }

    pub(super) const fn is_leaving(&self) -> bool {
        matches!(self, Self::Leaving(_))
    }
}

impl Membership {
    fn has_read_metadata(&self) -> bool {
        self.out.metadata.is_current() && self.integrity.is_end_verified()
    }

    /// Returns whether this process has read the metadata, and has neither joined nor disturbed a
    /// predecessor yet. It is false when a running broker joins again.
    pub(super) fn is_about_to_join_first_time(&self) -> bool {
        matches!(self.view.phase, MembershipPhase::ReadingMetadata)
            && self.succession.first.is_none()
            && self.has_read_metadata()
    }

    /// Performs the next step of the current phase, if it is due.
    pub(super) fn advance(&mut self, now: Timestamp) {
        let has_metadata = self.has_read_metadata();
        match &mut self.view.phase {
            MembershipPhase::Starting => {
                self.view.phase = MembershipPhase::Probing(ConditionalPutProbe::new(self.nonce()));
                self.advance(now);
            }
            MembershipPhase::Probing(probe) => {
                for op in probe.poll_ops(Now { at: now, ..self.now }) {
                    self.out.emit(BucketOpKind::Probe, op);
                }
            }
            MembershipPhase::ProbeFailed if !self.probe_cleanup.is_deleting(now) => {
                self.view.phase = MembershipPhase::BucketUnusable;
                let reason = "the bucket cannot be used: a conditional PUT overwrote an existing \
                              object, so two brokers could both lead a partition; use an object \
                              store that applies If-None-Match atomically";
                self.out.outputs.push_back(MembershipOutput::Error(reason.into()));
            }
            MembershipPhase::ReadingMetadata if has_metadata && self.view.state.next() == 0 => {
                let records = self.view.config.bootstrap_records.clone();
                self.out.metadata.submit(MetadataEntry::Bootstrap { format: FORMAT });
                self.out.metadata.submit(MetadataEntry::Records { proposal: u64::MAX, records });
                self.view.phase = MembershipPhase::Bootstrapping;
            }
            MembershipPhase::Bootstrapping if self.view.state.next() > 0 => {
                // The cluster now exists, whichever broker wrote the first object.
                self.out.metadata.retain(|_| false);
                self.view.phase = MembershipPhase::ReadingMetadata;
            }
            MembershipPhase::ReadingMetadata if has_metadata => {
                self.join_or_seal_predecessor();
            }
            MembershipPhase::SealingPredecessor(incarnation, _)
                if !self.view.state.is_live(*incarnation) =>
            {
                if self.succession.is_replaced {
                    self.stand_by(now);
                } else {
                    self.join_or_seal_predecessor();
                }
            }
            MembershipPhase::Standby(until) if *until <= now => {
                self.view.phase = MembershipPhase::ReadingMetadata;
                self.advance(now);
            }
            MembershipPhase::Joined => {
                self.leave_if_replaced();
                if self.view.phase.is_leaving() {
                    self.continue_leaving(now);
                }
            }
            MembershipPhase::SealingPredecessor(_, detector) => {
                if let Some(op) = detector.poll_op(now) {
                    self.out.emit(BucketOpKind::Predecessor, op);
                }
            }
            MembershipPhase::Joining if self.out.metadata.is_idle() && !self.gate.is_holding() => {
                self.on_join_written(now);
            }
            MembershipPhase::Leaving(_) => self.continue_leaving(now),
            _ => {}
        }
    }

    pub(super) fn on_probe_result(&mut self, now: Timestamp, result: &BucketResult) {
        let MembershipPhase::Probing(probe) = &mut self.view.phase else { return };
        let Some(result) = probe.on_result(self.now, result) else { return };
        self.probe_cleanup.add_own(now, probe);
        self.view.phase = match result {
            ProbeResult::Passed => {
                let list = BucketOp::List { folder: keys::PROBES.into() };
                self.out.retries.push(RetriedOpKind::ListProbes, list);
                MembershipPhase::ReadingMetadata
            }
            ProbeResult::Failed => MembershipPhase::ProbeFailed,
            ProbeResult::Inconclusive => MembershipPhase::Starting,
        };
    }

    /// Records the seal of the previous incarnation and joins.
    pub(super) fn on_predecessor_sealed(&mut self, end: u64) {
        let MembershipPhase::SealingPredecessor(incarnation, _) = self.view.phase else {
            return impossible("no predecessor is being sealed");
        };
        self.submit_through_gate(MetadataEntry::End { incarnation, end });
        // A replaced process first stands by, so that its successor can restart.
        if !self.succession.is_replaced {
            self.join(None);
        }
    }

    /// Starts a new incarnation once the `Join` entry is written, unless another process joined
    /// first.
    fn on_join_written(&mut self, now: Timestamp) {
        let joined = self.view.state.members().get(&self.view.config.member.id);
        let Some(incarnation) = joined
            .map(|joined| joined.incarnation)
            .filter(|incarnation| Some(*incarnation) == self.joined_as)
        else {
            return self.join_or_seal_predecessor();
        };
        mark!(MemberJoined);
        self.succession.first.get_or_insert(incarnation);
        self.succession.own = Some(incarnation);
        self.succession.is_replaced = false;
        self.view.phase = MembershipPhase::Joined;
        self.view.journal = Some(BucketJournal::new(now, incarnation, self.view.config.linger_ms));
        self.startup.begin(now, &self.view);
        self.notify_all_leaders(now);
        self.members_changed(now);
    }

    /// Ends the incarnation after its journal was sealed. Its uncommitted turns will never be
    /// committed.
    pub(super) fn end_incarnation(&mut self) {
        let Some(mut journal) = self.view.journal.take() else { return };
        mark!(MemberSealed);
        let incarnation = journal.incarnation();
        if !self.view.phase.is_leaving() {
            tracing::warn!(
                "this broker's lease expired and it was sealed; other brokers take over its \
                 partitions"
            );
        }
        // The broker must not act on these events after the incarnation has ended.
        self.out.outputs.retain(|output| {
            !matches!(
                output,
                MembershipOutput::Event(
                    MembershipEvent::BecomeLeader(..) | MembershipEvent::TurnSequenced(_)
                )
            )
        });
        // `Sealed` drops the responses that wait for a commit. It must precede the confirmations
        // below, which would release them.
        self.out.outputs.push_front(MembershipOutput::Event(MembershipEvent::Sealed));
        let lost = journal.take_uncommitted().into_iter().map(|turn| {
            let PendingTurn { id, mut fenced, changed } = turn;
            fenced.extend(changed);
            PendingTurn { id, fenced, changed: Vec::new() }
        });
        let lost: Vec<_> = lost.collect();
        self.out.confirmed(lost);
        if let Some(end) = journal.sealed_at()
            && self.view.state.is_live(incarnation)
        {
            // The broker that wrote the seal may crash before recording it in the metadata.
            self.out.metadata.submit(MetadataEntry::End { incarnation, end });
        }
        self.gate.read_marker_again();
        self.led = Default::default();
        self.out.retries.cancel(RetriedOpKind::ends_with_incarnation);
        self.takeovers.clear();
        self.takeover_queue = Default::default();
        self.view.detectors.clear();
        self.out.ignore_results(|kind| matches!(kind, BucketOpKind::FailureDetector(_)));
        self.view.handover = Default::default();
        if self.succession.is_replaced {
            self.stand_by(self.now.at);
        } else if self.view.phase.is_leaving() {
            // Do not retry the broker's own seal: the incarnation has ended either way.
            self.view.phase = MembershipPhase::Leaving(None);
        } else {
            self.view.phase = MembershipPhase::ReadingMetadata;
        }
    }

    /// Advances a graceful leave: waits until all turns are committed, then seals the journal. The
    /// seal is recorded in the metadata afterwards.
    fn continue_leaving(&mut self, now: Timestamp) {
        let Some(journal) = &mut self.view.journal else { return };
        let incarnation = journal.incarnation();
        let MembershipPhase::Leaving(seal) = &mut self.view.phase else {
            return impossible("the broker is not leaving");
        };
        if seal.is_none() && journal.is_idle() && journal.sealed_at().is_none() {
            let nonce = journal.next_nonce();
            let end = journal.close();
            let own = self.view.config.member.id;
            let led = self.view.state.partitions().iter().filter(|(_, it)| it.leader == Some(own));
            let lost = led.map(|(id, _)| *id).collect();
            // The outputs are ordered, so the broker gives up its partitions before the PUT is sent.
            self.out
                .outputs
                .push_back(MembershipOutput::Event(MembershipEvent::LeadershipLost(lost)));
            let header = ObjectHeader { kind: BucketObjectKind::Seal, writer: incarnation, nonce };
            let put = ConditionalPut::new(keys::journal(incarnation, end), header, Vec::new());
            let op = put.op();
            *seal = Some(put);
            self.retry_at = Timestamp(u64::MAX);
            return self.out.emit(BucketOpKind::Seal, op);
        }
        if let Some(put) = seal.as_ref()
            && self.retry_at <= now
        {
            let op = put.op();
            self.retry_at = Timestamp(u64::MAX);
            self.out.emit(BucketOpKind::Seal, op);
        }
    }

    /// Handles the result of sealing this broker's own journal.
    pub(super) fn on_own_seal_result(&mut self, now: Timestamp, result: BucketResult) {
        let MembershipPhase::Leaving(Some(seal)) = &mut self.view.phase else { return };
        match seal.on_result(now, result) {
            PutStep::Op(op) => self.out.emit(BucketOpKind::Seal, op),
            PutStep::RetryAt(at) => self.retry_at = at,
            // Ending the incarnation also writes its `End` entry to the metadata.
            PutStep::Won | PutStep::Lost(_) => self.end_incarnation(),
        }
    }
}
