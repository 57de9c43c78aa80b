//! The list of open transactions.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::View;
use super::blocking_transactions::{Hold, holds, next};
use super::format::{clock, count, number, shown, span};
use super::layout::{pages, search};

const PATH: &str = "/transactions";

/// Renders the open transactions, oldest first, each with the command that aborts it.
pub(super) fn list(view: &View<'_>) -> Option<(String, Markup)> {
    let (figures, asked, now_ms) = (&view.seen.figures, &view.asked, view.seen.wall_ms);
    let open = figures.transactions.iter().filter(|open| asked.finds(&open.transactional_id));
    let rows: Vec<_> = open.collect();
    let holds: BTreeMap<&str, Hold<'_>> = holds(figures)
        .into_iter()
        .filter_map(|hold| Some((&*hold.transaction?.transactional_id, hold)))
        .collect();
    let content = html! {
        h1 { "Open transactions" }
        p {
            (number(figures.transactional_ids as u64)) " known transactional ids. "
            "Transactions are listed oldest first. "
            "Long-running transactions that block consumers are shown in "
            a href="/#held" { "the overview" } "."
        }
        (search(PATH, asked, "Filter by transactional id"))
        (pages(PATH, asked, rows.len(), "open transaction", "open transactions"))
        @for open in asked.rows(&rows) {
            details.open {
                summary {
                    bdi { (shown(&open.transactional_id)) } ": "
                    (span(now_ms.saturating_sub(open.start_ms)))
                }
                @match holds.get(&*open.transactional_id) {
                    Some(hold) => { (hold.details(view)) }
                    None => {
                        p {
                            "Open since " (clock(open.start_ms, now_ms)) " in "
                            (count(open.partitions, "partition", "partitions"))
                            ". It blocks no records. Producer id " (open.producer_id)
                            ", epoch " (open.producer_epoch) "."
                        }
                        (next(open, view))
                    }
                }
            }
        }
    };
    Some(("Open transactions".to_owned(), content))
}
