//! A producer's handling of responses and expired calls.

use verdict_core::wire::Response;

use super::ops::ClientOp;
use super::{Producer, ProducerCall, ProducerKind};
use crate::env::Env;
use crate::history::OpOutcome;
use crate::requests::coordinator_epoch;
use crate::workloads::client::connections::ClientCall;
use crate::workloads::client::transaction::TxnCall;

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
            ProducerCall::Txn(txn_call) => {
                self.on_txn_success(env, &txn_call, response);
                self.continue_kept(env, response);
            }
            ProducerCall::FindGroup(group) => {
                self.groups_found.insert(group);
            }
            ProducerCall::CoordinatorEpoch => {
                let pid = self.writer.identity.map_or(-1, |identity| identity.pid);
                self.coordinator_epoch =
                    Some(coordinator_epoch(response, pid).unwrap_or(NO_COORDINATOR_EPOCH));
            }
            ProducerCall::Plain { .. } | ProducerCall::Contradict { .. } | ProducerCall::Other => {}
        }
    }

    fn on_txn_success(&mut self, env: &mut Env, call: &TxnCall, response: &Response) {
        if self.writer.on_success(env, call, response) {
            self.side_sequences.clear();
            self.accepted_parts.clear();
        }
        match *call {
            TxnCall::Init => {
                self.writer.trace_identity(env);
                self.bump = false;
            }
            TxnCall::Produce { part, .. } => {
                self.accepted_parts.insert(part);
                env.pipelined_batches.on_accepted(self.client, part);
                self.written_parts.insert(part);
            }
            TxnCall::End { txn, commit } => {
                self.last_txn = Some((txn, commit));
                self.open = None;
                self.last_ends = [Some((commit, self.writer.current())), self.last_ends[0]];
            }
            _ => {}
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
            (Some(_), ProducerCall::Txn(TxnCall::End { commit: false, .. })) => {
                self.open = None;
                self.restart(env);
            }
            (Some(open), kind) => {
                open.failed = true;
                self.bump |= self.kind == ProducerKind::Classic;
                if matches!(kind, ProducerCall::Txn(TxnCall::End { .. })) {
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
            (ProducerCall::Txn(TxnCall::Produce { .. } | TxnCall::Offsets { .. }), Some(open)) => {
                open.failed = true;
                self.bump |= self.kind == ProducerKind::Classic;
                self.record_outcome(env, &call, outcome);
            }
            (ProducerCall::Plain { .. }, _) => self.record_outcome(env, &call, OpOutcome::Failed),
            (
                ProducerCall::Txn(TxnCall::Find)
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
