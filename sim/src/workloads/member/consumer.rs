//! Membership with the consumer protocol (KIP-848), which uses ConsumerGroupHeartbeat for
//! everything.
//!
//! The member follows the Java client. It joins with epoch 0. It revokes partitions before it takes
//! new ones, and then reports the partitions that it owns. After a heartbeat without a response it
//! sends all fields again. A member that lost its membership rejoins with the same member ID, and a
//! restarted process uses a new one.

use verdict_core::wire::{Request, Response};

use super::consumer_requests::{
    ASSIGNORS, HeartbeatConfig, HeartbeatFields, LEAVE_GROUP_MEMBER_EPOCH,
    LEAVE_GROUP_STATIC_MEMBER_EPOCH, PartitionsByTopic, Subscription,
};
use super::{JoinStage, Member, consumer_requests, membership};
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{Event, GroupProtocol, PartitionNumber};
use crate::oracles::HarnessCheck;
use crate::workloads::client::error_codes::{
    FENCED_INSTANCE_ID, FENCED_MEMBER_EPOCH, GROUP_ID_NOT_FOUND, GROUP_MAX_SIZE_REACHED,
    INVALID_REGULAR_EXPRESSION, NONE, UNKNOWN_MEMBER_ID, UNRELEASED_INSTANCE_ID,
    UNSUPPORTED_ASSIGNOR,
};

/// The purpose of a request to the group coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ConsumerCall {
    Join,
    Heartbeat,
    Leave,
    Describe,
}

/// What a member does when a heartbeat is due.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Heartbeat,
    Describe,
    ChangeSubscription,
    ChangeAssignor,
    SendAllFields,
    Leave,
    RejoinWithSameId,
    Stall,
}

const STEPS: [(u32, Step); 8] = [
    (30, Step::Heartbeat),
    (1, Step::Describe),
    (2, Step::ChangeSubscription),
    (1, Step::ChangeAssignor),
    (2, Step::SendAllFields),
    (1, Step::Leave),
    (1, Step::RejoinWithSameId),
    (2, Step::Stall),
];

/// The index of the range assignor in [`ASSIGNORS`].
const RANGE: u32 = 1;
/// The interval at which members check whether a restarted static member can join, or has joined.
const REJOIN_POLL_MS: u64 = 20;

/// A member's state for the consumer protocol.
#[derive(Clone, Debug, Default)]
pub(super) struct ConsumerProtocolState {
    /// The number of member IDs generated so far.
    ids: u32,
    interval_us: u64,
    /// The indexes of the current subscription and assignor.
    subscription: u32,
    assignor: u32,
    /// Whether the member has subscribed to other topics since the last response that revoked
    /// nothing.
    subscription_changed: bool,
    /// The target assignment from the coordinator.
    target: PartitionsByTopic,
    /// The partitions that the member owns and has not reported as revoked.
    owned: PartitionsByTopic,
    /// Whether `owned` has changed since it was last reported.
    owned_changed: bool,
    /// Whether the next heartbeat sends all fields.
    send_all_fields: bool,
    /// The pending revocation of the partitions that are not in `target`.
    revocation: Option<Revocation>,
    /// The send time of the last request whose response revoked nothing.
    stable_since_us: u64,
    /// Whether it has sent a join that has not succeeded yet.
    is_joining: bool,
    /// The earliest time at which the coordinator may remove the current member ID.
    member_until_us: u64,
    /// That time for the member ID of the previous process, which has the same instance ID.
    previous_until_us: u64,
    /// When to repeat a join that the previous session has blocked, if a fault has chosen that.
    rejoin_us: Option<u64>,
}

/// A pending revocation.
#[derive(Clone, Copy, Debug)]
struct Revocation {
    at_us: u64,
    /// Whether to wait for the end of a transaction that reads a revoked partition.
    waits_for_txn: bool,
}

impl ConsumerProtocolState {
    /// Resets the state when the process exits.
    pub(super) fn reset(&mut self) {
        self.clear_assignment();
        self.previous_until_us = self.previous_until_us.max(self.member_until_us);
        self.member_until_us = 0;
        self.rejoin_us = None;
        self.is_joining = false;
        (self.subscription, self.assignor, self.subscription_changed) = (0, 0, false);
    }

    fn clear_assignment(&mut self) {
        self.target.clear();
        self.owned.clear();
        self.revocation = None;
        (self.owned_changed, self.send_all_fields) = (false, false);
    }

