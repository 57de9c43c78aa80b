//! Tests protocol details: version negotiation, batched AddPartitionsToTxn, `acks`, and
//! `transaction.version` levels.

use alloc::string::ToString;
use alloc::vec::Vec;

use kacrab_protocol::generated::{AddPartitionsToTxnRequestData, ListTransactionsRequestData};

use super::error_codes::{
    INVALID_PRODUCER_ID_MAPPING, INVALID_REQUEST, INVALID_REQUIRED_ACKS,
    INVALID_TRANSACTION_TIMEOUT, NONE, OPERATION_NOT_ATTEMPTED, OUT_OF_ORDER_SEQUENCE_NUMBER,
    PRODUCER_FENCED, TRANSACTION_ABORTABLE, UNKNOWN_TOPIC_ID, UNKNOWN_TOPIC_OR_PARTITION,
    UNSUPPORTED_VERSION,
};
use super::queries::UNCOMMITTED;
use super::requests::{
    ABORT, CLASSIC, COMMIT, LEGACY, TV2, TestProducer, TxnFlavour, added, batch, batched, produce,
    produced, text,
};
use crate::node::testing::TestNode;
use crate::types::{TopicId, TopicName};
use crate::wire::{
    ApiVersionsRequest, ProduceRequest, ProduceTopic, Request, Response, TxnOffsetCommitPartition,
    TxnOffsetCommitRequest, TxnOffsetCommitTopic,
};

#[test]
fn unsupported_api_versions_request_returns_the_supported_range() {
    let mut node = TestNode::start();
    let response = node.call(0, Request::ApiVersionsUnsupported);
    let Response::ApiVersionsUnsupported(response) = response else { panic!("{response:?}") };
    assert_eq!(response.error_code, UNSUPPORTED_VERSION);
    let ranges: Vec<_> = response
        .api_keys
        .iter()
        .map(|api| (api.api_key, api.min_version, api.max_version))
        .collect();
    assert_eq!(ranges, [(18, 0, 5)]);
    // The connection stays usable.
    assert!(matches!(versions(&mut node, 3).error_code, 0));
}

fn versions(
    node: &mut TestNode,
    version: i16,
) -> kacrab_protocol::generated::ApiVersionsResponseData {
    let request = Request::ApiVersions(ApiVersionsRequest {
        client_software_name: text("test"),
        client_software_version: text("1"),
        cluster_id: None,
        node_id: -1,
    });
    let Response::ApiVersions(response) = node.call(version, request) else { panic!() };
    response
}

#[test]
fn api_versions_lists_the_same_keys_and_the_finalized_level() {
    for level in [0, 1, 2] {
        let mut node = TestNode::with(|config| config.transaction_version = level);
        let keys = |node: &mut TestNode, version| {
            let response = versions(node, version);
            response.api_keys.iter().map(|api| api.api_key).collect::<Vec<_>>()
        };
        let all = keys(&mut node, 0);
        for version in [2, 3, 4, 5] {
            assert_eq!(keys(&mut node, version), all);
        }
        let response = versions(&mut node, 3);
        let finalized = response
            .finalized_features
            .iter()
            .find(|feature| feature.name.as_str() == "transaction.version")
            .map(|feature| feature.max_version_level);
        assert_eq!(finalized, (level > 0).then_some(level));
        let produce = response.api_keys.iter().find(|api| api.api_key == 0).unwrap();
        assert_eq!((produce.min_version, produce.max_version), (0, 13));
    }
}

#[test]
fn tv2_requests_are_rejected_below_level_2_without_side_effects() {
    for level in [0, 1] {
        let mut node = TestNode::open_with(|config| config.transaction_version = level);
        node.topic("t", 1);
        node.topic("in", 1);
        let p = node.init("a").unwrap();
        assert_eq!(node.write_in(12, "a", "t-0", p, 0, 1), Err(UNSUPPORTED_VERSION));
        assert_ne!(node.txn_offset(5, "a", p, "g", "in-0", 3), 0);
        assert_eq!(node.end(5, "a", p, ABORT), Err(UNSUPPORTED_VERSION));
        assert_eq!(node.ends("t-0"), (0, 0));
        assert_eq!(node.describe("a"), Ok(("Empty".into(), p, [].into())));
        assert_eq!(node.write_as(CLASSIC, "a", "t-0", p, 0, 1), Ok(0));
        assert_eq!(node.commit_txn_offset(CLASSIC, "a", p, "g", "in-0", 4), 0);
        assert_eq!(
            node.end(5, "a", p, COMMIT),
            Err(UNSUPPORTED_VERSION),
            "on an open classic transaction"
        );
        assert!(node.end(4, "a", p, COMMIT).is_ok());
        assert_eq!(node.visible("t-0"), [0]);
        assert_eq!(node.group_offset("g", "in-0", true), Ok(4));
        assert_eq!(node.init("a"), Ok(p.next_epoch()));
        let mut node = node.crash();
        assert_eq!(node.init_with_retries("a"), p.epoch(2));
    }
}

