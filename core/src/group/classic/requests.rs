//! Requests of the classic group protocol, independent of the wire version.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{JoinProtocol, MemberId};
use crate::group::GroupId;

/// A JoinGroup request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct JoinGroup {
    /// The group.
    pub group: GroupId,
    /// The member id; "" for a member that has none yet.
    pub member: MemberId,
    /// The instance id of a static member (KIP-345).
    pub instance: Option<Arc<str>>,
    /// The client id.
    pub client_id: Arc<str>,
    /// The client address, in Kafka's format.
    pub client_host: Arc<str>,
    /// The session timeout, in ms.
    pub session_timeout_ms: i32,
    /// The rebalance timeout, in ms.
    pub rebalance_timeout_ms: i32,
    /// The protocol type, such as `consumer`.
    pub protocol_type: Arc<str>,
    /// The supported protocols, in order of preference.
    pub protocols: Vec<JoinProtocol>,
    /// Whether the client supports MEMBER_ID_REQUIRED (KIP-394, v4+).
    pub knows_member_id_required: bool,
    /// Whether the client supports SkipAssignment (KIP-814, v9+).
    pub knows_skip_assignment: bool,
}

/// A SyncGroup request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct SyncGroup {
    /// The group.
    pub group: GroupId,
    /// The generation that the member joined.
    pub generation: i32,
    /// The member.
    pub member: MemberId,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
    /// The protocol type that the member expects (v5+).
    pub protocol_type: Option<Arc<str>>,
    /// The protocol that the member expects (v5+).
    pub protocol: Option<Arc<str>>,
    /// The assignment for each member. Only sent by the leader.
    pub assignments: BTreeMap<MemberId, Bytes>,
}

/// A Heartbeat request.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// The group.
    pub group: GroupId,
    /// The member's generation.
    pub generation: i32,
    /// The member.
    pub member: MemberId,
    /// The group instance id of a static member.
    pub instance: Option<Arc<str>>,
}

/// A member in a LeaveGroup request.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LeavingMember {
    /// The member id; "" if an admin client specifies only the instance id.
    pub id: MemberId,
    /// The instance id of a static member.
    pub instance: Option<Arc<str>>,
}
