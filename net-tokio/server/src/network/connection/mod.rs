//! One client connection: reads requests and sends responses in request order. A connection has one
//! request in flight at a time, or several Produce requests.
//!
//! Decoding, CRC checks and encoding run here, concurrently with the node. The connection drives
//! the node itself if no other thread does.
//!
//! Memory is bounded. A request reserves memory from the pool as its bytes arrive, regardless of
//! its length prefix, and releases it when the response has been sent. A response holds a
//! reservation until it is written. A peer that stalls within a request or does not read its
//! response is disconnected, so that it cannot keep its reservation (see `transfer_timeout`).

mod authenticator;
mod close_reason;
mod context;
mod interception;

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
use verdict_core::wire::{self, Decoded, Request, RequestHeader, Response};
use verdict_transport::framing::{FrameError, FrameReader, READ_AHEAD_BYTES};
use verdict_transport::listeners::Protocol;

use self::authenticator::Login;
use self::close_reason::End;
pub(crate) use self::context::Shared;
use self::interception::PendingInterception;
use crate::config::listener_security::Guard;
use crate::dispatch::combiner::Gone;
use crate::dispatch::events::{Ask, Event};
use crate::dispatch::pending_requests::{Answer, Answered};
use crate::dispatch::scheduler::{Scales, Weight};
use crate::lifecycle::{Phase, reached};
use crate::metrics::client_software::Connected;
use crate::metrics::requests::Way;
use crate::network::advertised_listener::Advertised;
use crate::network::memory_pool::{Budget, Drawn};
use crate::network::reconfiguration::Gates;
use crate::network::response_send::Outgoing;
use crate::network::slow_peer::{Pace, WINDOW};
use crate::network::stream::Stream;
use crate::storage::file_regions::Opened;

/// The base timeout for receiving a request or sending a response.
const TRANSFER_GRACE: Duration = Duration::from_secs(30);
/// The minimum transfer rate, which extends that timeout in proportion to the size.
const TRANSFER_BYTES_PER_SECOND: u64 = 64 * 1024;

/// The initial buffer capacity for a response. The buffer grows as needed.
const ANSWER_BYTES: usize = 512;

/// The maximum number of Produce requests in flight on one connection. The Java producer sends up
/// to five.
const PIPELINE_MAX: usize = 8;

/// The number of requests and responses after which a connection yields to other tasks. Without it,
/// a producer that always had a request ready kept its thread for tokio's budget of 128 operations,
/// which delayed other connections by 4 ms.
const STEPS_AT_ONCE: u32 = 16;

/// The timeout for the TLS handshake, and separately for SASL authentication.
/// `connections.max.idle.ms` applies instead if it is shorter.
const LOGIN_TIME: Duration = Duration::from_secs(30);
/// The timeout for sending the TLS `close_notify`.
const GOODBYE_TIME: Duration = Duration::from_secs(1);

/// The configuration of a listener, as its connections use it.
pub(crate) struct Gate {
    pub(crate) name: String,
    pub(crate) guard: Arc<Guard>,
    /// The address to advertise instead of the node's own. `None` for the first listener.
    pub(crate) advertised: Option<Advertised>,
}

