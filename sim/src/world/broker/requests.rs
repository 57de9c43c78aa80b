//! A broker's side of its connections: passes requests to the node, and responses to the network.

use std::collections::VecDeque;
use std::sync::Arc;

use verdict_core::io::{ConnId, Input, RequestId};
use verdict_core::node::Node;
use verdict_core::request_memory::{Admitted, ChargeId};
use verdict_core::types::TopicPartition;
use verdict_core::wire::pipelining::{Pipeline, PipelineClass};
use verdict_core::wire::{Request, Response, code_of};

use super::combined_requests::{Layout, may_combine, single_batch};
use super::{Broker, ShutdownState, encoding};
use crate::env::Env;
use crate::env::client_library::ClientLibrary;
use crate::env::event_queue::ScheduledEvent;
use crate::env::late_requests::Purpose;
use crate::env::reads::{PendingRead, ResponseContext};
use crate::faults::choices::{Choices, Label};
use crate::faults::scripted::is_write_api;
use crate::history::{Event, Exemption, PartitionNumber, ShareEvent};
use crate::oracles::{HarnessCheck, Oracle};
use crate::requests::{RequestKey, TOPIC, is_safe_when_late};
use crate::trace::timeline::display::{api_name, code_text, response_hash_inputs};
use crate::trace::{TraceEventKind, hash_bytes};
use crate::workloads::share::GROUP as SHARE_GROUP;
use crate::world::file_regions;
use verdict_core::error::ErrorCode;
use verdict_core::node::StateKind;

/// A queued request (correlation id, version, body).
type QueuedRequest = (u32, i16, Box<Request>);

#[derive(Clone, Debug, Default)]
pub(super) struct BrokerConnection {
    /// The requests that the node has received, each with a response that waits for an earlier one.
    in_flight: VecDeque<(RequestId, Option<Box<Response>>)>,
    pipeline: Pipeline,
    queued: VecDeque<QueuedRequest>,
    /// Whether the node has received `ConnectionOpened`.
    is_reported: bool,
    /// Whether the node has received the software name of the client.
    is_identified: bool,
    has_responded: bool,
}

impl BrokerConnection {
    /// Applies the server's rule. Without pipelining, all requests in flight are exclusive, as in Kafka.
    fn admits(&self, request: &Request) -> bool {
        self.pipeline.admits(PipelineClass::of(request))
    }
}

/// A request that the node is handling.
#[derive(Clone, Debug)]
pub(super) struct ActiveRequest {
    pub(super) conn: ConnId,
    corr: u32,
    api: &'static str,
    api_key: i16,
    class: PipelineClass,
    version: i16,
    read: Option<PendingRead>,
    purpose: Option<Purpose>,
    /// Whether a healthy broker may close the connection although the client awaits the response.
    may_be_closed: bool,
    /// The later requests that the node received as a part of this one.
    combined: Vec<Self>,
    layout: Option<Layout>,
}

/// Records a DeleteRecords request when the node receives it, which is when it takes its offset.
fn note_deletion(env: &mut Env, request: &Request) {
    let Request::DeleteRecords(delete) = request else { return };
    let topics = delete.topics.iter().filter(|topic| topic.name.as_str() == TOPIC);
    for partition in topics.flat_map(|topic| &topic.partitions) {
        let part = partition.partition_index as PartitionNumber;
        env.history.push(
            env.now_us,
            0,
            Event::DeletionRequested { part, offset: partition.offset },
        );
    }
}

/// Records a ShareFetch whose sender has given up. It acquires the records that are available now.
fn note_late_share_fetch(env: &mut Env, conn: ConnId, request: &Request) {
    let Request::ShareFetch(fetch) = request else { return };
    if fetch.group_id.as_ref().is_some_and(|id| id.as_str() == SHARE_GROUP) && env.was_reset(conn) {
        for partition in fetch.topics.iter().flat_map(|topic| &topic.partitions) {
            let part = partition.partition_index as PartitionNumber;
            env.history.push(env.now_us, 0, Event::Share(ShareEvent::FetchLost { part }));
        }
    }
}

/// Returns whether the network delivers a request after its sender has given up the connection.
fn may_be_late(env: &mut Env, key: RequestKey, request: &Request, version: i16) -> bool {
    if env.is_protected(request, version) {
        env.delivers_late_request(key, request)
    } else {
        is_safe_when_late(request, version)
    }
}

