//! Protects the metadata chain against lost objects.
//!
//! * Every object gets a copy. Its writer writes it, and a starting broker adds those that are
//!   missing. Older objects of release 1a65ad1 have a bundle instead.
//! * A starting broker looks past the first missing object before it treats that as the end of the
//!   chain. Writing into a gap would make the objects after it apply to a different state.

use alloc::collections::VecDeque;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::RetriedOpKind;
use super::outbox::Outbox;
use super::view::ClusterView;
use crate::cluster::metadata::bundle;
use crate::cluster::metadata::lookup::VerifiedObject;
use crate::cluster::{BucketOp, BucketOutcome, Incarnation, MembershipEvent, keys};
use crate::damage::{Damage, Impact};

/// The distances from the first missing object at which later objects are looked for.
const PROBE_DISTANCES: [u64; 16] = [1, 2, 3, 4, 5, 6, 7, 8, 12, 16, 32, 64, 128, 256, 1_024, 4_096];

/// The progress of verifying that the chain ends at its first missing object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum EndCheck {
    #[default]
    NotStarted,
    /// This many probes are in flight, and none has found anything.
    Probing(usize),
    /// A later object exists. The check is repeated once the chain has been read further.
    Failed,
    Passed,
}

/// The state of the end check and of the copies.
#[derive(Clone, Debug, Default)]
pub(super) struct MetadataIntegrity {
    end_check: EndCheck,
    /// The newest objects that were read at startup and may lack a copy.
    unchecked: VecDeque<(u64, Bytes)>,
    is_checking_copy: bool,
    /// The number of copies that are being written.
    writing: usize,
}

impl MetadataIntegrity {
    pub(super) fn is_end_verified(&self) -> bool {
        self.end_check == EndCheck::Passed
    }

    pub(super) const fn is_writing(&self) -> bool {
        self.writing > 0
    }

    /// Schedules a check of the copy of an object that was read at startup.
    pub(super) fn check_copy_later(&mut self, number: u64, bytes: Bytes) {
        if number.is_multiple_of(bundle::OBJECTS) {
            self.unchecked.clear();
        }
        self.unchecked.push_back((number, bytes));
    }

    /// Starts the end check or the next check of a copy, if one is due.
    pub(super) fn advance(&mut self, view: &ClusterView, out: &mut Outbox) {
        match self.end_check {
            EndCheck::NotStarted => self.probe_past_end(view, out),
            EndCheck::Failed if out.metadata.is_current() => self.probe_past_end(view, out),
            EndCheck::Passed if !self.is_checking_copy && view.journal.is_some() => {
                if let Some((number, bytes)) = self.unchecked.pop_back() {
                    self.is_checking_copy = true;
                    let op = BucketOp::Get { key: keys::metadata_copy(number) };
                    out.retries.push(RetriedOpKind::CheckCopy(number, bytes), op);
                }
            }
            _ => {}
        }
    }

    fn probe_past_end(&mut self, view: &ClusterView, out: &mut Outbox) {
        let end = view.state.next();
        // An incarnation is named after the object in which it joined.
        let folder =
            if end == 0 { keys::INCARNATIONS.into() } else { keys::incarnation(Incarnation(end)) };
        let later =
            PROBE_DISTANCES.map(|distance| BucketOp::look_for(keys::metadata(end + distance)));
        let bundle = BucketOp::look_for(keys::bundle(end / bundle::OBJECTS));
        let ops: Vec<_> = later.into_iter().chain([bundle, BucketOp::List { folder }]).collect();
        self.end_check = EndCheck::Probing(ops.len());
        ops.into_iter().for_each(|op| out.retries.push(RetriedOpKind::ProbePastEnd(end), op));
    }

    /// Handles the outcome of looking for evidence that the object `end` has existed.
    pub(super) fn on_probed_past_end(
        &mut self,
        end: u64,
        outcome: &BucketOutcome,
        out: &mut Outbox,
    ) {
        let is_found = match outcome {
            // An incomplete upload leaves a synthetic incarnation without metadata.
            BucketOutcome::Keys(listed) => listed
                .iter()
                .filter_map(|key| keys::incarnation_of(key))
                .any(|it| !it.is_synthetic()),
            other => *other != BucketOutcome::Absent,
        };
        self.end_check = match self.end_check {
            _ if is_found => {
                out.retries.cancel(|kind| matches!(kind, RetriedOpKind::ProbePastEnd(_)));
                out.metadata.expect_object(end);
                EndCheck::Failed
            }
            EndCheck::Probing(in_flight @ 2..) => EndCheck::Probing(in_flight - 1),
            _ => EndCheck::Passed,
        };
    }

    /// Writes a copy of a metadata object, or restores the object from its copy.
    pub(super) fn write_copy(
        &mut self,
        key: alloc::string::String,
        bytes: Bytes,
        out: &mut Outbox,
    ) {
        self.writing += 1;
        out.retries.push(RetriedOpKind::WriteCopy, BucketOp::Create { key, data: vec![bytes] });
    }

    pub(super) const fn on_copy_written(&mut self) {
        self.writing -= 1;
    }

    pub(super) fn on_copy_checked(
        &mut self,
        number: u64,
        bytes: Bytes,
        outcome: BucketOutcome,
        out: &mut Outbox,
    ) {
        self.is_checking_copy = false;
        let key = keys::metadata_copy(number);
        match outcome.into_bytes().map(|copy| VerifiedObject::new(copy, number)) {
            None => self.write_copy(key, bytes, out),
            Some(Ok(_)) => {}
            Some(Err(error)) => {
                let damage = Damage::new(key, error.problem(), Impact::Recovered);
                out.notify_broker(MembershipEvent::Damage(damage));
            }
        }
    }
}
