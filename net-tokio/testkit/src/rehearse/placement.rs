//! Describes which broker of a cluster had which role during a run.

use std::collections::BTreeMap;

use crate::fault_injection::{Event, TimedEvent};

/// The number of roles that a line lists.
const LISTED_MAX: usize = 8;

/// The brokers that had each role, in the order of time. It is empty for a single broker.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct RoleHistory(pub(super) BTreeMap<String, Vec<usize>>);

impl RoleHistory {
    /// `redact` is applied to the name of each role.
    pub(super) fn of(events: &[TimedEvent], redact: impl Fn(&str) -> String) -> Self {
        let mut history = BTreeMap::<_, Vec<_>>::new();
        for timed in events {
            if let Event::Role { role } = &timed.event {
                history.entry(redact(role)).or_default().extend(timed.broker);
            }
        }
        Self(history)
    }

    /// Returns the first roles of each broker and then the moves, or `None` for a single broker.
    pub(super) fn describe(&self) -> Option<String> {
        let mut first = BTreeMap::<usize, Vec<String>>::new();
        let mut moves = Vec::new();
        for (role, brokers) in &self.0 {
            let [start, later @ ..] = &brokers[..] else { continue };
            first.entry(*start).or_default().push(role.clone());
            if !later.is_empty() {
                let names: Vec<String> = later.iter().map(|broker| format!("b{broker}")).collect();
                moves.push(format!("{role} moved to {}", names.join(" and then ")));
            }
        }
        let mut parts: Vec<String> = first
            .into_iter()
            .map(|(broker, roles)| format!("b{broker} was {}", list(roles)))
            .collect();
        parts.extend((!moves.is_empty()).then(|| list(moves)));
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}

fn list(mut items: Vec<String>) -> String {
    if items.len() > LISTED_MAX {
        let rest = items.split_off(LISTED_MAX).len();
        items.push(format!("and {rest} more"));
    }
    items.join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_brokers_are_followed_by_the_moves() {
        let event = |role: &str, broker| TimedEvent {
            at_us: 0,
            broker: Some(broker),
            event: Event::Role { role: role.to_owned() },
        };
        let events = [event("leader(a-0)", 1), event("leader(a-1)", 0), event("leader(a-0)", 0)];
        assert_eq!(
            RoleHistory::of(&events, str::to_owned).describe().as_deref(),
            Some("b0 was leader(a-1); b1 was leader(a-0); leader(a-0) moved to b0")
        );
    }
}
