//! Rejects new state at its memory limit, and tracks the clients that create it. Only idle
//! producers and transactional ids expire early, and stored state always loads.
//!
//! Existing producers and groups can still add partitions, until they have used up a reserve. Members
//! and aborted transactions are limited in the groups and partitions that have many of them. Before that, a
//! producer that keeps aborting is slowed down, so that the limit is rarely reached.
//!
//! What these rules would reject is taken from a small share of its user, so that one user cannot lock
//! out the others.

use alloc::vec::Vec;

use kacrab_protocol::KafkaString;
use verdict_collections::IndirectSort;

use super::context::RequestContext;
use super::state::ApiBroker;
use crate::audit::audit;
use crate::batch::BatchHeader;
use crate::group::{CommitPartition, GroupId};
use crate::state_limits::{StateCreator, StateKind, StateLimit, StateUsage};
use crate::types::{PartitionId, ProducerId};
use crate::wire::Request;

/// The memory of one producer in one partition, including the unused capacity of its map.
const PRODUCER_BYTES: u64 = 200;
/// The memory of an aborted transaction in its partition, in the store and in a cluster's log state.
const ABORTED_BYTES: u64 = 120;
/// The memory of a share partition in its coordinator and in its leader.
const SHARE_PARTITION_BYTES: u64 = 1_000;
/// What a new group, offset, member or transactional id takes from its user's share, apart from its names.
const GROUP_BYTES: u64 = 1_400;
const OFFSET_BYTES: u64 = 200;
const MEMBER_BYTES: u64 = 2_000;
const TRANSACTIONAL_ID_BYTES: u64 = 512;
/// The parts of their limits from which a group or a partition has too much.
const GROUP_PARTS: u64 = 100;
const PARTITION_PARTS: u64 = 1_000;
/// The part of their limit that idle producers free at once, because each time visits all partitions.
const FORGOTTEN_PARTS: u64 = 64;
/// The time after a search that found too few of them, before the next one.
const SEARCH_INTERVAL_MS: u64 = 1_000;
const WARNING_INTERVAL_MS: u64 = 10_000;
/// A limit is a health problem for about this long after a rejection.
const PROBLEM_MS: u64 = 60_000;
/// The idle time from which a producer or a transactional id can expire to admit a new one. Until then, a
/// producer can retry its last batch, and a recovering application can repeat its last commit.
const EARLY_EXPIRY_MS: i64 = 3_600_000;

/// The error for state that a broker has no memory for.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(super) enum StateRejection {
    #[error("The broker has reached {}.", .0.property())]
    LimitReached(StateKind),
    #[error("The producer keeps aborting its transactions, and must wait before the next one.")]
    AbortBackoff,
}

impl From<StateRejection> for crate::error::ErrorCode {
    fn from(rejection: StateRejection) -> Self {
        match rejection {
            // A retriable code would leave the application waiting until its timeout.
            StateRejection::LimitReached(_) => Self::PolicyViolation,
            // Clients already retry this code while a partition is being added to their transaction.
            StateRejection::AbortBackoff => Self::NotEnoughReplicas,
        }
    }
}

type Admission = Result<(), StateRejection>;

/// Decides about a request that can create a transactional id, a member, or a group without an offset.
pub(super) fn admit_state(
    broker: &mut ApiBroker,
    context: &RequestContext,
    request: &Request,
) -> Admission {
    let join = match request {
        Request::InitProducerId(request) => {
            let id = request.transactional_id.as_ref();
            return id.map_or(Ok(()), |id| broker.admit_transactional_id(context, id.as_str()));
        }
        Request::EndTxn(request) if !request.committed => {
            broker.count_creator(context, StateKind::AbortedTransactions);
            return Ok(());
        }
        Request::AlterShareGroupOffsets(request) => {
            return broker.admit_group(context, request.group_id.as_str());
        }
        Request::JoinGroup(request) if request.member_id.as_str().is_empty() => Join {
            group: request.group_id.as_str(),
            member: "",
            instance: request.group_instance_id.as_ref().map(KafkaString::as_str),
        },
        Request::ConsumerGroupHeartbeat(request) if request.member_epoch == 0 => Join {
            group: request.group_id.as_str(),
            member: request.member_id.as_str(),
            instance: request.instance_id.as_ref().map(KafkaString::as_str),
        },
        Request::ShareGroupHeartbeat(request) if request.member_epoch == 0 => Join {
            group: request.group_id.as_str(),
            member: request.member_id.as_str(),
            instance: None,
        },
        Request::StreamsGroupHeartbeat(request) if request.member_epoch == 0 => {
            Join { group: &request.group_id, member: &request.member_id, instance: None }
        }
        _ => return Ok(()),
    };
    broker.admit_group(context, join.group)?;
    broker.admit_member(context, &join)
}

