//! A consumer that fetches all partitions in an incremental fetch session (KIP-227), as all current
//! clients do.
//!
//! A request lists only the partitions that changed since the previous request, and a response only
//! those with new data. Two things expose a mismatch between the client's and the broker's session
//! state. A lost response makes the client resend a request with an outdated session epoch. At the
//! end of the run, every consumer must have read all records through its session.
//!
//! The consumer sends the leader epoch of its last record. If the broker reports a diverging epoch,
//! the consumer rewinds to that offset, and an oracle checks whether the log really diverged.

use verdict_core::io::ConnId;
use verdict_core::wire::Response;

use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, Event, PartitionNumber};
use crate::requests::{TOPIC, list_offsets, listed_offset};
use crate::workloads::client::connections::ClientSession;
use crate::workloads::client::error_codes::{
    FETCH_SESSION_ID_NOT_FOUND, FETCH_SESSION_TOPIC_ID_ERROR, INVALID_FETCH_SESSION_EPOCH, NONE,
    OFFSET_OUT_OF_RANGE,
};
use crate::workloads::client::fetching::{fetch_in_session, read_fetches};
use crate::workloads::spec::{Keys, Setup, Spec};
use crate::workloads::{Client, Role, Workload, code_of};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SessionConsumerCall {
    Fetch,
    /// Looks up the log start offset after records were deleted past the consumer's position.
    Earliest(PartitionNumber),
}

/// The consumer's state for one partition, including its view of the broker's session.
#[derive(Clone, Copy, Debug, Default)]
struct SessionPartition {
    /// The next offset to be read.
    next: i64,
    /// The leader epoch of the last batch read.
    epoch: Option<i32>,
    /// The offset and epoch last sent in the session, or `None` if the partition is not in the
    /// session.
    sent: Option<(i64, i32)>,
    /// Whether `next` is out of range.
    out_of_range: bool,
    /// Whether the partition is paused.
    paused: bool,
}

/// A consumer that uses an incremental fetch session.
#[derive(Clone, Debug)]
pub(crate) struct FetchSessionConsumer {
    client: ClientId,
    pub(crate) committed: bool,
    session: ClientSession<SessionConsumerCall>,
    partitions: Vec<SessionPartition>,
    id: i32,
    epoch: i32,
    next_us: u64,
    pub(crate) pace_ms: u64,
    /// The number of consecutive empty fetches.
    empty_fetches: u32,
    /// Set while the auditor reads. The consumer then sends no requests and records no events.
    suspended: bool,
    /// The end offset of each partition, as read by the auditor.
    ends: Option<Vec<i64>>,
    /// Drawn at the first fetch.
    has_small_limit: Option<bool>,
}

impl FetchSessionConsumer {
    pub(crate) fn parse(setup: Setup, spec: &mut dyn Spec) -> Client {
        let committed = !spec.flag("read_uncommitted");
        let consumer = Self::new(setup.id, committed, setup.parts, super::pace_ms(spec));
        Client::new(consumer)
    }