/// Serves a connection until it closes, and then notifies the node.
pub(crate) async fn serve(
    shared: Arc<Shared>,
    id: ConnId,
    (stream, peer): (TcpStream, SocketAddr),
    (mut gates, door): (watch::Receiver<Gates>, usize),
    phase: watch::Receiver<Phase>,
) {
    // Responses are written whole, so Nagle's algorithm would only add latency. A failure is
    // harmless.
    let _ = stream.set_nodelay(true);
    let mut cut = phase.clone();
    let greeting = async {
        // The timeout keeps a client from holding a connection slot while the listener is blocked.
        let gate = timeout(shared.login_time(), wait_for_listener(&mut gates, door)).await.ok()?;
        let greeted = greet(&gate.guard, stream, shared.login_time()).await;
        Some((gate, greeted))
    };
    let greeted = tokio::select! {
        biased;
        () = reached(&mut cut, Phase::Stop) => return,
        greeted = greeting => greeted,
    };
    let Some((gate, greeted)) = greeted else {
        tracing::warn!(
            %peer,
            reason = "the listener's dynamic configuration has not been applied yet",
            "closed connection"
        );
        return;
    };
    let (stream, principal) = match greeted {
        Ok(greeted) => greeted,
        Err(reason) => {
            tracing::warn!(%peer, reason, "closed connection");
            return;
        }
    };
    let host = Arc::from(format!("/{}", peer.ip()));
    // If the node has stopped, the first request fails and closes the connection.
    let _ = shared.tell(Event::Opened(id, host)).await;
    if let Some(principal) = principal {
        let _ = shared.tell(Event::LoggedIn(id, principal)).await;
    }
    let mut conn = Connection {
        shared: &shared,
        gate: &gate,
        gates: (gates, door),
        id,
        stream,
        frames: FrameReader::new(shared.limits.max_request_bytes as usize),
        phase,
        login: None,
        last: None,
        software: None,
        in_node: VecDeque::new(),
        held: None,
        scales: Scales::default(),
        muted: None,
        refused: None,
        out: BytesMut::new(),
    };
    shared.hooks.iter().for_each(|hooks| hooks.connection_opened());
    let end = tokio::select! {
        biased;
        () = reached(&mut cut, Phase::Kill) => End::Stop,
        end = conn.run() => end,
    };
    let last = conn.last.take();
    if gate.guard.protocol.is_encrypted() {
        // The connection is closed even if this times out.
        let _ = timeout(GOODBYE_TIME, conn.stream.say_goodbye()).await;
    }
    // Close the socket first, because notifying the node may have to wait.
    drop(conn);
    if end.is_notable() {
        let (client, api, version) = last.map_or((Arc::from(""), -1, -1), |header| {
            (header.client_id, header.api_key, header.version)
        });
        tracing::warn!(%peer, %client, api, version, reason = %end, "closed connection");
    } else {
        tracing::debug!(%peer, reason = %end, "closed connection");
    }
    // This fails only if the node has already stopped.
    let _ = shared.tell(Event::Closed(id)).await;
    shared.hooks.iter().for_each(|hooks| hooks.connection_closed());
}

/// Returns the current state of a listener. For a listener with TLS or SASL, first waits until its
/// dynamic configuration has been applied.
async fn wait_for_listener(gates: &mut watch::Receiver<Gates>, door: usize) -> Arc<Gate> {
    let is_known = |gates: &Gates| {
        gates.are_settled[door] || gates.doors[door].guard.protocol == Protocol::Plaintext
    };
    let gate = gates.wait_for(is_known).await.map(|gates| Arc::clone(&gates.doors[door])).ok();
    match gate {
        Some(gate) => gate,
        // The sender is dropped only at shutdown, which cancels this future.
        None => std::future::pending().await,
    }
}

/// Performs the TLS handshake if the listener requires one. Returns the stream, and the principal
/// if the client certificate determines it.
async fn greet(
    guard: &Guard,
    stream: TcpStream,
    time: Duration,
) -> Result<(Stream, Option<Principal>), String> {
    let Some(tls) = &guard.tls else { return Ok((Stream::Plain(stream), None)) };
    let (stream, subject) = match timeout(time, tls.accept(stream)).await {
        Ok(Ok(accepted)) => accepted,
        Ok(Err((error, stream))) => {
            // Delay the close, as for a wrong password, to slow down brute-force attempts.
            tokio::time::sleep(guard.refusal_delay).await;
            drop(stream);
            return Err(format!("TLS handshake failed: {error}"));
        }
        Err(_) => return Err("TLS handshake timed out".to_owned()),
    };
    let stream = Stream::Encrypted(Box::new(stream));
    // With SASL, the principal comes from SASL, so the certificate's subject needs no mapping rule.
    match subject.filter(|_| guard.sasl.is_none()) {
        None => Ok((stream, None)),
        Some(subject) => match guard.principal(&subject) {
            Some(principal) => Ok((stream, Some(principal))),
            None => Err(format!(
                "no rule in ssl.principal.mapping.rules matches the certificate subject {subject}"
            )),
        },
    }
}

