//! The overview page, which shows current problems and the broker's load.

use maud::{Html, html};
use verdict_core::health::HealthProblem;

use super::blocking_transactions::blocking_transactions;
use super::context::{PageContext, WholeBroker};
use super::format::{bytes, count, duration, number};
use super::known::{Count, Known};
use super::model::{Group, Topic, Unavailable};
use super::{Page, brokers, groups};
use crate::metrics::ListenerMetrics;
use crate::metrics::histogram::{HistogramSummary, QUANTILES};

/// The maximum number of blocking transactions listed.
const TRANSACTIONS_MAX: usize = 10;
/// The maximum number of lagging groups listed.
const GROUPS_MAX: usize = 10;
/// The maximum number of offline partitions listed.
const OFFLINE_PARTITIONS_MAX: usize = 20;

pub(super) fn page(context: &PageContext<'_>) -> Page {
    let content = html! {
        h1 { "Broker overview" }
        (brokers::section(context))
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
        p.quiet { (brokers::history_note(context)) }
    };
    Ok(("Overview".to_owned(), content))
}

/// Renders the broker's problems, except those that [`storage_section`] describes.
fn health_section(context: &PageContext<'_>) -> Html {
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
fn storage_section(broker: &WholeBroker<'_>) -> Html {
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
fn offline_section(context: &PageContext<'_>) -> Html {
    let with_cause = |cause| -> Vec<_> {
        let of_topics = context.model.topics().flat_map(|topic| {
            topic
                .partitions()
                .filter(move |it| it.log.err() == Some(cause))
                .map(move |it| (topic.name, it.index))
        });
        of_topics.collect()
    };
    let offline = with_cause(Unavailable::Offline);
    let loading = with_cause(Unavailable::NotLoaded);
    html! {
        @if !loading.is_empty() {
            p { (count(loading.len(), "partition is", "partitions are")) " not loaded yet, as after a start or a takeover." }
        }
        @if !offline.is_empty() {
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
fn blocking_section(context: &PageContext<'_>) -> Html {
    let model = &context.model;
    let all = blocking_transactions(&model.blocked_partitions(), model.owners());
    let recent = all.known().iter().filter(|it| !it.is_reportable(model.wall_ms)).count();
    let reportable = all.filter(|it| it.is_reportable(model.wall_ms));
    let total = reportable.count();
    let reportable = reportable.known();
    html! {
        section aria-labelledby="held" {
            h2 id="held" { "Are read_committed consumers blocked?" }
            @if total == Count::ZERO {
                p.good { strong { "No." } " No long-running transaction is blocking records." }
            } @else if reportable.is_empty() {
                p {
                    strong { "Unknown." }
                    " Some partitions have not reported their state. No long-running transaction blocks the others."
                }
            } @else {
                p.bad {
                    strong { "Yes, by " (total.of("transaction", "transactions")) "." }
                    " Consumers cannot read past the first record of an open transaction \
                         until it ends."
                }
                @for hold in reportable.iter().take(TRANSACTIONS_MAX) { (hold.card(context)) }
                @if reportable.len() > TRANSACTIONS_MAX {
                    p { a href="/transactions" { "All open transactions" } }
                }
            }
            @if recent > 0 {
                p.quiet {
                    (count(recent, "transaction is", "transactions are"))
                    " in progress and less than 10 s old, which is normal."
                }
            }
        }
    }
}

/// Renders the groups with the highest lag.
fn lag_section(context: &PageContext<'_>) -> Html {
    let lagging = groups::by_lag(&context.model).filter(Group::may_lag);
    let first = &lagging.known()[..lagging.known().len().min(GROUPS_MAX)];
    html! {
        section aria-labelledby="behind" {
            h2 id="behind" { "Consumer lag" }
            (groups::incomplete_notice(&lagging))
            @if !first.is_empty() {
                (groups::table(
                    context,
                    first,
                    "Groups with lag",
                    &html! { th scope="col" { "Group" } th.number scope="col" { "Lag" } },
                ))
                (groups::lag_note(context, first))
                p { a href="/groups" { "All groups" } }
            } @else if lagging.count() != Count::ZERO {
                p { strong { "Unknown." } " The groups that are known have no lag." }
            } @else if !context.model.unread_deletions().is_empty() {
                p { "No records are left to read, but some were deleted unread." }
            } @else {
                p.good {
                    strong { "No lag." }
                    " Every group has committed up to the end of its partitions" (context.topic_scope()) "."
                }
            }
        }
    }
}

/// Renders the broker's load, and the size of its topics.
fn load_section(context: &PageContext<'_>) -> Html {
    let model = &context.model;
    let partitions = || model.topics().flat_map(Topic::partitions);
    let size: Count = partitions().map(|it| Known::from(it.log.ok().map(|log| log.bytes))).sum();
    let topics = model.topics().len();
    let broker = context.whole_broker.as_ref();
    html! {
        section aria-labelledby="load" {
            h2 id="load" { "Broker load" }
            dl.facts {
                @if let Some(broker) = broker { (request_stats(broker)) }
                @if let Some(rack) = model.rack() { (stat("Rack", &html! { (rack) })) }
                (stat("Topics", &html! { a href="/topics" { (number(topics)) } }))
                (stat("Partitions", &html! { (number(partitions().count())) }))
                (stat("Size on disk", &html! { a href="/topics?sort=size" { (size.with(bytes)) } }))
                @if let Some(volume) = broker.and_then(|it| it.metrics.storage_health().volume) {
                    (stat("Free disk space", &html! { (bytes(volume.usable_bytes)) }))
                }
            }
        }
    }
}

fn request_stats(WholeBroker { metrics, rates, .. }: &WholeBroker<'_>) -> Html {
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

fn stat(name: &str, value: &Html) -> Html {
    html! { div { dt { (name) } dd { (value) } } }
}

/// Renders the upper bound of the 99th percentile.
fn p99(times: &HistogramSummary) -> Html {
    let at = QUANTILES.iter().position(|(share, _)| *share >= 0.99).unwrap_or(0);
    let ms = times.quantiles_ms[at];
    let time = if ms < 1_000.0 { format!("{ms:.1} ms") } else { duration(ms as i64) };
    html! { "≤ " (time) }
}
