//! One client connection: reads requests and sends responses in request order. A [`Pipeline`]
//! decides which of them are in flight at the same time.
//!
//! Decoding, CRC checks and encoding run here, concurrently with the node. The connection drives
//! the node itself if no other thread does.
//!
//! A request is [charged](verdict_core::request_memory) from its first bytes until its response is sent. A peer
//! that stalls within a request or does not read its response is disconnected, so that it cannot keep that
//! memory (see `transfer_timeout`).

mod authenticator;
mod close_reason;
mod context;
mod handshake;
mod interception;
mod oversized_produce;
mod receive;
mod start_wait;
mod token_credentials;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};
use verdict_core::io::ConnId;
use verdict_core::request_memory::{ChargeId, OWN_BYTES};
use verdict_core::wire::pipelining::{Pipeline, PipelineClass};
use verdict_core::wire::{self, DecodedRequest, Request, RequestClass, RequestHeader, Response};
use verdict_transport::framing::{FrameError, FrameReader};

use self::authenticator::SaslSession;
use self::close_reason::CloseReason;
pub(crate) use self::context::ConnectionContext;
use self::interception::PendingInterception;
#[cfg(not(madsim))]
pub use self::oversized_produce::fuzz_oversized_produce;
use self::receive::{Incoming, Received};
use crate::dispatch::combiner::CombinerClosed;
use crate::dispatch::events::{NodeEvent, RequestEnvelope};
use crate::dispatch::pending_requests::{Completion, RequestOutcome};
use crate::dispatch::scheduler::{SizeClass, SizeClassifier};
use crate::dispatch::shared_memory::Charge;
use crate::lifecycle::{LifecycleState, reached};
use crate::metrics::client_software::ClientSoftwareGuard;
use crate::metrics::requests::RequestTimestamps;
use crate::network::listener_state::{ListenerState, ListenerStates};
use crate::network::response_send::ResponseSend;
use crate::network::slow_peer::{PeerPace, ReaderProgress, WINDOW};
use crate::network::stream::ConnectionStream;
use crate::storage::file_regions::OpenRegions;

/// The base timeout for receiving a request or sending a response.
const TRANSFER_GRACE: Duration = Duration::from_secs(30);
/// The minimum transfer rate, which extends that timeout in proportion to the size.
const TRANSFER_BYTES_PER_SECOND: u64 = 64 * 1024;

/// The initial buffer capacity for a response. The buffer grows as needed.
const RESPONSE_BUFFER_BYTES: usize = 512;

/// The total size of its requests in flight at which a connection stops reading. It allows 160 MB/s
/// when a write takes 100 ms.
const PIPELINE_BYTES_MAX: usize = 16 << 20;
/// The size that a request counts as at least, which covers its decoded form and its response.
const REQUEST_BYTES_MIN: usize = 4 << 10;

/// The number of requests and responses after which a connection yields to other tasks. Without it,
/// a producer that always had a request ready kept its thread for tokio's budget of 128 operations,
/// which delayed other connections by 4 ms.
const STEPS_PER_YIELD: u32 = 16;

/// The timeout for the TLS handshake, and separately for SASL authentication.
/// `connections.max.idle.ms` applies instead if it is shorter.
const AUTHENTICATION_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for sending the TLS `close_notify`.
const CLOSE_NOTIFY_TIMEOUT: Duration = Duration::from_secs(1);