    /// Creates a consumer of `parts` partitions.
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
            partitions: vec![SessionPartition::default(); usize::from(parts)],
            id: 0,
            epoch: 0,
            next_us: 0,
            pace_ms,
            empty_fetches: 0,
            suspended: false,
            ends: None,
            has_small_limit: None,
        }
    }

    /// Suspends the consumer while the auditor reads.
    pub(crate) fn hold(&mut self) {
        self.suspended = true;
    }

    /// Resumes the consumer, which must now reach the given end offsets.
    pub(crate) fn catch_up(&mut self, env: &mut Env, ends: &[i64]) {
        self.suspended = false;
        self.ends = Some(ends.to_vec());
        self.pace_ms = 1;
        self.next_us = env.now_us;
        env.wake(self.client, env.now_us);
    }

    fn behind(&self) -> impl Iterator<Item = (usize, i64)> {
        let ends = self.ends.iter().flatten().copied().enumerate();
        ends.filter(|&(part, end)| self.partitions[part].next < end)
    }

    /// Sends an incremental fetch, or a full fetch if a session has to be created.
    fn fetch(&mut self, env: &mut Env) {
        self.update_paused(env);
        self.maybe_seek(env);
        let is_full = self.epoch == 0;
        let mut wanted = Vec::new();
        let mut forgotten = Vec::new();
        for (part, partition) in (0..).zip(&mut self.partitions) {
            if is_full {
                partition.sent = None;
            }
            if partition.paused {
                forgotten.extend(partition.sent.take().map(|_| part));
            } else {
                let at = (partition.next, partition.epoch.unwrap_or(-1));
                if partition.sent.replace(at) != Some(at) {
                    wanted.push((part, at.0, at.1));
                }
            }
        }
        let mut max = 300 + env.choices.of(self.client).below(Label::Count, 6_000) as i32;
        // With room for one batch per response, the partitions must take turns.
        let draw = || env.choices.of(self.client).below(Label::Read, 2) == 1;
        let has_small_limit = *self.has_small_limit.get_or_insert_with(draw);
        if has_small_limit && self.ends.is_none() {
            max = 100;
        }
        let request =
            fetch_in_session(self.id, self.epoch, &wanted, &forgotten, self.committed, 200, max);
        self.session.call(env, SessionConsumerCall::Fetch, 12, request);
    }

    /// Resumes all partitions, then occasionally pauses one for the next fetch, as an application
    /// may.
    fn update_paused(&mut self, env: &mut Env) {
        for partition in &mut self.partitions {
            partition.paused = false;
        }
        if self.ends.is_none() && self.partitions.len() > 1 {
            let choices = &mut env.choices.of(self.client);
            if choices.below(Label::Operation, 8) == 7 {
                let part = choices.below(Label::Target, self.partitions.len() as u32);
                self.partitions[part as usize].paused = true;
            }
        }
    }

    /// Occasionally reads a partition again from an earlier offset, as an application does after an
    /// abort. The older records are often in files, so the other partitions change during the read.
    fn maybe_seek(&mut self, env: &mut Env) {
        let choices = &mut env.choices.of(self.client);
        if self.ends.is_some() || choices.below(Label::RestartConfig, 6) < 5 {
            return;
        }
        let part = choices.below(Label::RestartConfig, self.partitions.len() as u32);
        let partition = &mut self.partitions[part as usize];
        partition.next = choices.below(Label::RestartConfig, partition.next as u32 + 1).into();
        partition.epoch = None;
    }

    /// Advances the session after a successful response. An `id` of 0 means that the broker did not
    /// create a session.
    fn advance_session(&mut self, id: i32) {
        self.epoch = if id == 0 { 0 } else { self.epoch + 1 };
        self.id = id;
    }

    /// Rewinds each partition for which the response reports a diverging epoch, and records that
    /// for the oracles.
    fn handle_divergence(&mut self, env: &mut Env, response: &Response) {
        let Response::Fetch(fetch_response) = response else { return };
        for data in fetch_response.data.responses.iter().flat_map(|topic| &topic.partitions) {
            let epoch = data.diverging_epoch.epoch;
            let end = data.diverging_epoch.end_offset;
            let part = data.partition_index as PartitionNumber;
            let Some(partition) = self.partitions.get_mut(usize::from(part)).filter(|_| epoch >= 0)
            else {
                continue;
            };
            partition.next = partition.next.min(end);
            if let Some(asked) = partition.epoch.take()
                && !self.suspended
            {
                let log_start = data.log_start_offset;
                let ended = Event::LeaderEpochEnded { part, asked, epoch, end, log_start };
                env.note(self.client, ended);
            }
        }
    }

    fn handle_records(&mut self, env: &mut Env, response: &Response, asked_us: u64) {
        let from = |part: PartitionNumber| {
            self.partitions.get(usize::from(part)).map_or(0, |partition| partition.next)
        };
        for result in read_fetches(response, from, self.committed, asked_us) {
            let part = result.part;
            let Some(partition) = self.partitions.get_mut(usize::from(part)) else { continue };
            match (result.code, result.fetched) {
                (NONE, Some(fetched)) => {
                    if let Some(last) = fetched.batches.last() {
                        partition.next = last.last + 1;
                        partition.epoch = Some(last.leader_epoch);
                        self.empty_fetches = 0;
                    }
                    // The log may still grow by the marker of an empty transaction that timed out.
                    let end = self.ends.as_ref().map(|ends| ends[usize::from(part)]);
                    if !self.suspended && end.is_none_or(|end| fetched.high_watermark <= end) {
                        env.note(self.client, Event::Fetched(Box::new(fetched)));
                    }
                }
                (NONE, None) => env
                    .note(self.client, crate::workloads::client::fetching::malformed_batches(part)),
                (code, _) => partition.out_of_range |= code == OFFSET_OUT_OF_RANGE,
            }
        }
    }
}

