//! Properties that are parsed and validated, but whose feature is not implemented yet. Setting one
//! causes a warning. Remove a property from the list when you implement it.

/// The names of the unimplemented properties, sorted.
pub const UNIMPLEMENTED: &[&str] = &[
    "group.streams.num.warmup.replicas",
    "log.index.size.max.bytes",
    "log.segment.delete.delay.ms",
    "metadata.log.segment.bytes",
    "offsets.commit.timeout.ms",
    "offsets.load.buffer.size",
    "queued.max.request.bytes",
    "replica.fetch.max.bytes",
    "replica.fetch.min.bytes",
    "replica.fetch.response.max.bytes",
    "replica.fetch.wait.max.ms",
    "replica.lag.time.max.ms",
    "transaction.state.log.load.buffer.size",
    "transaction.state.log.min.isr",
    "unclean.leader.election.enable",
    "unstable.feature.versions.enable",
];

/// Returns whether a property has no effect in the core, because it is ignored or not implemented
/// yet.
#[must_use]
pub fn has_no_effect(name: &str) -> bool {
    UNIMPLEMENTED.binary_search(&name).is_ok() || super::is_ignored(name)
}
