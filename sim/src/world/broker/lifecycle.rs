//! Starts, crashes and shuts down the process of a broker.

use verdict_core::cluster::BucketQueue;
use verdict_core::config::{BrokerConfig, Durability};
use verdict_core::io::Input;
use verdict_core::node::Node;
use verdict_core::txn::OpenTransaction;
use verdict_page::StepKind;

use super::clock::MonotonicClock;
use super::request_memory::SimMemory;
use super::{Broker, BrokerMode, NO_RESTART, ShutdownState};
use crate::env::Env;
use crate::env::disk::SimDisk;
use crate::env::event_queue::ScheduledEvent;
use crate::env::settings::may_have_lost_marker;
use crate::faults::Fault;
use crate::faults::choices::{Choices, Label};
use crate::history::{Event, Exemption};
use crate::trace::TraceEventKind;
use crate::trace::timeline::story::Story;
use crate::world::plan::set_property;

/// The numbers of file regions that a driver can open in each step.
const FREE_FILE_REGIONS: [(u32, usize); 4] = [(5, usize::MAX), (1, 0), (1, 1), (1, 2)];

impl Broker {
    /// Requests a clean shutdown. The broker restarts afterwards.
    pub(crate) fn stop(&mut self, env: &mut Env) {
        self.stopping = ShutdownState::Requested;
        self.handle(env, Input::Stop);
    }

    /// Restarts the node after the crash of the given incarnation, unless it has already been
    /// restarted.
    pub(in crate::world) fn restart(&mut self, env: &mut Env, incarnation: u32) {
        if self.incarnation == incarnation && self.node.is_none() && !self.stays_down {
            self.start(env);
        }
    }

    /// Starts a new incarnation.
    pub(in crate::world) fn start(&mut self, env: &mut Env) {
        self.upgrade(env);
        self.clock = MonotonicClock::start(env);
        self.incarnation += 1;
        if let Some(size) = self.restart_group_size
            && self.incarnation > 1
        {
            self.config.group_max_size = size;
        }
        self.ready = false;
        self.journal_failed = false;
        self.shutdown_failed = false;
        self.has_io_error = false;
        if self.fatal_error.take().is_some() && self.has_rot {
            self.trace_line(env, || "replaces its corrupt disk with an empty one".to_owned());
            self.disk = SimDisk::default();
            self.has_rot = false;
        }
        self.due = None;
        self.tick_at_us = None;
        let entropy = |env: &mut Env| u128::from(env.choices.below(Label::Entropy, u32::MAX));
        self.config.entropy = (0..4).fold(0, |all, _| (all << 32) ^ entropy(env));
        if self.config.entropy == 0 {
            // Shrinking has removed the choices, but incarnations must not issue the same ids.
            self.config.entropy = u128::from(self.incarnation - 1) << 32;
        }
        if self.role == BrokerMode::InBucket {
            // The data directory is only a cache. Entropy must differ between brokers, even with
            // default choices.
            self.disk = SimDisk::default();
            self.config.entropy ^= (self.index as u128) << 96;
            env.maybe_delay_name(self.index);
        }
        let mut config = self.incarnation_config();
        (self.bucket_queue, self.bucket_timer_us) = (BucketQueue::new(&config), None);
        if let Some(cluster) = env.cluster.as_mut()
            && self.role == BrokerMode::InBucket
        {
            let lease_ms = config.short_lease_ms();
            cluster.set_lease(self.process(), lease_ms);
            env.draw_refusals(self.index, lease_ms < config.verdict_lease_ms);
        }
        self.syncs = config.verdict_durability == Durability::Fsync;
        self.uses_direct_io = self.syncs
            && self.role != BrokerMode::InBucket
            && env.choices.below(Label::DirectIo, 2) == 1;
        // With the real sizes, every sweep of a world would end in its first step.
        if let Some(items) =
            core::num::NonZeroUsize::new(env.choices.below(Label::Limits, 3) as usize)
        {
            config.limits.step_items = items;
            config.limits.index_bytes = items.get() as u64;
        }
        self.free_file_regions = env.choices.weighted(Label::FileRegions, &FREE_FILE_REGIONS);
        self.memory = SimMemory::new(&mut config);
        self.node = Some(match self.role {
            BrokerMode::Standalone => Node::new(config),
            BrokerMode::Clustered => Node::member(config),
            BrokerMode::InBucket => Node::in_bucket(config, self.locks()),
        });
        self.next_accepted = Some(env.network.next_conn());
        self.schedule_repeat_crash(env);
        self.trace_heading(env, StepKind::Note, || "starts".to_owned());
        self.handle(env, Input::Start);
    }

    /// Returns the configuration of the current incarnation.
    pub(crate) fn incarnation_config(&self) -> BrokerConfig {
        // The world decides these, so that it also covers the library and a test broker.
        let BrokerConfig {
            shares_txn_syncs, holds_txn_requests, verdict_protections_enable, ..
        } = self.config;
        let served = self.config.clone().with_server_defaults();
        let mut config = BrokerConfig {
            shares_txn_syncs,
            holds_txn_requests,
            verdict_protections_enable,
            ..served
        };
        for (key, value) in
            self.restart_overrides.iter().filter(|_| self.incarnation.is_multiple_of(2))
        {
            set_property(&mut config, key, value)
                .expect("the overrides were validated in World::new");
        }
        config
    }

