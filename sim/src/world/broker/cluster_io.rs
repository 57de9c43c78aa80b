//! Routes a clustered broker's cluster inputs and outputs.

use verdict_core::cluster::{ClusterInput, ClusterOutput};
use verdict_core::config::BrokerConfig;
use verdict_core::io::Input;

use super::Broker;
use crate::choices::{Choices, Fault, Label};
use crate::env::Env;
use crate::env::cluster::BrokerIncarnation;
use crate::env::event_queue::ScheduledEvent;
use crate::history::Event;
use crate::timeline::display::api_name;
use crate::trace::TraceEventKind;
use crate::world::shadow_recovery;

impl Broker {
    /// Delivers a cluster input to the node.
    pub(in crate::world) fn cluster_input(&mut self, env: &mut Env, input: ClusterInput) {
        if self.node.is_some() {
            env.trace.event(env.now_us, TraceEventKind::Input, [2, self.index as u64, 0, 0]);
            if let (ClusterInput::Lead(lead), Some(cluster)) = (&input, &mut env.cluster) {
                cluster.note_lead_received(self.index, lead.partition, lead.epoch);
            }
            if let ClusterInput::Bucket { ticket, .. } = &input {
                self.bucket_queue.complete(*ticket);
                self.start_bucket_ops(env);
            }
            self.handle(env, Input::Cluster(Box::new(input)));
        }
    }

    /// Checks that garbage collection removes all unreferenced objects from the bucket, if there is
    /// one. If records were deleted, also checks that the next leader can serve the rest.
    pub(in crate::world) fn check_bucket_garbage(&self, env: &mut Env) {
        let Some(bucket) = env.bucket() else { return };
        let wall_ms = self.wall_ms(env);
        let bucket =
            shadow_recovery::check_garbage_collection(&self.config, bucket.clone(), wall_ms);
        if env.records_deleted {
            // The new broker needs other ids than the one that has just left.
            let config = BrokerConfig {
                entropy: self.config.entropy.rotate_left(64),
                ..self.config.clone()
            };
            let events =
                shadow_recovery::take_over(&config, bucket, wall_ms, env.parts).into_iter();
            for event in events.filter(|event| matches!(event, Event::Unrecovered { .. })) {
                env.history.push(env.now_us, 0, event);
            }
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
            if leads && env.choices.chance(Label::NewsLate, env.profile.rate(Fault::NewsLate)) {
                // The broker may learn that it has lost the leadership before this input arrives.
                let at = env.now_us + env.choices.between(Label::News, 10_000, 1_000_000);
                let (broker, input) = (self.index, Box::new(input));
                env.queue.push(at, ScheduledEvent::ClusterInput { broker, incarnation, input });
            } else if self.incarnation == incarnation {
                self.cluster_input(env, input);
            }
        }
    }

    fn start_bucket_ops(&mut self, env: &mut Env) {
        let me = BrokerIncarnation { broker: self.index, incarnation: self.incarnation };
        while let Some(started) = self.bucket_queue.poll() {
            self.trace_line(env, || format!("> bucket {} {}", started.op.name(), started.op.key()));
            env.send_to_bucket(me, started);
        }
    }

    pub(super) fn cluster_output(&mut self, env: &mut Env, output: ClusterOutput) {
        let me = BrokerIncarnation { broker: self.index, incarnation: self.incarnation };
        match output {
            ClusterOutput::Confirm { id, changes } => env.confirm(me, id, changes),
            ClusterOutput::Request { id, to, version, request } => {
                let api = api_name(&request);
                self.trace_line(env, || format!("> {api} v{version} to b{}", to - 1));
                env.send_to_peer(me, id, to, version, request);
            }
            ClusterOutput::Resigned { partition, epoch } => {
                self.trace_line(env, || {
                    format!("resigns as leader of {partition:?} at epoch {epoch}")
                });
                env.resigned(self.index, partition, epoch);
            }
            ClusterOutput::Bucket { ticket, op } => {
                self.bucket_queue.push(ticket, op);
                self.start_bucket_ops(env);
            }
            ClusterOutput::WantProducerIds => {
                env.allocate_producer_ids(self.index, self.incarnation);
            }
        }
    }
}