#[test]
fn add_partitions_to_txn_with_an_invalid_partition_adds_none() {
    for version in 0..=3 {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        for (requested, codes) in [
            (&["t-0", "t-7", "nope-0"][..], &[55, 3, 3][..]),
            (&["t-7", "t-0"], &[3, 55]),
            (&["nope-0"], &[3]),
            (&["t-0", "__consumer_offsets-0"], &[55, 29]),
        ] {
            assert_eq!(node.add(version, "a", p, requested), codes, "v{version}");
            assert_eq!(node.describe("a"), Ok(("Empty".into(), p, [].into())));
        }
        for _ in 0..2 {
            assert_eq!(node.add(version, "a", p, &["t-0"]), [0]);
        }
        assert_eq!(node.describe("a"), Ok(("Ongoing".into(), p, ["t-0".into()].into())));
    }
}

#[test]
fn empty_add_partitions_to_txn_opens_an_empty_transaction() {
    for version in 0..=3 {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let p = node.init("a").unwrap();
        assert_eq!(node.add(version, "a", p, &[]), [0_i16; 0]);
        assert_eq!(node.describe("a"), Ok(("Ongoing".into(), p, [].into())));
        assert!(node.end(4, "a", p, COMMIT).is_ok());
        assert_eq!(node.state("a"), "CompleteCommit");
        assert_eq!(node.ends("t-0"), (0, 0));
        node.add(version, "a", p, &["t-0"]);
        assert_eq!(node.add(version, "a", p, &[]), [0_i16; 0], "an open transaction is unchanged");
        assert_eq!(node.describe("a").unwrap().2, ["t-0"]);
    }
}

#[test]
fn batched_add_partitions_to_txn_adds_and_verifies_several_transactions() {
    for version in [4, 5] {
        let mut node = TestNode::open();
        node.topic("t", 2);
        let a = node.init("a").unwrap();
        let b = node.init("b").unwrap();
        let c = node.init("c").unwrap();
        node.add(3, "b", b, &["t-1"]);
        let request = Request::AddPartitionsToTxn(AddPartitionsToTxnRequestData {
            transactions: [
                batched("a", a, false, &["t-0", "t-1"]),
                batched("b", b, true, &["t-0", "t-1"]),
                batched("c", c.next_epoch(), false, &["t-0"]),
                batched("nobody", c, true, &["t-0"]),
                batched("c", c, false, &["t-9", "t-0"]),
            ]
            .into(),
            ..Default::default()
        });
        let codes = added(node.call(version, request));
        assert_eq!(
            codes,
            [
                NONE,
                NONE,
                TRANSACTION_ABORTABLE,
                NONE,
                PRODUCER_FENCED,
                INVALID_PRODUCER_ID_MAPPING,
                UNKNOWN_TOPIC_OR_PARTITION,
                OPERATION_NOT_ATTEMPTED
            ],
            "v{version}"
        );
        assert_eq!(node.describe("a").unwrap().2, ["t-0", "t-1"]);
        assert_eq!(node.describe("b").unwrap().2, ["t-1"]);
        assert_eq!(node.state("c"), "Empty");
    }
}

#[test]
fn acks_determines_whether_produce_gets_a_response() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let p = node.idempotent();
    let with_acks = |acks, sequence| {
        let request = produce(9, None, "t-0", batch(p, sequence, 1, false));
        let Request::Produce(request) = request else { panic!() };
        Request::Produce(ProduceRequest { acks, ..request })
    };
    let id = node.send(9, with_acks(0, 0));
    assert!(node.take(id).is_none() && node.was_silent(id));
    let id = node.send(9, with_acks(1, 1));
    assert_eq!(produced(node.await_response(id)), Ok(1));
    let id = node.send(9, with_acks(-1, 2));
    assert_eq!(produced(node.await_response(id)), Ok(2));
    for acks in [2, -2, 7] {
        let id = node.send(9, with_acks(acks, 3));
        assert_eq!(produced(node.await_response(id)), Err(INVALID_REQUIRED_ACKS));
    }
    assert_eq!(node.ends("t-0"), (3, 3));
    assert_eq!(node.fetch(UNCOMMITTED, "t-0", 0).records, [0, 1, 2]);
}

