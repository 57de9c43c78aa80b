//! A consumer without a group or fetch session. It fetches the partitions round-robin at one
//! isolation level.

use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response};

use crate::env::Env;
use crate::faults::choices::{Choices, Label, one_of};
use crate::history::{ClientId, Event, PartitionNumber};
use crate::requests::{TOPIC, list_end, list_offsets, listed_offset};
use crate::workloads::client::connections::ClientSession;
use crate::workloads::client::error_codes::{NONE, OFFSET_OUT_OF_RANGE};
use crate::workloads::client::fetching::{fetch, preferred_read_replica, read_fetches};
use crate::workloads::spec::{Keys, Setup, Spec};
use crate::workloads::{Client, Role, Workload, code_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReaderCall {
    Fetch(PartitionNumber),
    /// Looks up the log start offset after records were deleted past the reader's position.
    Earliest(PartitionNumber),
    /// Looks up the latest offset.
    Latest(PartitionNumber),
    /// Looks up an offset by timestamp, and continues from there.
    Seek(PartitionNumber),
}

/// A consumer that fetches one partition per request, or sometimes all.
#[derive(Clone, Debug)]
pub(crate) struct SimpleConsumer {
    client: ClientId,
    pub(crate) committed: bool,
    session: ClientSession<ReaderCall>,
    positions: Vec<i64>,
    part: usize,
    /// Whether it stays with one partition.
    is_dedicated: bool,
    next_us: u64,
    pub(crate) pace_ms: u64,
    pub(crate) uses_defaults: bool,
    /// The number of consecutive empty fetches.
    empty_fetches: u32,
    done: bool,
}

impl SimpleConsumer {
    pub(crate) fn parse(setup: Setup, spec: &mut dyn Spec) -> Client {
        let committed = !spec.flag("read_uncommitted");
        let mut consumer = Self::new(setup.id, committed, setup.parts, super::pace_ms(spec));
        if setup.uses_defaults {
            consumer.use_defaults();
        }
        Client::new(consumer)
    }

    /// Creates a reader of `parts` partitions.
    #[must_use]
    pub(crate) fn new(
        client: ClientId,
        committed: bool,
        parts: PartitionNumber,
        pace_ms: u64,
    ) -> Self {
        Self {
            client,
            committed,
            session: ClientSession::new(client, 1),
            positions: vec![0; usize::from(parts)],
            part: 0,
            is_dedicated: false,
            next_us: 0,
            pace_ms,
            uses_defaults: false,
            empty_fetches: 0,
            done: false,
        }
    }

    /// Makes it wait for one partition, so that it reads each record as soon as it can.
    pub(crate) fn dedicated_to(self, part: PartitionNumber) -> Self {
        Self { part: part.into(), is_dedicated: true, ..self }
    }

    /// Uses the default timeouts and sizes of the Java client.
    pub(crate) const fn use_defaults(&mut self) {
        self.session.use_defaults();
        self.uses_defaults = true;
    }

    /// May add the other partitions to a request, although the broker may not lead them.
    fn add_partitions(&self, env: &mut Env, request: &mut Request) {
        // A response can name a different read replica for each partition.
        if env.rack_of(self.client).is_some() || !env.draws_batch(self.client) {
            return;
        }
        for other in (self.part + 1..self.positions.len()).chain(0..self.part) {
            match request {
                Request::Fetch(fetch) => {
                    let partitions = &mut fetch.topics[0].partitions;
                    let added = partitions.push_mut(partitions[0].clone());
                    added.partition = other as i32;
                    added.fetch_offset = self.positions[other];
                }
                Request::ListOffsets(list) => {
                    let partitions = &mut list.topics[0].partitions;
                    partitions.push_mut(partitions[0].clone()).partition_index = other as i32;
                }
                _ => unreachable!("a reader sends only these requests"),
            }
        }
    }

    /// Draws the timestamp of some record, one just after it, or the request for the highest one.
    fn draw_timestamp(&self, env: &mut Env) -> i64 {
        let entries = &env.history.entries;
        let skipped = env.choices.of(self.client).below(Label::Read, entries.len() as u32);
        let sent = entries[skipped as usize..]
            .iter()
            .find(|entry| matches!(entry.event, Event::Sent { .. }));
        let Some(sent) = sent else { return -3 };
        let age_ms = (env.now_us / 1_000 - sent.at_us / 1_000) as i64;
        env.wall_ms() - age_ms + i64::from(env.choices.of(self.client).below(Label::Read, 2))
    }

    fn schedule_next(&mut self, env: &mut Env) {
        let pace = env.choices.of(self.client).between(Label::Think, 1, self.pace_ms.max(1));
        self.next_us = env.now_us + env.retry_backoff(pace * 1_000, self.empty_fetches);
        env.wake(self.client, self.next_us);
    }
}

impl Workload for SimpleConsumer {
    fn role(&self) -> Role {
        super::role("reader", self.committed)
    }

    fn describe(&self) -> Option<Keys> {
        Some(super::describe("reader", self.committed, self.pace_ms))
    }

    fn wake(&mut self, env: &mut Env) {
        // A fetch that timed out is simply sent again.
        let _ = self.session.wake(env);
        if self.done || !self.session.is_idle() || env.now_us < self.next_us {
            return;
        }
        if !self.is_dedicated {
            self.part = (self.part + 1) % self.positions.len();
        }
        let part = self.part as PartitionNumber;
        if env.choices.of(self.client).below(Label::Operation, 6) == 5 {
            let mut request = list_end(TOPIC, part, self.committed);
            self.add_partitions(env, &mut request);
            return self.session.call(env, ReaderCall::Latest(part), 7, request);
        }
        // The readers of a scenario only read forward.
        let varies = env.profile.pacing.is_enabled();
        if varies && env.choices.of(self.client).below(Label::Read, 6) == 5 {
            let mut request =
                crate::requests::list(TOPIC, part, self.draw_timestamp(env), self.committed);
            self.add_partitions(env, &mut request);
            return self.session.call(env, ReaderCall::Seek(part), 7, request);
        }
        let max = 200 + env.choices.of(self.client).below(Label::Count, 4_000) as i32;
        // A design has many partitions, whose idle readers would be most of a long outage's events.
        let mut wait_ms = 200;
        if self.is_dedicated && !env.application.instances.is_empty() {
            wait_ms = 900;
            self.session.set_backoff(500_000);
        }
        let mut request = fetch(part, self.positions[self.part], self.committed, wait_ms, max);
        if let (Request::Fetch(fetch), Some(rack)) = (&mut request, env.rack_of(self.client)) {
            fetch.rack_id = rack.into();
        }
        if self.uses_defaults
            && let Request::Fetch(fetch) = &mut request
        {
            fetch.max_wait_ms = 500;
            fetch.max_bytes = 50 << 20;
            fetch.topics[0].partitions[0].partition_max_bytes = 1 << 20;
        } else if varies && let Request::Fetch(fetch) = &mut request {
            one_of! { |sum| env.choices.of(self.client).below(Label::Read, sum);
                weight 7 => {},
                weight 1 => fetch.min_bytes = 150,
                weight 1 => fetch.max_bytes = 50,
                weight 1 => fetch.topics[0].partitions[0].partition_max_bytes = max / 16,
            }
        }
        self.add_partitions(env, &mut request);
        self.session.call(env, ReaderCall::Fetch(part), 12, request);
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((index, call)) = self.session.take(conn, corr) else { return };
        let (ReaderCall::Fetch(part)
        | ReaderCall::Earliest(part)
        | ReaderCall::Latest(part)
        | ReaderCall::Seek(part)) = call.kind;
        let at = usize::from(part);
        match first_code(&response, part) {
            NONE => {}
            OFFSET_OUT_OF_RANGE => {
                let request = list_offsets(TOPIC, part, -2);
                return self.session.call(env, ReaderCall::Earliest(part), 7, request);
            }
            _ => return self.session.retry(env, index, call),
        }
        if let ReaderCall::Earliest(_) = call.kind {
            self.positions[at] = listed_offset(&response).unwrap_or(0).max(self.positions[at]);
            return self.wake(env);
        }
        if let ReaderCall::Seek(_) = call.kind {
            self.positions[at] = listed_offset(&response).unwrap_or(0).max(0);
            return self.schedule_next(env);
        }
        if let Response::ListOffsets(data) = &response {
            let results = data.topics.iter().flat_map(|topic| &topic.partitions);
            for found in results.filter(|result| result.error_code == NONE) {
                let part = found.partition_index as PartitionNumber;
                let offset = found.offset;
                let committed = self.committed;
                let asked_us = call.asked_us;
                env.note(self.client, Event::Listed { part, committed, offset, asked_us });
            }
            return self.schedule_next(env);
        }
        if let Some(node) = preferred_read_replica(&response) {
            if let Some(cluster) = &mut env.cluster {
                cluster.prefer_read_replica(self.client, part, node);
            }
            return self.schedule_next(env);
        }
        self.empty_fetches += 1;
        let from = |part| self.positions[usize::from(part)];
        let results = read_fetches(&response, from, self.committed, call.asked_us);
        for result in results.into_iter().filter(|result| result.code == NONE) {
            let part = result.part;
            let Some(fetched) = result.fetched else {
                env.note(self.client, crate::workloads::client::fetching::malformed_batches(part));
                continue;
            };
            if let Some(last) = fetched.batches.last() {
                self.positions[usize::from(part)] = last.last + 1;
                self.empty_fetches = 0;
            }
            env.note(self.client, Event::Fetched(Box::new(fetched)));
        }
        self.schedule_next(env);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    /// Simulates a crash. The reader restarts from the beginning of each log.
    fn lose_power(&mut self, env: &mut Env) {
        self.session.abandon(env);
        self.positions.fill(0);
        self.schedule_next(env);
    }

    fn heal(&mut self, _: &mut Env) {
        self.done = true;
    }

    fn is_done(&self) -> bool {
        self.done
    }

    fn size(&self) -> usize {
        0
    }

    fn waits_for(&self) -> String {
        "is waiting for its last fetch".to_owned()
    }
}

/// Returns the code for the first partition of a request, whose leader received it.
fn first_code(response: &Response, part: PartitionNumber) -> i16 {
    let code = match response {
        Response::Fetch(fetch) => {
            let mut all = fetch.data.responses.iter().flat_map(|topic| &topic.partitions);
            all.find(|result| result.partition_index == i32::from(part))
                .map(|result| result.error_code)
        }
        Response::ListOffsets(list) => list
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
            .next()
            .map(|result| result.error_code),
        _ => None,
    };
    code.unwrap_or_else(|| code_of(response))
}
