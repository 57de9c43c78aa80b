//! Test harness for classic groups: a coordinator with a virtual clock, a log and request helpers.

mod offsets;
mod properties;
mod scenarios;
mod state_table;
mod static_members;

use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec;

use bytes::Bytes;
use verdict_collections::ChunkMap;

use super::*;
use crate::batch::BatchHeader;
use crate::error::ErrorCode;
use crate::group::{AppendId, GroupState, LoadedBatch};
use crate::types::Offset;

const SESSION_MS: i32 = 10_000;
const REBALANCE_MS: i32 = 30_000;

/// The identity and protocols that a test member joins with.
#[derive(Clone, Debug)]
struct TestMember {
    member: MemberId,
    instance: Option<&'static str>,
    protocols: &'static [(&'static str, &'static str)],
    new_client: bool,
}

/// Returns a dynamic member whose client supports the latest request versions.
fn member(id: &str) -> TestMember {
    TestMember {
        member: Arc::from(id),
        instance: None,
        protocols: &[("range", "m"), ("sticky", "m")],
        new_client: true,
    }
}

fn static_member(id: &str, instance: &'static str) -> TestMember {
    TestMember { instance: Some(instance), ..member(id) }
}

/// A record of the offsets log. No value means a tombstone.
type KeyValue = (Bytes, Option<Bytes>);

#[derive(Clone, Debug)]
struct ClassicHarness {
    groups: GroupCoordinator,
    now: Now,
    /// The persisted records.
    log: Vec<KeyValue>,
    /// The in-flight appends.
    in_flight: Vec<(AppendId, Vec<KeyValue>)>,
    responses: ChunkMap<RequestId, GroupReply>,
    last_request_id: u64,
    auto_persist: bool,
    /// The protocol type for JoinGroup requests.
    protocol_type: &'static str,
    /// The group id and client id for JoinGroup requests.
    group: GroupId,
    client_id: Arc<str>,
}

impl ClassicHarness {
    fn new() -> Self {
        Self::with(|_| {})
    }

    fn with(change: impl FnOnce(&mut GroupConfig)) -> Self {
        let mut config = GroupConfig { partitions: 1, entropy: 7, ..Default::default() };
        change(&mut config);
        let mut groups = GroupCoordinator::new(config);
        let now = Now { at: Timestamp(1), wall_ms: 1_000 };
        groups.load(0);
        groups.loaded(now, 0);
        Self {
            groups,
            now,
            log: vec![],
            in_flight: vec![],
            responses: ChunkMap::new(),
            last_request_id: 0,
            auto_persist: true,
            protocol_type: "consumer",
            group: "g".into(),
            client_id: "c".into(),
        }
    }

    /// Simulates a crash: returns a new coordinator loaded from the persisted log.
    fn crash(self) -> Self {
        let mut next = Self::with(|config| {
            *config = self.groups.config;
            config.entropy += 1;
        });
        next.groups.load(0);
        let mut header = BatchHeader::decode(&[0; BatchHeader::LENGTH]).unwrap();
        header.producer_id = -1;
        for (offset, (key, value)) in (0..).zip(&self.log) {
            let records = [(offset, Some(key.clone()), value.clone())];
            next.groups.load_batch(0, &header, LoadedBatch::Records(&records)).unwrap();
        }
        next.now = self.now;
        next.groups.loaded(next.now, 0);
        next.log = self.log;
        next
    }

    fn run_effects(&mut self) {
        loop {
            while let Some(effect) = self.groups.poll_effect() {
                match effect {
                    GroupEffect::Append { id, records, .. } => self.in_flight.push((id, records)),
                    GroupEffect::Reply { to, reply } => {
                        let before = self.responses.insert(to, reply);
                        assert_eq!(before, None, "a request must get only one response");
                    }
                }
            }
            if !self.auto_persist || self.in_flight.is_empty() {
                return;
            }
            self.persist();
        }
    }

    /// Persists the oldest in-flight append.
    fn persist(&mut self) {
        let (id, records) = self.in_flight.remove(0);
        let base = self.log.len() as Offset;
        self.log.extend(records);
        self.groups.appended(self.now, id, Ok(base));
    }

    /// Fails the oldest in-flight append.
    fn fail(&mut self) {
        let (id, _) = self.in_flight.remove(0);
        self.groups.appended(self.now, id, Err(ErrorCode::KafkaStorageError));
        self.run_effects();
    }

    fn advance_ms(&mut self, ms: u64) {
        let end = self.now.at.after_ms(ms);
        while let Some(at) = self.groups.next_timeout().filter(|at| *at <= end) {
            self.now.wall_ms += i64::try_from(at.ms_since(self.now.at)).unwrap();
            self.now.at = at;
            self.groups.tick(self.now);
            self.run_effects();
        }
        self.now.wall_ms += i64::try_from(end.ms_since(self.now.at)).unwrap();
        self.now.at = end;
    }