#[test]
fn produce_response_has_an_error_code_per_partition() {
    let mut node = TestNode::open();
    node.topic("t", 2);
    let p = node.idempotent();
    assert_eq!(node.write("t-1", p, 0, 1), Ok(0));
    let request = Request::Produce(ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: 1_000,
        topics: [
            ("t", [(0, batch(p, 0, 2, false)), (1, batch(p, 5, 1, false))].into()),
            ("nope", [(0, batch(p, 0, 1, false))].into()),
        ]
        .into_iter()
        .map(|(topic, partitions): (&str, Vec<_>)| ProduceTopic {
            name: TopicName::from(topic),
            topic_id: TopicId::default(),
            partitions,
        })
        .collect(),
    });
    let Response::Produce(response) = node.call(12, request) else { panic!() };
    let codes: Vec<_> = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partition_responses)
        .map(|part| (part.error_code, part.base_offset))
        .collect();
    assert_eq!(
        codes,
        [(NONE, 0), (OUT_OF_ORDER_SEQUENCE_NUMBER, -1), (UNKNOWN_TOPIC_OR_PARTITION, -1)]
    );
}

#[test]
fn produce_and_offset_commit_by_topic_id() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    let id = node.inner.broker.meta.topic("t").unwrap().id;
    let p = node.init("a").unwrap();
    let by_id = |topic_id, producer, sequence| {
        Request::Produce(ProduceRequest {
            transactional_id: Some(text("a")),
            acks: -1,
            timeout_ms: 1_000,
            topics: [ProduceTopic {
                name: TopicName::from(""),
                topic_id,
                partitions: [(0, batch(producer, sequence, 1, true))].into(),
            }]
            .into(),
        })
    };
    assert_eq!(produced(node.call(13, by_id(id, p, 0))), Ok(0));
    assert_eq!(produced(node.call(13, by_id(id, p, 0))), Ok(0), "a retry");
    assert_eq!(produced(node.call(13, by_id(TopicId(99), p, 1))), Err(UNKNOWN_TOPIC_ID));
    let commit = |topic_id| {
        Request::TxnOffsetCommit(TxnOffsetCommitRequest {
            transactional_id: text("a"),
            group_id: text("g"),
            producer_id: p.0,
            producer_epoch: p.1,
            generation_id: -1,
            member_id: text(""),
            group_instance_id: None,
            topics: [TxnOffsetCommitTopic {
                name: TopicName::from(""),
                topic_id,
                partitions: [TxnOffsetCommitPartition {
                    partition: 0,
                    committed_offset: 8,
                    committed_leader_epoch: -1,
                    committed_metadata: None,
                }]
                .into(),
            }]
            .into(),
        })
    };
    assert_eq!(super::requests::txn_offsets(node.call(6, commit(TopicId(99)))), 100);
    assert_eq!(super::requests::txn_offsets(node.call(6, commit(id))), 0);
    assert_eq!(node.end(5, "a", p, COMMIT), Ok(p.next_epoch()));
    assert_eq!(node.visible("t-0"), [0]);
    assert_eq!(node.group_offset("g", "t-0", true), Ok(8));
}

#[test]
fn protocol_versions_can_be_mixed_within_and_across_transactions() {
    for (first, second) in [(CLASSIC, TV2), (TV2, CLASSIC), (LEGACY, TV2)] {
        let mut node = TestNode::open();
        node.topic("t", 1);
        let mut p = node.init("a").unwrap();
        let mut sequence = 0;
        let mut write = |node: &mut TestNode, flavour: TxnFlavour, p: TestProducer| {
            let at = node.write_as(flavour, "a", "t-0", p, sequence, 1);
            sequence += 1;
            at.unwrap()
        };
        write(&mut node, first, p);
        write(&mut node, second, p);
        p = node.end(first.end, "a", p, COMMIT).unwrap();
        sequence = i32::from(!first.is_tv2()) * 2;
        let mut write = |node: &mut TestNode, flavour: TxnFlavour, p: TestProducer| {
            let at = node.write_as(flavour, "a", "t-0", p, sequence, 1);
            sequence += 1;
            at.unwrap()
        };
        write(&mut node, second, p);
        write(&mut node, first, p);
        p = node.end(second.end, "a", p, COMMIT).unwrap();
        assert_eq!(node.visible("t-0"), [0, 1, 3, 4], "{first:?}");
        assert_eq!(node.ends("t-0"), (6, 6));
        assert!(node.init("a").unwrap().1 > p.1);
    }
}

