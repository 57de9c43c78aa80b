//! The request steps of a recording: builds requests from arguments and formats responses as text.
//!
//! Each step has a row in [`STEPS`] with the function that builds its request. A response is
//! formatted according to its type. A single result is printed alone. Multiple results are each
//! prefixed with the name of their partition, topic or key.

mod admin;
mod cluster;
mod consumer_protocol;
mod coordinator;
mod group;
mod group_admin;
mod markers;
mod offsets;
mod produce;
mod read;
mod transaction;

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::ErrorCode;
use verdict_core::wire::{Request, Response};

pub(crate) use self::admin::create_topic;
pub(crate) use self::cluster::{describe_broker, metadata};
pub(crate) use self::coordinator::{coordinator_of, find_request};
pub(crate) use self::transaction::describe_request;
use crate::args::{Args, StepError};
use crate::names::SymbolTable;

/// A request and its API version.
#[derive(Clone, Debug)]
pub struct VersionedRequest {
    /// The API version.
    pub version: i16,
    /// The request.
    pub request: Request,
}

impl VersionedRequest {
    const fn new(version: i16, request: Request) -> Self {
        Self { version, request }
    }
}

type BuildRequest = fn(&mut Args<'_>, &mut SymbolTable) -> Result<VersionedRequest, StepError>;

/// The step that reads the response to a request sent with `later`.
pub const ANSWER: &str = "answer";

const STEPS: &[(&str, BuildRequest)] = &[
    ("add", transaction::add),
    ("beat", group::heartbeat),
    ("commit", offsets::commit),
    ("committed", offsets::committed),
    ("delete-group", group_admin::delete),
    ("delete-offsets", group_admin::delete_offsets),
    ("delete-records", admin::delete_records),
    ("delete-topic", admin::delete_topic),
    ("describe-consumers", group_admin::describe_consumers),
    ("describe-group", group_admin::describe),
    ("describe-txn", transaction::describe),
    ("end", transaction::end),
    ("features", cluster::update_features),
    ("finalized", cluster::finalized),
    ("find", coordinator::find),
    ("init", transaction::init),
    ("join", group::join),
    ("leave", group::leave),
    ("list", read::list),
    ("list-groups", group_admin::list),
    ("list-txns", transaction::list),
    ("markers", markers::write),
    ("member", group::consumer_group_heartbeat),
    ("offsets-to", transaction::offsets_to),
    ("partitions", admin::create_partitions),
    ("produce", produce::produce),
    ("producers", markers::producers),
    ("read", read::fetch),
    ("sync", group::sync),
    ("txn-commit", offsets::txn_commit),
    ("verify", transaction::verify),
];

/// Returns whether `word` is the name of a step.
#[must_use]
pub(crate) fn is_verb(word: &str) -> bool {
    word == ANSWER || STEPS.iter().any(|(step, _)| *step == word)
}

/// Builds the request for a step from its arguments.
///
/// # Errors
/// Fails if the step is unknown or its arguments are invalid.
pub fn build<'a>(
    step: &str,
    words: impl IntoIterator<Item = &'a str>,
    names: &mut SymbolTable,
) -> Result<VersionedRequest, StepError> {
    let row = STEPS.iter().find(|(name, _)| *name == step);
    let (_, build) = row.ok_or_else(|| format!("unknown step {step}"))?;
    let mut args = Args::new(words);
    let call = build(&mut args, names)?;
    args.finish()?;
    Ok(call)
}

/// Formats a response as it appears in a recording.
///
/// # Errors
/// Fails if no step produces this type of response, or if fetched batches cannot be decoded.
pub fn show(
    version: i16,
    response: &Response,
    names: &mut SymbolTable,
) -> Result<String, StepError> {
    Ok(match response {
        Response::InitProducerId(data) => transaction::show_init(version, data, names),
        Response::AddPartitionsToTxn(data) => transaction::show_add(version, data, names),
        Response::AddOffsetsToTxn(data) => code(data.error_code),
        Response::EndTxn(data) => transaction::show_end(version, data, names),
        Response::DescribeTransactions(data) => transaction::show_describe(data, names),
        Response::ListTransactions(data) => transaction::show_list(data, names),
        Response::Produce(data) => produce::show(data, names),
        Response::Fetch(fetch) => read::show_fetch(version, fetch, names)?,
        Response::ListOffsets(data) => read::show_list(data, names),
        Response::OffsetCommit(data) => offsets::show_commit(data, names),
        Response::OffsetFetch(data) => offsets::show_committed(version, data, names),
        Response::TxnOffsetCommit(data) => offsets::show_txn_commit(data, names),
        Response::WriteTxnMarkers(data) => markers::show_written(data, names),
        Response::DescribeProducers(data) => markers::show_producers(data, names),
        Response::JoinGroup(data) => group::show_join(data, names),
        Response::SyncGroup(data) => group::show_sync(data, names),
        Response::Heartbeat(data) => code(data.error_code),
        Response::LeaveGroup(data) => group::show_leave(version, data, names),
        Response::ConsumerGroupHeartbeat(data) => group::show_member(data, names),
        Response::DescribeGroups(data) => group_admin::show_described(data, names),
        Response::ConsumerGroupDescribe(data) => group_admin::show_consumers(data, names),
        Response::ListGroups(data) => group_admin::show_list(data, names),
        Response::DeleteGroups(data) => {
            sorted(data.results.iter().map(|group| code(group.error_code)))
        }
        Response::OffsetDelete(data) => group_admin::show_deleted_offsets(data, names),
        Response::CreatePartitions(data) => {
            sorted(data.results.iter().map(|topic| code(topic.error_code)))
        }
        Response::FindCoordinator(data) => coordinator::show(version, data, names),
        Response::DeleteRecords(data) => admin::show_deleted_records(data, names),
        Response::DeleteTopics(data) => admin::show_deleted_topics(data, names),
        Response::UpdateFeatures(data) => cluster::show_updated(version, data),
        Response::ApiVersions(data) => cluster::show_finalized(data),
        Response::ApiVersionsUnsupported(data) => cluster::show_unsupported(data),
        other => return Err(format!("unexpected response type: {other:?}")),
    })
}

