//! Errors reach clients whose version of a response lacks the field that usually carries them.

use alloc::vec::Vec;

use super::verbs::find_coordinator;
use crate::error::ErrorCode;
use crate::node::testing::Bench;
use crate::wire::tests::{client_sees_error, every_version, populated_request};
use crate::wire::{Response, code_of};

const OFFSET_FETCH: i16 = 9;

#[test]
fn request_that_fails_in_the_latest_version_fails_in_every_version() {
    let fails = |key: i16, version: i16| {
        // A new broker has no topics and no coordinators, so most requests fail.
        let response = Bench::start().ask(version, populated_request(key, version));
        client_sees_error(version, &response)
    };
    let silent: Vec<_> = every_version()
        .filter(|(api, version)| fails(api.key, api.max) && !fails(api.key, *version))
        .map(|(api, version)| (api.name, version))
        .collect();
    assert_eq!(silent, []);
}

#[test]
fn offset_fetch_v1_repeats_the_group_error_in_each_partition() {
    let mut bench = Bench::start();
    let response = bench.ask(1, populated_request(OFFSET_FETCH, 1));
    let Response::OffsetFetch(data) = &response else { panic!("unexpected {response:?}") };
    let partitions = data.topics.iter().flat_map(|topic| &topic.partitions);
    let results: Vec<_> = partitions.map(|p| (p.error_code, p.committed_offset)).collect();
    assert_eq!(results, [(ErrorCode::NotCoordinator.code(), -1)]);

    bench.ask(4, find_coordinator("g", 0));
    bench.pass_ms(1_000);
    assert_eq!(code_of(&bench.ask(1, populated_request(OFFSET_FETCH, 1))), 0);
}
