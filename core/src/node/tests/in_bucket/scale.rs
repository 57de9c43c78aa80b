//! Tests how the number of bucket requests scales with brokers and partitions.

use alloc::format;
use alloc::vec::Vec;

use super::crowd::Crowd;

/// The bucket requests of all brokers together, and the bytes that they read.
#[derive(Debug)]
struct Cost {
    creations: usize,
    lists: usize,
    reads: usize,
    read_bytes: usize,
}

fn cost_of(crowd: &mut Crowd, deed: impl FnOnce(&mut Crowd)) -> Cost {
    crowd.asked.clear();
    crowd.read_bytes = 0;
    deed(crowd);
    let count = |op| crowd.count(op, "");
    Cost {
        creations: count("create"),
        lists: count("list"),
        reads: count("get") + count("read"),
        read_bytes: crowd.read_bytes,
    }
}

/// Starts an idle cluster with one 100-byte record in each partition.
fn at_rest(members: i32, partitions: i32) -> Crowd {
    let nodes: Vec<_> = (1..=members).collect();
    let mut crowd = Crowd::with(&nodes, |config| config.verdict_journal_bytes = 64 << 20);
    crowd.create(partitions, &[]);
    (0..partitions).for_each(|at| assert_eq!(crowd.put(&format!("t-{at}"), 0, 100), 0));
    crowd.pass_ms(12_000);
    crowd
}

fn let_one_die(crowd: &mut Crowd) {
    crowd.members.remove(&1);
    crowd.pass_ms(10_000);
}

#[test]
fn idle_bucket_requests_per_broker_do_not_grow_with_cluster_size() {
    for members in [4, 40] {
        let mut crowd = at_rest(members, 1);
        let cost = cost_of(&mut crowd, |crowd| crowd.pass_ms(20_000));
        let [creations, lists, reads] =
            [cost.creations, cost.lists, cost.reads].map(|all| all / crowd.members.len());
        assert!(creations <= 10 && lists == 0 && reads <= 115, "{members}: {cost:?}");
    }
}

#[test]
fn failover_does_not_need_a_request_per_partition() {
    let cost = cost_of(&mut at_rest(3, 3_000), let_one_die);
    assert!(cost.creations < 30 && cost.lists < 100 && cost.reads < 700, "{cost:?}");
    assert!(cost.read_bytes < 1 << 20, "{cost:?}");
}

#[test]
fn rebalancing_to_a_new_broker_causes_few_metadata_conflicts() {
    let mut crowd = at_rest(15, 240);
    crowd.join(16);
    crowd.asked.clear();
    crowd.pass_ms(9_000);
    assert_eq!((0..240).filter(|at| crowd.leader(&format!("t-{at}")) == 16).count(), 15);
    assert!(crowd.count("create", "metadata/") < 60, "{}", crowd.count("create", "metadata/"));
}

#[test]
#[ignore = "prints the table of docs/manual/cluster-sizes.md"]
fn print_bucket_request_costs() {
    for (members, partitions) in [(10, 1_000), (10, 10_000), (100, 10_000)] {
        let mut crowd = at_rest(members, partitions);
        std::println!("{members} brokers, {partitions} partitions");
        std::println!("  10 s: {:?}", cost_of(&mut crowd, |crowd| crowd.pass_ms(10_000)));
        std::println!("  10 s after a crash: {:?}", cost_of(&mut crowd, let_one_die));
        std::println!("  startup: {:?}", cost_of(&mut crowd, |crowd| crowd.join(1)));
    }
}
