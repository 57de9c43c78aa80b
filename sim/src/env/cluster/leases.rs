//! Checks that a broker with a bucket serves a request only under a lease that really holds.
//!
//! A broker that miscalculates its lease returns a stale response only if another broker takes over
//! at that moment. These checks use the true time and the contents of the bucket, so they do not
//! need that coincidence.

use bytes::Bytes;
use kacrab_protocol::generated::DescribeProducersRequestData;
use verdict_collections::{ChunkMap, ChunkSet};
use verdict_core::batch;
use verdict_core::cluster::{MetadataObserver, PartitionLeader};
use verdict_core::io::ConnId;
use verdict_core::types::PartitionId;
use verdict_core::wire::{Request, Response, code_of};

use super::{BrokerIncarnation, SimCluster};
use crate::env::Env;
use crate::history::Exemption;
use crate::oracles::{HarnessCheck, Oracle};
use crate::requests::{RequestKey, SIDE_TOPIC};

/// The most objects that a broker has in flight, and that can therefore follow a seal.
const IN_FLIGHT_MAX: u64 = 16;

/// The machine of a broker process. A host runs one process of a broker at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Host {
    broker: usize,
    is_replacement: bool,
}

/// A PUT that creates an object.
#[derive(Clone, Copy, Debug)]
pub(super) struct JournalPut<'a> {
    pub(super) sender: BrokerIncarnation,
    pub(super) key: &'a str,
    pub(super) data: &'a [Bytes],
    pub(super) sent_us: u64,
}

/// The leases that start with the PUT of a journal object.
#[derive(Clone, Copy, Debug)]
struct Renewal {
    writer: Host,
    sent_us: u64,
    short_us: u64,
    long_us: u64,
}

/// A request that a broker may serve only as the leader of a partition.
#[derive(Clone, Copy, Debug)]
struct LedRequest {
    host: Host,
    partition: PartitionId,
    /// The true leader when the request arrived.
    leader: Option<PartitionLeader>,
    arrived_us: u64,
    is_heartbeat: bool,
    is_describe_producers: bool,
    /// Whether the broker has asked the leader of the partition for the response.
    is_forwarded: bool,
}

/// The true leases of the brokers, and the requests that depend on them.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaseTracker {
    /// The short lease of each process. A PUT can arrive after the start of a successor that has another.
    short_leases_us: ChunkMap<BrokerIncarnation, u64>,
    /// Per host: the time without a journal object after which another broker may seal its journal.
    timeouts_us: ChunkMap<Host, u64>,
    /// Per journal object: the leases that it has renewed.
    renewals: ChunkMap<String, Renewal>,
    /// Per broker: the last time at which it learned that another has refused a connection.
    refused_us: ChunkMap<usize, u64>,
    /// The keys of the seals.
    seals: ChunkSet<String>,
    /// Per host: the time at which it sent the newest of its journal objects that exist.
    renewed_us: ChunkMap<Host, u64>,
    requests: ChunkMap<(ConnId, u32), LedRequest>,
    /// The process whose successors run on another host.
    replaced: Option<BrokerIncarnation>,
}

impl LeaseTracker {
    fn host_of(&self, process: BrokerIncarnation) -> Host {
        let BrokerIncarnation { broker, incarnation } = process;
        let is_replacement =
            self.replaced.is_some_and(|old| old.broker == broker && old.incarnation < incarnation);
        Host { broker, is_replacement }
    }

