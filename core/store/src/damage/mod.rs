//! Reports of stored data that is corrupt or missing.

mod findings;
pub(crate) mod probe;
pub(crate) mod rereads;

use alloc::string::String;
use core::fmt;
use core::ops::Range;

use verdict_collections::ChunkMap;

pub use self::findings::{AffectedTransaction, CheckReport, LostRecords, Progress, RepairReport};
use crate::types::{Offset, TopicPartition};

/// The maximum number of reports that a node retains. Further reports are only counted.
const REPORTS_MAX: usize = 100_000;

/// The consequence of a piece of damage, from the least to the most severe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Impact {
    /// The data was rebuilt or read from another copy. Nothing is lost.
    Recovered,
    /// The end of the journal was incomplete, as a crash can leave it, and was discarded.
    Discarded,
    /// Reads of the affected offsets fail. The rest of the partition is served.
    Unreadable,
    /// The partition is not served.
    Offline,
    /// The broker cannot start.
    CannotStart,
}

impl Impact {
    /// Returns the name used in metrics and JSON output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Recovered => "recovered",
            Self::Discarded => "discarded",
            Self::Unreadable => "unreadable",
            Self::Offline => "offline",
            Self::CannotStart => "cannot_start",
        }
    }

    /// Returns whether data stays unavailable until the operator acts.
    #[must_use]
    pub const fn needs_operator(self) -> bool {
        matches!(self, Self::Unreadable | Self::Offline | Self::CannotStart)
    }
}

/// The kinds of damage that the repair or the simulator treats differently from the rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[doc(hidden)]
#[non_exhaustive]
pub enum DamageKind {
    /// Lost journal turns may have assigned the offsets.
    PossiblyLost,
    /// An earlier start took the log offline.
    OfflineSinceEarlierStart,
    /// There is no room for the markers of the transactions whose outcome is lost.
    UnknownOutcomes,
    /// An import left the log offline, because no source directory had its records.
    NotImported,
    Other,
}

/// One corrupt or missing file or object, and its effect on one partition.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Damage {
    /// The path in the data directory, or the key in the bucket.
    pub file: String,
    /// What is wrong with the file, as a predicate such as "is missing".
    pub problem: String,
    /// The affected partition, if it is known.
    pub partition: Option<TopicPartition>,
    /// The affected offsets. The range ends at [`Offset::MAX`] if its end is unknown.
    pub offsets: Option<Range<Offset>>,
    /// The consequence.
    pub impact: Impact,
    #[doc(hidden)]
    pub kind: DamageKind,
}

impl Damage {
    #[doc(hidden)]
    pub fn new(file: impl fmt::Display, problem: impl Into<String>, impact: Impact) -> Self {
        let file = alloc::format!("{file}");
        let problem = problem.into();
        Self { file, problem, partition: None, offsets: None, impact, kind: DamageKind::Other }
    }

    pub(crate) fn of_kind(self, kind: DamageKind) -> Self {
        Self { kind, ..self }
    }

    #[doc(hidden)]
    pub fn in_partition(self, partition: &TopicPartition) -> Self {
        Self { partition: Some(partition.clone()), ..self }
    }

    #[doc(hidden)]
    pub fn at_offsets(self, offsets: Range<Offset>) -> Self {
        Self { offsets: Some(offsets), ..self }
    }

    fn key(&self) -> ReportKey {
        let start = self.offsets.as_ref().map(|offsets| offsets.start);
        (self.partition.clone(), self.file.clone(), start)
    }
}

/// Formats a range of offsets with an inclusive end, as Kafka's tools do.
#[derive(Clone, Copy, Debug)]
pub struct OffsetRange<'a>(pub &'a Range<Offset>);