/// Returns whether a healthy broker may close the connection of a request while its client is alive.
const fn may_be_closed(library: ClientLibrary, request: &Request) -> bool {
    match request {
        // Kafka reports an error in this way too.
        Request::Produce(produce) => produce.acks == 0,
        _ => library.may_be_suspected(request),
    }
}

impl Broker {
    /// Returns whether the node has yet to respond to a request that writes records or changes a transaction.
    pub(crate) fn is_handling_a_write(&self) -> bool {
        self.requests.values().any(|request| is_write_api(request.api))
    }

    /// Reports to the node the connections that clients have opened since its last input.
    pub(super) fn accept_connections(&mut self, env: &Env) {
        let next = env.network.next_conn();
        let Some(first) = self.next_accepted.filter(|first| env.has_protections && *first < next)
        else {
            return;
        };
        self.next_accepted = Some(next);
        let now = self.now(env);
        let Some(node) = &mut self.node else { return };
        for conn in env.network.opened_since(first, self.index) {
            self.conns.entry(conn).or_default().is_reported = true;
            node.handle(now, Input::ConnectionOpened { conn, host: "/127.0.0.1".into() });
        }
    }

    /// Gives the node the client's ApiVersions request, which names its software. No client awaits the response.
    fn identify(&mut self, env: &mut Env, conn: ConnId) {
        let Some(state) = self.conns.get_mut(&conn).filter(|it| it.is_reported) else { return };
        if core::mem::replace(&mut state.is_identified, true) {
            return;
        }
        let Some(request) = env.library_on(conn).and_then(ClientLibrary::api_versions) else {
            return;
        };
        let id = RequestId(self.next_request);
        self.next_request += 1;
        self.handle(env, Input::Request { id, conn, version: 3, client_id: "".into(), request });
    }

    pub(in crate::world) fn arrive(
        &mut self,
        env: &mut Env,
        conn: ConnId,
        corr: u32,
        version: i16,
        request: Box<Request>,
    ) {
        let late_produce = matches!(&*request, Request::Produce(produce)
            if env.settings.forgets_producers || env.private_partitions.is_target_of(produce));
        if env.network.is_dead(conn) {
            return env.note_lost(conn, corr);
        }
        let key = RequestKey { conn, corr };
        if env.was_reset(conn) && (late_produce || !may_be_late(env, key, &request, version)) {
            env.note_discarded(conn, api_name(&request));
            return env.note_lost(conn, corr);
        }
        self.accept_connections(env);
        if env.is_protected(&request, version) || matches!(*request, Request::InitProducerId(_)) {
            self.identify(env, conn);
        }
        // No connection outlives a process. Other requests are delivered nevertheless, as a proxy might.
        let is_for_earlier_process = env.is_protected(&request, version)
            && env.peer(conn).is_none()
            && !self.conns.get(&conn).is_some_and(|state| state.is_reported);
        if self.node.is_none() || is_for_earlier_process {
            env.note_lost(conn, corr);
            env.note_refused(conn);
            env.refuse_peer(conn);
            return env.break_link(conn);
        }
        env.trace.update_timeline(|timeline| {
            timeline.request_arrives(env.now_us, key);
        });
        if let Some(client) = env.network.client_of(conn) {
            env.scripted_faults.arrival(api_name(&request), client);
        }
        env.note_late_write(conn, api_name(&request), "receives");
        env.records_deleted |= matches!(&*request, Request::DeleteRecords(_));
        let connection = self.conns.entry(conn).or_default();
        // Like a producer's linger time, this lets the first batches of a transaction share a request.
        let lingers = env.batches_requests
            && single_batch(&request).is_some()
            && env.network.has_requests_in_flight(conn, env.now_us);
        let is_admitted = connection.admits(&request);
        let keeps_order = env.batches_requests || env.pipelines_requests;
        let has_lingered = keeps_order && is_admitted && !connection.queued.is_empty();
        let needs_memory = self.memory.is_some();
        if !is_admitted || lingers || has_lingered || needs_memory {
            connection.queued.push_back((corr, version, request));
            self.queued_requests += 1;
            if (has_lingered || needs_memory) && !lingers {
                self.next_requests(env);
            }
        } else {
            self.dispatch_request(env, conn, (corr, version, request), None);
        }
    }