    /// Records that the bucket stores an object in a live broker's journal. Asserts that a process
    /// on another host has waited for the lease before sending it, which is the short one only after a refusal.
    pub(super) fn on_journal_put(&mut self, observer: &MetadataObserver, put: JournalPut<'_>) {
        let JournalPut { sender, key, data, sent_us } = put;
        let Some((prefix, number)) = key.rsplit_once("/journal/") else { return };
        let Some(owner) = observer.owner_of(key) else { return };
        let host = self.host_of(sender);
        if owner == host.broker as i32 + 1 && !MetadataObserver::is_seal(&batch::join(data)) {
            let long_us = observer.lease_ms(owner).unwrap_or(0) * 1_000;
            let short_us = self.short_leases_us.get(&sender).map_or(long_us, |us| long_us.min(*us));
            let renewal = Renewal { writer: host, sent_us, short_us, long_us };
            self.renewals.entry(key.to_owned()).or_insert(renewal);
            let renewed_us = self.renewed_us.entry(host).or_default();
            *renewed_us = sent_us.max(*renewed_us);
            return;
        }
        let Ok(number) = number.parse::<u64>() else { return };
        let key_before = |count| format!("{prefix}/journal/{:020}", number.saturating_sub(count));
        // The journal ends at its first seal, so an object that was in flight then has renewed no lease.
        let has_ended =
            self.seals.range(key_before(IN_FLIGHT_MAX)..key.to_owned()).next().is_some();
        // A late seal in place of a deleted object ends nothing.
        if !self.renewals.contains_key(key) {
            self.seals.insert(key.to_owned());
        }
        let Some(renewal) = self.renewals.get(&key_before(1)).filter(|_| !has_ended) else {
            return;
        };
        let was_refused = self.refused_us.get(&host.broker) > Some(&renewal.sent_us);
        let expiry_us =
            renewal.sent_us + if was_refused { renewal.short_us } else { renewal.long_us };
        assert!(
            renewal.writer == host || sent_us >= expiry_us,
            "b{} sent the seal {key} at {sent_us} us, but the lease lasts until {expiry_us} us",
            host.broker
        );
    }

    pub(super) fn discard_requests(&mut self, conn: ConnId) {
        self.requests.retain(|(of, _), _| *of != conn);
    }
}

impl SimCluster {
    pub(crate) fn note_refusal(&mut self, refused: usize, now_us: u64) {
        self.leases.refused_us.insert(refused, now_us);
    }

    /// Records the short lease with which a broker starts.
    pub(crate) fn set_lease(&mut self, process: BrokerIncarnation, lease_ms: u64) {
        self.leases.short_leases_us.insert(process, lease_ms * 1_000);
        self.leases.timeouts_us.insert(self.leases.host_of(process), lease_ms * 1_100);
    }

    /// Records that a broker has sent a DescribeProducers request to another broker.
    pub(crate) fn note_describe_forwarded(
        &mut self,
        from: usize,
        sent: &DescribeProducersRequestData,
    ) {
        for topic in &sent.topics {
            for index in &topic.partition_indexes {
                let partition = self.partition_named(topic.name.as_str(), *index);
                for request in self.leases.requests.values_mut() {
                    request.is_forwarded |= request.is_describe_producers
                        && request.host.broker == from
                        && Some(request.partition) == partition;
                }
            }
        }
    }

    /// Records that the successors of a process run on another host.
    pub(crate) const fn note_replaced(&mut self, process: BrokerIncarnation) {
        self.leases.replaced = Some(process);
    }

    /// Records that a broker has started to handle a request.
    pub(super) fn track_lease(
        &mut self,
        process: BrokerIncarnation,
        key: RequestKey,
        request: &Request,
        now_us: u64,
    ) {
        let is_heartbeat = matches!(request, Request::Heartbeat(_));
        let Some(partition) = self.target(request) else { return };
        let host = self.leases.host_of(process);
        // A follower needs its own lease, but not the leadership.
        let leader = self.leader(partition).filter(|_| !self.may_follow(host.broker, request));
        let is_describe_producers = matches!(request, Request::DescribeProducers(_));
        let request = LedRequest {
            host,
            partition,
            leader,
            arrived_us: now_us,
            is_heartbeat,
            is_describe_producers,
            is_forwarded: false,
        };
        self.leases.requests.insert((key.conn, key.corr), request);
    }

    fn needs_no_leadership(&self, request: LedRequest) -> bool {
        // A broker may not know yet that the side topic has been deleted or recreated.
        request.is_heartbeat || [SIDE_TOPIC, ""].contains(&self.topic_of(request.partition))
    }

