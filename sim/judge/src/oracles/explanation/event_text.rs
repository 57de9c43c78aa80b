//! Describes history events in one line each.

use core::fmt::Display;

use kacrab_protocol::generated::ErrorCode;

use crate::history::{BatchKind, Event, ObservedBatch, ObservedFetch, OpOutcome, TxnRequestKind};
use crate::oracles::HistoryIndex;

/// The maximum number of items that a list shows.
const MAX_LISTED: usize = 6;

/// Returns Kafka's name for an error code, such as `PRODUCER_FENCED`.
pub(in crate::oracles) fn error_name(code: i16) -> String {
    let known = ErrorCode::from(code);
    let camel_case = format!("{known:?}");
    if known.code() != code || !camel_case.chars().all(char::is_alphanumeric) {
        return format!("error code {code}");
    }
    let mut name = String::new();
    for letter in camel_case.chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Formats the first items of a list: `[1, 2, 3]`.
fn list(items: &[impl Display]) -> String {
    let shown: Vec<String> = items.iter().take(MAX_LISTED).map(ToString::to_string).collect();
    match items.len() - shown.len() {
        0 => format!("[{}]", shown.join(", ")),
        more => format!("[{} and {more} more]", shown.join(", ")),
    }
}

/// Describes the contents of a batch, or its absence.
pub(in crate::oracles) fn batch_text(batch: Option<&ObservedBatch>) -> String {
    let Some(batch) = batch else { return "no batch".to_owned() };
    let contents = match batch.kind {
        BatchKind::Plain | BatchKind::Transactional => format!("records {}", list(&batch.apps)),
        BatchKind::CommitMarker => "a COMMIT marker".to_owned(),
        BatchKind::AbortMarker => "an ABORT marker".to_owned(),
    };
    let ObservedBatch { pid, epoch, leader_epoch, .. } = batch;
    let leader_epoch = optional(", leader epoch ", (*leader_epoch >= 0).then_some(leader_epoch));
    format!("{contents} (producer {pid} epoch {epoch}{leader_epoch})")
}

/// Describes a transactional request.
pub(in crate::oracles) fn request_text(request: &TxnRequestKind) -> String {
    match request {
        TxnRequestKind::Init { .. } => "InitProducerId".to_owned(),
        TxnRequestKind::AddPartitions { parts } => format!("AddPartitionsToTxn {}", list(parts)),
        TxnRequestKind::AddOffsets { group } => format!("AddOffsetsToTxn for group {group}"),
        TxnRequestKind::End { commit, .. } => format!("EndTxn ({})", decision(*commit)),
        TxnRequestKind::Produce { part: Some(part), .. } => format!("Produce to partition {part}"),
        TxnRequestKind::Produce { part: None, .. } => "Produce to another topic".to_owned(),
        TxnRequestKind::CommitOffsets { group, .. } => format!("TxnOffsetCommit for group {group}"),
    }
}

const fn decision(commit: bool) -> &'static str {
    if commit { "commit" } else { "abort" }
}

const fn result(outcome: OpOutcome) -> &'static str {
    match outcome {
        OpOutcome::Ok => "is acknowledged",
        OpOutcome::Failed => "is rejected",
        OpOutcome::Maybe => "has an unknown outcome",
    }
}

const fn isolation(committed: bool) -> &'static str {
    if committed { "read_committed" } else { "read_uncommitted" }
}

/// Returns `prefix` and the value, or nothing.
fn optional(prefix: &str, value: Option<impl Display>) -> String {
    value.map_or_else(String::new, |value| format!("{prefix}{value}"))
}

pub(super) fn event_text(index: &HistoryIndex<'_>, event: &Event) -> String {
    producer_text(index, event)
        .or_else(|| consumer_text(event))
        .unwrap_or_else(|| harness_text(event))
}

fn producer_text(index: &HistoryIndex<'_>, event: &Event) -> Option<String> {
    Some(match *event {
        Event::Sent { app, part, txn, pid, epoch, sequence } => format!(
            "sends record {app} to partition {part}{} (producer {pid} epoch {epoch} sequence \
             {sequence})",
            optional(" in transaction ", txn)
        ),
        Event::SendEnded { app, outcome, offset } => {
            format!("record {app} {}{}", result(outcome), optional(" at offset ", offset))
        }
        Event::Refused { code, pid, epoch, .. } => {
            format!("producer {pid} epoch {epoch} gets {}", error_name(code))
        }
        Event::MarkerAsked { part, pid } => {
            format!("sends its own marker for producer {pid} to partition {part}")
        }
        Event::Initialized { id, pid, epoch } => {
            format!("initializes transactional id {id} as producer {pid} epoch {epoch}")
        }
        Event::Begun { txn, id } => format!("begins transaction {txn} (transactional id {id})"),
        Event::EndAsked { txn, commit } => {
            format!("requests the {} of transaction {txn}", decision(commit))
        }
        Event::Ended { txn, commit, outcome } => {
            format!("the {} of transaction {txn} {}", decision(commit), result(outcome))
        }
        Event::Decided { txn, commit } => {
            format!("the external database decides to {} transaction {txn}", decision(commit))
        }
        Event::Kept { pid, epoch, txn, .. } => format!(
            "InitProducerId keeps a transaction{} of producer {pid} epoch {epoch}",
            optional(" with the number ", txn)
        ),
        Event::TxnAsked { pid: ..0, ref ask, .. } => format!("sends {}", request_text(ask)),
        Event::TxnAsked { pid, epoch, ref ask, .. } => {
            format!("sends {} as producer {pid} epoch {epoch}", request_text(ask))
        }
        Event::TxnAnswered { request, code, pid, epoch, of_old } => format!(
            "{} {}{}{}",
            attempt_text(index, request),
            if code == 0 { "succeeds".to_owned() } else { format!("gets {}", error_name(code)) },
            if pid < 0 { String::new() } else { format!(" with producer {pid} epoch {epoch}") },
            if of_old { ", from a replaced coordinator" } else { "" }
        ),
        Event::TxnSettled { request, .. } => {
            format!("{} can no longer take effect", attempt_text(index, request))
        }
        _ => return None,
    })
}