#[test]
fn invalid_transaction_timeout_is_rejected() {
    let mut node = TestNode::open();
    for timeout_ms in [0, -1, 900_001, i32::MIN] {
        assert_eq!(
            node.init_for("a", timeout_ms),
            Err(INVALID_TRANSACTION_TIMEOUT),
            "{timeout_ms}"
        );
    }
    assert!(node.init_for("a", 900_000).is_ok());
    assert!(node.init_for("b", 1).is_ok());
    assert_eq!(node.init(""), Err(INVALID_REQUEST));
}

#[test]
fn init_producer_id_with_only_id_or_only_epoch_is_invalid() {
    let mut node = TestNode::open();
    let p = node.init("a").unwrap();
    for producer in [TestProducer(p.0, -1), TestProducer(-1, 0)] {
        assert_eq!(node.init_as(5, "a", producer), Err(INVALID_REQUEST));
    }
    assert_eq!(node.init_as(5, "a", p), Ok(p.next_epoch()));
    assert_eq!(node.init_as(5, "a", p), Ok(p.next_epoch()), "a retry after a lost response");
    assert_eq!(node.init_as(5, "a", TestProducer(p.0 + 5, 0)), Err(PRODUCER_FENCED));
}

#[test]
fn transactions_are_listed_in_every_state() {
    let mut node = TestNode::open();
    node.topic("t", 1);
    node.init("empty").unwrap();
    let open = node.init("open").unwrap();
    node.write_as(TV2, "open", "t-0", open, 0, 1).unwrap();
    let done = node.init("done").unwrap();
    node.write_as(TV2, "done", "t-0", done, 0, 1).unwrap();
    node.end(5, "done", done, ABORT).unwrap();
    let list = Request::ListTransactions(ListTransactionsRequestData {
        duration_filter: -1,
        ..Default::default()
    });
    let Response::ListTransactions(response) = node.call(1, list) else { panic!() };
    let mut found: Vec<_> = response
        .transaction_states
        .iter()
        .map(|one| {
            (one.transactional_id.as_str().to_string(), one.transaction_state.as_str().to_string())
        })
        .collect();
    found.sort();
    let expected = [("done", "CompleteAbort"), ("empty", "Empty"), ("open", "Ongoing")];
    assert_eq!(found, expected.map(|(id, state)| (id.to_string(), state.to_string())));
}

/// The Java admin client requests a topic by id and sends an empty name with it.
#[test]
fn metadata_by_topic_id_ignores_names_and_creates_no_topic() {
    use kacrab_protocol::generated::MetadataRequestData;
    use kacrab_protocol::generated::metadata_request::MetadataRequestTopic;

    let mut node = TestNode::start();
    node.topic("t", 1);
    let request_metadata = |node: &mut TestNode, name: &str, topic_id| {
        let topic = MetadataRequestTopic { topic_id, name: Some(text(name)), ..Default::default() };
        let data = MetadataRequestData {
            topics: Some(alloc::vec![topic]),
            allow_auto_topic_creation: true,
            ..Default::default()
        };
        let response = node.call(12, Request::Metadata(data));
        let Response::Metadata(response) = response else { panic!("{response:?}") };
        response.topics
    };
    let by_name = request_metadata(&mut node, "t", TopicId::default().to_kafka());
    let id = by_name[0].topic_id;
    assert_eq!(request_metadata(&mut node, "", id), by_name);
    let unknown = request_metadata(&mut node, "u", TopicId(7).to_kafka());
    assert_eq!((unknown[0].error_code, unknown[0].name.is_none()), (UNKNOWN_TOPIC_ID, true));
    assert_eq!(unknown[0].topic_id, TopicId(7).to_kafka());
}
