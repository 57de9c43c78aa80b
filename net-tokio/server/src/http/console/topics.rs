//! The topic list and the page of one topic.

use maud::{Markup, html};
use verdict_collections::IndirectSort;
use verdict_core::metadata::{ConfigSource, DescribedConfig};
use verdict_core::node::TopicMetrics;

use super::context::PageContext;
use super::format::{bytes, display_name, number};
use super::groups::link;
use super::layout::{pagination, search_form, sort_header, table};
use super::query::{ROWS_PER_PAGE, detail_url};
use super::{chart, records};
use crate::http::snapshot::{GroupLag, needs_offset};

const PATH: &str = "/topics";

/// Returns a topic's number of records, its size in bytes, and the number of records above the last
/// stable offset.
fn totals(topic: &TopicMetrics) -> (u64, u64, u64) {
    topic.partitions.iter().fold((0, 0, 0), |(records, bytes, blocked), partition| {
        let count = u64::try_from(partition.high_watermark - partition.log_start).unwrap_or(0);
        let open = partition.high_watermark - partition.last_stable_offset;
        (records + count, bytes + partition.bytes, blocked + u64::try_from(open).unwrap_or(0))
    })
}

/// Renders the list of all topics.
pub(super) fn list(context: &PageContext<'_>) -> Option<(String, Markup)> {
    let query = &context.query;
    let topics = context
        .snapshot
        .broker_metrics
        .topics
        .iter()
        .filter(|topic| query.matches(topic.name.as_str()));
    let mut rows: Vec<_> = topics.map(|topic| (topic, totals(topic))).collect();
    match &*query.sort {
        "size" => rows.order_by_key(|(_, (_, bytes, _))| std::cmp::Reverse(*bytes)),
        "records" => rows.order_by_key(|(_, (records, ..))| std::cmp::Reverse(*records)),
        _ => {}
    }
    let content = html! {
        h1 { "Topics" }
        (search_form(PATH, query, "Filter by topic name"))
        (pagination(PATH, query, rows.len(), "topic", "topics"))
        (table("Topics", &html! {
            thead { tr {
                (sort_header(PATH, query, "name", true, "Topic"))
                th.number.wide scope="col" { "Partitions" }
                (sort_header(PATH, query, "records", false, "Offsets"))
                (sort_header(PATH, query, "size", false, "Size"))
                th.number scope="col" { "Blocked" }
            } }
            tbody { @for (topic, (records, size, hidden)) in query.rows(&rows) {
                tr {
                    th scope="row" { a href=(detail_url("/topic", topic.name.as_str())) { (topic.name) } }
                    td.number.wide { (number(topic.partitions.len() as u64)) }
                    td.number { (number(*records)) }
                    td.number { (bytes(*size)) }
                    td.number { @if *hidden > 0 { strong { (number(*hidden)) } } @else { "0" } }
                }
            } }
        }))
        p.quiet {
            "Blocked: records at or above the last stable offset, which read_committed \
                 consumers cannot "
            "read until an open transaction ends."
        }
    };
    Some(("Topics".to_owned(), content))
}

