//! The sizes of a run, and the brokers and tools that work on its bucket.

use verdict_core::cluster::maintenance::{self, MaintenanceError};
use verdict_core::cluster::{BucketOp, BucketOutcome, NodeId};
use verdict_core::config::BrokerConfig;
use verdict_core::damage::{Damage, RepairReport};
use verdict_core::in_memory::{self, InMemoryBucket, InMemoryFiles};
use verdict_core::time::{Now, Timestamp};

use crate::checks::conformance::bucket_objects::ResponseFault;
use crate::checks::conformance::single_broker::{LEASE_MS, SingleBroker};
use crate::checks::conformance::{CheckFailure, CheckResult};

/// The sizes that decide in which objects a broker stores the records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sizes {
    pub(super) journal_bytes: u64,
    pub(super) record_bytes: usize,
}

impl Sizes {
    pub(super) const ALL: [Self; 4] = [
        // The journal fills up, and shared objects are repacked.
        Self { journal_bytes: 16 << 10, record_bytes: 900 },
        // Records stay in checkpoints and layers.
        Self { journal_bytes: 2 << 20, record_bytes: 100 },
        // Records move from layers to shared objects.
        Self { journal_bytes: 256 << 10, record_bytes: 200 },
        // Each segment has its own object, and they are merged.
        Self { journal_bytes: 64 << 10, record_bytes: 2_100 },
    ];
}

/// What all processes of a run have in common.
#[derive(Clone, Debug)]
pub(super) struct Setup {
    pub(super) sizes: Sizes,
    /// The fault with which each process starts.
    pub(super) response_fault: Option<ResponseFault>,
    /// The number of processes so far.
    starts: u32,
}

impl Setup {
    pub(super) const fn new(sizes: Sizes) -> Self {
        Self { sizes, response_fault: None, starts: 0 }
    }

    /// Each process starts 100 s after the previous one.
    fn wall_ms(&self) -> i64 {
        1_000_000 + 100_000 * i64::from(self.starts)
    }

    /// Creates a broker with an empty data directory.
    pub(super) fn new_broker(&mut self, node_id: NodeId, bucket: InMemoryBucket) -> SingleBroker {
        self.starts += 1;
        let config = BrokerConfig {
            node_id,
            advertised_port: 9_091 + node_id,
            offsets_topic_num_partitions: 1,
            transaction_state_log_num_partitions: 1,
            verdict_journal_bytes: self.sizes.journal_bytes,
            verdict_lease_ms: LEASE_MS,
            log_cleaner_backoff_ms: 100,
            metadata_snapshot_interval: 8,
            entropy: u128::from(self.starts) << 64,
            ..in_memory::small().with_server_defaults()
        };
        let now = Now { at: Timestamp(1), wall_ms: self.wall_ms() };
        let node = SingleBroker::node_in_bucket(config);
        let mut broker = SingleBroker::new(node, InMemoryFiles::default(), bucket, now);
        broker.response_fault.clone_from(&self.response_fault);
        broker
    }

    pub(super) fn start(&mut self, bucket: InMemoryBucket) -> CheckResult<SingleBroker> {
        self.new_broker(1, bucket).start()
    }

    fn tool_io<'a>(
        &self,
        bucket: &'a mut InMemoryBucket,
    ) -> impl FnMut(BucketOp) -> Result<BucketOutcome, String> + use<'a> {
        let mut fault = self.response_fault.clone();
        move |op| match &mut fault {
            Some(fault) => Ok(fault.perform(bucket, op)),
            None => Ok(bucket.perform(op)),
        }
    }

    /// Runs `verdict check`.
    pub(super) fn find_damage(&self, bucket: &InMemoryBucket) -> CheckResult<Vec<Damage>> {
        let report = maintenance::check(&mut self.tool_io(&mut bucket.clone()), &mut |_| {});
        Ok(report.map_err(|error| failure(&error))?.damage)
    }

    /// Runs `verdict repair`.
    pub(super) fn repair(
        &self,
        bucket: &mut InMemoryBucket,
        apply: bool,
    ) -> CheckResult<RepairReport> {
        let now_ms = self.wall_ms() + 50_000;
        maintenance::repair(&mut self.tool_io(bucket), apply, now_ms, &mut |_| {})
            .map_err(|error| failure(&error))
    }
}

fn failure(error: &MaintenanceError) -> CheckFailure {
    CheckFailure(error.to_string())
}
