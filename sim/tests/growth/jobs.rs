//! The work that no request waits for. Each periodic job is due at a time of its own.

use crate::client::Client;
use serde_json::json;
use verdict_core::io::Input;
use verdict_core::node::StateKind;

use crate::Step;
use crate::broker::Dimension::{Members, Partitions, Producers, Topics, TransactionalIds};
use crate::broker::{Broker, Dimension};

/// The APIs run after the second checkpoint, and the other jobs between the third and the fourth.
pub(crate) const CHECKPOINT_MS: u64 = 2_000_000;
const FIRST_JOB_MS: u64 = 3 * CHECKPOINT_MS + JOB_MS;
const JOB_MS: u64 = 100_000;

struct Job {
    name: &'static str,
    /// The properties that make it due at its time.
    properties: &'static [&'static str],
    /// The state that it must remove.
    removes: Option<StateKind>,
    grows_with: &'static [Dimension],
}

const fn job(name: &'static str, properties: &'static [&'static str]) -> Job {
    Job { name, properties, removes: None, grows_with: &[] }
}

const JOBS: [Job; 10] = [
    Job {
        grows_with: &[Members, Topics],
        ..job(
            "session timeouts",
            &["group.consumer.session.timeout.ms", "group.consumer.max.session.timeout.ms"],
        )
    },
    job("transaction timeouts", &["transaction.abort.timed.out.transaction.cleanup.interval.ms"]),
    job("retention", &["log.initial.task.delay.ms", "log.retention.check.interval.ms"]),
    job("the search for logs to compact", &["log.cleaner.backoff.ms"]),
    Job {
        removes: Some(StateKind::Producers),
        ..job(
            "producer expiry",
            &["producer.id.expiration.check.interval.ms", "producer.id.expiration.ms"],
        )
    },
    Job {
        removes: Some(StateKind::Groups),
        ..job("offset expiry", &["offsets.retention.check.interval.ms"])
    },
    Job {
        removes: Some(StateKind::TransactionalIds),
        ..job(
            "transactional id expiry",
            &["transaction.remove.expired.transaction.cleanup.interval.ms"],
        )
    },
    // The logs of the small broker are shorter than one read.
    Job {
        grows_with: &[Producers, TransactionalIds],
        ..job("scrubbing", &["verdict.scrub.interval.ms"])
    },
    job("token expiry", &["delegation.token.expiry.check.interval.ms"]),
    job("pruning of share state", &["share.coordinator.state.topic.prune.interval.ms"]),
];

fn due_ms(index: usize) -> u64 {
    FIRST_JOB_MS + index as u64 * JOB_MS
}

pub(crate) fn properties() -> Vec<(&'static str, String)> {
    let mut all = vec![
        ("verdict.checkpoint.interval.ms", CHECKPOINT_MS.to_string()),
        ("offsets.retention.minutes", "1".to_owned()),
        ("transactional.id.expiration.ms", "1000".to_owned()),
    ];
    for (index, job) in JOBS.iter().enumerate() {
        all.extend(job.properties.iter().map(|name| (*name, due_ms(index).to_string())));
    }
    all
}

pub(crate) fn run(broker: &mut Broker) -> Vec<Step> {
    let mut steps = Vec::new();
    // The checkpoint file lists every partition. Only one of the many producers has changed.
    broker.produce("shared", 1_000_000_000, 2);
    broker.pass_until(3 * CHECKPOINT_MS - 1_000);
    let inputs = measure_ticks(broker, JOB_MS / 2);
    steps.push(Step {
        name: "checkpoint",
        grows_with: &[Topics, Partitions],
        inputs,
        removes_state: false,
    });
    for (index, job) in JOBS.iter().enumerate() {
        broker.pass_until(due_ms(index) - 1_000);
        let count =
            |broker: &Broker| job.removes.map(|it| broker.driver.node.view().state_usage(it).count);
        let before = count(broker);
        let inputs = measure_ticks(broker, JOB_MS / 2);
        assert!(count(broker) <= before.map(|it| it - 100), "{} has removed little", job.name);
        steps.push(Step {
            name: job.name,
            grows_with: job.grows_with,
            inputs,
            removes_state: job.removes.is_some(),
        });
        if index == 0 {
            steps.extend(delete_unrelated_topic(broker));
        }
    }
    assert_eq!(broker.driver.faults, [""; 0]);
    steps
}

fn delete_unrelated_topic(broker: &mut Broker) -> [Step; 1] {
    broker.commit("reader", "unrelated", 1);
    let request = json!({"topic_names": "unrelated", "timeout_ms": 1_000});
    let inputs = broker.measure(|broker| _ = broker.succeed("DeleteTopics", 5, &request));
    [Step {
        name: "the removal of a topic's offsets",
        grows_with: &[],
        inputs,
        removes_state: false,
    }]
}

/// Lets time pass, and measures the first ticks and what follows from them.
fn measure_ticks(broker: &mut Broker, ms: u64) -> usize {
    let end = broker.driver.now.at.after_ms(ms);
    let inputs = broker.measure(|broker| {
        let driver = &mut broker.driver;
        while let Some(at) = driver.node.next_timeout().filter(|at| *at <= end)
            && driver.counted < broker.measured_inputs_max
        {
            let passed_ms = at.ms_since(driver.now.at) + 1;
            driver.now.at = driver.now.at.after_ms(passed_ms);
            driver.now.wall_ms += passed_ms.cast_signed();
            driver.input(Input::Tick);
        }
    });
    broker.pass_until(end.as_ms() + 1);
    inputs
}
