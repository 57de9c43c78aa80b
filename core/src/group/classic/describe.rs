//! DescribeGroups and ListGroups.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::MemberId;
use super::state::ClassicGroup;
use crate::group::shard_state::Group;
use crate::group::{GroupCoordinator, GroupError, GroupId, GroupState, ShardState};

/// The group type of classic groups.
const CLASSIC: &str = "classic";

/// A group in a DescribeGroups response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DescribedGroup {
    /// The group state.
    pub state: GroupState,
    /// The protocol type; "" for a simple group.
    pub protocol_type: Arc<str>,
    /// The selected protocol; "" unless the group is Stable.
    pub protocol: Arc<str>,
    /// The members.
    pub members: Vec<DescribedMember>,
}

/// A member in a DescribeGroups response. Metadata is returned only for Stable groups. During a
/// rebalance, members report their previous assignment.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct DescribedMember {
    /// The member id.
    pub id: MemberId,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client address.
    pub client_host: Arc<str>,
    /// The member's metadata for the selected protocol.
    pub metadata: Bytes,
    /// The member's assignment.
    pub assignment: Bytes,
}

/// A group in a ListGroups response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ListedGroup {
    /// The group id.
    pub id: GroupId,
    /// The name of the group's state.
    pub state: &'static str,
    /// The protocol type; "" for a simple group.
    pub protocol_type: Arc<str>,
    /// The group type: `classic`, `consumer`, `share` or `streams`.
    pub kind: &'static str,
}

impl GroupCoordinator {
    /// Describes a classic group.
    ///
    /// # Errors
    /// Returns [`GroupError::GroupIdNotFound`] if there is no such classic group. Also fails if its
    /// partition is loading or is not served by this node.
    pub fn describe(&self, group: &str) -> Result<DescribedGroup, GroupError> {
        let partition = self.coordinator_for(group)?;
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else {
            return Err(GroupError::NotCoordinator);
        };
        let found = shard
            .group(group)
            .filter(|found| found.persisted_consumer().is_none() && !found.is_creation_in_flight());
        let found = found.ok_or(GroupError::GroupIdNotFound)?;
        let state = self.state_of(group, found);
        Ok(found.classic.describe(state))
    }

    /// Lists all groups that this node coordinates.
    ///
    /// # Errors
    /// Returns [`GroupError::Loading`] while any partition is loading, because the list could be
    /// incomplete.
    pub fn list(&self) -> Result<Vec<ListedGroup>, GroupError> {
        let mut listed = Vec::new();
        for shard_state in self.shards.values() {
            match shard_state {
                ShardState::Loading(_) => return Err(GroupError::Loading),
                ShardState::Failed => {}
                ShardState::Active(shard) => {
                    listed.extend(
                        shard
                            .groups()
                            .filter(|(_, found)| !found.is_creation_in_flight())
                            .map(|(id, found)| self.listed(id, found)),
                    );
                }
            }
        }
        Ok(listed)
    }

    fn listed(&self, id: &GroupId, found: &Group) -> ListedGroup {
        let id = id.clone();
        match found.persisted_consumer() {
            Some(consumer) => ListedGroup {
                id,
                state: consumer.state_name(),
                protocol_type: Arc::from(consumer.kind().name()),
                kind: consumer.kind().name(),
            },
            None => ListedGroup {
                state: self.state_of(&id, found).name(),
                id,
                protocol_type: found.classic.protocol_type_text(),
                kind: CLASSIC,
            },
        }
    }
}

impl ClassicGroup {
    fn protocol_type_text(&self) -> Arc<str> {
        self.protocol_type.clone().unwrap_or_else(|| Arc::from(""))
    }

    fn describe(&self, state: GroupState) -> DescribedGroup {
        let protocol = if state == GroupState::Stable { self.protocol.clone() } else { None };
        let members = self.members.iter().map(|(id, member)| DescribedMember {
            id: id.clone(),
            instance: member.instance.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            metadata: match &protocol {
                Some(protocol) => member.metadata(Some(protocol)),
                None => Bytes::new(),
            },
            assignment: member.assignment.clone(),
        });
        DescribedGroup {
            state,
            protocol_type: self.protocol_type_text(),
            members: members.collect(),
            protocol: protocol.clone().unwrap_or_else(|| Arc::from("")),
        }
    }
}
