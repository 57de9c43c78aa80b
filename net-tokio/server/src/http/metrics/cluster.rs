//! Cluster-level metrics. A standalone broker reports a cluster of one.

use verdict_core::node::Figures;

use crate::http::exposition::Exposition;
use crate::metrics::bucket::BucketMeter;

/// Replication metrics, which are always 0 because Verdict has no replicas.
const NEVER: [(&str, &str); 6] = [
    ("kafka_controller_controllerstats_uncleanleaderelections_total", "counter"),
    ("kafka_controller_controllerstats_uncleanleaderelectionspersec", "counter"),
    ("kafka_controller_kafkacontroller_preferredreplicaimbalancecount", "gauge"),
    ("kafka_server_replicamanager_isrshrinkspersec", "counter"),
    ("kafka_server_replicamanager_isrexpandspersec", "counter"),
    ("kafka_server_replicamanager_underreplicatedpartitions", "gauge"),
];

pub(super) fn write(out: &mut Exposition, figures: &Figures, bucket: &BucketMeter) {
    let partitions = || figures.topics.iter().flat_map(|topic| &topic.partitions);
    let led = partitions().filter(|partition| partition.is_led).count();
    let elsewhere = partitions().filter(|partition| partition.is_led_elsewhere).count();
    let here = partitions().count() - elsewhere;
    // Logs that are still being loaded at startup do not count as offline.
    let missing = if figures.knows_logs { here.saturating_sub(led) } else { 0 };
    let (brokers, is_first) = bucket.members();
    for (name, help, value) in [
        (
            "kafka_server_replicamanager_partitioncount",
            "Number of partitions assigned to this broker.",
            here,
        ),
        (
            "kafka_server_replicamanager_leadercount",
            "Number of online partitions that this broker leads.",
            led,
        ),
        (
            "kafka_server_replicamanager_offlinereplicacount",
            "Number of offline partitions on this broker.",
            missing,
        ),
        (
            "kafka_controller_kafkacontroller_activecontrollercount",
            "1 on a standalone broker and on the clustered broker with the lowest id, \
                 otherwise 0.",
            usize::from(is_first),
        ),
        (
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            "Number of offline partitions on this broker.",
            missing,
        ),
        (
            "kafka_controller_kafkacontroller_globaltopiccount",
            "Number of topics.",
            figures.topics.len(),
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
    for (name, kind) in NEVER {
        out.single(
            name,
            kind,
            "Always 0, because partitions are not replicated between brokers.",
            0,
        );
    }
}
