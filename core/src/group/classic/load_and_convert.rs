//! Loads and unloads classic groups, and hands them over in a conversion to or from a consumer
//! group.

use alloc::vec;
use alloc::vec::Vec;

use super::member::ClassicGroupMember;
use super::state::ClassicGroup;
use super::{GroupContext, JoinProtocol, MemberId};
use crate::group::ids::CONSUMER;
use crate::group::metadata_record::GroupMetadata;
use crate::group::{GroupCoordinator, GroupError, GroupId, GroupState, ShardState};
use crate::time::Now;

impl ClassicGroup {
    /// Builds a group from its record: Stable if it has members, otherwise Empty. If the record has
    /// members but no leader, they must rejoin after the load.
    pub(in crate::group) fn from_record(record: GroupMetadata) -> Self {
        let protocol_type = Some(record.protocol_type).filter(|one| !one.is_empty());
        let mut group = Self {
            state: if record.members.is_empty() { GroupState::Empty } else { GroupState::Stable },
            state_since_ms: Some(record.state_timestamp_ms).filter(|at| *at != -1),
            generation: record.generation,
            protocol: record.protocol.clone(),
            ..Self::default()
        };
        for member in record.members {
            let name = record.protocol.clone().unwrap_or_else(|| "".into());
            let loaded = ClassicGroupMember {
                instance: member.instance,
                client_id: member.client_id,
                client_host: member.client_host,
                rebalance_timeout_ms: member.rebalance_timeout_ms,
                session_timeout_ms: member.session_timeout_ms,
                protocols: vec![JoinProtocol { name, metadata: member.subscription }],
                assignment: member.assignment,
                join: None,
                sync: None,
                is_new: false,
                session_at: None,
            };
            let kind = protocol_type.clone().unwrap_or_else(|| "".into());
            group.insert(member.id, &kind, loaded);
        }
        group.leader = record.leader;
        group.protocol_type = protocol_type;
        group.read_subscriptions();
        group
    }

    pub(in crate::group) fn loaded(&mut self, ctx: &mut GroupContext<'_>) {
        for id in self.members.keys().cloned().collect::<Vec<MemberId>>() {
            self.refresh_session(ctx, &id);
        }
        let has_leader = self.members.is_empty() || self.leader.is_some();
        if !has_leader {
            crate::mark!(GroupLoadedToRebalance);
            self.leader = self.members.keys().next().cloned();
        }
        let is_too_large = self.members.len() > ctx.config.members_max;
        if is_too_large {
            crate::mark!(GroupLoadedTooLarge);
        }
        if !has_leader || is_too_large {
            self.prepare_rebalance(
                ctx,
                format_args!("the loaded group has no leader or exceeds group.max.size"),
            );
        }
    }

    /// Restores the classic group after its upgrade to a consumer group failed to persist. The
    /// upgrade failed all pending requests with REBALANCE_IN_PROGRESS, so an interrupted rebalance
    /// is restarted.
    pub(in crate::group) fn revert_upgrade(&mut self, ctx: &mut GroupContext<'_>) {
        self.loaded(ctx);
        let rebalances =
            matches!(self.state, GroupState::PreparingRebalance | GroupState::CompletingRebalance);
        if rebalances {
            self.prepare_rebalance(
                ctx,
                format_args!("the upgrade to the consumer protocol failed"),
            );
        }
    }

    /// Removes all members and fails their pending requests with NOT_COORDINATOR.
    fn on_resign(&mut self, ctx: &mut GroupContext<'_>) {
        for id in self.members.keys().cloned().collect::<Vec<MemberId>>() {
            self.remove(ctx, &id, GroupError::NotCoordinator);
        }
        self.cancel_timers(ctx);
    }

    /// Removes the pending members and cancels all timers of the group.
    fn cancel_timers(&mut self, ctx: &mut GroupContext<'_>) {
        self.remove_pending_members(ctx);
        ctx.set_timer(&mut self.join_at, super::GroupTimerKey::Join, None);
        self.set_sync_timer(ctx, None);
        for (id, member) in &mut self.members {
            let key = super::GroupTimerKey::Session(id.clone());
            ctx.set_timer(&mut member.session_at, key, None);
        }
    }

    /// Prepares the upgrade to a consumer group. Pending requests fail with REBALANCE_IN_PROGRESS,
    /// so that the members rejoin.
    pub(in crate::group) fn prepare_upgrade(&mut self, ctx: &mut GroupContext<'_>) {
        let error = GroupError::RebalanceInProgress;
        for id in self.members.keys().cloned().collect::<Vec<MemberId>>() {
            if let Some(mut member) = self.members.remove(&id) {
                self.fail_pending_requests(ctx, &id, &mut member, error);
                self.members.insert(id, member);
            }
        }
        self.cancel_timers(ctx);
    }

    /// Builds a Stable group from consumers that already have their assignments.
    pub(in crate::group) fn from_consumers(
        generation: i32,
        members: Vec<(MemberId, ClassicGroupMember)>,
        now_ms: i64,
    ) -> Self {
        let mut group = Self {
            state: GroupState::Stable,
            state_since_ms: Some(now_ms),
            generation,
            ..Self::default()
        };
        let kind = CONSUMER.into();
        for (id, member) in members {
            group.insert(id, &kind, member);
        }
        group.protocol = group.select_protocol();
        group.read_subscriptions();
        group
    }

    /// Removes the pending members, which were given an id but have not joined with it.
    pub(in crate::group) fn remove_pending_members(&mut self, ctx: &mut GroupContext<'_>) {
        for id in self.pending_joins.keys().cloned().collect::<Vec<MemberId>>() {
            self.remove_pending_join(ctx, &id);
        }
    }
}

impl GroupCoordinator {
    /// Starts the session timers of the members of a loaded partition.
    pub(in crate::group) fn start_sessions(&mut self, now: Now, partition: i32) {
        for group in self.groups_with_members(partition) {
            self.with_classic_group(now, partition, &group, ClassicGroup::loaded);
            self.restart_sessions(now, partition, &group);
        }
    }

    /// Fails the pending JoinGroup and SyncGroup requests of a partition and cancels its timers.
    pub(in crate::group) fn drop_members(&mut self, partition: i32) {
        for group in self.groups_with_members(partition) {
            self.with_classic_group(Now::default(), partition, &group, ClassicGroup::on_resign);
            self.cancel_consumer_timers(partition, &group);
        }
    }

    fn groups_with_members(&self, partition: i32) -> Vec<GroupId> {
        let Some(ShardState::Active(shard)) = self.shards.get(&partition) else {
            return Vec::new();
        };
        let with_members = shard.groups().filter(|(_, found)| {
            !found.classic.members.is_empty()
                || !found.classic.pending_joins.is_empty()
                || found.consumer.is_some()
        });
        with_members.map(|(id, _)| id.clone()).collect()
    }
}
