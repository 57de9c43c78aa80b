//! Moves a run through its phases, from the creation of the topic to the final reads.

use verdict_core::marks::Mark;
use verdict_core::metadata::TRANSACTION_VERSION;

use super::{RunPhase, SLACK_US, SWEEP_MS, World};
use crate::env::long_outage::LongOutage;
use crate::faults::{Fault, FaultProfile};
use crate::history::Event;
use crate::marks;
use crate::oracles::Oracle;
use crate::trace::TraceEventKind;
use crate::trace::timeline::TimelineBuilder;
use crate::workloads::{Auditor, Client, Producer};

impl World {
    /// Enters the next phase if the current one is complete.
    pub(super) fn advance(&mut self) {
        self.pace_faults();
        self.replace_if_due();
        self.check_availability();
        if self.phase == RunPhase::Work && self.follow_long_outage() {
            return;
        }
        let now_us = self.env.now_us;
        if self.env.application.has_abandoned_write
            && (0..self.brokers.len()).any(|broker| self.is_writing(broker))
        {
            self.env.application.last_write_us = now_us;
        }
        self.env.wake_waiting_instances();
        let is_formed = self.form_cluster();
        match self.phase {
            RunPhase::Create if is_formed && self.env.topic_created => self.begin_work(),
            RunPhase::Create if now_us > self.work_us + SLACK_US => {
                self.report_stuck("failed to create the topic");
            }
            // Frequent crashes can keep every broker from becoming ready, and with a bucket each one
            // adds to what the next start must read. Stop injecting faults.
            RunPhase::Create if now_us > self.work_us + SLACK_US / 2 => {
                self.env.profile = FaultProfile::no_faults();
            }
            RunPhase::Work if self.is_work_done() => self.wind_down(),
            RunPhase::WindDown if self.producers_done() => {
                if self.observe_end() {
                    self.env.trace.update_timeline(TimelineBuilder::end_story);
                    self.enter(RunPhase::Prove);
                    self.proving = 0;
                    self.prove_next();
                }
            }
            RunPhase::Prove if self.clients[self.proving].is_done() => self.prove_next(),
            RunPhase::Audit if self.clients[0].is_done() => self.follow(),
            RunPhase::Follow if self.clients.iter().all(|client| client.is_done()) => {
                self.enter(RunPhase::Over);
            }
            RunPhase::WindDown | RunPhase::Prove | RunPhase::Audit | RunPhase::Follow => {
                let timeout_us = u64::try_from(self.timeout_ms).unwrap_or(0) * 1_000;
                let limit_us = timeout_us + SWEEP_MS * 1_000 + SLACK_US + self.listing_slack_us();
                // A scenario can pause a client for longer than that.
                let is_late = |since_us: &u64| now_us > since_us + limit_us;
                if is_late(&self.phase_began_us) && self.env.paused.values().all(is_late) {
                    let seconds = (now_us - self.phase_began_us) / 1_000_000;
                    self.report_stuck(&format!(
                        "the clients did not finish within {seconds} s although faults had stopped"
                    ));
                }
            }
            RunPhase::Create
            | RunPhase::Work
            | RunPhase::Conformance
            | RunPhase::Over
            | RunPhase::SteadyState => {}
        }
    }

    fn begin_work(&mut self) {
        self.enter(RunPhase::Work);
        if self.env.trace.timeline().is_some() {
            let placement = self.describe_placement();
            self.env.trace.update_story(|story| story.begin(placement));
        }
        // Faults can delay the creation until the time for the workload is used up.
        self.work_us = self.work_us.max(self.env.now_us + self.work_us / 2);
        self.env.profile.intensify(self.intensity);
        if !self.env.profile.pacing.is_enabled() {
            self.env.long_outage = LongOutage::Allowed;
        }
        if self.env.settings.loses_power {
            // The clients rely on the topic, so make it durable before they start.
            self.brokers[0].write_back();
        }
        for client in &mut self.clients[1..] {
            client.wake(&mut self.env);
        }
        if self.env.observations.linger_us.is_some() {
            self.apply_due_faults();
        }
    }

