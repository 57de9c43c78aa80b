//! Properties that DescribeConfigs reports only when they are set explicitly: Kafka's internal
//! properties (`ConfigDef.defineInternal`), those that its authorizer reads directly, and the
//! replication throttles.

/// The property names, sorted.
const INTERNAL: &[&str] = &[
    "allow.everyone.if.no.acl.found",
    "consumer.assignor.offload.enable",
    "follower.replication.throttled.rate",
    "group.consumer.regex.refresh.interval.ms",
    "group.streams.acceptable.recovery.lag",
    "group.streams.max.warmup.replicas",
    "group.streams.min.task.offset.interval.ms",
    "group.streams.num.warmup.replicas",
    "group.streams.task.offset.interval.ms",
    "leader.replication.throttled.rate",
    "log.initial.task.delay.ms",
    "producer.id.expiration.check.interval.ms",
    "replica.alter.log.dirs.io.max.bytes.per.second",
    "share.assignor.offload.enable",
    "share.coordinator.state.topic.prune.interval.ms",
    "streams.acceptable.recovery.lag",
    "streams.assignor.offload.enable",
    "streams.num.warmup.replicas",
    "streams.task.offset.interval.ms",
    "super.users",
    "unstable.api.versions.enable",
    "unstable.feature.versions.enable",
];

/// Returns whether DescribeConfigs omits a broker or group property unless it is set explicitly.
pub(crate) fn is_internal(name: &str) -> bool {
    INTERNAL.binary_search(&name).is_ok()
}
