//! The auditor creates the topic at the start of a run. At the end it reads every partition at both
//! isolation levels and fetches every group's offsets.
//!
//! It reads each partition with `read_committed` first, which waits until no transaction is open.
//! The `read_uncommitted` pass that follows therefore sees the complete log, against which the
//! oracles check all other fetches.

use verdict_core::io::ConnId;
use verdict_core::wire::Response;

use super::TOPIC;
use super::admin::list_offsets;
use super::code_of;
use super::codes::{NONE, NOT_CONTROLLER, OFFSET_OUT_OF_RANGE, TOPIC_ALREADY_EXISTS};
use super::fetching::{fetch, read_fetch};
use super::leader_epochs::{epoch_ends, told};
use super::requests::{
    create_topic, fetched_offset, find_coordinator, listed_offset, offset_commit, offset_fetch,
};
use super::session::Session;
use crate::history::{ClientId, Event, Outcome, Part};
use crate::world::Env;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Create,
    /// Finds the group's coordinator, which also creates the offsets topic.
    Find {
        group: u16,
    },
    /// Commits a first offset for the group that has members, so that the group is never deleted.
    Anchor {
        group: u16,
    },
    Idle,
    /// Looks up the log start offset.
    Earliest {
        part: Part,
        committed: bool,
    },
    /// Reads the whole partition once the LSO equals the high watermark.
    Read {
        part: Part,
        committed: bool,
        from: i64,
    },
    Offsets {
        group: u16,
        part: Part,
    },
    /// Looks up the end offset of each leader epoch that was read.
    Epochs {
        part: Part,
    },
    /// Looks up the log start offset again, because it may have advanced since the read.
    Start {
        part: Part,
    },
    Done,
}

/// The client that sets up the topic and performs the final read.
#[derive(Clone, Debug)]
pub struct Auditor {
    client: ClientId,
    parts: Part,
    groups: u16,
    /// Whether the last group has members.
    pipeline: bool,
    /// Whether group coordinators are looked up only at the end. The first client that needs the
    /// offsets topic then creates it.
    finds_late: bool,
    session: Session<Stage>,
    stage: Stage,
    next_us: u64,
    seen: String,
    /// The end offset of each partition, as read so far.
    ends: Vec<i64>,
    /// The leader epochs of each partition's batches, as read so far.
    epochs: Vec<Vec<i32>>,
    /// The OffsetForLeaderEpoch response for the current partition.
    epoch_ends: Option<Box<Response>>,
}

const MAX_BYTES: i32 = 1 << 20;

impl Auditor {
    /// Creates an auditor for the given numbers of partitions and groups.
    #[must_use]
    pub fn new(client: ClientId, parts: Part, groups: u16) -> Self {
        Self {
            client,
            parts,
            groups,
            pipeline: false,
            finds_late: false,
            session: Session::new(client, 1),
            stage: Stage::Create,
            next_us: 0,
            seen: String::new(),
            ends: vec![0; usize::from(parts)],
            epochs: vec![Vec::new(); usize::from(parts)],
            epoch_ends: None,
        }
    }

    /// Sets whether the last group has consuming members.
    #[must_use]
    pub const fn with_pipeline(mut self, pipeline: bool) -> Self {
        self.pipeline = pipeline;
        self
    }

    /// Sets whether the offsets topic is left to be created by the first client that needs it.
    #[must_use]
    pub const fn with_late_groups(mut self, late: bool) -> Self {
        self.finds_late = late;
        self
    }

    /// Starts the final read.
    pub fn audit(&mut self, env: &mut Env) {
        self.stage = Stage::Earliest { part: 0, committed: true };
        env.wake(self.client, env.now_us);
    }

    /// Returns the end offset of each partition as of the last read.
    #[must_use]
    pub fn ends(&self) -> &[i64] {
        &self.ends
    }

    pub(super) fn is_done(&self) -> bool {
        self.stage == Stage::Done
    }

    pub(super) fn waits_for(&self) -> String {
        format!("{:?}: {}", self.stage, self.seen)
    }

    /// Resends the current request after a power loss. Setup starts over, because the topic may
    /// have been lost.
    pub(super) fn lose_power(&mut self, env: &mut Env) {
        self.session.abandon(env);
        if let Stage::Find { .. } | Stage::Anchor { .. } = self.stage {
            self.stage = Stage::Create;
        }
        env.wake(self.client, env.now_us.max(self.next_us));
    }

    pub(super) fn wake(&mut self, env: &mut Env) {
        let _ = self.session.wake(env);
        if !self.session.is_idle() || env.now_us < self.next_us {
            return;
        }
        let stage = self.stage;
        match stage {
            Stage::Create => {
                let request = create_topic(i32::from(self.parts), env.has_bucket());
                self.session.call(env, stage, 7, request);
            }
            Stage::Find { group } => {
                self.session.call(env, stage, 4, find_coordinator(&format!("g{group}"), 0));
            }
            Stage::Anchor { group } => {
                let event =
                    Event::OffsetAsked { group, part: 0, offset: 0, txn: None, owner: None };
                env.note(self.client, event);
                self.session.call(env, stage, 8, offset_commit(&format!("g{group}"), 0, 0));
            }
            Stage::Earliest { part, .. } | Stage::Start { part } => {
                self.session.call(env, stage, 7, list_offsets(TOPIC, part, -2));
            }
            Stage::Read { part, committed, from } => {
                self.session.call(env, stage, 12, fetch(part, from, committed, 0, MAX_BYTES));
            }
            Stage::Offsets { group, part } => {
                let request = offset_fetch(&format!("g{group}"), part, true);
                self.session.call(env, stage, 8, request);
            }
            Stage::Epochs { part } => {
                let request = epoch_ends(part, &self.epochs[usize::from(part)]);
                self.session.call(env, stage, 4, request);
            }
            Stage::Idle | Stage::Done => {}
        }
    }

