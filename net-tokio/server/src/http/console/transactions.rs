//! The list of open transactions.

use maud::{Markup, html};
use verdict_collections::ChunkMap;

use super::blocking_transactions::{BlockingTransaction, blocking_transactions, next_step};
use super::context::PageContext;
use super::format::{count, display_name, duration, number, timestamp};
use super::layout::{pagination, search_form};

const PATH: &str = "/transactions";

/// Renders the open transactions, oldest first, each with the command that aborts it.
pub(super) fn list(context: &PageContext<'_>) -> Option<(String, Markup)> {
    let metrics = &context.snapshot.broker_metrics;
    let query = &context.query;
    let now_ms = context.snapshot.wall_ms;
    let open = metrics.transactions.iter().filter(|open| query.matches(&open.transactional_id));
    let rows: Vec<_> = open.collect();
    let blocking_by_id: ChunkMap<&str, BlockingTransaction<'_>> =
        blocking_transactions(metrics, &context.hidden_transactions)
            .into_iter()
            .filter_map(|blocking| Some((&*blocking.visible()?.transactional_id, blocking)))
            .collect();
    let content = html! {
        h1 { "Open transactions" }
        p {
            @if let Some(broker) = &context.whole_broker {
                (number(broker.transactional_ids as u64)) " known transactional ids. "
            }
            "Transactions are listed oldest first. "
            "Long-running transactions that block consumers are shown in "
            a href="/#held" { "the overview" } "."
        }
        (search_form(PATH, query, "Filter by transactional id"))
        (pagination(PATH, query, rows.len(), "open transaction", "open transactions"))
        @for open in query.rows(&rows) {
            details.open {
                summary {
                    bdi { (display_name(&open.transactional_id)) } ": "
                    (duration(now_ms.saturating_sub(open.start_ms)))
                }
                @match blocking_by_id.get(&*open.transactional_id) {
                    Some(hold) => { (hold.details(context)) }
                    None => {
                        p {
                            "Open since " (timestamp(open.start_ms, now_ms))
                            // The number of partitions includes those of hidden topics.
                            @if context.whole_broker.is_some() {
                                " in " (count(open.partitions, "partition", "partitions"))
                                ". It blocks no records"
                            } @else {
                                ". It blocks no records in the topics that you may describe"
                            }
                            ". Producer id " (open.producer_id)
                            ", epoch " (open.producer_epoch) "."
                        }
                        (next_step(open, context))
                    }
                }
            }
        }
    };
    Some(("Open transactions".to_owned(), content))
}
