//! The sections of the overview about applications.

use maud::{Html, html};
use verdict_core::api::{ClientProtection, ClientReport, ClientReportKind};

use super::context::{PageContext, WholeBroker};
use super::format::{bytes, count, display_name, duration, number};
use super::query::detail_url;

const WRITERS_MAX: usize = 5;
const PROBLEMS_MAX: usize = 20;
const CLIENTS_MAX: usize = 20;

pub(super) fn section(context: &PageContext<'_>) -> Html {
    let mut problems: Vec<_> =
        context.model.client_reports().iter().filter_map(|it| problem(context, it)).collect();
    for ((group, topic), offsets) in context.model.unread_deletions() {
        problems.push(html! {
            strong { "Records were deleted before group " (link("/group", group)) " read them: " }
            "up to " (number(offsets)) " in topic " (link("/topic", topic)) ". "
            "The audit event " code { "records_deleted" } " in the log has the cause."
        });
    }
    html! {
        @if !problems.is_empty() {
            section.bad aria-labelledby="applications" {
                h2 id="applications" { "Applications have " (count(problems.len(), "problem", "problems")) }
                ul {
                    @for problem in problems.iter().take(PROBLEMS_MAX) { li { (problem) } }
                    @if problems.len() > PROBLEMS_MAX { li { "and " (problems.len() - PROBLEMS_MAX) " more" } }
                }
            }
        }
    }
}

/// Renders the clients that have written the most.
pub(super) fn writers(context: &PageContext<'_>) -> Html {
    let mut writers: Vec<_> = context
        .model
        .client_reports()
        .iter()
        .filter(|it| it.kind == ClientReportKind::Writes)
        .collect();
    writers.sort_by_key(|it| std::cmp::Reverse(it.count));
    html! {
        @if !writers.is_empty() {
            section aria-labelledby="writers" {
                h2 id="writers" { "Largest writers" }
                ul {
                    @for it in writers.iter().take(WRITERS_MAX) {
                        li {
                            "About " (bytes(it.count.unsigned_abs())) " to " (link("/topic", &it.object))
                            " from " (context.client(&it.clients))
                        }
                    }
                }
            }
        }
    }
}

/// Renders which clients of this broker are protected against late requests.
pub(super) fn protections(broker: &WholeBroker<'_>) -> Html {
    html! {
        section aria-labelledby="protections" {
            h2 id="protections" { "Protection against late requests" }
            @match &broker.connected_clients {
                None => p { "No client is protected, because " code { "verdict.protections.enable" } " is off." },
                Some(clients) if clients.is_empty() => p.quiet {
                    "No client of this broker uses transactions or commits offsets as a group member."
                },
                Some(clients) => ul {
                    @for it in clients.iter().take(CLIENTS_MAX) {
                        li {
                            bdi { (display_name(it.software.as_deref().unwrap_or("Unnamed software"))) }
                            " (" (count(it.connections as usize, "connection", "connections"))
                            " to this broker, such as client id " bdi { (display_name(&it.client_id)) } "): "
                            (describe_protection(it.protection))
                        }
                    }
                    @if clients.len() > CLIENTS_MAX { li { "and " (clients.len() - CLIENTS_MAX) " more" } }
                },
            }
        }
    }
}

const fn describe_protection(protection: ClientProtection) -> &'static str {
    match protection {
        ClientProtection::Full => "protected.",
        ClientProtection::Partial => {
            "protected, except against a late EndTxn after a move. A late InitProducerId is \
             dropped only if its connection ends within 100 ms."
        }
        _ => {
            "partly protected. A late request is dropped only if its connection ends within 100 ms."
        }
    }
}

pub(super) fn keeps_rebalancing(context: &PageContext<'_>, group: &str) -> bool {
    context.model.client_reports().iter().any(|it| {
        it.kind == ClientReportKind::Rebalancing
            && *it.object == *group
            && exceeds_a_rolling_update(context, it)
    })
}

fn link(page: &str, name: &str) -> Html {
    html! { a href=(detail_url(page, name)) { bdi { (display_name(name)) } } }
}

fn problem(context: &PageContext<'_>, report: &ClientReport) -> Option<Html> {
    let ClientReport { object, count, clients, .. } = report;
    let ago = duration(context.model.wall_ms.saturating_sub(report.last_ms).max(0));
    Some(match report.kind {
        ClientReportKind::Fencing => html! {
            strong { "Producers fence each other on the transactional id " bdi { (display_name(object)) } ": " }
            (count) " times, most recently " (ago) " ago. They are " (context.client(clients)) ". Give each instance its own id."
        },
        ClientReportKind::Rebalancing if exceeds_a_rolling_update(context, report) => html! {
            strong { "Group " (link("/group", object)) " keeps rebalancing: " }
            (count) " times, most recently " (ago) " ago. The last to join was " (context.client(clients)) ". "
            "Check whether it crashes on a record or exceeds " code { "max.poll.interval.ms" } "."
        },
        ClientReportKind::SkippedRecords => html! {
            strong { "Records of " (link("/topic", object)) " were deleted before a consumer read them: " }
            "up to " (number(*count)) ". The last to ask for them was " (context.client(clients)) ", " (ago) " ago."
        },
        _ => return None,
    })
}

/// Each member that restarts causes two rebalances.
fn exceeds_a_rolling_update(context: &PageContext<'_>, report: &ClientReport) -> bool {
    let group = context.model.group(&report.object);
    group.is_ok_and(|group| report.count > 4 + 2 * group.view.members as i64)
}
