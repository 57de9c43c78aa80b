//! Lists and removes the members of a group. A removed member finds out with its next heartbeat.

use std::net::SocketAddr;

use kacrab_protocol::generated::leave_group_request::MemberIdentity;
use kacrab_protocol::{KafkaString, generated as kafka};
use serde::Serialize;
use verdict_client::ClientError;
use verdict_client::routing::Target;
use verdict_core::wire::{Request, Response, streams};

use crate::topics::KitClient;

const CONSUMER_GROUP_DESCRIBE_VERSION: i16 = 0;
const CONSUMER_GROUP_HEARTBEAT_VERSION: i16 = 0;
const SHARE_GROUP_VERSION: i16 = 1;
const STREAMS_GROUP_VERSION: i16 = 0;
const DESCRIBE_GROUPS_VERSION: i16 = 5;
const LEAVE_GROUP_VERSION: i16 = 5;

/// The member epoch with which a member leaves a consumer (KIP-848), share or streams group.
const LEAVE_GROUP_MEMBER_EPOCH: i32 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum GroupType {
    Classic,
    Consumer,
    Share,
    Streams,
}

/// A member of a group.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct GroupMember {
    /// The member id.
    pub(crate) member: String,
    /// The member's `client.id`.
    pub(crate) client: String,
    #[serde(skip)]
    group_type: GroupType,
}

/// Returns the members of a group. The list is empty if the group does not exist.
pub(crate) async fn list(broker: SocketAddr, group: &str) -> Result<Vec<GroupMember>, ClientError> {
    let mut client = KitClient::connect(broker).await?;
    members(&mut client, &name(group)).await
}

/// Removes the given member, or all members if `member` is `None`, and returns the removed members.
pub(crate) async fn remove(
    broker: SocketAddr,
    group: &str,
    member: Option<&str>,
) -> Result<Vec<GroupMember>, ClientError> {
    let mut client = KitClient::connect(broker).await?;
    let (coordinator, group) = (Target::GroupCoordinator(group.to_owned()), name(group));
    let mut members = members(&mut client, &group).await?;
    members.retain(|one| member.is_none_or(|member| one.member == member));
    for one in &members {
        let (version, request) = leave_request(&group, one);
        client.call(&coordinator, version, &request).await?;
    }
    Ok(members)
}

async fn members(
    client: &mut KitClient,
    group: &KafkaString,
) -> Result<Vec<GroupMember>, ClientError> {
    let to = &Target::GroupCoordinator(group.to_string());
    let data =
        kafka::ConsumerGroupDescribeRequestData::default().with_group_ids(vec![group.clone()]);
    let request = Request::ConsumerGroupDescribe(data);
    let response = client.call(to, CONSUMER_GROUP_DESCRIBE_VERSION, &request).await?;
    if let Response::ConsumerGroupDescribe(response) = response
        && response.groups.iter().all(|group| group.error_code == 0)
    {
        let all = response.groups.into_iter().flat_map(|group| group.members);
        return Ok(all
            .map(|one| member(&one.member_id, &one.client_id, GroupType::Consumer))
            .collect());
    }
    let data = kafka::ShareGroupDescribeRequestData::default().with_group_ids(vec![group.clone()]);
    let response = client.call(to, SHARE_GROUP_VERSION, &Request::ShareGroupDescribe(data)).await?;
    if let Response::ShareGroupDescribe(response) = response
        && response.groups.iter().all(|group| group.error_code == 0)
    {
        let all = response.groups.into_iter().flat_map(|group| group.members);
        return Ok(all
            .map(|one| member(&one.member_id, &one.client_id, GroupType::Share))
            .collect());
    }
    let data =
        streams::DescribeRequest { group_ids: vec![group.as_str().into()], ..Default::default() };
    let response =
        client.call(to, STREAMS_GROUP_VERSION, &Request::StreamsGroupDescribe(data)).await?;
    if let Response::StreamsGroupDescribe(response) = response
        && response.groups.iter().all(|group| group.error_code == 0)
    {
        let all = response.groups.into_iter().flat_map(|group| group.members);
        return Ok(all
            .map(|one| member(&one.member_id, &one.client_id, GroupType::Streams))
            .collect());
    }
    let data = kafka::DescribeGroupsRequestData::default().with_groups(vec![group.clone()]);
    let response = client.call(to, DESCRIBE_GROUPS_VERSION, &Request::DescribeGroups(data)).await?;
    let Response::DescribeGroups(response) = response else { return Ok(Vec::new()) };
    let all = response.groups.into_iter().flat_map(|group| group.members);
    Ok(all.map(|one| member(&one.member_id, &one.client_id, GroupType::Classic)).collect())
}

