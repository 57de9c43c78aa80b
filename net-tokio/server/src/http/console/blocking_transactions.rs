//! Shows the transactions that block `read_committed` consumers: their owner, what will happen to
//! them, and the command that aborts them.

use maud::{Html, html};
use verdict_collections::{ChunkMap, IndirectSort};
use verdict_core::api::ClientReportKind;
use verdict_core::node::BlockedPartition;
use verdict_core::txn::{OpenTransaction, TxnState};
use verdict_core::types::ProducerId;

use super::context::PageContext;
use super::format::{count, display_name, duration, number, timestamp};
use super::known::{Listing, Missing};
use super::model::Owner;
use super::query::detail_url;
use super::shell_quote::quote;

/// The age from which an open transaction is reported as blocking. Younger ones are normal.
const BLOCKING_THRESHOLD_MS: i64 = 10_000;
/// The maximum number of partitions listed per transaction.
const LISTED_PARTITIONS_MAX: usize = 8;

/// An open transaction that holds back the last stable offset of at least one partition.
pub(super) struct BlockingTransaction<'a> {
    owner: Result<Owner<'a>, Missing>,
    /// The blocked partitions, in descending order of blocked offsets. Never empty.
    partitions: Vec<&'a BlockedPartition>,
}

/// Returns all blocking transactions: those without a known owner first, then the others from oldest to newest.
pub(super) fn blocking_transactions<'a>(
    blocked: &Listing<&'a BlockedPartition>,
    owner_of: impl Fn(ProducerId) -> Result<Owner<'a>, Missing>,
) -> Listing<BlockingTransaction<'a>> {
    let mut by_producer: ChunkMap<(i64, i32), Vec<&BlockedPartition>> = ChunkMap::new();
    for blocked in blocked.known() {
        let producer = (blocked.producer.producer_id, blocked.producer.producer_epoch);
        by_producer.entry(producer).or_default().push(blocked);
    }
    let blocking = |((id, epoch), mut partitions): ((i64, i32), Vec<_>)| {
        partitions.order_by_key(|blocked: &&BlockedPartition| std::cmp::Reverse(blocked.hidden));
        let owner = owner_of(id).and_then(|owner| {
            matches_epoch(owner.transaction, epoch).then_some(owner).ok_or(Missing::Absent)
        });
        BlockingTransaction { owner, partitions }
    };
    Listing::new(by_producer.into_iter().map(blocking), blocked.is_complete())
        .sorted_by_key(|it| it.owner.ok().map(|owner| owner.transaction.start_ms))
}

/// Returns whether records with this producer epoch belong to the transaction. Committing or
/// aborting may bump the epoch by one.
fn matches_epoch(open: &OpenTransaction, epoch: i32) -> bool {
    let current = i32::from(open.producer_epoch);
    epoch == current || (open.state != TxnState::Ongoing && epoch + 1 == current)
}

impl<'a> BlockingTransaction<'a> {
    /// Returns the coordinator's state, if the visitor may describe it.
    pub(super) fn visible(&self) -> Option<&'a OpenTransaction> {
        self.owner.ok().filter(|it| !it.is_hidden).map(|it| it.transaction)
    }

    /// Returns whether the transaction is hanging or old enough to be reported.
    pub(super) fn is_reportable(&self, now_ms: i64) -> bool {
        self.owner.ok().is_none_or(|it| {
            now_ms.saturating_sub(it.transaction.start_ms) >= BLOCKING_THRESHOLD_MS
        })
    }

    fn blocked_offsets(&self) -> u64 {
        self.partitions.iter().map(|blocked| blocked.hidden).sum()
    }

    /// Renders the transaction as a card with a heading.
    pub(super) fn card(&self, context: &PageContext<'_>) -> Html {
        html! {
            article class="hold" {
                h3 {
                    @match self.owner {
                        Ok(Owner { is_hidden: true, .. }) => { "Transaction that you may not describe" }
                        Ok(owner) => { "Transaction " bdi { (display_name(&owner.transaction.transactional_id)) } }
                        Err(Missing::Unknown) => { "Transaction with an unknown owner" }
                        Err(Missing::Absent) => { "Hanging transaction" }
                    }
                }
                (self.details(context))
            }
        }
    }

    /// Renders the blocked partitions, the age of the transaction and how to end it.
    pub(super) fn details(&self, context: &PageContext<'_>) -> Html {
        let now_ms = context.model.wall_ms;
        let producer = &self.partitions[0].producer;
        html! {
            p {
                "This transaction blocks " strong { (count(self.blocked_offsets(), "offset", "offsets")) }
                " (records and transaction markers) in "
                (count(self.partitions.len(), "partition", "partitions"))
                @if !context.model.knows_all_partitions() { " (and possibly in others, which are unknown)" }
                @if let Some(open) = self.visible() {
                    " and has been open for "
                    strong { (duration(now_ms.saturating_sub(open.start_ms))) }
                    ", since " (timestamp(open.start_ms, now_ms))
                }
                @if !self.owner.is_ok_and(|it| it.is_hidden) {
                    ". Producer id " (producer.producer_id)
                    ", epoch " (producer.producer_epoch)
                    // This is a record timestamp, which may be absent or an event time.
                    @if producer.last_timestamp_ms > 0 {
                        ", last record from " (timestamp(producer.last_timestamp_ms, now_ms))
                    }
                }
                "."
            }
            ul.places {
                @for held in self.partitions.iter().take(LISTED_PARTITIONS_MAX) {
                    li {
                        a href=(detail_url("/topic", held.partition.topic.as_str())) {
                            (held.partition)
                        }
                        ": blocked from offset " (number(held.last_stable_offset)) " onwards"
                    }
                }
                @if self.partitions.len() > LISTED_PARTITIONS_MAX {
                    li { "and " (self.partitions.len() - LISTED_PARTITIONS_MAX) " more" }
                }
            }
            @match self.owner {
                Ok(Owner { is_hidden: true, .. }) => {
                    p { "A user who may describe its transactional id can see how to end it." }
                }
                Ok(owner) => (next_step(owner.transaction, context)),
                Err(Missing::Absent) => (self.hanging(context)),
                Err(Missing::Unknown) => p {
                    strong { "Its owner and its age are unknown, " }
                    "because a coordinator has not reported its transactions. Reload this page in a moment."
                },
            }
        }
    }

    /// Renders the next step for a transaction that its coordinator does not know.
    fn hanging(&self, context: &PageContext<'_>) -> Html {
        html! {
            p {
                strong { "This transaction will not end by itself. " }
                "No transactional id owns it, so it stays open until you abort it in each "
                "partition:"
            }
            @for held in self.partitions.iter().take(LISTED_PARTITIONS_MAX) {
                (command(context, &[
                    ("--topic=", held.partition.topic.to_string()),
                    ("--partition ", held.partition.partition.to_string()),
                    ("--start-offset ", held.producer.current_txn_start_offset.to_string()),
                ]))
            }
        }
    }
}

