//! A group member that runs a consume-transform-produce loop. It reads its partitions with
//! `read_committed`, produces one record for each input record, and commits its offsets in the same
//! transaction.
//!
//! Like the Java client it has two connections: one to the group coordinator ([`membership`]), using
//! the [`classic`] or the [`consumer`] protocol, and one for everything else ([`transform`]). Offsets
//! are committed with the generation (or member epoch) in which the records were fetched, so a
//! member that missed a rebalance is rejected (KIP-447).
//!
//! A member may crash and restart (possibly with the other protocol), leave, stall past its session
//! timeout, join without syncing, or revoke partitions late. A static member restarts with the same
//! instance ID.
//!
//! A member can instead run a [`service`], which does only what its scenario says.

mod classic;
mod classic_requests;
mod consumer;
mod consumer_requests;
mod membership;
mod script;
pub(crate) mod service;
mod transform;
pub(super) mod view;

use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::io::ConnId;
use verdict_core::types::TopicId;
use verdict_core::wire::Response;

use self::classic_requests::MemberIdentity;
pub(crate) use self::classic_requests::MemberTimeouts;
use self::consumer::ConsumerProtocolState;
use self::membership::GroupCall;
pub(crate) use self::script::MemberScript;
use self::service::Service;
use self::transform::{TransformCall, TransformTxn};
use super::client::connections::ClientSession;
use super::client::error_codes::is_outcome_unknown;
use super::{ProducerKind, code_of};
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, GroupProtocol, PartitionNumber};
use crate::workloads::client::transaction::ProducerSession;
use crate::workloads::spec::Keys;
use crate::workloads::{Role, Workload};

/// The configuration of a simulated group member.
#[derive(Clone, Debug)]
pub(crate) struct MemberPlan {
    /// The group's number.
    pub group: u16,
    /// The number of input partitions, starting at partition 0.
    pub inputs: PartitionNumber,
    /// The first output partition and the number of output partitions.
    pub outputs: (PartitionNumber, PartitionNumber),
    /// The kind of producer: classic or version 2.
    pub kind: ProducerKind,
    /// The transactional ID and its number in the history.
    pub id: (String, u32),
    /// The transaction timeout, in milliseconds.
    pub timeout_ms: i32,
    /// The number in the instance ID, for a static member.
    pub instance: Option<u32>,
    /// The group protocol that the member starts with.
    pub protocol: GroupProtocol,
    /// Whether the member may switch to the other protocol when it restarts.
    pub switches: bool,
    /// The version of ConsumerGroupHeartbeat to use.
    pub heartbeat_version: i16,
    /// The session and rebalance timeouts. The session timeout applies only to the classic
    /// protocol.
    pub timeouts: MemberTimeouts,
    /// The broker's `group.consumer.session.timeout.ms`.
    pub consumer_session_ms: i32,
    /// The version of JoinGroup to use.
    pub join_version: i16,
    /// The timeout for requests to the coordinator, in microseconds. If it is shorter than a
    /// rebalance, the member resends JoinGroup while the first one is still pending.
    pub request_us: u64,
    /// Whether this is the member that processes all remaining input after fault injection ends.
    pub survives: bool,
    /// The times at which the member joins and leaves. Without a script they are random.
    pub script: Option<MemberScript>,
}

/// A member's progress in joining the group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum JoinStage {
    /// Not in the group.
    Unjoined,
    /// JoinGroup has completed, but SyncGroup has not.
    Joined,
    Member,
}

/// A simulated group member.
#[derive(Clone, Debug)]
pub(crate) struct Member {
    client: ClientId,
    pub(crate) plan: MemberPlan,
    coordinator: ClientSession<GroupCall>,
    stage: JoinStage,
    membership: MemberIdentity,
    variant: i32,
    protocol: GroupProtocol,
    /// The state for the consumer protocol.
    consumer_state: ConsumerProtocolState,
    /// The ID of the input topic.
    topic: Option<TopicId>,
    /// The number that identifies the member in the history, and the member ID that it stands for.
    owner: u32,
    owner_member_id: String,
    next_heartbeat_us: u64,
    work: ClientSession<TransformCall>,
    /// Incremented for each assigned partition. Used to ignore responses to requests from an
    /// earlier assignment.
    assignment: u64,
    /// The assigned partitions, each with the value of `assignment` when it was assigned.
    parts: ChunkMap<PartitionNumber, u64>,
    positions: ChunkMap<PartitionNumber, i64>,
    drained: ChunkSet<PartitionNumber>,
    round: usize,