impl fmt::Display for OffsetRange<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self.0 {
            Range { start, end: Offset::MAX } => write!(f, "offsets from {start} on"),
            Range { start, end } if end <= start.saturating_add(1) => write!(f, "offset {start}"),
            Range { start, end } => write!(f, "offsets {start} to {}", end - 1),
        }
    }
}

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.file, self.problem)?;
        match (&self.partition, &self.offsets) {
            (Some(partition), Some(offsets)) => {
                write!(f, " (partition {partition}, {})", OffsetRange(offsets))?;
            }
            (Some(partition), None) => write!(f, " (partition {partition})")?,
            (None, _) => {}
        }
        f.write_str(match self.impact {
            Impact::Recovered => "; no data is lost",
            Impact::Discarded => "",
            Impact::Unreadable => "; these records cannot be read",
            Impact::Offline => "; the partition is offline",
            Impact::CannotStart => "; the broker cannot start",
        })
    }
}

type ReportKey = (Option<TopicPartition>, String, Option<Offset>);

/// The damage that a node has found since it started and that still exists or was recovered.
#[derive(Clone, Debug, Default)]
pub struct DamageLog {
    reports: ChunkMap<u64, Damage>,
    numbers: ChunkMap<ReportKey, u64>,
    count: u64,
}

impl DamageLog {
    /// Returns the number of reports since the node started, including resolved ones.
    #[must_use]
    pub const fn count(&self) -> u64 {
        self.count
    }

    /// Returns the reports that were added after [`DamageLog::count`] had the given value.
    pub fn since(&self, count: u64) -> impl Iterator<Item = &Damage> {
        self.reports.range(count..).map(|(_, damage)| damage)
    }

    /// Adds a report, unless the same damage is already known.
    #[doc(hidden)]
    pub fn report(&mut self, damage: Damage) {
        let key = damage.key();
        if let Some(number) = self.numbers.get(&key) {
            if self.reports.get(number).is_some_and(|known| known.impact == damage.impact) {
                return;
            }
            self.reports.remove(number);
        }
        if self.reports.len() < REPORTS_MAX {
            self.numbers.insert(key, self.count);
            self.reports.insert(self.count, damage);
        }
        self.count += 1;
    }

    /// Removes the matching reports of a partition, because their damage no longer exists.
    #[doc(hidden)]
    pub fn resolve(&mut self, partition: &TopicPartition, is_resolved: impl Fn(&Damage) -> bool) {
        if self.reports.is_empty() {
            return;
        }
        let first = (Some(partition.clone()), String::new(), None);
        let of_partition = self.numbers.range(first..);
        let resolved: alloc::vec::Vec<u64> = of_partition
            .take_while(|((of, ..), _)| of.as_ref() == Some(partition))
            .map(|(_, number)| *number)
            .filter(|number| self.reports.get(number).is_some_and(&is_resolved))
            .collect();
        for damage in resolved.iter().filter_map(|number| self.reports.remove(number)) {
            self.numbers.remove(&damage.key());
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    fn unreadable(topic: &str) -> Damage {
        Damage::new("t-0/0.log", "is missing", Impact::Unreadable)
            .in_partition(&TopicPartition::new(topic, 0))
            .at_offsets(5..10)
    }

    #[test]
    fn report_names_file_partition_and_inclusive_offsets() {
        assert_eq!(
            unreadable("t").to_string(),
            "t-0/0.log is missing (partition t-0, offsets 5 to 9); these records cannot be read"
        );
    }

    #[test]
    fn same_damage_is_reported_once() {
        let mut log = DamageLog::default();
        log.report(unreadable("t"));
        log.report(unreadable("t"));
        assert_eq!((log.count(), log.since(0).count()), (1, 1));
    }

    #[test]
    fn resolving_removes_only_the_reports_of_that_partition() {
        let mut log = DamageLog::default();
        ["a", "b", "c"].into_iter().for_each(|topic| log.report(unreadable(topic)));
        log.resolve(&TopicPartition::new("b", 0), |_| true);
        assert!(log.since(0).eq([&unreadable("a"), &unreadable("c")]));
    }
}