    pub(crate) fn enter(&mut self, phase: RunPhase) {
        if phase == RunPhase::Over {
            self.env.note_checked(Oracle::InternalRecords);
            // The checks that follow stop and start brokers, and expect no other process.
            self.kill_replaced();
            self.end_storage_faults();
        }
        if phase == RunPhase::Over && marks::count(Mark::OwnRecordsTooLarge) > 0 {
            self.env.history.push(self.env.now_us, 0, Event::Overlarge);
        }
        self.phase = phase;
        self.phase_began_us = self.env.now_us;
        let now_us = self.env.now_us;
        self.env.trace.event(now_us, TraceEventKind::Phase, [phase as u64, 0, 0, 0]);
        if self.env.trace.wants_lines() {
            self.env.trace.heading(now_us, "world", &format!("{phase:?}"));
        }
        self.env.trace.update_timeline(|timeline| timeline.phase(now_us, phase.description()));
    }

    pub(super) fn producers_done(&self) -> bool {
        if self.phase == RunPhase::Work && self.env.now_us < self.env.observations.scripts_end_us {
            return false;
        }
        if let Some(linger_us) = self.env.observations.linger_us
            && self.phase == RunPhase::Work
            && self.env.paused.values().any(|until_us| self.env.now_us < until_us + linger_us)
        {
            return false;
        }
        self.clients.iter().all(|client| !self.holds_up_wind_down(client) || client.is_done())
            && self.have_services_caught_up()
    }

    fn have_services_caught_up(&self) -> bool {
        let all = self.clients.iter().filter_map(Client::as_service);
        all.clone().all(|instance| instance.has_caught_up(&self.env, &all))
    }

    /// Returns whether the liveness check has to wait until this client is done.
    pub(super) fn holds_up_wind_down(&self, client: &Client) -> bool {
        client.holds_up(self.phase > RunPhase::Work)
    }

    fn wind_down(&mut self) {
        let is_cut_short = !self.producers_done();
        self.env.observations.stop_following_ops(is_cut_short);
        self.enter(RunPhase::WindDown);
        if self.awaits_end() {
            // A broker that a fault keeps down for long has its time after its restart.
            self.phase_began_us = self.phase_began_us.max(self.env.observations.idle.restart_us);
        }
        self.env.trace.update_story(|story| story.is_winding_down = true);
        // Pauses are not cut short: a client or broker that resumed early would receive the
        // deferred events out of order.
        let profile = core::mem::replace(&mut self.env.profile, FaultProfile::no_faults());
        // The last faults may have left wrong state that only the next start would use.
        if profile.rate_of(Fault::ShadowRecovery) > 0
            && let Some(broker) = self.brokers.iter_mut().find(|broker| broker.ready)
        {
            broker.check_copy(&mut self.env);
        }
        if let Some(cluster) = &mut self.env.cluster {
            cluster.heal(&mut self.env.queue, self.env.now_us);
        }
        self.env.history.push(self.env.now_us, 0, Event::Healed);
        for broker in &mut self.brokers {
            broker.heal(&mut self.env);
        }
        self.heal_replaced();
        self.draw_permanent_fault(&profile);
        self.spread_power_loss();
        for client in &mut self.clients {
            client.heal(&mut self.env);
        }
    }

    fn prove_next(&mut self) {
        self.phase_began_us = self.env.now_us;
        let levels = self
            .working_nodes()
            .map(|(_, node)| node.metadata().feature_level(TRANSACTION_VERSION));
        let supports_all = levels.min() == Some(2);
        while self.proving + 1 < self.clients.len() {
            self.proving += 1;
            let client = &mut self.clients[self.proving];
            if let Some(producer) = client.get_mut::<Producer>() {
                producer.unsupported_version &= !supports_all;
            }
            if client.prove(&mut self.env) {
                return;
            }
        }
        self.enter(RunPhase::Audit);
        self.env.reads.is_audited = true;
        for client in &mut self.clients {
            client.on_final_read();
        }
        if let Some(auditor) = self.clients[0].get_mut::<Auditor>() {
            auditor.audit(&mut self.env);
        }
    }

    /// Starts the follow phase. Writes have stopped, so consumers with a fetch session must reach
    /// the end offsets.
    fn follow(&mut self) {
        self.enter(RunPhase::Follow);
        let Some(auditor) = self.clients[0].get::<Auditor>() else { return };
        let ends = auditor.ends().to_vec();
        for client in &mut self.clients {
            client.check(&mut self.env, &ends);
        }
    }
}
