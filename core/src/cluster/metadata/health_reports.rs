//! The faults that brokers publish, and the choice of the brokers that should lead partitions.
//!
//! A transaction can span any two leaders, so they must all reach each other. Every broker derives
//! the same set from the same reports. The set does not depend on who is isolated now, so it changes
//! only when a report does.
//!
//! Reports are not part of the cluster's state or its snapshots, and releases up to a7595ec9 ignore
//! them. A broker repeats its report whenever another one joins.

use alloc::vec::Vec;

use verdict_collections::{ChunkMap, ChunkSet};

use crate::cluster::Incarnation;

/// The faults of one broker. The default has none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct HealthReport {
    /// The brokers that write to the bucket, but do not respond to this one.
    pub(crate) cannot_reach: Vec<Incarnation>,
    /// Whether no broker pings this one. Brokers of earlier releases would not report that.
    pub(crate) is_unreached: bool,
    pub(crate) has_failing_disk: bool,
}

/// The latest report of each live broker.
#[derive(Clone, Debug, Default)]
pub(crate) struct HealthReports(ChunkMap<Incarnation, HealthReport>);

impl HealthReports {
    /// Adds the brokers that have joined and drops those that have left. Returns whether one has
    /// joined.
    pub(crate) fn set_brokers(&mut self, live: impl Iterator<Item = Incarnation>) -> bool {
        let mut known = core::mem::take(&mut self.0);
        let mut has_new = false;
        for incarnation in live {
            let report = known.remove(&incarnation);
            has_new |= report.is_none();
            self.0.insert(incarnation, report.unwrap_or_default());
        }
        has_new
    }

    /// Replaces the report of a live broker.
    pub(crate) fn insert(&mut self, writer: Incarnation, report: HealthReport) {
        if let Some(known) = self.0.get_mut(&writer) {
            *known = report;
        }
    }

    pub(crate) fn get(&self, broker: Incarnation) -> Option<&HealthReport> {
        self.0.get(&broker)
    }

    fn cannot_reach(&self, from: Incarnation, to: Incarnation) -> bool {
        from != to
            && (self.get(from).is_some_and(|it| it.cannot_reach.contains(&to))
                || self.get(to).is_some_and(|it| it.is_unreached))
    }

    /// Returns whether the link between two brokers is broken in at least one direction.
    pub(crate) fn is_cut(&self, one: Incarnation, other: Incarnation) -> bool {
        self.cannot_reach(one, other) || self.cannot_reach(other, one)
    }

    /// Returns whether any broker cannot reach this one.
    pub(crate) fn is_unreachable(&self, broker: Incarnation) -> bool {
        self.0.keys().any(|from| self.cannot_reach(*from, broker))
    }

    /// Returns the brokers that should lead partitions. There is one as long as any broker is live.
    pub(crate) fn usable(&self) -> ChunkSet<Incarnation> {
        let all_disks_fail = self.0.values().all(|it| it.has_failing_disk);
        let candidates = self.0.iter().filter(|(_, it)| all_disks_fail || !it.has_failing_disk);
        let mut usable: ChunkSet<Incarnation> = candidates.map(|(broker, _)| *broker).collect();
        if self.0.values().all(|it| it.cannot_reach.is_empty() && !it.is_unreached) {
            return usable;
        }
        let mut excluded = Vec::new();
        while let Some(worst) = self.worst_connected(&usable) {
            usable.remove(&worst);
            excluded.push(worst);
        }
        // All brokers that one was cut from may have been excluded after it.
        for broker in excluded.into_iter().rev() {
            if !usable.iter().any(|other| self.is_cut(broker, *other)) {
                usable.insert(broker);
            }
        }
        usable
    }

    /// Returns the broker with the most broken links to the others, if any is broken. Of two such
    /// brokers, clients are less likely to reach the one that fewer brokers reach. After that, the
    /// older broker stays, so that a restart moves no further partitions.
    fn worst_connected(&self, brokers: &ChunkSet<Incarnation>) -> Option<Incarnation> {
        let rank = |&broker: &Incarnation| {
            let cuts = brokers.iter().filter(|other| self.is_cut(**other, broker)).count();
            let inbound = brokers.iter().filter(|other| self.cannot_reach(**other, broker)).count();
            (cuts, inbound, broker)
        };
        let (cuts, _, worst) = brokers.iter().map(rank).max()?;
        (cuts > 0).then_some(worst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the reports of brokers 0 to `count - 1`, given the directions that fail.
    fn reports(count: u64, cuts: &[(u64, u64)]) -> HealthReports {
        let mut reports = HealthReports::default();
        reports.set_brokers((0..count).map(Incarnation));
        for (from, to) in cuts {
            reports.0.get_mut(&Incarnation(*from)).unwrap().cannot_reach.push(Incarnation(*to));
        }
        reports
    }

    fn usable(reports: &HealthReports) -> Vec<u64> {
        reports.usable().iter().map(|it| it.0).collect()
    }

    #[test]
    fn every_pattern_of_cuts_leaves_a_maximal_connected_set() {
        let links: Vec<_> =
            (0..4).flat_map(|a| (0..4).map(move |b| (a, b))).filter(|(a, b)| a != b).collect();
        for pattern in 0..1 << links.len() {
            let cuts = links.iter().enumerate().filter(|(at, _)| pattern >> at & 1 == 1);
            let reports = reports(4, &cuts.map(|(_, link)| *link).collect::<Vec<_>>());
            let usable = reports.usable();
            for broker in (0..4).map(Incarnation) {
                let is_cut = usable.iter().any(|other| reports.is_cut(broker, *other));
                assert_eq!(usable.contains(&broker), !is_cut, "{broker:?} in {reports:?}");
            }
        }
    }

    #[test]
    fn broker_that_reaches_no_other_is_the_only_one_excluded() {
        assert_eq!(usable(&reports(3, &[(0, 1), (0, 2)])), [1, 2]);
    }

    #[test]
    fn unreachable_end_of_a_one_way_cut_is_excluded() {
        assert_eq!(usable(&reports(2, &[(1, 0)])), [1]);
    }

    #[test]
    fn broker_with_a_working_disk_stays_whatever_its_links() {
        let mut reports = reports(2, &[(0, 1)]);
        reports.0.get_mut(&Incarnation(0)).unwrap().has_failing_disk = true;
        assert_eq!(usable(&reports), [1]);
    }

    #[test]
    fn brokers_stay_if_all_disks_fail() {
        let mut reports = reports(2, &[]);
        reports.0.values_mut().for_each(|it| it.has_failing_disk = true);
        assert_eq!(usable(&reports), [0, 1]);
    }
}
