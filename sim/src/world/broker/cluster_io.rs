//! Routes a clustered broker's cluster inputs and outputs.

use bytes::Bytes;
use verdict_core::batch;
use verdict_core::cluster::{
    BucketAction, BucketOp, BucketTicket, ClusterInput, ClusterOutput, MetadataObserver,
    ObjectVersion, PeerError, RequestCause,
};
use verdict_core::io::Input;
use verdict_core::time::Timestamp;

use super::Broker;
use crate::env::Env;
use crate::env::cluster::BrokerIncarnation;
use crate::env::event_queue::ScheduledEvent;
use crate::faults::Fault;
use crate::faults::choices::{Choices, Label};
use crate::trace::TraceEventKind;
use crate::trace::timeline::display::api_name;

/// Returns the time of the bucket queues, which do not depend on accurate clocks.
const fn queue_time(env: &Env) -> Timestamp {
    Timestamp(env.now_us)
}

impl Broker {
    /// Delivers a cluster input to the node. The result of a bucket request goes to the queue.
    pub(in crate::world) fn cluster_input(&mut self, env: &mut Env, input: ClusterInput) {
        if self.node.is_some() {
            env.trace.event(env.now_us, TraceEventKind::Input, [2, self.index as u64, 0, 0]);
            if let (ClusterInput::Lead(lead), Some(cluster)) = (&input, &mut env.cluster) {
                cluster.note_lead_received(self.index, lead.partition, lead.epoch);
            }
            if let ClusterInput::Answer { result: Err(PeerError::Refused), .. } = input
                && let Some(cluster) = &mut env.cluster
            {
                cluster.note_refusal(self.index, env.now_us);
            }
            if let ClusterInput::Bucket { ticket: request, result } = input {
                self.bucket_queue.on_result(queue_time(env), request, result);
                return self.drive_bucket_queue(env);
            }
            self.handle(env, Input::Cluster(Box::new(input)));
        }
    }

    /// Sends the broker the current leader assignments and the logs of the partitions that it now
    /// leads.
    pub(in crate::world) fn send_leader_update(&mut self, env: &mut Env) {
        if !self.ready || env.cluster.is_none() || env.has_bucket() {
            return;
        }
        // An update can be delivered twice, because its sender may not know that it arrived.
        let resend = env.choices.below(Label::News, 30) == 29;
        let Some(cluster) = &mut env.cluster else { return };
        let incarnation = self.incarnation;
        for input in cluster.updates_for(self.index, env.now_us, resend) {
            let leads = matches!(input, ClusterInput::Lead(_));
            if leads && env.profile.fires(Fault::LeaderUpdateLate, &mut env.choices) {
                // The broker may learn that it has lost the leadership before this input arrives.
                let at = env.now_us + env.choices.between(Label::News, 10_000, 1_000_000);
                let broker = self.index;
                let input = Box::new(input);
                env.queue.push(at, ScheduledEvent::ClusterInput { broker, incarnation, input });
            } else if self.incarnation == incarnation {
                self.cluster_input(env, input);
            }
        }
    }

    /// Delivers a part of the response to a read.
    pub(in crate::world) fn bucket_data(
        &mut self,
        env: &mut Env,
        request: BucketTicket,
        version: ObjectVersion,
        bytes: Bytes,
    ) {
        self.bucket_queue.on_data(queue_time(env), request, version, bytes);
        self.drive_bucket_queue(env);
    }

    pub(in crate::world) fn bucket_timer(&mut self, env: &mut Env) {
        self.bucket_timer_us.take_if(|at_us| *at_us <= env.now_us);
        self.bucket_queue.handle_timeout(queue_time(env));
        self.drive_bucket_queue(env);
    }

    /// Performs the actions of the bucket queue and sets its timer.
    fn drive_bucket_queue(&mut self, env: &mut Env) {
        let me = self.process();
        let mut results = Vec::new();
        while let Some(action) = self.bucket_queue.poll(queue_time(env)) {
            match action {
                BucketAction::Send { request, op, cause } => {
                    if cause == RequestCause::First && self.crashes_before_put(env, &op) {
                        return;
                    }
                    self.trace_line(env, || {
                        let is_seal = matches!(&op, BucketOp::Create { data, .. }
                            if MetadataObserver::is_seal(&batch::join(data)));
                        let seal = if is_seal { ": a seal" } else { "" };
                        format!("> bucket {} {} ({cause:?}){seal}", op.name(), op.key())
                    });
                    env.with_bucket(|bucket, scheduler| {
                        bucket.send(scheduler, me, request, op, cause);
                    });
                }
                BucketAction::Cancel { request, .. } => {
                    env.with_bucket(|bucket, _| bucket.cancel(me, request));
                }
                BucketAction::Complete { ticket, result } => {
                    results.push(ClusterInput::Bucket { ticket, result });
                }
            }
        }
        // The node may issue operations, which calls this function again.
        for input in results {
            if self.node.is_some() {
                self.handle(env, Input::Cluster(Box::new(input)));
            }
        }
        if !env.bucket().is_some_and(|bucket| bucket.needs_timers) {
            return;
        }
        let Some(due) = self.bucket_queue.next_timeout() else { return };
        let at_us = due.0.max(env.now_us);
        if self.bucket_timer_us.is_none_or(|earlier_us| at_us < earlier_us) {
            self.bucket_timer_us = Some(at_us);
            let BrokerIncarnation { broker, incarnation } = me;
            env.queue.push(at_us, ScheduledEvent::BucketTimer { broker, incarnation });
        }
    }

    pub(super) fn cluster_output(&mut self, env: &mut Env, output: ClusterOutput) {
        let me = self.process();
        match output {
            ClusterOutput::Confirm { changes, .. } if self.crashes_before_commit(env, &changes) => {
            }
            ClusterOutput::Confirm { id, changes } => {
                env.with_cluster(|cluster, scheduler| cluster.confirm(scheduler, me, id, changes));
            }
            ClusterOutput::Request { id, to, version, request } => {
                let api = api_name(&request);
                self.trace_line(env, || format!("> {api} v{version} to b{}", to - 1));
                let node = self.node.as_ref().expect("only a running node has outputs");
                env.send_to_peer(me, id, to, version, Some(node.view()), request);
            }
            ClusterOutput::Resigned { partition, epoch } => {
                self.trace_line(env, || {
                    format!("resigns as leader of {partition:?} at epoch {epoch}")
                });
                env.resigned(self.index, partition, epoch);
            }
            ClusterOutput::Bucket { ticket, op } => {
                self.bucket_queue.push(queue_time(env), ticket, op);
                self.drive_bucket_queue(env);
            }
            ClusterOutput::WantProducerIds => {
                env.with_cluster(|cluster, scheduler| {
                    cluster.allocate_producer_ids(scheduler, self.index, self.incarnation);
                });
            }
        }
    }
}
