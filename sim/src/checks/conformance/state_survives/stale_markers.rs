//! Which WriteTxnMarkers requests of other brokers close their connection, as
//! `docs/manual/protections.md` specifies it.

use kacrab_protocol::RawTaggedField;
use verdict_collections::ChunkMap;
use verdict_core::io::{ConnId, Input};
use verdict_core::partition::Partition;
use verdict_core::wire::Request;

use super::topics::{create_with, list_offsets};
use super::{CheckResult, HOSTS, Run, check_eq, transitions};
use crate::requests::{ProducerIdAndEpoch, TOPIC, write_marker};

/// The tag of the sender in a request, and of the leader epoch in a marker. Released brokers send both.
const TAG: u32 = 10_000;

#[derive(Clone, Copy, Debug)]
struct Origin {
    process: u64,
    /// The number of requests that the process has given up.
    generation: u64,
}

#[derive(Clone, Copy, Debug)]
struct Marker {
    leader_epoch: i32,
    transaction_version: i8,
}

pub(super) fn check(run: &mut Run<'_>) -> CheckResult {
    run.config.allow_everyone_if_no_acl_found = true;
    run.broker = transitions::first_start(&run.config, true)?;
    let at = create_with(run, TOPIC, &[])?;
    transitions::crash(run)?;
    run.call("ListOffsets", 0, &list_offsets(&at, -1, false))?;
    let epoch = of_log(run, Partition::leader_epoch);
    let mut highest: ChunkMap<u64, u64> = ChunkMap::new();
    for step in 0..30 {
        let origin = Origin {
            process: run.pick(&[1, 1, 1, 2]),
            generation: (step / 6 + run.below(3)) as u64,
        };
        // An operator and an earlier release state no origin.
        let origin = (!run.one_in(8)).then_some(origin);
        let draw = |_| Marker {
            leader_epoch: epoch - i32::from(run.one_in(5)),
            transaction_version: run.pick(&[0, 1, 2]),
        };
        let markers: Vec<_> = (0..run.pick(&[1, 1, 2])).map(draw).collect();
        let is_stale = origin.is_some_and(|Origin { process, generation }| {
            let highest = highest.entry(process).or_default();
            *highest = generation.max(*highest);
            let mut classic = markers.iter().filter(|marker| marker.transaction_version < 2);
            classic.any(|marker| generation < *highest || marker.leader_epoch < epoch)
        });
        let conn = ConnId(100 + step as u64);
        let end = of_log(run, Partition::log_end);
        run.broker.input(Input::ConnectionOpened { conn, host: HOSTS[0].into() });
        let response =
            run.broker.request_from(conn, "peer".into(), 2, request(origin, &markers, step));
        let is_closed = run.broker.close_reason.take().is_some();
        if !is_closed {
            response?;
        }
        run.broker.input(Input::ConnectionClosed { conn });
        let what = format!("{markers:?} of {origin:?} in the leader epoch {epoch}");
        check_eq(&format!("{what} close their connection"), is_closed, is_stale)?;
        let written = if is_stale { 0 } else { markers.len() as i64 };
        check_eq(&format!("log end after {what}"), of_log(run, Partition::log_end), end + written)?;
    }
    Ok(())
}

fn of_log<T>(run: &Run<'_>, get: fn(&Partition) -> T) -> T {
    let view = run.broker.node.view();
    let log = view.partitions().find(|log| log.topic().topic.as_str() == TOPIC);
    get(log.expect("the broker leads the topic"))
}

/// Builds a request in which each marker has a new producer.
fn request(origin: Option<Origin>, markers: &[Marker], step: i64) -> Request {
    let field = |data: Vec<u8>| RawTaggedField { tag: TAG, data: data.into() };
    let mut all = kacrab_protocol::generated::WriteTxnMarkersRequestData::default();
    all._unknown_tagged_fields
        .extend(origin.map(|it| field([it.process, it.generation].map(u64::to_be_bytes).concat())));
    for (producer_id, marker) in (2 * step..).zip(markers) {
        let identity = ProducerIdAndEpoch::new(producer_id, 1);
        let Request::WriteTxnMarkers(mut one) =
            write_marker(identity, true, 0, marker.transaction_version, 0)
        else {
            unreachable!("it builds a WriteTxnMarkers request");
        };
        one.markers[0]._unknown_tagged_fields.push(field(marker.leader_epoch.to_be_bytes().into()));
        all.markers.append(&mut one.markers);
    }
    Request::WriteTxnMarkers(all)
}
