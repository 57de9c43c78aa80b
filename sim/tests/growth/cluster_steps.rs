//! Runs every API, the background jobs, a takeover and a cold start in a cluster, and in copies of it
//! that are ten times as large in one dimension.
//!
//! The other brokers are cordoned, so the measured one leads the same partitions in all copies.

use serde_json::json;
use verdict_core::batch::BatchBuilder;

use self::Dimension::{AbortedTransactions, Brokers, Producers, Segments};
use crate::client::{Client, records};
use crate::cluster::{Cluster, LEASE_MS, MEASURED, Usage};
use crate::json::{field, int};
use crate::{GROWTH_PERCENT_MAX, LINEAR_FACTOR_MAX, apis};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dimension {
    Brokers,
    Segments,
    Producers,
    AbortedTransactions,
}

/// The smaller size of each dimension.
const SIZES: [(Dimension, i32); 4] =
    [(Brokers, 2), (Segments, 200), (Producers, 200), (AbortedTransactions, 200)];
/// What is counted, and the increase that is too small to matter.
const UNITS: [(&str, u64); 4] = [
    ("instructions", 10_000),
    ("bucket requests", 2),
    ("bucket bytes", 2_000),
    ("allocated bytes", 20_000),
];
/// The APIs that notify every other broker.
const METADATA_CHANGES: &str = "CreateTopics CreatePartitions DeleteTopics AlterConfigs
    IncrementalAlterConfigs AlterPartitionReassignments CreateAcls DeleteAcls AlterClientQuotas
    AlterUserScramCredentials CreateDelegationToken RenewDelegationToken ExpireDelegationToken";
/// The broker that is not cordoned, and crashes.
const GUEST: i32 = 100;

/// Returns whether a step may grow in proportion to a dimension.
fn is_linear(step: &str, unit: &str, dimension: Dimension) -> bool {
    match step {
        // These move the state. A cold start also seals and reads the journal of every broker.
        "cold start" => dimension == Brokers || unit != "bucket requests",
        "handover" | "takeover" => dimension != Brokers && unit != "bucket requests",
        // A broker pings all others, and its periodic checks and merges visit the state of its logs.
        "leases, retention and garbage collection" => unit != "bucket requests",
        "DescribeProducers of a shared partition" => dimension == Producers,
        _ => {
            dimension == Brokers
                && METADATA_CHANGES.split_whitespace().any(|api| step.starts_with(api))
                && !unit.starts_with("bucket")
        }
    }
}

fn grow(cluster: &mut Cluster, dimension: Dimension, numbers: std::ops::Range<i32>) {
    for number in numbers {
        match dimension {
            Brokers => {
                cluster.spawn(number + 1);
                if number + 1 != MEASURED {
                    configure(cluster, 4, &(number + 1).to_string(), "cordoned.log.dirs", "*");
                }
            }
            Segments => {
                cluster.pass_ms(2);
                cluster.produce("unrelated", 999_999_999, number);
            }
            Producers => cluster.produce("shared", 1_000_000_000 + i64::from(number), 0),
            AbortedTransactions => abort(cluster),
        }
    }
    cluster.pass_ms(LEASE_MS);
}

fn configure(cluster: &mut Cluster, kind: i8, resource: &str, name: &str, value: &str) {
    let resource = json!({"resource_type": kind, "resource_name": resource,
        "configs": {"name": name, "value": value}});
    cluster.succeed("IncrementalAlterConfigs", 1, &json!({"resources": resource}));
}

fn abort(cluster: &mut Cluster) {
    let request = json!({"transactional_id": "aborts", "transaction_timeout_ms": 1_000,
        "producer_id": -1, "producer_epoch": -1});
    let response = cluster.succeed("InitProducerId", 5, &request);
    let epoch = i16::try_from(int(field(&response, "producer_epoch"))).expect("it is an epoch");
    let batch = BatchBuilder::new(cluster.wall_ms()).producer(
        int(field(&response, "producer_id")),
        epoch,
        0,
    );
    let topic =
        json!({"name": "open", "partition_data": {"records": records(batch.transactional())}});
    cluster.succeed(
        "Produce",
        12,
        &json!({"transactional_id": "aborts", "acks": -1,
        "timeout_ms": 1_000, "topic_data": topic}),
    );
    let request = json!({"transactional_id": "aborts", "producer_epoch": epoch,
        "producer_id": field(&response, "producer_id")});
    cluster.succeed("EndTxn", 5, &request);
}