/// Renders the page of one topic.
pub(super) fn page(context: &PageContext<'_>) -> Option<(String, Markup)> {
    let metrics = &context.snapshot.broker_metrics;
    let name = context.query.name.as_str();
    let at = metrics.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?;
    let topic = &metrics.topics[at];
    let (records, size, _) = totals(topic);
    let rows: Vec<_> = topic.partitions.iter().enumerate().collect();
    let content = html! {
        h1 { "Topic " (topic.name) }
        p {
            (number(records)) " offsets (records and transaction markers), " (bytes(size)) " on disk. "
            (number(topic.traffic.messages_in)) " records produced to this broker since it started."
        }
        p { a href=(detail_url(records::PATH, name)) { "Browse records" } }
        (chart::throughput(&context.throughput(Some(topic.id))))
        (consumer_groups(context, name))
        h2 { "Partitions" }
        (pagination("/topic", &context.query, rows.len(), "partition", "partitions"))
        (table("Partitions", &html! {
            thead { tr {
                th scope="col" { "Partition" }
                th.number scope="col" { "Start offset" }
                th.number scope="col" { "Last stable offset" }
                th.number scope="col" { "High watermark" }
                th.number scope="col" { "Size" }
            } }
            tbody { @for (index, partition) in context.query.rows(&rows) {
                tr {
                    th scope="row" { a href=(records::url(name, i32::try_from(*index).unwrap_or(-1), "")) { (index) } }
                    @if partition.is_led {
                        td.number { (number(partition.log_start)) }
                        td.number {
                            @let stable = number(partition.last_stable_offset);
                            @if partition.last_stable_offset < partition.high_watermark {
                                strong { (stable) }
                            } @else {
                                (stable)
                            }
                        }
                        td.number { (number(partition.high_watermark)) }
                        td.number { (bytes(partition.bytes)) }
                    } @else if partition.is_led_elsewhere {
                        td colspan="4" { "Another broker leads this partition, and has not reported its offsets." }
                    } @else {
                        td colspan="4" { strong { "Offline" } ": its files are corrupt or missing." }
                    }
                }
            } }
        }))
        p.quiet {
            "read_committed consumers can read up to the last stable offset, and other \
                 consumers up to the high watermark."
        }
        h2 { "Configuration" }
        @match &context.topic_configs {
            Some(configs) => (configuration(configs)),
            None => p { "The configs need the DescribeConfigs permission on the topic." },
        }
    };
    Some((format!("Topic {name}"), content))
}

/// Renders the configs that were set, and the defaults on request.
fn configuration(configs: &[DescribedConfig]) -> Markup {
    let (defaults, set): (Vec<_>, Vec<_>) =
        configs.iter().partition(|it| it.source == ConfigSource::Default);
    let rows = |caption: &str, configs: &[&DescribedConfig]| {
        table(
            caption,
            &html! {
                thead { tr { @for name in ["Name", "Value", "Source"] { th scope="col" { (name) } } } }
                tbody { @for config in configs { tr {
                    th scope="row" title=(config.doc.trim()) { (config.name) }
                    td { (display_name(config.value.as_deref().unwrap_or_default())) }
                    td { @match config.source {
                        ConfigSource::Topic => "topic",
                        ConfigSource::Default => "default",
                        _ => "broker",
                    } }
                } } }
            },
        )
    };
    html! {
        @if set.is_empty() { p { "All configs have their default values." } } @else { (rows("Configs that were set", &set)) }
        details.open { summary { "Defaults" } (rows("Default configs", &defaults)) }
    }
}

/// Renders the groups that have committed offsets for a topic.
fn consumer_groups(context: &PageContext<'_>, name: &str) -> Markup {
    let metrics = &context.snapshot.broker_metrics;
    let topic = metrics.topics.iter().filter(|it| it.name.as_str() == name);
    let needed = topic.flat_map(|it| &it.partitions).filter(|it| needs_offset(it)).count();
    let groups = metrics.group_figures.iter().filter_map(|group| {
        let offsets: Vec<_> =
            group.offsets.iter().filter(|one| one.partition.topic.as_str() == name).collect();
        let total = GroupLag::of(metrics, offsets.iter().copied(), needed);
        (!offsets.is_empty()).then_some((group, total.lag, total.is_complete(group)))
    });
    let mut consumers: Vec<_> = groups.collect();
    consumers.order_by_key(|(_, lag, _)| std::cmp::Reverse(*lag));
    html! {
        h2 { "Consumer groups" }
        (super::groups::loading_notice(&context.snapshot))
        @if consumers.is_empty() {
            @if metrics.knows_groups { p { "No group has committed an offset for this topic." } }
        } @else {
            ul.places {
                @for (group, lag, is_complete) in consumers.iter().take(ROWS_PER_PAGE) {
                    li {
                        (link(group))
                        @if *lag > 0 { ": lag " @if !is_complete { "≥ " } (number(*lag)) }
                        @else if *is_complete { ": caught up" }
                        @else { ": lag unknown" }
                    }
                }
                @if consumers.len() > ROWS_PER_PAGE { li { "and " (consumers.len() - ROWS_PER_PAGE) " more" } }
            }
        }
    }
}
