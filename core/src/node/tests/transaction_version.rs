//! Tests changes of the `transaction.version` feature while transactions are open.

use alloc::vec::Vec;

use kacrab_protocol::generated::UpdateFeaturesRequestData;
use kacrab_protocol::generated::update_features_request::FeatureUpdateKey;

use super::error_codes::{INVALID_PRODUCER_EPOCH, PRODUCER_FENCED, UNSUPPORTED_VERSION};
use super::queries::COMMITTED;
use super::requests::{ABORT, CLASSIC, COMMIT, LEGACY, TV2, TestProducer, TxnFlavour, text};
use crate::node::testing::TestNode;
use crate::types::TxnDecision;
use crate::wire::{ApiVersionsRequest, Request, Response};

/// Every upgrade and downgrade, as (from, to).
const CHANGES: [(i16, i16); 6] = [(0, 1), (0, 2), (1, 2), (2, 1), (2, 0), (1, 0)];

impl TestNode {
    fn at_level(level: i16) -> Self {
        let mut node = Self::open_with(|config| {
            config.transaction_version = level;
            config.transaction_abort_timed_out_transaction_cleanup_interval_ms = 200;
        });
        node.topic("t", 2);
        node
    }

    /// Changes the level with UpdateFeatures.
    fn set_level(&mut self, level: i16) {
        let (current, _) = self.finalized_level();
        let update = FeatureUpdateKey {
            feature: text("transaction.version"),
            max_version_level: level,
            upgrade_type: if level < current { 2 } else { 1 },
            ..Default::default()
        };
        let data =
            UpdateFeaturesRequestData { feature_updates: [update].into(), ..Default::default() };
        let Response::UpdateFeatures(response) = self.call(2, Request::UpdateFeatures(data)) else {
            panic!("expected an UpdateFeatures response")
        };
        assert_eq!(response.error_code, 0, "{current} -> {level}");
        assert_eq!(self.finalized_level().0, level);
    }

    /// Returns the finalized level and the features epoch from ApiVersions.
    fn finalized_level(&mut self) -> (i16, i64) {
        let request = Request::ApiVersions(ApiVersionsRequest {
            client_software_name: text("test"),
            client_software_version: text("1"),
            cluster_id: None,
            node_id: -1,
        });
        let Response::ApiVersions(response) = self.call(3, request) else { panic!() };
        let level = response
            .finalized_features
            .iter()
            .find(|feature| feature.name.as_str() == "transaction.version")
            .map_or(0, |feature| feature.max_version_level);
        (level, response.finalized_features_epoch)
    }

    /// Writes to both partitions in one transaction, calling `between` between the writes.
    fn open_across(
        &mut self,
        flavour: TxnFlavour,
        producer: TestProducer,
        between: impl FnOnce(&mut Self),
    ) -> Result<i64, i16> {
        self.write_as(flavour, "a", "t-0", producer, 0, 1).unwrap();
        between(self);
        self.write_as(flavour, "a", "t-1", producer, 0, 1)
    }

    /// Asserts that the transaction has ended with `decision` in both partitions.
    fn assert_decided(&mut self, decision: TxnDecision, case: &dyn core::fmt::Debug) {
        for to in ["t-0", "t-1"] {
            let fetch_result = self.fetch(COMMITTED, to, 0);
            assert_eq!(fetch_result.lso, fetch_result.high_watermark, "{case:?} {to}");
            assert_eq!(
                fetch_result.visible.len(),
                usize::from(decision == COMMIT),
                "{case:?} {to}"
            );
        }
    }
}

#[test]
fn classic_transaction_completes_across_every_level_change_and_crash() {
    for (from, to) in CHANGES {
        for flavour in [CLASSIC, LEGACY] {
            for decision in [COMMIT, ABORT] {
                for crash in [false, true] {
                    let case = (from, to, flavour, decision, crash);
                    let mut node = TestNode::at_level(from);
                    let p = node.init("a").unwrap();
                    let added = node.open_across(flavour, p, |node| node.set_level(to));
                    assert_eq!(added, Ok(0), "{case:?}");
                    let mut node = if crash { node.crash() } else { node };
                    let ended = node.end_with_retries(flavour.end, "a", p, decision);
                    assert_eq!(ended, Ok(p), "{case:?}");
                    assert_eq!(
                        node.end_with_retries(flavour.end, "a", p, decision),
                        Ok(p),
                        "a retry"
                    );
                    node.assert_decided(decision, &case);
                    assert_eq!(node.write_as(flavour, "a", "t-0", p, 1, 1), Ok(2), "{case:?}");
                    assert!(node.end(flavour.end, "a", p, COMMIT).is_ok(), "{case:?}");
                    assert_eq!(node.finalized_level().0, to);
                }
            }
        }
    }
}

