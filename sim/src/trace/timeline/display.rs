//! Formats requests, responses and events for scenarios and traces.

use core::fmt::Write as _;

use verdict_core::wire::{Request, Response, api_range, code_name, code_of};

use crate::history::{BatchKind, Event};

/// Returns the Kafka API name of a request.
#[must_use]
pub(crate) fn api_name(request: &Request) -> &'static str {
    api_range(request.key()).map_or("?", |api| api.name)
}

/// Returns the values of a response that go into the trace hash: the error code and one
/// API-specific number.
#[must_use]
pub(crate) fn response_hash_inputs(response: &Response) -> (i16, i64) {
    let number = match response {
        Response::InitProducerId(data) => data.producer_id << 16 | i64::from(data.producer_epoch),
        Response::EndTxn(data) => data.producer_id << 16 | i64::from(data.producer_epoch),
        Response::JoinGroup(data) => data.generation_id.into(),
        Response::Produce(data) => data
            .responses
            .first()
            .and_then(|topic| topic.partition_responses.first())
            .map_or(-1, |partition| partition.base_offset),
        Response::Fetch(fetch) => fetch
            .data
            .responses
            .first()
            .and_then(|topic| topic.partitions.first())
            .map_or(-1, |data| data.high_watermark << 20 | (data.last_stable_offset & 0xf_ffff)),
        _ => 0,
    };
    (code_of(response), number)
}

/// Returns `ok`, or the name of the first error in a response.
pub(crate) fn code_text(response: &Response) -> String {
    match code_of(response) {
        0 => "ok".to_owned(),
        code => code_name(code),
    }
}

/// Formats a history event as a trace line.
pub(crate) fn event_text(event: &Event) -> String {
    match event {
        Event::Sent { app, part, txn, pid, epoch, sequence } => format!(
            "sends record {app} to p{part} pid {pid} epoch {epoch} sequence {sequence} txn {txn:?}"
        ),
        Event::Fetched(fetch) => {
            let batches: Vec<String> = fetch
                .batches
                .iter()
                .map(|batch| {
                    let what = match batch.kind {
                        BatchKind::Plain => "",
                        BatchKind::Transactional => "t",
                        BatchKind::CommitMarker => "COMMIT",
                        BatchKind::AbortMarker => "ABORT",
                    };
                    format!("{}{what}/{}:{} {:?}", batch.base, batch.pid, batch.epoch, batch.apps)
                })
                .collect();
            format!(
                "read p{} {} from {}: hw {} lso {} aborted {:?} {}",
                fetch.part,
                if fetch.committed { "committed" } else { "all" },
                fetch.from,
                fetch.high_watermark,
                fetch.last_stable,
                fetch.aborted,
                batches.join(" ")
            )
        }
        other => format!("{other:?}"),
    }
}

/// Formats the details that follow a request's name in the trace, such as the producer id, epoch
/// and partitions.
pub(crate) fn request_text(request: &Request) -> String {
    match request {
        Request::Produce(produce) => {
            let mut text = String::new();
            for topic in &produce.topics {
                for (part, records) in &topic.partitions {
                    let Some(header) = records.header() else { continue };
                    let _ = write!(
                        text,
                        ": {}-{part} pid {} epoch {} sequence {}{}",
                        topic.name.as_str(),
                        header.producer_id,
                        header.producer_epoch,
                        header.base_sequence,
                        if header.is_transactional() { " t" } else { "" }
                    );
                }
            }
            text
        }
        Request::EndTxn(end) => format!(
            ": {} pid {} epoch {}",
            if end.committed { "commit" } else { "abort" },
            end.producer_id,
            end.producer_epoch
        ),
        Request::InitProducerId(init) => {
            format!(": pid {} epoch {}", init.producer_id, init.producer_epoch)
        }
        Request::JoinGroup(join) => {
            let instance = join.group_instance_id.as_ref();
            let instance =
                instance.map_or(String::new(), |it| format!(" instance {:?}", it.as_str()));
            format!(": member {:?}{instance}", join.member_id.as_str())
        }
        Request::SyncGroup(sync) => {
            format!(": member {:?} generation {}", sync.member_id.as_str(), sync.generation_id)
        }
        Request::TxnOffsetCommit(commit) => {
            format!(": member {:?} generation {}", commit.member_id.as_str(), commit.generation_id)
        }
        _ => String::new(),
    }
}

/// Formats the details that follow a response's error code in the trace, such as ids and offsets.
pub(crate) fn response_text(response: &Response) -> String {
    let (_, number) = response_hash_inputs(response);
    match response {
        Response::InitProducerId(data) => {
            format!(" pid {} epoch {}", data.producer_id, data.producer_epoch)
        }
        Response::EndTxn(data) if data.producer_id >= 0 => {
            format!(" pid {} epoch {}", data.producer_id, data.producer_epoch)
        }
        Response::JoinGroup(data) => {
            format!(" member {:?} generation {}", data.member_id.as_str(), data.generation_id)
        }
        Response::Produce(_) => format!(" offset {number}"),
        Response::Fetch(_) if number >= 0 => {
            format!(" hw {} lso {}", number >> 20, number & 0xf_ffff)
        }
        _ => String::new(),
    }
}