/// Describes the request with this attempt number.
fn attempt_text(index: &HistoryIndex<'_>, number: u64) -> String {
    let sent = index.history.entries.iter().find_map(|entry| match &entry.event {
        Event::TxnAsked { request, ask, .. } if *request == number => Some(request_text(ask)),
        _ => None,
    });
    sent.unwrap_or_else(|| format!("request {number}"))
}

fn consumer_text(event: &Event) -> Option<String> {
    Some(match *event {
        Event::Fetched(ref fetch) => fetch_text(fetch),
        Event::Listed { part, committed, offset, .. } => {
            format!("ListOffsets ({}) of partition {part} returns {offset}", isolation(committed))
        }
        Event::LeaderEpochEnded { part, asked, epoch, end, .. } => format!(
            "OffsetForLeaderEpoch {asked} of partition {part} returns epoch {epoch}, end offset \
             {end}"
        ),
        Event::OffsetAsked { group, part, offset, txn, owner } => format!(
            "commits offset {offset} for group {group} partition {part}{}{}",
            optional(" in transaction ", txn),
            optional(" as member ", owner)
        ),
        Event::OffsetEnded { offset, outcome, .. } => {
            format!("the commit of offset {offset} {}", result(outcome))
        }
        Event::OffsetSeen { group, part, offset, .. } => {
            format!("OffsetFetch for group {group} partition {part} returns {offset}")
        }
        Event::Assigned { group, generation, owner, ref parts, .. } => format!(
            "member {owner} of group {group} is assigned partitions {} in generation {generation}",
            list(parts)
        ),
        Event::Held { group, owner, epoch, ref parts, .. } => {
            format!(
                "member {owner} of group {group} owns partitions {} in epoch {epoch}",
                list(parts)
            )
        }
        Event::LetGo { group, owner, ref kept, .. } => {
            format!("member {owner} of group {group} keeps only partitions {}", list(kept))
        }
        Event::Derived { app, group, from } => {
            format!("group {group} derives record {app} from record {from}")
        }
        _ => return None,
    })
}

fn fetch_text(fetch: &ObservedFetch) -> String {
    let records: Vec<u64> = fetch.batches.iter().flat_map(|batch| &batch.apps).copied().collect();
    let aborted = fetch.aborted.iter().map(|(pid, first)| format!("producer {pid} from {first}"));
    let aborted: Vec<String> = aborted.collect();
    format!(
        "{} ({}) of partition {} from offset {} returns records {}, LSO {}, high watermark {}{}",
        if fetch.is_final { "the final Fetch" } else { "Fetch" },
        isolation(fetch.committed),
        fetch.part,
        fetch.from,
        list(&records),
        fetch.last_stable,
        fetch.high_watermark,
        optional(", aborted ", (!aborted.is_empty()).then(|| list(&aborted)))
    )
}

fn harness_text(event: &Event) -> String {
    let access = |write| if write { "write" } else { "read" };
    let change = |granted| if granted { "grant" } else { "revocation" };
    match *event {
        Event::RightAsked { write, granted } => {
            format!("requests the {} of the {} permission", change(granted), access(write))
        }
        Event::RightEnded { write, granted, outcome } => {
            format!(
                "the {} of the {} permission {}",
                change(granted),
                access(write),
                result(outcome)
            )
        }
        Event::Streams(ref event) => event.to_string(),
        Event::Share(ref event) => event.to_string(),
        Event::Tried { write, refused, .. } => {
            format!("a {} is {}", access(write), if refused { "denied" } else { "served" })
        }
        Event::Recovered { part, log_start, ref batches } => format!(
            "recovery from the durable data finds partition {part} with start offset {log_start} \
             and end offset {}",
            batches.last().map_or(log_start, |batch| batch.last.saturating_add(1))
        ),
        Event::EpochMoved { id, epoch, .. } => {
            format!("the harness sets the epoch of transactional id {id} to {epoch}")
        }
        Event::PowerLost { since_us, .. } => {
            format!("a power loss has discarded the writes since {since_us} us")
        }
        Event::Crashed => "a broker crashes or stops".to_owned(),
        Event::Served => "a broker starts serving".to_owned(),
        Event::ClockJumped => "a broker's wall clock jumps".to_owned(),
        Event::Damaged { .. } => "durable data is destroyed".to_owned(),
        Event::Corrupted { .. } => "a batch is corrupted".to_owned(),
        Event::Healed => "fault injection stops".to_owned(),
        Event::Stuck { .. } => "the harness stops waiting".to_owned(),
        Event::Unrecovered { .. }
        | Event::Misnamed { .. }
        | Event::Misanswered { .. }
        | Event::Trespassed { .. }
        | Event::Overlarge => "the harness detects the violation".to_owned(),
        // The remaining events describe the configuration, and no report selects them.
        _ => format!("{event:?}"),
    }
}
