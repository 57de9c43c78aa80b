//! Group membership logic that the classic and consumer protocols share.

use verdict_core::wire::Response;

use super::{JoinStage, Member, classic, consumer};
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{Event, GroupProtocol, PartitionNumber};
use crate::workloads::client::connections::ClientCall;
use crate::workloads::client::error_codes::{
    COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR,
};

/// The purpose of a request to the group coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum GroupCall {
    Classic(classic::ClassicCall),
    Consumer(consumer::ConsumerCall),
}

/// The size of each client's range of history numbers for dynamic members. The ranges are disjoint
/// and lie above all instance IDs.
const OWNERS_PER_CLIENT: u32 = 10_000;

impl Member {
    /// Sends the next request to the coordinator, if one is due.
    pub(super) fn poll_membership(&mut self, env: &mut Env) {
        if !self.coordinator.is_idle() || self.done || env.now_us < self.asleep_until_us {
            return;
        }
        if self.service.as_ref().is_some_and(|service| !service.may_poll_group(self.stage)) {
            return;
        }
        match self.protocol {
            GroupProtocol::Classic => self.poll_classic(env),
            GroupProtocol::Consumer => self.poll_consumer(env),
        }
    }

    pub(super) fn leave(&mut self, env: &mut Env) {
        self.lose_assignment();
        self.record_revocation(env);
        match self.protocol {
            GroupProtocol::Classic => self.leave_classic(env),
            GroupProtocol::Consumer => self.leave_consumer(env),
        }
    }

    /// Handles a request to the coordinator that got no response.
    pub(super) fn on_coordinator_timeout(&mut self, env: &mut Env, call: &ClientCall<GroupCall>) {
        env.trace_line(self.client, || format!("gives up on {:?}", call.kind));
        match call.kind {
            GroupCall::Classic(kind) => self.on_classic_timeout(kind),
            GroupCall::Consumer(kind) => self.on_consumer_timeout(kind),
        }
    }

    /// Handles a response from the coordinator.
    pub(super) fn on_coordinator_response(
        &mut self,
        env: &mut Env,
        index: usize,
        call: ClientCall<GroupCall>,
        code: i16,
        response: &Response,
    ) {
        if matches!(
            code,
            COORDINATOR_LOAD_IN_PROGRESS | COORDINATOR_NOT_AVAILABLE | NOT_COORDINATOR
        ) {
            self.coordinator.invalidate_route(env, &call);
        }
        match call.kind {
            GroupCall::Classic(kind) => {
                self.on_classic_response(env, kind, index, call, code, response);
            }
            GroupCall::Consumer(kind) => {
                self.on_consumer_response(env, kind, call.asked_us, code, response);
            }
        }
    }

    /// Abandons the requests to the coordinator and clears the member ID, as when the process
    /// exits. A static member keeps its instance ID.
    pub(super) fn drop_membership(&mut self, env: &mut Env) {
        self.coordinator.abandon(env);
        self.reset_membership();
    }

    pub(super) fn reset_membership(&mut self) {
        self.stage = JoinStage::Unjoined;
        self.membership.member.clear();
        self.consumer_state.reset();
        self.lose_assignment();
    }

    /// Completes a leave. The member restarts after a random delay, possibly with the other
    /// protocol.
    pub(super) fn on_left(&mut self, env: &mut Env) {
        self.reset_membership();
        if self.is_service() {
            return;
        }
        self.maybe_switch(env);
        let downtime_ms = env.choices.of(self.client).between(Label::Away, 20, 2_000);
        self.sleep(env, downtime_ms);
    }

    /// Randomly switches to the other protocol, as an upgrade or downgrade of the client would, if
    /// the plan allows it.
    pub(super) fn maybe_switch(&mut self, env: &mut Env) {
        if self.plan.switches && env.choices.of(self.client).below(Label::ClientKind, 3) == 2 {
            self.protocol = match self.protocol {
                GroupProtocol::Classic => GroupProtocol::Consumer,
                GroupProtocol::Consumer => GroupProtocol::Classic,
            };
        }
    }

    /// Clears the assignment. A transaction in progress may still finish with its original
    /// generation, but no new one starts.
    pub(super) fn lose_assignment(&mut self) {
        self.parts.clear();
        self.positions.clear();
        self.drained.clear();
    }

    /// Adds a partition to the assignment. Responses to earlier requests for it are ignored.
    pub(super) fn assign_partition(&mut self, part: PartitionNumber) {
        // The topics of a scenario are parts of one topic, to which the member subscribes.
        if self.service.as_ref().is_some_and(|service| !service.reads().contains(&part)) {
            return;
        }
        self.assignment += 1;
        self.parts.insert(part, self.assignment);
    }

    /// Returns whether the partition is currently assigned under the given assignment number.
    pub(super) fn is_assigned(&self, part: PartitionNumber, assignment: u64) -> bool {
        self.parts.get(&part) == Some(&assignment)
    }

    /// Returns whether all input partitions are assigned to this member.
    pub(super) fn has_all_partitions(&self) -> bool {
        (0..self.plan.inputs).all(|part: PartitionNumber| self.parts.contains_key(&part))
    }

    /// Stores the member ID that the coordinator returned.
    pub(super) fn set_member_id(&mut self, member: &str) {
        if self.owner_member_id != member {
            member.clone_into(&mut self.owner_member_id);
            let first = (u32::from(self.client) + 1) * OWNERS_PER_CLIENT;
            self.owner = self.plan.instance.unwrap_or_else(|| self.owner.max(first) + 1);
        }
        member.clone_into(&mut self.membership.member);
    }

    /// Records in the history that the member is about to release all partitions except those in
    /// `parts`.
    pub(super) fn record_revocation(&self, env: &mut Env) {
        let owner = if self.owner == 0 { self.plan.instance.unwrap_or(0) } else { self.owner };
        let event = Event::LetGo {
            group: self.plan.group,
            owner,
            kept: self.parts.keys().copied().collect(),
            protocol: self.protocol,
        };
        self.record_membership(env, event);
    }

    /// The oracle for ownership assumes one group of members with one set of inputs.
    pub(super) fn record_membership(&self, env: &mut Env, event: Event) {
        if !self.is_service() {
            env.note(self.client, event);
        }
    }

    /// Records in the history that the coordinator assigned these partitions, and that the
    /// membership is valid until at least `until_us`.
    pub(super) fn record_ownership(
        &self,
        env: &mut Env,
        parts: Vec<PartitionNumber>,
        asked_us: u64,
        until_us: u64,
    ) {
        let event = Event::Held {
            group: self.plan.group,
            owner: self.owner,
            epoch: self.membership.generation,
            parts,
            asked_us,
            until_us,
        };
        self.record_membership(env, event);
    }
}
