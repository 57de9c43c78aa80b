//! The auditor creates the topic at the start of a run. At the end it reads every partition at both
//! isolation levels and fetches every group's offsets.
//!
//! It reads each partition with `read_committed` first, which waits until no transaction is open.
//! The `read_uncommitted` pass that follows therefore sees the complete log, against which the
//! oracles check all other fetches.

use verdict_core::io::ConnId;
use verdict_core::wire::{Response, code_name};

use super::client::connections::ClientSession;
use super::client::error_codes::{NONE, NOT_CONTROLLER, OFFSET_OUT_OF_RANGE, TOPIC_ALREADY_EXISTS};
use super::client::fetching::{fetch, read_fetch};
use super::client::leader_epochs::{epoch_end_events, epoch_ends};
use super::code_of;
use crate::env::Env;
use crate::env::configs::catalog::KEEPS_FORMAT;
use crate::history::{ClientId, Event, OpOutcome, PartitionNumber};
use crate::requests::{
    SIDE_PARTS, SIDE_TOPIC, TOPIC, creatable_topic, create_topics, fetched_offset,
    find_coordinator, list_offsets, listed_offset, offset_commit, offset_fetch,
};
use crate::workloads::spec::Keys;
use crate::workloads::{Role, Workload};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AuditStage {
    Create,
    /// Finds the group's coordinator, which also creates the offsets topic.
    Find {
        group: u16,
    },
    /// Commits a first offset for the group that has members, so that the group is never deleted.
    CommitFirstOffset {
        group: u16,
    },
    Idle,
    /// Looks up the log start offset.
    Earliest {
        part: PartitionNumber,
        committed: bool,
    },
    /// Reads the whole partition once the LSO equals the high watermark.
    Read {
        part: PartitionNumber,
        committed: bool,
        from: i64,
    },
    Offsets {
        group: u16,
        part: PartitionNumber,
    },
    /// Looks up the end offset of each leader epoch that was read.
    Epochs {
        part: PartitionNumber,
    },
    /// Looks up the log start offset again, because it may have advanced since the read.
    Start {
        part: PartitionNumber,
    },
    Done,
}

/// The client that sets up the topic and performs the final read.
#[derive(Clone, Debug)]
pub(crate) struct Auditor {
    client: ClientId,
    parts: PartitionNumber,
    groups: u16,
    /// Whether the last group has members.
    pipeline: bool,
    /// Whether group coordinators are looked up only at the end. The first client that needs the
    /// offsets topic then creates it.
    late_groups: bool,
    session: ClientSession<AuditStage>,
    stage: AuditStage,
    next_us: u64,
    status: String,
    /// The end offset of each partition, as read so far.
    ends: Vec<i64>,
    /// The leader epochs of each partition's batches, as read so far.
    epochs: Vec<Vec<i32>>,
    /// The OffsetForLeaderEpoch response for the current partition.
    epoch_ends: Option<Box<Response>>,
}

const MAX_BYTES: i32 = 1 << 20;

impl Auditor {
    pub(crate) const fn groups(&self) -> u16 {
        self.groups
    }

    /// Creates an auditor for the given numbers of partitions and groups.
    #[must_use]
    pub(crate) fn new(client: ClientId, parts: PartitionNumber, groups: u16) -> Self {
        Self {
            client,
            parts,
            groups,
            pipeline: false,
            late_groups: false,
            session: ClientSession::new(client, 1),
            stage: AuditStage::Create,
            next_us: 0,
            status: String::new(),
            ends: vec![0; usize::from(parts)],
            epochs: vec![Vec::new(); usize::from(parts)],
            epoch_ends: None,
        }
    }

    /// Sets whether the last group has consuming members.
    #[must_use]
    pub(crate) const fn with_pipeline(mut self, pipeline: bool) -> Self {
        self.pipeline = pipeline;
        self
    }

    /// Sets whether the offsets topic is left to be created by the first client that needs it.
    #[must_use]
    pub(crate) const fn with_late_groups(mut self, late: bool) -> Self {
        self.late_groups = late;
        self
    }

    /// Starts the final read.
    pub(crate) fn audit(&mut self, env: &mut Env) {
        self.stage = AuditStage::Earliest { part: 0, committed: true };
        env.wake(self.client, env.now_us);
    }

    /// Fetches the offsets of all groups again, after the final read.
    pub(crate) fn read_offsets(&mut self, env: &mut Env) {
        if self.groups > 0 {
            self.stage = AuditStage::Offsets { group: 0, part: 0 };
            env.wake(self.client, env.now_us);
        }
    }

    /// Returns the end offset of each partition as of the last read.
    #[must_use]
    pub(crate) fn ends(&self) -> &[i64] {
        &self.ends
    }

