//! A second broker joins, receives some partitions in a handover, and leaves again.

use verdict_core::cluster::{ClusterInput, PeerError};
use verdict_core::io::{ConnId, Input};

use super::bucket_objects::ObjectKind;
use super::single_broker::{LEASE_MS, PeerRequest, SingleBroker};
use super::{CheckFailure, CheckResult};

/// The connection on which a broker receives the requests of the other.
pub(super) const PEER: ConnId = ConnId(2);
/// The time for which one broker runs before the other one does.
const TURN_MS: u64 = 20;
/// The number of turns after which a step has failed.
const TURNS_MAX: u64 = 500;

/// Two brokers that run in turns. Between turns, the first has the bucket.
pub(super) struct BrokerPair<'a> {
    pub(super) first: &'a mut SingleBroker,
    second: SingleBroker,
}

impl<'a> BrokerPair<'a> {
    /// Starts the second broker, and returns once the first has written a handover object.
    pub(super) fn begin_handover(
        first: &'a mut SingleBroker,
        mut second: SingleBroker,
    ) -> CheckResult<Self> {
        first.peer_requests = Some(Vec::new());
        second.peer_requests = Some(Vec::new());
        let mut pair = Self { first, second };
        pair.input_to_second(Input::Start);
        pair.run_until("a handover", |pair| {
            !ObjectKind::Handover.keys_in(&pair.first.bucket).is_empty()
        })?;
        Ok(pair)
    }

    /// Lets the second broker take the partitions over and stop, so that they return to the first.
    pub(super) fn finish(mut self) -> CheckResult {
        let until = self.first.now.at.after_ms(LEASE_MS / 2);
        self.run_until("the takeover", |pair| pair.first.now.at >= until)?;
        self.input_to_second(Input::Stop);
        self.run_until("the stop of the second broker", |pair| pair.second.is_stopped)?;
        self.first.peer_requests = None;
        self.first.pass_ms(LEASE_MS)
    }

    fn input_to_second(&mut self, input: Input) {
        swap_bucket(self.first, &mut self.second);
        self.second.input(input);
        swap_bucket(self.first, &mut self.second);
    }

    fn run_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> CheckResult {
        for _ in 0..TURNS_MAX {
            take_turn(self.first, &mut self.second)?;
            if is_done(self) {
                return Ok(());
            }
            swap_bucket(self.first, &mut self.second);
            take_turn(&mut self.second, self.first)?;
            swap_bucket(self.first, &mut self.second);
        }
        Err(CheckFailure(format!("timed out waiting for {what}")))
    }
}

fn swap_bucket(one: &mut SingleBroker, other: &mut SingleBroker) {
    std::mem::swap(&mut one.bucket, &mut other.bucket);
}

/// Runs the broker that has the bucket, after it has responded to the requests of the other.
fn take_turn(broker: &mut SingleBroker, other: &mut SingleBroker) -> CheckResult {
    let requests = other.peer_requests.replace(Vec::new()).unwrap_or_default();
    for PeerRequest { id, version, request } in requests {
        let result = if broker.is_stopped {
            Err(PeerError::Disconnected)
        } else {
            Ok(broker.request_from(PEER, "peer".into(), version, request)?)
        };
        if !other.is_stopped {
            swap_bucket(broker, other);
            other.input(Input::Cluster(Box::new(ClusterInput::Answer { id, result })));
            swap_bucket(broker, other);
        }
    }
    if broker.is_stopped { Ok(()) } else { broker.pass_ms(TURN_MS) }
}
