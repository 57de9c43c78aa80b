//! Faults that outlast the usual work phase: a long outage, and faults that never end.

use verdict_core::health::{Health, HealthProblem};

use super::broker::NO_RESTART;
use super::{RunPhase, World};
use crate::env::cluster::bucket::SimBucket;
use crate::env::long_outage::LongOutage;
use crate::faults::choices::{Choices, Label};
use crate::faults::{Fault, FaultProfile};
use crate::history::{ClientId, Exemption};

/// The time for which clients keep retrying in a long outage. It exceeds their delivery timeout.
const ACTIVE_US: u64 = 20_000_000;
/// The time for which clients and faults are active before and after the end of a long outage.
const RECOVERY_US: u64 = 1_500_000;
/// An upper bound on the events of idle brokers.
const IDLE_EVENTS_PER_MS: u64 = 3;
/// The time in which a cluster must route around a permanent fault. The constant part allows for
/// messages that were delayed before the other faults stopped, and for the shortest timeouts.
const REROUTE_LEASES: u64 = 6;
const REROUTE_US: u64 = 4_000_000;
const AVAILABILITY_CHECK_US: u64 = 100_000;
/// Longer than the timeouts of other requests ever become in a fast bucket.
const SLOW_LIST_US: u64 = 4_500_000;
/// The time for the LISTs of a startup and the takeovers after it. The first of each prefix times
/// out three times.
const SLOW_LISTS_US: u64 = 120_000_000;

/// The faults that remain after the work phase.
#[derive(Clone, Debug, Default)]
pub(crate) struct PermanentFault {
    pub(super) description: String,
    /// The broker whose disk is full.
    full_disk: Option<usize>,
    /// A takeover then only has to finish in time for the liveness check.
    /// The last time at which the fault did not keep any partition from being served.
    available_us: u64,
    checked_us: u64,
}

/// The state in which a permanent fault leaves a broker.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Permanent {
    Down,
    WithoutBucket,
    Partitioned,
    FullDisk,
    Unresolvable,
    BrokenLinks,
    DownWithSlowListings,
}

const PERMANENT_FAULTS: [(u32, Permanent); 7] = [
    (1, Permanent::Down),
    (1, Permanent::WithoutBucket),
    (1, Permanent::Partitioned),
    (1, Permanent::FullDisk),
    (1, Permanent::Unresolvable),
    (1, Permanent::BrokenLinks),
    (1, Permanent::DownWithSlowListings),
];

const SECOND_FAULTS: [(u32, Option<Permanent>); 4] = [
    (3, None),
    (1, Some(Permanent::FullDisk)),
    (1, Some(Permanent::Partitioned)),
    (1, Some(Permanent::Unresolvable)),
];

impl World {
    /// Returns whether a long outage extends the work phase. In the middle of the outage, the
    /// clients and the other faults are paused, so that only the brokers' retries are simulated.
    pub(super) fn follow_long_outage(&mut self) -> bool {
        let LongOutage::Drawn { from_us, until_us } = self.env.long_outage else { return false };
        let now_us = self.env.now_us;
        let resume_us = until_us - RECOVERY_US;
        if (from_us + ACTIVE_US..resume_us).contains(&now_us) {
            if self.paused_profile.is_none() {
                let profile = core::mem::replace(&mut self.env.profile, FaultProfile::no_faults());
                self.paused_profile = Some(profile);
                self.events_max += (resume_us - now_us) / 1_000 * IDLE_EVENTS_PER_MS;
            }
            for client in 0..self.clients.len() as ClientId {
                // Extending a pause would reorder the events that it has deferred.
                if self.env.paused.get(&client).is_none_or(|&until_us| until_us < now_us) {
                    self.env.pause(client, resume_us);
                }
            }
        } else if let Some(profile) = self.paused_profile.take() {
            self.env.profile = profile;
        }
        now_us < until_us + RECOVERY_US
    }

    /// May leave brokers of a cluster down, with a full disk, or cut off from the bucket or from
    /// other brokers, for the rest of the run. The others must make progress without them.
    pub(super) fn draw_permanent_fault(&mut self, profile: &FaultProfile) {
        let env = &mut self.env;
        let count = self.brokers.len();
        if count < 2 || !env.has_bucket() || !profile.fires(Fault::PermanentFault, &mut env.choices)
        {
            return;
        }
        let broker = env.choices.below(Label::PermanentKind, count as u32) as usize;
        let kind = env.choices.weighted(Label::PermanentKind, &PERMANENT_FAULTS);
        let mut fault = PermanentFault {
            available_us: env.now_us,
            checked_us: env.now_us,
            ..PermanentFault::default()
        };
        self.inject_permanent(&mut fault, broker, kind);
        // One broker stays healthy.
        if count > 2
            && let Some(second) = self.env.choices.weighted(Label::SecondPermanent, &SECOND_FAULTS)
            && second != kind
        {
            self.inject_permanent(&mut fault, (broker + 1) % count, second);
        }
        self.permanent_fault = Some(fault);
        // Otherwise it could take the place of a broker that is down, at an address that is too.
        self.kill_replaced();
    }

