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
use tokio::time::timeout;
use verdict_core::access::Principal;
use verdict_core::error::ErrorCode;
use verdict_core::request_memory::{Demand, OWN_BYTES};
use verdict_core::time::Timestamp;
use verdict_core::wire::{
    self, DecodedRequest, FrameParts, Request, RequestClass, RequestHeader, Response,
};
use verdict_transport::clock::micros;
use verdict_transport::sasl::{
    Authenticated, AuthenticationError, SaslConfig, SaslExchange, SaslMechanism, SaslStep,
};

use super::Connection;
use super::close_reason::CloseReason;
use super::receive::{FrameSource, Received};
use crate::dispatch::events::{NodeEvent, RequestEnvelope};
use crate::dispatch::pending_requests::RequestOutcome;
use crate::dispatch::scheduler::SizeClass;
use crate::dispatch::shared_memory::Charge;
use crate::lifecycle::{LifecycleState, reached};
use crate::network::response_send::ResponseSend;

/// The API keys that are allowed before authentication.
const SASL_HANDSHAKE: i16 = 17;
const API_VERSIONS: i16 = 18;

/// The minimum interval between two re-authentications of a connection.
const REAUTHENTICATION_INTERVAL_MS_MIN: u64 = 1_000;

/// The SASL session of an authenticated client.
pub(super) struct SaslSession {
    principal: Principal,
    mechanism: &'static str,
    /// The time at which the session expires. `None` if it never does.
    expires_at: Option<Timestamp>,
    /// The time at which the last re-authentication started.
    reauthenticated_at: Option<Timestamp>,
}

impl SaslSession {
    /// Returns whether a SaslHandshake request starts a re-authentication. Otherwise it goes to the
    /// node, which rejects it.
    fn may_reauthenticate(&self, now: Timestamp) -> bool {
        self.expires_at.is_some()
            && self
                .reauthenticated_at
                .is_none_or(|last| now.ms_since(last) >= REAUTHENTICATION_INTERVAL_MS_MIN)
    }
}

/// The version and correlation id of the SaslAuthenticate request, or `None` if the client sends
/// raw tokens.
type TokenFraming = Option<(i16, i32)>;

fn reject<T>(reason: impl Into<Cow<'static, str>>) -> Result<T, CloseReason> {
    Err(CloseReason::AuthenticationFailed(reason.into()))
}

impl<'s> Connection<'s> {
    /// Authenticates the client, if the listener uses SASL.
    pub(super) async fn authenticate(&mut self) -> Result<(), CloseReason> {
        let listener = self.listener;
        let Some(sasl) = &listener.security.sasl else { return Ok(()) };
        self.frames.set_max_bytes(sasl.receive_bytes_max);
        let Ok(session) =
            timeout(self.context.authentication_timeout(), self.initial_authentication(sasl)).await
        else {
            return reject("the client did not complete authentication in time");
        };
        self.frames.set_max_bytes(self.context.limits.max_request_bytes as usize);
        self.session = Some(session?);
        Ok(())
    }

    async fn initial_authentication(
        &mut self,
        sasl: &'s SaslConfig,
    ) -> Result<SaslSession, CloseReason> {
        let mut knows_versions = false;
        loop {
            let (frame, _charge) = self.next_auth_frame(None).await?;
            // Other request types are rejected without being decoded.
            let is_allowed = match frame.first_chunk().map(|key| i16::from_be_bytes(*key)) {
                Some(API_VERSIONS) => !knows_versions,
                Some(SASL_HANDSHAKE) => true,
                _ => false,
            };
            if !is_allowed {
                return reject("unexpected request before the SASL handshake");
            }
            let decoded = wire::decode_request(frame, &self.context.limits)?;
            self.last_header = Some(decoded.header.clone());
            if decoded.header.api_key == SASL_HANDSHAKE {
                return self.handle_handshake(sasl, decoded, None).await;
            }
            knows_versions = self.handle_api_versions(decoded).await?;
        }
    }

