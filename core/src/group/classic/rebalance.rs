//! The rebalance that leads from one generation to the next (`prepareRebalance`,
//! `completeClassicGroupJoin`).

use alloc::vec::Vec;
use core::fmt::Arguments;

use bytes::Bytes;

use super::state::{ClassicGroup, JoinWait};
use super::{GroupContext, GroupTimerKey, MemberId};
use crate::group::{AppendPurpose, GroupError, GroupState};

impl ClassicGroup {
    /// Reacts to a membership change: starts a rebalance, or tries to complete the join phase of
    /// the current one.
    pub(super) fn rebalance_or_complete(
        &mut self,
        ctx: &mut GroupContext<'_>,
        reason: Arguments<'_>,
    ) {
        if self.state == GroupState::PreparingRebalance {
            self.complete_if_all_joined(ctx);
        } else {
            self.prepare_rebalance(ctx, reason);
        }
    }

    /// Starts a rebalance, in which all members must rejoin. For an empty group, applies the
    /// initial rebalance delay.
    pub(in crate::group) fn prepare_rebalance(
        &mut self,
        ctx: &mut GroupContext<'_>,
        reason: Arguments<'_>,
    ) {
        tracing::info!(group = %ctx.group, generation = self.generation, %reason, "rebalance started");
        if self.state == GroupState::CompletingRebalance {
            self.fail_assignment(ctx, GroupError::RebalanceInProgress);
        }
        self.set_sync_timer(ctx, None);
        self.is_first_rebalance = self.state == GroupState::Empty;
        self.transition(ctx, GroupState::PreparingRebalance);
        let timeout_ms = self.rebalance_timeout_ms();
        if self.is_first_rebalance {
            let delay_ms = ctx.config.initial_rebalance_delay_ms.max(0);
            let left_ms = timeout_ms.saturating_sub(delay_ms).max(0);
            self.set_join_timer(ctx, Some((delay_ms, JoinWait::First { delay_ms, left_ms })));
        } else if self.all_joined() {
            self.complete_join(ctx);
        } else {
            self.set_join_timer(ctx, Some((timeout_ms, JoinWait::Members)));
        }
    }

    /// Completes the join phase if all members have joined. The initial rebalance always waits for
    /// its delay.
    pub(super) fn complete_if_all_joined(&mut self, ctx: &mut GroupContext<'_>) {
        let waits_for_members =
            self.state == GroupState::PreparingRebalance && !self.is_first_rebalance;
        if waits_for_members && self.all_joined() {
            self.complete_join(ctx);
        }
    }

    fn all_joined(&self) -> bool {
        self.members.len() == self.joins_waiting && self.pending_joins.is_empty()
    }

    /// Handles the join timer. The initial rebalance is extended while new members keep arriving,
    /// up to the rebalance timeout.
    pub(super) fn on_join_timeout(&mut self, ctx: &mut GroupContext<'_>) {
        self.join_at = None;
        match self.join_wait {
            JoinWait::First { delay_ms, left_ms } if self.new_member_added && left_ms != 0 => {
                crate::mark!(GroupFirstRebalanceExtended);
                self.new_member_added = false;
                let next_ms = ctx.config.initial_rebalance_delay_ms.max(0).min(left_ms);
                let left_ms = left_ms.saturating_sub(delay_ms).max(0);
                let wait = JoinWait::First { delay_ms: next_ms, left_ms };
                self.set_join_timer(ctx, Some((next_ms, wait)));
            }
            JoinWait::First { .. } | JoinWait::Members => self.complete_join(ctx),
        }
    }

