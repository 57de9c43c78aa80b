//! The overview page, which shows current problems and the broker's load.

use maud::{Markup, html};
use verdict_core::health::HealthProblem;
use verdict_core::node::PartitionMetrics;

use super::blocking_transactions::{BlockingTransaction, blocking_transactions};
use super::context::{PageContext, WholeBroker};
use super::format::{bytes, count, duration, number};
use super::groups;
use crate::metrics::ListenerMetrics;
use crate::metrics::histogram::{HistogramSummary, QUANTILES};

/// The maximum number of blocking transactions listed.
const TRANSACTIONS_MAX: usize = 10;
/// The maximum number of lagging groups listed.
const GROUPS_MAX: usize = 10;
/// The maximum number of offline partitions listed.
const OFFLINE_PARTITIONS_MAX: usize = 20;

pub(super) fn page(context: &PageContext<'_>) -> Option<(String, Markup)> {
    let content = html! {
        h1 { "Broker overview" }
        (health_section(context))
        @if let Some(broker) = &context.whole_broker { (storage_section(broker)) }
        (offline_section(context))
        (super::applications::section(context))
        (blocking_section(context))
        (lag_section(context))
        (load_section(context))
        (super::applications::writers(context))
        @if let Some(broker) = &context.whole_broker {
            (super::applications::protections(broker))
            (super::state::section(context, broker))
        }
        (super::chart::throughput(&context.throughput(None)))
    };
    Some(("Overview".to_owned(), content))
}

/// Renders the broker's problems, except those that [`storage_section`] describes.
fn health_section(context: &PageContext<'_>) -> Markup {
    let storage = context.whole_broker.as_ref().map(|broker| broker.metrics.storage_health());
    let is_described = |problem: &HealthProblem| match (problem, &storage) {
        (HealthProblem::DiskFull, Some(storage)) => storage.is_disk_full,
        (HealthProblem::CorruptData, Some(storage)) => storage.healing == 0,
        _ => false,
    };
    let problems: Vec<_> = context.health.problems().filter(|it| !is_described(it)).collect();
    html! {
        @if !problems.is_empty() {
            section.bad aria-labelledby="health" {
                h2 id="health" { "This broker has " (count(problems.len(), "problem", "problems")) }
                ul { @for it in problems { li { code { (it.name()) } ": " (it.description()) } } }
            }
        }
        @if context.health.is_drained() {
            p {
                strong { "This broker is drained." } " It gets no partitions until you run "
                code { "verdict broker resume" } "."
            }
        }
        @for remedy in &context.overload {
            p { strong { "Overload: " } (remedy) "." }
        }
    }
}

/// Renders a full disk and damaged data, if there is any.
fn storage_section(broker: &WholeBroker<'_>) -> Markup {
    let health = broker.metrics.storage_health();
    html! {
        @if health.is_disk_full {
            section.bad aria-labelledby="full" {
                h2 id="full" { "The disk is full" }
                p {
                    "The broker rejects Produce requests until there is space. Delete topics or \
                     records, lower their retention, or enlarge the volume."
                }
            }
        }
        @if !health.reports.is_empty() {
            section.bad[health.unresolved > 0] aria-labelledby="damage" {
                @if health.unresolved > 0 {
                    h2 id="damage" { "Stored data is corrupt or missing" }
                    p {
                        "Put the original files back and restart the broker, or run "
                        code { "verdict check" } " and then " code { "verdict repair" } "."
                    }
                } @else {
                    h2 id="damage" { "Problems that the broker has handled since it started" }
                }
                ul {
                    @for damage in &health.reports { li { (damage) } }
                    @if health.unresolved > health.reports.len() {
                        li { "and " (health.unresolved - health.reports.len()) " more" }
                    }
                }
            }
        }
    }
}

/// Renders the offline partitions, if there are any.
fn offline_section(context: &PageContext<'_>) -> Markup {
    let partitions = context.snapshot.broker_metrics.topics.iter().flat_map(|topic| {
        let each = topic.partitions.iter().enumerate();
        let is_offline = |one: &PartitionMetrics| !one.is_led && !one.is_led_elsewhere;
        each.filter(move |(_, partition)| is_offline(partition))
            .map(move |(at, _)| (&topic.name, at))
    });
    let offline: Vec<_> = partitions.collect();
    html! {
        @if !offline.is_empty() && !context.snapshot.broker_metrics.knows_logs {
            p { "The broker has just started and is loading its logs." }
        } @else if !offline.is_empty() {
            section.bad aria-labelledby="missing" {
                h2 id="missing" { (count(offline.len(), "partition is", "partitions are")) " offline" }
                p {
                    "Their files are corrupt or missing. See the broker's log, from startup \
                         onwards, for details."
                }
                ul.places {
                    @for (topic, at) in offline.iter().take(OFFLINE_PARTITIONS_MAX) { li { (topic) "-" (at) } }
                    @if offline.len() > OFFLINE_PARTITIONS_MAX {
                        li { "and " (offline.len() - OFFLINE_PARTITIONS_MAX) " more" }
                    }
                }
            }
        }
    }
}

