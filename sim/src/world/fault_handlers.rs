//! Applies scripted faults to a world, and lets a search add them while the world runs.

use verdict_page::StepKind;

use super::{RunPhase, World};
use crate::env::event_queue::ScheduledEvent;
use crate::env::holds::Held;
use crate::env::late_requests::ConnectionEnd;
use crate::faults::action::MovedTopic;
use crate::faults::choices::Label;
use crate::faults::scripted::{FiredFault, ScriptedFaults};
use crate::faults::{Action, Fault};
use crate::history::ClientId;
use crate::workloads::{Client, ClientOp, Member, Producer};
use crate::world::broker::Broker;
use verdict_core::types::partition_for;

/// The result of a fault. The error is the reason why it had no effect.
type Effect = Result<(), &'static str>;

fn running(broker: &mut Broker) -> Result<&mut Broker, &'static str> {
    if broker.node.is_some() { Ok(broker) } else { Err("the broker was down") }
}

fn member(clients: &mut [Client], client: ClientId) -> Result<&mut Member, &'static str> {
    clients
        .get_mut(usize::from(client))
        .and_then(Client::get_mut)
        .ok_or("the client is not an instance of a service")
}

impl World {
    /// Has the handler of each fault that does not change the message or operation of its trigger.
    pub(super) fn apply_scripted_fault(&mut self, fired: FiredFault) -> Effect {
        let fired = FiredFault { action: self.env.resolve_roles(fired.action)?, ..fired };
        let Action { fault, peer, client, us, .. } = fired.action;
        let index = fired.action.broker.unwrap_or(0);
        if fault == Fault::CrashBroker && self.env.scripted_faults.is_at_record(fired) {
            self.discard_markers_in_flight();
        }
        let env = &mut self.env;
        let broker = self.brokers.get_mut(index).ok_or("the broker does not exist")?;
        match fault {
            Fault::CrashBroker | Fault::PowerOff | Fault::KillBroker => {
                running(broker)?.crash_as_scripted(env, fired.action);
            }
            Fault::Shutdown => {
                running(broker)?;
                env.trace.fault(env.now_us, || format!("b{index} begins a clean shutdown"));
                broker.begin_shutdown(env);
            }
            Fault::PauseBroker => running(broker)?.pause_for(env, us),
            Fault::ReplaceBroker => self.replace_broker(index)?,
            Fault::JumpClock => broker.jump(env, fired.action.shift_ms),
            Fault::CutBrokers => self.cut_brokers(index, peer, us)?,
            Fault::MoveLeader | Fault::MoveCoordinator => self.move_role(fired)?,
            Fault::LoseCheckpoints | Fault::LoseSegment | Fault::Corrupt => {
                broker.pending_damage.push(fired);
                // The broker replaces this result when it applies the damage.
                return Err("the broker did not restart afterwards");
            }
            Fault::ReleaseRequest => env.release(fired.action.number, ConnectionEnd::Later)?,
            Fault::ReleaseAndClose => {
                env.release(fired.action.number, ConnectionEnd::WithRequest)?;
            }
            Fault::PauseClient => self.pause_client(client, us)?,
            Fault::ResumeClient => self.resume_client(client)?,
            Fault::CrashClient => {
                env.trace.fault(env.now_us, || format!("c{client} is killed"));
                self.crash_client(client)?;
            }
            Fault::NewInstance => self.add_instance(client)?,
            Fault::Zombie if !env.application.instances.contains(&client) => {
                return Err("the client is not an instance of a service");
            }
            Fault::Zombie => {
                self.add_instance(client)?;
                self.pause_client(client, us)?;
            }
            Fault::FailBatch => self.fail_batch(client)?,
            Fault::SlowBatch => member(&mut self.clients, client)?.slow_batch(env, us)?,
            _ => unreachable!("{fault:?} has no handler"),
        }
        Ok(())
    }

