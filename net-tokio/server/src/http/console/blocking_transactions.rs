//! Why read_committed consumers stand still: whose transaction hides records, what happens next, and
//! what ends it.

use std::collections::BTreeMap;

use maud::{Markup, html};
use verdict_core::node::{Figures, HeldPartition};
use verdict_core::txn::{OpenTransaction, TxnState};

use super::View;
use super::format::{clock, count, number, shown, span};
use super::query::about;
use super::shell_commands::word;

/// Younger transactions are at work, and no reason to worry.
const YOUNG_MS: i64 = 10_000;
/// Partitions of one transaction that are named.
const NAMED_MAX: usize = 8;

/// A transaction that hides records.
pub(super) struct Hold<'a> {
    /// What its coordinator knows of it; nothing when it forgot it.
    pub(super) transaction: Option<&'a OpenTransaction>,
    /// Where it does so; at least one, the one with most records first.
    partitions: Vec<&'a HeldPartition>,
}

/// All of them, the oldest first; those that nobody will end before all others.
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

/// Whether records of this epoch are the transaction's. Its decision may raise the epoch by one.
fn is_of(open: &OpenTransaction, epoch: i32) -> bool {
    let current = i32::from(open.producer_epoch);
    epoch == current || (open.state != TxnState::Ongoing && epoch + 1 == current)
}

impl Hold<'_> {
    /// Whether it is old enough to be looked at.
    pub(super) fn is_notable(&self, now_ms: i64) -> bool {
        self.transaction.is_none_or(|open| now_ms.saturating_sub(open.start_ms) >= YOUNG_MS)
    }

    fn hidden(&self) -> u64 {
        self.partitions.iter().map(|held| held.hidden).sum()
    }

    /// Everything about it.
    pub(super) fn card(&self, view: &View<'_>) -> Markup {
        html! {
            article.hold {
                h3 {
                    @match self.transaction {
                        Some(open) => { "Transaction of " bdi { (shown(&open.transactional_id)) } }
                        None if !view.seen.figures.knows_transactions => {
                            "A transaction whose owner is not known yet"
                        }
                        None => { "A transaction that nobody will end" }
                    }
                }
                (self.details(view))
            }
        }
    }

    /// Where it hides how much, since when, and what ends it.
    pub(super) fn details(&self, view: &View<'_>) -> Markup {
        let now_ms = view.seen.wall_ms;
        let producer = &self.partitions[0].producer;
        html! {
            p {
                "It hides " strong { (count(self.hidden(), "record", "records")) } " of "
                (count(self.partitions.len(), "partition", "partitions"))
                @if let Some(open) = self.transaction {
                    ", and has been open for "
                    strong { (span(now_ms.saturating_sub(open.start_ms))) }
                    ", since " (clock(open.start_ms, now_ms))
                }
                ". Its producer has id " (producer.producer_id)
                " and epoch " (producer.producer_epoch)
                // The time is that of its records, and records need not have one.
                @if producer.last_timestamp_ms > 0 {
                    ", and wrote last "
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
                        ": nothing from offset " (number(held.last_stable_offset)) " on"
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

    /// Of a transaction that its coordinator has forgotten, or not read yet.
    fn hanging(&self, view: &View<'_>) -> Markup {
        if !view.seen.figures.knows_transactions {
            return html! {
                p {
                    strong { "Next: not known yet. " }
                    "The broker still reads which transactions are open. Look again in a moment."
                }
            };
        }
        html! {
            p {
                strong { "Next: nothing. " }
                "No transactional id has it open any more. It stays until you end it, in each "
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

/// What becomes of an open transaction, and what ends it before that.
pub(super) fn next(open: &OpenTransaction, view: &View<'_>) -> Markup {
    let now_ms = view.seen.wall_ms;
    if open.state != TxnState::Ongoing {
        return html! {
            p {
                strong { "Next: it ends by itself. " }
                "It is decided (" (open.state.name()) "), and "
                (count(open.partitions, "partition has", "partitions have")) " yet to hear of it."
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
                            "Next: the broker aborts it at " (clock(end_ms, now_ms)) ", in "
                            (span(end_ms - now_ms))
                        } @else {
                            "Next: the broker aborts it any moment"
                        }
                    }
                    ", if its producer does not end it before. That is its timeout of "
                    (span(timeout_ms.into())) "."
                }
                p { "To abort it now:" }
            }
            None => {
                p {
                    strong { "Next: nothing, until its owner decides. " }
                    "It takes part in a two-phase commit and has no timeout. Start its application: "
                    "it asks what is open, and commits or aborts as its database says."
                }
                p { "Only if the database has " strong { "not" } " committed, abort it yourself:" }
            }
        }
        // With “=” an id may begin with a hyphen.
        (command(view, "forceTerminateTransaction", &[
            ("--transactionalId=", open.transactional_id.to_string()),
        ]))
    }
}

/// A command of Apache Kafka's tool, to be copied. Names of options are not broken into two lines.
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
    fn what_its_coordinator_forgot_comes_first_and_is_never_young() {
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
            "epoch 3 of 8 is not the next one's"
        );
        assert_eq!((holds[2].hidden(), holds[2].partitions[0].hidden), (10, 9));
        assert!(
            holds[0].is_notable(0) && !holds[2].is_notable(10_999) && holds[2].is_notable(11_000)
        );
    }
}
