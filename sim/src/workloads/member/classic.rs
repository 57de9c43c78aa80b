//! Membership with the classic protocol: JoinGroup, SyncGroup, Heartbeat and LeaveGroup. The member
//! revokes all partitions before it rejoins, as with an eager assignor.

use verdict_core::wire::{Request, Response};

use super::classic_requests::{assign_round_robin, decode_assignment};
use super::{JoinStage, Member, classic_requests as ask, membership};
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::Event;
use crate::workloads::client::connections::ClientCall;
use crate::workloads::client::error_codes::{
    COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, FENCED_INSTANCE_ID,
    GROUP_MAX_SIZE_REACHED, ILLEGAL_GENERATION, MEMBER_ID_REQUIRED, NONE, NOT_COORDINATOR,
    REBALANCE_IN_PROGRESS, UNKNOWN_MEMBER_ID,
};

/// The purpose of a request to the group coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ClassicCall {
    Join,
    Sync,
    Heartbeat,
    Leave,
}

/// What a member does when a heartbeat is due.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Heartbeat,
    Leave,
    ChangeSubscription,
    Rejoin,
    Stall,
}

const STEPS: [(u32, Step); 5] = [
    (36, Step::Heartbeat),
    (1, Step::Leave),
    (1, Step::ChangeSubscription),
    (1, Step::Rejoin),
    (1, Step::Stall),
];

impl Member {
    pub(super) fn poll_classic(&mut self, env: &mut Env) {
        match self.stage {
            JoinStage::Unjoined => self.join(env),
            JoinStage::Joined => {}
            JoinStage::Member if env.now_us < self.next_heartbeat_us => {
                env.wake_once(self.client, self.next_heartbeat_us);
            }
            JoinStage::Member if self.is_steady() => self.send_heartbeat(env),
            JoinStage::Member => {
                match env.choices.of(self.client).weighted(Label::Operation, &STEPS) {
                    Step::Leave => self.leave(env),
                    Step::ChangeSubscription => {
                        self.variant += 1;
                        self.lose_assignment();
                        self.join(env);
                    }
                    Step::Rejoin => {
                        self.lose_assignment();
                        self.join(env);
                    }
                    // Stall for longer than the session timeout, as in a long GC pause.
                    Step::Stall => {
                        let ms = u64::try_from(self.plan.timeouts.session_ms).unwrap_or(0);
                        self.sleep(env, ms + 300);
                    }
                    Step::Heartbeat => self.send_heartbeat(env),
                }
            }
        }
    }

    fn join(&mut self, env: &mut Env) {
        self.stage = JoinStage::Unjoined;
        self.record_revocation(env);
        let request = ask::join(&self.membership, self.plan.timeouts, self.variant);
        self.send_classic(env, ClassicCall::Join, self.plan.join_version, request);
    }

    fn send_heartbeat(&mut self, env: &mut Env) {
        let interval_ms = self.plan.timeouts.session_ms.max(3) / 3;
        self.next_heartbeat_us = env.now_us + u64::try_from(interval_ms).unwrap_or(0) * 1_000;
        self.send_classic(env, ClassicCall::Heartbeat, 3, ask::heartbeat(&self.membership));
    }

    pub(super) fn leave_classic(&mut self, env: &mut Env) {
        self.send_classic(env, ClassicCall::Leave, 4, ask::leave(&self.membership));
    }

    fn send_classic(&mut self, env: &mut Env, ask: ClassicCall, version: i16, request: Request) {
        self.coordinator.call(env, membership::GroupCall::Classic(ask), version, request);
    }

    pub(super) fn on_classic_timeout(&mut self, ask: ClassicCall) {
        match ask {
            ClassicCall::Join | ClassicCall::Sync => self.stage = JoinStage::Unjoined,
            ClassicCall::Heartbeat => {}
            ClassicCall::Leave => self.reset_membership(),
        }
    }

