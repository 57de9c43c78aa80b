//! Changes partition leaders, and notifies the old leader and the other brokers after independent
//! delays.

use verdict_core::cluster::PartitionLeader;
use verdict_core::types::{PartitionId, TRANSACTION_STATE_TOPIC};
use verdict_page::StepKind;

use super::SimCluster;
use crate::env::Env;
use crate::env::event_queue::{EventQueue, ScheduledEvent};
use crate::env::scheduler::Scheduler;
use crate::faults::Fault;
use crate::faults::choices::{Choices, Label};

impl SimCluster {
    /// Returns whether the leader of a partition is a transaction coordinator.
    pub(crate) fn is_txn_coordinator_partition(&self, id: PartitionId) -> bool {
        self.topic_of(id) == TRANSACTION_STATE_TOPIC
    }

    /// Notifies each broker of a partition's new leader after its own delay.
    fn announce_leader(&mut self, scheduler: &mut Scheduler<'_>, id: PartitionId, to: usize) {
        self.schedule_leader_update(scheduler, to);
        for other in (0..self.size).filter(|other| *other != to) {
            if scheduler.fires(Fault::LeaderUpdateLate) {
                let until =
                    scheduler.now_us + scheduler.choices.between(Label::News, 100_000, 6_000_000);
                self.hidden_until_us.insert((other, id), until);
                scheduler.queue.push(until, ScheduledEvent::LeaderUpdate { broker: other });
            } else {
                self.schedule_leader_update(scheduler, other);
            }
        }
    }

    /// Schedules a leader update for a broker.
    fn schedule_leader_update(&mut self, scheduler: &mut Scheduler<'_>, broker: usize) {
        let at = scheduler.now_us + scheduler.choices.between(Label::News, 100, 10_000);
        let planned = &mut self.next_update_us[broker];
        if planned.is_none_or(|planned| planned > at) {
            *planned = Some(at);
            scheduler.queue.push(at, ScheduledEvent::LeaderUpdate { broker });
        }
    }

    /// Ends the outages of the bucket, or without one, all network partitions and delayed leader
    /// updates. With a bucket, a partition between brokers lasts until its drawn end.
    pub(crate) fn heal(&mut self, queue: &mut EventQueue, now_us: u64) {
        if let Some(bucket) = &mut self.bucket {
            return bucket.heal();
        }
        self.hidden_until_us.clear();
        self.peers.heal();
        for broker in 0..self.size {
            self.next_update_us[broker] = None;
            queue.push(now_us, ScheduledEvent::LeaderUpdate { broker });
        }
    }
}

impl Env {
    /// Changes the leader of a partition. The old leader and the other brokers are notified after
    /// independent delays.
    pub(crate) fn move_leader(&mut self, id: PartitionId, to: usize) {
        if self.has_bucket() {
            let partition = self.cluster_mut().name_of(id);
            return self.reassign(to, &[(partition, to)]);
        }
        let Some(leader) = self.cluster_mut().leader_mut(id) else { return };
        let old = leader.node as usize - 1;
        *leader = PartitionLeader { node: to as i32 + 1, epoch: leader.epoch + 1 };
        let epoch = leader.epoch;
        let now_us = self.now_us;
        if self.trace.wants_lines() {
            let text = format!("leadership of {id:?} moves from b{old} to b{to} at epoch {epoch}");
            self.trace.line(now_us, "world", &text);
        }
        let topic = self.cluster_mut().topic_of(id).to_owned();
        self.trace.update_timeline(|timeline| {
            let partition = format!("{topic}-{}", id.partition);
            if old == to {
                timeline.broker_minor(now_us, to, &format!("leads {partition}"));
            } else {
                let text = format!("replaces b{old} as leader of {partition}");
                timeline.broker(now_us, to, StepKind::Note, &text);
            }
        });
        self.maybe_age_epochs(id);
        self.note_leader_change(id);
        self.with_cluster(|cluster, scheduler| cluster.announce_leader(scheduler, id, to));
    }

    /// Moves the leadership of a random partition to a random broker.
    pub(crate) fn move_random_leader(&mut self) {
        let led = self.cluster_mut().leaders();
        if led.is_empty() {
            return;
        }
        let size = self.cluster_mut().size as u32;
        // Half of the moves are restricted to the transaction coordinators' partitions.
        let internal = self.choices.below(Label::Move, 2) == 0;
        let (_, transactions) = self.cluster_mut().internal_partitions;
        let candidates =
            if internal { &led[..led.len().min(transactions as usize)] } else { &led[..] };
        let (id, _) = candidates[self.choices.below(Label::Move, candidates.len() as u32) as usize];
        let to = self.choices.below(Label::Move, size) as usize;
        self.move_leader(id, to);
    }

    /// Changes the leader of the given partition. The other brokers are notified after `late_us`.
    /// With a bucket, they cannot reach it for that long, and the new leader takes over from them.
    pub(crate) fn move_leader_by_name(
        &mut self,
        topic: &str,
        partition: i32,
        to: usize,
        late_us: u64,
    ) -> Result<(), &'static str> {
        let cluster = self.cluster.as_mut().ok_or("the broker is not clustered")?;
        let id = cluster.partition_named(topic, partition).ok_or("the partition did not exist")?;
        let until = self.now_us + late_us;
        for other in (0..cluster.size).filter(|other| late_us > 0 && *other != to) {
            if self.has_bucket() {
                self.with_bucket(|bucket, scheduler| bucket.cut_off(scheduler, other, until));
                continue;
            }
            self.cluster_mut().hidden_until_us.insert((other, id), until);
            self.queue.push(until, ScheduledEvent::LeaderUpdate { broker: other });
        }
        self.move_leader(id, to);
        Ok(())
    }

    /// Handles a broker becoming ready: each partition that it led gets a new leader epoch, and
    /// sometimes a new leader.
    pub(crate) fn on_broker_ready(&mut self, broker: usize) {
        self.holds.on_step(crate::env::holds::ProtocolStep::Restart);
        if self.cluster.is_none() || self.has_bucket() {
            return;
        }
        self.cluster_mut().sent_epochs[broker].clear();
        self.cluster_mut().known_leaders[broker].clear();
        self.cluster_mut().stale_tracker.reset_broker(broker);
        self.cluster_mut().next_update_us[broker] = None;
        let moves =
            self.choices.chance(Label::LeaderMoves, self.profile.rate_of(Fault::MoveLeader) * 20);
        for (id, leader) in self.cluster_mut().leaders() {
            if leader.node == broker as i32 + 1 {
                let size = self.cluster_mut().size as u32;
                let to =
                    if moves { self.choices.below(Label::Move, size) as usize } else { broker };
                self.move_leader(id, to);
            }
        }
        self.with_cluster(|cluster, scheduler| cluster.schedule_leader_update(scheduler, broker));
    }

    /// Handles a broker resigning as the leader of a partition.
    pub(crate) fn resigned(&mut self, broker: usize, id: PartitionId, epoch: i32) {
        let led = self.cluster_mut().leader_mut(id).copied();
        if led == Some(PartitionLeader { node: broker as i32 + 1, epoch }) {
            let size = self.cluster_mut().size as u32;
            let to = self.choices.below(Label::Move, size) as usize;
            self.move_leader(id, to);
        }
    }
}
