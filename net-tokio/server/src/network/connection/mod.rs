//! One client connection: reads requests and sends responses in request order. A [`Pipeline`]
//! decides which of them are in flight at the same time.
//!
//! Decoding, CRC checks and encoding run here, concurrently with the node. The connection drives
//! the node itself if no other thread does.
//!
//! Memory is bounded. A request [reserves memory](receive) and releases it when the response has been
//! sent, or when it starts to wait for other clients. A response holds a reservation until it is
//! written. A peer that stalls within a request or does not read its response is disconnected, so that
//! it cannot keep its reservation (see `transfer_timeout`).

mod authenticator;
mod close_reason;
mod context;
mod interception;
mod oversized_produce;
mod receive;
mod token_credentials;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::net::TcpStream;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, timeout};
use verdict_core::access::Principal;
use verdict_core::io::ConnId;
use verdict_core::wire::pipelining::{Pipeline, PipelineClass};
use verdict_core::wire::{self, DecodedRequest, Request, RequestHeader, Response};
use verdict_transport::framing::{FrameError, FrameReader, READ_AHEAD_BYTES};

use self::authenticator::SaslSession;
use self::close_reason::CloseReason;
pub(crate) use self::context::ConnectionContext;
use self::interception::PendingInterception;
#[cfg(not(madsim))]
pub use self::oversized_produce::fuzz_oversized_produce;
use self::receive::UndecodedRequest;
use crate::config::listener_security::ListenerSecurity;
use crate::dispatch::combiner::CombinerClosed;
use crate::dispatch::events::{NodeEvent, RequestEnvelope};
use crate::dispatch::fetch_memory::ResponseReservation;
use crate::dispatch::pending_requests::{Completion, RequestOutcome};
use crate::dispatch::scheduler::{SizeClass, SizeClassifier};
use crate::lifecycle::{LifecycleState, reached};
use crate::metrics::client_software::ClientSoftwareGuard;
use crate::metrics::requests::RequestTimestamps;
use crate::network::listener_state::{ListenerState, ListenerStates};
use crate::network::memory_pool::MemoryReservation;
use crate::network::response_send::ResponseSend;
use crate::network::slow_peer::{ReaderProgress, WINDOW};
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

