//! One connection: frames in, answers out, in order. The node has one request of it at a time, or
//! several Produce.
//!
//! Decoding, CRC checks and encoding happen here, beside the node, which the connection drives
//! itself when nobody else does. What a connection holds is bounded: a frame is drawn from the
//! budget of all bytes in flight as its bytes arrive and given back when it was answered; so is an
//! answer until it is written. What a peer claims to send draws nothing. A peer that stalls inside a
//! frame, or does not take its answer, is cut, so that it cannot keep what it drew
//! (`transfer_time`).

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

/// Time a peer has for a frame or an answer of no size at all.
const TRANSFER_GRACE: Duration = Duration::from_secs(30);
/// And the slowest it may be beyond that.
const TRANSFER_BYTES_PER_SECOND: u64 = 64 * 1024;

/// Room made for an answer; a large one makes its own.
const ANSWER_BYTES: usize = 512;

/// Produce requests of one connection that are under way at most; Java's producer sends five.
const PIPELINE_MAX: usize = 8;

/// Requests taken in and answers given, after which others have a turn. A producer that always has
/// the next request ready kept its thread for the runtime's 128 operations, and the others waited for
/// 4 ms.
const STEPS_AT_ONCE: u32 = 16;

/// Time that a client has to encrypt its connection, and then to log in; less where connections may be
/// idle for less.
const LOGIN_TIME: Duration = Duration::from_secs(30);
/// Time that it has to take in that nothing more comes.
const GOODBYE_TIME: Duration = Duration::from_secs(1);

/// The listener that a connection came by.
pub(crate) struct Gate {
    pub(crate) name: String,
    pub(crate) guard: Arc<Guard>,
    /// What its clients are to hear instead of the node's own address.
    pub(crate) advertised: Option<Advertised>,
}

/// Serves a connection to its end, and tells the node of it.
pub(crate) async fn serve(
    shared: Arc<Shared>,
    id: ConnId,
    (stream, peer): (TcpStream, SocketAddr),
    (mut gates, door): (watch::Receiver<Gates>, usize),
    phase: watch::Receiver<Phase>,
) {
    // Answers are written whole; waiting for more of them helps nobody.
    stream.set_nodelay(true).unwrap_or(());
    let mut cut = phase.clone();
    let greeting = async {
        // Nobody keeps a place for as long as a listener is shut.
        let gate = timeout(shared.login_time(), gate(&mut gates, door)).await.ok()?;
        let greeted = greet(&gate.guard, stream, shared.login_time()).await;
        Some((gate, greeted))
    };
    let greeted = tokio::select! {
        biased;
        () = reached(&mut cut, Phase::Stop) => return,
        greeted = greeting => greeted,
    };
    let Some((gate, greeted)) = greeted else {
        tracing::warn!(%peer, reason = "its listener is shut", "closed a connection");
        return;
    };
    let (stream, principal) = match greeted {
        Ok(greeted) => greeted,
        Err(reason) => {
            tracing::warn!(%peer, reason, "closed a connection");
            return;
        }
    };
    let host = Arc::from(format!("/{}", peer.ip()));
    shared.tell(Event::Opened(id, host)).await.unwrap_or(());
    if let Some(principal) = principal {
        shared.tell(Event::LoggedIn(id, principal)).await.unwrap_or(());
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
        timeout(GOODBYE_TIME, conn.stream.say_goodbye()).await.unwrap_or(());
    }
    // Closes the socket before the node is told, which may have to wait for its turn.
    drop(conn);
    if end.is_notable() {
        let (client, api, version) = last.map_or((Arc::from(""), -1, -1), |header| {
            (header.client_id, header.api_key, header.version)
        });
        tracing::warn!(%peer, %client, api, version, reason = %end, "closed a connection");
    } else {
        tracing::debug!(%peer, reason = %end, "closed a connection");
    }
    // The node is gone only at the end of all.
    shared.tell(Event::Closed(id)).await.unwrap_or(());
    shared.hooks.iter().for_each(|hooks| hooks.connection_closed());
}

/// The listener, as it is when somebody comes by it. Where clients have to show who they are, the
/// metadata may have a word in that, and are waited for.
async fn gate(gates: &mut watch::Receiver<Gates>, door: usize) -> Arc<Gate> {
    let is_known = |gates: &Gates| {
        gates.are_settled[door] || gates.doors[door].guard.protocol == Protocol::Plaintext
    };
    let gate = gates.wait_for(is_known).await.map(|gates| Arc::clone(&gates.doors[door])).ok();
    match gate {
        Some(gate) => gate,
        // Who would say it is gone only when the broker stops, which ends the connection.
        None => std::future::pending().await,
    }
}

