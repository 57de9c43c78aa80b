//! Injects faults into the cluster, observes their effect as a client would, and heals them.

use std::time::Duration;

use madsim::net::NetSim;
use madsim::rand::seq::SliceRandom;
use madsim::rand::{Rng, thread_rng};
use madsim::runtime::Handle;
use madsim::task::NodeId;
use tokio::time::timeout;

use super::broker::{Broker, LEASE_MS, PartitionLeader};
use super::bucket::{Bucket, RequestFault};
use super::clients::{Clients, PRODUCERS, TOPIC};
use super::wait::sleep_ms;

/// A kind of fault. Its target is a broker that leads a partition.
#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    /// Kills the target and restarts it after the others have taken over.
    Kill,
    /// Kills the target, and sometimes all brokers, and restarts them before their leases expire.
    KillAndRestart,
    /// Stops the target gracefully and restarts it.
    GracefulStop,
    /// Pauses the target until the others have taken over.
    Pause,
    /// Separates the target from the other brokers until it has handed over its partitions.
    BrokerPartition,
    /// Separates the target from a producer, sometimes for longer than the request timeout.
    ClientPartition,
    /// Separates the target from the bucket until the others have taken over.
    BucketPartition,
}

impl Fault {
    pub(super) const ALL: [Self; 7] = [
        Self::Kill,
        Self::KillAndRestart,
        Self::GracefulStop,
        Self::Pause,
        Self::BrokerPartition,
        Self::ClientPartition,
        Self::BucketPartition,
    ];
}

/// The system under test and its clients.
pub(super) struct Cluster {
    pub(super) brokers: [Broker; 3],
    pub(super) bucket: Bucket,
    pub(super) clients: Clients,
}

impl Cluster {
    /// Waits until every broker is ready and leads a partition, and every client makes progress.
    /// Progress alone would not show that a broker has recovered, because two brokers suffice.
    pub(super) async fn wait_for_recovery(&self, context: &str) {
        for broker in &self.brokers {
            broker.wait_until_ready().await;
        }
        let goal = format!("every broker leads a partition {context}");
        let all_lead = |leaders: &[PartitionLeader]| {
            self.brokers.iter().all(|broker| leaders.iter().any(|it| it.id == broker.id))
        };
        for broker in &self.brokers {
            broker.wait_for_leaders(None, &goal, all_lead).await;
        }
        self.clients.wait_for_progress(context).await;
    }

    /// Injects a fault and heals it. Returns whether it had its expected effect. Panics if the
    /// effect is a takeover and does not occur.
    pub(super) async fn inject(&self, fault: Fault) -> bool {
        let leaders = self.brokers[0].current_leaders(TOPIC).await;
        let leader = leaders.choose(&mut thread_rng()).expect("the topic has partitions").id;
        let target = self.brokers.iter().find(|it| it.id == leader).expect("a known broker");
        println!("{:.1?}: injecting {fault:?} into broker {}", self.clients.elapsed(), target.id);
        match fault {
            Fault::KillAndRestart => return self.kill_and_restart(target, &leaders).await,
            Fault::GracefulStop => return self.stop_and_restart(target).await,
            Fault::ClientPartition => return self.separate_from_producer(target).await,
            Fault::Kill => {
                target.kill();
                self.wait_for_takeover(target, fault).await;
                target.restart();
            }
            Fault::Pause => {
                Handle::current().pause(target.node);
                self.wait_for_takeover(target, fault).await;
                Handle::current().resume(target.node);
            }
            Fault::BrokerPartition => {
                let partition =
                    NetworkPartition::start(target, self.others(target).map(|it| it.node));
                self.wait_for_takeover(target, fault).await;
                partition.heal();
            }
            Fault::BucketPartition => {
                use RequestFault::{Rejected, RequestLost, ResponseLost};
                let outage = [Rejected, RequestLost, ResponseLost][thread_rng().gen_range(0..3)];
                self.bucket.start_outage(target.id, outage);
                self.wait_for_takeover(target, fault).await;
                self.bucket.end_outage(target.id);
            }
        }
        true
    }

    /// Returns whether a partition of the target has a new leader epoch afterwards.
    async fn kill_and_restart(&self, target: &Broker, before: &[PartitionLeader]) -> bool {
        let kills_all = thread_rng().gen_bool(0.5);
        let killed = || self.brokers.iter().filter(|it| kills_all || it.id == target.id);
        killed().for_each(Broker::kill);
        sleep_ms(1..LEASE_MS / 2).await;
        killed().for_each(Broker::restart);
        target.wait_until_ready().await;
        let after = target.current_leaders(TOPIC).await;
        before.iter().zip(after).any(|(old, new)| old.id == target.id && new.epoch > old.epoch)
    }

    /// Returns whether the target handed over its partitions, so that the other brokers did not
    /// have to wait for its lease to expire.
    async fn stop_and_restart(&self, target: &Broker) -> bool {
        target.stop().await;
        let moved = timeout(Duration::from_millis(LEASE_MS / 3), self.wait_for_new_leaders(target));
        let has_handed_over = moved.await.is_ok();
        target.restart();
        has_handed_over
    }

    /// Returns whether the producer stalled. Every transaction writes to the target, so only the
    /// one in progress can end.
    async fn separate_from_producer(&self, target: &Broker) -> bool {
        let producer = thread_rng().gen_range(1..=PRODUCERS);
        let before = self.clients.completed(producer);
        let partition = NetworkPartition::start(target, [self.clients.node(producer)]);
        sleep_ms(4_000..13_000).await;
        partition.heal();
        self.clients.completed(producer) <= before + 1
    }

    /// Waits until other brokers lead the target's partitions and the clients use them.
    async fn wait_for_takeover(&self, target: &Broker, fault: Fault) {
        self.wait_for_new_leaders(target).await;
        self.clients.wait_for_progress(&format!("during {fault:?} of broker {}", target.id)).await;
    }

    async fn wait_for_new_leaders(&self, target: &Broker) {
        let other = self.others(target).next().expect("the cluster has several brokers");
        let goal = format!("other brokers lead the partitions of broker {}", target.id);
        let have_moved = |leaders: &[PartitionLeader]| leaders.iter().all(|it| it.id != target.id);
        other.wait_for_leaders(Some(TOPIC), &goal, have_moved).await;
    }

    fn others(&self, target: &Broker) -> impl Iterator<Item = &Broker> {
        let id = target.id;
        self.brokers.iter().filter(move |broker| broker.id != id)
    }
}

/// The blocked links between a broker and other nodes, as pairs of source and destination.
struct NetworkPartition(Vec<(NodeId, NodeId)>);

impl NetworkPartition {
    /// Blocks the broker's outgoing traffic, its incoming traffic, or both.
    fn start(broker: &Broker, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let directions = [(true, false), (false, true), (true, true)];
        let (outgoing, incoming) = directions[thread_rng().gen_range(0..directions.len())];
        let mut links = Vec::new();
        for node in nodes {
            links.extend(outgoing.then_some((broker.node, node)));
            links.extend(incoming.then_some((node, broker.node)));
        }
        for &(source, destination) in &links {
            NetSim::current().clog_link(source, destination);
        }
        Self(links)
    }

    fn heal(self) {
        for (source, destination) in self.0 {
            NetSim::current().unclog_link(source, destination);
        }
    }
}
