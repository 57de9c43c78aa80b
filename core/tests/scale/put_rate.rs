//! Measures what a load costs that is spread evenly over many partitions of one broker.

use std::collections::VecDeque;

use super::test_cluster::TestCluster;
use crate::config::BrokerConfig;
use crate::node::tests::requests::produced;

/// A load of 10 MB/s for each 64 MiB of `verdict.journal.bytes`. All object sizes are fractions of
/// that value, so a smaller journal with a smaller load needs the same number of requests.
#[derive(Clone, Copy)]
struct Workload {
    configure: fn(&mut BrokerConfig),
    partitions: usize,
    /// The size of a batch's record value. The batch has about 80 bytes more.
    value_bytes: usize,
}

/// The cost since the start of a workload.
#[derive(Debug)]
struct Cost {
    /// PUTs of all objects, including the journal.
    puts_per_second: usize,
    /// PUTs and (next field) GETs of segments and log states, per minute.
    segment_puts: usize,
    segment_gets: usize,
    largest_checkpoint_bytes: usize,
    /// The GETs with which a new leader serves a whole partition, and the size of that.
    consumer_gets: usize,
    partition_bytes: usize,
}

fn configure(config: &mut BrokerConfig, journal_bytes: u64) {
    config.verdict_journal_bytes = journal_bytes;
    config.verdict_bucket_cache_bytes = 0;
    config.verdict_bucket_linger_ms = 50;
}

impl Workload {
    fn run(self, seconds: usize) -> Cost {
        let mut cluster = TestCluster::with(&[1], self.configure);
        cluster.create(i32::try_from(self.partitions).unwrap(), &[]);
        cluster.pass_ms(1_000);
        cluster.bucket_ops.clear();
        let journal_bytes =
            usize::try_from(cluster.broker(1).inner.view().config().verdict_journal_bytes).unwrap();
        let (bytes_per_second, batch_bytes) =
            (10_000_000 / ((64 << 20) / journal_bytes), self.value_bytes + 80);
        let (mut sent, mut pending, mut largest_checkpoint_bytes) = (0, VecDeque::new(), 0);
        for step in 1..=seconds * 100 {
            let due = step * bytes_per_second / 100 / batch_bytes;
            let record =
                |at| cluster.record(&format!("t-{}", at % self.partitions), 0, self.value_bytes);
            let requests = (sent..due).map(|at| (12, record(at))).collect();
            pending.extend(cluster.broker(1).send_at_once(requests));
            sent = due;
            cluster.pass_ms(10);
            while let Some(response) = pending.front().and_then(|id| cluster.broker(1).take(*id)) {
                produced(response).unwrap();
                pending.pop_front();
            }
            if step % 100 == 0 {
                let sizes = cluster
                    .keys("/checkpoint/")
                    .into_iter()
                    .chain(cluster.layers())
                    .map(|key| cluster.bucket.objects[&key].len());
                largest_checkpoint_bytes = sizes.fold(largest_checkpoint_bytes, usize::max);
            }
        }
        let puts_per_second = cluster.count("create", "").div_ceil(seconds);
        let [segment_puts, segment_gets] =
            ["create", "read"].map(|op| cluster.count(op, "segments/") * 60 / seconds);
        cluster.pass_ms(100);
        cluster.restart(1);
        cluster.bucket_ops.clear();
        let records = cluster.read("t-0", 0).len();
        assert_eq!(records, sent.div_ceil(self.partitions));
        let (consumer_gets, partition_bytes) =
            (cluster.count("read", "segments/"), records * batch_bytes);
        Cost {
            puts_per_second,
            segment_puts,
            segment_gets,
            largest_checkpoint_bytes,
            consumer_gets,
            partition_bytes,
        }
    }

    /// Prints the costs after each duration, and asserts that they are bounded.
    fn assert_bounded(self, durations: &[usize]) {
        for &seconds in durations {
            let cost = self.run(seconds);
            println!("{} partitions, {seconds} s: {cost:?}", self.partitions);
            assert!(cost.puts_per_second < 30 && cost.segment_puts < 6 * 60, "{cost:?}");
            assert!(cost.segment_gets < 60 * 60, "{cost:?}");
            assert!(cost.largest_checkpoint_bytes < 1_000 * self.partitions, "{cost:?}");
            assert!(cost.consumer_gets <= 35 && cost.partition_bytes > 0, "{cost:?}");
        }
    }
}

#[test]
fn evenly_busy_partitions_need_fewer_than_30_puts_a_second() {
    let configure = |config: &mut _| configure(config, 512 << 10);
    Workload { configure, partitions: 400, value_bytes: 1_200 }.assert_bounded(&[24, 240]);
}

#[test]
#[ignore = "prints results for docs/manual/reference/cluster-sizing.md; needs 6 GB of memory"]
fn print_put_rate_at_full_size() {
    let configure = |config: &mut _| configure(config, 64 << 20);
    Workload { configure, partitions: 10_000, value_bytes: 6_600 }.assert_bounded(&[24, 240]);
}

/// Runs until every partition has an object of its own, which takes 22 GB at full size.
#[test]
#[ignore = "prints results for docs/manual/reference/cluster-sizing.md; needs 4 GB of memory"]
fn print_put_rate_through_all_generations() {
    let configure = |config: &mut _| configure(config, 4 << 20);
    Workload { configure, partitions: 10_000, value_bytes: 340 }.assert_bounded(&[240, 2_400]);
}