/// Encrypts a connection if its listener does so; with who is behind it, if that is known by now.
async fn greet(
    guard: &Guard,
    stream: TcpStream,
    time: Duration,
) -> Result<(Stream, Option<Principal>), String> {
    let Some(tls) = &guard.tls else { return Ok((Stream::Plain(stream), None)) };
    let (stream, subject) = match timeout(time, tls.accept(stream)).await {
        Ok(Ok(accepted)) => accepted,
        Ok(Err((error, stream))) => {
            // As after a wrong password, so that guessing takes time.
            tokio::time::sleep(guard.refusal_delay).await;
            drop(stream);
            return Err(format!("no TLS: {error}"));
        }
        Err(_) => return Err("no TLS in time".to_owned()),
    };
    let stream = Stream::Encrypted(Box::new(stream));
    // Who logs in has another name, and needs no rule for the certificate's.
    match subject.filter(|_| guard.sasl.is_none()) {
        None => Ok((stream, None)),
        Some(subject) => match guard.principal(&subject) {
            Some(principal) => Ok((stream, Some(principal))),
            None => Err(format!("no rule of ssl.principal.mapping.rules is for {subject}")),
        },
    }
}

/// A request that the node has, with what it drew from the budget.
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

/// A request that is read and waits for its turn.
struct Held<'s> {
    decoded: Decoded,
    weight: Weight,
    drawn: Drawn<'s>,
}

/// Nothing more is taken from a client that is over a quota.
struct Muted {
    until: Instant,
    /// But for the large frame that had begun to arrive: others need the room that it takes.
    may_end_frame: bool,
}

struct Connection<'s> {
    shared: &'s Shared,
    gate: &'s Gate,
    /// Where the listener is found as it is now.
    gates: (watch::Receiver<Gates>, usize),
    id: ConnId,
    stream: Stream,
    frames: FrameReader,
    phase: watch::Receiver<Phase>,
    /// Where clients log in: what holds of this one's login.
    login: Option<Login>,
    /// The header of the last request that had a readable one, for the log.
    last: Option<RequestHeader>,
    /// What the client says that it is, once it has.
    software: Option<Connected<'s>>,
    /// What the node has, oldest first: one request of any kind, or several Produce.
    in_node: VecDeque<InNode<'s>>,
    held: Option<Held<'s>>,
    scales: Scales,
    muted: Option<Muted>,
    /// What is wrong with the request behind those the node has: they are answered first.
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

    /// Reads the next request and hands it to the node if it may go beside what the node has.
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

    /// Takes nothing more from a client that is over a quota until its time has come. What is read
    /// already goes on.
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

    /// Answers the oldest request as soon as the node has; until then requests are read ahead,
    /// which is also how the peer's end is noticed.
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
                // Who wants no answers may have sent more, and hung up.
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

    /// A request behind those the node has. A connection that waits for answers is not idle, and
    /// a stop lets it have them. May be dropped half way and called again.
    async fn read_ahead(&mut self) -> Result<Held<'s>, End> {
        let length = self.frames.length(&mut self.stream).await?.ok_or(End::Peer)?;
        self.next_request(length).await
    }

    /// The request of that length off the wire, decoded. May be dropped half way and called again.
    async fn next_request(&mut self, length: usize) -> Result<Held<'s>, End> {
        let (frame, drawn) = self.next_frame(length, &self.shared.requests).await?;
        let decoded = wire::decode_request(frame, &self.shared.limits)?;
        self.last = Some(decoded.header.clone());
        let weight = self.scales.weigh(&decoded.request, length as u64);
        Ok(Held { decoded, weight, drawn })
    }

    /// The frame of that length off the wire, drawn from a budget. May be dropped half way and called
    /// again.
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

    /// Gives the node what is held, if its turn has come. Apache Kafka has one request of a
    /// connection under way at a time; a Produce behind Produces may go at once, since the node
    /// appends in the order it is asked, and one sync then serves all of them.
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
            Some(refused) => ask.answer.send(Answered::at_once(refused)).unwrap_or_else(drop),
            None => {
                let asked = self.shared.tell(Event::Ask(Box::new(ask))).await;
                asked.map_err(|Gone| End::Stop)?;
            }
        }
        self.in_node.push_back(in_node);
        // To read and check it took as long as many small ones do, which may wait for this thread.
        if matches!(weight, Weight::Large(_)) && self.shared.lights.wish().is_gentle {
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// Keeps in mind what the client says that it is.
    fn note_software(&mut self, request: &Request) {
        if let Request::ApiVersions(said) = request {
            self.software = Some(self.shared.meters.software.connected(said));
        }
    }

    /// Waits for the next request, which is when a connection may be idle and a stop closes it.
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
            // May be dropped half way: what was written is gone from `out`.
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

/// What a peer may take for so many bytes: those of an answer, or those of a frame that have
/// arrived so far.
fn transfer_time(bytes: usize) -> Duration {
    TRANSFER_GRACE + Duration::from_secs(bytes as u64 / TRANSFER_BYTES_PER_SECOND)
}

/// The bytes of an answer that can be many.
fn record_bytes(response: &Response) -> usize {
    match response {
        Response::Fetch(fetch) => {
            fetch.records.iter().flatten().flatten().map(Bytes::len).sum::<usize>()
        }
        _ => 0,
    }
}
