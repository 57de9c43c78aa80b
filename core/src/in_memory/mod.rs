//! Runs a node on in-memory files with a manually advanced clock.
//!
//! [`InMemoryDriver`] is a minimal driver: it performs every file operation immediately and in order, and
//! runs jobs inline. It drives recordings, benchmarks and tests of the crate's public API, and is
//! not used by the server. Everything in [`InMemoryFiles`] is durable, so a crash is simulated by starting
//! a new node on the same files. [`InMemoryDisk`] can also lose the changes that were not synced.

use crate::config::BrokerConfig;

mod bucket;
mod driver;
pub mod fuzz;
mod host;
#[doc(hidden)]
pub mod requests;

pub use self::bucket::InMemoryBucket;
pub use verdict_io::{InMemoryDisk, InMemoryFiles};

pub use self::driver::{InMemoryDriver, RequestOutcome, StepMeter};
#[doc(hidden)]
pub use self::host::NodeHost;

/// Returns the configuration of a small node that generates the same ids in every run.
#[must_use]
pub fn small() -> BrokerConfig {
    BrokerConfig {
        offsets_topic_num_partitions: 2,
        transaction_state_log_num_partitions: 2,
        verdict_journal_bytes: 1 << 20,
        entropy: 42,
        ..BrokerConfig::default()
    }
}
