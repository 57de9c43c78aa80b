//! Runs a service in a group member, and restarts it as a supervisor would.

use std::sync::Arc;

use verdict_core::io::ConnId;
use verdict_core::wire::Response;
use verdict_page::StepKind;

use super::batch::Step;
use super::config::{AssignmentMode, ServiceConfig};
use super::{Assignment, MemberAction, Process, Service, ServiceCall};
use crate::env::Env;
use crate::faults::scripted::ServiceStep;
use crate::history::{ClientId, PartitionNumber};
use crate::workloads::client::connections::ClientSession;
use crate::workloads::client::error_codes::UNRELEASED_INSTANCE_ID;
use crate::workloads::client::transaction::TxnCall;
use crate::workloads::member::view::{MemberView, PositionView};
use crate::workloads::member::{JoinStage, Member, MemberPlan};

impl Service {
    /// Returns whether it takes part in its group's rebalances now.
    pub(in crate::workloads::member) fn may_poll_group(&self, stage: JoinStage) -> bool {
        self.config.assignment == AssignmentMode::Group
            && (stage != JoinStage::Unjoined || self.held_partition().is_none())
    }

    pub(in crate::workloads::member) fn reads(&self) -> &[PartitionNumber] {
        &self.config.inputs
    }

    pub(in crate::workloads::member) fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    pub(in crate::workloads::member) fn add_to_view(&self, view: &mut MemberView) {
        view.is_service = true;
        view.is_manual = self.config.assignment == AssignmentMode::Manual;
        view.transaction = self.process.batch.as_ref().and_then(|batch| batch.txn);
        view.can_fail = self.can_fail();
        let positions = self.process.positions.iter();
        for (owned, position) in positions {
            let entry = view.positions.iter_mut().find(|entry| entry.partition == owned.part);
            if let Some(PositionView { offset, .. }) = entry {
                *offset = Some(*position);
            }
        }
        let producers = self.process.producers.values();
        let known = producers.filter_map(|producer| {
            Some((producer.writer.id.as_ref()?.0.clone(), producer.writer.identity?.epoch))
        });
        view.producers = known.collect();
    }

    /// Returns whether the batch has more to do than to end.
    fn has_work_left(&self) -> bool {
        self.process.batch.as_ref().is_some_and(|batch| batch.steps.len() > 1)
    }

    /// Returns whether application code has yet to run for the current batch.
    fn can_fail(&self) -> bool {
        let Some(batch) = &self.process.batch else { return false };
        let is_left =
            |step: &Step| matches!(step, Step::Commit | Step::SideEffect(_) | Step::CommitOffset);
        batch.steps.iter().any(is_left) && !batch.is_commit_unknown
    }
}

impl Member {
    /// Creates the instance of a service with this index, which starts at `start_us`.
    pub(crate) fn of_service(
        client: ClientId,
        plan: MemberPlan,
        config: Arc<ServiceConfig>,
        index: usize,
        start_us: u64,
    ) -> Self {
        let session = ClientSession::new(client, 1);
        let process = Process::default();
        let service = Service {
            client,
            config,
            index,
            session,
            process,
            state: super::state::LocalState::default(),
            start: None,
            is_replaced: false,
        };
        Self {
            service: Some(Box::new(service)),
            asleep_until_us: start_us,
            ..Self::new(client, plan)
        }
    }

    pub(crate) fn service_config(&self) -> Option<&ServiceConfig> {
        self.service.as_ref().map(|service| &*service.config)
    }

    /// Returns the number of places by which a fault shifts the next assignment, of which there are
    /// `shifts` besides the default.
    pub(in crate::workloads::member) fn assignment_shift(
        &self,
        env: &mut Env,
        shifts: usize,
    ) -> usize {
        if !self.is_service() || shifts == 0 {
            return 0;
        }
        env.application.assignment_shifts = shifts;
        env.application.is_assignment_before_restart = false;
        env.scripted_faults.step(ServiceStep::Assignment, self.client).map_or(0, |it| it.number)
    }

    pub(crate) const fn is_in_group(&self) -> bool {
        !self.membership.member.is_empty()
    }

    pub(crate) const fn is_service(&self) -> bool {
        self.service.is_some()
    }

    /// Sets whether the next poll of a service revokes all partitions and joins the group again.
    pub(in crate::workloads::member) fn set_must_rejoin(&mut self, must_rejoin: bool) {
        if let Some(service) = &mut self.service {
            service.process.must_rejoin = must_rejoin;
        }
    }