/// A request that the node is handling, with its memory reservation.
struct InNode<'s> {
    version: i16,
    correlation_id: i32,
    is_produce: bool,
    api_key: i16,
    asked: Instant,
    answer: oneshot::Receiver<Answered>,
    drawn: Drawn<'s>,
    /// Set if the test hooks want to see the response.
    interception: Option<Box<PendingInterception>>,
}

/// A request that has been read but not yet submitted to the node.
struct Held<'s> {
    decoded: Decoded,
    weight: Weight,
    drawn: Drawn<'s>,
}

/// The state of a connection that is muted because its client exceeded a quota.
struct Muted {
    until: Instant,
    /// Whether a large, partly received request may still be read, so that its memory is released
    /// for other connections.
    may_end_frame: bool,
}

struct Connection<'s> {
    shared: &'s Shared,
    gate: &'s Gate,
    /// The current listener states and the index of this connection's listener.
    gates: (watch::Receiver<Gates>, usize),
    id: ConnId,
    stream: Stream,
    frames: FrameReader,
    phase: watch::Receiver<Phase>,
    /// The SASL session, on a listener that uses SASL.
    login: Option<Login>,
    /// The last request header that was decoded, for logging.
    last: Option<RequestHeader>,
    /// The client software name and version from ApiVersions.
    software: Option<Connected<'s>>,
    /// The requests in flight, oldest first: one request of any type, or several Produce requests.
    in_node: VecDeque<InNode<'s>>,
    held: Option<Held<'s>>,
    scales: Scales,
    muted: Option<Muted>,
    /// The reason to close the connection once the requests in flight have been responded to.
    refused: Option<End>,
    out: BytesMut,
}

impl<'s> Connection<'s> {
    async fn run(&mut self) -> End {
        if let Err(end) = self.log_in().await {
            return end;
        }
        let mut steps = 0_u32;
        loop {
            steps = steps.wrapping_add(1);
            if steps.is_multiple_of(STEPS_AT_ONCE) {
                tokio::task::yield_now().await;
            }
            let done = match self.in_node.pop_front() {
                None => self.take_in().await,
                Some(oldest) => self.read_on_or_answer(oldest).await,
            };
            if let Err(end) = done {
                return end;
            }
        }
    }

    /// Reads the next request and submits it to the node. Called when no request is in flight.
    async fn take_in(&mut self) -> Result<(), End> {
        if let Some(end) = self.refused.take() {
            return Err(end);
        }
        self.wait_while_muted().await?;
        if self.held.is_none() {
            let length = self.next_length().await?;
            self.held = Some(self.next_request(length).await?);
        }
        self.hand_over().await
    }

    /// Waits until the connection is no longer muted. A request that has already been read is not
    /// delayed.
    async fn wait_while_muted(&mut self) -> Result<(), End> {
        let may_go_on = |muted: &mut Muted| std::mem::take(&mut muted.may_end_frame);
        if self.held.is_some() || self.muted.as_mut().is_some_and(may_go_on) {
            return Ok(());
        }
        let Some(Muted { until, .. }) = self.muted.take() else { return Ok(()) };
        tokio::select! {
            biased;
            () = reached(&mut self.phase, Phase::Stop) => Err(End::Stop),
            () = tokio::time::sleep_until(until) => Ok(()),
            () = self.frames.watch(&mut self.stream) => Err(End::Peer),
        }
    }

