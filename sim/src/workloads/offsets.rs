//! A client that commits a group's offsets outside transactions, and fetches them.

use kacrab_protocol::generated as k;
use verdict_core::io::ConnId;
use verdict_core::wire::{Request, Response};

use super::client::connections::{ClientCall, ClientSession};
use super::client::error_codes::{NONE, is_outcome_unknown};
use super::code_of;
use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::history::{ClientId, Event, OpOutcome, PartitionNumber};
use crate::requests::{find_coordinator, offset_commit, offset_fetch, topic_name};
use crate::workloads::spec::{Keys, Setup, Spec};
use crate::workloads::{Client, Role, Workload};

#[derive(Clone, Copy, Debug)]
enum OffsetCall {
    Find,
    Commit {
        part: PartitionNumber,
        offset: i64,
    },
    Fetch {
        stable: bool,
    },
    /// Fetches all partitions, for several groups.
    FetchAll {
        stable: bool,
    },
}

/// A client that commits and fetches one group's offsets.
#[derive(Clone, Debug)]
pub(crate) struct OffsetClient {
    client: ClientId,
    pub(crate) group: u16,
    /// Whether it commits offsets or only fetches them.
    pub(crate) commits: bool,
    parts: PartitionNumber,
    session: ClientSession<OffsetCall>,
    /// Whether it has found the group's coordinator. `None` until the lookup has been scheduled.
    coordinator_found: Option<bool>,
    next_us: u64,
    done: bool,
}

impl OffsetClient {
    pub(crate) fn parse(setup: Setup, spec: &mut dyn Spec) -> Client {
        if setup.groups == 0 {
            spec.reject("this client needs a group");
        }
        let group = spec.number("group", 0..=setup.groups.saturating_sub(1)).unwrap_or(0);
        Client::new(Self::new(setup.id, group, spec.flag("commits"), setup.shared_parts))
    }

    /// Creates a client for the offsets of `group`.
    #[must_use]
    pub(crate) fn new(client: ClientId, group: u16, commits: bool, parts: PartitionNumber) -> Self {
        let session = ClientSession::new(client, 1);
        Self {
            client,
            group,
            commits,
            parts,
            session,
            coordinator_found: None,
            next_us: 0,
            done: false,
        }
    }

    /// Asks for the next group too, which may have members or may not exist.
    fn fetch_all(&self, env: &mut Env, require_stable: bool) -> Request {
        use k::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
        let choices = &mut env.choices.of(self.client);
        let mut groups = [self.group, self.group + 1].map(|group| {
            let partition_indexes = (0..self.parts.into()).collect();
            let topic = OffsetFetchRequestTopics {
                name: topic_name(),
                partition_indexes,
                ..Default::default()
            };
            OffsetFetchRequestGroup {
                group_id: format!("g{group}").into(),
                member_epoch: -1,
                topics: (choices.below(Label::Target, 3) < 2).then(|| vec![topic]),
                ..Default::default()
            }
        });
        groups.rotate_left(choices.below(Label::Target, 2) as usize);
        Request::OffsetFetch(k::OffsetFetchRequestData {
            groups: groups.into(),
            require_stable,
            ..Default::default()
        })
    }

    /// Records every offset of a response that has no error.
    fn record_offsets(&self, env: &mut Env, response: &Response, stable: bool, asked_us: u64) {
        let Response::OffsetFetch(data) = response else { return };
        for result in data.groups.iter().filter(|group| group.error_code == NONE) {
            let group = result.group_id.as_str()[1..]
                .parse()
                .expect("a response names the requested groups");
            for found in result
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .filter(|partition| partition.error_code == NONE)
            {
                let part = found.partition_index as PartitionNumber;
                let offset = found.committed_offset;
                env.note(
                    self.client,
                    Event::OffsetSeen { group, part, offset, asked_us, is_final: false },
                );
                if stable {
                    env.note(self.client, Event::StableRead);
                }
            }
        }
    }