    /// Records in the models that the node is about to receive a request.
    fn begin_request(
        &mut self,
        env: &mut Env,
        key: RequestKey,
        version: i16,
        request: &Request,
    ) -> ActiveRequest {
        let RequestKey { conn, corr } = key;
        env.note_begun(self.process(), key, request);
        note_deletion(env, request);
        note_late_share_fetch(env, conn, request);
        self.has_new_decision |= matches!(request, Request::EndTxn(_));
        // The fetches of a follower are not those of a consumer.
        let mut read = match env.peer(conn) {
            None => env.reads.on_request(request, env.now_us),
            Some(_) => None,
        };
        if let Some(read) = &mut read {
            let may_follow =
                env.cluster.as_ref().is_some_and(|cluster| cluster.may_follow(self.index, request));
            read.may_lag = env.exempts(Exemption::FollowerLag, may_follow && !self.leads(request));
        }
        let api = api_name(request);
        ActiveRequest {
            conn,
            corr,
            api,
            api_key: request.key(),
            class: if env.pipelines_requests {
                PipelineClass::of(request)
            } else {
                PipelineClass::Exclusive
            },
            version,
            read,
            purpose: env.note_progress(key, version, request),
            may_be_closed: env.library_on(conn).is_none_or(|it| may_be_closed(it, request)),
            combined: Vec::new(),
            layout: None,
        }
    }

    /// Returns whether the node has opened all partitions of a Fetch as their leader.
    fn leads(&self, request: &Request) -> bool {
        let (Some(node), Request::Fetch(fetch)) = (&self.node, request) else { return false };
        fetch.topics.iter().flat_map(|topic| &topic.partitions).all(|wanted| {
            let wanted = TopicPartition::new(TOPIC, wanted.partition);
            node.view().leader_of(&wanted) == Some(self.config.node_id)
                && node.view().partitions().any(|log| *log.topic() == wanted)
        })
    }

    /// Adds the queued batches of a connection to a request, or invalid elements.
    fn combine(&mut self, env: &mut Env, active: &mut ActiveRequest, request: &mut Request) {
        let conn = active.conn;
        let Some(client) = env.network.client_of(conn) else { return };
        let mut later: Vec<Request> = Vec::new();
        while let Some((corr, version, next)) =
            self.conns.entry(conn).or_default().queued.pop_front_if(|(_, version, next)| {
                *version == active.version
                    && later.iter().chain([&*request]).all(|earlier| may_combine(earlier, next))
            })
        {
            self.queued_requests -= 1;
            active.combined.push(self.begin_request(
                env,
                RequestKey { conn, corr },
                version,
                &next,
            ));
            later.push(*next);
        }
        let is_single_batch = single_batch(request).is_some();
        active.layout = match request {
            Request::Produce(produce) if is_single_batch => Some(Layout::of_produce(
                produce,
                active.version,
                later,
                &mut env.choices.of(client),
            )),
            Request::TxnOffsetCommit(commit) if env.draws_batch(client) => {
                Some(Layout::of_offsets(commit, &mut env.choices.of(client)))
            }
            _ => None,
        };
    }

    fn dispatch_request(
        &mut self,
        env: &mut Env,
        conn: ConnId,
        (corr, mut version, mut request): QueuedRequest,
        admitted: Option<Admitted>,
    ) {
        if let Some(admitted) = admitted {
            admitted.limit_response(&mut request);
        }
        let id = RequestId(self.next_request);
        self.next_request += 1;
        let mut active = self.begin_request(env, RequestKey { conn, corr }, version, &request);
        let api = active.api;
        if env.batches_requests {
            self.combine(env, &mut active, &mut request);
        }
        if env.encodes_messages
            && let Some(node) = &self.node
        {
            // Brokers choose their own versions.
            if let Some(client) = env.network.client_of(conn) {
                let choices = &mut env.choices.of(client);
                if active.read.is_some() && choices.below(Label::Encoding, 2) == 0 {
                    version = encoding::use_topic_id(&mut request, version, node.view());
                }
                version = encoding::draw_version(&request, version, choices);
            }
            *request = encoding::transmit_request(&request, version);
        }
        let connection = self.conns.entry(conn).or_default();
        connection.in_flight.push_back((id, None));
        connection.pipeline.begin(active.class);
        self.requests.insert(id, ActiveRequest { version, ..active });
        self.trace_line(env, || {
            let details = crate::trace::timeline::display::request_text(&request);
            format!("< {api} v{version} from connection {}{details}", conn.0)
        });
        env.trace.event(
            env.now_us,
            TraceEventKind::Input,
            [1, conn.0, corr.into(), hash_bytes(api.as_bytes())],
        );
        if let Some(principal) = env.principal(conn) {
            self.handle(env, Input::LoggedIn { conn, principal });
        }
        let client_id = Arc::clone(env.peer(conn).map_or(&self.client_id, |peer| &peer.client_id));
        if let (Some(admitted), Some(memory), Some(node)) = (admitted, &mut self.memory, &self.node)
        {
            memory.begin_step(id, admitted.id, node.view().request_memory());
        }
        self.handle(env, Input::Request { id, conn, version, client_id, request: *request });
        if let Some(Admitted { fetch_state_excess: bytes @ 1.., .. }) = admitted {
            self.handle(env, Input::ReleaseFetchState { bytes });
        }
    }

