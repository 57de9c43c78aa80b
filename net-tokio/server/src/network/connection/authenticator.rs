//! SASL authentication of a connection, and re-authentication (KIP-368).
//!
//! The order of the steps, and which errors get a response, follow Apache Kafka's
//! `SaslServerAuthenticator`.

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

/// The API keys that are allowed before authentication.
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;

/// The minimum interval between two re-authentications of a connection.
const RENEWAL_REST: Duration = Duration::from_secs(1);

/// The SASL session of an authenticated client.
pub(super) struct Login {
    principal: Principal,
    mechanism: &'static str,
    /// The time at which the session expires. `None` if it never does.
    ends: Option<Instant>,
    /// The time at which the last re-authentication started.
    renewed: Option<Instant>,
}

impl Login {
    /// Returns whether a SaslHandshake request starts a re-authentication. Otherwise it goes to the
    /// node, which rejects it.
    fn may_be_renewed(&self, now: Instant) -> bool {
        self.ends.is_some() && self.renewed.is_none_or(|last| now - last >= RENEWAL_REST)
    }
}

/// The version and correlation id of the SaslAuthenticate request, or `None` if the client sends
/// raw tokens.
type Wrapping = Option<(i16, i32)>;

fn refuse<T>(reason: impl Into<Cow<'static, str>>) -> Result<T, End> {
    Err(End::Login(reason.into()))
}

impl<'s> Connection<'s> {
    /// Authenticates the client, if the listener uses SASL.
    pub(super) async fn log_in(&mut self) -> Result<(), End> {
        let gate = self.gate;
        let Some(sasl) = &gate.guard.sasl else { return Ok(()) };
        self.frames.limit(sasl.receive_bytes_max);
        let Ok(login) = timeout(self.shared.login_time(), self.first_login(sasl)).await else {
            return refuse("the client did not complete authentication in time");
        };
        self.frames.limit(self.shared.limits.max_request_bytes as usize);
        self.login = Some(login?);
        Ok(())
    }

    async fn first_login(&mut self, sasl: &'s Sasl) -> Result<Login, End> {
        let mut knows_versions = false;
        loop {
            let (frame, _drawn) = self.next_of_login(None).await?;
            // Other request types are rejected without being decoded.
            let is_fit = match frame.first_chunk().map(|key| i16::from_be_bytes(*key)) {
                Some(API_VERSIONS) => !knows_versions,
                Some(SASL_HANDSHAKE) => true,
                _ => false,
            };
            if !is_fit {
                return refuse("unexpected request before the SASL handshake");
            }
            let decoded = wire::decode_request(frame, &self.shared.limits)?;
            self.last = Some(decoded.header.clone());
            if decoded.header.api_key == SASL_HANDSHAKE {
                return self.shake_hands(sasl, decoded, None).await;
            }
            knows_versions = self.tell_versions(decoded).await?;
        }
    }

    /// Reads the next frame of an authentication. A re-authentication (`previous` is set) uses the
    /// request memory pool, so that unauthenticated clients cannot delay it.
    async fn next_of_login(&mut self, before: Option<&Login>) -> Result<(Bytes, Drawn<'s>), End> {
        let length = self.next_length().await?;
        let shared = self.shared;
        let budget = if before.is_some() { &shared.requests } else { &shared.logins };
        self.next_frame(length, budget).await
    }

    /// Passes an ApiVersions request to the node and sends the response. Returns whether it
    /// succeeded.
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

    /// Checks a request against the SASL session. Re-authenticates the client if the request is a
    /// handshake, and closes the connection if the session has expired. Returns the request if it
    /// should go to the node.
    pub(super) async fn with_login(&mut self, held: Held<'s>) -> Result<Option<Held<'s>>, End> {
        let now = Instant::now();
        let Some(login) = &self.login else { return Ok(Some(held)) };
        if matches!(held.decoded.request, Request::SaslHandshake(_)) && login.may_be_renewed(now) {
            self.log_in_again(held, now).await?;
            return Ok(None);
        }
        if login.ends.is_some_and(|ends| ends < now) {
            // Close the connection after the pending responses have been sent.
            self.refused = Some(End::LoginOver);
            return Ok(None);
        }
        Ok(Some(held))
    }

    async fn log_in_again(&mut self, held: Held<'s>, began: Instant) -> Result<(), End> {
        // Use the current configuration, so that a removed user cannot stay connected by
        // re-authenticating.
        let gate = Arc::clone(&self.gates.0.borrow().doors[self.gates.1]);
        let (Some(sasl), Some(before)) = (&gate.guard.sasl, self.login.take()) else {
            return Ok(());
        };
        let Held { decoded, drawn, .. } = held;
        self.frames.limit(sasl.receive_bytes_max);
        // Release the handshake's memory now, so that other connections do not wait for it.
        drop(drawn);
        let time = self.shared.login_time();
        let login = timeout(time, self.shake_hands(sasl, decoded, Some(&before))).await;
        let login = login.map_err(|_| End::Slow)??;
        self.frames.limit(self.shared.limits.max_request_bytes as usize);
        self.login = Some(Login { renewed: Some(began), ..login });
        Ok(())
    }

    /// Responds to a SaslHandshake request and exchanges tokens until the client is authenticated.
    /// `previous` is the current session in a re-authentication.
    async fn shake_hands(
        &mut self,
        sasl: &Sasl,
        handshake: Decoded,
        before: Option<&Login>,
    ) -> Result<Login, End> {
        let Decoded { header, request: Request::SaslHandshake(wanted) } = handshake else {
            return refuse("unexpected request before the SASL handshake");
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
            return refuse(format!(
                "the client requested SASL mechanism {:?}, which is not enabled",
                wanted.mechanism.as_str()
            ));
        };
        if before.is_some_and(|before| before.mechanism != mechanism.name) {
            // The handshake has already succeeded, so the client sees the failure on its next
            // request.
            self.next_of_login(before).await?;
            self.hold_back().await;
            return refuse("the client tried to re-authenticate with a different SASL mechanism");
        }
        // Clients older than Kafka 1.0 send raw tokens.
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
                Err(Refused::Unanswered) => return refuse("malformed SASL token"),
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

    /// Extracts the token from a SaslAuthenticate request. Any other request gets
    /// `ILLEGAL_SASL_STATE`.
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
        refuse("expected a SaslAuthenticate request but received another request type")
    }

    /// Completes a successful authentication: notifies the node and sends the final response.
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
        // A lifetime that overflows the clock never expires.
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
            let length =
                u32::try_from(auth_bytes.len()).expect("token length fits in u32").to_be_bytes();
            let parts = vec![Bytes::copy_from_slice(&length), auth_bytes];
            return self.write(Outgoing::new(FrameParts { parts, files_at: vec![] }, vec![])).await;
        };
        let session_lifetime_ms = i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX);
        let data =
            SaslAuthenticateResponseData { auth_bytes, session_lifetime_ms, ..Default::default() };
        self.respond(version, correlation_id, Response::SaslAuthenticate(data), Vec::new()).await
    }

    /// Waits for `connection.failed.authentication.delay.ms`, which slows down brute-force
    /// attempts.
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