    /// Sends the response to the oldest request as soon as it completes. Until then reads ahead,
    /// which also detects that the peer has disconnected.
    async fn read_on_or_answer(&mut self, mut oldest: InNode<'s>) -> Result<(), End> {
        let may_read = self.held.is_none()
            && self.refused.is_none()
            && self.muted.is_none()
            && self.in_node.len() + 1 < PIPELINE_MAX;
        let answer = if may_read {
            tokio::select! {
                biased;
                answer = &mut oldest.answer => answer,
                read = self.read_ahead() => {
                    match read {
                        Ok(held) => self.held = Some(held),
                        Err(end @ End::Refused(_)) => self.refused = Some(end),
                        Err(end) => return Err(end),
                    }
                    self.in_node.push_front(oldest);
                    return self.hand_over().await;
                }
            }
        } else {
            tokio::select! {
                biased;
                answer = &mut oldest.answer => answer,
                // An `acks=0` producer may send more requests and then close the connection.
                () = self.frames.watch(&mut self.stream), if !oldest.is_produce => return Err(End::Peer),
            }
        };
        let Answered { answer, muted_until, in_node } = answer.map_err(|_| End::Stop)?;
        let seen = Instant::now();
        if let Some(until) = muted_until {
            let may_end_frame = self.frames.buffered() > READ_AHEAD_BYTES;
            self.muted.get_or_insert(Muted { until, may_end_frame }).until = until;
        }
        let answer = match oldest.interception {
            Some(interception) => self.intercept_response(*interception, answer).await?,
            None => answer,
        };
        match answer {
            Answer::Respond(response, opened) => {
                self.respond(oldest.version, oldest.correlation_id, response, opened).await?;
            }
            Answer::Silent => {}
            Answer::Disconnect(reason) => return Err(End::Node(reason)),
        }
        let way = Way { asked: oldest.asked, in_node, seen, sent: Instant::now() };
        self.shared.meters.requests.add(oldest.api_key, oldest.version, &way);
        drop(oldest.drawn);
        self.hand_over().await
    }