    fn move_role(&mut self, fired: FiredFault) -> Effect {
        let Action { fault, topic, partition, peer, us, .. } = fired.action;
        let env = &mut self.env;
        if fault == Fault::MoveCoordinator && env.leader_of(topic, partition) == Some(peer) {
            return Err("that broker was already the coordinator");
        }
        let homes = self.brokers[0].config.transaction_state_log_num_partitions;
        let ids = env
            .observations
            .transactional_ids
            .iter()
            .filter(|id| partition_for(id, homes) == i32::from(partition));
        let ids = Vec::from_iter(ids.map(|id| format!("{id:.40}")));
        env.trace.fault(env.now_us, || match topic {
            MovedTopic::Records => format!("p{partition} is moved to b{peer}"),
            MovedTopic::Transactions if !ids.is_empty() => {
                format!("the coordinator of {} is moved to b{peer}", ids.join(" and "))
            }
            MovedTopic::Transactions => format!("a transaction coordinator is moved to b{peer}"),
            MovedTopic::Offsets => format!("the group coordinator is moved to b{peer}"),
        });
        env.move_leader_by_name(topic.name(), partition.into(), peer, us)?;
        if env.scripted_faults.is_at_record(fired) {
            self.hold_markers_for(fired);
        }
        Ok(())
    }

    fn pause_client(&mut self, client: ClientId, us: u64) -> Effect {
        self.require_working(client)?;
        // Another fault may resume the client earlier.
        let text = || format!("is paused for up to {} ms", us / 1_000);
        self.env.mark(client, StepKind::Fault, text);
        self.env.pause(client, self.env.now_us + us);
        if self.env.application.instances.contains(&client) {
            self.env.application.add_action(client, &[], "was paused".to_owned());
        }
        Ok(())
    }

    fn cut_brokers(&mut self, one: usize, other: usize, us: u64) -> Effect {
        if !self.is_working() {
            return Err("the workload was not running");
        }
        let env = &mut self.env;
        let peers = &mut env.cluster.as_mut().expect("two brokers form a cluster").peers;
        peers.cut_direction(one, other, env.now_us + us);
        peers.cut_direction(other, one, env.now_us + us);
        let text = format!("is cut off from b{other} for {} ms", us / 1_000);
        if env.trace.wants_lines() {
            env.trace.line(env.now_us, &format!("b{one}"), &text);
        }
        env.trace.update_timeline(|page| page.broker(env.now_us, one, StepKind::Fault, &text));
        Ok(())
    }

    pub(super) fn fail_batch(&mut self, client: ClientId) -> Effect {
        member(&mut self.clients, client)?.fail_batch(&mut self.env)
    }

    /// Starts a new process in the place of an instance of a service.
    pub(super) fn replace_instance(&mut self, of: ClientId) -> Effect {
        let id = self.clients.len() as ClientId;
        let Some(member) = self.clients[usize::from(of)].get_mut::<Member>() else {
            unreachable!("the client is an instance of a service");
        };
        let new = member.replacement(&self.env, id).ok_or("the instance was already replaced")?;
        let name = format!("{}-new", self.env.observations.names.clients[&of]);
        self.env.observations.names.clients.insert(id, name.clone());
        self.env.application.instances.insert(id);
        self.add_client(Client::new(new), name);
        self.env.mark(id, StepKind::Fault, || format!("starts as a replacement for c{of}"));
        self.env.wake(id, self.env.now_us);
        Ok(())
    }

    fn require_working(&self, client: ClientId) -> Effect {
        match self
            .clients
            .get(usize::from(client))
            .ok_or("the client does not exist")?
            .get::<Producer>()
        {
            Some(producer) if producer.has_finished_ops() || self.phase > RunPhase::Work => {
                Err("the client had finished its operations")
            }
            _ => Ok(()),
        }
    }

