//! Sends ListOffsets and Fetch requests to the leader of a partition, as the authenticated user.

use std::ops::Range;

use kacrab_protocol::generated::{MetadataRequestData, metadata_request::MetadataRequestTopic};
use verdict_client::consumer::{
    FetchedPartition, IsolationLevel, fetch_request, list_offsets_request,
};
use verdict_core::error::ErrorCode;
use verdict_core::types::{Offset, TopicPartition};
use verdict_core::wire::{Request, Response, code_name};

use crate::http::cluster_client::ClusterError;
use crate::http::local_client::LocalClient;

/// The reason why no records are shown.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum BrowseError {
    #[error(
        "The console does not show the contents of records. To enable this, set verdict.console.records=true."
    )]
    Disabled,
    #[error("A consumer_byte_rate quota throttles this user. Try again in {ms} ms.")]
    Throttled { ms: i32 },
    #[error("This user has no Read permission on the topic.")]
    Denied,
    #[error("The topic or partition does not exist.")]
    NotFound,
    #[error("The partition has no record at this offset.")]
    NoRecord,
    #[error(
        "Start at an offset or at a time, such as 2026-01-31 09:30 (in UTC), 2026-01-31 10:30+01:00 or 1769851800000."
    )]
    InvalidStart,
    #[error("The address of this page is incomplete. Press Show to start again.")]
    InvalidCursor,
    #[error(
        "The records are unknown, because no leader of the partition responds. Try again in a moment."
    )]
    NotLeader,
    #[error("The records cannot be read: {0}")]
    Failed(String),
}

impl From<ClusterError> for BrowseError {
    fn from(error: ClusterError) -> Self {
        Self::Failed(error.to_string())
    }
}

/// Sends a request to the partition's leader.
async fn call(
    client: &LocalClient,
    partition: &TopicPartition,
    version: i16,
    request: Request,
) -> Result<Response, BrowseError> {
    let local = checked(client.call(version, request.clone()).await.ok_or_else(no_response)?);
    if matches!(local, Err(BrowseError::NotLeader))
        && let Some(mut cluster) = client.cluster().await?
        && let Some(leader) = cluster.leader(partition)
    {
        require_read_permission(client, partition).await?;
        return match cluster.call(leader, version, &request).await {
            Err(ClusterError::Unreachable(..)) => Err(BrowseError::NotLeader),
            response => checked(response?),
        };
    }
    local
}

/// The leader sees only the inter-broker principal. NOT_LEADER_OR_FOLLOWER does not prove that the
/// user may read, because a broker that is stopping returns it before it authorizes a request.
async fn require_read_permission(
    client: &LocalClient,
    partition: &TopicPartition,
) -> Result<(), BrowseError> {
    const READ_BIT: i32 = 1 << 3;
    let mut readable = client.readable_topics.lock().await;
    if readable.contains(&partition.topic) {
        return Ok(());
    }
    let topic = MetadataRequestTopic::default().with_name(Some(partition.topic.to_string().into()));
    let request = MetadataRequestData::default()
        .with_topics(Some(vec![topic]))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(true);
    let Some(Response::Metadata(response)) = client.call(9, Request::Metadata(request)).await
    else {
        return Err(no_response());
    };
    let may_read = response
        .topics
        .iter()
        .any(|it| it.error_code == 0 && it.topic_authorized_operations & READ_BIT != 0);
    if !may_read {
        return Err(BrowseError::Denied);
    }
    readable.insert(partition.topic.clone());
    Ok(())
}

fn checked(response: Response) -> Result<Response, BrowseError> {
    let mut error = None;
    response.for_each_error(|code| error = Some(code));
    Err(match error.map(ErrorCode::from) {
        None => return Ok(response),
        Some(ErrorCode::TopicAuthorizationFailed) => BrowseError::Denied,
        Some(ErrorCode::UnknownTopicOrPartition) => BrowseError::NotFound,
        Some(ErrorCode::NotLeaderOrFollower | ErrorCode::LeaderNotAvailable) => {
            BrowseError::NotLeader
        }
        Some(other) => BrowseError::Failed(code_name(other.code())),
    })
}

pub(super) fn no_response() -> BrowseError {
    BrowseError::Failed("the broker did not respond".to_owned())
}

/// Returns the offsets from the log start offset to the high watermark.
pub(super) async fn offsets(
    client: &LocalClient,
    partition: &TopicPartition,
) -> Result<Range<Offset>, BrowseError> {
    let start = offset_at(client, partition, -2).await?;
    Ok(start..offset_at(client, partition, -1).await?.max(start))
}

pub(super) async fn last_stable_offset(
    client: &LocalClient,
    partition: &TopicPartition,
) -> Result<Offset, BrowseError> {
    list_offset(client, partition, -1, IsolationLevel::Committed).await
}

pub(super) async fn offset_at(
    client: &LocalClient,
    partition: &TopicPartition,
    timestamp: i64,
) -> Result<Offset, BrowseError> {
    list_offset(client, partition, timestamp, IsolationLevel::Uncommitted).await
}

async fn list_offset(
    client: &LocalClient,
    partition: &TopicPartition,
    timestamp: i64,
    isolation: IsolationLevel,
) -> Result<Offset, BrowseError> {
    let request = list_offsets_request(std::slice::from_ref(partition), timestamp, isolation);
    let Response::ListOffsets(response) =
        call(client, partition, 5, Request::ListOffsets(request)).await?
    else {
        return Err(no_response());
    };
    response
        .topics
        .iter()
        .flat_map(|topic| &topic.partitions)
        .map(|it| it.offset)
        .next()
        .ok_or_else(no_response)
}

pub(super) async fn fetch(
    client: &LocalClient,
    partition: &TopicPartition,
    offset: Offset,
    isolation: IsolationLevel,
    max_bytes: usize,
) -> Result<FetchedPartition, BrowseError> {
    let request = fetch_request(&[(partition.clone(), offset)], 0, isolation)
        .with_max_bytes(max_bytes.try_into().unwrap_or(i32::MAX));
    let Response::Fetch(response) = call(client, partition, 12, Request::Fetch(request)).await?
    else {
        return Err(no_response());
    };
    if response.data.responses.is_empty() && response.data.throttle_time_ms > 0 {
        return Err(BrowseError::Throttled { ms: response.data.throttle_time_ms });
    }
    FetchedPartition::all_of(response).pop().ok_or_else(no_response)
}