    /// Returns the reason why a broker had no right to serve a request, if there is one.
    fn lease_violation(&self, request: LedRequest) -> Option<String> {
        let LedRequest { host, partition, leader, arrived_us, .. } = request;
        let topic = self.topic_of(partition);

        let name = || format!("{topic}-{}", partition.partition);
        let is_other =
            |leader: &PartitionLeader| leader.epoch >= 0 && leader.node != host.broker as i32 + 1;
        if let Some(other) =
            leader.filter(|other| is_other(other) && leader == self.leader(partition))
        {
            let name = name();
            let node = other.node - 1;
            let epoch = other.epoch;
            return Some(format!(
                "b{node} has led {name} at epoch {epoch} since before it arrived"
            ));
        }
        let renewed_us = self.leases.renewed_us.get(&host).copied().unwrap_or(0);
        let timeout_us = self.leases.timeouts_us.get(&host).copied().unwrap_or(0);
        (arrived_us >= renewed_us + timeout_us).then(|| {
            format!(
                "it arrived at {arrived_us} us, the broker sent its newest journal object at \
                 {renewed_us} us, and another broker may take over {} after {} us",
                name(),
                timeout_us
            )
        })
    }
}

impl Env {
    /// Checks a response that a broker is about to send to a client.
    pub(crate) fn check_lease(&mut self, key: RequestKey, api: &str, response: &Response) {
        let Some(cluster) = &mut self.cluster else { return };
        let Some(request) = cluster.leases.requests.remove(&(key.conn, key.corr)) else { return };
        if code_of(response) != 0 {
            return;
        }
        let violation = cluster.lease_violation(request);
        let has_lease = cluster.lease_violation(LedRequest { leader: None, ..request }).is_none();
        let is_exempt = (has_lease || request.is_heartbeat) && cluster.needs_no_leadership(request);
        self.note_checked(Oracle::Leases);
        if let Some(reason) = violation
            && !self.exempts(Exemption::UncheckedLease, is_exempt)
            && !self.exempts(Exemption::ForwardedDescribe, request.is_forwarded)
        {
            let what = format!("b{} served a {api} request, but {reason}", request.host.broker);
            self.note(0, HarnessCheck::LEASES.failed(&what));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::TOPIC;

    /// Returns the violation if a broker serves a request for a partition that b1 leads. Both
    /// brokers last renewed their lease of 1 s at time 0.
    fn violation(broker: usize, arrived_us: u64) -> Option<String> {
        let mut cluster = SimCluster::new(2, Vec::new(), 1, (1, 1), 0);
        cluster.set_lease(BrokerIncarnation { broker, incarnation: 1 }, 1_000);
        let partition = cluster.partition_named(TOPIC, 0).unwrap();
        let leader = cluster.leader(partition);
        cluster.lease_violation(LedRequest {
            is_heartbeat: false,
            is_describe_producers: false,
            is_forwarded: false,
            host: Host { broker, is_replacement: false },
            partition,
            leader,
            arrived_us,
        })
    }

    #[test]
    fn leader_may_serve_only_until_it_can_be_sealed() {
        assert_eq!(violation(1, 1_099_999), None);
        assert!(violation(1, 1_100_000).unwrap().contains("another broker may take over t-0"));
    }

    #[test]
    fn only_a_heartbeat_needs_no_leadership_for_a_permanent_topic() {
        let cluster = SimCluster::new(2, Vec::new(), 1, (1, 1), 0);
        let partition = cluster.partition_named(TOPIC, 0).unwrap();
        for is_heartbeat in [false, true] {
            let request = LedRequest {
                is_heartbeat,
                is_describe_producers: false,
                is_forwarded: false,
                host: Host { broker: 0, is_replacement: false },
                partition,
                leader: None,
                arrived_us: 0,
            };
            assert_eq!(cluster.needs_no_leadership(request), is_heartbeat);
        }
    }

    #[test]
    fn replaced_leader_may_not_serve() {
        assert!(violation(0, 5).unwrap().starts_with("b1 has led t-0"));
    }
}