    /// Reads the next frame of an authentication. A re-authentication (`previous` is set) is a request of an
    /// application, so that unauthenticated clients cannot delay it.
    async fn next_auth_frame(
        &mut self,
        previous: Option<&SaslSession>,
    ) -> Result<(Bytes, Charge), CloseReason> {
        let length = self.next_length().await?;
        let (class, own_bytes) = match previous {
            Some(_) => (RequestClass::Application, OWN_BYTES),
            None => (RequestClass::Login, 0),
        };
        let mut charge = self.new_charge(class);
        let (frames, stream) = (&mut self.frames, &mut self.stream);
        let mut source = FrameSource { frames, stream, context: self.context, charge: &mut charge };
        Ok((source.next_frame(length, own_bytes).await?, charge))
    }

    /// Passes an ApiVersions request to the node and sends the response. Returns whether it
    /// succeeded.
    async fn handle_api_versions(&mut self, decoded: DecodedRequest) -> Result<bool, CloseReason> {
        let DecodedRequest { header, request } = decoded;
        let RequestHeader { version, correlation_id, client_id, .. } = header;
        self.record_client_software(&request);
        let (reply, completion) = oneshot::channel();
        let envelope = RequestEnvelope {
            version,
            client_id,
            request,
            size_class: SizeClass::Other,
            reply,
            charge: self.new_charge(RequestClass::Login),
            demand: Demand::default(),
        };
        self.context
            .submit(NodeEvent::RequestEnvelope(Box::new(envelope)))
            .await
            .map_err(|_| CloseReason::Shutdown)?;
        let (response, regions) = match completion.await.map_err(|_| CloseReason::Shutdown)?.outcome
        {
            RequestOutcome::Respond(response, regions) => (response, regions),
            RequestOutcome::NoResponse => return Ok(false),
            RequestOutcome::Disconnect(reason) => return Err(CloseReason::Node(reason)),
        };
        let succeeded = matches!(&response, Response::ApiVersions(data) if data.error_code == 0);
        self.respond(version, correlation_id, response, regions).await?;
        Ok(succeeded)
    }

    /// Checks a request against the SASL session. Re-authenticates the client if the request is a
    /// handshake, and closes the connection if the session has expired. Returns the request if it
    /// should go to the node.
    pub(super) async fn check_session(
        &mut self,
        received: Received,
    ) -> Result<Option<Received>, CloseReason> {
        let Some(session) = &self.session else { return Ok(Some(received)) };
        let now = self.context.clock.at();
        if matches!(received.decoded.request, Request::SaslHandshake(_))
            && session.may_reauthenticate(now)
        {
            self.reauthenticate(received, now).await?;
            return Ok(None);
        }
        if session.expires_at.is_some_and(|expires_at| expires_at < now) {
            // Close the connection after the pending responses have been sent.
            self.deferred_close = Some(CloseReason::SessionExpired);
            return Ok(None);
        }
        Ok(Some(received))
    }

    async fn reauthenticate(
        &mut self,
        received: Received,
        start: Timestamp,
    ) -> Result<(), CloseReason> {
        // Use the current configuration, so that a removed user cannot stay connected by
        // re-authenticating.
        let listener =
            Arc::clone(&self.listener_states.0.borrow().listeners[self.listener_states.1]);
        let (Some(sasl), Some(previous)) = (&listener.security.sasl, self.session.take()) else {
            return Ok(());
        };
        let Received { decoded, charge, .. } = received;
        self.frames.set_max_bytes(sasl.receive_bytes_max);
        // Release the handshake's memory now, so that other connections do not wait for it.
        drop(charge);
        let time = self.context.authentication_timeout();
        let session = timeout(time, self.handle_handshake(sasl, decoded, Some(&previous))).await;
        let session = session.map_err(|_| CloseReason::SlowPeer)??;
        self.frames.set_max_bytes(self.context.limits.max_request_bytes as usize);
        self.session = Some(SaslSession { reauthenticated_at: Some(start), ..session });
        Ok(())
    }

