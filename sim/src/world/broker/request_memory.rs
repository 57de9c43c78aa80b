//! Runs the server's [`RequestMemory`] in the worlds that have a memory limit, and checks that no request waits
//! without a cause.
//!
//! Simulated requests are too small for any budget. Some are therefore charged as if they had thousands of
//! partitions, and the charge of their response lasts as if its reader were slow.

use std::num::NonZeroUsize;

use verdict_collections::ChunkMap;
use verdict_core::config::BrokerConfig;
use verdict_core::io::{ConnId, RequestId};
use verdict_core::request_memory::{
    Admitted, Budgets, ChargeId, Demand, NodeMemory, RequestMemory, own_bytes, response_bytes,
};
use verdict_core::wire::{
    CheckedRequest, DecodeLimits, Request, RequestClass, RequestHead, Response, SIZE_BYTES, client,
};

use crate::env::Env;
use crate::faults::choices::{Choices, Label};
use crate::oracles::HarnessCheck;

/// The partitions that a request of a client is charged for beyond its own.
const EXTRA_PARTITIONS: [usize; 6] = [0, 0, 0, 500, 3_000, 11_000];
const INPUT_PER_PARTITION: usize = 300;
const WORK_PER_PARTITION: usize = 1_400;
const RESPONSE_PER_PARTITION: usize = 512;
/// The markers that a broker of such a world sends at once. Together, they are charged as a full request.
const MARKERS_MAX: NonZeroUsize = NonZeroUsize::new(2).expect("it is not 0");
const MARKER_BYTES: usize = (2 << 20) / MARKERS_MAX.get();
const SLOW_READ_US_MAX: u64 = 40_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Arriving,
    Queued,
    InNode,
    /// The request waits for other clients, and has returned its work.
    Waiting,
    Sending,
}

#[derive(Clone, Copy, Debug)]
struct Charged {
    stage: Stage,
    demand: Demand,
    extra_partitions: usize,
}

/// The memory of one broker process, and an independent record of the stage of each request.
#[derive(Clone, Debug)]
pub(super) struct SimMemory {
    memory: RequestMemory,
    /// The part of the memory limit that every class can use for work.
    reserve_bytes: usize,
    charges: ChunkMap<ChargeId, Charged>,
    in_node: ChunkMap<RequestId, ChargeId>,
    /// The request of the node's current step, and the node's reads before it.
    stepping: Option<(ChargeId, usize)>,
    last_number: u64,
}

impl SimMemory {
    /// Returns `None` unless the world has a memory limit.
    pub(super) fn new(config: &mut BrokerConfig) -> Option<Box<Self>> {
        (config.limits.request_bytes != u64::MAX).then(|| {
            config.limits.step_items = config.limits.step_items.min(MARKERS_MAX);
            Box::new(Self {
                memory: RequestMemory::new(Budgets::new(config)),
                reserve_bytes: (config.verdict_inflight_bytes / 4) as usize,
                charges: ChunkMap::new(),
                in_node: ChunkMap::new(),
                stepping: None,
                last_number: 0,
            })
        })
    }

    /// Begins the next request of a connection, unless that has happened.
    pub(super) fn offer(&mut self, env: &mut Env, conn: ConnId, version: i16, request: &Request) {
        let of_conn = || self.charges.range(ChargeId::of(conn)).map(|(_, it)| it.stage);
        if of_conn().any(|stage| matches!(stage, Stage::Arriving | Stage::Queued)) {
            return;
        }
        let is_own = of_conn().all(|it| it == Stage::Sending);
        let limits = DecodeLimits { unstable_versions: true, ..DecodeLimits::default() };
        // A conformance check may send a request that has no encoding. It is charged nothing.
        let frame = client::encode_request(request, version, 0, None).unwrap_or_default();
        let frame = frame.slice(SIZE_BYTES.min(frame.len())..);
        let head = RequestHead::read(&frame);
        let own_bytes = if is_own { own_bytes(head.class, frame.len()) } else { 0 };
        let extra_partitions = env.network.client_of(conn).map_or(0, |client| {
            EXTRA_PARTITIONS[env.choices.of(client).below(Label::RequestWidth, 6) as usize]
        });
        let (mut input_bytes, mut demand) = (0, Demand::default());
        if let Ok(mut checked) = CheckedRequest::new(frame, &limits) {
            checked.input_bytes += extra_partitions * INPUT_PER_PARTITION;
            checked.memory_bytes += extra_partitions * WORK_PER_PARTITION;
            if let Request::WriteTxnMarkers(data) = request
                && env.peer(conn).is_some()
            {
                checked.memory_bytes = data.markers.len() * MARKER_BYTES;
                if data.markers.len() > MARKERS_MAX.get() {
                    let what = "a broker sent more markers at once than the receiver has reserved memory for";
                    env.note(0, HarnessCheck::CLIENT_ERRORS.failed(what));
                }
            }
            input_bytes = checked.input_bytes.saturating_sub(own_bytes);
            demand = Demand::of(head, &checked, own_bytes);
        }
        self.last_number += 1;
        let id = ChargeId { conn, number: self.last_number, class: head.class };
        self.charges.insert(id, Charged { stage: Stage::Arriving, demand, extra_partitions });
        if self.memory.request_input(id, input_bytes) {
            self.enqueue(id);
        }
    }

