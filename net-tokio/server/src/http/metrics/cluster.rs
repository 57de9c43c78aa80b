//! What a broker says of its cluster, which it may be alone in.

use verdict_core::node::Figures;

use crate::http::exposition::Exposition;
use crate::metrics::bucket::BucketMeter;

/// What happens between replicas, and therefore never here.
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
    // Those that a start has yet to open are whole.
    let missing = if figures.knows_logs { here.saturating_sub(led) } else { 0 };
    let (brokers, is_first) = bucket.members();
    for (name, help, value) in [
        ("kafka_server_replicamanager_partitioncount", "Partitions here.", here),
        ("kafka_server_replicamanager_leadercount", "Partitions that are served.", led),
        ("kafka_server_replicamanager_offlinereplicacount", "Partitions not served.", missing),
        (
            "kafka_controller_kafkacontroller_activecontrollercount",
            "1 on the member with the lowest id, and on a broker that is alone.",
            usize::from(is_first),
        ),
        ("kafka_controller_kafkacontroller_offlinepartitionscount", "Not served.", missing),
        ("kafka_controller_kafkacontroller_globaltopiccount", "Topics.", figures.topics.len()),
        (
            "kafka_controller_kafkacontroller_globalpartitioncount",
            "Partitions.",
            partitions().count(),
        ),
        ("kafka_brokers", "Brokers of the cluster.", brokers),
    ] {
        out.single(name, "gauge", help, value);
    }
    for (name, kind) in NEVER {
        out.single(name, kind, "Always 0: a partition has one copy, in one place.", 0);
    }
}