    pub(super) fn resume_client(&mut self, client: ClientId) -> Effect {
        if !self.paused_clients().any(|paused| paused == client) {
            return Err("the client was not paused");
        }
        let env = &mut self.env;
        let until_us = env.paused.insert(client, env.now_us);
        let mut deferred = Vec::new();
        for (position, event) in env.queue.entries() {
            if let ScheduledEvent::Wake { client: to }
            | ScheduledEvent::ClientDisconnected { client: to, .. }
            | ScheduledEvent::ResponseArrives { client: to, .. } = *event
                && to == client
                && Some(position.at_us) == until_us
            {
                deferred.push(position);
            }
        }
        for position in deferred {
            env.queue.reschedule(position, env.now_us);
        }
        // One of those events may have been a timer that is really due at that time.
        env.wake(client, until_us.expect("the client was paused"));
        env.mark(client, StepKind::Note, || "resumes".to_owned());
        Ok(())
    }

    pub(super) fn crash_client(&mut self, client: ClientId) -> Effect {
        self.require_working(client)?;
        if !self.is_working() {
            return Err("the workload was not running");
        }
        if !self.clients[usize::from(client)].try_crash(&mut self.env) {
            return Err("only a producer or a group member can crash");
        }
        Ok(())
    }

    /// Starts a producer with the same transactional ID, which commits a record to each partition.
    fn add_instance(&mut self, of: ClientId) -> Effect {
        const NOT_TRANSACTIONAL: &str = "the client is not a transactional producer";
        if !self.is_working() {
            return Err("the workload was not running");
        }
        if self.env.application.instances.contains(&of) {
            return self.replace_instance(of);
        }
        let Some(original) = self.clients.get(usize::from(of)).and_then(Client::get::<Producer>)
        else {
            return Err(NOT_TRANSACTIONAL);
        };
        let id = self.clients.len() as ClientId;
        let mut instance = original.new_instance(id).ok_or(NOT_TRANSACTIONAL)?;
        let has_output = self
            .clients
            .iter()
            .any(|client| client.get::<Member>().is_some_and(|member| !member.is_service()));
        for part in 0..self.env.settings.parts - u16::from(has_output) {
            instance.enqueue(&mut self.env, ClientOp::Send { part, count: 1 })?;
        }
        instance.enqueue(&mut self.env, ClientOp::Commit)?;
        self.add_client(Client::new(instance), format!("c{id}"));
        self.env.mark(id, StepKind::Fault, || format!("starts as a new instance of c{of}"));
        Ok(())
    }

    pub(crate) const fn scripted_faults(&mut self) -> &mut ScriptedFaults {
        &mut self.env.scripted_faults
    }

    pub(crate) const fn has_fired(&self, label: Label) -> bool {
        self.env.choices.has_fired(label)
    }

    /// Returns whether the scenario is still running, as opposed to the simulator's final checks.
    pub(crate) fn accepts_faults(&self) -> bool {
        self.phase <= RunPhase::WindDown
    }

    pub(crate) fn paused_clients(&self) -> impl Iterator<Item = ClientId> {
        let paused = self.env.paused.iter().filter(|(_, until_us)| **until_us > self.env.now_us);
        paused.map(|(client, _)| *client)
    }

    pub(crate) fn held_requests(&self) -> impl Iterator<Item = usize> {
        self.env.held_requests.numbers()
    }

    /// Returns whether a broker has changes that are not durable yet.
    pub(crate) fn is_writing(&self, broker: usize) -> bool {
        let Some(node) = &self.brokers[broker].node else { return false };
        let (created, persisted) = node.view().turns();
        // A turn is on the local disk before its PUT begins.
        created > persisted || node.view().lag().bytes > 0
    }

    /// Returns whether a broker has just sent records to an instance of a service.
    pub(crate) fn is_delivering(&self, client: ClientId) -> bool {
        self.env.application.is_delivering(self.env.now_us, client)
    }

    pub(crate) const fn broker_count(&self) -> usize {
        self.brokers.len()
    }

    pub(crate) const fn events_processed(&self) -> u64 {
        self.events_processed
    }
}

impl World {
    /// Releases the messages and file operations whose step of the protocol has occurred.
    pub(super) fn end_holds(&mut self) {
        while let Some(held) = self.env.holds.take_ended(self.env.now_us) {
            let at_us = self.env.end_hold(held);
            if let Held::Disk { broker, lane } = held {
                self.brokers[broker].disk.resume(lane, at_us);
            }
        }
    }
}
