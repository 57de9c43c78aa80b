//! A client whose ACLs change during the run. It reads and writes the main topic whenever it is
//! authorized.
//!
//! Requests are not retried, so a rejection is final.

use verdict_core::io::ConnId;
use verdict_core::wire::Response;

use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, Event, OpOutcome, PartitionNumber};
use crate::requests::{ProducerIdAndEpoch, TOPIC, init_producer_id};
use crate::workloads::client::connections::ClientSession;
use crate::workloads::client::error_codes::{
    NONE, OFFSET_OUT_OF_RANGE, TOPIC_AUTHORIZATION_FAILED,
};
use crate::workloads::client::fetching::{fetch, read_fetch};
use crate::workloads::client::transaction::{NewBatch, ProducerSession};
use crate::workloads::spec::{Keys, Setup, Spec};
use crate::workloads::{Client, Role, Workload, code_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RestrictedCall {
    Read {
        part: PartitionNumber,
        from: i64,
    },
    Write {
        app: u64,
    },
    /// InitProducerId, which is allowed with write permission on any topic.
    Init,
}

/// A client that is subject to ACLs.
#[derive(Clone, Debug)]
pub(crate) struct RestrictedClient {
    client: ClientId,
    session: ClientSession<RestrictedCall>,
    /// The next fetch offset of each partition.
    positions: Vec<i64>,
    next_us: u64,
    done: bool,
}

impl RestrictedClient {
    pub(crate) fn parse(setup: Setup, _: &mut dyn Spec) -> Client {
        Client::new(Self::new(setup.id, setup.shared_parts))
    }

    /// Creates a client for a topic with `parts` partitions.
    #[must_use]
    pub(crate) fn new(client: ClientId, parts: PartitionNumber) -> Self {
        let (session, positions) = (ClientSession::new(client, 1), vec![0; usize::from(parts)]);
        Self { client, session, positions, next_us: 0, done: false }
    }

    fn record_outcome(&self, env: &mut Env, kind: RestrictedCall, outcome: OpOutcome) {
        if let RestrictedCall::Write { app } = kind {
            env.note(self.client, Event::SendEnded { app, outcome, offset: None });
        }
    }
}

impl Workload for RestrictedClient {
    fn role(&self) -> Role {
        Role {
            needs_standalone: true,
            needs_durability: true,
            exclusive: Some(0),
            ..Role::new("restricted", "a client whose ACLs change during the run")
        }
    }

    fn describe(&self) -> Option<Keys> {
        Some(Keys::of_kind("restricted"))
    }

    fn wake(&mut self, env: &mut Env) {
        if let Some(call) = self.session.wake(env) {
            self.record_outcome(env, call.kind, OpOutcome::Maybe);
        }
        if self.done || !self.session.is_idle() || env.now_us < self.next_us {
            return;
        }
        let parts = self.positions.len() as u32;
        let part = env.choices.of(self.client).below(Label::Target, parts) as PartitionNumber;
        let operation = env.choices.of(self.client).below(Label::Operation, 9);
        if operation == 8 {
            let request = init_producer_id(None, 0, ProducerIdAndEpoch::NONE);
            return self.session.call_within(env, RestrictedCall::Init, 4, request, 0);
        }
        if operation.is_multiple_of(2) {
            let from = self.positions[usize::from(part)];
            let wait_ms = [300, 0][env.choices.of(self.client).below(Label::Count, 2) as usize];
            let request = fetch(part, from, false, wait_ms, 4_000);
            return self.session.call_within(
                env,
                RestrictedCall::Read { part, from },
                12,
                request,
                0,
            );
        }
        let app = env.next_app();
        let batch = NewBatch { version: Some(9), ..NewBatch::new(None, part, vec![app]) };
        let request = ProducerSession::plain(self.client).produce(env, batch, |_, _| {}).request;
        self.session.call_within(env, RestrictedCall::Write { app }, 9, request, 0);
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((_, call)) = self.session.take(conn, corr) else { return };
        let code = code_of(&response);
        let asked_us = call.asked_us;
        let write = matches!(call.kind, RestrictedCall::Write { .. });
        let is_checked = call.kind != RestrictedCall::Init;
        if is_checked && matches!(code, NONE | OFFSET_OUT_OF_RANGE | TOPIC_AUTHORIZATION_FAILED) {
            let refused = code == TOPIC_AUTHORIZATION_FAILED;
            env.note(self.client, Event::Tried { write, refused, asked_us });
        }
        match (call.kind, code) {
            (RestrictedCall::Read { part, from }, NONE) => {
                if let Ok(Some(fetched)) = read_fetch(&response, from, false, asked_us) {
                    if let Some(last) = fetched.batches.last() {
                        self.positions[usize::from(part)] = last.last + 1;
                    }
                    env.note(self.client, Event::Fetched(Box::new(fetched)));
                }
            }
            // The records were deleted in the meantime.
            (RestrictedCall::Read { part, .. }, OFFSET_OUT_OF_RANGE) => {
                self.positions[usize::from(part)] += 1;
            }
            (kind, NONE) => self.record_outcome(env, kind, OpOutcome::Ok),
            (kind, TOPIC_AUTHORIZATION_FAILED) => self.record_outcome(env, kind, OpOutcome::Failed),
            (kind, _) => self.record_outcome(env, kind, OpOutcome::Maybe),
        }
        let think = env.choices.of(self.client).between(Label::Think, 1, 120);
        self.next_us = env.now_us + think * 1_000;
        env.wake(self.client, self.next_us);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    fn heal(&mut self, env: &mut Env) {
        self.done = true;
        for call in self.session.abandon(env) {
            self.record_outcome(env, call.kind, OpOutcome::Maybe);
        }
    }

    fn is_done(&self) -> bool {
        self.done
    }

    fn properties(&self) -> Vec<(&'static str, &'static str)> {
        super::AUTHORIZER.into()
    }
}

/// The topic that the ACLs apply to.
pub(super) const ACL_TOPIC: &str = TOPIC;
