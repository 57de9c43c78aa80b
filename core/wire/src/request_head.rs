//! Classifies a request by its first bytes, so that the rest can stay in the socket until it is admitted.

use bytes::Buf;
use kacrab_protocol::generated::ApiKey;

use super::apis::is_flexible;
use super::pipelining::PipelineClass;
use super::response_memory::describing;
use super::streams;
use crate::codec::read_varint;

/// The number of groups, topics or transactional ids that an application describes at once.
const APPLICATION_RESOURCES_MAX: usize = 4;
/// The first version of AddPartitionsToTxn that only brokers send.
const BROKERS_ADD_PARTITIONS: i16 = 4;
/// The first version of OffsetFetch that begins with an array of groups.
const OFFSET_FETCH_OF_GROUPS: i16 = 8;

/// The kinds of requests that must not keep each other waiting for memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestClass {
    Produce,
    /// The fetches of consumers and of followers.
    Fetch,
    /// The other requests that an application needs in order to run.
    Application,
    /// Administration, and the descriptions of many resources.
    Tool,
    Markers,
    /// The other requests of brokers. They may wait for markers.
    Broker,
    /// Whatever a client sends before it has authenticated.
    Login,
}

impl RequestClass {
    pub const ALL: [Self; 7] = [
        Self::Produce,
        Self::Fetch,
        Self::Application,
        Self::Tool,
        Self::Markers,
        Self::Broker,
        Self::Login,
    ];
}

/// What the first bytes of a request say about its handling.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RequestHead {
    pub class: RequestClass,
    pub pipeline: PipelineClass,
    /// Whether the response can be much larger than the request, because it has records or stored state.
    pub reads_state: bool,
    /// Whether the request may wait for records or for the members of a group.
    pub waits_for_clients: bool,
}

impl RequestHead {
    /// The bytes of a frame that [`Self::read`] needs, unless the client id is unusually long.
    pub const BYTES: usize = 1_024;

    /// Classifies the start of a frame without its size prefix. The decoder rejects a malformed one later.
    #[must_use]
    pub fn read(mut start: &[u8]) -> Self {
        let key = start.try_get_i16().unwrap_or(-1);
        let version = start.try_get_i16().unwrap_or(-1);
        let api = ApiKey::from_i16(key);
        let class = class_of(key, api, version, start);
        let pipeline = match (api, class) {
            (Some(ApiKey::Produce), _) => PipelineClass::Produce,
            (Some(ApiKey::AddPartitionsToTxn), RequestClass::Application) => {
                PipelineClass::AddPartitions
            }
            (Some(ApiKey::AddOffsetsToTxn), _) => PipelineClass::AddOffsets,
            (Some(ApiKey::TxnOffsetCommit), _) => PipelineClass::TxnOffsets,
            _ => PipelineClass::Exclusive,
        };
        let is_fetch = matches!(api, Some(ApiKey::Fetch | ApiKey::ShareFetch));
        Self {
            class,
            pipeline,
            reads_state: is_fetch
                || key == streams::DESCRIBE
                || matches!(api, Some(describing!(ApiKey))),
            waits_for_clients: is_fetch
                || matches!(api, Some(ApiKey::JoinGroup | ApiKey::SyncGroup)),
        }
    }
}

