//! Shows the transactions that block `read_committed` consumers: their owner, what will happen to
//! them, and the command that aborts them.

use std::collections::BTreeMap;

use maud::{Markup, html};
use verdict_core::node::{Figures, HeldPartition};
use verdict_core::txn::{OpenTransaction, TxnState};

use super::View;
use super::format::{clock, count, number, shown, span};
use super::query::about;
use super::shell_commands::word;

/// The age from which an open transaction is reported as blocking. Younger ones are normal.
const YOUNG_MS: i64 = 10_000;
/// The maximum number of partitions listed per transaction.
const NAMED_MAX: usize = 8;

/// An open transaction that holds back the last stable offset of at least one partition.
pub(super) struct Hold<'a> {
    /// The coordinator's state, or `None` if the coordinator does not know the transaction.
    pub(super) transaction: Option<&'a OpenTransaction>,
    /// The blocked partitions, in descending order of blocked records. Never empty.
    partitions: Vec<&'a HeldPartition>,
}

/// Returns all blocking transactions: hanging ones first, then the others from oldest to newest.
pub(super) fn holds(figures: &Figures) -> Vec<Hold<'_>> {
    let mut by_producer: BTreeMap<(i64, i32), Vec<&HeldPartition>> = BTreeMap::new();
    for held in &figures.held {
        let producer = (held.producer.producer_id, held.producer.producer_epoch);
        by_producer.entry(producer).or_default().push(held);
    }
    let open: BTreeMap<i64, &OpenTransaction> =
        figures.transactions.iter().map(|open| (open.producer_id, open)).collect();
    let hold = |(producer, mut partitions): ((i64, i32), Vec<_>)| {
        partitions.sort_by_key(|held: &&HeldPartition| std::cmp::Reverse(held.hidden));
        let transaction = open.get(&producer.0).copied().filter(|open| is_of(open, producer.1));
        Hold { transaction, partitions }
    };
    let mut holds: Vec<Hold<'_>> = by_producer.into_iter().map(hold).collect();
    holds.sort_by_key(|hold| hold.transaction.map(|open| open.start_ms));
    holds
}

/// Returns whether records with this producer epoch belong to the transaction. Committing or
/// aborting may bump the epoch by one.
fn is_of(open: &OpenTransaction, epoch: i32) -> bool {
    let current = i32::from(open.producer_epoch);
    epoch == current || (open.state != TxnState::Ongoing && epoch + 1 == current)
}

impl Hold<'_> {
    /// Returns whether the transaction is hanging or old enough to be reported.
    pub(super) fn is_notable(&self, now_ms: i64) -> bool {
        self.transaction.is_none_or(|open| now_ms.saturating_sub(open.start_ms) >= YOUNG_MS)
    }

    fn hidden(&self) -> u64 {
        self.partitions.iter().map(|held| held.hidden).sum()
    }

    /// Renders the transaction as a card with a heading.
    pub(super) fn card(&self, view: &View<'_>) -> Markup {
        html! {
            article class="hold" {
                h3 {
                    @match self.transaction {
                        Some(open) => { "Transaction " bdi { (shown(&open.transactional_id)) } }
                        None if !view.seen.figures.knows_transactions => {
                            "Transaction with an unknown owner"
                        }
                        None => { "Hanging transaction" }
                    }
                }
                (self.details(view))
            }
        }
    }

    /// Renders the blocked partitions, the age of the transaction and how to end it.
    pub(super) fn details(&self, view: &View<'_>) -> Markup {
        let now_ms = view.seen.wall_ms;
        let producer = &self.partitions[0].producer;
        html! {
            p {
                "This transaction blocks " strong { (count(self.hidden(), "record", "records")) } " in "
                (count(self.partitions.len(), "partition", "partitions"))
                @if let Some(open) = self.transaction {
                    " and has been open for "
                    strong { (span(now_ms.saturating_sub(open.start_ms))) }
                    ", since " (clock(open.start_ms, now_ms))
                }
                ". Producer id " (producer.producer_id)
                ", epoch " (producer.producer_epoch)
                // This is a record timestamp, which may be absent.
                @if producer.last_timestamp_ms > 0 {
                    ", last write "
                    (span(now_ms.saturating_sub(producer.last_timestamp_ms))) " ago"
                }
                "."
            }
            ul.places {
                @for held in self.partitions.iter().take(NAMED_MAX) {
                    li {
                        a href=(about("/topic", held.partition.topic.as_str())) {
                            (held.partition)
                        }
                        ": blocked from offset " (number(held.last_stable_offset)) " onwards"
                    }
                }
                @if self.partitions.len() > NAMED_MAX {
                    li { "and " (self.partitions.len() - NAMED_MAX) " more" }
                }
            }
            @match self.transaction {
                Some(open) => { (next(open, view)) }
                None => { (self.hanging(view)) }
            }
        }
    }

    /// Renders the next step for a transaction that its coordinator does not know or has not loaded
    /// yet.
    fn hanging(&self, view: &View<'_>) -> Markup {
        if !view.seen.figures.knows_transactions {
            return html! {
                p {
                    strong { "The outcome is not known yet. " }
                    "The broker is still loading the transaction state. Reload this page in \
                         a moment."
                }
            };
        }
        html! {
            p {
                strong { "This transaction will not end by itself. " }
                "No transactional id owns it, so it stays open until you abort it in each "
                "partition:"
            }
            @for held in self.partitions.iter().take(NAMED_MAX) {
                (command(view, "abort", &[
                    ("--topic ", held.partition.topic.to_string()),
                    ("--partition ", held.partition.partition.to_string()),
                    ("--start-offset ", held.producer.current_txn_start_offset.to_string()),
                ]))
            }
        }
    }
}