    /// Returns a new process that takes the place of this instance. This one keeps running until it exits.
    pub(crate) fn replacement(&mut self, env: &Env, client: ClientId) -> Option<Self> {
        let service = self.service.as_mut().filter(|service| !service.is_replaced)?;
        service.is_replaced = true;
        // One that is down is not started again.
        self.done |= service.start.is_some();
        let config = service.config.clone();
        let mut new =
            Self::of_service(client, self.plan.clone(), config, service.index, env.now_us);
        new.service.as_mut()?.start =
            Some(format!("started as a replacement for c{}", self.client));
        Some(new)
    }

    fn processing_service(&mut self, env: &Env) -> Result<&mut Service, &'static str> {
        let service = self.service.as_mut().ok_or("the client is not an instance of a service")?;
        if service.can_fail()
            || (service.process.batch.is_none()
                && env.application.is_delivering(env.now_us, self.client))
        {
            Ok(service)
        } else {
            Err("the instance was not processing a record")
        }
    }

    /// Makes the processing of the current batch fail, as an exception would.
    pub(crate) fn fail_batch(&mut self, env: &mut Env) -> Result<(), &'static str> {
        let service = self.processing_service(env)?;
        if service.process.batch.is_some() {
            service.fail_batch();
        } else {
            service.process.fails_next_batch = true;
        }
        env.mark(self.client, StepKind::Fault, || "fails to process its batch".to_owned());
        Ok(())
    }

    /// Delays the rest of the current batch, while the heartbeats continue.
    pub(crate) fn slow_batch(&mut self, env: &mut Env, us: u64) -> Result<(), &'static str> {
        let service = self.processing_service(env)?;
        service.process.busy_until_us = service.process.busy_until_us.max(env.now_us + us);
        service.tell_about_batch(env, format!("was slow for {} ms", us / 1_000));
        env.wake(self.client, env.now_us + us);
        env.mark(self.client, StepKind::Fault, || format!("is slow for {} ms", us / 1_000));
        Ok(())
    }

    /// Returns whether an instance has read a partition of a group to the end, after the last write.
    fn has_drained(&self, env: &Env, group: u16, part: PartitionNumber) -> bool {
        let Some(service) = self.service.as_ref().filter(|service| service.config.group == group)
        else {
            return false;
        };
        service.process.drained_us.iter().any(|(owned, at_us)| {
            owned.part == part
                && self.is_assigned(part, owned.assignment)
                && *at_us > env.application.last_write_us
        })
    }

    /// Returns whether an instance has nothing left to do. `all` are the members of the world.
    pub(crate) fn has_caught_up<'a>(
        &self,
        env: &Env,
        all: &(impl Iterator<Item = &'a Self> + Clone),
    ) -> bool {
        let Some(service) = self.service.as_ref().filter(|_| !self.done) else { return true };
        // With the consumer protocol, the replacement of a static member waits for as long as that runs.
        // It sleeps between its attempts, and two such replacements may never be awake together.
        let is_locked_out = self.last_code == UNRELEASED_INSTANCE_ID;
        let is_joined =
            (self.stage == JoinStage::Member && !service.process.must_rejoin) || is_locked_out;
        let is_drained =
            |part| all.clone().any(|member| member.has_drained(env, service.config.group, part));
        (env.now_us >= self.asleep_until_us || (is_locked_out && service.start.is_none()))
            && env.paused.get(&self.client).is_none_or(|until_us| *until_us < env.now_us)
            && service.busy_partition().is_none()
            && service.session.calls().all(|call| {
                matches!(
                    call.kind,
                    ServiceCall::Fetch(_) | ServiceCall::Share(super::share::ShareCall::Fetch(_))
                )
            })
            && (is_joined || service.config.assignment != AssignmentMode::Group)
            && service.inputs().all(is_drained)
    }

    pub(in crate::workloads::member) fn wake_service(&mut self, env: &mut Env) {
        let Some(service) = &mut self.service else { return };
        let action = service.session.wake(env).and_then(|call| service.on_deadline(env, &call));
        if env.now_us < self.asleep_until_us {
            env.wake(self.client, self.asleep_until_us);
        }
        self.perform(env, action);
    }

    pub(in crate::workloads::member) fn on_service_response(
        &mut self,
        env: &mut Env,
        conn: ConnId,
        corr: u32,
        response: &Response,
    ) {
        let Some(service) = &mut self.service else { return };
        let Some((index, call)) = service.session.take(conn, corr) else { return };
        let group = Assignment { identity: &self.membership, parts: &self.parts };
        let action = service.on_response(env, group, index, call, response);
        self.perform(env, action);
    }

    pub(in crate::workloads::member) fn poll_service(&mut self, env: &mut Env) {
        let service = self.service.as_ref().expect("the member runs a service");
        let is_between_steps = service.process.batch.is_some() && service.session.is_idle();
        if service.config.assignment != AssignmentMode::Group && self.parts.is_empty() {
            let own: Vec<_> = service.inputs().collect();
            own.into_iter().for_each(|part| self.assign_partition(part));
        }
        if is_between_steps && self.maybe_crash(env) {
            return;
        }
        self.maybe_wait_for_restart(env);
        let service = self.service.as_ref().expect("the member runs a service");
        if env.now_us < self.reads_from_us && service.process.batch.is_none() {
            return env.wake_once(self.client, self.reads_from_us);
        }
        let service = self.service.as_mut().expect("the member runs a service");
        let action =
            service.poll(env, Assignment { identity: &self.membership, parts: &self.parts });
        self.perform(env, action);
    }

    /// An instance that restarts about when its session expires races with the heartbeats of the others. If
    /// this one has won, a fault can make it read only after the next rebalance, as if it had lost.
    fn maybe_wait_for_restart(&mut self, env: &mut Env) {
        let group = self.service_config().expect("the member runs a service").group;
        let Some(&(restarting, at_us)) = env.application.close_restarts.get(&group) else { return };
        let session_us = self.session_us();
        let readers = &env.application.readers;
        let takes_over =
            self.parts.keys().any(|part| readers.get(&(group, *part)) == Some(&restarting));
        if self.client == restarting || !takes_over {
            return;
        }
        env.application.close_restarts.remove(&group);
        if env.now_us < at_us + session_us / 10 {
            if self.assignment_shift(env, 1) > 0 {
                self.reads_from_us = at_us + session_us / 2;
                self.keep_static_order();
            }
            env.application.is_assignment_before_restart = true;
        }
    }

    fn perform(&mut self, env: &mut Env, action: Option<MemberAction>) {
        match action {
            None => return,
            Some(MemberAction::Exit) => {
                env.mark(self.client, StepKind::Crash, || "exits".to_owned());
                return self.end_service(env, "exited");
            }
            // A static member only stops its heartbeats.
            Some(MemberAction::Leave) if self.plan.instance.is_some() => self.drop_membership(env),
            Some(MemberAction::Leave) => {
                self.coordinator.abandon(env);
                self.leave(env);
            }
            Some(MemberAction::Rejoin) => {
                self.lose_assignment();
                self.stage = JoinStage::Unjoined;
            }
        }
        env.wake(self.client, env.now_us);
    }

    /// Ends the process of an instance, and schedules its restart. `verb` says how it has ended.
    pub(in crate::workloads::member) fn end_service(&mut self, env: &mut Env, verb: &str) {
        self.service.as_ref().expect("the member runs a service").note_crash_of_state(env);
        self.stop_service(env);
        self.restarts += 1;
        let service = self.service.as_mut().expect("the member runs a service");
        let gives_up = self.restarts > service.config.restarts;
        service.note_used(env, if gives_up { "restarts" } else { "restart_ms" });
        let suffix = if gives_up { " without another restart" } else { "" };
        service.tell(env, &[], format!("{verb}{suffix}"));
        *env.application.exits.entry(self.client).or_default() += 1;
        service.start = Some("restarted".to_owned());
        self.done |= gives_up || service.is_replaced;
        let restart_ms = service.config.restart_ms;
        let group = service.config.group;
        // A member sends a heartbeat at least three times in a session.
        if !self.done && (restart_ms * 1_000).abs_diff(self.session_us()) <= self.session_us() / 3 {
            env.application
                .close_restarts
                .insert(group, (self.client, env.now_us + restart_ms * 1_000));
        }
        self.sleep(env, restart_ms);
    }

    pub(in crate::workloads::member) fn stop_service(&mut self, env: &mut Env) {
        self.drop_membership(env);
        let service = self.service.as_mut().expect("the member runs a service");
        // A crash at a request thus comes just before it, and one at a response just after it.
        service.session.drop_in_flight(env);
        for call in service.session.abandon(env) {
            match call.kind {
                ServiceCall::Txn(_, TxnCall::End { commit: true, .. }) => {
                    service.tell_unknown(env, "called commit");
                }
                ServiceCall::Txn(_, TxnCall::Produce { part, .. }) => {
                    let text = format!("sent a record to {}", service.config.output_name(part));
                    service.tell_unknown(env, &text);
                }
                ServiceCall::OffsetCommit { part, offset }
                    if service.config.workers.is_some() || service.has_work_left() =>
                {
                    service.tell_about_offset(
                        env,
                        part,
                        format!("sent a commit of offset {offset}"),
                    );
                }
                _ => {}
            }
            service.record_failure(env, &call);
        }
        service.process = Process::default();
        service.crash_state();
    }
}