/// `rest` follows the version in the header.
fn class_of(key: i16, api: Option<ApiKey>, version: i16, rest: &[u8]) -> RequestClass {
    use ApiKey as Api;
    let body = || body(rest, is_flexible(key, version));
    let is_narrow = || {
        let count = body().and_then(|body| first_array_length(body, is_flexible(key, version)));
        count.is_some_and(|count| count <= APPLICATION_RESOURCES_MAX)
    };
    let is_from_follower = || body().is_some_and(|mut it| it.try_get_i32().is_ok_and(|id| id >= 0));
    match api {
        _ if matches!(key, streams::HEARTBEAT | streams::DESCRIPTION_UPDATE) => {
            RequestClass::Application
        }
        Some(Api::Produce) => RequestClass::Produce,
        Some(Api::Fetch | Api::ShareFetch) => RequestClass::Fetch,
        Some(Api::ListOffsets) if is_from_follower() => RequestClass::Fetch,
        Some(Api::WriteTxnMarkers) => RequestClass::Markers,
        Some(Api::AddPartitionsToTxn) if version >= BROKERS_ADD_PARTITIONS => RequestClass::Broker,
        Some(
            Api::InitializeShareGroupState
            | Api::WriteShareGroupState
            | Api::DeleteShareGroupState
            | Api::ReadShareGroupStateSummary,
        ) => RequestClass::Broker,
        Some(Api::OffsetFetch) if version < OFFSET_FETCH_OF_GROUPS => RequestClass::Application,
        Some(
            Api::OffsetFetch
            | Api::DescribeGroups
            | Api::ConsumerGroupDescribe
            | Api::DescribeConfigs
            | Api::DescribeTransactions
            | Api::CreateTopics,
        ) if is_narrow() => RequestClass::Application,
        Some(
            Api::ApiVersions
            | Api::SaslHandshake
            | Api::SaslAuthenticate
            | Api::Metadata
            | Api::DescribeTopicPartitions
            | Api::FindCoordinator
            | Api::ListOffsets
            | Api::OffsetForLeaderEpoch
            | Api::DeleteRecords
            | Api::JoinGroup
            | Api::SyncGroup
            | Api::Heartbeat
            | Api::LeaveGroup
            | Api::OffsetCommit
            | Api::ConsumerGroupHeartbeat
            | Api::ShareGroupHeartbeat
            | Api::ShareAcknowledge
            | Api::ReadShareGroupState
            | Api::InitProducerId
            | Api::AddPartitionsToTxn
            | Api::AddOffsetsToTxn
            | Api::TxnOffsetCommit
            | Api::EndTxn,
        ) => RequestClass::Application,
        _ => RequestClass::Tool,
    }
}

/// Skips the correlation id and the client id. Kafka defines no tagged field for a header.
fn body(mut rest: &[u8], is_flexible: bool) -> Option<&[u8]> {
    rest.try_get_i32().ok()?;
    let client_id_bytes = usize::try_from(rest.try_get_i16().ok()?).unwrap_or(0);
    let rest = rest.get(client_id_bytes..)?;
    if is_flexible { rest.strip_prefix(&[0]) } else { Some(rest) }
}

fn first_array_length(mut body: &[u8], is_flexible: bool) -> Option<usize> {
    if is_flexible {
        usize::try_from(read_varint(&mut body, 5)?).ok()?.checked_sub(1)
    } else {
        usize::try_from(body.try_get_i32().ok()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use kacrab_protocol::generated as kafka;
    use proptest::prelude::*;

    use super::*;
    use crate::{Request, SIZE_BYTES, client};

    fn class(request: &Request, version: i16) -> RequestClass {
        let frame = client::encode_request(request, version, 7, Some("client")).unwrap();
        RequestHead::read(&frame[SIZE_BYTES..frame.len().min(RequestHead::BYTES)]).class
    }

    #[test]
    fn description_of_many_groups_is_a_request_of_a_tool() {
        let describe = |count| {
            let groups = vec![kacrab_protocol::KafkaString::from_static("g"); count];
            Request::DescribeGroups(kafka::DescribeGroupsRequestData::default().with_groups(groups))
        };
        for version in [0, 6] {
            assert_eq!(class(&describe(4), version), RequestClass::Application);
            assert_eq!(class(&describe(5), version), RequestClass::Tool);
            assert_eq!(class(&describe(5_000), version), RequestClass::Tool);
        }
    }

    #[test]
    fn verification_is_a_request_of_a_broker() {
        let add = Request::AddPartitionsToTxn(Default::default());
        assert_eq!(
            [3, 4].map(|it| class(&add, it)),
            [RequestClass::Application, RequestClass::Broker]
        );
    }

    #[test]
    fn request_of_a_follower_is_a_fetch() {
        let list =
            |id| Request::ListOffsets(kafka::ListOffsetsRequestData::default().with_replica_id(id));
        assert_eq!(
            [-1, 2].map(|id| class(&list(id), 7)),
            [RequestClass::Application, RequestClass::Fetch]
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn truncated_head_keeps_its_place_in_the_pipeline(
            key in 0..100_u8,
            version in 0..14_u8,
            rest in prop::collection::vec(prop_oneof![Just(0), any::<u8>()], 0..16),
        ) {
            let whole = [&[0, key, 0, version], &rest[..]].concat();
            prop_assert_eq!(RequestHead::read(&whole).pipeline, RequestHead::read(&whole[..4]).pipeline);
        }
    }
}
