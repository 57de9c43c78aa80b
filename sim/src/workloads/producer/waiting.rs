//! The operations of a scenario that wait: for another operation, or for a commit until a deadline.

use super::ops::ClientOp;
use super::steps::OpProgress;
use super::{Producer, ProducerCall, ProducerKind};
use crate::env::Env;
use crate::workloads::client::transaction::TxnCall;
use verdict_page::StepKind;

impl Producer {
    /// Reports the named operations that have got their results. Returns whether that has fired a fault.
    pub(super) fn report_finished_ops(&self, env: &mut Env) -> bool {
        let finished = env.observations.finish_ops(self.client, |op| {
            op.remaining > self.ops.len() && self.session.calls().all(|call| call.op != Some(op))
        });
        if finished.is_empty() {
            return false;
        }
        for client in core::mem::take(&mut env.observations.waiting) {
            env.wake(client, env.now_us);
        }
        finished.into_iter().filter(|op| env.scripted_faults.op(*op)).count() > 0
    }

    pub(super) fn wait_for(&self, env: &mut Env, name: &str) -> OpProgress {
        if !env.observations.is_pending(name) {
            return OpProgress::Next;
        }
        env.observations.waiting.insert(self.client);
        OpProgress::Wait
    }

    /// Limits the time of the commit that has this many operations before the end, including itself.
    pub(crate) fn limit_commit(&mut self, remaining: usize, us: u64) {
        self.script.commit_limits_us.insert(remaining, us);
    }

    /// Starts or ends the time limit of a commit, when the producer looks at its next operation.
    pub(super) fn set_commit_deadline(&mut self, env: &mut Env) {
        let remaining = self.ops.len();
        self.script.commit_deadline.take_if(|(at, _)| *at != remaining);
        if let Some(us) = self.script.commit_limits_us.remove(&remaining) {
            self.script.commit_deadline = Some((remaining, env.now_us + us));
            env.wake(self.client, env.now_us + us);
        }
    }

    /// Gives up a commit at its deadline. Unless an abort follows, the application then replaces its producer.
    pub(super) fn check_commit_deadline(&mut self, env: &mut Env) {
        let expired = self.script.commit_deadline.take_if(|(_, at_us)| *at_us <= env.now_us);
        let Some((remaining, _)) = expired else { return };
        if self.ops.len() == remaining {
            self.ops.pop_front();
        }
        env.mark(self.client, StepKind::Note, || "gives up on its commit".to_owned());
        let open = self.open.take();
        self.session.keep_in_flight(env);
        for call in self.session.abandon(env) {
            self.record_outcome(env, &call, call.failure());
            self.bump |= self.kind == ProducerKind::Classic
                && !matches!(call.kind, ProducerCall::Txn(TxnCall::End { .. }));
        }
        let mut later = self.ops.iter().filter(|op| !op.only_waits());
        if later.next() == Some(&ClientOp::Abort) {
            self.open = open;
        } else {
            self.restart(env);
        }
    }
}