    fn read(
        &mut self,
        env: &mut Env,
        response: &Response,
        part: PartitionNumber,
        from: i64,
        committed: bool,
        asked_us: u64,
    ) {
        let Ok(Some(mut fetched)) = read_fetch(response, from, committed, asked_us) else {
            self.status = "malformed Fetch response".to_owned();
            self.next_us = env.now_us + 500_000;
            return env.wake(self.client, self.next_us);
        };
        let stable = fetched.last_stable;
        let watermark = fetched.high_watermark;
        if stable < watermark {
            self.status = format!(
                "partition {part} has an open transaction: LSO {stable}, high watermark {watermark}"
            );
            self.next_us = env.now_us + 250_000;
            return env.wake(self.client, self.next_us);
        }
        let end = fetched.batches.last().map_or(from, |batch| batch.last + 1);
        self.status = format!("partition {part} read up to offset {end} of {watermark}");
        fetched.is_final = true;
        let epochs = &mut self.epochs[usize::from(part)];
        if !env.observations.idle.is_skipped {
            epochs.extend(fetched.batches.iter().map(|batch| batch.leader_epoch));
        }
        epochs.dedup();
        if let Some(known) = self.ends.get_mut(usize::from(part)) {
            *known = end;
        }
        env.note(self.client, Event::Fetched(Box::new(fetched)));
        self.stage = if end < watermark {
            AuditStage::Read { part, committed, from: end }
        } else if committed {
            AuditStage::Earliest { part, committed: false }
        } else if part + 1 < self.parts {
            AuditStage::Earliest { part: part + 1, committed: true }
        } else if self.groups > 0 && self.late_groups {
            AuditStage::Find { group: 0 }
        } else if self.groups > 0 {
            AuditStage::Offsets { group: 0, part: 0 }
        } else {
            self.epochs_from(0)
        };
    }

    fn after_offset(&self, env: &Env, group: u16, part: PartitionNumber) -> AuditStage {
        if env.observations.idle.is_skipped {
            next_committed(env, group, part).unwrap_or(AuditStage::Done)
        } else if part + 1 < self.parts {
            AuditStage::Offsets { group, part: part + 1 }
        } else if group + 1 < self.groups {
            AuditStage::Offsets { group: group + 1, part: 0 }
        } else {
            self.epochs_from(0)
        }
    }

    /// Returns the stage that queries the next partition with leader epochs, starting at `part`.
    fn epochs_from(&self, part: PartitionNumber) -> AuditStage {
        let mut parts = (part..).zip(self.epochs.iter().skip(usize::from(part)));
        let next = parts.find(|(_, epochs)| !epochs.is_empty());
        next.map_or(AuditStage::Done, |(part, _)| AuditStage::Epochs { part })
    }
}

/// Returns the stage that fetches the next offset that a client has tried to commit.
fn next_committed(env: &Env, group: u16, part: PartitionNumber) -> Option<AuditStage> {
    let all = env.history.entries.iter().filter_map(|entry| match entry.event {
        Event::OffsetAsked { group, part, .. } => Some((group, part)),
        _ => None,
    });
    all.filter(|it| *it > (group, part))
        .min()
        .map(|(group, part)| AuditStage::Offsets { group, part })
}

impl Workload for Auditor {
    fn role(&self) -> Role {
        Role {
            stem: None,
            ..Role::new("auditor", "creates the topic at the start and reads everything at the end")
        }
    }

    fn describe(&self) -> Option<Keys> {
        None
    }

    fn wake(&mut self, env: &mut Env) {
        let _ = self.session.wake(env);
        if !self.session.is_idle() || env.now_us < self.next_us {
            return;
        }
        let stage = self.stage;
        match stage {
            AuditStage::Create => {
                let mut topics = vec![match &env.configs {
                    Some(model) => creatable_topic(TOPIC, model.first_parts.into(), &KEEPS_FORMAT),
                    None => creatable_topic(TOPIC, self.parts.into(), &[]),
                }];
                if env.has_bucket() {
                    topics.push(creatable_topic(SIDE_TOPIC, SIDE_PARTS, &[]));
                }
                topics
                    .iter_mut()
                    .for_each(|topic| topic.replication_factor = env.replication_factor());
                self.session.call(env, stage, 7, create_topics(topics));
            }
            AuditStage::Find { group } => {
                self.session.call(env, stage, 4, find_coordinator(&format!("g{group}"), 0));
            }
            AuditStage::CommitFirstOffset { group } => {
                let event =
                    Event::OffsetAsked { group, part: 0, offset: 0, txn: None, owner: None };
                env.note(self.client, event);
                self.session.call(env, stage, 8, offset_commit(&format!("g{group}"), 0, 0));
            }
            AuditStage::Earliest { part, .. } | AuditStage::Start { part } => {
                self.session.call(env, stage, 7, list_offsets(TOPIC, part, -2));
            }
            AuditStage::Read { part, committed, from } => {
                self.session.call(env, stage, 12, fetch(part, from, committed, 0, MAX_BYTES));
            }
            AuditStage::Offsets { group, part } => {
                let request = offset_fetch(&format!("g{group}"), part, true);
                self.session.call(env, stage, 8, request);
            }
            AuditStage::Epochs { part } => {
                let request = epoch_ends(part, &self.epochs[usize::from(part)]);
                self.session.call(env, stage, 4, request);
            }
            AuditStage::Idle | AuditStage::Done => {}
        }
    }