/// Serves a connection until it closes, and then notifies the node.
pub(crate) async fn serve(
    context: Arc<ConnectionContext>,
    id: ConnId,
    stream: TcpStream,
    peer: SocketAddr,
    listener_states: watch::Receiver<ListenerStates>,
    listener_index: usize,
    phase: watch::Receiver<LifecycleState>,
) {
    // Responses are written whole, so Nagle's algorithm would only add latency. A failure is
    // harmless.
    let _ = stream.set_nodelay(true);
    let mut lifecycle = phase.clone();
    let is_broker = AtomicBool::new(false);
    let mut turned_away = pin!(start_wait::expires(&context, &is_broker));
    let mut listener_states = (listener_states, listener_index);
    let accepted = tokio::select! {
        biased;
        () = reached(&mut lifecycle, LifecycleState::Stop) => None,
        it = handshake::perform(&context, (stream, peer), &mut listener_states, &mut turned_away) => it,
    };
    let Some((listener, stream, principal)) = accepted else { return };
    let host = Arc::from(format!("/{}", peer.ip()));
    // If the node has stopped, the first request fails and closes the connection.
    let _ = context.submit(NodeEvent::Opened(id, host)).await;
    if let Some(principal) = principal {
        let _ = context.submit(NodeEvent::Authenticated(id, principal)).await;
    }
    let mut conn = Connection {
        context: &context,
        listener: &listener,
        listener_states,
        id,
        stream,
        frames: FrameReader::new(context.limits.max_request_bytes as usize),
        phase,
        session: None,
        last_header: None,
        software: None,
        in_flight: VecDeque::new(),
        in_flight_bytes: 0,
        pipeline: Pipeline::default(),
        charges: 0,
        incoming: None,
        is_next_waiting: false,
        is_broker: &is_broker,
        classifier: SizeClassifier::default(),
        muted_until: None,
        deferred_close: None,
        out: BytesMut::new(),
    };
    context.hooks.iter().for_each(|hooks| hooks.connection_opened(id, listener_index));
    let close_reason = tokio::select! {
        biased;
        () = reached(&mut lifecycle, LifecycleState::Kill) => CloseReason::Shutdown,
        end = conn.run() => end,
        () = turned_away => CloseReason::Starting,
    };
    let last = conn.last_header.take();
    match close_reason {
        CloseReason::Starting => conn.stream.reset_on_close(),
        _ => conn.send_close_notify().await,
    }
    // Close the socket first, because notifying the node may have to wait.
    drop(conn);
    log_close(peer, last, &close_reason);
    if matches!(close_reason, CloseReason::AuthenticationFailed(_)) {
        context.metrics.record_failed_authentication(listener_index);
    }
    // This fails only if the node has already stopped.
    let _ = context.submit(NodeEvent::Closed(id)).await;
    context.hooks.iter().for_each(|hooks| hooks.connection_closed(id));
}

/// Logs why a connection was closed. `last` is the header of its last request.
fn log_close(peer: SocketAddr, last: Option<RequestHeader>, close_reason: &CloseReason) {
    if close_reason.is_warning() {
        let (client, api, version) = last.map_or((Arc::from(""), -1, -1), |header| {
            (header.client_id, header.api_key, header.version)
        });
        tracing::warn!(%peer, %client, api, version, reason = %close_reason, "closed connection");
    } else {
        tracing::debug!(%peer, reason = %close_reason, "closed connection");
    }
}

/// A request that the node is handling.
struct InFlightRequest {
    version: i16,
    correlation_id: i32,
    class: PipelineClass,
    /// The size that counts towards [`PIPELINE_BYTES_MAX`].
    bytes: usize,
    api_key: i16,
    /// A stopping broker accepts neither records nor members, so it closes the connection of a request that
    /// waits for them together with the idle ones, as Kafka does.
    waits_for_clients: bool,
    may_precede_close: bool,
    /// Whether it is a Produce request with `acks=0`.
    has_no_response: bool,
    submitted_at: Instant,
    completion: oneshot::Receiver<Completion>,
    /// Set if the test hooks want to see the response.
    interception: Option<Box<PendingInterception>>,
}

/// Returns whether the requests behind this one must be handled even if the client closes the connection,
/// as a producer with `acks=0` does. That of a transaction awaits its responses, and the node must learn at
/// once that it has given them up.
const fn may_precede_close(request: &Request) -> bool {
    matches!(request, Request::Produce(it) if it.transactional_id.is_none() || it.acks == 0)
}