/// Returns Kafka's name for an error code.
#[must_use]
pub fn code(code: i16) -> String {
    let mut name = String::new();
    for letter in format!("{:?}", ErrorCode::from(code)).chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// Formats an error code, followed by the text from `found` if the code is NONE.
fn result(error_code: i16, found: impl FnOnce() -> String) -> String {
    let name = code(error_code);
    if error_code == 0 { format!("{name} {}", found()) } else { name }
}

/// Formats a single result alone, or multiple results sorted and prefixed with their names.
fn each(mut results: Vec<(String, String)>) -> String {
    if let [(_, only)] = &results[..] {
        return only.clone();
    }
    results.sort();
    let all: Vec<String> =
        results.iter().map(|(name, result)| format!("{name} {result}")).collect();
    if all.is_empty() { "nothing".to_owned() } else { all.join(", ") }
}

/// Formats the elements of a list whose order is unspecified.
fn sorted(items: impl Iterator<Item = String>) -> String {
    let mut items: Vec<_> = items.collect();
    items.sort();
    items.join(", ")
}

/// Formats a field as ` name=value`, unless it is null.
fn optional(name: &str, value: Option<&KafkaString>) -> String {
    value.map(|value| format!(" {name}={value}")).unwrap_or_default()
}

/// Takes a named argument that is sent as it is.
fn named_text(args: &mut Args<'_>, name: &str) -> Result<Option<KafkaString>, StepError> {
    Ok(args.named::<String>(name)?.map(KafkaString::from))
}

/// Per-partition values, grouped by topic.
type ByTopic<T> = Vec<(String, Vec<T>)>;

/// Groups partitions by topic, in order of first appearance.
fn by_topic<T>(places: impl IntoIterator<Item = ((String, i32), T)>) -> ByTopic<(i32, T)> {
    let mut topics: ByTopic<(i32, T)> = Vec::new();
    for ((topic, index), value) in places {
        match topics.iter_mut().find(|(name, _)| *name == topic) {
            Some((_, partitions)) => partitions.push((index, value)),
            None => topics.push((topic, vec![(index, value)])),
        }
    }
    topics
}

/// Takes all partition arguments and groups them by topic.
fn take_partitions(args: &mut Args<'_>) -> Result<ByTopic<i32>, StepError> {
    let places = args.all("a partition", crate::args::place)?;
    let named = places.into_iter().map(|(topic, index)| ((topic.to_owned(), index), ()));
    let topics = by_topic(named);
    let only = |(topic, partitions): (String, Vec<(i32, ())>)| {
        (topic, partitions.into_iter().map(|(index, ())| index).collect())
    };
    Ok(topics.into_iter().map(only).collect())
}

/// Takes a producer and epoch argument such as `P1/0`.
fn writer(args: &mut Args<'_>, names: &SymbolTable) -> Result<(i64, i16), StepError> {
    let word = args.find(|word| word.contains('/').then_some(word));
    names.writer(word.ok_or("a producer is missing")?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_codes_use_kafka_names() {
        assert_eq!(code(0), "NONE");
        assert_eq!(code(-1), "UNKNOWN_SERVER_ERROR");
        assert_eq!(code(47), "INVALID_PRODUCER_EPOCH");
        assert_eq!(code(120), "TRANSACTION_ABORTABLE");
    }

    #[test]
    fn unknown_argument_is_rejected() {
        let mut names = SymbolTable::default();
        let error = build("beat", ["g", "member=M1", "gen=1", "fast"], &mut names);
        assert_eq!(error.expect_err("M1 was never seen"), "M1 has not appeared in a response yet");
        let error = build("beat", ["g", "member=x", "gen=1", "fast"], &mut names);
        assert_eq!(error.expect_err("fast"), "unexpected argument \"fast\"");
    }
}
