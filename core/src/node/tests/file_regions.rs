//! Tests that a Fetch refers to no more file regions than the driver can open.

use super::queries::{COMMITTED, fetch_request, fetched};
use crate::io::{ConnId, Input, Output, RequestId};
use crate::node::testing::TestNode;
use crate::wire::{Request, Response};

const PARTITIONS: [(&str, i64); 3] = [("t-0", 0), ("t-1", 0), ("t-2", 0)];

fn node_with_records_in_files() -> TestNode {
    let mut node = TestNode::with(|config| config.verdict_cache_bytes = 0);
    node.topic("t", 3);
    for (partition, _) in PARTITIONS {
        node.produce_sized(partition, 100_000);
    }
    node.pass_ms(1_000);
    node
}

/// Fetches all partitions. `change` runs before the result of each file read.
fn fetch(node: &mut TestNode, change: impl Fn(&mut TestNode)) -> Response {
    let mut request = fetch_request(COMMITTED, &PARTITIONS);
    request.topics.iter_mut().for_each(|it| it.partitions[0].partition_max_bytes = 1 << 20);
    let request = Request::Fetch(request);
    let (id, conn) = (RequestId(1 << 40), ConnId(1));
    node.inner
        .handle(node.now, Input::Request { id, conn, version: 12, client_id: "".into(), request });
    let mut results = alloc::collections::VecDeque::new();
    loop {
        match node.inner.poll_output(node.now) {
            Some(Output::Respond { response, .. }) => return response,
            Some(Output::File { ticket, op }) => {
                results.push_back(Input::FileDone { ticket, result: node.files.perform(op) });
            }
            Some(other) => panic!("{other:?}"),
            None => {
                change(node);
                node.inner
                    .handle(node.now, results.pop_front().expect("the Fetch waits for a read"));
            }
        }
    }
}

/// Returns the number of regions, and the number of partitions whose records are in memory.
fn counts(mut response: Response) -> (usize, usize) {
    let regions = response.files().len();
    let Response::Fetch(fetch) = &mut response else { panic!("{response:?}") };
    fetch.remove_records_in_files();
    (regions, fetched(response).iter().filter(|part| part.records.len() == 1).count())
}

#[test]
fn partitions_beyond_the_free_regions_are_read_into_memory() {
    for free in 0..=3 {
        let mut node = node_with_records_in_files();
        node.inner.set_free_file_regions(free);
        assert_eq!(counts(fetch(&mut node, |_| {})), (free, 3 - free));
    }
}

#[test]
fn fetch_that_loses_its_regions_during_a_read_does_without() {
    let mut node = node_with_records_in_files();
    node.inner.set_free_file_regions(2);
    assert_eq!(counts(fetch(&mut node, |node| node.inner.set_free_file_regions(1))), (0, 3));
}