fn member(member: &impl ToString, client: &impl ToString, group_type: GroupType) -> GroupMember {
    GroupMember { member: member.to_string(), client: client.to_string(), group_type }
}

fn leave_request(group: &KafkaString, member: &GroupMember) -> (i16, Request) {
    let id = name(&member.member);
    if member.group_type == GroupType::Share {
        let data = kafka::ShareGroupHeartbeatRequestData::default()
            .with_group_id(group.clone())
            .with_member_id(id)
            .with_member_epoch(LEAVE_GROUP_MEMBER_EPOCH);
        return (SHARE_GROUP_VERSION, Request::ShareGroupHeartbeat(data));
    }
    if member.group_type == GroupType::Streams {
        let data = streams::HeartbeatRequest {
            group_id: group.as_str().into(),
            member_id: id.as_str().into(),
            member_epoch: LEAVE_GROUP_MEMBER_EPOCH,
            ..Default::default()
        };
        return (STREAMS_GROUP_VERSION, Request::StreamsGroupHeartbeat(Box::new(data)));
    }
    if member.group_type == GroupType::Classic {
        let identity = MemberIdentity::default().with_member_id(id);
        let data = kafka::LeaveGroupRequestData::default()
            .with_group_id(group.clone())
            .with_members(vec![identity]);
        return (LEAVE_GROUP_VERSION, Request::LeaveGroup(data));
    }
    let data = kafka::ConsumerGroupHeartbeatRequestData::default()
        .with_group_id(group.clone())
        .with_member_id(id)
        .with_member_epoch(LEAVE_GROUP_MEMBER_EPOCH);
    (CONSUMER_GROUP_HEARTBEAT_VERSION, Request::ConsumerGroupHeartbeat(data))
}

fn name(name: &str) -> KafkaString {
    KafkaString::from(name.to_owned())
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use verdict_client::Client;

    use super::*;
    use crate::test_broker::TestBroker;

    #[tokio::test]
    async fn member_of_a_streams_group_is_listed_and_removed() {
        let broker = TestBroker::start();
        let address = broker.bootstrap().parse().unwrap();
        let mut client = Client::connect(&broker.bootstrap(), "application").await.unwrap();
        let subtopology = streams::Subtopology {
            subtopology_id: "0".into(),
            source_topics: vec!["input".into()],
            ..Default::default()
        };
        let join = Request::StreamsGroupHeartbeat(Box::new(streams::HeartbeatRequest {
            group_id: "g".into(),
            member_id: "m".into(),
            rebalance_timeout_ms: 30_000,
            topology: Some(streams::Topology { epoch: 0, subtopologies: vec![subtopology] }),
            active_tasks: Some(Vec::new()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            process_id: Some("p".into()),
            ..Default::default()
        }));
        let find = kafka::FindCoordinatorRequestData::default().with_key(name("g"));
        client.call(0, &Request::FindCoordinator(find)).await.unwrap();
        let joined = client.call(STREAMS_GROUP_VERSION, &join).await.unwrap();
        assert_eq!(
            remove(address, "g", None).await.unwrap(),
            [member(&"m", &"application", GroupType::Streams)],
            "{joined:?}"
        );
        assert_eq!(list(address, "g").await.unwrap(), []);
    }
}
