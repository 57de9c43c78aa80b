//! Rejects new producers, transactional ids and groups at their memory limits, and tracks the clients
//! that create them. Nothing is evicted, and stored state always loads.
//!
//! Existing producers and groups can still add partitions, until they have used up a reserve.

use verdict_collections::IndirectSort;

use super::context::RequestContext;
use super::state::ApiBroker;
use crate::batch::BatchHeader;
use crate::group::GroupId;
use crate::state_limits::{StateCreator, StateKind, StateLimit, StateUsage};
use crate::types::{PartitionId, ProducerId, TopicPartition};
use crate::wire::Request;

/// The memory of one producer in one partition, including the unused capacity of its map.
const PRODUCER_BYTES: u64 = 200;
const WARNING_INTERVAL_MS: u64 = 10_000;

/// The error for state that a broker has no memory for.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("The broker has reached {}.", .0.property())]
pub(super) struct StateLimitReached(StateKind);

impl From<StateLimitReached> for crate::error::ErrorCode {
    fn from(_: StateLimitReached) -> Self {
        // A retriable code would leave the application waiting until its timeout.
        Self::PolicyViolation
    }
}

type Admission = Result<(), StateLimitReached>;

/// Decides about a request that can create a transactional id or a group without an offset.
pub(super) fn admit_state(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &Request,
) -> Admission {
    let group = match request {
        Request::InitProducerId(request) => {
            let id = request.transactional_id.as_ref();
            return id.map_or(Ok(()), |id| broker.admit_transactional_id(context, id.as_str()));
        }
        Request::JoinGroup(request) if request.member_id.as_str().is_empty() => {
            request.group_id.as_str()
        }
        Request::ConsumerGroupHeartbeat(request) if request.member_epoch == 0 => {
            request.group_id.as_str()
        }
        Request::ShareGroupHeartbeat(request) if request.member_epoch == 0 => {
            request.group_id.as_str()
        }
        Request::StreamsGroupHeartbeat(request) if request.member_epoch == 0 => &request.group_id,
        Request::AlterShareGroupOffsets(request) => request.group_id.as_str(),
        _ => return Ok(()),
    };
    broker.admit_group(context, group)
}

impl ApiBroker {
    pub(crate) const fn set_state_limit(&mut self, kind: StateKind, bytes: u64) {
        self.api.state_limits[kind as usize].bytes_max = bytes;
    }

    pub(crate) fn state_usage(&self, kind: StateKind) -> StateUsage {
        let StateLimit { bytes_max, rejected, mut creators, .. } = self.limit(kind).clone();
        creators.order_by_key(|creator| core::cmp::Reverse(creator.count));
        let count = match kind {
            StateKind::Producers => self.partitions.producer_count(),
            StateKind::TransactionalIds => self.txn.id_count(),
            StateKind::Groups => self.group.group_count(),
        };
        StateUsage { kind, count, bytes: self.state_bytes(kind), bytes_max, rejected, creators }
    }

    const fn limit(&self, kind: StateKind) -> &StateLimit {
        &self.api.state_limits[kind as usize]
    }

    fn state_bytes(&self, kind: StateKind) -> u64 {
        match kind {
            StateKind::Producers => self.partitions.producer_count() as u64 * PRODUCER_BYTES,
            StateKind::TransactionalIds => self.txn.memory_bytes(),
            StateKind::Groups => self.group.memory_bytes(),
        }
    }

    fn has_room(&self, kind: StateKind) -> bool {
        self.state_bytes(kind) < self.limit(kind).bytes_max
    }

    /// Returns whether another producer fits.
    #[inline]
    pub(super) const fn has_room_for_producer(&self) -> bool {
        self.partitions.producer_count() as u64 * PRODUCER_BYTES
            < self.limit(StateKind::Producers).bytes_max
    }

    /// Decides about a batch that arrives at the limit.
    #[cold]
    pub(super) fn admit_producer(
        &mut self,
        context: &RequestContext,
        id: PartitionId,
        batch: &BatchHeader,
    ) -> Admission {
        const KIND: StateKind = StateKind::Producers;
        let log = self.partitions.get(&id).filter(|_| batch.has_producer());
        if log.is_none_or(|log| log.producer(batch.producer_id).is_some()) {
            return Ok(());
        }
        // Producer ids increase, so no index of them is needed. A transactional id has been admitted by
        // its coordinator, and can get a new producer id.
        let exists =
            batch.is_transactional() || batch.producer_id <= self.partitions.highest_admitted_id;
        if exists && self.limit(KIND).has_reserve(self.state_bytes(KIND)) {
            return Ok(());
        }
        self.count_creator(context, KIND);
        Err(self.reject_state(context, KIND))
    }

    /// Decides about an InitProducerId request.
    fn admit_transactional_id(&mut self, context: &RequestContext, id: &str) -> Admission {
        if !self.txn.would_create(id) {
            return Ok(());
        }
        self.count_creator(context, StateKind::TransactionalIds);
        // Its producer would use the reserve.
        for kind in [StateKind::TransactionalIds, StateKind::Producers] {
            if !self.has_room(kind) {
                return Err(self.reject_state(context, kind));
            }
        }
        Ok(())
    }

    /// Decides about a request that can create a group.
    fn admit_group(&mut self, context: &RequestContext, group: &str) -> Admission {
        if !self.group.would_create(group) {
            return Ok(());
        }
        self.count_creator(context, StateKind::Groups);
        if self.has_room(StateKind::Groups) {
            return Ok(());
        }
        Err(self.reject_state(context, StateKind::Groups))
    }

    /// Decides about a commit of offsets.
    pub(super) fn admit_offsets<'a>(
        &mut self,
        context: &RequestContext,
        group: &GroupId,
        mut partitions: impl Iterator<Item = &'a TopicPartition>,
    ) -> Admission {
        const KIND: StateKind = StateKind::Groups;
        self.admit_group(context, group)?;
        if self.limit(KIND).has_reserve(self.state_bytes(KIND))
            || !partitions.any(|partition| self.group.would_add_offset(group, partition))
        {
            return Ok(());
        }
        Err(self.reject_state(context, KIND))
    }

    /// Records that a producer has written its first batch to a partition, below the limit.
    #[cold]
    pub(super) fn on_producer_admitted(&mut self, context: &RequestContext, id: ProducerId) {
        self.partitions.highest_admitted_id = self.partitions.highest_admitted_id.max(id);
        self.count_creator(context, StateKind::Producers);
    }

    fn count_creator(&mut self, context: &RequestContext, kind: StateKind) {
        let requester = self.api.requester(context.conn).clone();
        self.api.state_limits[kind as usize].count(StateCreator {
            host: requester.host,
            principal: requester.principal,
            client_id: context.client_id.clone(),
            count: 1,
        });
    }

    fn reject_state(&mut self, context: &RequestContext, kind: StateKind) -> StateLimitReached {
        let limit = &mut self.api.state_limits[kind as usize];
        limit.rejected += 1;
        if limit.warned_at.is_none_or(|at| self.now.at.ms_since(at) >= WARNING_INTERVAL_MS) {
            limit.warned_at = Some(self.now.at);
            let bytes_max = limit.bytes_max;
            let requester = self.api.requester(context.conn);
            tracing::warn!(
                client_id = ?context.client_id,
                host = %requester.host,
                principal = %requester.principal,
                setting = kind.property(),
                bytes_max,
                "rejected a request that needs new state; reuse producers, transactional ids and groups, or raise the limit"
            );
        }
        StateLimitReached(kind)
    }
}
