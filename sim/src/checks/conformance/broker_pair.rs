//! Runs two brokers on one bucket, in turns. Between turns, the first has the bucket.

use verdict_core::cluster::{ClusterInput, PeerError};
use verdict_core::io::{ConnId, Input};

use super::CheckResult;
use super::bucket_objects::ObjectKind;
use super::harness::check_that;
use super::single_broker::{LEASE_MS, PeerRequest, SingleBroker};

/// The connection on which a broker receives the requests of the other.
pub(super) const PEER: ConnId = ConnId(2);
/// The time for which one broker runs before the other one does.
const TURN_MS: u64 = 20;
/// The time after which a step has failed.
const STEP_MS_MAX: u64 = 10_000;

/// A second broker joins, receives some partitions in a handover, and leaves again.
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
        join(first, &mut second);
        let mut pair = Self { first, second };
        pair.run_until("a handover begins", |first, _| {
            !ObjectKind::Handover.keys_in(&first.bucket).is_empty()
        })?;
        Ok(pair)
    }

    /// Lets the second broker take the partitions over and stop, so that they return to the first.
    pub(super) fn finish(mut self) -> CheckResult {
        let until = self.first.now.at.after_ms(LEASE_MS / 2);
        self.run_until("the takeover ends", |first, _| first.now.at >= until)?;
        on_second(self.first, &mut self.second, |second| second.input(Input::Stop));
        self.run_until("the second broker stops", |_, second| second.is_stopped)?;
        self.first.peer_requests = None;
        self.first.pass_ms(LEASE_MS)
    }

    fn run_until(
        &mut self,
        rule: &str,
        is_done: impl Fn(&SingleBroker, &SingleBroker) -> bool,
    ) -> CheckResult {
        run_both(self.first, &mut self.second, STEP_MS_MAX, &is_done)?;
        check_that(rule, is_done(self.first, &self.second))
    }
}

/// Connects the brokers, and starts the second at the time of the first.
pub(super) fn join(first: &mut SingleBroker, second: &mut SingleBroker) {
    first.peer_requests = Some(Vec::new());
    second.peer_requests = Some(Vec::new());
    second.now = first.now;
    on_second(first, second, |second| second.input(Input::Start));
}

/// Runs both brokers until the condition holds or the time has passed.
pub(super) fn run_both(
    first: &mut SingleBroker,
    second: &mut SingleBroker,
    ms: u64,
    is_done: impl Fn(&SingleBroker, &SingleBroker) -> bool,
) -> CheckResult {
    for _ in 0..ms / TURN_MS {
        take_turn(first, second)?;
        if is_done(first, second) {
            break;
        }
        swap_bucket(first, second);
        take_turn(second, first)?;
        swap_bucket(first, second);
    }
    Ok(())
}

/// Lends the bucket to the second broker.
pub(super) fn on_second<T>(
    first: &mut SingleBroker,
    second: &mut SingleBroker,
    work: impl FnOnce(&mut SingleBroker) -> T,
) -> T {
    swap_bucket(first, second);
    let result = work(second);
    swap_bucket(first, second);
    result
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