    /// Looks up the coordinator, after a random delay the first time. The first lookup by any
    /// client creates the offsets topic.
    fn find(&mut self, env: &mut Env) {
        if self.coordinator_found.is_none() {
            self.coordinator_found = Some(false);
            let after_ms = env.choices.of(self.client).between(Label::Think, 0, 8_000);
            self.next_us = env.now_us + after_ms * 1_000;
            return env.wake(self.client, self.next_us);
        }
        let request = find_coordinator(&format!("g{}", self.group), 0);
        self.session.call(env, OffsetCall::Find, 4, request);
    }

    fn record_outcome(&self, env: &mut Env, call: &ClientCall<OffsetCall>, outcome: OpOutcome) {
        if let OffsetCall::Commit { part, offset } = call.kind {
            let group = self.group;
            env.note(self.client, Event::OffsetEnded { group, part, offset, outcome });
        }
    }
}

impl Workload for OffsetClient {
    fn role(&self) -> Role {
        Role {
            exclusive: Some(self.group),
            ..Role::new("offsets", "commits and fetches a group's offsets")
        }
    }

    fn describe(&self) -> Option<Keys> {
        let settings = Keys::default().number("group", self.group, 0).flag("commits", self.commits);
        Some(Keys::of_kind("offsets").table("settings", settings))
    }

    fn wake(&mut self, env: &mut Env) {
        if let Some(call) = self.session.wake(env) {
            let outcome = call.failure();
            self.record_outcome(env, &call, outcome);
        }
        if self.done || !self.session.is_idle() || env.now_us < self.next_us {
            return;
        }
        if env.finds_groups() && self.coordinator_found != Some(true) {
            return self.find(env);
        }
        let part = env.choices.of(self.client).below(Label::Target, u32::from(self.parts))
            as PartitionNumber;
        let group = format!("g{}", self.group);
        if self.commits && env.choices.of(self.client).below(Label::Operation, 2) == 1 {
            let offset = env.next_offset();
            let event =
                Event::OffsetAsked { group: self.group, part, offset, txn: None, owner: None };
            env.note(self.client, event);
            let request = offset_commit(&group, part, offset);
            self.session.call(env, OffsetCall::Commit { part, offset }, 8, request);
        } else {
            let stable = env.choices.of(self.client).below(Label::Operation, 2) == 0;
            if env.draws_batch(self.client) {
                let request = self.fetch_all(env, stable);
                return self.session.call(env, OffsetCall::FetchAll { stable }, 8, request);
            }
            let request = offset_fetch(&group, part, stable);
            self.session.call(env, OffsetCall::Fetch { stable }, 8, request);
        }
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((index, mut call)) = self.session.take(conn, corr) else { return };
        call.maybe_applied |= is_outcome_unknown(env, code_of(&response));
        if code_of(&response) != NONE && !matches!(call.kind, OffsetCall::FetchAll { .. }) {
            return self.session.retry(env, index, call);
        }
        match call.kind {
            OffsetCall::Find => self.coordinator_found = Some(true),
            OffsetCall::Commit { .. } => self.record_outcome(env, &call, OpOutcome::Ok),
            OffsetCall::Fetch { stable } | OffsetCall::FetchAll { stable } => {
                self.record_offsets(env, &response, stable, call.asked_us);
            }
        }
        let think_us = env.choices.of(self.client).between(Label::Think, 20, 400) * 1_000;
        self.next_us = env.now_us + env.rest(think_us);
        env.wake(self.client, self.next_us);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    /// Simulates a crash. The coordinator is looked up again, because the broker may have lost the
    /// offsets topic.
    fn lose_power(&mut self, env: &mut Env) {
        for call in self.session.abandon(env) {
            self.record_outcome(env, &call, OpOutcome::Maybe);
        }
        self.coordinator_found = self.coordinator_found.and(Some(false));
        env.wake(self.client, env.now_us.max(self.next_us));
    }

    fn heal(&mut self, _: &mut Env) {
        self.done = true;
    }

    fn is_done(&self) -> bool {
        self.done
    }

    fn waits_for(&self) -> String {
        "is waiting for its last offset request".to_owned()
    }
}