struct Connection<'s> {
    context: &'s ConnectionContext,
    listener: &'s ListenerState,
    /// The current listener states and the index of this connection's listener.
    listener_states: (watch::Receiver<ListenerStates>, usize),
    id: ConnId,
    stream: ConnectionStream,
    frames: FrameReader,
    phase: watch::Receiver<LifecycleState>,
    /// The SASL session, on a listener that uses SASL.
    session: Option<SaslSession>,
    /// The last request header that was decoded, for logging.
    last_header: Option<RequestHeader>,
    /// The client software name and version from ApiVersions.
    software: Option<ClientSoftwareGuard<'s>>,
    /// The requests in flight, oldest first.
    in_flight: VecDeque<InFlightRequest>,
    in_flight_bytes: usize,
    pipeline: Pipeline,
    /// The number of requests that have begun to arrive.
    charges: u64,
    incoming: Option<Incoming>,
    /// Whether the next request stays in the socket until the oldest one completes.
    is_next_waiting: bool,
    /// Whether the peer has introduced itself as another broker.
    is_broker: &'s AtomicBool,
    classifier: SizeClassifier,
    /// Set while the client exceeds a quota.
    muted_until: Option<Instant>,
    /// The reason to close the connection once the requests in flight have been responded to.
    deferred_close: Option<CloseReason>,
    out: BytesMut,
}

impl<'s> Connection<'s> {
    async fn run(&mut self) -> CloseReason {
        if let Err(close_reason) = self.authenticate().await {
            return close_reason;
        }
        let mut steps = 0_u32;
        loop {
            steps = steps.wrapping_add(1);
            if steps.is_multiple_of(STEPS_PER_YIELD) {
                tokio::task::yield_now().await;
            }
            let done = match self.in_flight.pop_front() {
                None => self.read_and_submit().await,
                Some(oldest) => self.read_ahead_or_respond(oldest).await,
            };
            if let Err(close_reason) = done {
                self.finish_requests_without_response().await;
                return close_reason;
            }
        }
    }

    /// A producer with `acks=0` may close its connection at once, and the node drops the requests of a closed
    /// connection that still wait for memory.
    async fn finish_requests_without_response(&mut self) {
        if let Some(last) = self.in_flight.iter_mut().rfind(|it| it.has_no_response) {
            // This fails only if the node has stopped.
            let _ = (&mut last.completion).await;
        }
    }

    async fn send_close_notify(&mut self) {
        if self.listener.security.protocol.is_encrypted() {
            // The connection is closed even if this times out.
            let _ = timeout(CLOSE_NOTIFY_TIMEOUT, self.stream.send_close_notify()).await;
        }
    }

    /// Reads the next request and submits it to the node. Called when no request is in flight.
    async fn read_and_submit(&mut self) -> Result<(), CloseReason> {
        if let Some(close_reason) = self.deferred_close.take() {
            return Err(close_reason);
        }
        self.wait_while_muted().await?;
        let received = self.read_request().await?;
        self.submit(received).await
    }

    fn new_charge(&mut self, class: RequestClass) -> Charge {
        self.charges += 1;
        Charge::new(&self.context.memory, ChargeId { conn: self.id, number: self.charges, class })
    }

    /// Waits until the connection is no longer muted. A request that already holds memory is not delayed.
    async fn wait_while_muted(&mut self) -> Result<(), CloseReason> {
        let holds_memory = self.incoming.as_ref().is_some_and(|it| it.charge.is_known());
        let Some(until) = self.muted_until.take_if(|_| !holds_memory) else { return Ok(()) };
        tokio::select! {
            biased;
            () = reached(&mut self.phase, LifecycleState::Stop) => Err(CloseReason::Shutdown),
            () = tokio::time::sleep_until(until) => Ok(()),
            () = self.frames.wait_for_disconnect(&mut self.stream) => Err(CloseReason::Peer),
        }
    }

