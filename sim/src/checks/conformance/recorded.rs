//! Checks that replay a file of `scenarios/recordings`, so that Apache Kafka wrote their expected responses.
//!
//! The simulator varies each replay, and checks more than its responses:
//!
//! * The broker crashes at half of the `crash` steps.
//! * The write of a request on the connection [`RETRIED`] may fail once, which must not change its group.
//! * At a `list-groups` step, the metrics must agree with the responses.

use std::collections::BTreeMap;

use verdict_core::wire::{Request, code_of};
use verdict_recordings::Recording;
use verdict_recordings::peer::{Peer, PeerError, PeerOutcome, RestartKind, SnapshotDamage};
use verdict_recordings::run::differences;

use super::harness::{RequestHandle, check_eq};
use super::request_helpers::{describe_group, list_group};
use super::{BrokerHarness, CHECK_CONFIG, CheckFailure, CheckResult, HOUR_MS, metrics};
use crate::workloads::client::error_codes::NONE;

const RETRIED: &str = "retried";

/// Returns the check that replays a file.
macro_rules! recording {
    ($name:literal) => {{
        fn check(harness: &mut BrokerHarness<'_>) -> CheckResult {
            let text = include_str!(concat!("../../../../scenarios/recordings/", $name, ".txt"));
            $crate::checks::conformance::recorded::replay(harness, $name, text)
        }
        check
    }};
}
pub(super) use recording;

pub(super) fn replay(harness: &mut BrokerHarness<'_>, name: &str, text: &str) -> CheckResult {
    let recording = Recording::parse(name, text).expect("the recording is valid");
    for setting in recording.settings() {
        assert!(CHECK_CONFIG.contains(&setting), "{name} needs {setting:?}");
    }
    let suffix = harness.suffix();
    let mut peer = WorldPeer { harness, in_flight: BTreeMap::new(), retried: None, waited: Ok(()) };
    let first = differences(&recording, &mut peer, &suffix).into_iter().next();
    peer.waited?;
    first.map_or(Ok(()), |difference| Err(CheckFailure(difference)))
}

/// The group that the recording leaves empty expires with its offsets, after one day.
pub(super) fn classic_lifecycle(harness: &mut BrokerHarness<'_>) -> CheckResult {
    recording!("group-classic-lifecycle")(harness)?;
    let group = format!("g{}", harness.suffix());
    if harness.pick(2) == 1 {
        replay(harness, "deletion", "a delete-group g -> NONE")?;
    } else {
        for (hours, is_listed) in [(22, true), (3, false)] {
            harness.restart(hours * HOUR_MS)?;
            harness.sleep(1_500)?;
            check_eq(
                "the empty group is listed",
                list_group(harness, &group)?.is_some(),
                is_listed,
            )?;
        }
    }
    replay(
        harness,
        "removal",
        "crash\na delete-group g -> GROUP_ID_NOT_FOUND\na list-groups -> NONE []",
    )
}

/// Requests that cannot be recorded, because Kafka never responds to them: a JoinGroup that lists a
/// protocol twice, and one that a second JoinGroup replaces.
const UNANSWERED_BY_KAFKA: &str = "
    a join twice protocols=p,p                 -> MEMBER_ID_REQUIRED M1
    a join twice member=M1 protocols=p,p later
    wait 30
    b join twice member=M1 protocols=p,p       -> NONE M1 gen=1 leader=M1
    a answer                                   -> REBALANCE_IN_PROGRESS";

/// Adds ids that are too long for a group's record, and for a file.
pub(super) fn classic_rebalances(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let group = "g".repeat(40_000);
    let instance = "i".repeat(32_731);
    let text = format!(
        "a join {group} -> INVALID_GROUP_ID\na join g instance={instance} -> INVALID_REQUEST"
    );
    replay(harness, "long ids", &text)?;
    recording!("group-classic-rebalances")(harness)?;
    replay(harness, "unanswered", UNANSWERED_BY_KAFKA)
}

struct WorldPeer<'h, 'w> {
    harness: &'h mut BrokerHarness<'w>,
    in_flight: BTreeMap<String, RequestHandle>,
    /// The outcome of the last request on [`RETRIED`], which completes when it is sent.
    retried: Option<PeerOutcome>,
    /// The first failure during a `wait`, which cannot return it.
    waited: CheckResult,
}

impl WorldPeer<'_, '_> {
    fn call_with_write_fault(
        &mut self,
        version: i16,
        request: &Request,
    ) -> CheckResult<PeerOutcome> {
        let group = match request {
            Request::JoinGroup(join) => join.group_id.as_str(),
            Request::ConsumerGroupHeartbeat(heartbeat) => heartbeat.group_id.as_str(),
            _ => unreachable!("only a member's request is sent on `{RETRIED}`"),
        };
        let before = describe_group(self.harness, group)?;
        let mut response = self.harness.with_write_fault(|harness| {
            let sent = harness.send(version, request.clone());
            harness.wait(sent)
        })?;
        if code_of(&response) != NONE {
            check_eq("group after a failed write", describe_group(self.harness, group)?, before)?;
            response = self.harness.request(version, request.clone())?;
        }
        Ok(PeerOutcome::Response(Box::new(response)))
    }
}

impl From<CheckFailure> for PeerError {
    fn from(CheckFailure(what): CheckFailure) -> Self {
        Self::Fault(what)
    }
}

impl Peer for WorldPeer<'_, '_> {
    fn send(&mut self, conn: &str, version: i16, request: &Request) -> Result<(), PeerError> {
        if let Request::ListGroups(_) = request {
            metrics::check_metrics(self.harness)?;
        }
        if conn == RETRIED {
            self.retried = Some(self.call_with_write_fault(version, request)?);
        } else {
            let sent = self.harness.send(version, request.clone());
            let earlier = self.in_flight.insert(conn.to_owned(), sent);
            assert!(earlier.is_none(), "the harness cannot pipeline requests on `{conn}`");
        }
        Ok(())
    }

    fn receive(&mut self, conn: &str) -> Result<PeerOutcome, PeerError> {
        if conn == RETRIED {
            return self.retried.take().ok_or(PeerError::NothingAsked);
        }
        let sent = self.in_flight.remove(conn).ok_or(PeerError::NothingAsked)?;
        Ok(PeerOutcome::Response(Box::new(self.harness.wait(sent)?)))
    }

    fn wait_ms(&mut self, ms: u64) {
        if self.waited.is_ok() {
            self.waited = self.harness.sleep(ms);
        }
    }

    fn wall_ms(&self) -> i64 {
        self.harness.wall_ms()
    }

    fn restart(&mut self, how: RestartKind, snapshots: SnapshotDamage) -> Result<(), PeerError> {
        assert_eq!((how, snapshots), (RestartKind::Crash, SnapshotDamage::Kept));
        self.in_flight.clear();
        Ok(self.harness.maybe_restart()?)
    }
}