#[test]
fn classic_transaction_ended_with_v5_after_an_upgrade_bumps_the_epoch() {
    // A Java producer does this if it restarts or learns the new level during the transaction.
    for from in [0, 1] {
        for decision in [COMMIT, ABORT] {
            let mut node = TestNode::at_level(from);
            let p = node.init("a").unwrap();
            node.open_across(CLASSIC, p, |node| node.set_level(2)).unwrap();
            let next = node.end_with_retries(5, "a", p, decision).unwrap();
            assert_eq!(next, p.next_epoch());
            assert_eq!(node.end_with_retries(5, "a", p, decision), Ok(next), "a retry");
            node.assert_decided(decision, &(from, decision));
            assert_eq!(node.write_as(TV2, "a", "t-0", next, 0, 1), Ok(2));
            let mut node = node.crash();
            assert_eq!(node.end_with_retries(5, "a", next, COMMIT), Ok(next.next_epoch()));
        }
    }
}

#[test]
fn level_1_completes_open_tv2_transactions_and_rejects_new_ones() {
    for decision in [COMMIT, ABORT] {
        for crash in [false, true] {
            let mut node = TestNode::at_level(2);
            let p = node.init("a").unwrap();
            assert_eq!(node.open_across(TV2, p, |node| node.set_level(1)), Ok(0));
            let mut node = if crash { node.crash() } else { node };
            let next = node.end_with_retries(5, "a", p, decision).unwrap();
            assert_eq!(next, p.next_epoch());
            assert_eq!(node.end_with_retries(5, "a", p, decision), Ok(next), "a retry");
            node.assert_decided(decision, &(decision, crash));
            assert_eq!(node.write_as(TV2, "a", "t-0", next, 0, 1), Err(UNSUPPORTED_VERSION));
            assert_eq!(node.end(5, "a", next, ABORT), Err(UNSUPPORTED_VERSION));
            assert_eq!(node.write_as(CLASSIC, "a", "t-0", next, 0, 1), Ok(2));
            assert_eq!(node.end(4, "a", next, COMMIT), Ok(next));
        }
    }
}

#[test]
fn level_0_ends_a_tv2_transaction_by_classic_end_txn_or_init() {
    for decision in [COMMIT, ABORT] {
        let mut node = TestNode::at_level(2);
        let p = node.init("a").unwrap();
        assert_eq!(node.open_across(TV2, p, |node| node.set_level(0)), Err(UNSUPPORTED_VERSION));
        let mut node = node.crash();
        node.init("other").ok();
        assert_eq!(node.end_with_retries(5, "a", p, decision), Err(UNSUPPORTED_VERSION));
        assert_eq!(node.end_with_retries(4, "a", p, decision), Ok(p));
        let fetch_result = node.fetch(COMMITTED, "t-0", 0);
        assert_eq!(fetch_result.visible.len(), usize::from(decision == COMMIT));
        assert_eq!(fetch_result.lso, fetch_result.high_watermark);
    }
    let mut node = TestNode::at_level(2);
    let p = node.init("a").unwrap();
    node.write_as(TV2, "a", "t-0", p, 0, 1).unwrap();
    node.set_level(0);
    let q = node.init_with_retries("a");
    assert_eq!(q, p.epoch(2));
    assert_eq!(node.visible("t-0"), [0_i64; 0]);
    assert_eq!(node.end(4, "a", p, COMMIT), Err(PRODUCER_FENCED));
}

#[test]
fn decision_survives_a_level_change_and_a_crash() {
    for (from, to) in CHANGES {
        for flavour in [CLASSIC, TV2] {
            if flavour.is_tv2() && from < 2 {
                continue;
            }
            for decision in [COMMIT, ABORT] {
                let case = (from, to, flavour, decision);
                let mut node = TestNode::at_level(from);
                let p = node.init("a").unwrap();
                node.open_across(flavour, p, |_| {}).unwrap();
                let next = node.end(flavour.end, "a", p, decision).unwrap();
                node.set_level(to);
                let mut node = node.crash();
                let again = node.end_with_retries(flavour.end, "a", p, decision);
                assert_eq!(again, Ok(next), "{case:?}");
                node.assert_decided(decision, &case);
            }
        }
    }
}

#[test]
fn transaction_times_out_after_a_level_change() {
    for (from, to) in CHANGES {
        let flavour = if from == 2 { TV2 } else { CLASSIC };
        let mut node = TestNode::at_level(from);
        let p = node.init_for("a", 1_000).unwrap();
        node.open_across(flavour, p, |_| {}).unwrap();
        node.set_level(to);
        node.pass_ms(1_500);
        assert_eq!(node.state("a"), "CompleteAbort", "{from} -> {to}");
        node.assert_decided(ABORT, &(from, to));
        assert_eq!(
            node.write_in(flavour.produce, "a", "t-0", p, 1, 1),
            Err(INVALID_PRODUCER_EPOCH)
        );
        assert_eq!(node.end(4, "a", p, COMMIT), Err(PRODUCER_FENCED));
        assert_eq!(node.init("a"), Ok(p.epoch(2)));
    }
}

#[test]
fn level_change_bumps_the_features_epoch_and_survives_a_crash() {
    let mut node = TestNode::at_level(2);
    let mut epochs: Vec<i64> = [node.finalized_level().1].into();
    for level in [1, 0, 2, 0, 1, 2] {
        node.set_level(level);
        node = node.crash();
        let (current, epoch) = node.finalized_level();
        assert_eq!(current, level);
        assert!(epochs.last().is_some_and(|last| epoch > *last), "{epochs:?} {epoch}");
        epochs.push(epoch);
    }
}