    writer: ProducerSession,
    transform_txn: Option<TransformTxn>,
    next_fetch_us: u64,
    asleep_until_us: u64,
    /// The time before which a service begins no batch.
    reads_from_us: u64,
    restarts: u32,
    healed: bool,
    checking_liveness: bool,
    done: bool,
    last_code: i16,
    /// Whether OffsetFetch waits for pending offsets (KIP-447).
    pub(crate) requires_stable: bool,
    /// Whether TxnOffsetCommit names the member and its generation (KIP-447).
    pub(crate) sends_group_metadata: bool,
    /// The application that replaces the [`transform`] loop.
    service: Option<Box<Service>>,
}

/// A request timeout that is longer than any rebalance.
const LONG_REQUEST_TIMEOUT_US: u64 = 10_000_000;

/// The maximum number of restarts during fault injection.
const MAX_RESTARTS: u32 = 8;

impl Member {
    /// Creates a member from a plan.
    #[must_use]
    pub(crate) fn new(client: ClientId, plan: MemberPlan) -> Self {
        let membership = MemberIdentity {
            group: format!("g{}", plan.group),
            member: String::new(),
            instance: plan.instance.map(|number| format!("inst-{number}")),
            generation: -1,
        };
        Self {
            client,
            coordinator: ClientSession::new(client, 1).with_request_timeout(plan.request_us),
            protocol: plan.protocol,
            consumer_state: ConsumerProtocolState::default(),
            topic: None,
            writer: ProducerSession::new(client, plan.kind, Some(plan.id.clone())),
            plan,
            stage: JoinStage::Unjoined,
            membership,
            variant: 0,
            owner: 0,
            owner_member_id: String::new(),
            next_heartbeat_us: 0,
            work: ClientSession::new(client, 1),
            assignment: 0,
            parts: ChunkMap::new(),
            positions: ChunkMap::new(),
            drained: ChunkSet::new(),
            round: 0,

            transform_txn: None,
            next_fetch_us: 0,
            asleep_until_us: 0,
            reads_from_us: 0,
            restarts: 0,
            healed: false,
            checking_liveness: false,
            done: false,
            last_code: 0,
            requires_stable: true,
            sends_group_metadata: true,
            service: None,
        }
    }

    /// Returns whether this member keeps running after fault injection ends.
    #[must_use]
    pub(crate) const fn survives(&self) -> bool {
        self.plan.survives
    }

    /// Returns whether the member does nothing at random.
    const fn is_steady(&self) -> bool {
        self.healed || self.service.is_some()
    }

    /// Starts the liveness check, in which the member must process all remaining input.
    pub(crate) fn start_liveness_check(&mut self, env: &mut Env) {
        self.checking_liveness = true;
        self.drained.clear();
        env.wake(self.client, env.now_us);
    }

    /// Makes the member rejoin after its liveness check and stay in the group, which it returns.
    pub(crate) fn resume(&mut self, env: &mut Env) -> u16 {
        (self.checking_liveness, self.done) = (false, false);
        env.wake(self.client, env.now_us);
        self.plan.group
    }

    /// Returns whether the member owns all input partitions, as far as it knows.
    pub(crate) fn is_stable(&self) -> bool {
        self.stage == JoinStage::Member && self.parts.len() == usize::from(self.plan.inputs)
    }

    /// Crashes the member, which loses all its state and restarts after a random delay.
    pub(super) fn crash(&mut self, env: &mut Env) {
        env.note_client_crash(self.client);
        if self.is_service() {
            return self.end_service(env, "crashed");
        }
        self.drop_membership(env);
        self.maybe_switch(env);
        self.reset_producer(env);
        let downtime_ms = env.choices.of(self.client).between(Label::Away, 20, 4_000);
        self.sleep(env, downtime_ms);
        self.restarts += 1;
        self.done |= self.restarts >= MAX_RESTARTS && !self.plan.survives;
    }

    fn sleep(&mut self, env: &mut Env, ms: u64) {
        self.asleep_until_us = env.now_us + ms * 1_000;
        env.wake(self.client, self.asleep_until_us);
    }

    /// Crashes the member if a client fault fires now, and returns whether it did.
    fn maybe_crash(&mut self, env: &mut Env) -> bool {
        if self.healed {
            return false;
        }
        if env.client_faults(self.client) {
            self.crash(env);
            return true;
        }
        false
    }
}

impl Workload for Member {
    fn role(&self) -> Role {
        let role = if self.is_service() {
            Role::new("service", "an instance of a service")
        } else {
            Role::new(
                "member",
                "a group member that consumes, transforms and produces in transactions",
            )
        };
        Role { stem: Some("member"), ..role }
    }