/// A request that can add a member to a group.
struct Join<'a> {
    group: &'a str,
    member: &'a str,
    instance: Option<&'a str>,
}

impl ApiBroker {
    /// Returns whether a limit that is still reached has rejected a request recently.
    pub(crate) fn is_rejecting_state(&self) -> bool {
        let is_recent = |at| self.now.at.ms_since(at) < PROBLEM_MS;
        StateKind::ALL
            .iter()
            .any(|&kind| self.limit(kind).warned_at.is_some_and(is_recent) && !self.has_room(kind))
    }

    pub(crate) fn state_usage(&self, kind: StateKind) -> StateUsage {
        let StateLimit { bytes_max, rejected, mut creators, .. } = self.limit(kind).clone();
        creators.order_by_key(|creator| core::cmp::Reverse(creator.count));
        let count = match kind {
            StateKind::Producers => self.partitions.producer_count(),
            StateKind::TransactionalIds => self.txn.id_count(),
            StateKind::Groups => self.group.group_count(),
            StateKind::AbortedTransactions => self.partitions.aborted_count(),
        };
        StateUsage { kind, count, bytes: self.state_bytes(kind), bytes_max, rejected, creators }
    }

    const fn limit(&self, kind: StateKind) -> &StateLimit {
        &self.state_limits[kind as usize]
    }