    pub(in crate::world) fn conn_closed(&mut self, env: &mut Env, conn: ConnId) {
        env.remove_link(conn);
        if let Some(closed) = self.conns.remove(&conn) {
            self.queued_requests -= closed.queued.len();
            closed.queued.iter().for_each(|(corr, ..)| env.note_lost(conn, *corr));
            self.requests.retain(|_, request| request.conn != conn);
            self.memory.iter_mut().for_each(|memory| memory.on_closed(conn));
            self.handle(env, Input::ConnectionClosed { conn });
        }
    }

    /// Closes the connection of a request, as the node has asked.
    pub(super) fn disconnect(&mut self, env: &mut Env, id: RequestId, reason: &str) {
        let Some(request) = self.finish(env, id) else { return };
        self.trace_line(env, || format!("closes connection {}: {reason}", request.conn.0));
        env.note_late_write(request.conn, request.api, "rejects");
        if !self.is_serving_normally() {
            // A real client has awaited ApiVersions first, so this close fails its attempt to connect.
            if self.conns.get(&request.conn).is_some_and(|state| !state.has_responded) {
                env.note_refused(request.conn);
            }
        } else if env.has_protections && !request.may_be_closed {
            env.check_close(request.conn, request.api);
        }
        env.break_link(request.conn);
    }

    fn is_at_state_limit(&self) -> bool {
        let mut usages = self
            .node
            .iter()
            .flat_map(|node| StateKind::ALL.iter().map(|kind| node.view().state_usage(*kind)));
        usages.any(|usage| usage.bytes >= usage.bytes_max)
    }

    /// Returns whether the node is neither starting, stopping nor cut off.
    fn is_serving_normally(&self) -> bool {
        let Some(view) = self.node.as_ref().map(Node::view) else { return false };
        matches!(self.stopping, ShutdownState::NotRequested)
            && view.is_serving()
            && view.health().problems().next().is_none()
    }

    /// Completes a request, which lets its connection pass the next one to the node.
    pub(super) fn finish(&mut self, env: &mut Env, id: RequestId) -> Option<ActiveRequest> {
        if let Some((charge, us)) = self.memory.as_mut().and_then(|memory| memory.finish(env, id)) {
            let (broker, incarnation) = (self.index, self.incarnation);
            env.queue.push(
                env.now_us + us,
                ScheduledEvent::ResponseRead { broker, incarnation, charge },
            );
        }
        let done = self.requests.remove(&id)?;
        if let Some(connection) = self.conns.get_mut(&done.conn) {
            connection.in_flight.retain(|(other, _)| *other != id);
            connection.pipeline.end(done.class);
        }
        Some(done)
    }

    pub(in crate::world) fn response_read(&mut self, env: &mut Env, charge: ChargeId) {
        self.memory.iter_mut().for_each(|memory| memory.release(charge));
        self.next_requests(env);
    }

    pub(in crate::world) fn remove_memory_limit(&mut self) {
        (self.memory, self.config.limits.request_bytes) = (None, u64::MAX);
    }

    /// Returns a connection whose next request the node can take.
    fn next_admitted(&mut self, env: &mut Env) -> Option<(ConnId, Option<Admitted>)> {
        let mut ready = self.conns.iter().filter_map(|(conn, connection)| {
            Some((*conn, connection.queued.front().filter(|it| connection.admits(&it.2))?))
        });
        let Some((memory, node)) = self.memory.as_mut().zip(self.node.as_ref()) else {
            return ready.next().map(|(conn, _)| (conn, None));
        };
        ready.for_each(|(conn, (_, version, request))| memory.offer(env, conn, *version, request));
        let admitted = memory.admit(env, node.view().request_memory())?;
        Some((admitted.id.conn, Some(admitted)))
    }