    fn inject_permanent(&mut self, all: &mut PermanentFault, broker: usize, kind: Permanent) {
        let env = &mut self.env;
        let count = self.brokers.len();
        let others: Vec<usize> = (0..count).filter(|other| *other != broker).collect();
        let has_slow_listings = kind == Permanent::DownWithSlowListings;
        env.has_slow_listings |= has_slow_listings;
        if env.exempts(Exemption::SlowListings, has_slow_listings) {
            env.with_bucket(|bucket, _| bucket.delay_listings(SLOW_LIST_US));
        }
        let (fault, serves_clients) = match kind {
            Permanent::Down | Permanent::DownWithSlowListings => {
                self.brokers[broker].stays_down = true;
                self.brokers[broker].crash(env, NO_RESTART);
                (if has_slow_listings { "is down, and LISTs are slow," } else { "is down" }, false)
            }
            Permanent::WithoutBucket => {
                env.with_bucket(|bucket, scheduler| bucket.cut_off(scheduler, broker, u64::MAX));
                ("cannot reach the bucket", false)
            }
            Permanent::FullDisk => {
                self.brokers[broker].disk.fill_until(u64::MAX);
                all.full_disk = Some(broker);
                ("has a full disk", true)
            }
            Permanent::Unresolvable => {
                let peers = &mut env.cluster.as_mut().expect("the world has a bucket").peers;
                others.iter().for_each(|other| peers.make_unreachable(*other, broker, u64::MAX));
                ("has a name that does not resolve", true)
            }
            Permanent::BrokenLinks => {
                let peers = &mut env.cluster.as_mut().expect("the world has a bucket").peers;
                peers.make_unreachable(broker, others[0], u64::MAX);
                for (from, to) in links(count) {
                    if env.choices.below(Label::PermanentKind, 4) == 3 {
                        peers.make_unreachable(from, to, u64::MAX);
                    }
                }
                ("and maybe others cannot reach some brokers", true)
            }
            Permanent::Partitioned => {
                env.with_cluster(|cluster, scheduler| {
                    cluster.peers.cut(scheduler, broker, &others, u64::MAX);
                });
                ("is partitioned from the other brokers", true)
            }
        };
        if let Some(cluster) = env.cluster.as_mut()
            && !serves_clients
        {
            cluster.failed_broker = Some(broker);
        }
        let text = format!("b{broker} {fault} for the rest of the run");
        if env.trace.wants_lines() {
            env.trace.line(env.now_us, "world", &text);
        }
        if !all.description.is_empty() {
            all.description += ", and ";
        }
        all.description += &text;
    }

    /// Returns the time that slow LISTs may add to a phase.
    pub(super) fn listing_slack_us(&self) -> u64 {
        if self.env.has_slow_listings { SLOW_LISTS_US } else { 0 }
    }

    /// Frees a full disk and speeds up LISTs, because the checks that follow the audit write to every
    /// broker and restart them.
    pub(super) fn end_storage_faults(&mut self) {
        if self.env.has_slow_listings {
            self.env.with_bucket(|bucket, _| bucket.delay_listings(0));
        }
        if let Some(broker) = self.permanent_fault.as_mut().and_then(|fault| fault.full_disk.take())
        {
            self.brokers[broker].disk.fill_until(0);
        }
    }

    /// Checks that the cluster routes around a permanent fault in time, and reports it. The liveness
    /// check then shows that the remaining leaders commit.
    pub(super) fn check_availability(&mut self) {
        let now_us = self.env.now_us;
        let is_due = |fault: &&PermanentFault| now_us >= fault.checked_us + AVAILABILITY_CHECK_US;
        let Some(fault) = self.permanent_fault.as_ref().filter(is_due) else { return };
        if self.env.has_slow_listings
            || !(RunPhase::WindDown..=RunPhase::Follow).contains(&self.phase)
        {
            return;
        }
        let obstacle = self.obstacle(fault).filter(|_| !self.is_recovering_from_other_faults());
        self.count_health_exemptions();
        let fault = self.permanent_fault.as_mut().expect("it was just used");
        fault.checked_us = now_us;
        let Some(obstacle) = obstacle else {
            fault.available_us = now_us;
            return;
        };
        let lease_ms = self.env.bucket().map_or(0, SimBucket::longest_lease_ms);
        if now_us - fault.available_us > REROUTE_LEASES * lease_ms * 1_000 + REROUTE_US {
            let ms = (now_us - fault.available_us) / 1_000;
            self.report_stuck(&format!("for {ms} ms, with a lease of {lease_ms} ms, {obstacle}"));
        }
    }

