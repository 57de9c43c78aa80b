//! Timeline labels for requests and responses.

use verdict_core::batch::{CheckedBatch, Screened};
use verdict_core::error::ErrorCode;
use verdict_core::wire::{ProduceRequest, Request, Response, code_name};
use verdict_page::Kind;

use super::events::Known;
use crate::clients::code_of;
use crate::history::{ClientId, parse_batches};
use crate::world::names::{answer_text, api_name, request_text};

/// The label of a message.
pub(crate) struct Said {
    pub(super) kind: Kind,
    pub(super) text: String,
    pub(super) detail: String,
    pub(super) is_minor: bool,
}

/// Returns whether an API is routine traffic, which the timeline marks as minor.
fn is_minor(api: &str) -> bool {
    matches!(
        api,
        "ApiVersions"
            | "ConsumerGroupDescribe"
            | "ConsumerGroupHeartbeat"
            | "CreateTopics"
            | "DescribeCluster"
            | "DescribeProducers"
            | "DescribeTransactions"
            | "Fetch"
            | "FindCoordinator"
            | "Heartbeat"
            | "ListOffsets"
            | "ListTransactions"
            | "Metadata"
            | "OffsetFetch"
            | "OffsetForLeaderEpoch"
    )
}

/// Formats numbered names, such as `record 1, record 2`, as violation messages do.
pub(super) fn numbered(name: &str, numbers: &[u64]) -> String {
    let all: Vec<String> = numbers.iter().map(|number| format!("{name} {number}")).collect();
    all.join(", ")
}

pub(crate) fn of_request(request: &Request, known: &Known, client: ClientId) -> Said {
    let api = api_name(request);
    let about = match request {
        Request::Produce(produce) => produced(produce, known),
        Request::EndTxn(end) => {
            let verb = if end.committed { "commit" } else { "abort" };
            known
                .ending(client)
                .map_or_else(|| verb.to_owned(), |txn| format!("{verb} transaction {txn}"))
        }
        Request::InitProducerId(init) if init.producer_id >= 0 => {
            format!("bump the epoch of producer {}", init.producer_id)
        }
        Request::InitProducerId(_) => "get a producer ID and epoch".to_owned(),
        Request::TxnOffsetCommit(_) => "commit offsets in the transaction".to_owned(),
        Request::WriteTxnMarkers(write) => {
            let ends = write.markers.iter().map(|marker| {
                let verb = if marker.transaction_result { "commit" } else { "abort" };
                format!("{verb} marker for producer {}", marker.producer_id)
            });
            ends.collect::<Vec<_>>().join(", ")
        }
        _ => String::new(),
    };
    let text = if about.is_empty() { api.to_owned() } else { format!("{api}: {about}") };
    let detail = request_text(request).trim_start_matches(": ").to_owned();
    Said { kind: Kind::Request, text, detail, is_minor: is_minor(api) }
}

fn produced(produce: &ProduceRequest, known: &Known) -> String {
    let mut all = Vec::new();
    for (part, records) in produce.topics.iter().flat_map(|topic| &topic.partitions) {
        let Screened::Batch(batch) = records else { continue };
        let apps = apps_of(batch);
        let txn = apps.first().and_then(|&app| known.txn_of(app));
        let of = txn.map_or_else(String::new, |txn| format!(" of transaction {txn}"));
        all.push(format!("{}{of} to p{part}", numbered("record", &apps)));
    }
    all.join("; ")
}

fn apps_of(batch: &CheckedBatch) -> Vec<u64> {
    let batches = parse_batches(batch.bytes().clone()).unwrap_or_default();
    batches.into_iter().flat_map(|batch| batch.apps).collect()
}

pub(crate) fn of_answer(api: &str, response: &Response) -> Said {
    let code = code_of(response);
    if code != 0 {
        let text = format!("{api}: error {}", code_name(code));
        return Said {
            kind: Kind::Refused,
            text,
            detail: ErrorCode::from(code).to_string(),
            is_minor: is_minor(api),
        };
    }
    let about = match response {
        Response::InitProducerId(data) => {
            format!("producer {}, epoch {}", data.producer_id, data.producer_epoch)
        }
        Response::EndTxn(data) if data.producer_id >= 0 => {
            format!("ok, continue as producer {}, epoch {}", data.producer_id, data.producer_epoch)
        }
        Response::Produce(_) => format!("appended at{}", answer_text(response)),
        _ => "ok".to_owned(),
    };
    let detail = answer_text(response).trim_start().to_owned();
    Said { kind: Kind::Answer, text: format!("{api}: {about}"), detail, is_minor: is_minor(api) }
}