    pub(super) fn next_requests(&mut self, env: &mut Env) {
        if self.queued_requests == 0 && self.memory.is_none() {
            return;
        }
        let Some((conn, admitted)) = self.next_admitted(env) else { return };
        let queued = self.conns.get_mut(&conn).and_then(|it| it.queued.pop_front());
        let waiting = queued.expect("the connection has a request");
        self.queued_requests -= 1;
        // The client may have abandoned the request while it was queued.
        let key = RequestKey { conn, corr: waiting.0 };
        if env.was_reset(conn) && !may_be_late(env, key, &waiting.2, waiting.1) {
            env.note_lost(conn, waiting.0);
            if let Some((memory, admitted)) = self.memory.as_mut().zip(admitted) {
                memory.release(admitted.id);
            }
            return self.next_requests(env);
        }
        self.dispatch_request(env, conn, waiting, admitted);
    }

    /// Sends a response after those to the earlier requests of its connection.
    pub(super) fn respond(&mut self, env: &mut Env, id: RequestId, response: Response) {
        let Some(&ActiveRequest { conn, version, .. }) = self.requests.get(&id) else {
            return self.respond_now(env, id, response);
        };
        self.memory.iter_mut().for_each(|memory| memory.on_response(id, version, &response));
        let in_flight =
            self.conns.get_mut(&conn).into_iter().flat_map(|state| &mut state.in_flight);
        if let Some((_, waiting)) = in_flight.skip(1).find(|(other, _)| *other == id) {
            *waiting = Some(Box::new(response));
            return;
        }
        self.respond_now(env, id, response);
        while let Some((id, waiting)) =
            self.conns.get_mut(&conn).and_then(|state| state.in_flight.front_mut())
            && let Some(response) = waiting.take()
        {
            let id = *id;
            self.respond_now(env, id, *response);
        }
    }

    fn respond_now(&mut self, env: &mut Env, id: RequestId, mut response: Response) {
        let (code, number) = response_hash_inputs(&response);
        let numbers = [id.0, code.cast_unsigned().into(), number.cast_unsigned(), 1];
        env.trace.event(env.now_us, TraceEventKind::Output, numbers);
        assert!(
            response.files().len() <= self.free_file_regions,
            "a response has too many file regions"
        );
        if !response.files().is_empty() {
            env.note_checked(Oracle::FileRegions);
        }
        if let Err(what) = file_regions::read_regions(&mut response, &self.disk) {
            env.history.push(env.now_us, 0, Event::Misnamed { what });
        }
        let Some(mut request) = self.finish(env, id) else { return };
        let ActiveRequest { conn, api, .. } = request;
        if let Some(state) = self.conns.get_mut(&conn) {
            state.has_responded = true;
        }
        if env.encodes_messages && response.files().is_empty() {
            response = encoding::transmit_response(&response, request.api_key, request.version);
        }
        self.trace_line(env, || {
            let details = crate::trace::timeline::display::response_text(&response);
            format!("> {api} {} to connection {}{details}", code_text(&response), conn.0)
        });
        if matches!(response, Response::EndTxn(_)) && code == 0 {
            self.maybe_crash_after_decision(env);
        }
        self.maybe_crash_with_pending_work(env, &response);
        let Some(layout) = &request.layout else {
            return self.send_response(env, &request, response);
        };
        match layout.split(response) {
            Ok(responses) => {
                let later = core::mem::take(&mut request.combined);
                for (request, response) in [request].iter().chain(&later).zip(responses) {
                    self.send_response(env, request, response);
                }
            }
            Err(what) => env.judge(0, HarnessCheck::RESPONSES, Err(format!("{api}: {what}"))),
        }
    }

    fn send_response(&self, env: &mut Env, request: &ActiveRequest, response: Response) {
        if let Some(read) = &request.read {
            env.note_checked(Oracle::Reads);
            let context = ResponseContext { now_us: env.now_us, is_timeout: self.handles_tick };
            if let Err(what) = env.reads.on_response(read, &response, context) {
                env.note(0, HarnessCheck::READS.failed(&what));
            }
            let is_excused = core::mem::take(&mut env.reads.has_excused_empty_fetch);
            env.exempts(Exemption::Compacted, is_excused);
        }
        if let Some(purpose) = request.purpose.filter(|_| code_of(&response) == 0) {
            env.note_success(RequestKey { conn: request.conn, corr: request.corr }, purpose);
        }
        if ErrorCode::from(code_of(&response)) == ErrorCode::PolicyViolation
            && self.is_at_state_limit()
        {
            env.limited_requests.insert((request.conn, request.corr));
        }
        env.respond(request.conn, request.corr, request.api, response);
    }
}
