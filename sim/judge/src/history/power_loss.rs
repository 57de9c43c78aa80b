//! Handles power losses that discard acknowledged writes, by removing everything that clients
//! observed after the last surviving turn.
//!
//! With `durability=os` the broker restarts in a state that it had at some point before the power
//! loss, and guarantees nothing about later changes. The clients lose power too, so none of their
//! requests is still in flight. Without the observations from that interval, the history is that of
//! a broker that lost nothing, and is checked as such. An operation that started before the
//! interval and completed inside it may or may not have been applied. All other checks are
//! unchanged.

use super::{Event, History, HistoryEntry};

impl History {
    /// Returns the history without the events that power losses invalidated, or `None` if there was
    /// no power loss.
    #[must_use]
    pub fn without_losses(&self) -> Option<Self> {
        let losses = self.entries.iter().filter_map(|entry| match entry.event {
            Event::PowerLost { since_us, lost_us, .. } => Some(since_us..=lost_us),
            _ => None,
        });
        let losses: Vec<_> = losses.collect();
        if losses.is_empty() {
            return None;
        }
        let left = |entry: &HistoryEntry| {
            // A deletion is recorded when the broker applies it, so at the start of the interval it
            // may belong to the last surviving turn.
            let is_deletion = matches!(entry.event, Event::DeletionRequested { .. });
            let is_lost = losses.iter().any(|lost| {
                lost.contains(&entry.at_us) && !(is_deletion && entry.at_us == *lost.start())
            });
            if is_lost {
                let event = surviving_part(&entry.event)?;
                return Some(HistoryEntry { event, ..*entry });
            }
            Some(entry.clone())
        };
        Some(Self { entries: self.entries.iter().filter_map(left).collect() })
    }
}

/// Returns the part of an invalidated event that remains true: events of the broker itself, and the
/// fact that an attempt has ended.
fn surviving_part(event: &Event) -> Option<Event> {
    match *event {
        Event::TxnAnswered { request, .. } => Some(Event::TxnSettled { request, arrived: true }),
        Event::TxnSettled { .. }
        | Event::Crashed
        | Event::Served
        | Event::ClockJumped
        | Event::EpochMoved { .. }
        | Event::Level { .. }
        | Event::Members
        | Event::BoundsFirst
        | Event::Compacts { .. }
        | Event::Damaged { .. }
        | Event::Misanswered { .. }
        | Event::Misnamed { .. }
        | Event::Overlarge
        | Event::Trespassed { .. }
        | Event::Unrecovered { .. }
        | Event::PowerLost { .. }
        | Event::Retention { .. }
        | Event::ProducerSettings { .. }
        | Event::Corrupted { .. }
        | Event::Restored
        | Event::Checked { .. }
        | Event::Exempted { .. }
        | Event::Healed
        | Event::Stuck { .. } => Some(event.clone()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::OpOutcome;

    fn acknowledged_at(at_us: u64, since_us: u64) -> History {
        let mut history = History::default();
        let (pid, epoch, sequence) = (1, 0, 0);
        history.push(10, 1, Event::Sent { app: 1, part: 0, txn: None, pid, epoch, sequence });
        let ended = Event::SendEnded { app: 1, outcome: OpOutcome::Ok, offset: Some(0) };
        history.push(at_us, 1, ended);
        history.push(40, 0, Event::Crashed);
        history.push(50, 0, Event::PowerLost { since_us, lost_us: 40, keeps_durable: true });
        history
    }

    #[test]
    fn ack_after_the_last_surviving_turn_is_discarded() {
        let left = acknowledged_at(30, 20).without_losses().expect("the history has a power loss");
        assert!(!left.entries.iter().any(|entry| matches!(entry.event, Event::SendEnded { .. })));
        assert_eq!(left.entries.len(), 3, "expected the send, the crash and the power loss");
    }

    #[test]
    fn ack_before_the_first_lost_turn_is_kept() {
        let history = acknowledged_at(15, 20);
        let left = history.without_losses().expect("the history has a power loss");
        assert_eq!(left.entries, history.entries);
    }

    #[test]
    fn deletion_is_kept_only_at_the_start_of_the_lost_interval() {
        let mut history = History::default();
        history.push(20, 0, Event::DeletionRequested { part: 0, offset: 1 });
        history.push(21, 0, Event::DeletionRequested { part: 0, offset: 2 });
        history.push(50, 0, Event::PowerLost { since_us: 20, lost_us: 40, keeps_durable: true });
        let left = history.without_losses().expect("the history has a power loss");
        assert_eq!(left.entries.iter().map(|entry| entry.at_us).collect::<Vec<_>>(), [20, 50]);
    }

    #[test]
    fn history_without_power_loss_is_unchanged() {
        assert!(History::default().without_losses().is_none());
    }
}