/// Renders what will happen to an open transaction, and the command that aborts it.
pub(super) fn next_step(open: &OpenTransaction, context: &PageContext<'_>) -> Html {
    let now_ms = context.model.wall_ms;
    if open.state != TxnState::Ongoing {
        return html! {
            p {
                strong { "No action is needed. " }
                "The transaction is completing (" (open.state.name()) "), and "
                // The number of partitions includes those of hidden topics.
                @if context.whole_broker.is_some() {
                    (count(open.partitions, "partition is", "partitions are"))
                } @else {
                    "its partitions are"
                }
                " still waiting for the marker."
            }
        };
    }
    let owner = context.model.client_reports().iter().find(|it| {
        it.kind == ClientReportKind::OpenTransaction && it.object == *open.transactional_id
    });
    html! {
        @if let Some(owner) = owner { p { "Its producer is " (context.client(&owner.clients)) "." } }
        @match open.timeout_ms {
            Some(timeout_ms) => {
                @let end_ms = open.start_ms.saturating_add(timeout_ms.into());
                p {
                    strong {
                        @if end_ms > now_ms {
                            "The broker will abort it at " (timestamp(end_ms, now_ms)) ", in "
                            (duration(end_ms - now_ms))
                        } @else {
                            "The broker is about to abort it"
                        }
                    }
                    ", unless the producer ends it first. The transaction timeout is "
                    (duration(timeout_ms.into())) "."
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
        (command(context, &[
            ("-- ", open.transactional_id.to_string()),
        ]))
    }
}

/// Renders a `verdict txn abort` command for copying. Option names are not wrapped across
/// lines.
fn command(context: &PageContext<'_>, options: &[(&str, String)]) -> Html {
    let about = context.bootstrap_info;
    html! {
        pre {
            code {
                "verdict txn abort " span { "--bootstrap " } (quote(&about.bootstrap))
                @if !about.is_plaintext { " " span { "--command-config " } "client.properties" }
                @for (name, value) in options { " " span { (name) } (quote(value)) }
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

    fn blocked_partition(
        partition: i32,
        producer_id: i64,
        producer_epoch: i32,
        hidden: u64,
    ) -> BlockedPartition {
        BlockedPartition {
            partition: TopicPartition::new("t", partition),
            last_stable_offset: 5,
            hidden,
            waiting: Vec::new(),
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

    fn blocking<'a>(
        held: &'a [BlockedPartition],
        open: &'a [OpenTransaction],
        is_hidden: bool,
    ) -> Listing<BlockingTransaction<'a>> {
        blocking_transactions(&Listing::new(held, true), |id| {
            let found = open.iter().find(|it| it.producer_id == id);
            found.map(|transaction| Owner { transaction, is_hidden }).ok_or(Missing::Absent)
        })
    }

    #[test]
    fn hanging_transaction_is_listed_first_and_always_reported() {
        let held = [
            blocked_partition(0, 7, 4, 1),
            blocked_partition(1, 7, 4, 9),
            blocked_partition(2, 8, 3, 1),
            blocked_partition(3, 9, 3, 1),
        ];
        let open = [
            open("mine", 7, TxnState::Ongoing, 1_000),
            open("next", 8, TxnState::Ongoing, 0),
            open("decided", 9, TxnState::PrepareCommit, 500),
        ];
        let transactions = blocking(&held, &open, false);
        let transactions = transactions.known();
        let names: Vec<Option<&str>> = transactions
            .iter()
            .map(|it| it.visible().map(|open| &*open.transactional_id))
            .collect();
        assert_eq!(
            names,
            [None, Some("decided"), Some("mine")],
            "epoch 3 of producer 8 does not belong to its current transaction"
        );
        assert_eq!(
            (transactions[2].blocked_offsets(), transactions[2].partitions[0].hidden),
            (10, 9)
        );
        assert!(
            transactions[0].is_reportable(0)
                && !transactions[2].is_reportable(10_999)
                && transactions[2].is_reportable(11_000)
        );
    }

    #[test]
    fn hidden_transaction_is_not_taken_for_a_hanging_one() {
        let (held, hidden) =
            ([blocked_partition(0, 7, 4, 1)], [open("", 7, TxnState::Ongoing, 1_000)]);
        let transactions = blocking(&held, &hidden, true);
        let first = &transactions.known()[0];
        assert!(first.visible().is_none() && !first.is_reportable(1_000));
    }
}