/// Renders the transactions that block `read_committed` consumers.
fn blocking_section(context: &PageContext<'_>) -> Markup {
    let now_ms = context.snapshot.wall_ms;
    let all = blocking_transactions(&context.snapshot.broker_metrics, &context.hidden_transactions);
    let (reportable, recent): (Vec<BlockingTransaction<'_>>, Vec<BlockingTransaction<'_>>) =
        all.into_iter().partition(|blocking| blocking.is_reportable(now_ms));
    html! {
        section aria-labelledby="held" {
            h2 id="held" { "Are read_committed consumers blocked?" }
            @if reportable.is_empty() {
                p.good { strong { "No." } " No long-running transaction is blocking records." }
            } @else {
                p.bad {
                    strong { "Yes, by " (count(reportable.len(), "transaction", "transactions")) "." }
                    " Consumers cannot read past the first record of an open transaction \
                         until it ends."
                }
                @for hold in reportable.iter().take(TRANSACTIONS_MAX) { (hold.card(context)) }
                @if reportable.len() > TRANSACTIONS_MAX {
                    p { a href="/transactions" { "All open transactions" } }
                }
            }
            @if !recent.is_empty() {
                p.quiet {
                    (count(recent.len(), "transaction is", "transactions are"))
                    " in progress and less than 10 s old, which is normal."
                }
            }
        }
    }
}

/// Renders the groups with the highest lag.
fn lag_section(context: &PageContext<'_>) -> Markup {
    let lagging: Vec<_> = groups::by_lag(&context.snapshot);
    let lagging: Vec<_> = lagging
        .into_iter()
        .filter(|(_, group_lag)| *group_lag != crate::http::snapshot::GroupLag::default())
        .collect();
    html! {
        section aria-labelledby="behind" {
            h2 id="behind" { "Consumer lag" }
            (groups::loading_notice(&context.snapshot))
            @if !lagging.is_empty() {
                (groups::table(
                    context,
                    &lagging[..lagging.len().min(GROUPS_MAX)],
                    "Groups with lag",
                    &html! { th scope="col" { "Group" } th.number scope="col" { "Lag" } },
                ))
                (super::lag::note(context.bootstrap_info, lagging[0].1.lag))
                p { a href="/groups" { "All groups" } }
            } @else if !context.snapshot.unread_deletions().is_empty() {
                p { "No records are left to read, but some were deleted unread." }
            } @else if context.snapshot.broker_metrics.knows_groups {
                p.good {
                    strong { "No lag." }
                    " Every group has committed up to the end of its partitions."
                }
            }
        }
    }
}

/// Renders the broker's load, and the size of its topics.
fn load_section(context: &PageContext<'_>) -> Markup {
    let metrics = &context.snapshot.broker_metrics;
    let partitions = metrics.topics.iter().flat_map(|topic| &topic.partitions);
    let size: u64 = partitions.clone().map(|partition| partition.bytes).sum();
    let topics = metrics.topics.len() as u64;
    let broker = context.whole_broker.as_ref();
    html! {
        section aria-labelledby="load" {
            h2 id="load" { "Broker load" }
            dl.facts {
                @if let Some(broker) = broker { (request_stats(broker)) }
                @if let Some(rack) = &metrics.rack { (stat("Rack", &html! { (rack) })) }
                (stat("Topics", &html! { a href="/topics" { (number(topics)) } }))
                (stat("Partitions", &html! { (number(partitions.count() as u64)) }))
                (stat("Size on disk", &html! { a href="/topics?sort=size" { (bytes(size)) } }))
                @if let Some(volume) = broker.and_then(|it| it.metrics.storage_health().volume) {
                    (stat("Free disk space", &html! { (bytes(volume.usable_bytes)) }))
                }
            }
        }
    }
}

fn request_stats(WholeBroker { metrics, rates, .. }: &WholeBroker<'_>) -> Markup {
    let connections: u64 =
        metrics.listeners.iter().map(ListenerMetrics::counts).map(|(o, c)| o - c).sum();
    let syncs = metrics.syncs.summary();
    let produce = metrics.requests.summaries().find(|api| api.name == "Produce");
    let busy = (1.0 - rates.node_idle) * 100.0;
    html! {
        (stat("Utilization (last minute)", &html! { (format!("{busy:.0} %")) }))
        (stat("Connections", &html! { (number(connections)) }))
        @if let Some(produce) = produce { (stat("Produce latency (p99)", &p99(&produce.stages[0]))) }
        @if syncs.count > 0 { (stat("Fsync latency (p99)", &p99(&syncs))) }
    }
}

fn stat(name: &str, value: &Markup) -> Markup {
    html! { div { dt { (name) } dd { (value) } } }
}

/// Renders the upper bound of the 99th percentile.
fn p99(times: &HistogramSummary) -> Markup {
    let at = QUANTILES.iter().position(|(share, _)| *share >= 0.99).unwrap_or(0);
    let ms = times.quantiles_ms[at];
    let time = if ms < 1_000.0 { format!("{ms:.1} ms") } else { duration(ms as i64) };
    html! { "≤ " (time) }
}