/// Renders what will happen to an open transaction, and the command that aborts it.
pub(super) fn next(open: &OpenTransaction, view: &View<'_>) -> Markup {
    let now_ms = view.seen.wall_ms;
    if open.state != TxnState::Ongoing {
        return html! {
            p {
                strong { "No action is needed. " }
                "The transaction is completing (" (open.state.name()) "), and "
                (count(open.partitions, "partition is", "partitions are"))
                " still waiting for the marker."
            }
        };
    }
    html! {
        @match open.timeout_ms {
            Some(timeout_ms) => {
                @let end_ms = open.start_ms.saturating_add(timeout_ms.into());
                p {
                    strong {
                        @if end_ms > now_ms {
                            "The broker will abort it at " (clock(end_ms, now_ms)) ", in "
                            (span(end_ms - now_ms))
                        } @else {
                            "The broker is about to abort it"
                        }
                    }
                    ", unless the producer ends it first. The transaction timeout is "
                    (span(timeout_ms.into())) "."
                }
                p { "To abort it now:" }
            }
            None => {
                p {
                    strong { "This transaction stays open until its application ends it. " }
                    "It is part of a two-phase commit and has no timeout. Start the \
                         application, "
                    "which will commit or abort it according to the state of its database."
                }
                p { "Abort it manually only if the database has " strong { "not" } " committed:" }
            }
        }
        // Use `=` because a transactional id may start with a hyphen.
        (command(view, "forceTerminateTransaction", &[
            ("--transactionalId=", open.transactional_id.to_string()),
        ]))
    }
}

/// Renders a `kafka-transactions.sh` command for copying. Option names are not wrapped across
/// lines.
fn command(view: &View<'_>, verb: &str, options: &[(&str, String)]) -> Markup {
    let about = &view.watched.about;
    html! {
        pre {
            code {
                "kafka-transactions.sh " span { "--bootstrap-server " } (word(&about.bootstrap))
                @if !about.is_open { " " span { "--command-config " } "client.properties" }
                " " (verb)
                @for (name, value) in options { " " span { (name) } (word(value)) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use verdict_core::partition::ProducerDescription;
    use verdict_core::types::TopicPartition;

    use super::*;

    fn held(partition: i32, producer_id: i64, producer_epoch: i32, hidden: u64) -> HeldPartition {
        HeldPartition {
            partition: TopicPartition::new("t", partition),
            last_stable_offset: 5,
            hidden,
            producer: ProducerDescription {
                producer_id,
                producer_epoch,
                last_sequence: 0,
                last_timestamp_ms: 0,
                coordinator_epoch: 0,
                current_txn_start_offset: 5,
            },
        }
    }

    fn open(id: &str, producer_id: i64, state: TxnState, start_ms: i64) -> OpenTransaction {
        OpenTransaction {
            transactional_id: Arc::from(id),
            producer_id,
            producer_epoch: 4,
            state,
            start_ms,
            timeout_ms: Some(60_000),
            partitions: 1,
        }
    }

    #[test]
    fn hanging_transaction_is_listed_first_and_always_reported() {
        let figures = Figures {
            held: vec![held(0, 7, 4, 1), held(1, 7, 4, 9), held(2, 8, 3, 1), held(3, 9, 3, 1)],
            transactions: vec![
                open("mine", 7, TxnState::Ongoing, 1_000),
                open("next", 8, TxnState::Ongoing, 0),
                open("decided", 9, TxnState::PrepareCommit, 500),
            ],
            ..Figures::default()
        };
        let holds = holds(&figures);
        let names: Vec<Option<&str>> =
            holds.iter().map(|hold| hold.transaction.map(|open| &*open.transactional_id)).collect();
        assert_eq!(
            names,
            [None, Some("decided"), Some("mine")],
            "epoch 3 of producer 8 does not belong to its current transaction"
        );
        assert_eq!((holds[2].hidden(), holds[2].partitions[0].hidden), (10, 9));
        assert!(
            holds[0].is_notable(0) && !holds[2].is_notable(10_999) && holds[2].is_notable(11_000)
        );
    }
}
