//! The topic list and the page of one topic.

use std::cmp::Reverse;

use maud::{Html, html};
use verdict_collections::IndirectSort;
use verdict_core::metadata::{ConfigSource, DescribedConfig};

use super::context::PageContext;
use super::format::{bytes, count, display_name, number};
use super::groups::{incomplete_notice, link};
use super::known::Count;
use super::layout::{pagination, search_form, sort_header, table};
use super::model::{Topic, Unavailable};
use super::query::{PageQuery, ROWS_PER_PAGE, detail_url};
use super::{Page, brokers, chart, records};

const PATH: &str = "/topics";

struct Totals {
    offsets: Count,
    bytes: Count,
    /// The offsets at or above the last stable offset.
    blocked: Count,
}

fn totals(topic: Topic<'_>) -> Totals {
    Totals {
        offsets: topic.sum(|log| log.high_watermark.abs_diff(log.log_start)),
        bytes: topic.sum(|log| log.bytes),
        blocked: topic.sum(|log| log.high_watermark.abs_diff(log.last_stable_offset)),
    }
}

/// Renders the list of all topics.
pub(super) fn list(context: &PageContext<'_>) -> Page {
    let query = &context.query;
    let topics = context.model.topics().filter(|topic| query.matches(topic.name.as_str()));
    let mut rows: Vec<_> = topics.map(|topic| (topic, totals(topic))).collect();
    match &*query.sort {
        "size" => rows.order_by_key(|(_, totals)| Reverse(totals.bytes.at_least())),
        "records" => rows.order_by_key(|(_, totals)| Reverse(totals.offsets.at_least())),
        _ => {}
    }
    let content = html! {
        h1 { "Topics" }
        (search_form(PATH, query, "Filter by topic name"))
        (pagination(PATH, query, Count::exactly(rows.len()), "topic", "topics"))
        (table("Topics", &html! {
            thead { tr {
                (sort_header(PATH, query, "name", true, "Topic"))
                th.number.wide scope="col" { "Partitions" }
                (sort_header(PATH, query, "records", false, "Offsets"))
                (sort_header(PATH, query, "size", false, "Size"))
                th.number scope="col" { "Blocked" }
            } }
            tbody { @for (topic, totals) in query.rows(&rows) {
                tr {
                    th scope="row" { a href=(detail_url("/topic", topic.name.as_str())) { (topic.name) } }
                    td.number.wide { (number(topic.partitions().len())) }
                    td.number { (totals.offsets) }
                    td.number { (totals.bytes.with(bytes)) }
                    td.number { @if totals.blocked.at_least() > 0 { strong { (totals.blocked) } } @else { (totals.blocked) } }
                }
            } }
        }))
        p.quiet {
            "Blocked: offsets at or above the last stable offset, which read_committed \
                 consumers cannot "
            "read until an open transaction ends."
        }
    };
    Ok(("Topics".to_owned(), content))
}

/// Renders the page of one topic.
pub(super) fn page(context: &PageContext<'_>) -> Page {
    let name = context.query.name.as_str();
    let topic = context.model.topic(name)?;
    let totals = totals(topic);
    let rows: Vec<_> = topic.partitions().collect();
    let records_of = |index| {
        PageQuery { name: name.to_owned(), partition: Some(index), ..PageQuery::default() }
            .url(records::PATH)
    };
    let content = html! {
        h1 { "Topic " (topic.name) }
        p {
            "It has " (totals.offsets.of("offset", "offsets")) " (records and transaction markers). Size: "
            (totals.bytes.with(bytes)) ". "
            (count(topic.records_produced, "record", "records")) " produced to this broker since it started."
        }
        p { a href=(detail_url(records::PATH, name)) { "Browse records" } }
        (chart::throughput(&context.throughput(Some(topic.id))))
        (consumer_groups(context, topic))
        h2 { "Partitions" }
        (pagination("/topic", &context.query, Count::exactly(rows.len()), "partition", "partitions"))
        (table("Partitions", &html! {
            thead { tr {
                th scope="col" { "Partition" }
                th scope="col" { "Leader" }
                th.number scope="col" { "Start offset" }
                th.number scope="col" { "Last stable offset" }
                th.number scope="col" { "High watermark" }
                th.number scope="col" { "Size" }
            } }
            tbody { @for partition in context.query.rows(&rows) {
                tr {
                    th scope="row" { a href=(records_of(partition.index)) { (partition.index) } }
                    td { (partition.leader.map(|id| html! { a href=(brokers::PATH) { "broker " (id) } })) }
                    @match partition.log {
                        Ok(log) => {
                            td.number { (number(log.log_start)) }
                            td.number {
                                @let stable = number(log.last_stable_offset);
                                @if log.last_stable_offset < log.high_watermark { strong { (stable) } } @else { (stable) }
                            }
                            td.number { (number(log.high_watermark)) }
                            td.number { (bytes(log.bytes)) }
                        }
                        Err(Unavailable::NotReported) => td colspan="4" { "unknown: its leader has not reported its offsets" },
                        Err(Unavailable::NotLoaded) => td colspan="4" { "unknown: it is not loaded yet" },
                        Err(Unavailable::Offline) => td colspan="4" { strong { "Offline" } ": its files are corrupt or missing." },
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
    Ok((format!("Topic {name}"), content))
}

/// Renders the configs that were set, and the defaults on request.
fn configuration(configs: &[DescribedConfig]) -> Html {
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

/// Renders the groups that have an offset or an assignment in a topic.
fn consumer_groups(context: &PageContext<'_>, topic: Topic<'_>) -> Html {
    let groups = context.model.groups().filter_map(|group| Some((group.lag_in(topic)?, group)));
    let groups = groups.sorted_by_key(|(lag, _)| Reverse((lag.at_least(), *lag != Count::ZERO)));
    let known = groups.known();
    html! {
        h2 { "Consumer groups" }
        (incomplete_notice(&groups))
        @if groups.count() == Count::ZERO { p { "No group has an offset or an assignment in this topic." } }
        ul.places {
            @for (lag, group) in known.iter().take(ROWS_PER_PAGE) {
                li { (link(group)) @if *lag == Count::ZERO { ": caught up" } @else { ": lag " (lag) } }
            }
            @if known.len() > ROWS_PER_PAGE { li { "and " (known.len() - ROWS_PER_PAGE) " more" } }
        }
        (super::lag::note(context.bootstrap_info, known.first().map_or(0, |(lag, _)| lag.at_least())))
    }
}
