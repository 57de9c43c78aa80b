//! All transactions that are open.

use std::collections::BTreeMap;

use maud::{Markup, html};

use super::View;
use super::blocking_transactions::{Hold, holds, next};
use super::format::{clock, count, number, shown, span};
use super::layout::{pages, search};

const PATH: &str = "/transactions";

/// The oldest first, each with what ends it.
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
            (number(figures.transactional_ids as u64)) " transactional ids are known. The oldest "
            "transaction comes first. What hides records for long is on " a href="/#held" { "the first page" } "."
        }
        (search(PATH, asked, "Part of a transactional id"))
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
                            "Since " (clock(open.start_ms, now_ms)) ", in "
                            (count(open.partitions, "partition", "partitions"))
                            ". It hides no records. Its producer has id " (open.producer_id)
                            " and epoch " (open.producer_epoch) "."
                        }
                        (next(open, view))
                    }
                }
            }
        }
    };
    Some(("Open transactions".to_owned(), content))
}