/// The size of one request that each connection can have in flight without the shared pool. Pings,
/// markers, heartbeats and admin requests therefore do not wait for the batches of other connections.
const OWN_REQUEST_BYTES_MAX: usize = 16 << 10;
/// The memory that such a request and its response can take without any pool.
const OWN_MEMORY_BYTES: usize = 128 << 10;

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
    mut listener_states: watch::Receiver<ListenerStates>,
    listener_index: usize,
    phase: watch::Receiver<LifecycleState>,
) {
    // Responses are written whole, so Nagle's algorithm would only add latency. A failure is
    // harmless.
    let _ = stream.set_nodelay(true);
    let mut lifecycle = phase.clone();
    let limit = context.authentication_timeout();
    let handshake = async {
        // The timeout keeps a client from holding a connection slot while the listener is blocked.
        let listener = timeout(limit, wait_for_listener(&mut listener_states, listener_index));
        let listener = listener.await.ok()?;
        let accepted = accept_tls(&listener.security, stream, limit).await;
        Some((listener, accepted))
    };
    let accepted = tokio::select! {
        biased;
        () = reached(&mut lifecycle, LifecycleState::Stop) => return,
        greeted = handshake => greeted,
    };
    let Some((listener, accepted)) = accepted else {
        let reason = "the listener's dynamic configuration has not been applied yet";
        return tracing::warn!(%peer, reason, "closed connection");
    };
    let (stream, principal) = match accepted {
        Ok(accepted) => accepted,
        Err(error) => {
            context.metrics.record_failed_authentication(listener_index);
            let (listener, reason) = (&listener.name, error.to_string());
            return tracing::warn!(%peer, listener, reason, "closed connection");
        }
    };
    let host = Arc::from(format!("/{}", peer.ip()));
    // If the node has stopped, the first request fails and closes the connection.
    let _ = context.submit(NodeEvent::Opened(id, host)).await;
    if let Some(principal) = principal {
        let _ = context.submit(NodeEvent::Authenticated(id, principal)).await;
    }
    let mut conn = Connection {
        context: &context,
        listener: &listener,
        listener_states: (listener_states, listener_index),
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
        undecoded: None,
        queued: None,
        classifier: SizeClassifier::default(),
        muted: None,
        deferred_close: None,
        out: BytesMut::new(),
    };
    context.hooks.iter().for_each(|hooks| hooks.connection_opened(id, listener_index));
    let close_reason = tokio::select! {
        biased;
        () = reached(&mut lifecycle, LifecycleState::Kill) => CloseReason::Shutdown,
        end = conn.run() => end,
    };
    let last = conn.last_header.take();
    conn.send_close_notify().await;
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

/// Returns the current state of a listener. For a listener with TLS or SASL, first waits until its
/// dynamic configuration has been applied.
async fn wait_for_listener(
    listener_states: &mut watch::Receiver<ListenerStates>,
    listener_index: usize,
) -> Arc<ListenerState> {
    let listener = listener_states
        .wait_for(|states| states.is_open(listener_index))
        .await
        .map(|listener_states| Arc::clone(&listener_states.listeners[listener_index]))
        .ok();
    match listener {
        Some(listener) => listener,
        // The sender is dropped only at shutdown, which cancels this future.
        None => std::future::pending().await,
    }
}

/// The reason why a TLS connection is not accepted.
#[derive(Debug, thiserror::Error)]
enum TlsAcceptError {
    #[error("TLS handshake failed: {0}")]
    Handshake(std::io::Error),
    #[error("TLS handshake timed out")]
    TimedOut,
    #[error("no rule in ssl.principal.mapping.rules matches the certificate subject {0}")]
    UnmappedSubject(String),
}

/// Performs the TLS handshake if the listener requires one. Returns the stream, and the principal
/// if the client certificate determines it.
async fn accept_tls(
    security: &ListenerSecurity,
    stream: TcpStream,
    time: Duration,
) -> Result<(ConnectionStream, Option<Principal>), TlsAcceptError> {
    let Some(tls) = &security.tls else { return Ok((ConnectionStream::Plain(stream), None)) };
    let (stream, subject) = match timeout(time, tls.accept(stream)).await {
        Ok(Ok(accepted)) => accepted,
        Ok(Err((error, stream))) => {
            // Delay the close, as for a wrong password, to slow down brute-force attempts.
            tokio::time::sleep(security.failed_authentication_delay).await;
            drop(stream);
            return Err(TlsAcceptError::Handshake(error));
        }
        Err(_) => return Err(TlsAcceptError::TimedOut),
    };
    let stream = ConnectionStream::Encrypted(Box::new(stream));
    // With SASL, the principal comes from SASL, so the certificate's subject needs no mapping rule.
    match subject.filter(|_| security.sasl.is_none()) {
        None => Ok((stream, None)),
        Some(subject) => match security.principal(&subject) {
            Some(principal) => Ok((stream, Some(principal))),
            None => Err(TlsAcceptError::UnmappedSubject(subject)),
        },
    }
}

/// A request that the node is handling, with its memory reservation.
struct InFlightRequest<'s> {
    version: i16,
    correlation_id: i32,
    class: PipelineClass,
    /// The size that counts towards [`PIPELINE_BYTES_MAX`].
    bytes: usize,
    api_key: i16,
    waits_for_other_clients: bool,
    may_precede_close: bool,
    submitted_at: Instant,
    completion: oneshot::Receiver<Completion>,
    reservation: MemoryReservation<'s>,
    /// Set if the test hooks want to see the response.
    interception: Option<Box<PendingInterception>>,
}

/// Returns whether a request may wait for records or for the members of a group. A stopping broker
/// accepts neither, so it closes such a connection together with the idle ones, as Kafka does.
const fn waits_for_other_clients(request: &Request) -> bool {
    matches!(
        request,
        Request::Fetch(_) | Request::ShareFetch(_) | Request::JoinGroup(_) | Request::SyncGroup(_)
    )
}