    fn next_request_id(&mut self) -> RequestId {
        self.last_request_id += 1;
        RequestId(self.last_request_id)
    }

    fn join(&mut self, client: &TestMember) -> RequestId {
        let to = self.next_request_id();
        let protocols = client.protocols.iter().map(|(name, metadata)| JoinProtocol {
            name: Arc::from(*name),
            metadata: Bytes::from(metadata.to_string()),
        });
        let join = JoinGroup {
            group: self.group.clone(),
            member: client.member.clone(),
            instance: client.instance.map(Arc::from),
            client_id: self.client_id.clone(),
            client_host: Arc::from("/h"),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            protocol_type: Arc::from(self.protocol_type),
            protocols: protocols.collect(),
            knows_member_id_required: client.new_client,
            knows_skip_assignment: client.new_client,
        };
        self.groups.join(self.now, to, join);
        self.run_effects();
        to
    }

    fn sync(
        &mut self,
        client: &TestMember,
        generation: i32,
        assignments: &[(&MemberId, &'static str)],
    ) -> RequestId {
        let to = self.next_request_id();
        let assignments = assignments
            .iter()
            .map(|(id, bytes)| ((*id).clone(), Bytes::from_static(bytes.as_bytes())));
        let sync = SyncGroup {
            group: Arc::from("g"),
            generation,
            member: client.member.clone(),
            instance: client.instance.map(Arc::from),
            protocol_type: None,
            protocol: None,
            assignments: assignments.collect(),
        };
        self.groups.sync(self.now, to, sync);
        self.run_effects();
        to
    }

    fn heartbeat(&mut self, client: &TestMember, generation: i32) -> Result<(), GroupError> {
        let request = Heartbeat {
            group: Arc::from("g"),
            generation,
            member: client.member.clone(),
            instance: client.instance.map(Arc::from),
        };
        let result = self.groups.heartbeat(self.now, &request);
        self.run_effects();
        result
    }

    fn leave(&mut self, client: &TestMember) -> RequestId {
        let to = self.next_request_id();
        let leaving =
            LeavingMember { id: client.member.clone(), instance: client.instance.map(Arc::from) };
        self.groups.leave(self.now, to, &Arc::from("g"), vec![leaving]);
        self.run_effects();
        to
    }

    fn joined(&mut self, to: RequestId) -> JoinReply {
        match self.responses.remove(&to) {
            Some(GroupReply::Join(reply)) => *reply,
            other => panic!("expected a JoinGroup response, got {other:?}"),
        }
    }

    fn synced(&mut self, to: RequestId) -> Result<Bytes, GroupError> {
        match self.responses.remove(&to) {
            Some(GroupReply::Sync(result)) => result.map(|synced| synced.assignment),
            other => panic!("expected a SyncGroup response, got {other:?}"),
        }
    }

    fn left(&mut self, to: RequestId) -> Result<(), GroupError> {
        match self.responses.remove(&to) {
            Some(GroupReply::Leave(reply)) => reply.result.and(reply.members[0].1),
            other => panic!("expected a LeaveGroup response, got {other:?}"),
        }
    }

    fn is_pending(&self, to: RequestId) -> bool {
        !self.responses.contains_key(&to)
    }

    fn state(&self) -> Option<GroupState> {
        self.groups.state("g")
    }

    /// Joins a new member, retrying with the assigned id after MEMBER_ID_REQUIRED. Returns the
    /// member and its pending JoinGroup request.
    fn join_new(&mut self, client: &TestMember) -> (TestMember, RequestId) {
        let to = self.join(client);
        if client.instance.is_some() || !client.new_client {
            return (client.clone(), to);
        }
        let reply = self.joined(to);
        assert_eq!(reply.result, Err(GroupError::MemberIdRequired));
        let client = TestMember { member: reply.member, ..client.clone() };
        let to = self.join(&client);
        (client, to)
    }

    /// Creates a Stable group with two members in generation 1. Returns the leader and the
    /// follower.
    fn stable_group_of_two(&mut self) -> (TestMember, TestMember) {
        let (a, join_a) = self.join_new(&member(""));
        let (b, join_b) = self.join_new(&member(""));
        self.advance_ms(6_000);
        let (reply_a, reply_b) = (self.joined(join_a), self.joined(join_b));
        assert_eq!((reply_a.result, reply_b.result), (Ok(()), Ok(())));
        let a_is_leader = reply_a.leader == a.member;
        let (leader, other) = if a_is_leader { (a, b) } else { (b, a) };
        let waiting = self.sync(&other, 1, &[]);
        assert!(self.is_pending(waiting));
        let assignments = [(&leader.member, "L"), (&other.member, "O")];
        let leader_sync = self.sync(&leader, 1, &assignments);
        assert_eq!(self.synced(leader_sync), Ok(Bytes::from_static(b"L")));
        assert_eq!(self.synced(waiting), Ok(Bytes::from_static(b"O")));
        assert_eq!(self.state(), Some(GroupState::Stable));
        (leader, other)
    }
}
