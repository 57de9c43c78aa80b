//! Checks that idle brokers release their requests, timers, files and objects.
//!
//! Brokers keep doing background work, so there may be no moment at which everything is released.
//! Something is a leak if it is present every time that the check looks.

use verdict_collections::ChunkMap;
use verdict_core::marks::Mark;
use verdict_core::node::NodeView;

use super::{CheckResult, TIMEOUT_US};
use crate::env::cluster::bucket::SimBucket;
use crate::env::disk::BYSTANDER;
use crate::env::settings::has_lost_checkpoints;
use crate::history::Exemption;
use crate::marks;
use crate::requests::SIDE_TOPIC;
use crate::world::World;
use crate::world::broker::Broker;

/// The directories that belong to no partition, by prefix.
const OTHER_DIRS: [&str; 3] = ["__cluster_metadata", "quarantine", BYSTANDER];
/// The number of producer snapshots that a log keeps, as in Apache Kafka.
const SNAPSHOTS_MAX: usize = 2;

/// With the smallest offset map, a compaction advances by about one key, so a log can need hundreds
/// of them. The limit on the timeouts still exposes a compaction that does not advance.
const COMPACTING_TIMEOUTS_MAX: u32 = 5;
/// The number of compactions during one timeout that shows that a log is still being compacted. On a
/// slow bucket, one takes several seconds.
const COMPACTING_PASSES_MIN: u64 = 15;

/// Descriptions of what is held, each with a count.
type Held = ChunkMap<String, usize>;

/// What the faults of a run may have left on a disk.
#[derive(Clone, Copy, Default)]
struct Leftovers {
    /// A power loss can discard the turn that created a log.
    directories: bool,
    /// Only the checkpoints may know of a deletion.
    directories_of_deleted_topic: bool,
    snapshots: bool,
}

impl World {
    pub(super) fn check_leaks(&mut self) -> CheckResult {
        let has_started = |world: &Self| match world
            .brokers
            .iter()
            .find(|broker| broker.node.is_none() && !broker.stays_down)
        {
            Some(broker) => Err(format!("b{} did not restart", broker.index)),
            None => Ok(()),
        };
        self.eventually(has_started)?;
        self.await_release(Self::held_in_memory)?;
        self.await_release(Self::held_in_storage)?;
        let has_files = self.working_nodes().any(|(index, node)| {
            !unneeded_files(node, &self.brokers[index], Leftovers::default()).is_empty()
        });
        let has_objects = self.env.bucket().is_some_and(SimBucket::has_late_objects);
        self.env.exempts(Exemption::CrashLeftovers, has_files || has_objects);
        Ok(())
    }

    /// Waits until nothing is held, and waits longer while compaction continues.
    fn await_release(&mut self, held: fn(&Self) -> Held) -> CheckResult {
        for _ in 1..COMPACTING_TIMEOUTS_MAX {
            let before = compactions();
            let result = self.await_release_once(held);
            let passes = compactions() - before;
            if result.is_ok() || passes < COMPACTING_PASSES_MIN {
                return result;
            }
        }
        self.await_release_once(held)
    }

    fn await_release_once(&mut self, held: fn(&Self) -> Held) -> CheckResult {
        let mut suspects: Option<Held> = None;
        self.eventually(|world| {
            let mut now = held(world);
            now.retain(|what, _| suspects.as_ref().is_none_or(|before| before.contains_key(what)));
            let suspects = suspects.insert(now);
            if suspects.is_empty() {
                return Ok(());
            }
            let first = suspects.iter().take(5).map(|(what, count)| format!("{what}: {count}"));
            Err(format!(
                "{}; these remain {} s after the last client disconnected",
                first.collect::<Vec<_>>().join(", "),
                TIMEOUT_US / 1_000_000
            ))
        })
    }

    fn held_in_memory(&self) -> Held {
        let mut held = Held::new();
        for (index, node) in self.working_nodes() {
            let work = node.outstanding_work();
            held.extend(work.iter().map(|(kind, count)| (format!("b{index} has {kind}"), count)));
        }
        held
    }

    fn held_in_storage(&self) -> Held {
        let mut held = Held::new();
        for (index, node) in self.working_nodes() {
            let broker = &self.brokers[index];
            let allowed = Leftovers {
                directories: self.env.settings.loses_power,
                directories_of_deleted_topic: has_lost_checkpoints(&self.env.history),
                snapshots: broker.incarnation > 1,
            };
            let files = unneeded_files(node, broker, allowed).into_iter();
            held.extend(files.map(|(what, count)| (format!("b{index} has {what}"), count)));
        }
        let garbage = self.env.bucket().into_iter().flat_map(|bucket| bucket.garbage());
        held.extend(garbage.map(|key| (format!("the bucket has the unneeded object {key}"), 1)));
        held
    }
}

