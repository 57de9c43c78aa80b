//! Divides the memory and the file descriptors of the process among their users.

use std::path::Path;

use rustix::process::{Resource, getrlimit};
use verdict_core::config::BrokerConfig;
use verdict_core::node::StateKind;

const MIB: u64 = 1 << 20;

/// The smallest supported value of `verdict.memory.bytes`.
pub(super) const MEMORY_BYTES_MIN: u64 = 64 * MIB;

/// The memory from which the limits on state are derived if the process has no limit.
const ASSUMED_MEMORY_BYTES: u64 = 16 << 30;

/// The memory limit that each connection requires, for its read buffer and its TLS state.
const CONNECTION_BYTES: u64 = 256 * 1024;

/// By default, each of [`BUFFER_SIZES`] is at most the memory limit divided by this number. The rest
/// is for connections, the state of partitions and groups, and the allocator.
const SHARES: u64 = 16;

const JOURNAL_MAX: &str = "verdict.journal.max.bytes";

const REQUEST_MAX: &str = "socket.request.max.bytes";
const DECOMPRESSED_MAX: &str = "max.decompressed.message.bytes";
/// The shares that a request can take. Only one at a time can be so large.
const REQUEST_SHARES: u64 = 2;

const BUFFER_SIZES: [&str; 7] = [
    // This limit applies to requests and to responses.
    "verdict.inflight.bytes",
    REQUEST_MAX,
    DECOMPRESSED_MAX,
    "verdict.cache.bytes",
    // This also limits the unwritten batches, and the block cache of a clustered broker.
    "verdict.journal.bytes",
    // Recovery keeps the contents of the journal in memory.
    JOURNAL_MAX,
    "log.cleaner.dedupe.buffer.size",
];

/// The file descriptors for HTTP connections (64), syncs, listeners, the runtime and logging.
const BASE_FILES: u64 = 128;
/// The file descriptors of a clustered broker for its bucket and the other brokers.
const CLUSTER_FILES: u64 = 320;
const BROKER_CONNECTIONS_MAX: usize = 1_024;

/// Returns the lowest memory limit of this process's cgroups and of the process itself.
pub(super) fn detect_memory_limit() -> Option<u64> {
    let cgroups = crate::platform::platform().cgroups();
    let of_process = [Resource::Data, Resource::As].map(|resource| getrlimit(resource).current);
    cgroup_limit(Path::new("/sys/fs/cgroup"), &cgroups)
        .into_iter()
        .chain(of_process.into_iter().flatten())
        .min()
}

/// Returns the lowest limit of the cgroups in `/proc/self/cgroup` and of their ancestors.
fn cgroup_limit(root: &Path, cgroups: &str) -> Option<u64> {
    let limit_of = |line: &str| {
        let (controllers, path) = line.split_once(':')?.1.split_once(':')?;
        // Each file, with the text before the number. A container cannot see the ancestors of its
        // cgroup, and only version 1 reports their limit.
        let (mount, files) = if controllers.is_empty() {
            (root.to_owned(), [("memory.max", ""), ("memory.high", "")])
        } else if controllers.split(',').any(|name| name == "memory") {
            let inherited = ("memory.stat", "hierarchical_memory_limit ");
            (root.join("memory"), [("memory.limit_in_bytes", ""), inherited])
        } else {
            return None;
        };
        let read = |dir: &Path, (file, key): (&str, &str)| {
            let text = std::fs::read_to_string(mount.join(dir).join(file)).ok()?;
            text.lines().find_map(|line| line.strip_prefix(key)?.parse::<u64>().ok())
        };
        let dirs = Path::new(path.trim_start_matches('/')).ancestors();
        dirs.flat_map(|dir| files.map(|file| read(dir, file))).flatten().min()
    };
    // Version 1 writes "no limit" as a number close to the largest.
    cgroups.lines().filter_map(limit_of).filter(|limit: &u64| *limit < 1 << 62).min()
}

