//! The requests of `verdict group` for a streams group.

use kacrab_protocol::generated::{ApiKey, ErrorCode};
use verdict_core::wire::streams::DescribeRequest;

use super::{CliError, Cluster, Group, Member, Target, call, check, of_topic};

/// Returns the group, or `None` if it is not a streams group. The partitions of a member are the
/// source partitions of its active tasks.
pub(super) async fn find(cluster: &mut Cluster, id: &str) -> Result<Option<Group>, CliError> {
    if !cluster.supports(ApiKey::StreamsGroupDescribe) {
        return Ok(None);
    }
    let request = DescribeRequest { group_ids: vec![id.into()], ..Default::default() };
    let groups =
        call!(cluster, Target::GroupCoordinator(id.to_owned()), StreamsGroupDescribe 1, request)
            .groups;
    let is_other = |code: i16| {
        matches!(code.into(), ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)
    };
    let Some(group) = groups.into_iter().find(|group| !is_other(group.error_code)) else {
        return Ok(None);
    };
    check(format_args!("group {id}"), group.error_code, None)?;
    // A source topic can have fewer partitions than its subtopology has tasks.
    let existing =
        cluster.partitions(None).await?.into_iter().collect::<std::collections::BTreeSet<_>>();
    let members = group.members.iter().map(|member| {
        let assigned = verdict_client::assignments::streams(&group, member);
        let partitions =
            assigned.iter().flat_map(|(topic, indexes)| of_topic(topic.as_str(), indexes));
        Member {
            id: member.member_id.to_string(),
            instance_id: member.instance_id.as_deref().map(str::to_owned),
            client_id: member.client_id.to_string(),
            host: member.client_host.to_string(),
            partitions: partitions.filter(|it| existing.contains(it)).collect(),
        }
    });
    let state = group.group_state.to_string();
    let assignor = group.assignor_name.as_deref().unwrap_or("").to_owned();
    Ok(Some(Group { kind: "streams", state, assignor, members: members.collect() }))
}
