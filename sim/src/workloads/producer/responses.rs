//! A producer's handling of responses and expired calls.

use verdict_core::wire::Response;

use super::ops::ClientOp;
use super::{Producer, ProducerCall, ProducerKind};
use crate::env::Env;
use crate::history::{Event, OpOutcome};
use crate::requests::{base_offset, coordinator_epoch};
use crate::workloads::client::connections::ClientCall;
use crate::workloads::client::transaction::note_outcome;

/// The coordinator epoch of a producer for which no marker has been written.
pub(super) const NO_COORDINATOR_EPOCH: i32 = 0;

impl Producer {
    /// Handles a successful call.
    pub(super) fn on_success(
        &mut self,
        env: &mut Env,
        call: ClientCall<ProducerCall>,
        response: &Response,
    ) {
        match call.kind {
            ProducerCall::Find => self.coordinator_found = true,
            ProducerCall::FindGroup(group) => {
                self.groups_found.insert(group);
            }
            ProducerCall::Init => self.initialized(env, response),
            ProducerCall::Add(parts) => {
                if let Some(open) = &mut self.open {
                    open.parts.extend(parts);
                }
            }
            ProducerCall::AddOffsets(group) => {
                if let Some(open) = &mut self.open {
                    open.groups.insert(group);
                }
            }
            ProducerCall::Produce { part, apps } => {
                self.accepted_parts.insert(part);
                env.pipelined_batches.on_accepted(self.client, part);
                self.written_parts.insert(part);
                note_outcome(env, self.client, apps, OpOutcome::Ok, base_offset(response));
            }
            ProducerCall::Offsets { .. } => self.record_outcome(env, &call, OpOutcome::Ok),
            ProducerCall::End { txn, commit } => {
                self.last_txn = Some((txn, commit));
                self.record_outcome(env, &call, OpOutcome::Ok);
                self.transaction_ended(response);
                if let (ProducerCall::End { commit, .. }, Some(identity)) =
                    (&call.kind, self.writer.identity)
                {
                    self.last_ends = [Some((*commit, identity)), self.last_ends[0]];
                }
            }
            ProducerCall::CoordinatorEpoch => {
                let pid = self.writer.identity.map_or(-1, |identity| identity.pid);
                self.coordinator_epoch =
                    Some(coordinator_epoch(response, pid).unwrap_or(NO_COORDINATOR_EPOCH));
            }
            ProducerCall::Plain { .. } | ProducerCall::Contradict { .. } | ProducerCall::Other => {}
        }
    }

    fn initialized(&mut self, env: &mut Env, response: &Response) {
        let Response::InitProducerId(data) = response else { return };
        let pid = data.producer_id;
        let epoch = data.producer_epoch;
        env.trace_line(self.client, || format!("is initialized as producer {pid} epoch {epoch}"));
        self.writer.begin_epoch(pid, epoch);
        self.side_sequences.clear();
        self.accepted_parts.clear();
        self.bump = false;
        if let Some((_, id)) = &self.id {
            let id = *id;
            env.note(self.client, Event::Initialized { id, pid, epoch });
        }
    }

    fn transaction_ended(&mut self, response: &Response) {
        self.open = None;
        if self.kind == ProducerKind::V2 && self.writer.on_ended(response) {
            self.side_sequences.clear();
            self.accepted_parts.clear();
        }
    }

    /// Handles an abortable error, after which the transaction cannot commit. If no transaction is
    /// open, the producer restarts.
    pub(super) fn on_abortable_error(&mut self, env: &mut Env, call: ClientCall<ProducerCall>) {
        let open = self.open.take();
        self.record_outcome(env, &call, call.failure());
        self.open = open;
        match (&mut self.open, &call.kind) {
            (None, _) => self.restart(env),
            (Some(_), ProducerCall::End { commit: false, .. }) => {
                self.open = None;
                self.restart(env);
            }
            (Some(open), kind) => {
                open.failed = true;
                self.bump |= self.kind == ProducerKind::Classic;
                if matches!(kind, ProducerCall::End { .. }) {
                    self.ops.push_front(ClientOp::Abort);
                }
            }
        }
    }

    /// Handles a call whose deadline has passed.
    pub(super) fn on_deadline(&mut self, env: &mut Env, call: ClientCall<ProducerCall>) {
        env.trace_line(self.client, || format!("gives up on {:?}", call.kind));
        let outcome = call.failure();
        match (&call.kind, &mut self.open) {
            (ProducerCall::Produce { .. } | ProducerCall::Offsets { .. }, Some(open)) => {
                open.failed = true;
                self.bump |= self.kind == ProducerKind::Classic;
                self.record_outcome(env, &call, outcome);
            }
            (ProducerCall::Plain { .. }, _) => self.record_outcome(env, &call, OpOutcome::Failed),
            (
                ProducerCall::Find
                | ProducerCall::FindGroup(_)
                | ProducerCall::Other
                | ProducerCall::Contradict { .. }
                | ProducerCall::CoordinatorEpoch,
                _,
            ) => {
                self.record_outcome(env, &call, outcome);
                self.coordinator_epoch.get_or_insert(0);
            }
            _ => {
                self.record_outcome(env, &call, outcome);
                self.restart(env);
            }
        }
    }
}
