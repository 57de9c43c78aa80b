//! Logins by SASL: what goes before requests where clients have to say who they are, and how they do so
//! again while they are served (KIP-368).
//!
//! The order, and which mistakes are answered, are those of Apache Kafka's `SaslServerAuthenticator`.

use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kacrab_protocol::KafkaString;
use kacrab_protocol::generated::{SaslAuthenticateResponseData, SaslHandshakeResponseData};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};
use verdict_core::access::Principal;
use verdict_core::error::ErrorCode;
use verdict_core::wire::{self, Decoded, FrameParts, Request, RequestHeader, Response};
use verdict_transport::clock::wall_ms;
use verdict_transport::sasl::{Exchange, Mechanism, Passed, Refused, Sasl, Step};

use super::close_reason::End;
use super::{Connection, Held};
use crate::dispatch::events::{Ask, Event};
use crate::dispatch::pending_requests::Answer;
use crate::dispatch::scheduler::Weight;
use crate::lifecycle::{Phase, reached};
use crate::network::memory_pool::Drawn;
use crate::network::response_send::Outgoing;

/// Numbers of the requests that may go before a login.
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;

/// Time between two logins of a connection at least.
const RENEWAL_REST: Duration = Duration::from_secs(1);

/// What holds of a client that has logged in.
pub(super) struct Login {
    principal: Principal,
    mechanism: &'static str,
    /// From when on no request is served; `None` for never.
    ends: Option<Instant>,
    /// When it last began to log in again.
    renewed: Option<Instant>,
}

impl Login {
    /// Whether a handshake begins a new login. Otherwise it is a request like others, and a wrong one.
    fn may_be_renewed(&self, now: Instant) -> bool {
        self.ends.is_some() && self.renewed.is_none_or(|last| now - last >= RENEWAL_REST)
    }
}

/// How a client wants its answer: in a message of this version and number, or the bare token.
type Wrapping = Option<(i16, i32)>;

fn refuse<T>(reason: impl Into<Cow<'static, str>>) -> Result<T, End> {
    Err(End::Login(reason.into()))
}

impl<'s> Connection<'s> {
    /// Returns as soon as a client may be served.
    pub(super) async fn log_in(&mut self) -> Result<(), End> {
        let gate = self.gate;
        let Some(sasl) = &gate.guard.sasl else { return Ok(()) };
        self.frames.limit(sasl.receive_bytes_max);
        let Ok(login) = timeout(self.shared.login_time(), self.first_login(sasl)).await else {
            return refuse("it took too long");
        };
        self.frames.limit(self.shared.limits.max_request_bytes as usize);
        self.login = Some(login?);
        Ok(())
    }

    async fn first_login(&mut self, sasl: &'s Sasl) -> Result<Login, End> {
        let mut knows_versions = false;
        loop {
            let (frame, _drawn) = self.next_of_login(None).await?;
            // Others are not even read.
            let is_fit = match frame.first_chunk().map(|key| i16::from_be_bytes(*key)) {
                Some(API_VERSIONS) => !knows_versions,
                Some(SASL_HANDSHAKE) => true,
                _ => false,
            };
            if !is_fit {
                return refuse("it began with another request");
            }
            let decoded = wire::decode_request(frame, &self.shared.limits)?;
            self.last = Some(decoded.header.clone());
            if decoded.header.api_key == SASL_HANDSHAKE {
                return self.shake_hands(sasl, decoded, None).await;
            }
            knows_versions = self.tell_versions(decoded).await?;
        }
    }

    /// Strangers hold up nobody who logs in again (`before`).
    async fn next_of_login(&mut self, before: Option<&Login>) -> Result<(Bytes, Drawn<'s>), End> {
        let length = self.next_length().await?;
        let shared = self.shared;
        let budget = if before.is_some() { &shared.requests } else { &shared.logins };
        self.next_frame(length, budget).await
    }

    /// Lets the node answer an ApiVersions; whether it did so without an error.
    async fn tell_versions(&mut self, decoded: Decoded) -> Result<bool, End> {
        let Decoded { header, request } = decoded;
        let RequestHeader { version, correlation_id, client_id, .. } = header;
        self.note_software(&request);
        let (answer, answered) = oneshot::channel();
        let ask = Ask { conn: self.id, version, client_id, request, weight: Weight::Other, answer };
        self.shared.tell(Event::Ask(Box::new(ask))).await.map_err(|_| End::Stop)?;
        let (response, opened) = match answered.await.map_err(|_| End::Stop)?.answer {
            Answer::Respond(response, opened) => (response, opened),
            Answer::Silent => return Ok(false),
            Answer::Disconnect(reason) => return Err(End::Node(reason)),
        };
        let is_good = matches!(&response, Response::ApiVersions(data) if data.error_code == 0);
        self.respond(version, correlation_id, response, opened).await?;
        Ok(is_good)
    }