/// Lowers the default buffer sizes to their share of `limit`. Returns a warning for each explicit
/// size that endangers the limit.
pub(super) fn divide_memory(broker: &mut BrokerConfig, limit: u64) -> Vec<String> {
    let mut warnings = Vec::new();
    let share = limit.max(MEMORY_BYTES_MIN) / SHARES;
    let has_fixed_journal =
        broker.given.contains("verdict.journal.bytes") && !broker.given.contains(JOURNAL_MAX);
    for name in BUFFER_SIZES {
        let size: u64 = broker.get(name).and_then(|size| size.parse().ok()).unwrap_or(0);
        // A record can fill a decompressed batch. A lower limit would reject it with INVALID_RECORD.
        let share = if name == DECOMPRESSED_MAX {
            2 * request_bytes_max(broker, Some(limit))
        } else {
            share
        };
        if name == REQUEST_MAX && !broker.given.contains(name) {
            // It closes the connection. A request that only exceeds the memory gets an error instead.
        } else if !broker.given.contains(name) && size > share {
            broker
                .set(name, &share.to_string())
                .expect("the share is between the minimum and the default");
        } else if broker.given.contains(name) && size > limit / 4 {
            warnings.push(format!(
                "{name}: {size} is more than a quarter of the memory limit of {limit} bytes, so the \
                 broker may run out of memory; remove the property to derive it from that limit"
            ));
        }
    }
    // Only a maximum that the operator has set lets a journal of explicit size grow.
    if has_fixed_journal {
        broker.given.remove(JOURNAL_MAX);
    }
    let request_bytes = request_bytes_max(broker, Some(limit));
    if u64::from(broker.message_max_bytes.unsigned_abs()) > request_bytes {
        warnings.push(format!(
            "message.max.bytes: the memory limit of {limit} bytes admits requests of at most \
             {request_bytes} bytes, so larger records get MESSAGE_TOO_LARGE"
        ));
    }
    warnings
}

/// Returns the size of the largest request that the broker keeps in memory.
pub(super) fn request_bytes_max(broker: &BrokerConfig, limit: Option<u64>) -> u64 {
    match limit.filter(|_| !broker.given.contains(REQUEST_MAX)) {
        Some(_) => share_bytes(limit) * REQUEST_SHARES,
        None => u64::from(broker.socket_request_max_bytes.unsigned_abs())
            .max(share_bytes(limit) * REQUEST_SHARES),
    }
}

/// Returns the default memory for a kind of state.
pub(super) fn state_bytes(kind: StateKind, limit: Option<u64>) -> u64 {
    let shares = if kind == StateKind::Producers { 3 } else { 2 };
    share_bytes(limit) * shares
}

/// Returns one share of the memory, which is what the offset and time indexes may take.
pub(super) fn share_bytes(limit: Option<u64>) -> u64 {
    limit.unwrap_or(ASSUMED_MEMORY_BYTES).max(MEMORY_BYTES_MIN) / SHARES
}

/// Returns the number of connections that fit into a memory limit.
pub(super) const fn connections_for_memory(limit: u64) -> u64 {
    limit / CONNECTION_BYTES
}

/// Returns the maximum number of segment files that Fetch responses keep open.
pub(crate) fn open_regions_max() -> usize {
    share_of_files().min(16_384)
}

/// Returns the capacity of the cache of open files. Each partition that is being written needs one entry.
pub(crate) fn cached_files_max() -> usize {
    share_of_files().clamp(64, 16_384)
}

fn share_of_files() -> usize {
    let files = getrlimit(Resource::Nofile).current.and_then(|it| usize::try_from(it).ok());
    files.unwrap_or(usize::MAX) / 16
}

/// Returns the number of connections that leave enough file descriptors for everything else.
pub(super) fn connections_for_files(is_clustered: bool) -> Option<u64> {
    let segments = (open_regions_max() + cached_files_max()) as u64;
    let reserved = BASE_FILES + segments + if is_clustered { CLUSTER_FILES } else { 0 };
    let all = getrlimit(Resource::Nofile).current?.saturating_sub(reserved);
    Some(if is_clustered { all - (all / 5).min(BROKER_CONNECTIONS_MAX as u64) } else { all })
}

