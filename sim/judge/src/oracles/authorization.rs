//! O19: a read or write is served if and only if the ACLs allow it, also while ACLs change and
//! after a restart.
//!
//! A permission is definite from the response to one ACL change until the next change is requested.

use verdict_collections::ChunkMap;

use super::{HistoryIndex, Invariant, Oracle, Report, Subject, Violations};
use crate::history::{Event, Exemption, OpOutcome};

const ACLS_DECIDE: Invariant = Invariant::new(
    Oracle::Authorization,
    "A read or write is served if and only if the ACLs allow it.",
);
const REVOKED_READS_NOTHING: Invariant = Invariant::new(
    Oracle::Authorization,
    "A client whose read permission was revoked receives no record that was sent afterwards.",
);

/// The known state of the restricted client's read or write permission.
#[derive(Clone, Copy, Debug)]
struct PermissionState {
    /// `None` while the state is unknown.
    is_granted: Option<bool>,
    since_us: u64,
}

pub(super) fn check(index: &HistoryIndex<'_>, violations: &mut Violations) {
    // The client starts without permissions.
    let mut permissions = [PermissionState { is_granted: Some(false), since_us: 0 }; 2];
    let mut restricted_client = None;
    let mut sent: ChunkMap<u64, u64> = ChunkMap::new();
    for entry in &index.history.entries {
        match entry.event {
            Event::Sent { app, .. } => drop(sent.insert(app, entry.at_us)),
            // A request for the permission that the client already has changes nothing.
            Event::RightAsked { write, granted } | Event::RightEnded { write, granted, .. }
                if permissions[usize::from(write)].is_granted == Some(granted) => {}
            Event::RightAsked { write, .. } => permissions[usize::from(write)].is_granted = None,
            Event::RightEnded { write, granted, outcome } => {
                let is_granted = (outcome == OpOutcome::Ok).then_some(granted);
                permissions[usize::from(write)] =
                    PermissionState { is_granted, since_us: entry.at_us };
            }
            Event::Tried { write, refused, asked_us } => {
                restricted_client = Some(entry.client);
                let permission = permissions[usize::from(write)];
                let verb = if write { "write" } else { "read" };
                let is_changing = permission.since_us > asked_us || permission.is_granted.is_none();
                index.count_judged(Subject::RestrictedRequests, usize::from(!is_changing));
                if !index.exempts(Exemption::AclChangeInFlight, is_changing)
                    && permission.is_granted == Some(refused)
                {
                    let told = if refused {
                        "was denied although the permission was granted"
                    } else {
                        "was served although the permission was not granted"
                    };
                    let since_us = permission.since_us;
                    violations.add(ACLS_DECIDE, || {
                        Report::new(format!(
                            "a {verb} {told} (unchanged since {since_us} us), at {} us",
                            entry.at_us
                        ))
                        .expected(outcome(!refused))
                        .observed(outcome(refused))
                        .events(2, entry.at_us, changes(write))
                        .entry(entry)
                    });
                }
            }
            Event::Fetched(ref fetched) if restricted_client == Some(entry.client) => {
                let permission = permissions[0];
                let apps = fetched.batches.iter().flat_map(|batch| &batch.apps);
                let later =
                    apps.filter(|app| sent.get(app).is_some_and(|at| *at > permission.since_us));
                if permission.is_granted == Some(false) && later.count() > 0 {
                    violations.add(REVOKED_READS_NOTHING, || {
                        Report::new(format!(
                            "the read permission has been revoked since {} us, but a fetch at {} \
                             us returned records that were sent after that",
                            permission.since_us, entry.at_us
                        ))
                        .expected("TOPIC_AUTHORIZATION_FAILED")
                        .observed("new records were returned")
                        .events(2, entry.at_us, changes(false))
                        .entry(entry)
                    });
                }
            }
            _ => {}
        }
    }
}

const fn outcome(is_denied: bool) -> &'static str {
    if is_denied { "an authorization error" } else { "the request is served" }
}

/// Returns a filter for the changes to the write permission, or else to the read permission.
fn changes(of_write: bool) -> impl Fn(&Event) -> bool {
    move |event| match *event {
        Event::RightAsked { write, .. } | Event::RightEnded { write, .. } => write == of_write,
        _ => false,
    }
}
