//! The overview page, which shows current problems and the broker's load.

use maud::{Markup, html};
use verdict_core::node::PartitionFigures;

use super::blocking_transactions::{Hold, holds};
use super::format::{bytes, count, number, span};
use super::{View, groups};
use crate::metrics::DoorMeter;
use crate::metrics::histogram::{QUANTILES, Summary};

/// The maximum number of blocking transactions listed.
const HOLDS_MAX: usize = 10;
/// The maximum number of lagging groups listed.
const GROUPS_MAX: usize = 10;
/// The maximum number of offline partitions listed.
const MISSING_MAX: usize = 20;

pub(super) fn page(view: &View<'_>) -> Option<(String, Markup)> {
    let content = html! {
        h1 { "Broker overview" }
        (missing(view))
        (held(view))
        (behind(view))
        (load(view))
    };
    Some(("Overview".to_owned(), content))
}

/// Renders the offline partitions, if there are any.
fn missing(view: &View<'_>) -> Markup {
    let partitions = view.seen.figures.topics.iter().flat_map(|topic| {
        let each = topic.partitions.iter().enumerate();
        let is_missing = |one: &PartitionFigures| !one.is_led && !one.is_led_elsewhere;
        each.filter(move |(_, partition)| is_missing(partition))
            .map(move |(at, _)| (&topic.name, at))
    });
    let missing: Vec<_> = partitions.collect();
    html! {
        @if !missing.is_empty() && !view.seen.figures.knows_logs {
            p { "The broker has just started and is loading its logs." }
        } @else if !missing.is_empty() {
            section.bad aria-labelledby="missing" {
                h2 id="missing" { (count(missing.len(), "partition is", "partitions are")) " offline" }
                p {
                    "Their files are corrupt or missing. See the broker's log, from startup \
                         onwards, for details."
                }
                ul.places {
                    @for (topic, at) in missing.iter().take(MISSING_MAX) { li { (topic) "-" (at) } }
                    @if missing.len() > MISSING_MAX {
                        li { "and " (missing.len() - MISSING_MAX) " more" }
                    }
                }
            }
        }
    }
}

/// Renders the transactions that block `read_committed` consumers.
fn held(view: &View<'_>) -> Markup {
    let now_ms = view.seen.wall_ms;
    let all = holds(&view.seen.figures);
    let (notable, young): (Vec<Hold<'_>>, Vec<Hold<'_>>) =
        all.into_iter().partition(|hold| hold.is_notable(now_ms));
    html! {
        section aria-labelledby="held" {
            h2 id="held" { "Are read_committed consumers blocked?" }
            @if notable.is_empty() {
                p.good { strong { "No." } " No long-running transaction is blocking records." }
            } @else {
                p.bad {
                    strong { "Yes, by " (count(notable.len(), "transaction", "transactions")) "." }
                    " Consumers cannot read past the first record of an open transaction \
                         until it ends."
                }
                @for hold in notable.iter().take(HOLDS_MAX) { (hold.card(view)) }
                @if notable.len() > HOLDS_MAX {
                    p { a href="/transactions" { "All open transactions" } }
                }
            }
            @if !young.is_empty() {
                p.quiet {
                    (count(young.len(), "transaction is", "transactions are"))
                    " in progress and less than 10 s old, which is normal."
                }
            }
        }
    }
}

/// Renders the groups with the highest lag.
fn behind(view: &View<'_>) -> Markup {
    let late: Vec<_> = groups::latest(view.seen);
    let late: Vec<_> =
        late.into_iter().filter(|(_, behind)| behind.lag + behind.held as u64 > 0).collect();
    html! {
        section aria-labelledby="behind" {
            h2 id="behind" { "Consumer lag" }
            (groups::unread(view.seen))
            @if !late.is_empty() {
                (groups::table(
                    &late[..late.len().min(GROUPS_MAX)],
                    "Groups with lag",
                    &html! { th scope="col" { "Group" } th.number scope="col" { "Lag" } },
                ))
                p { a href="/groups" { "All groups" } }
            } @else if view.seen.figures.knows_groups {
                p.good {
                    strong { "No lag." }
                    " Every group has committed up to the end of its partitions."
                }
            }
        }
    }
}

/// Renders the broker's load.
fn load(view: &View<'_>) -> Markup {
    let figures = &view.seen.figures;
    let meters = &view.watched.shared.meters;
    let partitions = figures.topics.iter().flat_map(|topic| &topic.partitions);
    let size: u64 = partitions.clone().map(|partition| partition.bytes).sum();
    let connections: u64 = meters.doors.iter().map(DoorMeter::counts).map(|(o, c)| o - c).sum();
    let syncs = meters.syncs.summary();
    let produce = meters.requests.summaries().find(|api| api.name == "Produce");
    let busy = (1.0 - view.pace.node_idle) * 100.0;
    let topics = figures.topics.len() as u64;
    html! {
        section aria-labelledby="load" {
            h2 id="load" { "Broker load" }
            dl.facts {
                (fact("Utilization (last minute)", &html! { (format!("{busy:.0} %")) }))
                (fact("Connections", &html! { (number(connections)) }))
                @if let Some(produce) = produce {
                    (fact("Produce latency (p99)", &at_most(&produce.parts[0])))
                }
                @if syncs.count > 0 { (fact("Fsync latency (p99)", &at_most(&syncs))) }
                (fact("Topics", &html! { a href="/topics" { (number(topics)) } }))
                (fact("Partitions", &html! { (number(partitions.count() as u64)) }))
                (fact("Size on disk", &html! { a href="/topics?sort=size" { (bytes(size)) } }))
            }
        }
    }
}

fn fact(name: &str, is: &Markup) -> Markup {
    html! { div { dt { (name) } dd { (is) } } }
}

/// Renders the upper bound of the 99th percentile.
fn at_most(times: &Summary) -> Markup {
    let at = QUANTILES.iter().position(|(share, _)| *share >= 0.99).unwrap_or(0);
    let ms = times.quantiles_ms[at];
    let time = if ms < 1_000.0 { format!("{ms:.1} ms") } else { span(ms as i64) };
    html! { "≤ " (time) }
}