    /// Sends the response to the oldest request as soon as it completes. Until then reads ahead,
    /// which also detects that the peer has disconnected.
    async fn read_ahead_or_respond(
        &mut self,
        mut oldest: InFlightRequest,
    ) -> Result<(), CloseReason> {
        let may_read = !self.is_next_waiting
            && self.deferred_close.is_none()
            && self.muted_until.is_none()
            && self.in_flight_bytes < PIPELINE_BYTES_MAX;
        let mut phase = oldest.waits_for_clients.then(|| self.phase.clone());
        let shutdown = async {
            match &mut phase {
                Some(phase) => reached(phase, LifecycleState::Stop).await,
                None => std::future::pending().await,
            }
        };
        let outcome = if may_read {
            tokio::select! {
                biased;
                answer = &mut oldest.completion => answer,
                () = shutdown => return Err(CloseReason::Shutdown),
                read = self.read_ahead() => {
                    self.in_flight.push_front(oldest);
                    match read {
                        Ok(Some(received)) => return self.submit(received).await,
                        Ok(None) => self.is_next_waiting = true,
                        Err(end @ (CloseReason::InvalidRequest(_) | CloseReason::ExceedsMemory { .. })) => {
                            (self.incoming, self.deferred_close) = (None, Some(end));
                        }
                        Err(end) => return Err(end),
                    }
                    return Ok(());
                }
            }
        } else {
            tokio::select! {
                biased;
                answer = &mut oldest.completion => answer,
                () = shutdown => return Err(CloseReason::Shutdown),
                () = self.frames.wait_for_disconnect(&mut self.stream), if !oldest.may_precede_close => return Err(CloseReason::Peer),
            }
        };
        self.complete(oldest, outcome.map_err(|_| CloseReason::Shutdown)?).await
    }

    /// Sends the response to the oldest request, and releases its memory.
    async fn complete(
        &mut self,
        oldest: InFlightRequest,
        completion: Completion,
    ) -> Result<(), CloseReason> {
        let Completion { outcome, muted_until, node_times: in_node, mut charge } = completion;
        let seen = Instant::now();
        self.muted_until = muted_until.or(self.muted_until);
        let outcome = match oldest.interception {
            Some(interception) => self.intercept_response(*interception, outcome).await?,
            None => outcome,
        };
        match outcome {
            RequestOutcome::Respond(response, regions) => {
                self.context.metrics.requests.add_errors(&response);
                let parts = self.encode(oldest.version, oldest.correlation_id, response)?;
                let bytes: usize = parts.parts.iter().map(Bytes::len).sum();
                if bytes > OWN_BYTES || charge.is_known() {
                    charge.release_with(|memory, id| memory.on_encoded(id, bytes));
                }
                self.write(ResponseSend::new(parts, regions)).await?;
            }
            RequestOutcome::NoResponse => {}
            RequestOutcome::Disconnect(reason) => return Err(CloseReason::Node(reason)),
        }
        let timestamps = RequestTimestamps {
            received: oldest.submitted_at,
            in_node,
            dequeued: seen,
            sent: Instant::now(),
        };
        self.context.metrics.requests.add(oldest.api_key, oldest.version, &timestamps);
        self.in_flight_bytes -= oldest.bytes;
        self.pipeline.end(oldest.class);
        self.is_next_waiting = false;
        Ok(())
    }