    /// Occasionally upgrades the broker on restart to the highest supported `transaction.version`.
    fn upgrade(&mut self, env: &mut Env) {
        let rate = env.profile.rate_of(Fault::Upgrade);
        if self.incarnation > 0 && env.choices.chance(Label::Upgrade, rate) {
            self.trace_line(env, || "is upgraded to transaction.version 2".to_owned());
            env.profile.set_rate(Fault::Upgrade, 0);
            // 2 is the highest supported level, so this cannot fail.
            let _ = self.config.set("verdict.feature.transaction.version", "2");
            // A cluster keeps the level with which it was created, unless it has not stored one yet.
            if !env.has_bucket() || !env.topic_created {
                env.note_level(2);
            }
        }
    }

    /// Ends the faults of this broker, and restarts it if it has had a fatal error.
    pub(in crate::world) fn heal(&mut self, env: &mut Env) {
        self.inputs_until_crash = None;
        if core::mem::replace(&mut self.wall_jump_ms, self.highest_jump_ms) != self.wall_jump_ms {
            env.history.push(env.now_us, 0, Event::ClockJumped);
        }
        self.disk.fill_until(0);
        let is_corrupt = self.disk.is_corrupt() && !self.is_clustered();
        if self.fatal_error.is_some() || is_corrupt {
            self.crash(env, 10_000);
        }
        if is_corrupt {
            self.trace_line(env, || "the corrupt file is replaced with its original".to_owned());
            self.disk.undo_corruption();
            env.history.push(env.now_us, 0, Event::Restored);
        }
    }

    /// Reads the node's metrics, as an operator may at any time, and asserts that there is no
    /// hanging transaction: every producer that holds back the last stable offset is known to the
    /// coordinator.
    fn assert_no_hanging_transaction(&self, env: &mut Env) {
        let Some(node) = &self.node else { return };
        // Without verification the protocol allows one, which the oracles report.
        if !self.ready
            || self.is_clustered()
            || !node.view().config().transaction_partition_verification_enable
        {
            return;
        }
        let metrics = node.view().metrics();
        for held in &metrics.held {
            let is_its = |open: &OpenTransaction| open.producer_id == held.producer.producer_id;
            let has_owner = !metrics.knows_transactions || metrics.transactions.iter().any(is_its);
            if has_owner {
                continue;
            }
            let lost_marker = may_have_lost_marker(
                &env.history,
                &held.partition,
                held.producer.producer_id,
                held.producer.producer_epoch,
            );
            if !env.exempts(Exemption::DataDestroyed, lost_marker) {
                env.suspect_producer = Some(held.producer.producer_id);
                panic!(
                    "hanging transaction, unknown to the coordinator: producer {} epoch {} in {}",
                    held.producer.producer_id, held.producer.producer_epoch, held.partition
                );
            }
        }
    }

    /// Crashes the node and schedules its restart after `back_after_us`.
    pub(crate) fn crash(&mut self, env: &mut Env, restart_after_us: u64) {
        self.track_turns(env);
        self.assert_no_hanging_transaction(env);
        self.observe_settings(env);
        env.end_settings(self.process());
        if self.node.take().is_none() {
            return;
        }
        // The next incarnation reuses the ticket.
        self.crash_when_done = None;
        if matches!(self.stopping, ShutdownState::Done) {
            env.trace.heading(env.now_us, &format!("b{}", self.index), "has shut down");
            env.trace.update_timeline(|timeline| timeline.broker_stop(env.now_us, self.index));
        } else {
            self.trace_heading(env, StepKind::Crash, || match restart_after_us {
                NO_RESTART => "crashes".to_owned(),
                _ => format!("crashes, restarts in {restart_after_us} us"),
            });
        }
        env.trace.event(
            env.now_us,
            TraceEventKind::Life,
            [0, self.incarnation.into(), restart_after_us, 0],
        );
        env.history.push(env.now_us, 0, Event::Crashed);
        self.ready = false;
        self.apply_data_loss(env);
        self.note_surviving_turns(env);
        env.trace.update_story(Story::end_crash);
        env.note_crash();
        self.damage_disk(env);
        self.requests.clear();
        self.memory = None;
        self.queued_requests = 0;
        for conn in core::mem::take(&mut self.conns).into_keys() {
            env.break_link(conn);
        }
        let restart = ScheduledEvent::Restart { broker: self.index, incarnation: self.incarnation };
        if restart_after_us != NO_RESTART {
            env.queue.push(env.now_us + restart_after_us.max(1), restart);
            env.observations.idle.restart_us = env.now_us + restart_after_us;
        }
    }

    pub(super) const fn is_stopping(&self) -> bool {
        matches!(self.stopping, ShutdownState::Requested)
    }

    pub(in crate::world) fn begin_shutdown(&mut self, env: &mut Env) {
        if !self.is_stopping() {
            self.stopping = ShutdownState::Requested;
            self.trace_line(env, || "begins a clean shutdown".to_owned());
            self.handle(env, Input::Stop);
        }
    }

    /// Handles the completion of a clean shutdown.
    pub(super) fn stopped(&mut self, env: &mut Env) {
        // The shutdown is not clean if it was requested before the node was ready, or if the last
        // checkpoint could not be written: the journal is then left as it is. Data from a failed
        // journal write also remains after the last checkpoint. Replaying it would overwrite
        // records that are edited on disk while the node is down.
        let is_clean = self.ready && self.fatal_error.is_none() && !self.journal_failed;
        self.check_export(env);
        self.stopping = if is_clean { ShutdownState::Done } else { ShutdownState::NotRequested };
        let restart_us = env.scheduler().restart_delay_us();
        self.crash(env, restart_us);
    }
}