    fn state_bytes(&self, kind: StateKind) -> u64 {
        match kind {
            StateKind::Producers => self.partitions.producer_count() as u64 * PRODUCER_BYTES,
            StateKind::TransactionalIds => self.txn.memory_bytes(),
            StateKind::Groups => {
                self.group.memory_bytes() + self.share.state_count() as u64 * SHARE_PARTITION_BYTES
            }
            StateKind::AbortedTransactions => {
                self.partitions.aborted_count() as u64 * ABORTED_BYTES
            }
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
        if self.make_room_for_producer(context) {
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
        self.admit_from_share(context, KIND, PRODUCER_BYTES)
    }

    /// Forgets idle producers, and returns whether another one fits then.
    fn make_room_for_producer(&mut self, context: &RequestContext) -> bool {
        const KIND: StateKind = StateKind::Producers;
        let now = self.now;
        let limit = &mut self.state_limits[KIND as usize];
        if limit.searched_at.is_some_and(|at| now.at.ms_since(at) < SEARCH_INTERVAL_MS) {
            return false;
        }
        let bytes = (limit.bytes_max - limit.bytes_max / FORGOTTEN_PARTS).saturating_sub(1);
        let count = usize::try_from(bytes / PRODUCER_BYTES).unwrap_or(usize::MAX);
        let before = self.partitions.producer_count();
        let idle_since_ms = now.wall_ms.saturating_sub(EARLY_EXPIRY_MS);
        self.partitions.forget_idle_producers(count, idle_since_ms, &mut self.store);
        let left = self.partitions.producer_count();
        limit.searched_at = (left > count).then_some(now.at);
        if left < before {
            audit!(
                &self.api.origin(context),
                "producers_expired",
                count = before - left,
                "expired idle producers early to admit a new one"
            );
            self.warn_of_early_expiry(context, KIND);
        }
        self.has_room(KIND)
    }

    fn warn_of_early_expiry(&mut self, context: &RequestContext, kind: StateKind) {
        let logged_at = &mut self.state_limits[kind as usize].relief_logged_at;
        if logged_at.is_none_or(|at| self.now.at.ms_since(at) >= EARLY_EXPIRY_MS.unsigned_abs()) {
            *logged_at = Some(self.now.at);
            let what = if kind == StateKind::Producers { "producers" } else { "transactional ids" };
            tracing::warn!(
                client_id = &*context.client_id,
                setting = kind.property(),
                "idle {what} expire early to admit new ones; raise the limit to keep them longer"
            );
        }
    }

    /// Decides about a transactional batch. An abort cannot be rejected, so its transaction must be.
    #[inline]
    pub(super) fn admit_transaction(
        &mut self,
        context: &RequestContext,
        id: PartitionId,
        batch: &BatchHeader,
    ) -> Admission {
        let bytes = self.partitions.aborted_count() as u64 * ABORTED_BYTES;
        if bytes < self.limit(StateKind::AbortedTransactions).bytes_max / 2 {
            return Ok(());
        }
        self.admit_transaction_from_half(context, id, batch, bytes)
    }

    /// Decides about a transactional batch once aborted transactions take `bytes`, at least half of their limit.
    #[cold]
    fn admit_transaction_from_half(
        &mut self,
        context: &RequestContext,
        id: PartitionId,
        batch: &BatchHeader,
        bytes: u64,
    ) -> Admission {
        const KIND: StateKind = StateKind::AbortedTransactions;
        let Some(log) = self.partitions.get(&id) else { return Ok(()) };
        if log.producer(batch.producer_id).is_some_and(|it| it.current_txn_start_offset >= 0) {
            return Ok(());
        }
        let (limit, own_bytes) = (self.limit(KIND), log.aborted_count() as u64 * ABORTED_BYTES);
        let even_parts = PARTITION_PARTS.max(self.partitions.len() as u64);
        let parts = if limit.has_reserve(bytes) { PARTITION_PARTS } else { even_parts };
        if bytes >= limit.bytes_max && own_bytes > limit.bytes_max / parts {
            return Err(self.reject_state(context, KIND));
        }
        if own_bytes < limit.bytes_max / 2 / even_parts
            || !log.is_in_abort_backoff(batch.producer_id, self.now.wall_ms)
        {
            return Ok(());
        }
        let logged_at = &mut self.state_limits[KIND as usize].relief_logged_at;
        if logged_at.is_none_or(|at| self.now.at.ms_since(at) >= PROBLEM_MS) {
            *logged_at = Some(self.now.at);
            tracing::warn!(
                client_id = &*context.client_id,
                producer_id = batch.producer_id,
                partition = %log.topic(),
                setting = KIND.property(),
                "slowing down a producer that keeps aborting, because aborted transactions use half of their limit"
            );
        }
        Err(StateRejection::AbortBackoff)
    }

    /// Leftover groups and offsets must not keep the members of an ordinary group from restarting.
    fn admit_member(&mut self, context: &RequestContext, join: &Join<'_>) -> Admission {
        const KIND: StateKind = StateKind::Groups;
        if self.has_room(KIND) {
            return Ok(());
        }
        let bytes = self.group.member_bytes_before_join(join.group, join.member, join.instance);
        let Some(bytes) = bytes else { return Ok(()) };
        let bytes_max = self.limit(KIND).bytes_max;
        // The group that has filled the memory leaves the reserve to the others.
        let is_small = bytes <= bytes_max / GROUP_PARTS;
        if is_small && self.limit(KIND).has_reserve(self.group.member_bytes()) {
            return Ok(());
        }
        self.count_creator(context, KIND);
        if !is_small {
            return Err(self.reject_state(context, KIND));
        }
        self.admit_from_share(context, KIND, MEMBER_BYTES)
    }

    /// Decides about an InitProducerId request.
    fn admit_transactional_id(&mut self, context: &RequestContext, id: &str) -> Admission {
        if !self.txn.would_create(id) {
            return Ok(());
        }
        self.count_creator(context, StateKind::TransactionalIds);
        // Its producer would use the reserve.
        if !self.has_room(StateKind::Producers) && !self.make_room_for_producer(context) {
            self.admit_from_share(context, StateKind::Producers, PRODUCER_BYTES)?;
        }
        if self.has_room(StateKind::TransactionalIds) {
            return Ok(());
        }
        let mut expired = Vec::new();
        let has_room = self.txn.expire_for_new_id(self.now, id, EARLY_EXPIRY_MS, &mut expired);
        for expired in expired {
            audit!(
                &self.api.origin(context),
                "transactional_id_expired",
                transactional_id = &*expired,
                "expired an idle transactional id early to admit a new one"
            );
        }
        if !has_room {
            let bytes = TRANSACTIONAL_ID_BYTES + id.len() as u64;
            return self.admit_from_share(context, StateKind::TransactionalIds, bytes);
        }
        self.warn_of_early_expiry(context, StateKind::TransactionalIds);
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
        self.admit_from_share(context, StateKind::Groups, GROUP_BYTES + group.len() as u64)
    }

    /// Decides about a commit of offsets.
    pub(super) fn admit_offsets(
        &mut self,
        context: &RequestContext,
        group: &GroupId,
        partitions: &[CommitPartition],
    ) -> Admission {
        const KIND: StateKind = StateKind::Groups;
        self.admit_group(context, group)?;
        if self.limit(KIND).has_reserve(self.state_bytes(KIND)) {
            return Ok(());
        }
        let is_new_group = self.group.would_create(group);
        let added = partitions
            .iter()
            .filter(|it| is_new_group || self.group.would_add_offset(group, &it.tp));
        let text_bytes = |it: &CommitPartition| {
            it.tp.topic.as_str().len() + it.metadata.as_deref().map_or(0, str::len)
        };
        match added.map(|it| OFFSET_BYTES + text_bytes(it) as u64).sum() {
            0 => Ok(()),
            bytes => self.admit_from_share(context, KIND, bytes),
        }
    }

    /// Decides about state that the other rules reject.
    fn admit_from_share(
        &mut self,
        context: &RequestContext,
        kind: StateKind,
        bytes: u64,
    ) -> Admission {
        let user = &self.api.requester(context.conn).principal.clone();
        if self.state_limits[kind as usize].take_from_share(user, bytes) {
            return Ok(());
        }
        Err(self.reject_state(context, kind))
    }

    /// Records that a producer has written its first batch to a partition, below the limit.
    #[cold]
    pub(super) fn on_producer_admitted(&mut self, context: &RequestContext, id: ProducerId) {
        self.partitions.highest_admitted_id = self.partitions.highest_admitted_id.max(id);
        self.count_creator(context, StateKind::Producers);
    }

    fn count_creator(&mut self, context: &RequestContext, kind: StateKind) {
        if self.has_room(kind) {
            self.state_limits[kind as usize].restore_shares();
        }
        let requester = self.api.requester(context.conn).clone();
        self.state_limits[kind as usize].count(StateCreator {
            host: requester.host,
            principal: requester.principal,
            client_id: context.client_id.clone(),
            count: 1,
        });
    }

    fn reject_state(&mut self, context: &RequestContext, kind: StateKind) -> StateRejection {
        let limit = &mut self.state_limits[kind as usize];
        limit.rejected += 1;
        if limit.warned_at.is_none_or(|at| self.now.at.ms_since(at) >= WARNING_INTERVAL_MS) {
            limit.warned_at = Some(self.now.at);
            let bytes_max = limit.bytes_max;
            let requester = self.api.requester(context.conn);
            tracing::warn!(
                client_id = &*context.client_id,
                host = %requester.host,
                principal = %requester.principal,
                setting = kind.property(),
                bytes_max,
                "rejected a request that needs new state; check what the client creates, or raise the limit"
            );
        }
        StateRejection::LimitReached(kind)
    }
}
