//! A standalone broker that can be enlarged in each dimension.

use serde_json::json;
use verdict_core::in_memory::{InMemoryDriver, InMemoryFiles, StepMeter};
use verdict_core::time::{Now, Timestamp};
use verdict_core::wire::{Request, Response};

use crate::client::{CONFIG, Client, logins};
use crate::jobs;
use crate::json::field;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dimension {
    /// Topics with one partition, which the pattern of the group `crowd` matches.
    Topics,
    /// The partitions of a few large topics.
    Partitions,
    /// Groups with four offsets.
    Groups,
    /// The members of `crowd`.
    Members,
    /// Idempotent producers in the partition `shared-0`.
    Producers,
    /// Transactional ids with an open transaction.
    TransactionalIds,
    Acls,
    /// The elements of a request.
    Items,
}

impl Dimension {
    pub(crate) const ALL: [Self; 8] = [
        Self::Topics,
        Self::Partitions,
        Self::Groups,
        Self::Members,
        Self::Producers,
        Self::TransactionalIds,
        Self::Acls,
        Self::Items,
    ];
}

/// The smaller size of each dimension. It must exceed what a job does in one step.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Sizes([usize; Dimension::ALL.len()]);

impl Sizes {
    pub(crate) const QUICK: Self = Self([100, 400, 300, 30, 2_500, 300, 200, 100]);
    /// The last number is limited by the 2,000 subtopologies that a streams group may have.
    pub(crate) const FULL: Self = Self([400, 1_600, 10_000, 40, 100_000, 10_000, 1_000, 200]);

    pub(crate) const fn of(self, dimension: Dimension) -> usize {
        self.0[dimension as usize]
    }
}

#[derive(Clone)]
pub(crate) struct Broker {
    pub(crate) driver: InMemoryDriver,
    pub(crate) meter: StepMeter,
    /// If set, ends one record for all inputs of a step, which the meter then only adds up.
    pub(crate) end_record: Option<fn() -> u64>,
    /// The number of inputs of a job that are measured. Valgrind needs milliseconds for each.
    pub(crate) measured_inputs_max: u64,
    sizes: Sizes,
}

impl Broker {
    pub(crate) fn new(sizes: Sizes, meter: StepMeter) -> Self {
        let mut config = CONFIG.clone();
        for (name, value) in jobs::properties() {
            config.set(name, &value).expect("the property is valid");
        }
        let now = Now { at: Timestamp::default(), wall_ms: 1_000_000 };
        let mut driver = InMemoryDriver::start(config, InMemoryFiles::default(), now);
        logins().for_each(|input| driver.input(input));
        let empty = Sizes([0; Dimension::ALL.len()]);
        let mut broker =
            Self { driver, meter, end_record: None, measured_inputs_max: 40, sizes: empty };
        broker.prepare();
        for dimension in Dimension::ALL {
            broker.grow(dimension, sizes.of(dimension));
        }
        broker
    }

    pub(crate) fn grow(&mut self, dimension: Dimension, size: usize) {
        let from = std::mem::replace(&mut self.sizes.0[dimension as usize], size);
        for number in from..size {
            let name = format!("{dimension:?}-{number}");
            match dimension {
                Dimension::Topics => self.create(&name, 1),
                Dimension::Partitions if number % 100 == 0 => self.create(&name, 100),
                Dimension::Groups => self.commit(&name, "shared", 4),
                Dimension::Members => self.join_crowd(&name),
                Dimension::Producers => self.produce("shared", 1_000_000_000 + number as i64, 0),
                Dimension::TransactionalIds => self.begin_transaction(&name),
                Dimension::Acls => self.allow(2, &name, &format!("User:{name}")),
                Dimension::Partitions | Dimension::Items => {}
            }
        }
    }

    /// Passes the first checkpoint, which has to write everything, and the second, which replaces a
    /// producer snapshot that the first has doubled.
    pub(crate) fn settled(mut self) -> Self {
        self.pass_until(jobs::CHECKPOINT_MS + 1_000);
        self.produce("shared", 1_000_000_000, 1);
        self.pass_until(2 * jobs::CHECKPOINT_MS + 1_000);
        assert_eq!(self.driver.faults, [""; 0]);
        self
    }

    pub(crate) fn pass_until(&mut self, ms: u64) {
        self.driver.pass_ms(ms - self.driver.now.at.as_ms());
    }

    fn begin_transaction(&mut self, id: &str) {
        let request = json!({"transactional_id": id, "transaction_timeout_ms": 1_000,
            "producer_id": -1, "producer_epoch": -1});
        let response = self.succeed("InitProducerId", 5, &request);
        let request = json!({"v3_and_below_transactional_id": id,
            "v3_and_below_producer_id": field(&response, "producer_id"),
            "v3_and_below_topics": {"name": "open", "partitions": 0}});
        self.succeed("AddPartitionsToTxn", 3, &request);
    }
}

impl Client for Broker {
    fn wall_ms(&self) -> i64 {
        self.driver.now.wall_ms
    }

    fn exchange(&mut self, conn: u64, version: i16, request: Request) -> Option<Response> {
        let id = self.driver.send(conn, version, request);
        self.driver.take(id).or_else(|| {
            self.driver.pass_ms(1_000);
            self.driver.take(id)
        })
    }

    fn measure(&mut self, work: impl FnOnce(&mut Self)) -> usize {
        self.driver.counted = 0;
        self.driver.meter = Some(self.meter);
        work(self);
        self.driver.meter = None;
        let records = self.end_record.map_or(self.driver.counted, |end_record| end_record());
        usize::try_from(records).expect("the inputs are few")
    }
}
