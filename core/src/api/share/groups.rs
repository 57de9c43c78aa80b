//! ShareGroupHeartbeat and ShareGroupDescribe.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::ToString;

use kacrab_protocol::generated::{
    ShareGroupDescribeRequestData, ShareGroupHeartbeatRequestData,
    share_group_describe_response as described, share_group_heartbeat_response as assigned,
};

use super::tasks;
use crate::access::{AclResource, Operation};
use crate::api::authorized_operations;
use crate::api::context::RequestContext;
use crate::api::delayed_request_state::DelayedRequest;
use crate::api::groups::classic_groups::kafka_string;
use crate::api::groups::offsets::optional_str;
use crate::api::state::ApiBroker;
use crate::error::ErrorCode;
use crate::group::{
    ConsumerHeartbeatReply, DescribedConsumer, GroupError, GroupId, GroupKind, ShareHeartbeat,
};
use crate::types::TopicName;
use crate::wire::Response;

pub(in crate::api) fn heartbeat(
    broker: &mut ApiBroker,
    context: RequestContext,
    request: &ShareGroupHeartbeatRequestData,
) -> Result<(), ErrorCode> {
    let names = request.subscribed_topic_names.as_ref();
    let beat = ShareHeartbeat {
        group: request.group_id.as_str().into(),
        member: request.member_id.as_str().into(),
        epoch: request.member_epoch,
        rack: optional_str(request.rack_id.as_ref()),
        topics: names.map(|names| names.iter().map(|name| name.as_str().into()).collect()),
        client_id: context.client_id.clone(),
        client_host: broker.api.host(context.conn),
    };
    if tasks::needs_empty_group(broker, &beat.group) {
        return Err(ErrorCode::CoordinatorLoadInProgress);
    }
    broker.group.share_heartbeat(broker.now, context.id, &beat);
    broker.api.purgatory.insert(context, DelayedRequest::ShareGroupHeartbeat(beat.group));
    Ok(())
}

/// Builds the response from the group coordinator's result, and initializes the group's new partitions.
pub(in crate::api) fn heartbeat_response(
    broker: &mut ApiBroker,
    group: &GroupId,
    result: Result<ConsumerHeartbeatReply, GroupError>,
) -> Response {
    tasks::initialize(broker, group);
    let data = assigned::ShareGroupHeartbeatResponseData::default();
    Response::ShareGroupHeartbeat(match result {
        Ok(beat) => data
            .with_member_id(Some(kafka_string(&beat.member)))
            .with_member_epoch(beat.epoch)
            .with_heartbeat_interval_ms(beat.interval_ms)
            .with_assignment(beat.assignment.map(|partitions| {
                let topics =
                    partitions.into_iter().map(|(topic, partitions)| assigned::TopicPartitions {
                        topic_id: topic.to_kafka(),
                        partitions: partitions.into_iter().collect(),
                        ..Default::default()
                    });
                Box::new(assigned::Assignment {
                    topic_partitions: topics.collect(),
                    ..Default::default()
                })
            })),
        Err(error) => data
            .with_error_code(ErrorCode::from(&error).code())
            .with_error_message(Some(error.to_string().into())),
    })
}

pub(in crate::api) fn describe(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &ShareGroupDescribeRequestData,
) {
    let permissions = broker.permissions(context.conn);
    let may_describe = |topic: &TopicName| {
        permissions
            .as_ref()
            .is_none_or(|it| it.may(Operation::Describe, AclResource::topic(topic.as_str())))
    };
    let groups = request.group_ids.iter().map(|id| {
        let mut entry = described::DescribedGroup { group_id: id.clone(), ..Default::default() };
        let found = if id.as_str().is_empty() {
            Err(GroupError::InvalidGroupId)
        } else {
            broker.group.describe_kind(id.as_str(), GroupKind::Share)
        };
        let group = match found {
            Ok(group) => group,
            Err(error) => {
                let message = (error == GroupError::GroupIdNotFound)
                    .then(|| format!("Share group {} not found.", id.as_str()).into());
                return entry
                    .with_error_code(ErrorCode::from(&error).code())
                    .with_error_message(message);
            }
        };
        let mut assigned = group.members.iter().flat_map(|member| &member.assignment);
        if !assigned.all(|(_, topic, _)| may_describe(topic)) {
            return entry.with_error_code(ErrorCode::TopicAuthorizationFailed.code());
        }
        entry.authorized_operations = authorized_operations::if_requested(
            request.include_authorized_operations,
            authorized_operations::GROUP_OPERATIONS,
        );
        if let Some(permissions) = &permissions {
            let resource = AclResource::group(id.as_str());
            permissions.restrict_mask(&mut entry.authorized_operations, resource);
        }
        described::DescribedGroup {
            group_state: kafka_string(group.state.name()),
            group_epoch: group.epoch,
            assignment_epoch: group.target_epoch,
            assignor_name: kafka_string(&group.assignor),
            members: group.members.iter().map(member).collect(),
            ..entry
        }
    });
    let data = described::ShareGroupDescribeResponseData {
        groups: groups.collect(),
        ..Default::default()
    };
    broker.respond(context.id, Response::ShareGroupDescribe(data));
}

fn member(member: &DescribedConsumer) -> described::Member {
    let topics =
        member.assignment.iter().map(|(id, name, partitions)| described::TopicPartitions {
            topic_id: id.to_kafka(),
            topic_name: name.to_kafka(),
            partitions: partitions.clone(),
            ..Default::default()
        });
    described::Member {
        member_id: kafka_string(&member.id),
        rack_id: member.rack.as_deref().map(kafka_string),
        member_epoch: member.epoch,
        client_id: kafka_string(&member.client_id),
        client_host: kafka_string(&member.client_host),
        subscribed_topic_names: member.topics.iter().map(TopicName::to_kafka).collect(),
        assignment: described::Assignment {
            topic_partitions: topics.collect(),
            ..Default::default()
        },
        ..Default::default()
    }
}