    /// Subscribes to the main topic only and stops delaying a revocation. Called when fault
    /// injection ends.
    pub(super) fn stabilize(&mut self) {
        (self.subscription, self.assignor, self.send_all_fields) = (0, 0, true);
        if let Some(revocation) = &mut self.revocation {
            revocation.at_us = 0;
        }
    }

    fn must_revoke(&self) -> bool {
        self.owned.iter().any(|(topic, partitions)| {
            let target = self.target.get(topic);
            partitions.iter().any(|part| target.is_none_or(|target| !target.contains(part)))
        })
    }
}

impl Member {
    pub(super) fn poll_consumer(&mut self, env: &mut Env) {
        if self.topic.is_none() {
            return;
        }
        let next_send_us = self.coordinator.next_send_us();
        if env.now_us < next_send_us {
            return env.wake(self.client, next_send_us);
        }
        if self.stage != JoinStage::Member {
            // Finish the open transaction before rejoining, as a real client does because it
            // rejoins inside `poll`. Epochs do not change when a static member is replaced, and
            // they restart when an empty group is deleted. A member that rejoins with the same ID
            // could thus get its old epoch, and its old transaction would be accepted.
            if self.transform_txn.is_some() {
                return;
            }
            return self.join_by_heartbeat(env);
        }
        self.maybe_complete_revocation(env);
        if self.consumer_state.owned_changed {
            return self.send_consumer_heartbeat(env);
        }
        if env.now_us < self.next_heartbeat_us {
            return env.wake(self.client, self.next_heartbeat_us);
        }
        if self.waits_for_rejoin(env) {
            return env.wake(self.client, env.now_us + REJOIN_POLL_MS * 1_000);
        }
        if self.is_steady() {
            return self.send_consumer_heartbeat(env);
        }
        match env.choices.of(self.client).weighted(Label::Operation, &STEPS) {
            Step::Heartbeat => {}
            Step::Describe => {
                self.next_heartbeat_us = env.now_us + self.consumer_state.interval_us;
                let request = consumer_requests::describe(&self.membership.group);
                return self.send_consumer(env, ConsumerCall::Describe, request);
            }
            Step::ChangeSubscription => {
                let count = Subscription::count(self.plan.heartbeat_version);
                self.consumer_state.subscription =
                    env.choices.of(self.client).below(Label::Target, count);
                self.consumer_state.subscription_changed |= self.consumer_state.subscription != 0;
                self.consumer_state.send_all_fields = true;
            }
            Step::ChangeAssignor => {
                let count = ASSIGNORS.len() as u32;
                self.consumer_state.assignor =
                    env.choices.of(self.client).below(Label::Target, count);
                self.consumer_state.send_all_fields = true;
            }
            Step::SendAllFields => self.consumer_state.send_all_fields = true,
            Step::Leave => return self.leave(env),
            Step::RejoinWithSameId => return self.lose_membership(env),
            // Stall for longer than the session timeout, as in a long GC pause.
            Step::Stall => {
                let ms = u64::try_from(self.plan.consumer_session_ms).unwrap_or(0);
                return self.sleep(env, ms + 300);
            }
        }
        self.send_consumer_heartbeat(env);
    }

    /// Applies a fault that changes the owners. The default assignor keeps partitions where they are, whereas
    /// the range assignor follows the order of the member IDs, which real clients draw at random.
    fn choose_position_in_group(&mut self, env: &mut Env) {
        /// They sort first, last and among the others.
        const PREFIXES: [&str; 3] = ["a", "z", "m"];
        let Some(config) = self.service_config() else { return };
        // Static members are ordered by their instance IDs. After a restart, one must wait for its previous
        // session to expire, and then joins before or after the others have taken its partitions.
        let expiry_us = self.consumer_state.previous_until_us;
        let is_blocked = self.plan.instance.is_some() && env.now_us < expiry_us;
        let shifts = if self.plan.instance.is_some() {
            1 + usize::from(is_blocked)
        } else {
            config.instances.clamp(2, PREFIXES.len())
        };
        let Some(index) = self.assignment_shift(env, shifts).checked_sub(1) else { return };
        self.consumer_state.assignor = RANGE;
        if is_blocked && index == 0 {
            self.consumer_state.rejoin_us = Some(expiry_us);
            env.application.early_rejoins.insert(self.plan.group, expiry_us);
        } else if is_blocked {
            self.consumer_state.rejoin_us = Some(expiry_us + self.session_us());
        }
        if self.plan.instance.is_none() {
            self.consumer_state.ids += 1;
            let prefix = PREFIXES[index % PREFIXES.len()];
            self.membership.member = format!("{prefix}{}-{}", self.client, self.consumer_state.ids);
        }
    }

