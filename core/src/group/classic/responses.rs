//! Responses to JoinGroup, SyncGroup and LeaveGroup.

use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{LeavingMember, MemberId};
use crate::group::GroupError;

/// A JoinGroup response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JoinReply {
    /// Whether the join succeeded.
    pub result: Result<(), GroupError>,
    /// The generation; -1 on error.
    pub generation: i32,
    /// The protocol type.
    pub protocol_type: Option<Arc<str>>,
    /// The selected protocol.
    pub protocol: Option<Arc<str>>,
    /// The member id of the group leader; "" on error.
    pub leader: MemberId,
    /// Whether the leader must skip computing an assignment (KIP-814).
    pub skip_assignment: bool,
    /// The member id.
    pub member: MemberId,
    /// All members of the group. Only sent to the leader.
    pub members: Vec<JoinedMember>,
}

impl JoinReply {
    /// Creates an error response.
    #[must_use]
    pub fn rejected(member: MemberId, error: GroupError) -> Self {
        Self {
            result: Err(error),
            generation: -1,
            protocol_type: None,
            protocol: None,
            leader: Arc::from(""),
            skip_assignment: false,
            member,
            members: Vec::new(),
        }
    }
}

/// A member in the JoinGroup response for the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JoinedMember {
    /// The member id.
    pub id: MemberId,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The member's metadata for the selected protocol.
    pub metadata: Bytes,
}

/// A successful SyncGroup response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SyncReply {
    /// The protocol type.
    pub protocol_type: Option<Arc<str>>,
    /// The selected protocol.
    pub protocol: Option<Arc<str>>,
    /// The member's assignment, in the encoding of the protocol.
    pub assignment: Bytes,
}

/// A LeaveGroup response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LeaveReply {
    /// The top-level result of the request.
    pub result: Result<(), GroupError>,
    /// The result for each member, in request order.
    pub members: Vec<(LeavingMember, Result<(), GroupError>)>,
}
