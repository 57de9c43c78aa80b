//! The topic list and the page of one topic.

use maud::{Markup, html};
use verdict_core::node::{CommittedOffset, TopicFigures};

use super::View;
use super::format::{bytes, number};
use super::groups::link;
use super::layout::{pages, search, sorting, table};
use super::query::{ROWS, about};

const PATH: &str = "/topics";

/// Returns a topic's number of records, its size in bytes, and the number of records above the last
/// stable offset.
fn sums(topic: &TopicFigures) -> (u64, u64, u64) {
    topic.partitions.iter().fold((0, 0, 0), |(records, bytes, hidden), partition| {
        let there = u64::try_from(partition.high_watermark - partition.log_start).unwrap_or(0);
        let open = partition.high_watermark - partition.last_stable_offset;
        (records + there, bytes + partition.bytes, hidden + u64::try_from(open).unwrap_or(0))
    })
}

/// Renders the list of all topics.
pub(super) fn list(view: &View<'_>) -> Option<(String, Markup)> {
    let asked = &view.asked;
    let topics = view.seen.figures.topics.iter().filter(|topic| asked.finds(topic.name.as_str()));
    let mut rows: Vec<_> = topics.map(|topic| (topic, sums(topic))).collect();
    match &*asked.sort {
        "size" => rows.sort_by_key(|(_, (_, bytes, _))| std::cmp::Reverse(*bytes)),
        "records" => rows.sort_by_key(|(_, (records, ..))| std::cmp::Reverse(*records)),
        _ => {}
    }
    let content = html! {
        h1 { "Topics" }
        (search(PATH, asked, "Filter by topic name"))
        (pages(PATH, asked, rows.len(), "topic", "topics"))
        (table("Topics", &html! {
            thead { tr {
                (sorting(PATH, asked, "name", true, "Topic"))
                th.number.wide scope="col" { "Partitions" }
                (sorting(PATH, asked, "records", false, "Records"))
                (sorting(PATH, asked, "size", false, "Size"))
                th.number scope="col" { "Blocked" }
            } }
            tbody { @for (topic, (records, size, hidden)) in asked.rows(&rows) {
                tr {
                    th scope="row" { a href=(about("/topic", topic.name.as_str())) { (topic.name) } }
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
pub(super) fn one(view: &View<'_>) -> Option<(String, Markup)> {
    let figures = &view.seen.figures;
    let name = view.asked.name.as_str();
    let at = figures.topics.binary_search_by(|topic| topic.name.as_str().cmp(name)).ok()?;
    let topic = &figures.topics[at];
    let (records, size, _) = sums(topic);
    let rows: Vec<_> = topic.partitions.iter().enumerate().collect();
    let content = html! {
        h1 { "Topic " (topic.name) }
        p {
            (number(records)) " records, " (bytes(size)) " on disk. "
            (number(topic.traffic.messages_in)) " records produced since the broker started."
        }
        (readers(view, name))
        h2 { "Partitions" }
        (pages("/topic", &view.asked, rows.len(), "partition", "partitions"))
        (table("Partitions", &html! {
            thead { tr {
                th scope="col" { "Partition" }
                th.number scope="col" { "Start offset" }
                th.number scope="col" { "Last stable offset" }
                th.number scope="col" { "High watermark" }
                th.number scope="col" { "Size" }
            } }
            tbody { @for (index, partition) in view.asked.rows(&rows) {
                tr {
                    th scope="row" { (index) }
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
    };
    Some((format!("Topic {name}"), content))
}

/// Renders the groups that have committed offsets for a topic.
fn readers(view: &View<'_>, name: &str) -> Markup {
    let groups = view.seen.figures.group_figures.iter().filter_map(|group| {
        let of_topic = group.offsets.iter().filter(|one| one.partition.topic.as_str() == name);
        let lags: Vec<u64> = of_topic.map(CommittedOffset::lag).collect();
        (!lags.is_empty()).then(|| (group, lags.iter().sum::<u64>()))
    });
    let mut readers: Vec<_> = groups.collect();
    readers.sort_by_key(|(_, lag)| std::cmp::Reverse(*lag));
    html! {
        h2 { "Consumer groups" }
        @if readers.is_empty() {
            p { "No group has committed an offset for this topic." }
        } @else {
            ul.places {
                @for (group, lag) in readers.iter().take(ROWS) {
                    li {
                        (link(group))
                        @if *lag > 0 { ": lag " (number(*lag)) } @else { ": caught up" }
                    }
                }
                @if readers.len() > ROWS { li { "and " (readers.len() - ROWS) " more" } }
            }
        }
    }
}