    fn on_response(&mut self, env: &mut Env, conn: ConnId, corr: u32, response: Response) {
        let Some((index, call)) = self.session.take(conn, corr) else { return };
        let code = code_of(&response);
        if let (AuditStage::Read { part, committed, .. }, OFFSET_OUT_OF_RANGE) = (call.kind, code) {
            self.stage = AuditStage::Earliest { part, committed };
            return self.wake(env);
        }
        let exists = matches!(code, TOPIC_ALREADY_EXISTS | NOT_CONTROLLER);
        if code != NONE && !(call.kind == AuditStage::Create && exists) {
            self.status = code_name(code);
            return self.session.retry(env, index, call);
        }
        match call.kind {
            AuditStage::Create | AuditStage::Find { .. } => {
                let created = call.kind == AuditStage::Create;
                let next = if let AuditStage::Find { group } = call.kind { group + 1 } else { 0 };
                if next < self.groups && !(created && self.late_groups) {
                    self.stage = AuditStage::Find { group: next };
                } else if self.late_groups && !created {
                    self.stage = AuditStage::Offsets { group: 0, part: 0 };
                } else if self.pipeline {
                    self.stage = AuditStage::CommitFirstOffset { group: next - 1 };
                } else {
                    self.stage = AuditStage::Idle;
                    env.topic_created();
                }
            }
            AuditStage::CommitFirstOffset { group } => {
                let (part, offset, outcome) = (0, 0, OpOutcome::Ok);
                env.note(self.client, Event::OffsetEnded { group, part, offset, outcome });
                self.stage = AuditStage::Idle;
                env.topic_created();
            }
            AuditStage::Earliest { part, committed } => {
                let from = listed_offset(&response).unwrap_or(0).max(0);
                self.epochs[usize::from(part)].clear();
                self.stage = AuditStage::Read { part, committed, from };
            }
            AuditStage::Read { part, committed, from } => {
                self.read(env, &response, part, from, committed, call.asked_us);
            }
            AuditStage::Offsets { group, part } => {
                let offset = fetched_offset(&response).unwrap_or(-1);
                let asked_us = call.asked_us;
                let seen = Event::OffsetSeen { group, part, offset, asked_us, is_final: true };
                env.note(self.client, seen);
                self.stage = self.after_offset(env, group, part);
            }
            AuditStage::Epochs { part } => {
                self.epoch_ends = Some(Box::new(response));
                self.stage = AuditStage::Start { part };
            }
            AuditStage::Start { part } => {
                let start = listed_offset(&response).unwrap_or(0);
                let epochs = std::mem::take(&mut self.epochs[usize::from(part)]);
                if let Some(ends) = self.epoch_ends.take() {
                    let all = epoch_end_events(&ends, part, &epochs, start);
                    all.for_each(|event| env.note(self.client, event));
                }
                self.stage = self.epochs_from(part + 1);
            }
            AuditStage::Idle | AuditStage::Done => {}
        }
        self.wake(env);
    }

    fn on_disconnect(&mut self, env: &mut Env, conn: ConnId) {
        self.session.on_disconnect(env, conn);
    }

    /// Resends the current request after a power loss. Setup starts over, because the topic may
    /// have been lost.
    fn lose_power(&mut self, env: &mut Env) {
        self.session.abandon(env);
        if let AuditStage::Find { .. } | AuditStage::CommitFirstOffset { .. } = self.stage {
            self.stage = AuditStage::Create;
        }
        env.wake(self.client, env.now_us.max(self.next_us));
    }

    fn is_done(&self) -> bool {
        self.stage == AuditStage::Done
    }

    fn waits_for(&self) -> String {
        let task = match self.stage {
            AuditStage::Create => "create the topic".to_owned(),
            AuditStage::Find { group }
            | AuditStage::CommitFirstOffset { group }
            | AuditStage::Offsets { group, .. } => format!("access the offsets of group g{group}"),
            AuditStage::Earliest { part, .. }
            | AuditStage::Read { part, .. }
            | AuditStage::Epochs { part }
            | AuditStage::Start { part } => format!("read partition {part}"),
            AuditStage::Idle | AuditStage::Done => return "is idle".to_owned(),
        };
        let request = self.session.waits_for().map(|request| format!(" and {request}"));
        let status = if self.status.is_empty() { "no error" } else { &self.status };
        format!("cannot {task}{} (last result: {status})", request.unwrap_or_default())
    }

    fn size(&self) -> usize {
        0
    }
}
