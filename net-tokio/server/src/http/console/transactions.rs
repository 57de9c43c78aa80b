//! The list of open transactions.

use maud::{Html, html};
use verdict_collections::ChunkMap;
use verdict_core::node::BlockedPartition;
use verdict_core::txn::OpenTransaction;
use verdict_core::types::ProducerId;

use super::Page;
use super::blocking_transactions::{BlockingTransaction, blocking_transactions, next_step};
use super::context::PageContext;
use super::format::{count, display_name, duration, number, timestamp};
use super::known::Missing;
use super::layout::{pagination, search_form};
use super::model::Owner;
use super::query::detail_url;

const PATH: &str = "/transactions";
/// The number of partitions that are listed for a transaction that waits behind others.
const WAITS_MAX: usize = 8;

/// Renders the open transactions, oldest first, each with the command that aborts it.
pub(super) fn list(context: &PageContext<'_>) -> Page {
    let PageContext { model, query, .. } = context;
    let rows = model.transactions().filter(|open| query.matches(&open.transactional_id));
    let blocked = model.blocked_partitions();
    let owner_of = model.owners();
    let blocking = blocking_transactions(&blocked, &owner_of);
    let with_id =
        blocking.known().iter().filter_map(|it| Some((&*it.visible()?.transactional_id, it)));
    let blocking_by_id: ChunkMap<&str, &BlockingTransaction<'_>> = with_id.collect();
    let knows_waits = blocked.is_complete()
        && blocked.known().iter().all(|it| it.waiting.len() < BlockedPartition::WAITING_MAX);
    let content = html! {
        h1 { "Open transactions" }
        p {
            @if let Some(broker) = &context.whole_broker {
                "The coordinators have " (broker.transactional_ids.of("transactional id", "transactional ids")) ". "
            }
            "Transactions are listed oldest first. "
            "Long-running transactions that block consumers are shown in "
            a href="/#held" { "the overview" } "."
        }
        @if !rows.is_complete() {
            p { "Some transactions may be missing, because a coordinator has not reported them. Reload this page in a moment." }
        }
        (search_form(PATH, query, "Filter by transactional id"))
        (pagination(PATH, query, rows.count(), "open transaction", "open transactions"))
        @for open in query.rows(rows.known()) {
            @let waits: Vec<_> = blocked.known().iter().copied().filter(|it| it.waiting.contains(&open.producer_id)).collect();
            details.open {
                summary {
                    bdi { (display_name(&open.transactional_id)) } ": "
                    (duration(model.wall_ms.saturating_sub(open.start_ms)))
                }
                @if !waits.is_empty() { (waiting(&waits, &owner_of)) }
                @match blocking_by_id.get(&*open.transactional_id) {
                    Some(hold) => (hold.details(context)),
                    None => (details(context, open, waits.is_empty(), knows_waits)),
                }
            }
        }
    };
    Ok(("Open transactions".to_owned(), content))
}

/// Renders the partitions in which a transaction has records after those of an older open one.
fn waiting<'a>(
    partitions: &[&BlockedPartition],
    owner_of: impl Fn(ProducerId) -> Result<Owner<'a>, Missing>,
) -> Html {
    html! {
        p {
            "This transaction " strong { "waits behind" } " an older one in "
            (count(partitions.len(), "partition", "partitions")) ". If it stays open, it blocks consumers there after the older ones have ended."
        }
        ul.places {
            @for blocked in partitions.iter().take(WAITS_MAX) {
                li {
                    a href=(detail_url("/topic", blocked.partition.topic.as_str())) { (blocked.partition) }
                    ": behind "
                    @match owner_of(blocked.producer.producer_id) {
                        Ok(Owner { transaction, is_hidden: false }) => bdi { (display_name(&transaction.transactional_id)) },
                        _ => "the transaction",
                    }
                    " at offset " (number(blocked.last_stable_offset))
                }
            }
            @if partitions.len() > WAITS_MAX { li { "and " (partitions.len() - WAITS_MAX) " more" } }
        }
    }
}

/// Renders a transaction that is not known to hold back a last stable offset.
fn details(
    context: &PageContext<'_>,
    open: &OpenTransaction,
    has_no_waits: bool,
    knows_waits: bool,
) -> Html {
    html! {
        p {
            "Open since " (timestamp(open.start_ms, context.model.wall_ms))
            // The number of partitions includes those of hidden topics.
            @if context.whole_broker.is_some() { " in " (count(open.partitions, "partition", "partitions")) }
            @if has_no_waits && knows_waits {
                ". It blocks no records"
                @if context.whole_broker.is_none() { " in the topics that you may describe" }
            } @else if has_no_waits {
                ". It is unknown whether it blocks records"
            }
            ". Producer id " (open.producer_id) ", epoch " (open.producer_epoch) "."
        }
        (next_step(open, context))
    }
}