/// Returns the number of completed compactions, on a disk or in a bucket.
fn compactions() -> u64 {
    marks::count(Mark::CleaningDone) + marks::count(Mark::BucketLogCompacted)
}

/// Returns what a disk has beyond the logs that the node reports.
fn unneeded_files(node: NodeView<'_>, broker: &Broker, allowed: Leftovers) -> Held {
    let disk = &broker.disk;
    let mut log_starts = ChunkMap::new();
    for topic in node.metrics().topics {
        let led = topic.partitions.iter().enumerate().filter(|(_, log)| log.is_led);
        log_starts.extend(led.map(|(at, log)| (format!("{}-{at}", topic.name), log.log_start)));
    }
    let mut held = Held::new();
    // A directory that recovery cannot explain is renamed and left to the operator.
    let is_other = |dir: &str| {
        dir.ends_with("-stray") || OTHER_DIRS.iter().any(|prefix| dir.starts_with(prefix))
    };
    for dir in disk.dir_names().filter(|dir| !is_other(dir)) {
        let files = disk.copy_dir(dir).0;
        let Some(&log_start) = log_starts.get(dir) else {
            let is_deleted = dir.rsplit_once('-').is_some_and(|(topic, _)| topic == SIDE_TOPIC);
            if !(allowed.directories || (allowed.directories_of_deleted_topic && is_deleted)) {
                held.insert(format!("files in {dir}, which is not one of its logs"), files.len());
            }
            continue;
        };
        let of_kind = |suffix| files.iter().filter(move |(name, _)| name.ends_with(suffix));
        // A segment ends where the next one begins.
        let ends =
            of_kind(".log").skip(1).filter_map(|(name, _)| name.strip_suffix(".log")?.parse().ok());
        let indexes = of_kind("index").filter(|(name, bytes)| {
            let base = name.split('.').next().unwrap_or_default();
            !bytes.is_empty() && !files.contains_key(&format!("{base}.log"))
        });
        // A crash can undo the removal of a snapshot, which then stays until the log changes.
        let snapshots_max = if allowed.snapshots { usize::MAX } else { SNAPSHOTS_MAX };
        let surplus = [
            (
                "segments below the log start offset",
                ends.filter(|end: &i64| *end <= log_start).count(),
            ),
            ("indexes without a segment", indexes.count()),
            ("temporary files of the log cleaner", of_kind(".cleaned").count()),
            (
                "obsolete producer snapshots",
                of_kind(".snapshot").count().saturating_sub(snapshots_max),
            ),
        ];
        let surplus = surplus.into_iter().filter(|(_, count)| *count > 0);
        held.extend(surplus.map(|(what, count)| (format!("{what} in {dir}"), count)));
    }
    held
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::choices::ChoiceSource;
    use crate::faults::scripted::ScriptedFaults;
    use crate::trace::Trace;
    use crate::world::{RunPhase, WorldPlan, base_properties};

    fn idle_world() -> World {
        let plan = WorldPlan { properties: base_properties(), ..WorldPlan::empty() };
        let choices = ChoiceSource::all_default();
        let mut world =
            World::new(plan, choices, Trace::quiet(), ScriptedFaults::default()).unwrap();
        world.run();
        world.enter(RunPhase::SteadyState);
        world.stop_clients(|_| false);
        world
    }

    #[test]
    fn idle_broker_has_no_leaks() {
        assert_eq!(idle_world().check_leaks(), Ok(()));
    }

    #[test]
    fn lost_checkpoints_excuse_only_the_directory_of_a_deleted_topic() {
        let mut world = idle_world();
        for topic in [SIDE_TOPIC, "other"] {
            world.brokers[0]
                .disk
                .replace(&format!("{topic}-0/partition.metadata"), Some("x".into()));
        }
        let (_, node) = world.working_nodes().next().unwrap();
        let allowed = Leftovers { directories_of_deleted_topic: true, ..Leftovers::default() };
        let held = unneeded_files(node, &world.brokers[0], allowed);
        assert!(held.keys().eq(["files in other-0, which is not one of its logs"]), "{held:?}");
    }

    #[test]
    fn leftover_file_is_a_leak() {
        let mut world = idle_world();
        world.brokers[0].disk.replace("t-0/00000000000000000007.log.cleaned", Some("x".into()));
        let leak = world.check_leaks().unwrap_err();
        assert!(leak.starts_with("b0 has temporary files of the log cleaner in t-0: 1"), "{leak}");
    }
}