    /// Completes the join phase: removes dynamic members that did not rejoin and starts the next
    /// generation.
    pub(super) fn complete_join(&mut self, ctx: &mut GroupContext<'_>) {
        self.set_join_timer(ctx, None);
        let not_joined = self.members.iter().filter(|(_, one)| one.join.is_none());
        let not_joined = not_joined.filter(|(_, one)| one.instance.is_none());
        for id in not_joined.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            crate::mark!(GroupMemberDidNotRejoin);
            tracing::info!(group = %ctx.group, member = %id, "removed a member that did not rejoin within max.poll.interval.ms");
            self.remove(ctx, &id, GroupError::UnknownMember);
        }
        if !self.elect_leader() && !self.members.is_empty() {
            // Only static members remain and none has rejoined. Wait until they rejoin or their
            // sessions expire.
            crate::mark!(GroupNobodyRejoined);
            let timeout_ms = self.rebalance_timeout_ms();
            return self.set_join_timer(ctx, Some((timeout_ms, JoinWait::Members)));
        }
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        let generation = self.generation;
        let members = self.members.len();
        tracing::info!(group = %ctx.group, generation, members, "rebalance formed a new generation");
        self.pending_syncs.clear();
        self.new_member_added = false;
        if self.members.is_empty() {
            return self.transition_to_empty(ctx);
        }
        self.protocol = self.select_protocol();
        self.read_subscriptions();
        self.transition(ctx, GroupState::CompletingRebalance);
        for id in self.members.keys().cloned().collect::<Vec<MemberId>>() {
            self.respond_to_join(ctx, &id);
        }
        let timeout_ms = self.rebalance_timeout_ms();
        self.set_sync_timer(ctx, Some(timeout_ms));
    }

    fn transition_to_empty(&mut self, ctx: &mut GroupContext<'_>) {
        self.protocol = None;
        self.read_subscriptions();
        self.transition(ctx, GroupState::Empty);
        let record = self.record(|_, _| Bytes::new());
        ctx.write(record, AppendPurpose::Emptied { leaving: None });
    }

    fn respond_to_join(&mut self, ctx: &mut GroupContext<'_>, id: &MemberId) {
        let waiting = self.members.get_mut(id).and_then(|member| {
            member.is_new = false;
            member.join.take()
        });
        if let Some(to) = waiting {
            self.joins_waiting -= 1;
            let reply = self.join_reply(id);
            ctx.reply_join(to, reply);
        }
        self.refresh_session(ctx, id);
        self.pending_syncs.insert(id.clone());
    }

    /// Keeps the leader if it has rejoined, and otherwise elects a member that has. Returns false
    /// if there is none.
    fn elect_leader(&mut self) -> bool {
        let Some(leader) = &self.leader else { return false };
        let has_joined = |id: &MemberId| self.members.get(id).is_some_and(|one| one.join.is_some());
        if has_joined(leader) {
            return true;
        }
        let next = self.members.keys().find(|id| has_joined(id)).cloned();
        if let Some(next) = next {
            crate::mark!(GroupLeaderReplaced);
            self.leader = Some(next);
            return true;
        }
        false
    }

    /// Clears the assignment and fails the pending SyncGroup requests with `error`.
    pub(super) fn fail_assignment(&mut self, ctx: &mut GroupContext<'_>, error: GroupError) {
        for member in self.members.values_mut() {
            member.assignment = Bytes::new();
        }
        for id in self.members.keys().cloned().collect::<Vec<MemberId>>() {
            let waiting = self.members.get_mut(&id).and_then(|member| member.sync.take());
            if let Some(to) = waiting {
                ctx.reply_sync(to, Err(error));
                self.refresh_session(ctx, &id);
            }
        }
    }

    /// Restarts a member's session timer.
    pub(in crate::group) fn refresh_session(&mut self, ctx: &mut GroupContext<'_>, id: &MemberId) {
        if let Some(member) = self.members.get_mut(id) {
            let ms = Some(member.session_timeout_ms);
            ctx.set_timer(&mut member.session_at, GroupTimerKey::Session(id.clone()), ms);
        }
    }

    fn set_join_timer(&mut self, ctx: &mut GroupContext<'_>, timer: Option<(i32, JoinWait)>) {
        if let Some((_, wait)) = timer {
            self.join_wait = wait;
        }
        ctx.set_timer(&mut self.join_at, GroupTimerKey::Join, timer.map(|(ms, _)| ms));
    }

    pub(super) fn set_sync_timer(&mut self, ctx: &mut GroupContext<'_>, ms: Option<i32>) {
        ctx.set_timer(&mut self.sync_at, GroupTimerKey::Sync, ms);
    }
}