    /// Takes a request of a client that has logged in: ends the connection if that login has ended, and
    /// lets the client log in again if it asks for that. Gives back what is to be served.
    pub(super) async fn with_login(&mut self, held: Held<'s>) -> Result<Option<Held<'s>>, End> {
        let now = Instant::now();
        let Some(login) = &self.login else { return Ok(Some(held)) };
        if matches!(held.decoded.request, Request::SaslHandshake(_)) && login.may_be_renewed(now) {
            self.log_in_again(held, now).await?;
            return Ok(None);
        }
        if login.ends.is_some_and(|ends| ends < now) {
            // After the answers that are still to come.
            self.refused = Some(End::LoginOver);
            return Ok(None);
        }
        Ok(Some(held))
    }

    async fn log_in_again(&mut self, held: Held<'s>, began: Instant) -> Result<(), End> {
        // By the rules of now: who was taken out since cannot stay by renewing a login.
        let gate = Arc::clone(&self.gates.0.borrow().doors[self.gates.1]);
        let (Some(sasl), Some(before)) = (&gate.guard.sasl, self.login.take()) else {
            return Ok(());
        };
        let Held { decoded, drawn, .. } = held;
        self.frames.limit(sasl.receive_bytes_max);
        // What came with the handshake is nothing to keep for others to wait.
        drop(drawn);
        let time = self.shared.login_time();
        let login = timeout(time, self.shake_hands(sasl, decoded, Some(&before))).await;
        let login = login.map_err(|_| End::Slow)??;
        self.frames.limit(self.shared.limits.max_request_bytes as usize);
        self.login = Some(Login { renewed: Some(began), ..login });
        Ok(())
    }

    /// Answers a handshake, and exchanges tokens until the client has shown who it is. `before` is what
    /// it logged in as, if it does so again.
    async fn shake_hands(
        &mut self,
        sasl: &Sasl,
        handshake: Decoded,
        before: Option<&Login>,
    ) -> Result<Login, End> {
        let Decoded { header, request: Request::SaslHandshake(wanted) } = handshake else {
            return refuse("it began with another request");
        };
        let mechanism = sasl.mechanism(wanted.mechanism.as_str());
        let error_code = match mechanism {
            Some(_) => ErrorCode::None,
            None => ErrorCode::UnsupportedSaslMechanism,
        };
        let names = sasl.mechanisms.iter().map(|one| KafkaString::from_static(one.name));
        let answer = Response::SaslHandshake(SaslHandshakeResponseData {
            error_code: error_code.code(),
            mechanisms: names.collect(),
            ..Default::default()
        });
        if mechanism.is_none() {
            self.hold_back().await;
        }
        self.respond(header.version, header.correlation_id, answer, Vec::new()).await?;
        let Some(mechanism) = mechanism else {
            return refuse(format!("no mechanism is called {:?}", wanted.mechanism.as_str()));
        };
        if before.is_some_and(|before| before.mechanism != mechanism.name) {
            // The client has been told that it may, and learns of this with its next request.
            self.next_of_login(before).await?;
            self.hold_back().await;
            return refuse("it logged in again by another mechanism");
        }
        // Clients of before Kafka 1.0 send bare tokens.
        let is_wrapped = header.version >= 1;
        self.exchange(mechanism, is_wrapped, before).await
    }

    async fn exchange(
        &mut self,
        mechanism: &Mechanism,
        is_wrapped: bool,
        before: Option<&Login>,
    ) -> Result<Login, End> {
        let mut exchange = Exchange::new(mechanism);
        loop {
            let (frame, _drawn) = self.next_of_login(before).await?;
            let (token, wrapping) =
                if is_wrapped { self.unwrap(frame).await? } else { (frame, None) };
            let shared = self.shared;
            let credential = async |mechanism, user: &str| shared.credential(mechanism, user).await;
            let reason = match exchange.respond(&token, credential).await {
                Ok(Step::Challenge(answer)) => {
                    self.answer(wrapping, answer, Duration::ZERO).await?;
                    continue;
                }
                Ok(Step::Passed(passed)) => {
                    let principal = Principal::user(&passed.user);
                    match before.filter(|before| before.principal != principal) {
                        None => return self.let_in(mechanism, principal, passed, wrapping).await,
                        Some(before) => changed(&before.principal, &principal),
                    }
                }
                Err(Refused::Told(reason)) => reason,
                Err(Refused::Hidden) => {
                    let again = if before.is_some() { "re-" } else { "" };
                    let name = mechanism.name;
                    format!(
                        "Authentication failed during {again}authentication due to invalid \
                         credentials with SASL mechanism {name}"
                    )
                }
                Err(Refused::Unanswered) => return refuse("its token is malformed"),
            };
            self.hold_back().await;
            if let Some((version, correlation_id)) = wrapping {
                let data = SaslAuthenticateResponseData {
                    error_code: ErrorCode::SaslAuthenticationFailed.code(),
                    error_message: Some(KafkaString::from(reason.clone())),
                    ..Default::default()
                };
                let answer = Response::SaslAuthenticate(data);
                self.respond(version, correlation_id, answer, Vec::new()).await?;
            }
            return refuse(reason);
        }
    }

    /// The token in a SaslAuthenticate. Another request is told that it is out of place.
    async fn unwrap(&mut self, frame: Bytes) -> Result<(Bytes, Wrapping), End> {
        let Decoded { header, request } = wire::decode_request(frame, &self.shared.limits)?;
        let RequestHeader { version, correlation_id, .. } = header;
        self.last = Some(header);
        if let Request::SaslAuthenticate(data) = request {
            return Ok((data.auth_bytes, Some((version, correlation_id))));
        }
        self.hold_back().await;
        let answer = wire::error_response(&request, version, ErrorCode::IllegalSaslState);
        if let Some(answer) = answer {
            self.respond(version, correlation_id, answer, Vec::new()).await?;
        }
        refuse("it sent another request instead of a token")
    }

    /// Tells the client and the node that it is who it says.
    async fn let_in(
        &mut self,
        mechanism: &Mechanism,
        principal: Principal,
        passed: Passed,
        wrapping: Wrapping,
    ) -> Result<Login, End> {
        let left = passed.ends_at_ms.map(|ends| {
            Duration::from_millis(u64::try_from(ends.saturating_sub(wall_ms())).unwrap_or(0))
        });
        let lifetime = left.into_iter().chain(mechanism.renewed_after).min();
        // Beyond what a clock can tell is never.
        let ends = lifetime.and_then(|lifetime| Instant::now().checked_add(lifetime));
        self.shared
            .tell(Event::LoggedIn(self.id, principal.clone()))
            .await
            .map_err(|_| End::Stop)?;
        self.answer(wrapping, passed.answer, lifetime.unwrap_or_default()).await?;
        Ok(Login { principal, mechanism: mechanism.name, ends, renewed: None })
    }

    async fn answer(
        &mut self,
        wrapping: Wrapping,
        token: Vec<u8>,
        lifetime: Duration,
    ) -> Result<(), End> {
        let auth_bytes = Bytes::from(token);
        let Some((version, correlation_id)) = wrapping else {
            let length = u32::try_from(auth_bytes.len()).expect("a token is small").to_be_bytes();
            let parts = vec![Bytes::copy_from_slice(&length), auth_bytes];
            return self.write(Outgoing::new(FrameParts { parts, files_at: vec![] }, vec![])).await;
        };
        let session_lifetime_ms = i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX);
        let data =
            SaslAuthenticateResponseData { auth_bytes, session_lifetime_ms, ..Default::default() };
        self.respond(version, correlation_id, Response::SaslAuthenticate(data), Vec::new()).await
    }

    /// Lets who is refused wait, so that guessing takes time.
    async fn hold_back(&mut self) {
        tokio::select! {
            biased;
            () = reached(&mut self.phase, Phase::Stop) => {}
            () = tokio::time::sleep(self.gate.guard.refusal_delay) => {}
        }
    }
}

fn changed(before: &Principal, now: &Principal) -> String {
    let dotted = |principal: &Principal| principal.as_str().replacen(':', ".", 1);
    let (before, now) = (dotted(before), dotted(now));
    format!("Cannot change principals during re-authentication from {before}: {now}")
}
