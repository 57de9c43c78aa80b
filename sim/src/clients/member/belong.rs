//! Group membership logic that the classic and consumer protocols share.

use verdict_core::wire::Response;

use super::{Member, Stage, classic, consumer};
use crate::choices::{Choices, Label};
use crate::clients::session::Call;
use crate::history::{Event, GroupProtocol, Part};
use crate::world::Env;

/// The purpose of a request to the group coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ask {
    Classic(classic::Ask),
    Consumer(consumer::Ask),
}

pub(super) const UNKNOWN_MEMBER_ID: i16 = 25;
pub(super) const GROUP_MAX_SIZE_REACHED: i16 = 81;
pub(super) const FENCED_INSTANCE_ID: i16 = 82;

/// The size of each client's range of history numbers for dynamic members. The ranges are disjoint
/// and lie above all instance IDs.
const OWNERS_OF_A_CLIENT: u32 = 10_000;

impl Member {
    /// Sends the next request to the coordinator, if one is due.
    pub(super) fn belong(&mut self, env: &mut Env) {
        if !self.coordinator.is_idle() || self.done || env.now_us < self.asleep_until_us {
            return;
        }
        match self.protocol {
            GroupProtocol::Classic => self.belong_classic(env),
            GroupProtocol::Consumer => self.belong_consumer(env),
        }
    }

    pub(super) fn leave(&mut self, env: &mut Env) {
        self.lose_assignment();
        self.let_go(env);
        match self.protocol {
            GroupProtocol::Classic => self.leave_classic(env),
            GroupProtocol::Consumer => self.leave_consumer(env),
        }
    }

    /// Handles a request to the coordinator that got no response.
    pub(super) fn unanswered(&mut self, env: &mut Env, call: &Call<Ask>) {
        env.say(self.client, || format!("gives up on {:?}", call.kind));
        match call.kind {
            Ask::Classic(ask) => self.unanswered_classic(ask),
            Ask::Consumer(ask) => self.unanswered_consumer(ask),
        }
    }

    /// Handles a response from the coordinator.
    pub(super) fn told(
        &mut self,
        env: &mut Env,
        (place, call): (usize, Call<Ask>),
        code: i16,
        response: &Response,
    ) {
        if (14..=16).contains(&code) {
            self.coordinator.doubt(env, &call);
        }
        match call.kind {
            Ask::Classic(ask) => self.told_classic(env, ask, (place, call), code, response),
            Ask::Consumer(ask) => self.told_consumer(env, ask, call.asked_us, code, response),
        }
    }

    /// Abandons the requests to the coordinator and clears the member ID, as when the process
    /// exits. A static member keeps its instance ID.
    pub(super) fn drop_membership(&mut self, env: &mut Env) {
        self.coordinator.abandon(env);
        self.begin_as_new();
    }

    pub(super) fn begin_as_new(&mut self) {
        self.stage = Stage::Out;
        self.membership.member.clear();
        self.beats.forget();
        self.lose_assignment();
    }

    /// Completes a leave. The member restarts after a random delay, possibly with the other
    /// protocol.
    pub(super) fn has_left(&mut self, env: &mut Env) {
        self.begin_as_new();
        self.maybe_switch(env);
        let away_ms = env.choices.of(self.client).between(Label::Away, 20, 2_000);
        self.sleep(env, away_ms);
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
    pub(super) fn begin_part(&mut self, part: Part) {
        self.assignment += 1;
        self.parts.insert(part, self.assignment);
    }

    /// Returns whether the partition is currently assigned under the given assignment number.
    pub(super) fn has(&self, part: Part, assignment: u64) -> bool {
        self.parts.get(&part) == Some(&assignment)
    }

    /// Returns whether all input partitions are assigned to this member.
    pub(super) fn has_all(&self) -> bool {
        (0..self.plan.inputs).all(|part: Part| self.parts.contains_key(&part))
    }

    /// Stores the member ID that the coordinator returned.
    pub(super) fn named(&mut self, member: &str) {
        if self.owner_of != member {
            member.clone_into(&mut self.owner_of);
            let first = (u32::from(self.client) + 1) * OWNERS_OF_A_CLIENT;
            self.owner = self.plan.instance.unwrap_or_else(|| self.owner.max(first) + 1);
        }
        member.clone_into(&mut self.membership.member);
    }

    /// Records in the history that the member is about to release all partitions except those in
    /// `parts`.
    pub(super) fn let_go(&self, env: &mut Env) {
        let owner = if self.owner == 0 { self.plan.instance.unwrap_or(0) } else { self.owner };
        let event = Event::LetGo {
            group: self.plan.group,
            owner,
            kept: self.parts.keys().copied().collect(),
            protocol: self.protocol,
        };
        env.note(self.client, event);
    }

    /// Records in the history that the coordinator assigned these partitions, and that the
    /// membership is valid until at least `until_us`.
    pub(super) fn holds(&self, env: &mut Env, parts: Vec<Part>, asked_us: u64, until_us: u64) {
        let event = Event::Held {
            group: self.plan.group,
            owner: self.owner,
            epoch: self.membership.generation,
            parts,
            asked_us,
            until_us,
        };
        env.note(self.client, event);
    }
}
