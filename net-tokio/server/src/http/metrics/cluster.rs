//! Cluster-level metrics. A standalone broker reports a cluster of one.

use verdict_core::node::BrokerMetrics;

use crate::http::exposition::MetricsWriter;
use crate::metrics::bucket::BucketMetrics;

/// Replication metrics, which are always 0 because Verdict has no replicas.
const ALWAYS_ZERO: [(&str, &str); 6] = [
    ("kafka_controller_controllerstats_uncleanleaderelections_total", "counter"),
    ("kafka_controller_controllerstats_uncleanleaderelectionspersec", "counter"),
    ("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", "gauge"),
    ("kafka_server_replicamanager_isrshrinkspersec", "counter"),
    ("kafka_server_replicamanager_isrexpandspersec", "counter"),
    ("kafka_server_replicamanager_underreplicatedpartitions", "gauge"),
];

pub(super) fn write(out: &mut MetricsWriter, metrics: &BrokerMetrics, bucket: &BucketMetrics) {
    let partitions = || metrics.topics.iter().flat_map(|topic| &topic.partitions);
    let led = partitions().filter(|partition| partition.is_led).count();
    let remote = partitions().filter(|partition| partition.is_led_elsewhere).count();
    let local = partitions().count() - remote;
    // Logs that are still being loaded at startup do not count as offline.
    let offline = if metrics.knows_logs { local.saturating_sub(led) } else { 0 };
    let (brokers, has_lowest_id) = bucket.brokers();
    for (name, help, value) in [
        (
            "kafka_server_replicamanager_partitioncount",
            "Number of partitions assigned to this broker.",
            local,
        ),
        (
            "kafka_server_replicamanager_leadercount",
            "Number of online partitions that this broker leads.",
            led,
        ),
        (
            "kafka_server_replicamanager_offlinereplicacount",
            "Number of offline partitions on this broker.",
            offline,
        ),
        (
            "kafka_controller_kafkacontroller_activecontrollercount",
            "1 on a standalone broker and on the clustered broker with the lowest id, \
                 otherwise 0.",
            usize::from(has_lowest_id),
        ),
        (
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            "Number of offline partitions on this broker.",
            offline,
        ),
        (
            "kafka_controller_kafkacontroller_globaltopiccount",
            "Number of topics.",
            metrics.topics.len(),
        ),
        (
            "kafka_controller_kafkacontroller_globalpartitioncount",
            "Number of partitions in the cluster.",
            partitions().count(),
        ),
        ("kafka_brokers", "Number of brokers in the cluster.", brokers),
    ] {
        out.single(name, "gauge", help, value);
    }
    for (name, kind) in ALWAYS_ZERO {
        out.single(
            name,
            kind,
            "Always 0, because partitions are not replicated between brokers.",
            0,
        );
    }
}