    /// Makes a static member request the assignor that returns a partition to its previous owner.
    pub(super) fn keep_static_order(&mut self) {
        if self.plan.instance.is_some() {
            self.consumer_state.assignor = RANGE;
            self.consumer_state.send_all_fields = true;
        }
    }

    pub(super) fn session_us(&self) -> u64 {
        u64::try_from(self.plan.consumer_session_ms).unwrap_or(0) * 1_000
    }

    /// Returns whether to delay a heartbeat, so that a restarted static member gets its partitions back
    /// before this one learns that they are free. The delay never endangers the session.
    fn waits_for_rejoin(&self, env: &Env) -> bool {
        let session_us = self.session_us();
        env.application.early_rejoins.get(&self.plan.group).is_some_and(|expiry_us| {
            (expiry_us.saturating_sub(session_us / 8)..expiry_us + session_us / 3)
                .contains(&env.now_us)
        })
    }

    fn join_by_heartbeat(&mut self, env: &mut Env) {
        if !core::mem::replace(&mut self.consumer_state.is_joining, true) {
            self.choose_position_in_group(env);
        }
        if self.membership.member.is_empty() && self.plan.heartbeat_version >= 1 {
            self.consumer_state.ids += 1;
            self.membership.member = format!("m{}-{}", self.client, self.consumer_state.ids);
        }
        self.stage = JoinStage::Unjoined;
        self.record_revocation(env);
        self.consumer_state.owned.clear();
        let fields = HeartbeatFields {
            config: Some(self.heartbeat_config()),
            owned: Some(&self.consumer_state.owned),
        };
        let version = self.plan.heartbeat_version;
        let request = consumer_requests::heartbeat(&self.membership, 0, version, fields);
        self.send_consumer(env, ConsumerCall::Join, request);
    }

    fn heartbeat_config(&self) -> HeartbeatConfig {
        let rack = ["r0", "r1"].get(usize::from(self.client) % 3).copied();
        let assignor = ASSIGNORS.get(self.consumer_state.assignor as usize).copied().flatten();
        let subscription = Subscription::nth(self.consumer_state.subscription);
        let rebalance_ms = self.plan.timeouts.rebalance_ms;
        HeartbeatConfig { rebalance_ms, subscription, rack, assignor }
    }

    fn send_consumer_heartbeat(&mut self, env: &mut Env) {
        self.next_heartbeat_us = env.now_us + self.consumer_state.interval_us;
        if self.consumer_state.owned_changed {
            self.record_revocation(env);
        }
        let all = core::mem::take(&mut self.consumer_state.send_all_fields);
        let owned = core::mem::take(&mut self.consumer_state.owned_changed) || all;
        let fields = HeartbeatFields {
            config: all.then(|| self.heartbeat_config()),
            owned: owned.then_some(&self.consumer_state.owned),
        };
        let epoch = self.membership.generation;
        let version = self.plan.heartbeat_version;
        let request = consumer_requests::heartbeat(&self.membership, epoch, version, fields);
        self.send_consumer(env, ConsumerCall::Heartbeat, request);
    }

    pub(super) fn leave_consumer(&mut self, env: &mut Env) {
        let is_static = self.membership.instance.is_some();
        let returns = is_static
            && !self.is_service()
            && env.choices.of(self.client).below(Label::Decision, 2) == 1;
        let epoch =
            if returns { LEAVE_GROUP_STATIC_MEMBER_EPOCH } else { LEAVE_GROUP_MEMBER_EPOCH };
        let version = self.plan.heartbeat_version;
        let request = consumer_requests::heartbeat(
            &self.membership,
            epoch,
            version,
            HeartbeatFields::default(),
        );
        self.send_consumer(env, ConsumerCall::Leave, request);
    }

    /// Sends a request without retries. After a failure the next heartbeat sends all fields.
    fn send_consumer(&mut self, env: &mut Env, kind: ConsumerCall, request: Request) {
        let version = self.plan.heartbeat_version;
        self.coordinator.call_within(
            env,
            membership::GroupCall::Consumer(kind),
            version,
            request,
            0,
        );
    }

