//! O19: a read or write is served if and only if the ACLs allow it, also while ACLs change and
//! after a restart.
//!
//! A permission is definite from the response to one ACL change until the next change is requested.

use std::collections::BTreeMap;

use super::{Facts, Findings};
use crate::history::{Event, Outcome};

/// The known state of the restricted client's read or write permission.
#[derive(Clone, Copy, Debug)]
struct Right {
    /// `None` while the state is unknown.
    is_granted: Option<bool>,
    since_us: u64,
}

pub(super) fn judge(facts: &Facts<'_>, findings: &mut Findings) {
    // The client starts without permissions.
    let mut rights = [Right { is_granted: Some(false), since_us: 0 }; 2];
    let mut guest = None;
    let mut sent: BTreeMap<u64, u64> = BTreeMap::new();
    for entry in &facts.history.entries {
        match entry.event {
            Event::Sent { app, .. } => drop(sent.insert(app, entry.at_us)),
            Event::RightAsked { write, .. } => rights[usize::from(write)].is_granted = None,
            Event::RightEnded { write, granted, outcome } => {
                let is_granted = (outcome == Outcome::Ok).then_some(granted);
                rights[usize::from(write)] = Right { is_granted, since_us: entry.at_us };
            }
            Event::Tried { write, refused, asked_us } => {
                guest = Some(entry.client);
                let right = rights[usize::from(write)];
                let verb = if write { "write" } else { "read" };
                if right.since_us <= asked_us && right.is_granted == Some(refused) {
                    let told = if refused {
                        "was denied although the permission was granted"
                    } else {
                        "was served although the permission was not granted"
                    };
                    let since_us = right.since_us;
                    findings.add(19, || {
                        format!(
                            "a {verb} {told} (unchanged since {since_us} us), at {} us",
                            entry.at_us
                        )
                    });
                }
            }
            Event::Fetched(ref fetched) if guest == Some(entry.client) => {
                let right = rights[0];
                let apps = fetched.batches.iter().flat_map(|batch| &batch.apps);
                let later = apps.filter(|app| sent.get(app).is_some_and(|at| *at > right.since_us));
                if right.is_granted == Some(false) && later.count() > 0 {
                    findings.add(19, || format!("the read permission has been revoked since {} us, but a fetch at {} us \
                         returned records that were sent after that", right.since_us, entry.at_us));
                }
            }
            _ => {}
        }
    }
}