    /// Responds to a SaslHandshake request and exchanges tokens until the client is authenticated.
    /// `previous` is the current session in a re-authentication.
    async fn handle_handshake(
        &mut self,
        sasl: &SaslConfig,
        handshake: DecodedRequest,
        previous: Option<&SaslSession>,
    ) -> Result<SaslSession, CloseReason> {
        let DecodedRequest { header, request: Request::SaslHandshake(request) } = handshake else {
            return reject("unexpected request before the SASL handshake");
        };
        let mechanism = sasl.mechanism(request.mechanism.as_str());
        let error_code = match mechanism {
            Some(_) => ErrorCode::None,
            None => ErrorCode::UnsupportedSaslMechanism,
        };
        let names = sasl.mechanisms.iter().map(|one| KafkaString::from_static(one.name));
        let reply = Response::SaslHandshake(SaslHandshakeResponseData {
            error_code: error_code.code(),
            mechanisms: names.collect(),
            ..Default::default()
        });
        if mechanism.is_none() {
            self.delay_failure().await;
        }
        self.respond(header.version, header.correlation_id, reply, Vec::new()).await?;
        let Some(mechanism) = mechanism else {
            return reject(format!(
                "the client requested SASL mechanism {:?}, which is not enabled",
                request.mechanism.as_str()
            ));
        };
        if previous.is_some_and(|previous| previous.mechanism != mechanism.name) {
            // The handshake has already succeeded, so the client sees the failure on its next
            // request.
            self.next_auth_frame(previous).await?;
            self.delay_failure().await;
            return reject("the client tried to re-authenticate with a different SASL mechanism");
        }
        // Clients older than Kafka 1.0 send raw tokens.
        let is_wrapped = header.version >= 1;
        self.exchange(mechanism, is_wrapped, previous).await
    }

    async fn exchange(
        &mut self,
        mechanism: &SaslMechanism,
        is_wrapped: bool,
        previous: Option<&SaslSession>,
    ) -> Result<SaslSession, CloseReason> {
        let mut exchange = SaslExchange::new(mechanism);
        loop {
            let (frame, _charge) = self.next_auth_frame(previous).await?;
            let (token, framing) =
                if is_wrapped { self.unwrap_token(frame).await? } else { (frame, None) };
            let context = self.context;
            let credential =
                async |mechanism, user: &str| context.credential(mechanism, user).await;
            let delegation_token =
                async |mechanism, id: &str| context.token_credential(mechanism, id).await;
            let reason = match exchange.respond(&token, credential, delegation_token).await {
                Ok(SaslStep::Challenge(reply)) => {
                    self.send_token(framing, reply, Duration::ZERO).await?;
                    continue;
                }
                Ok(SaslStep::Complete(authenticated)) => {
                    let principal = Principal::user(&authenticated.user);
                    match previous.filter(|previous| previous.principal != principal) {
                        None => {
                            return self
                                .complete_authentication(
                                    mechanism,
                                    principal,
                                    authenticated,
                                    framing,
                                )
                                .await;
                        }
                        Some(previous) => {
                            principal_changed_message(&previous.principal, &principal)
                        }
                    }
                }
                Err(AuthenticationError::Message(reason)) => reason,
                Err(AuthenticationError::Hidden) => {
                    let again = if previous.is_some() { "re-" } else { "" };
                    let name = mechanism.name;
                    format!(
                        "Authentication failed during {again}authentication due to invalid \
                         credentials with SASL mechanism {name}"
                    )
                }
                Err(AuthenticationError::Disconnect) => return reject("malformed SASL token"),
            };
            self.delay_failure().await;
            if let Some((version, correlation_id)) = framing {
                let data = SaslAuthenticateResponseData {
                    error_code: ErrorCode::SaslAuthenticationFailed.code(),
                    error_message: Some(KafkaString::from(reason.clone())),
                    ..Default::default()
                };
                let reply = Response::SaslAuthenticate(data);
                self.respond(version, correlation_id, reply, Vec::new()).await?;
            }
            return reject(reason);
        }
    }