    pub(super) fn on_consumer_timeout(&mut self, kind: ConsumerCall) {
        match kind {
            ConsumerCall::Join | ConsumerCall::Describe => {}
            ConsumerCall::Heartbeat => self.consumer_state.send_all_fields = true,
            ConsumerCall::Leave => self.reset_membership(),
        }
    }

    pub(super) fn on_consumer_response(
        &mut self,
        env: &mut Env,
        kind: ConsumerCall,
        asked_us: u64,
        code: i16,
        response: &Response,
    ) {
        match (kind, code) {
            (ConsumerCall::Describe, _) => {}
            (ConsumerCall::Leave, _) => self.on_left(env),
            (ConsumerCall::Join | ConsumerCall::Heartbeat, NONE) => {
                self.on_heartbeat_success(env, asked_us, response);
            }
            (_, UNKNOWN_MEMBER_ID | FENCED_MEMBER_EPOCH) => {
                self.lose_membership(env);
                if kind == ConsumerCall::Join {
                    self.sleep(env, 150);
                }
            }
            // Fatal in the Java client. GROUP_ID_NOT_FOUND means that the group uses the other
            // protocol.
            (_, FENCED_INSTANCE_ID | GROUP_ID_NOT_FOUND) => self.crash(env),
            (ConsumerCall::Join, UNRELEASED_INSTANCE_ID) => self.on_unreleased_instance(env),
            (_, UNSUPPORTED_ASSIGNOR) => {
                (self.consumer_state.assignor, self.consumer_state.send_all_fields) = (0, true);
            }
            (_, INVALID_REGULAR_EXPRESSION) => {
                (self.consumer_state.subscription, self.consumer_state.send_all_fields) = (0, true);
            }
            (ConsumerCall::Join, GROUP_MAX_SIZE_REACHED) => self.sleep(env, 700),
            (ConsumerCall::Join, _) => self.sleep(env, 60),
            // The coordinator has moved, is loading or failed to write. Keep the current assignment
            // and retry.
            (ConsumerCall::Heartbeat, _) => {
                self.consumer_state.send_all_fields = true;
                self.next_heartbeat_us = env.now_us + 60_000;
                env.wake(self.client, self.next_heartbeat_us);
            }
        }
    }

    /// Handles UNRELEASED_INSTANCE_ID, which is fatal in real clients. If another member ID has the
    /// instance ID, the retry stands for a restart of the process.
    fn on_unreleased_instance(&mut self, env: &mut Env) {
        if self.holds_instance(env) {
            let member = &self.membership.member;
            let what =
                format!("member {member} got UNRELEASED_INSTANCE_ID for its own instance ID");
            env.judge(self.client, HarnessCheck::RESPONSES, Err(what));
        }
        let until_rejoin_ms =
            |at_us: u64| at_us.saturating_sub(env.now_us) / 1_000 + REJOIN_POLL_MS;
        let ms = self.consumer_state.rejoin_us.map_or(200, until_rejoin_ms);
        self.sleep(env, ms);
    }

    /// Returns whether the coordinator must still know the instance ID under the current member ID.
    fn holds_instance(&self, env: &Env) -> bool {
        // A fault can end the session of a service early.
        if self.is_service() || env.now_us >= self.consumer_state.member_until_us {
            return false;
        }
        // A JoinGroup request takes over an instance ID at any time, and a power loss can undo a join.
        !env.history.entries.iter().any(|entry| match entry.event {
            Event::LetGo { group, owner, protocol: GroupProtocol::Classic, .. } => {
                group == self.plan.group && Some(owner) == self.plan.instance
            }
            Event::PowerLost { .. } => true,
            _ => false,
        })
    }

    /// Drops the membership and the assignment. The member then rejoins with the same ID.
    fn lose_membership(&mut self, env: &mut Env) {
        self.stage = JoinStage::Unjoined;
        self.consumer_state.clear_assignment();
        self.lose_assignment();
        env.wake(self.client, env.now_us);
    }

