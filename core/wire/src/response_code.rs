//! Extracts and names the error code of a response.

use alloc::format;
use alloc::string::String;

use kacrab_protocol::generated::{ErrorCode, FetchResponseData, OffsetFetchResponseData};

use super::Response;

/// Returns the first non-zero error code in a response, or 0 if there is none. Intended for
/// requests about a single topic, partition or key.
#[must_use]
pub fn code_of(response: &Response) -> i16 {
    match response {
        Response::CreateTopics(data) => first(data.topics.iter().map(|t| t.error_code)),
        Response::FindCoordinator(data) => {
            first(data.coordinators.iter().map(|c| c.error_code).chain([data.error_code]))
        }
        Response::InitProducerId(data) => data.error_code,
        Response::Produce(data) => {
            first(data.responses.iter().flat_map(|t| &t.partition_responses).map(|p| p.error_code))
        }
        Response::AddPartitionsToTxn(data) => first(
            data.results_by_topic_v3_and_below
                .iter()
                .flat_map(|t| &t.results_by_partition)
                .map(|p| p.partition_error_code)
                .chain([data.error_code]),
        ),
        Response::AddOffsetsToTxn(data) => data.error_code,
        Response::TxnOffsetCommit(data) => {
            first(data.topics.iter().flat_map(|t| &t.partitions).map(|&(_, code)| code.code()))
        }
        Response::EndTxn(data) => data.error_code,
        Response::UpdateFeatures(data) => data.error_code,
        Response::WriteTxnMarkers(data) => first(
            data.markers
                .iter()
                .flat_map(|m| &m.topics)
                .flat_map(|t| &t.partitions)
                .map(|p| p.error_code),
        ),
        Response::Fetch(fetch) => fetch_code(&fetch.data),
        Response::JoinGroup(data) => data.error_code,
        Response::SyncGroup(data) => data.error_code,
        Response::Heartbeat(data) => data.error_code,
        Response::LeaveGroup(data) => data.error_code,
        Response::ConsumerGroupHeartbeat(data) => data.error_code,
        Response::Metadata(data) => {
            first(data.topics.iter().map(|t| t.error_code).chain([data.error_code]))
        }
        Response::OffsetCommit(data) => {
            first(data.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code))
        }
        Response::OffsetFetch(data) => offset_fetch_code(data),
        Response::DescribeTransactions(data) => {
            first(data.transaction_states.iter().map(|t| t.error_code))
        }
        Response::ListOffsets(data) => {
            first(data.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code))
        }
        Response::OffsetForLeaderEpoch(data) => {
            first(data.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code))
        }
        Response::DescribeProducers(data) => {
            first(data.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code))
        }
        Response::DeleteRecords(data) => {
            first(data.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code))
        }
        Response::ConsumerGroupDescribe(data) => first(data.groups.iter().map(|g| g.error_code)),
        other => {
            let mut first = None;
            other.for_each_error(|code| _ = first.get_or_insert(code));
            first.unwrap_or(0)
        }
    }
}

fn fetch_code(data: &FetchResponseData) -> i16 {
    let partitions = data.responses.iter().flat_map(|t| &t.partitions);
    first(partitions.map(|p| p.error_code).chain([data.error_code]))
}

fn offset_fetch_code(data: &OffsetFetchResponseData) -> i16 {
    let below_v8 = data.topics.iter().flat_map(|t| &t.partitions).map(|p| p.error_code);
    let from_v8 = data.groups.iter().flat_map(|g| {
        let partitions = g.topics.iter().flat_map(|t| &t.partitions);
        partitions.map(|p| p.error_code).chain([g.error_code])
    });
    first(below_v8.chain(from_v8).chain([data.error_code]))
}

fn first(mut codes: impl Iterator<Item = i16>) -> i16 {
    codes.find(|&code| code != 0).unwrap_or(0)
}

/// Returns Kafka's name for an error code, such as `NOT_COORDINATOR`.
#[must_use]
pub fn code_name(code: i16) -> String {
    let mut name = String::new();
    for letter in format!("{:?}", ErrorCode::from(code)).chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

#[cfg(test)]
mod tests {
    use kacrab_protocol::generated::IncrementalAlterConfigsResponseData;
    use kacrab_protocol::generated::incremental_alter_configs_response::AlterConfigsResourceResponse;

    use super::*;

    #[test]
    fn error_code_names_match_kafka() {
        assert_eq!(code_name(16), "NOT_COORDINATOR");
        assert_eq!(code_name(45), "OUT_OF_ORDER_SEQUENCE_NUMBER");
    }

    #[test]
    fn error_of_a_config_resource_is_found() {
        let responses = [0, 40]
            .map(|error_code| AlterConfigsResourceResponse { error_code, ..Default::default() });
        let data = IncrementalAlterConfigsResponseData {
            responses: responses.into(),
            ..Default::default()
        };
        assert_eq!(code_of(&Response::IncrementalAlterConfigs(data)), 40);
    }
}