    /// Extracts the token from a SaslAuthenticate request. Any other request gets
    /// `ILLEGAL_SASL_STATE`.
    async fn unwrap_token(&mut self, frame: Bytes) -> Result<(Bytes, TokenFraming), CloseReason> {
        let DecodedRequest { header, request } = wire::decode_request(frame, &self.context.limits)?;
        let RequestHeader { version, correlation_id, .. } = header;
        self.last_header = Some(header);
        if let Request::SaslAuthenticate(data) = request {
            return Ok((data.auth_bytes, Some((version, correlation_id))));
        }
        self.delay_failure().await;
        let reply = wire::error_response(&request, version, ErrorCode::IllegalSaslState);
        if let Some(reply) = reply {
            self.respond(version, correlation_id, reply, Vec::new()).await?;
        }
        reject("expected a SaslAuthenticate request but received another request type")
    }

    /// Completes a successful authentication: notifies the node and sends the final response.
    async fn complete_authentication(
        &mut self,
        mechanism: &SaslMechanism,
        principal: Principal,
        authenticated: Authenticated,
        framing: TokenFraming,
    ) -> Result<SaslSession, CloseReason> {
        let now = self.context.clock.now();
        let remaining = authenticated.ends_at_ms.map(|expires_at| {
            Duration::from_millis(
                u64::try_from(expires_at.saturating_sub(now.wall_ms)).unwrap_or(0),
            )
        });
        let lifetime = remaining.into_iter().chain(mechanism.max_session_lifetime).min();
        let expires_at =
            lifetime.map(|lifetime| Timestamp(now.at.0.saturating_add(micros(lifetime))));
        let event = if authenticated.is_delegation_token {
            NodeEvent::TokenAuthenticated(self.id, principal.clone())
        } else {
            NodeEvent::Authenticated(self.id, principal.clone())
        };
        self.context.submit(event).await.map_err(|_| CloseReason::Shutdown)?;
        self.send_token(framing, authenticated.answer, lifetime.unwrap_or_default()).await?;
        Ok(SaslSession {
            principal,
            mechanism: mechanism.name,
            expires_at,
            reauthenticated_at: None,
        })
    }

    async fn send_token(
        &mut self,
        framing: TokenFraming,
        token: Vec<u8>,
        lifetime: Duration,
    ) -> Result<(), CloseReason> {
        let auth_bytes = Bytes::from(token);
        let Some((version, correlation_id)) = framing else {
            let length =
                u32::try_from(auth_bytes.len()).expect("token length fits in u32").to_be_bytes();
            let parts = vec![Bytes::copy_from_slice(&length), auth_bytes];
            return self
                .write(ResponseSend::new(FrameParts { parts, files_at: vec![] }, vec![]))
                .await;
        };
        let session_lifetime_ms = i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX);
        let data =
            SaslAuthenticateResponseData { auth_bytes, session_lifetime_ms, ..Default::default() };
        self.respond(version, correlation_id, Response::SaslAuthenticate(data), Vec::new()).await
    }

    /// Waits for `connection.failed.authentication.delay.ms`, which slows down brute-force
    /// attempts.
    async fn delay_failure(&mut self) {
        tokio::select! {
            biased;
            () = reached(&mut self.phase, LifecycleState::Stop) => {}
            () = tokio::time::sleep(self.listener.security.failed_authentication_delay) => {}
        }
    }
}

fn principal_changed_message(previous: &Principal, now: &Principal) -> String {
    let dotted = |principal: &Principal| principal.as_str().replacen(':', ".", 1);
    let previous = dotted(previous);
    let now = dotted(now);
    format!("Cannot change principals during re-authentication from {previous}: {now}")
}
