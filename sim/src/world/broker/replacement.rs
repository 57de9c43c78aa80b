//! Starts a broker on another host while its process keeps running.

use verdict_page::StepKind;

use super::Broker;
use crate::env::Env;
use crate::env::event_queue::ScheduledEvent;

impl Broker {
    /// Returns the locks that every process of this broker holds on its current host.
    pub(super) fn locks(&self) -> Vec<String> {
        vec![format!("b{} on host {}", self.index, self.host)]
    }

    /// Starts a process with the same id and address on another host, and returns the current one.
    pub(in crate::world) fn replace(&mut self, env: &mut Env) -> Self {
        self.trace_heading(env, StepKind::Fault, || {
            "is replaced on another host, but its process keeps running".to_owned()
        });
        env.cluster
            .as_mut()
            .expect("only a cluster has several hosts")
            .note_replaced(self.process());
        let mut successor = Self::new(self.index, self.config.clone(), self.role);
        successor.config = self.config.clone();
        successor.restart_overrides.clone_from(&self.restart_overrides);
        successor.restart_group_size = self.restart_group_size;
        successor.incarnation = self.incarnation;
        successor.host = self.host + 1;
        successor.inputs = self.inputs;
        successor.wall_jump_ms = self.wall_jump_ms;
        successor.highest_jump_ms = self.highest_jump_ms;
        let mut replaced = core::mem::replace(self, successor);
        replaced.stays_down = true;
        replaced.accept_connections(env);
        replaced.next_accepted = None;
        self.start(env);
        replaced
    }

    /// Returns whether an event is for this replaced process. It keeps its connections, whereas new
    /// ones go to its successor.
    pub(in crate::world) fn is_target_of(&self, event: &ScheduledEvent) -> bool {
        match *event {
            ScheduledEvent::RequestArrives { conn, .. } | ScheduledEvent::ConnClosed { conn } => {
                self.conns.contains_key(&conn)
            }
            ScheduledEvent::Tick { broker, incarnation }
            | ScheduledEvent::FileDone { broker, incarnation, .. }
            | ScheduledEvent::JobDone { broker, incarnation, .. }
            | ScheduledEvent::Recompressed { broker, incarnation, .. }
            | ScheduledEvent::ResponseRead { broker, incarnation, .. }
            | ScheduledEvent::Kill { broker, incarnation }
            | ScheduledEvent::ClusterInput { broker, incarnation, .. }
            | ScheduledEvent::BucketData { broker, incarnation, .. }
            | ScheduledEvent::BucketTimer { broker, incarnation } => {
                broker == self.index && incarnation == self.incarnation
            }
            _ => false,
        }
    }
}