/// Returns whether the requests behind this one must be handled even if the client closes the connection,
/// as a producer with `acks=0` does. That of a transaction awaits its responses, and the node must learn at
/// once that it has given them up.
const fn may_precede_close(request: &Request) -> bool {
    matches!(request, Request::Produce(it) if it.transactional_id.is_none() || it.acks == 0)
}

/// A request that has been read but not yet submitted to the node.
struct QueuedRequest<'s> {
    decoded: DecodedRequest,
    length: usize,
    size_class: SizeClass,
    reservation: MemoryReservation<'s>,
}

/// The state of a connection that is muted because its client exceeded a quota.
struct MuteState {
    until: Instant,
    /// Whether a large, partly received request may still be read, so that its memory is released
    /// for other connections.
    may_finish_frame: bool,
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
    in_flight: VecDeque<InFlightRequest<'s>>,
    in_flight_bytes: usize,
    pipeline: Pipeline,
    undecoded: Option<UndecodedRequest<'s>>,
    queued: Option<QueuedRequest<'s>>,
    classifier: SizeClassifier,
    muted: Option<MuteState>,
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
                return close_reason;
            }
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
        if self.queued.is_none() {
            self.queued = Some(self.read_request().await?);
        }
        self.submit_queued().await
    }

    /// Waits until the connection is no longer muted. A request that has already been read is not
    /// delayed.
    async fn wait_while_muted(&mut self) -> Result<(), CloseReason> {
        let may_continue = |muted: &mut MuteState| std::mem::take(&mut muted.may_finish_frame);
        let has_request = self.queued.is_some() || self.undecoded.is_some();
        if has_request || self.muted.as_mut().is_some_and(may_continue) {
            return Ok(());
        }
        let Some(MuteState { until, .. }) = self.muted.take() else { return Ok(()) };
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
        mut oldest: InFlightRequest<'s>,
    ) -> Result<(), CloseReason> {
        let may_read = self.queued.is_none()
            && self.deferred_close.is_none()
            && self.muted.is_none()
            && self.in_flight_bytes < PIPELINE_BYTES_MAX;
        let mut phase = oldest.waits_for_other_clients.then(|| self.phase.clone());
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
                    match read {
                        Ok(held) => self.queued = Some(held),
                        Err(end @ (CloseReason::InvalidRequest(_) | CloseReason::ExceedsMemory { .. })) => self.deferred_close = Some(end),
                        Err(end) => return Err(end),
                    }
                    self.in_flight.push_front(oldest);
                    return self.submit_queued().await;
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
        mut oldest: InFlightRequest<'s>,
        completion: Completion,
    ) -> Result<(), CloseReason> {
        let Completion { outcome, muted_until, node_times: in_node, mut memory } = completion;
        let seen = Instant::now();
        if let Some(until) = muted_until {
            let may_finish_frame = self.frames.buffered() > READ_AHEAD_BYTES;
            self.muted.get_or_insert(MuteState { until, may_finish_frame }).until = until;
        }
        let outcome = match oldest.interception {
            Some(interception) => self.intercept_response(*interception, outcome).await?,
            None => outcome,
        };
        match outcome {
            RequestOutcome::Respond(response, regions) => {
                self.context.metrics.requests.add_errors(&response);
                let parts = self.encode(oldest.version, oldest.correlation_id, response)?;
                let bytes: usize = parts.parts.iter().map(Bytes::len).sum();
                // Counting a response twice would keep large requests waiting for a slow reader.
                let uncounted = if memory.is_some() { 0 } else { bytes };
                oldest.reservation.shrink_to(uncounted.saturating_sub(OWN_MEMORY_BYTES));
                self.shrink_response_memory(memory.as_mut(), bytes).await;
                let holds_requests = !oldest.reservation.is_empty() || !self.in_flight.is_empty();
                let context = self.context;
                let has_waiters = || {
                    memory.as_ref().is_some_and(ResponseReservation::has_waiters)
                        || (holds_requests && context.request_pool.has_waiters())
                };
                self.write(ResponseSend::new(parts, regions), has_waiters).await?;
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
        drop(oldest.reservation);
        self.shrink_response_memory(memory.as_mut(), 0).await;
        self.submit_queued().await
    }

    async fn shrink_response_memory(
        &mut self,
        memory: Option<&mut ResponseReservation>,
        bytes: usize,
    ) {
        if memory.is_some_and(|memory| memory.shrink_to(bytes)) {
            // Any event makes the node check its waiting requests. It may have stopped.
            let _ = self.context.submit(NodeEvent::Inspect(Box::new(|_| {}))).await;
        }
    }

    /// Submits the queued request to the node, if it may overlap with those in flight.
    async fn submit_queued(&mut self) -> Result<(), CloseReason> {
        let is_admitted = |queued: &mut QueuedRequest<'_>| {
            self.pipeline.admits(PipelineClass::of(&queued.decoded.request))
        };
        let Some(queued) = self.queued.take_if(is_admitted) else { return Ok(()) };
        let queued =
            if self.session.is_some() { self.check_session(queued).await? } else { Some(queued) };
        let Some(QueuedRequest {
            decoded: DecodedRequest { header, mut request },
            length,
            size_class,
            reservation,
        }) = queued
        else {
            return Ok(());
        };
        self.record_client_software(&request);
        let (outcome, completion) = oneshot::channel();
        let hook_outcome = self.intercept_request(&header, &mut request).await?;
        let mut in_node = InFlightRequest {
            version: header.version,
            correlation_id: header.correlation_id,
            class: PipelineClass::of(&request),
            bytes: length.max(REQUEST_BYTES_MIN),
            api_key: header.api_key,
            waits_for_other_clients: waits_for_other_clients(&request),
            may_precede_close: may_precede_close(&request),
            submitted_at: Instant::now(),
            completion,
            reservation,
            interception: hook_outcome.interception,
        };
        // The node limits the memory of such a request while it waits.
        let is_handed_over = in_node.waits_for_other_clients && !in_node.reservation.is_empty();
        let (queued, taken) = is_handed_over.then(oneshot::channel).unzip();
        let envelope = RequestEnvelope {
            conn: self.id,
            version: header.version,
            client_id: header.client_id,
            request,
            size_class,
            reply: outcome,
            _queued: queued,
        };
        match hook_outcome.rejection {
            Some(rejection) => {
                // This cannot fail, because this connection holds the receiver.
                let _ = envelope.reply.send(Completion::immediate(rejection));
            }
            None => {
                let submitted =
                    self.context.submit(NodeEvent::RequestEnvelope(Box::new(envelope))).await;
                submitted.map_err(|CombinerClosed| CloseReason::Shutdown)?;
                if let Some(taken) = taken {
                    // The sender is only ever dropped.
                    let _ = taken.await;
                    in_node.reservation.shrink_to(0);
                }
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
        self.write(ResponseSend::new(parts, regions), || false).await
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
        if parts
            .as_ref()
            .is_ok_and(|it| it.parts.iter().map(Bytes::len).sum::<usize>() > OWN_MEMORY_BYTES)
        {
            self.out = BytesMut::new();
        }
        parts.map_err(CloseReason::Unencodable)
    }

    /// `has_waiters` returns whether another client waits for memory that this connection holds.
    async fn write(
        &mut self,
        mut out: ResponseSend,
        has_waiters: impl Fn() -> bool,
    ) -> Result<(), CloseReason> {
        let bytes = out.remaining();
        let start = Instant::now();
        let mut progress = ReaderProgress::default();
        let written = loop {
            // `write_to` is cancel safe, because it removes the written bytes from `out`.
            if let Ok(written) = timeout(WINDOW, out.write_to(&mut self.stream)).await {
                break written;
            }
            let undelivered = out.remaining() + self.stream.unsent_bytes();
            let is_blocking_others = progress.was_slow(undelivered)
                && (has_waiters() || self.context.response_memory.has_waiters());
            if is_blocking_others || start.elapsed() > transfer_timeout(bytes) {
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