fn write_until_checkpoint(cluster: &mut Cluster) {
    let before = cluster.checkpoints;
    while cluster.checkpoints == before {
        cluster.produce("active", -1, -1);
    }
}

fn led_partitions(cluster: &Cluster) -> usize {
    cluster.members[&MEASURED].node.view().partitions().count()
}

fn run_steps(mut cluster: Cluster) {
    // All copies start at the same time and right after a checkpoint.
    write_until_checkpoint(&mut cluster);
    cluster.pass_ms(10 * LEASE_MS - cluster.now.at.as_ms());
    write_until_checkpoint(&mut cluster);
    cluster.pass_ms(11 * LEASE_MS + 3_333 - cluster.now.at.as_ms());
    cluster.join_crowd("first");
    // That write makes a checkpoint of the local disk due.
    cluster.pass_ms(100);
    let mut names: Vec<_> = apis::run(&mut cluster, 1).iter().map(|step| step.name).collect();
    let partitions = led_partitions(&cluster);
    let mut measure = |name, work: &dyn Fn(&mut Cluster)| {
        names.push(name);
        cluster.measure(work);
    };
    measure("leases, retention and garbage collection", &|cluster| cluster.pass_ms(6 * LEASE_MS));
    measure("writes with checkpoints", &|cluster| {
        (0..2).for_each(|_| write_until_checkpoint(cluster));
    });
    measure("handover", &|cluster| {
        cluster.spawn(GUEST);
        configure(cluster, 4, "1", "cordoned.log.dirs", "*");
        cluster.pass_ms(2 * LEASE_MS);
        assert_eq!(led_partitions(cluster), 0);
    });
    measure("takeover", &|cluster| {
        configure(cluster, 4, "1", "cordoned.log.dirs", "");
        cluster.members.remove(&GUEST);
        cluster.pass_ms(3 * LEASE_MS);
        assert_eq!(led_partitions(cluster), partitions);
    });
    measure("cold start", &|cluster| {
        std::mem::take(&mut cluster.members).into_keys().for_each(|id| cluster.spawn(id));
        cluster.pass_ms(3 * LEASE_MS);
        assert_eq!(led_partitions(cluster), partitions);
    });
    for (name, Usage { bucket_requests, bucket_bytes, allocated_bytes }) in
        names.iter().zip(cluster.steps)
    {
        println!("{name}\t{bucket_requests}\t{bucket_bytes}\t{allocated_bytes}");
    }
}

/// Prints the usage of each step on each cluster.
pub(crate) fn count() {
    let mut small = Cluster::default();
    small.now.wall_ms = 1_000_000;
    for (dimension, size) in SIZES {
        grow(&mut small, dimension, 0..size);
        if dimension == Brokers {
            small.prepare();
            small.create("active", 1);
            configure(&mut small, 2, "unrelated", "segment.ms", "1");
        }
    }
    run_steps(small.clone());
    for (dimension, size) in SIZES {
        let mut large = small.clone();
        grow(&mut large, dimension, size..10 * size);
        run_steps(large);
    }
}

/// Prints the steps that grow too much, given the output of [`count`]. Returns whether there are none.
pub(crate) fn check(output: &str, instructions: &[u64]) -> bool {
    let mut costs = Vec::new();
    for (index, line) in output.lines().enumerate() {
        let (name, usage) = line.split_once('\t').expect("a step has a name");
        assert!(instructions[index] > 0, "{name} was not counted");
        let usage = usage.split('\t').map(|it| it.parse::<u64>().expect("it is a number"));
        costs.push((name, Vec::from_iter([instructions[index]].into_iter().chain(usage))));
    }
    let clusters: Vec<_> = costs.chunks(costs.len() / (1 + SIZES.len())).collect();
    let mut has_passed = true;
    for ((dimension, _), large) in SIZES.into_iter().zip(&clusters[1..]) {
        for ((name, small), (_, large)) in clusters[0].iter().zip(*large) {
            for (index, (unit, slack)) in UNITS.into_iter().enumerate() {
                let percent = if is_linear(name, unit, dimension) {
                    100 * LINEAR_FACTOR_MAX
                } else {
                    100 + GROWTH_PERCENT_MAX
                };
                if large[index] > small[index] * percent / 100 + slack {
                    println!(
                        "{dimension:?}: {name} grows from {} to {} {unit}",
                        small[index], large[index]
                    );
                    has_passed = false;
                }
            }
        }
    }
    println!("checked {} steps of a cluster in {} dimensions", clusters[0].len(), SIZES.len());
    has_passed
}