    async fn submit(&mut self, received: Received) -> Result<(), CloseReason> {
        let received = if self.session.is_some() {
            self.check_session(received).await?
        } else {
            Some(received)
        };
        let Some(Received { decoded, head, length, charge, demand }) = received else {
            return Ok(());
        };
        let DecodedRequest { header, mut request } = decoded;
        let size_class = self.classifier.classify(&request, length as u64);
        self.record_client_software(&request);
        let (outcome, completion) = oneshot::channel();
        let hook_outcome = self.intercept_request(&header, &mut request).await?;
        let in_node = InFlightRequest {
            version: header.version,
            correlation_id: header.correlation_id,
            class: head.pipeline,
            bytes: length.max(REQUEST_BYTES_MIN),
            api_key: header.api_key,
            waits_for_clients: head.waits_for_clients,
            may_precede_close: may_precede_close(&request),
            has_no_response: matches!(&request, Request::Produce(it) if it.acks == 0),
            submitted_at: Instant::now(),
            completion,
            interception: hook_outcome.interception,
        };
        let envelope = RequestEnvelope {
            version: header.version,
            client_id: header.client_id,
            request,
            size_class,
            reply: outcome,
            charge,
            demand,
        };
        match hook_outcome.rejection {
            Some(rejection) => {
                // This cannot fail, because this connection holds the receiver.
                let _ = envelope.reply.send(Completion::immediate(rejection, envelope.charge));
            }
            None => {
                let submitted =
                    self.context.submit(NodeEvent::RequestEnvelope(Box::new(envelope))).await;
                submitted.map_err(|CombinerClosed| CloseReason::Shutdown)?;
            }
        }
        if hook_outcome.was_held {
            // The box keeps the future of a connection without hooks small.
            return Err(Box::pin(self.finish_held(in_node)).await);
        }
        self.in_flight_bytes += in_node.bytes;
        self.pipeline.begin(in_node.class);
        self.in_flight.push_back(in_node);
        // Reading and validating a large request takes as long as many small ones, which may be
        // waiting for this thread.
        if matches!(size_class, SizeClass::Large(_)) && self.context.io_hints.policy().expects_small
        {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Records the client software name and version from an ApiVersions request.
    fn record_client_software(&mut self, request: &Request) {
        if let Request::ApiVersions(api_versions) = request {
            self.is_broker.store(verdict_core::cluster::is_handshake(request), Ordering::Relaxed);
            self.software = Some(self.context.metrics.software.register(api_versions));
        }
    }

    /// Waits for the length prefix of the next request. The idle timeout or shutdown closes the
    /// connection during this wait.
    async fn next_length(&mut self) -> Result<usize, CloseReason> {
        let length = self.frames.length(&mut self.stream);
        let idle = async {
            match self.context.max_idle {
                Some(limit) => tokio::time::sleep(limit).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = reached(&mut self.phase, LifecycleState::Stop) => Err(CloseReason::Shutdown),
            length = length => length?.ok_or(CloseReason::Peer),
            () = idle => Err(CloseReason::Idle),
        }
    }

    async fn respond(
        &mut self,
        version: i16,
        correlation_id: i32,
        response: Response,
        regions: OpenRegions,
    ) -> Result<(), CloseReason> {
        let parts = self.encode(version, correlation_id, response)?;
        self.write(ResponseSend::new(parts, regions)).await
    }

    fn encode(
        &mut self,
        version: i16,
        correlation_id: i32,
        mut response: Response,
    ) -> Result<wire::FrameParts, CloseReason> {
        if let Some(advertised) = &self.listener.advertised {
            advertised.rewrite(&mut response);
        }
        self.out.reserve(RESPONSE_BUFFER_BYTES);
        let parts = wire::encode_response_parts(version, correlation_id, &response, &mut self.out);
        // The buffer would otherwise keep the size of the largest response.
        if parts.as_ref().is_ok_and(|it| it.parts.iter().map(Bytes::len).sum::<usize>() > OWN_BYTES)
        {
            self.out = BytesMut::new();
        }
        parts.map_err(CloseReason::Unencodable)
    }

    async fn write(&mut self, mut out: ResponseSend) -> Result<(), CloseReason> {
        let mut pace = PeerPace::new(&self.context.memory, self.id);
        let bytes = out.remaining();
        let start = Instant::now();
        let mut progress = ReaderProgress::default();
        let written = loop {
            // `write_to` is cancel safe, because it removes the written bytes from `out`.
            if let Ok(written) = timeout(WINDOW, out.write_to(&mut self.stream)).await {
                break written;
            }
            let undelivered = out.remaining() + self.stream.unsent_bytes();
            if pace.is_blocking(progress.was_slow(undelivered))
                || start.elapsed() > transfer_timeout(bytes)
            {
                return Err(CloseReason::SlowPeer);
            }
        };
        Ok(written.map_err(FrameError::Io)?)
    }
}

/// Returns the time that a peer may take to transfer `bytes`, which is the size of a response or
/// the part of a request that has arrived.
fn transfer_timeout(bytes: usize) -> Duration {
    TRANSFER_GRACE + Duration::from_secs(bytes as u64 / TRANSFER_BYTES_PER_SECOND)
}