    /// Checks the state in which the permanent faults leave the cluster. A short run ends before
    /// [`Self::check_availability`] could object.
    pub(crate) fn check_rerouted(&self) -> Result<(), String> {
        let Some(fault) = &self.permanent_fault else { return Ok(()) };
        self.obstacle(fault)
            .map_or(Ok(()), |obstacle| Err(format!("{}, and {obstacle}", fault.description)))
    }

    fn is_recovering_from_other_faults(&self) -> bool {
        let failed = self.env.cluster.as_ref().and_then(|cluster| cluster.failed_broker);
        self.brokers.iter().any(|broker| {
            let is_down = broker.node.is_none() || broker.fatal_error.is_some();
            broker.paused_until_us() > self.env.now_us || (is_down && Some(broker.index) != failed)
        })
    }

    /// Counts the exemptions that [`Self::obstacle`] applies to the current state.
    pub(crate) fn count_health_exemptions(&mut self) {
        let has_any = links(self.brokers.len()).any(|(from, to)| self.is_unknown_peer(from, to));
        self.env.exempts(Exemption::UnknownPeer, has_any);
        let has_left = (0..self.brokers.len()).any(|broker| self.has_left_without_bucket(broker));
        self.env.exempts(Exemption::LeftCluster, has_left);
    }

    fn has_left_without_bucket(&self, broker: usize) -> bool {
        self.env.cluster.as_ref().is_some_and(|cluster| cluster.failed_broker == Some(broker))
            && self.brokers[broker].node.as_ref().is_some_and(|it| it.view().has_left_cluster())
    }

    /// Returns whether a broker does not know of one that it cannot reach, because it has lost the bucket or
    /// the other has not joined.
    fn is_unknown_peer(&self, from: usize, to: usize) -> bool {
        let (Some(cluster), Some(node)) = (&self.env.cluster, &self.brokers[from].node) else {
            return false;
        };
        let has_joined =
            self.brokers[to].node.as_ref().is_none_or(|it| it.view().health().is_ready());
        (cluster.failed_broker == Some(from) || !has_joined)
            && cluster.peers.never_reaches(from, to)
            && node.view().members().iter().all(|it| it.id != to as i32 + 1)
    }

    /// Describes how the fault still affects the leaders, or is not reported.
    fn obstacle(&self, fault: &PermanentFault) -> Option<String> {
        let cluster = self.env.cluster.as_ref()?;
        let leaders = cluster.leading_brokers();
        for broker in &self.brokers {
            let from = broker.index;
            let health = broker.node.as_ref().map(|node| node.view().health());
            let reports = |problem| health.is_none_or(|health| health.has(problem));
            let has_failed = cluster.failed_broker == Some(from);
            let is_full = fault.full_disk == Some(from) && reports(HealthProblem::DiskFull);
            if (has_failed || is_full) && leaders.contains(&from) {
                return Some(format!("b{from} leads partitions that it cannot serve"));
            }
            let is_ready = health.is_some_and(Health::is_ready);
            if is_ready && (has_failed || is_full || reports(HealthProblem::Isolated)) {
                return Some(format!("b{from} is ready, but cannot serve clients"));
            }
            if !is_ready && leaders.contains(&from) {
                return Some(format!("b{from} leads partitions, but is not ready"));
            }
            if self.has_left_without_bucket(from) {
                continue;
            }
            let is_outside = reports(HealthProblem::NotJoined);
            if has_failed && !is_outside && !reports(HealthProblem::BucketUnreachable) {
                return Some(format!("b{from} does not report that it cannot reach the bucket"));
            }
            for to in (0..cluster.size).filter(|to| cluster.peers.never_reaches(from, *to)) {
                if leaders.contains(&from) && leaders.contains(&to) {
                    return Some(format!("the leader b{from} cannot reach the leader b{to}"));
                }
                if !reports(HealthProblem::PeerUnreachable) && !self.is_unknown_peer(from, to) {
                    return Some(format!("b{from} does not report that it cannot reach b{to}"));
                }
            }
        }
        None
    }
}

/// Returns both directions of every link between the brokers.
fn links(count: usize) -> impl Iterator<Item = (usize, usize)> {
    let pairs = (0..count).flat_map(move |from| (0..count).map(move |to| (from, to)));
    pairs.filter(|(from, to)| from != to)
}