/// Returns the connections that other brokers can open in addition to those of clients. They are at most
/// a fifth of all.
pub(crate) fn connections_for_brokers(for_clients: usize) -> usize {
    (for_clients / 4).min(BROKER_CONNECTIONS_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limit_with(cgroups: &str, files: &[(&str, &str)]) -> Option<u64> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        cgroup_limit(root.path(), cgroups)
    }

    #[test]
    fn lowest_limit_of_the_cgroup_and_its_ancestors_applies() {
        let nested =
            [("a/b/memory.max", "max\n"), ("a/memory.max", "700\n"), ("memory.max", "900\n")];
        assert_eq!(limit_with("0::/a/b\n", &nested), Some(700));
        assert_eq!(limit_with("0::/\n", &[("memory.max", "max\n")]), None);
        // A container sees the host's path of its version 1 cgroup, which is mounted at the root.
        let version_1 = "5:cpu:/docker/x\n4:memory:/docker/x\n";
        assert_eq!(limit_with(version_1, &[("memory/memory.limit_in_bytes", "300\n")]), Some(300));
        assert_eq!(
            limit_with(version_1, &[("memory/memory.limit_in_bytes", "9223372036854771712")]),
            None
        );
    }

    #[test]
    fn limit_of_a_hidden_ancestor_applies_on_version_1() {
        let files = [
            ("memory/memory.limit_in_bytes", "9223372036854771712\n"),
            ("memory/memory.stat", "rss 5\nhierarchical_memory_limit 300\ntotal_rss 5\n"),
        ];
        assert_eq!(limit_with("4:memory:/ecs/task/container\n", &files), Some(300));
    }

    #[test]
    fn limit_lowers_defaults_and_warns_about_large_explicit_sizes() {
        let mut broker = BrokerConfig::default();
        broker.set("verdict.cache.bytes", &(200 * MIB).to_string()).unwrap();
        let warnings = divide_memory(&mut broker, 320 * MIB);
        assert_eq!(
            (broker.verdict_inflight_bytes, broker.verdict_cache_bytes),
            (20 * MIB, 200 * MIB)
        );
        assert!(
            matches!(&warnings[..], [only] if only.starts_with("verdict.cache.bytes: ")),
            "{warnings:?}"
        );
    }

    #[test]
    fn derived_limit_on_a_record_is_that_of_a_decompressed_batch() {
        for request_max in [None, Some("41943040")] {
            let mut broker = BrokerConfig::default();
            if let Some(bytes) = request_max {
                broker.set(REQUEST_MAX, bytes).unwrap();
            }
            assert_eq!(divide_memory(&mut broker, 256 * MIB), [""; 0]);
            broker.limits.request_bytes = request_bytes_max(&broker, Some(256 * MIB));
            let batch_max = verdict_core::request_memory::Budgets::new(&broker).work_max();
            assert_eq!(usize::try_from(broker.max_decompressed_message_bytes), Ok(batch_max));
        }
    }

    #[test]
    fn record_size_that_exceeds_the_memory_gives_a_warning() {
        let warnings = |limit| {
            let mut broker = BrokerConfig::default();
            broker.set("message.max.bytes", "50000000").unwrap();
            divide_memory(&mut broker, limit).len()
        };
        assert_eq!([warnings(512 * MIB), warnings(256 * MIB)], [0, 1]);
    }

    #[test]
    fn limit_does_not_allow_a_journal_of_explicit_size_to_grow() {
        let mut broker = BrokerConfig::default();
        broker.set("verdict.journal.bytes", &MIB.to_string()).unwrap();
        divide_memory(&mut broker, 256 * MIB);
        assert!(!broker.given.contains(JOURNAL_MAX));
    }

    #[test]
    fn large_limit_changes_nothing() {
        let mut broker = BrokerConfig::default();
        assert_eq!(divide_memory(&mut broker, 4096 * MIB), [""; 0]);
        assert_eq!(broker, BrokerConfig::default());
    }
}