    pub(super) fn on_classic_response(
        &mut self,
        env: &mut Env,
        ask: ClassicCall,
        index: usize,
        call: ClientCall<membership::GroupCall>,
        code: i16,
        response: &Response,
    ) {
        match (ask, code) {
            // COORDINATOR_LOAD_IN_PROGRESS, COORDINATOR_NOT_AVAILABLE, NOT_COORDINATOR.
            (_, COORDINATOR_LOAD_IN_PROGRESS | COORDINATOR_NOT_AVAILABLE | NOT_COORDINATOR) => {
                return self.coordinator.retry(env, index, call);
            }
            (ClassicCall::Leave, _) => return self.on_left(env),
            (ClassicCall::Join, NONE) => return self.on_joined(env, response),
            (ClassicCall::Join, MEMBER_ID_REQUIRED) => {
                return self.on_member_id_required(env, response);
            }
            (ClassicCall::Sync, NONE) => return self.on_synced(env, response, call.asked_us),
            (ClassicCall::Heartbeat, NONE) => return env.wake(self.client, self.next_heartbeat_us),
            // An application keeps its partitions until it polls again.
            (ClassicCall::Heartbeat, REBALANCE_IN_PROGRESS)
                if self.service.as_ref().is_some_and(|service| service.rebalances_in_poll()) =>
            {
                self.set_must_rejoin(true);
                return env.wake(self.client, self.next_heartbeat_us);
            }
            (_, UNKNOWN_MEMBER_ID) => self.reset_membership(),
            (
                ClassicCall::Heartbeat | ClassicCall::Sync,
                ILLEGAL_GENERATION | REBALANCE_IN_PROGRESS,
            ) => {
                self.lose_assignment();
            }
            (_, FENCED_INSTANCE_ID) => return self.crash(env),
            (_, GROUP_MAX_SIZE_REACHED) => {
                self.reset_membership();
                self.sleep(env, 700);
            }
            // Other causes: a rebalance started by this member's second JoinGroup, a protocol that
            // the other members do not support, a group of the other type, or a failed log write.
            _ => {
                self.lose_assignment();
                self.sleep(env, 100);
            }
        }
        self.stage = JoinStage::Unjoined;
    }

    /// Handles MEMBER_ID_REQUIRED. The member rejoins with the assigned ID, unless it crashes
    /// first.
    fn on_member_id_required(&mut self, env: &mut Env, response: &Response) {
        let Response::JoinGroup(data) = response else { return };
        data.member_id.as_str().clone_into(&mut self.membership.member);
        if !self.is_steady() && env.choices.of(self.client).below(Label::Operation, 12) == 11 {
            self.crash(env);
        }
    }

    fn on_joined(&mut self, env: &mut Env, response: &Response) {
        let Response::JoinGroup(data) = response else { return };
        self.set_member_id(data.member_id.as_str());
        self.membership.generation = data.generation_id;
        self.stage = JoinStage::Joined;
        if !self.is_steady() && env.choices.of(self.client).below(Label::Operation, 24) == 23 {
            // Crash before SyncGroup, so that the other members wait until a timeout expires.
            return self.crash(env);
        }
        let is_leader = data.leader.as_str() == data.member_id.as_str() && !data.skip_assignment;
        let members = data.members.iter().map(|one| one.member_id.as_str().to_owned());
        let plan = if is_leader {
            let shift = self.assignment_shift(env, data.members.len().saturating_sub(1));
            let all: Vec<_> = (0..self.plan.inputs).collect();
            let inputs = self.service.as_ref().map_or(&all[..], |service| service.reads());
            assign_round_robin(members.collect(), inputs, shift)
        } else {
            Vec::new()
        };
        let request = ask::sync(&self.membership, &plan);
        let version = if self.plan.join_version >= 7 { 5 } else { 3 };
        self.send_classic(env, ClassicCall::Sync, version, request);
    }

    fn on_synced(&mut self, env: &mut Env, response: &Response, asked_us: u64) {
        let Response::SyncGroup(data) = response else { return };
        self.stage = JoinStage::Member;
        self.set_must_rejoin(false);
        self.lose_assignment();
        let parts = decode_assignment(data.assignment.clone());
        parts.iter().for_each(|&part| self.assign_partition(part));
        let event = Event::Assigned {
            group: self.plan.group,
            generation: self.membership.generation,
            owner: self.owner,
            parts: parts.clone(),
            asked_us,
        };
        self.record_membership(env, event);
        // No expiry time can be derived. SyncGroup in a stable group does not reset the session
        // timeout, and a loading coordinator returns success for every heartbeat.
        self.record_ownership(env, parts, asked_us, asked_us);
        self.next_heartbeat_us = env.now_us + 100_000;
        env.wake(self.client, self.next_heartbeat_us);
    }
}