    pub(super) fn cut(&mut self, env: &mut Env, conn: ConnId) {
        self.session.cut(env, conn);
    }

    pub(super) fn answer(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((place, call)) = self.session.take(conn, corr) else { return };
        let code = code_of(&response);
        if let (Stage::Read { part, committed, .. }, OFFSET_OUT_OF_RANGE) = (call.kind, code) {
            self.stage = Stage::Earliest { part, committed };
            return self.wake(env);
        }
        let exists = matches!(code, TOPIC_ALREADY_EXISTS | NOT_CONTROLLER);
        if code != NONE && !(call.kind == Stage::Create && exists) {
            self.seen = format!("error code {code}");
            return self.session.retry(env, place, call);
        }
        match call.kind {
            Stage::Create | Stage::Find { .. } => {
                let created = call.kind == Stage::Create;
                let next = if let Stage::Find { group } = call.kind { group + 1 } else { 0 };
                if next < self.groups && !(created && self.finds_late) {
                    self.stage = Stage::Find { group: next };
                } else if self.finds_late && !created {
                    self.stage = Stage::Offsets { group: 0, part: 0 };
                } else if self.pipeline {
                    self.stage = Stage::Anchor { group: next - 1 };
                } else {
                    self.stage = Stage::Idle;
                    env.topic_is_there();
                }
            }
            Stage::Anchor { group } => {
                let (part, offset, outcome) = (0, 0, Outcome::Ok);
                env.note(self.client, Event::OffsetEnded { group, part, offset, outcome });
                self.stage = Stage::Idle;
                env.topic_is_there();
            }
            Stage::Earliest { part, committed } => {
                let from = listed_offset(&response).unwrap_or(0).max(0);
                self.epochs[usize::from(part)].clear();
                self.stage = Stage::Read { part, committed, from };
            }
            Stage::Read { part, committed, from } => {
                self.read(env, &response, (part, from, committed), call.asked_us);
            }
            Stage::Offsets { group, part } => {
                let offset = fetched_offset(&response).unwrap_or(-1);
                let asked_us = call.asked_us;
                let seen = Event::OffsetSeen { group, part, offset, asked_us, is_final: true };
                env.note(self.client, seen);
                self.stage = if part + 1 < self.parts {
                    Stage::Offsets { group, part: part + 1 }
                } else if group + 1 < self.groups {
                    Stage::Offsets { group: group + 1, part: 0 }
                } else {
                    self.epochs_from(0)
                };
            }
            Stage::Epochs { part } => {
                self.epoch_ends = Some(Box::new(response));
                self.stage = Stage::Start { part };
            }
            Stage::Start { part } => {
                let start = listed_offset(&response).unwrap_or(0);
                let epochs = std::mem::take(&mut self.epochs[usize::from(part)]);
                if let Some(ends) = self.epoch_ends.take() {
                    let all = told(&ends, part, &epochs, start);
                    all.for_each(|event| env.note(self.client, event));
                }
                self.stage = self.epochs_from(part + 1);
            }
            Stage::Idle | Stage::Done => {}
        }
        self.wake(env);
    }

    fn read(&mut self, env: &mut Env, response: &Response, key: (Part, i64, bool), asked_us: u64) {
        let (part, from, committed) = key;
        let Ok(Some(mut fetched)) = read_fetch(response, key, asked_us) else {
            self.seen = "malformed Fetch response".to_owned();
            self.next_us = env.now_us + 500_000;
            return env.wake(self.client, self.next_us);
        };
        let (stable, watermark) = (fetched.last_stable, fetched.high_watermark);
        if stable < watermark {
            self.seen =
                format!("partition {part} has LSO {stable} below high watermark {watermark}");
            self.next_us = env.now_us + 250_000;
            return env.wake(self.client, self.next_us);
        }
        let end = fetched.batches.last().map_or(from, |batch| batch.last + 1);
        self.seen = format!("partition {part} read up to offset {end} of {watermark}");
        fetched.is_final = true;
        let epochs = &mut self.epochs[usize::from(part)];
        epochs.extend(fetched.batches.iter().map(|batch| batch.leader_epoch));
        epochs.dedup();
        if let Some(known) = self.ends.get_mut(usize::from(part)) {
            *known = end;
        }
        env.note(self.client, Event::Fetched(Box::new(fetched)));
        self.stage = if end < watermark {
            Stage::Read { part, committed, from: end }
        } else if committed {
            Stage::Earliest { part, committed: false }
        } else if part + 1 < self.parts {
            Stage::Earliest { part: part + 1, committed: true }
        } else if self.groups > 0 && self.finds_late {
            Stage::Find { group: 0 }
        } else if self.groups > 0 {
            Stage::Offsets { group: 0, part: 0 }
        } else {
            self.epochs_from(0)
        };
    }

    /// Returns the stage that queries the next partition with leader epochs, starting at `part`.
    fn epochs_from(&self, part: Part) -> Stage {
        let mut parts = (part..).zip(self.epochs.iter().skip(usize::from(part)));
        let next = parts.find(|(_, epochs)| !epochs.is_empty());
        next.map_or(Stage::Done, |(part, _)| Stage::Epochs { part })
    }
}
