//! A member of a classic group that shares the first partitions of one topic with the others.

use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{self as k, ErrorCode};
use verdict_core::wire::{Request, Response, code_of};
use verdict_judge::history::PartitionNumber;

use crate::routing::{FIND_COORDINATOR_VERSION, Target};
use crate::{ClientError, ClusterClient, check, unexpected};

/// The least session timeout that a broker accepts by default.
const SESSION_TIMEOUT_MS: i32 = 6_000;
const REBALANCE_TIMEOUT_MS: i32 = 2_000;

/// A member of the group that has the name of its topic.
pub(crate) struct GroupMember {
    pub(crate) cluster: ClusterClient,
    pub(crate) group: KafkaString,
    pub(crate) id: KafkaString,
    pub(crate) generation: i32,
    /// `None` while the member must join.
    pub(crate) assignment: Option<Vec<PartitionNumber>>,
}

/// What a transactional offset commit says about its member.
pub(crate) struct GroupMetadata {
    pub(crate) group: KafkaString,
    pub(crate) id: KafkaString,
    pub(crate) generation: i32,
}

impl GroupMember {
    pub(crate) fn metadata(&self) -> GroupMetadata {
        GroupMetadata {
            group: self.group.clone(),
            id: self.id.clone(),
            generation: self.generation,
        }
    }
    pub(crate) fn new(address: &str, topic: &str) -> Self {
        Self {
            cluster: ClusterClient::new(address, "member"),
            group: topic.to_owned().into(),
            id: KafkaString::default(),
            generation: -1,
            assignment: None,
        }
    }

    async fn call(&mut self, version: i16, request: Request) -> Result<Response, ClientError> {
        let coordinator = Target::GroupCoordinator(self.group.as_str().to_owned());
        let response = self.cluster.call(&coordinator, version, &request).await?;
        if let Response::JoinGroup(joined) = &response
            && !joined.member_id.as_str().is_empty()
        {
            self.id = joined.member_id.clone();
        }
        match ErrorCode::from(code_of(&response)) {
            ErrorCode::None | ErrorCode::UnstableOffsetCommit => {}
            ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration => self.assignment = None,
            ErrorCode::UnknownMemberId => {
                self.assignment = None;
                self.id = KafkaString::default();
            }
            _ => self.cluster.clear_routes(),
        }
        check(code_of(&response)).map(|()| response)
    }

    /// Joins the group. Its leader assigns `partitions` round-robin.
    pub(crate) async fn join(&mut self, partitions: PartitionNumber) -> Result<(), ClientError> {
        // On a new broker, this creates the offsets topic.
        let lookup = Target::GroupCoordinator(self.group.to_string()).lookup_request();
        self.call(FIND_COORDINATOR_VERSION, lookup).await?;
        let protocol = k::JoinGroupRequestProtocol::default()
            .with_name(KafkaString::from_static("round-robin"));
        let request = k::JoinGroupRequestData {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            protocol_type: KafkaString::from_static("torture"),
            protocols: vec![protocol],
            ..Default::default()
        };
        let joined = match self.call(5, Request::JoinGroup(request)).await? {
            Response::JoinGroup(joined) => joined,
            other => return Err(unexpected(&other)),
        };
        self.generation = joined.generation_id;
        let assignments = joined.members.iter().zip(0..).map(|(member, first)| {
            let parts = (first..partitions).step_by(joined.members.len());
            k::SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(parts.flat_map(u16::to_be_bytes).collect())
        });
        let request = k::SyncGroupRequestData {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            generation_id: self.generation,
            assignments: assignments.collect(),
            ..Default::default()
        };
        match self.call(3, Request::SyncGroup(request)).await? {
            Response::SyncGroup(synced) => {
                self.assignment = Some(
                    synced
                        .assignment
                        .as_chunks()
                        .0
                        .iter()
                        .copied()
                        .map(u16::from_be_bytes)
                        .collect(),
                );
                Ok(())
            }
            other => Err(unexpected(&other)),
        }
    }

    pub(crate) async fn heartbeat(&mut self) -> Result<(), ClientError> {
        let request = k::HeartbeatRequestData {
            group_id: self.group.clone(),
            member_id: self.id.clone(),
            generation_id: self.generation,
            ..Default::default()
        };
        self.call(3, Request::Heartbeat(request)).await.map(drop)
    }

    /// Returns the committed offset, or -1. Fails while a transaction has a pending one.
    pub(crate) async fn stable_offset(
        &mut self,
        part: PartitionNumber,
    ) -> Result<i64, ClientError> {
        let topic = k::OffsetFetchRequestTopic::default()
            .with_name(self.group.clone())
            .with_partition_indexes(vec![part.into()]);
        let request = k::OffsetFetchRequestData {
            group_id: self.group.clone(),
            topics: Some(vec![topic]),
            require_stable: true,
            ..Default::default()
        };
        let response = self.call(7, Request::OffsetFetch(request)).await?;
        if let Response::OffsetFetch(fetched) = &response {
            check(fetched.error_code).inspect_err(|_| self.cluster.clear_routes())?;
            if let Some(partition) = fetched.topics.first().and_then(|it| it.partitions.first()) {
                return check(partition.error_code).map(|()| partition.committed_offset);
            }
        }
        Err(unexpected(&response))
    }
}