    fn enqueue(&mut self, id: ChargeId) {
        let charged = self.set_stage(id, Stage::Queued);
        self.memory.enqueue(id, charged.demand);
    }

    fn set_stage(&mut self, id: ChargeId, stage: Stage) -> Charged {
        let charged = self.charges.get_mut(&id).expect("the request has been offered");
        charged.stage = stage;
        *charged
    }

    /// Returns a request that the node must take now.
    pub(super) fn admit(&mut self, env: &mut Env, node: NodeMemory) -> Option<Admitted> {
        if let Some((id, reads)) = self.stepping.take()
            && self.charges.get(&id).is_some_and(|it| it.stage == Stage::InNode)
        {
            self.set_stage(id, Stage::Waiting);
            self.memory.on_waiting(id, node.reads > reads);
        }
        for class in RequestClass::ALL {
            while let Some(id) = self.memory.grant_input(class) {
                self.enqueue(id);
            }
        }
        let admitted = self.memory.admit(node);
        if let Some(admitted) = admitted {
            self.set_stage(admitted.id, Stage::InNode);
        } else if let Some(id) = self.waits_without_cause(node) {
            let what = format!(
                "a request of the class {:?} waits for memory that it should have",
                id.class
            );
            env.note(0, HarnessCheck::CLIENT_ERRORS.failed(&what));
        }
        admitted
    }

    /// Returns a request that waits although no request holds the memory that it needs. Only work is shared
    /// between classes, only above the reserves, and only by requests that do not wait for a client.
    fn waits_without_cause(&self, node: NodeMemory) -> Option<ChargeId> {
        let work = |it: &Charged| if it.stage == Stage::InNode { it.demand.work_bytes } else { 0 };
        let has_shared_work = self.charges.values().map(work).sum::<usize>() > self.reserve_bytes;
        let has_cause = |(id, charged): &(&ChargeId, &Charged)| {
            let of_class =
                self.charges.iter().filter(|(other, _)| other.class == id.class && other != id);
            let mut others = of_class.map(|(_, it)| it);
            match charged.stage {
                Stage::Arriving => others.any(|it| it.stage != Stage::Waiting),
                Stage::Queued => {
                    let lacks_room = charged.demand.needs_room
                        && (node.reads + node.descriptions > 0
                            || others.clone().any(|it| it.stage == Stage::Sending));
                    let wanted = |it: &Charged| match it.stage {
                        Stage::Queued | Stage::InNode => it.demand.work_bytes,
                        _ => 0,
                    };
                    let class_bytes = others.map(wanted).sum::<usize>() + wanted(charged);
                    let lacks_work =
                        charged.demand.work_bytes > 0 && class_bytes > self.reserve_bytes;
                    let lacks_storage = id.class == RequestClass::Produce && node.is_storage_behind;
                    lacks_room || lacks_storage || (lacks_work && has_shared_work)
                }
                Stage::InNode | Stage::Waiting | Stage::Sending => true,
            }
        };
        self.charges.iter().find(|it| !has_cause(it)).map(|(id, _)| *id)
    }

    /// Records that the node is about to take a request.
    pub(super) fn begin_step(&mut self, request: RequestId, id: ChargeId, node: NodeMemory) {
        let Some(charged) = self.charges.get(&id) else { return };
        self.stepping = charged.demand.waits_for_clients.then_some((id, node.reads));
        self.in_node.insert(request, id);
    }

    pub(super) fn on_response(&mut self, request: RequestId, version: i16, response: &Response) {
        let Some(&id) = self.in_node.get(&request) else { return };
        let Charged { demand, extra_partitions, .. } = self.set_stage(id, Stage::Sending);
        let extra_bytes =
            usize::from(demand.needs_room) * extra_partitions * RESPONSE_PER_PARTITION;
        self.memory.on_response(id, response_bytes(response, version) + extra_bytes);
    }

    /// Ends a request. Returns its charge and the time for which that lasts, if its reader is slow.
    pub(super) fn finish(&mut self, env: &mut Env, request: RequestId) -> Option<(ChargeId, u64)> {
        let id = self.in_node.remove(&request)?;
        let charged = self.charges.get(&id)?;
        if charged.stage == Stage::Sending && charged.extra_partitions > 0 {
            return Some((id, env.choices.between(Label::RequestWidth, 0, SLOW_READ_US_MAX)));
        }
        self.release(id);
        None
    }

    pub(super) fn release(&mut self, id: ChargeId) {
        self.charges.remove(&id);
        self.memory.release(id);
    }

    pub(super) fn on_closed(&mut self, conn: ConnId) {
        let ids = Vec::from_iter(self.charges.range(ChargeId::of(conn)).map(|(id, _)| *id));
        ids.into_iter().for_each(|id| self.release(id));
        self.in_node.retain(|_, id| id.conn != conn);
        self.memory.on_closed(conn);
    }
}
