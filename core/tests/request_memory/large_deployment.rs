//! Tests that the large requests of correct clients are served with 256 MiB, and within their charge.

use kacrab_protocol::generated as kafka;
use kacrab_protocol::generated::describe_configs_request::DescribeConfigsResource;
use kacrab_protocol::generated::join_group_request::JoinGroupRequestProtocol;
use kacrab_protocol::generated::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kacrab_protocol::generated::sync_group_request::SyncGroupRequestAssignment;
use verdict_core::in_memory::InMemoryDriver;
use verdict_core::in_memory::requests::{find_coordinator, text};
use verdict_core::wire::{Request, Response, client};

use crate::support::TestDriver;
use crate::{Usage, measure};

const MEMORY_BYTES: u64 = 256 << 20;

fn usage(driver: &TestDriver, version: i16, request: &Request) -> Usage {
    let frame = client::encode_request(request, version, 1, None).expect("it is valid");
    let usage = measure(InMemoryDriver::clone(driver), 1, frame.slice(4..));
    // The server rejects a request with a larger charge.
    assert!(
        usage.charge <= MEMORY_BYTES / 4 && usage.input_charge <= MEMORY_BYTES / 16,
        "{usage:?}"
    );
    assert!(usage.input <= usage.input_charge, "{usage:?}");
    usage
}

fn describe_topics(count: usize, keys: usize) -> kafka::DescribeConfigsRequestData {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_configuration_keys(Some(vec![text("retention.ms"); keys]));
    let resources =
        (0..count).map(|at| resource.clone().with_resource_name(format!("t{at}").into()));
    let data = kafka::DescribeConfigsRequestData::default().with_include_synonyms(true);
    data.with_resources(resources.collect())
}

#[test]
fn offsets_of_many_groups_are_fetched_at_once() {
    let mut driver = TestDriver::start();
    driver.call(4, find_coordinator("g", 0));
    for (topics, partitions) in [(1, 1_000), (500, 2)] {
        let topic = |at| OffsetFetchRequestTopics {
            name: format!("orders-of-customer-{at}").into(),
            partition_indexes: (0..partitions).collect(),
            ..Default::default()
        };
        let group =
            OffsetFetchRequestGroup::default().with_topics(Some((0..topics).map(topic).collect()));
        let groups = (0..100).map(|at| group.clone().with_group_id(format!("g{at}").into()));
        let data = kafka::OffsetFetchRequestData::default().with_groups(groups.collect());
        let usage = usage(&driver, 8, &Request::OffsetFetch(data));
        assert!(usage.described > 0 && usage.peak <= usage.charge, "{usage:?}");
    }
}

#[test]
fn large_assignment_is_stored() {
    let mut driver = TestDriver::with(|config| {
        config.set("message.max.bytes", "20000000").expect("it is valid");
        config.set("group.initial.rebalance.delay.ms", "0").expect("it is valid");
        config.verdict_journal_bytes = 32 << 20;
    });
    driver.call(4, find_coordinator("g", 0));
    let join = kafka::JoinGroupRequestData::default()
        .with_group_id(text("g"))
        .with_session_timeout_ms(45_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("connect"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("p"))]);
    let Response::JoinGroup(joined) = driver.call(3, Request::JoinGroup(join)) else { panic!() };
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(vec![7; 10 << 20].into());
    let sync = kafka::SyncGroupRequestData::default()
        .with_group_id(text("g"))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id)
        .with_assignments(vec![assignment]);
    let sync = Request::SyncGroup(sync);
    let usage = usage(&driver, 3, &sync);
    assert!(usage.peak <= usage.charge, "{usage:?}");
    let Response::SyncGroup(synced) = driver.call(3, sync) else { panic!() };
    assert_eq!(synced.error_code, 0);
}

#[test]
fn selected_configs_of_all_topics_are_described_at_once() {
    let request = Request::DescribeConfigs(describe_topics(10_000, 10));
    let usage = usage(&TestDriver::start(), 4, &request);
    assert!(usage.peak <= usage.charge, "{usage:?}");
}

#[test]
fn configs_of_all_topics_are_described_at_once() {
    // This is a tenth of the memory, for a tenth of 10,000 topics.
    let mut driver = TestDriver::with(|it| it.verdict_inflight_bytes = MEMORY_BYTES / 16 / 10);
    for at in 0..1_000 {
        driver.create_topic(&format!("t{at}"), 1);
    }
    let documented = describe_topics(700, 0).with_include_documentation(true);
    for request in [describe_topics(1_000, 0), documented].map(Request::DescribeConfigs) {
        let usage = usage(&driver, 4, &request);
        assert!(usage.peak <= MEMORY_BYTES / 2 / 10, "{usage:?}");
        let Response::DescribeConfigs(response) = driver.call(4, request) else { panic!() };
        assert!(response.results.iter().all(|it| it.error_code == 0 && it.configs.len() > 30));
    }
}