impl Workload for FetchSessionConsumer {
    fn role(&self) -> Role {
        Role { needs_standalone: true, ..super::role("session reader", self.committed) }
    }

    fn describe(&self) -> Option<Keys> {
        Some(super::describe("consumer", self.committed, self.pace_ms))
    }

    fn wake(&mut self, env: &mut Env) {
        // The broker may not have seen the changes in an abandoned fetch, so the next one is full.
        if self.session.wake(env).is_some() {
            self.epoch = 0;
        }
        if self.suspended || self.is_done() || !self.session.is_idle() || env.now_us < self.next_us
        {
            return;
        }
        if let Some(part) = self.partitions.iter().position(|partition| partition.out_of_range) {
            let part = part as PartitionNumber;
            return self.session.call(
                env,
                SessionConsumerCall::Earliest(part),
                7,
                list_offsets(TOPIC, part, -2),
            );
        }
        self.fetch(env);
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((index, call)) = self.session.take(conn, corr) else { return };
        if let SessionConsumerCall::Earliest(part) = call.kind {
            if code_of(&response) != NONE {
                return self.session.retry(env, index, call);
            }
            let partition = &mut self.partitions[usize::from(part)];
            partition.next = listed_offset(&response).unwrap_or(0).max(partition.next);
            // The last record read was deleted, and the log may no longer know its epoch.
            partition.epoch = None;
            partition.out_of_range = false;
            return self.wake(env);
        }
        let Response::Fetch(fetch_response) = &response else { return };
        match fetch_response.data.error_code {
            NONE => self.advance_session(fetch_response.data.session_id),
            FETCH_SESSION_ID_NOT_FOUND => (self.id, self.epoch) = (0, 0),
            // The session uses topic names if it was created before the topic's id was known.
            INVALID_FETCH_SESSION_EPOCH | FETCH_SESSION_TOPIC_ID_ERROR => self.epoch = 0,
            _ => return self.session.retry(env, index, call),
        }
        self.empty_fetches += 1;
        self.handle_divergence(env, &response);
        self.handle_records(env, &response, call.asked_us);
        let pace = env.choices.of(self.client).between(Label::Think, 1, self.pace_ms.max(1));
        self.next_us = env.now_us + env.retry_backoff(pace * 1_000, self.empty_fetches);
        env.wake(self.client, self.next_us);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    /// Simulates a crash. The consumer restarts from the beginning of each log in a new session.
    fn lose_power(&mut self, env: &mut Env) {
        self.session.abandon(env);
        self.partitions.fill(SessionPartition::default());
        (self.id, self.epoch) = (0, 0);
        env.wake(self.client, env.now_us.max(self.next_us));
    }

    fn is_done(&self) -> bool {
        self.ends.is_some() && self.behind().next().is_none()
    }

    fn waits_for(&self) -> String {
        let behind: Vec<String> = self
            .behind()
            .map(|(part, end)| {
                format!("partition {part} at offset {} of {end}", self.partitions[part].next)
            })
            .collect();
        format!(
            "has not caught up in fetch session {} (epoch {}): {}",
            self.id,
            self.epoch,
            behind.join(", ")
        )
    }

    fn size(&self) -> usize {
        0
    }

    fn on_final_read(&mut self) {
        self.hold();
    }

    fn check(&mut self, env: &mut Env, ends: &[i64]) {
        self.catch_up(env, ends);
    }
}
