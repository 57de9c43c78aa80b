//! Runs the producers and the reader of the workload, each on its own node, and measures their
//! progress in the history.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use madsim::runtime::Handle;
use madsim::task::{JoinHandle, NodeId};
use tokio::sync::watch;
use verdict_client::history_recorder::{HistoryRecorder, HistorySummary};
use verdict_client::workload::{self, WorkloadTarget};
use verdict_judge::history::{ClientId, Event, OpOutcome};

use super::wait::{wait_for, wait_until};

pub(super) const TOPIC: &str = "sim";
/// The producers are numbered from 1. Four cover both transaction protocols, with and without
/// resends.
pub(super) const PRODUCERS: ClientId = 4;
const READER: ClientId = 0;
const PARTITIONS: u16 = 3;

/// The running workload.
pub(super) struct Clients {
    target: WorkloadTarget,
    recorder: HistoryRecorder,
    stop: watch::Sender<bool>,
    /// The node and the task of each client, indexed by client id.
    running: Vec<(NodeId, JoinHandle<()>)>,
}

impl Clients {
    /// Creates the topic and starts the clients.
    pub(super) async fn start(bootstrap: &str) -> Self {
        let (address, topic) = (bootstrap.to_owned(), TOPIC.to_owned());
        let target = WorkloadTarget { address, topic, partitions: PARTITIONS };
        workload::prepare(&target).await.unwrap_or_else(|error| panic!("{error}"));
        let recorder = HistoryRecorder::default();
        let stop = watch::Sender::new(false);
        let start = |(client, host): (ClientId, u8)| {
            let ip = IpAddr::from([10, 0, 1, host]);
            let node =
                Handle::current().create_node().name(format!("client{client}")).ip(ip).build();
            let (target, recorder, stop) = (target.clone(), recorder.clone(), stop.subscribe());
            let task = match client {
                READER => node.spawn(workload::read(target, recorder, stop)),
                1..=PRODUCERS => node.spawn(workload::produce(target, recorder, client, stop)),
                _ => node.spawn(workload::transform(target, recorder, client, stop)),
            };
            (node.id(), task)
        };
        let running = (READER..=PRODUCERS + workload::MEMBERS).zip(1..).map(start).collect();
        Self { target, recorder, stop, running }
    }

    pub(super) fn history(&self) -> HistoryRecorder {
        self.recorder.clone()
    }

    /// Returns the current time on the clock of the history.
    pub(super) fn elapsed(&self) -> Duration {
        Duration::from_micros(self.recorder.now_us())
    }

    pub(super) fn node(&self, client: ClientId) -> NodeId {
        self.running[usize::from(client)].0
    }

    /// Returns the number of successful transactions of a producer, or of fetches of the reader.
    pub(super) fn completed(&self, client: ClientId) -> usize {
        let mut count = 0;
        self.recorder.each_from(0, |entry| {
            count += usize::from(entry.client == client && is_completion(&entry.event));
        });
        count
    }

    /// Waits until every client has completed an operation that it started after this call.
    pub(super) async fn wait_for_progress(&self, context: &str) {
        let mut next = self.recorder.each_from(usize::MAX, |_| {});
        let mut counts = vec![0; self.running.len()];
        wait_until(&format!("every client makes progress {context}"), || {
            next = self.recorder.each_from(next, |entry| {
                counts[usize::from(entry.client)] += usize::from(is_completion(&entry.event));
            });
            // The first operation may already have been in flight.
            counts.iter().all(|&count| count >= 2)
        })
        .await;
    }

    /// Returns whether the reader has fetched the same partition from different brokers.
    pub(super) fn saw_leader_change(&self) -> bool {
        let (mut first_leaders, mut has_changed) = (BTreeMap::new(), false);
        self.recorder.each_from(0, |entry| {
            if let Event::Fetched(fetch) = &entry.event {
                let first = *first_leaders.entry(fetch.part).or_insert(fetch.broker);
                has_changed |= first != fetch.broker;
            }
        });
        has_changed
    }

    /// Stops the clients, reads all partitions and checks the history with the oracles.
    pub(super) async fn stop_and_check(self) -> HistorySummary {
        self.stop.send_replace(true);
        for (_, task) in self.running {
            wait_for("the clients have stopped", task).await.expect("no panic");
        }
        let checked =
            workload::judge(&self.target, &self.recorder, PRODUCERS + workload::MEMBERS).await;
        checked.unwrap_or_else(|error| panic!("{error}"))
    }
}

fn is_completion(event: &Event) -> bool {
    matches!(event, Event::Ended { outcome: OpOutcome::Ok, .. } | Event::Fetched(_))
}
