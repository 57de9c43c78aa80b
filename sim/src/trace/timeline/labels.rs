//! Timeline labels for requests and responses.

use verdict_core::batch::{CheckedBatch, ValidatedRecords};
use verdict_core::error::ErrorCode;
use verdict_core::wire::{ProduceRequest, Request, Response, code_name, code_of};
use verdict_page::StepKind;

use super::display::{api_name, request_text, response_text};
use super::events::TransactionIndex;
use crate::history::{ClientId, parse_batches};

/// The label of a message.
pub(crate) struct MessageLabel {
    pub(crate) kind: StepKind,
    pub(crate) text: String,
    pub(crate) detail: String,
    pub(super) is_minor: bool,
}

/// Returns whether an API is routine traffic, which the timeline marks as minor.
pub(crate) fn is_minor(api: &str) -> bool {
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

pub(crate) fn request_label(
    request: &Request,
    txn_index: &TransactionIndex,
    client: ClientId,
) -> MessageLabel {
    let api = api_name(request);
    let summary = match request {
        Request::Produce(produce) => produce_label(produce, txn_index),
        Request::EndTxn(end) => {
            let decision = if end.committed { "commit" } else { "abort" };
            txn_index
                .ending(client)
                .map_or_else(|| decision.to_owned(), |txn| format!("{decision} transaction {txn}"))
        }
        Request::InitProducerId(init) if init.producer_id >= 0 => {
            format!("bump the epoch of producer {}", init.producer_id)
        }
        Request::InitProducerId(_) => "get a producer ID and epoch".to_owned(),
        Request::TxnOffsetCommit(_) => "commit offsets in the transaction".to_owned(),
        Request::WriteTxnMarkers(write) => {
            let ends = write.markers.iter().map(|marker| {
                let decision = if marker.transaction_result { "commit" } else { "abort" };
                format!("{decision} marker for producer {}", marker.producer_id)
            });
            ends.collect::<Vec<_>>().join(", ")
        }
        _ => String::new(),
    };
    let text = if summary.is_empty() { api.to_owned() } else { format!("{api}: {summary}") };
    let detail = request_text(request).trim_start_matches(": ").to_owned();
    MessageLabel { kind: StepKind::Request, text, detail, is_minor: is_minor(api) }
}

/// Returns the label of a request without transaction numbers.
pub(crate) fn plain_request_label(request: &Request) -> MessageLabel {
    request_label(request, &TransactionIndex::default(), ClientId::MAX)
}

fn produce_label(produce: &ProduceRequest, txn_index: &TransactionIndex) -> String {
    let mut all = Vec::new();
    for (part, records) in produce.topics.iter().flat_map(|topic| &topic.partitions) {
        let ValidatedRecords::Batch(batch) = records else { continue };
        let apps = apps_of(batch);
        let txn = apps.first().and_then(|&app| txn_index.txn_of(app));
        let of = txn.map_or_else(String::new, |txn| format!(" of transaction {txn}"));
        all.push(format!("{}{of} to p{part}", numbered("record", &apps)));
    }
    all.join("; ")
}

/// Returns the records in a Produce request.
pub(crate) fn records_of(request: &Request) -> Vec<u64> {
    let Request::Produce(produce) = request else { return Vec::new() };
    let partitions = produce.topics.iter().flat_map(|topic| &topic.partitions);
    let batches = partitions.filter_map(|(_, records)| match records {
        ValidatedRecords::Batch(batch) => Some(batch),
        _ => None,
    });
    batches.flat_map(apps_of).collect()
}

fn apps_of(batch: &CheckedBatch) -> Vec<u64> {
    let batches = parse_batches(batch.bytes().clone()).unwrap_or_default();
    batches.into_iter().flat_map(|batch| batch.apps).collect()
}

pub(crate) fn response_label(api: &str, response: &Response) -> MessageLabel {
    let code = code_of(response);
    if code != 0 {
        let text = format!("{api}: error {}", code_name(code));
        return MessageLabel {
            kind: StepKind::Refused,
            text,
            detail: ErrorCode::from(code).to_string(),
            is_minor: is_minor(api),
        };
    }
    let summary = match response {
        Response::InitProducerId(data) => {
            format!("producer {}, epoch {}", data.producer_id, data.producer_epoch)
        }
        Response::EndTxn(data) if data.producer_id >= 0 => {
            format!("ok, continue as producer {}, epoch {}", data.producer_id, data.producer_epoch)
        }
        Response::Produce(_) => format!("appended at{}", response_text(response)),
        _ => "ok".to_owned(),
    };
    let detail = response_text(response).trim_start().to_owned();
    MessageLabel {
        kind: StepKind::Answer,
        text: format!("{api}: {summary}"),
        detail,
        is_minor: is_minor(api),
    }
}
