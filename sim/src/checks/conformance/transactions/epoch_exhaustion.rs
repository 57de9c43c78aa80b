//! Producer epoch exhaustion: the last epochs of a transactional id, and the producer id that
//! replaces them.

use kacrab_protocol::generated as k;
use verdict_core::wire::Request;

use super::{TIMEOUT_MS, TxnProducer, init};
use crate::checks::conformance::harness::{check_eq, check_that, request};
use crate::checks::conformance::{BrokerHarness, CheckResult};
use crate::workloads::client::error_codes::{INVALID_REQUEST, PRODUCER_FENCED};

/// The highest epoch that is given to a producer.
const LAST_EPOCH: i16 = i16::MAX - 1;

impl TxnProducer {
    fn reinit_request(&self) -> k::InitProducerIdRequestData {
        let producer_id = self.pid;
        let producer_epoch = self.epoch;
        let request = init(Some(&self.id), TIMEOUT_MS);
        k::InitProducerIdRequestData { producer_id, producer_epoch, ..request }
    }

    /// Bumps the epoch with InitProducerId, or by aborting with EndTxn v5. Returns the new producer
    /// id and epoch.
    fn bump_epoch(&self, harness: &mut BrokerHarness<'_>, aborts: bool) -> CheckResult<(i64, i16)> {
        let (code, next) = if aborts {
            let request = k::EndTxnRequestData {
                transactional_id: super::text(&self.id),
                producer_id: self.pid,
                producer_epoch: self.epoch,
                ..Default::default()
            };
            let actual = request!(harness, 5, EndTxn(request));
            (actual.error_code, (actual.producer_id, actual.producer_epoch))
        } else {
            let actual = request!(harness, 4, InitProducerId(self.reinit_request()));
            (actual.error_code, (actual.producer_id, actual.producer_epoch))
        };
        check_eq(
            "epoch, abort flag and error code of an epoch bump",
            (self.epoch, aborts, code),
            (self.epoch, aborts, 0),
        )
        .map(|()| next)
    }
}

/// Checks that epochs increase by one until a new producer id is allocated, and that a retry gets
/// the same response.
pub(crate) fn epoch_exhaustion(harness: &mut BrokerHarness<'_>) -> CheckResult {
    let id = harness.name("epochs");
    let mut producer = TxnProducer::new(harness, &id, TIMEOUT_MS)?;
    for (pid, epoch, expected) in [
        (-1, 0, INVALID_REQUEST),
        (producer.pid, -1, INVALID_REQUEST),
        (producer.pid + 1, 0, PRODUCER_FENCED),
        (producer.pid, 1, PRODUCER_FENCED),
    ] {
        let other = TxnProducer { pid, epoch, ..producer.clone() };
        harness.expect_code(4, Request::InitProducerId(other.reinit_request()), expected)?;
    }
    let features = request!(
        harness,
        3,
        ApiVersions(verdict_core::wire::ApiVersionsRequest {
            node_id: -1,
            client_software_name: super::text("exam"),
            client_software_version: super::text("1"),
            ..Default::default()
        })
    );
    let mut features = features.finalized_features.iter();
    let is_v2 = features.any(|feature| {
        feature.name.as_str() == "transaction.version" && feature.max_version_level == 2
    });
    harness.age_epochs()?;
    producer.epoch = producer.describe(harness)?.producer_epoch;
    while producer.epoch > 0 {
        let aborts = is_v2 && harness.pick(2) == 1;
        let next = producer.bump_epoch(harness, aborts)?;
        if producer.epoch < LAST_EPOCH {
            check_eq(
                "producer id and epoch after a bump",
                next,
                (producer.pid, producer.epoch + 1),
            )?;
        } else {
            check_that(
                "an exhausted epoch must be followed by a new producer id with epoch 0",
                next.0 != producer.pid && next.1 == 0,
            )?;
            // Only transaction version 2 persists the previous producer id.
            if is_v2 {
                harness.restart(10)?;
            }
        }
        // Apache Kafka also cannot handle a retry of the InitProducerId that returned the last
        // epoch.
        if aborts || next.1 < LAST_EPOCH {
            check_eq(
                "response to a retried epoch bump",
                producer.bump_epoch(harness, aborts)?,
                next,
            )?;
        }
        (producer.pid, producer.epoch) = next;
    }
    Ok(())
}