    fn describe(&self) -> Option<Keys> {
        let plan = &self.plan;
        let rebalance_ms = plan.timeouts.rebalance_ms;
        let settings = Keys::default()
            .with("random", true)
            .flag("switches_protocol", plan.switches)
            .with("session_ms", plan.timeouts.session_ms)
            .with("rebalance_ms", rebalance_ms)
            .number("request_ms", plan.request_us / 1_000, default_request_ms(rebalance_ms) as i64)
            .with("timeout_ms", plan.timeout_ms)
            .number("join_version", plan.join_version, 9)
            .number("heartbeat_version", plan.heartbeat_version, 1);
        let keys = Keys::of_kind("member")
            .with_if(plan.protocol == GroupProtocol::Consumer, "protocol", "consumer")
            .with_if(plan.kind != ProducerKind::V2, "producer", plan.kind.name())
            .number("instance", plan.instance.map_or(-1, i64::from), -1)
            .table("settings", settings);
        Some(keys)
    }

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        let is_shared = self
            .service_config()
            .is_some_and(|it| it.assignment == service::config::AssignmentMode::Share);
        if is_shared { super::share::PROPERTIES.into() } else { Vec::new() }
    }

    /// A service chooses its IDs while it runs.
    fn transactional_id(&self) -> Option<(String, u32)> {
        self.service.is_none().then(|| self.plan.id.clone())
    }

    fn wake(&mut self, env: &mut Env) {
        if let Some(call) = self.coordinator.wake(env) {
            self.on_coordinator_timeout(env, &call);
        }
        if let Some(call) = self.work.wake(env) {
            self.on_deadline(env, &call);
        }
        self.wake_service(env);
        if self.done || env.now_us < self.asleep_until_us || self.follow_script(env) {
            return;
        }
        self.poll_membership(env);
        self.poll_transform(env);
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let code = code_of(&response);
        if let Some((index, call)) = self.coordinator.take(conn, corr) {
            self.last_code = code;
            self.on_coordinator_response(env, index, call, code, &response);
        } else if let Some((index, mut call)) = self.work.take(conn, corr) {
            self.last_code = code;
            call.maybe_applied |= is_outcome_unknown(env, code);
            self.on_transform_response(env, index, call, code, &response);
        } else {
            self.on_service_response(env, conn, corr, &response);
        }
        if !self.done && env.now_us >= self.asleep_until_us {
            self.poll_membership(env);
            self.poll_transform(env);
        }
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.coordinator.on_disconnect(env, conn);
        self.work.on_disconnect(env, conn);
        if let Some(service) = &mut self.service {
            service.on_disconnect(env, conn);
        }
    }

    /// Called when fault injection ends. One member continues, and the others leave the group or
    /// just stop.
    fn heal(&mut self, env: &mut Env) {
        self.asleep_until_us = self.asleep_until_us.min(env.now_us);
        self.healed = true;
        self.plan.script = None;
        if self.is_service() {
            self.done = true;
            return self.stop_service(env);
        }
        if self.plan.survives {
            self.restarts = 0;
            // An old JoinGroup version carries no member ID, so each retry adds another member to
            // the group (KIP-394).
            self.coordinator.set_request_timeout(LONG_REQUEST_TIMEOUT_US);
            self.consumer_state.stabilize();
            return env.wake(self.client, env.now_us);
        }
        let leaves = self.stage == JoinStage::Member && self.coordinator.is_idle();
        if leaves && env.choices.of(self.client).below(Label::Decision, 2) == 1 {
            self.leave(env);
        } else {
            self.drop_membership(env);
        }
        self.reset_producer(env);
        self.done = true;
    }

    fn is_done(&self) -> bool {
        self.done
    }

    fn waits_for(&self) -> String {
        let requests = [self.coordinator.waits_for(), self.work.waits_for()];
        let requests: String = requests.iter().flatten().flat_map(|text| [text, ", "]).collect();
        let stage = match self.stage {
            JoinStage::Unjoined => "has not joined",
            JoinStage::Joined => "has no assignment yet in",
            JoinStage::Member => "is a member of",
        };
        format!(
            "{requests}{stage} group g{} ({:?} protocol, generation {}), owns partitions {:?} of \
             {}, is at offsets {:?}, has read {:?} to the end, and {}",
            self.plan.group,
            self.protocol,
            self.membership.generation,
            self.parts,
            self.plan.inputs,
            self.positions,
            self.drained,
            super::client::error_codes::last_response(self.last_code)
        )
    }

    fn try_crash(&mut self, env: &mut Env) -> bool {
        self.crash(env);
        true
    }

    fn lose_power(&mut self, env: &mut Env) {
        self.crash(env);
    }

    fn prove(&mut self, env: &mut Env) -> bool {
        if self.survives() {
            self.start_liveness_check(env);
        }
        self.survives()
    }
}

/// Returns a request timeout that outlasts a rebalance.
pub(crate) fn default_request_ms(rebalance_ms: i32) -> u64 {
    u64::from(rebalance_ms.unsigned_abs()) + 2_000
}