    /// Reads the next request while others are in flight. Neither the idle timeout nor shutdown
    /// interrupts this, so that the pending responses are still sent. Cancel safe.
    async fn read_ahead(&mut self) -> Result<Held<'s>, End> {
        let length = self.frames.length(&mut self.stream).await?.ok_or(End::Peer)?;
        self.next_request(length).await
    }

    /// Reads and decodes a request of the given length. Cancel safe.
    async fn next_request(&mut self, length: usize) -> Result<Held<'s>, End> {
        let (frame, drawn) = self.next_frame(length, &self.shared.requests).await?;
        let decoded = wire::decode_request(frame, &self.shared.limits)?;
        self.last = Some(decoded.header.clone());
        let weight = self.scales.weigh(&decoded.request, length as u64);
        Ok(Held { decoded, weight, drawn })
    }

    /// Reads a frame of the given length, reserving memory from a pool as it arrives. Cancel safe.
    async fn next_frame(
        &mut self,
        length: usize,
        budget: &'s Budget,
    ) -> Result<(Bytes, Drawn<'s>), End> {
        let mut drawn = budget.nothing();
        let (mut reading, mut pace) = (Duration::ZERO, Pace::default());
        loop {
            let missing = self.frames.missing(length);
            let arrived = length.saturating_sub(missing);
            drawn.cover(arrived + self.frames.step(length)).await;
            if missing == 0 {
                break;
            }
            let began = Instant::now();
            let read = self.frames.read_some(&mut self.stream, length);
            if let Ok(read) = timeout(WINDOW, read).await {
                read?;
            }
            reading += began.elapsed();
            let unfair = pace.was_slow(reading, arrived) && budget.is_wanted();
            if unfair || reading > transfer_time(arrived) {
                return Err(End::Slow);
            }
        }
        Ok((self.frames.take(length), drawn))
    }

    /// Submits the queued request to the node, if ordering allows it.
    ///
    /// Apache Kafka has one request per connection in flight. Here a Produce request may follow
    /// other Produce requests immediately, because the node appends in submission order. One sync
    /// then covers all of them.
    async fn hand_over(&mut self) -> Result<(), End> {
        let produce = |held: &Held<'_>| matches!(held.decoded.request, Request::Produce(_));
        let beside = self.in_node.iter().all(|other| other.is_produce)
            && self.held.as_ref().is_some_and(produce);
        if !self.in_node.is_empty() && !beside {
            return Ok(());
        }
        let Some(held) = self.held.take() else { return Ok(()) };
        let held = if self.login.is_some() { self.with_login(held).await? } else { Some(held) };
        let Some(Held { decoded: Decoded { header, request }, weight, drawn }) = held else {
            return Ok(());
        };
        self.note_software(&request);
        let (answer, answered) = oneshot::channel();
        let passed = self.intercept_request(&header, &request).await?;
        let in_node = InNode {
            version: header.version,
            correlation_id: header.correlation_id,
            is_produce: matches!(request, Request::Produce(_)),
            api_key: header.api_key,
            asked: Instant::now(),
            answer: answered,
            drawn,
            interception: passed.interception,
        };
        let ask = Ask {
            conn: self.id,
            version: header.version,
            client_id: header.client_id,
            request,
            weight,
            answer,
        };
        match passed.rejection {
            Some(refused) => {
                // This cannot fail, because this connection holds the receiver.
                let _ = ask.answer.send(Answered::at_once(refused));
            }
            None => {
                let asked = self.shared.tell(Event::Ask(Box::new(ask))).await;
                asked.map_err(|Gone| End::Stop)?;
            }
        }
        self.in_node.push_back(in_node);
        // Reading and validating a large request takes as long as many small ones, which may be
        // waiting for this thread.
        if matches!(weight, Weight::Large(_)) && self.shared.lights.wish().is_gentle {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Records the client software name and version from an ApiVersions request.
    fn note_software(&mut self, request: &Request) {
        if let Request::ApiVersions(said) = request {
            self.software = Some(self.shared.meters.software.connected(said));
        }
    }

    /// Waits for the length prefix of the next request. The idle timeout or shutdown closes the
    /// connection during this wait.
    async fn next_length(&mut self) -> Result<usize, End> {
        let length = self.frames.length(&mut self.stream);
        let idle = async {
            match self.shared.max_idle {
                Some(limit) => tokio::time::sleep(limit).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = reached(&mut self.phase, Phase::Stop) => Err(End::Stop),
            length = length => length?.ok_or(End::Peer),
            () = idle => Err(End::Idle),
        }
    }

    async fn respond(
        &mut self,
        version: i16,
        correlation_id: i32,
        mut response: Response,
        opened: Opened,
    ) -> Result<(), End> {
        if let Some(advertised) = &self.gate.advertised {
            advertised.put_into(&mut response);
        }
        let mut drawn = self.shared.answers.nothing();
        drawn.cover(record_bytes(&response)).await;
        self.out.reserve(ANSWER_BYTES);
        let out = wire::encode_response_parts(version, correlation_id, &response, &mut self.out)
            .map_err(End::Unencodable)?;
        drop(response);
        self.write(Outgoing::new(out, opened)).await?;
        drop(drawn);
        Ok(())
    }

    async fn write(&mut self, mut out: Outgoing) -> Result<(), End> {
        let (bytes, began, mut pace) = (out.left(), Instant::now(), Pace::default());
        let written = loop {
            // `write_to` is cancel safe, because it removes the written bytes from `out`.
            if let Ok(written) = timeout(WINDOW, out.write_to(&mut self.stream)).await {
                break written;
            }
            let (spent, crossed) = (began.elapsed(), bytes - out.left());
            let unfair = pace.was_slow(spent, crossed) && self.shared.answers.is_wanted();
            if unfair || spent > transfer_time(bytes) {
                return Err(End::Slow);
            }
        };
        Ok(written.map_err(FrameError::Io)?)
    }
}

/// Returns the time that a peer may take to transfer `bytes`, which is the size of a response or
/// the part of a request that has arrived.
fn transfer_time(bytes: usize) -> Duration {
    TRANSFER_GRACE + Duration::from_secs(bytes as u64 / TRANSFER_BYTES_PER_SECOND)
}

/// Returns the size of the in-memory records of a Fetch response, or 0 for other responses.
fn record_bytes(response: &Response) -> usize {
    match response {
        Response::Fetch(fetch) => {
            fetch.records.iter().flatten().flatten().map(Bytes::len).sum::<usize>()
        }
        _ => 0,
    }
}