    fn on_heartbeat_success(&mut self, env: &mut Env, asked_us: u64, response: &Response) {
        let Response::ConsumerGroupHeartbeat(data) = response else { return };
        if let Some(member) = &data.member_id {
            self.set_member_id(member.as_str());
        }
        self.membership.generation = data.member_epoch;
        self.consumer_state.is_joining = false;
        if self.consumer_state.rejoin_us.take().is_some() {
            env.application.early_rejoins.remove(&self.plan.group);
        }
        if self.stage != JoinStage::Member {
            self.stage = JoinStage::Member;
            self.consumer_state.stable_since_us = asked_us;
        }
        self.consumer_state.interval_us =
            u64::try_from(data.heartbeat_interval_ms).unwrap_or(0) * 1_000;
        self.next_heartbeat_us = env.now_us + self.consumer_state.interval_us;
        if let Some(target) = consumer_requests::assignment(data) {
            self.consumer_state.target = target;
        }
        let mine = self.parts_in(&self.consumer_state.target);
        self.parts.retain(|part, _| mine.contains(part));
        self.positions.retain(|part, _| mine.contains(part));
        self.drained.retain(|part| mine.contains(part));
        if self.consumer_state.must_revoke() {
            self.start_revocation(env);
        } else {
            self.consumer_state.revocation = None;
            self.consumer_state.stable_since_us = asked_us;
            self.consumer_state.subscription_changed = self.consumer_state.subscription != 0;
            self.apply_target_assignment();
        }
        self.record_owned_partitions(env, asked_us);
        env.wake(self.client, self.next_heartbeat_us);
    }

    /// Records the owned partitions and the earliest time at which the coordinator may remove the
    /// member. The session timeout starts no earlier than this request was sent, and the rebalance
    /// timeout no earlier than the last request whose response revoked nothing.
    fn record_owned_partitions(&mut self, env: &mut Env, asked_us: u64) {
        let us = |ms: i32| u64::try_from(ms).unwrap_or(0) * 1_000;
        let session_over_us = asked_us + us(self.plan.consumer_session_ms);
        let until_us = session_over_us
            .min(self.consumer_state.stable_since_us + us(self.plan.timeouts.rebalance_ms));
        self.consumer_state.member_until_us = until_us;
        let mut parts = self.parts_in(&self.consumer_state.target);
        parts.extend(self.parts_in(&self.consumer_state.owned));
        parts.sort_unstable();
        parts.dedup();
        self.record_ownership(env, parts, asked_us, until_us);
    }

    fn parts_in(&self, partitions: &PartitionsByTopic) -> Vec<PartitionNumber> {
        let of_topic = self.topic.and_then(|topic| partitions.get(&topic));
        let parts = of_topic.into_iter().flatten().map(|&part| part as PartitionNumber);
        parts.filter(|part| *part < self.plan.inputs).collect()
    }

    fn start_revocation(&mut self, env: &mut Env) {
        if self.consumer_state.revocation.is_some() {
            return;
        }
        let how = if self.is_steady() {
            0
        } else {
            env.choices.of(self.client).below(Label::Decision, 4)
        };
        let late_ms = if how == 3 { self.plan.timeouts.rebalance_ms + 300 } else { 0 };
        let at_us = env.now_us + u64::try_from(late_ms).unwrap_or(0) * 1_000;
        // Partitions that a member gives up by changing its subscription are revoked within its
        // current epoch. The epoch changes only with the group's next assignment, which may be
        // delayed. Until then the coordinator (also in Apache Kafka) cannot distinguish the old
        // transaction from a new one, while another member may own the partition. A real client
        // changes its subscription between transactions, so wait for the transaction to end.
        let waits_for_txn = how < 2 || self.consumer_state.subscription_changed;
        self.consumer_state.revocation = Some(Revocation { at_us, waits_for_txn });
        env.wake(self.client, at_us);
    }

    /// Returns whether the member has a partition, or has not completed its revocation.
    pub(super) fn has_unreleased(&self, part: PartitionNumber) -> bool {
        self.parts_in(&self.consumer_state.owned).contains(&part)
    }

    /// Completes the pending revocation if it is due, and takes the target assignment.
    fn maybe_complete_revocation(&mut self, env: &Env) {
        let Some(revocation) = self.consumer_state.revocation else { return };
        let in_use = self
            .txn_input_partition()
            .is_some_and(|part| self.has_unreleased(part) && !self.parts.contains_key(&part));
        if env.now_us < revocation.at_us || (revocation.waits_for_txn && in_use) {
            return;
        }
        self.consumer_state.revocation = None;
        self.apply_target_assignment();
    }

    fn apply_target_assignment(&mut self) {
        let state = &mut self.consumer_state;
        if state.owned != state.target {
            state.owned.clone_from(&state.target);
            state.owned_changed = true;
        }
        for part in self.parts_in(&self.consumer_state.target) {
            if !self.parts.contains_key(&part) {
                self.assign_partition(part);
            }
        }
    }
}
