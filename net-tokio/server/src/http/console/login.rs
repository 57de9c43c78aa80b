//! Admits the requests of the console. With an authorizer, a visitor needs the password of a SASL user.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::header::{AUTHORIZATION, HOST, WWW_AUTHENTICATE};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse, Redirect, Response};
use base64::Engine;
use maud::html;
use tokio::time::timeout;
use verdict_core::access::Principal;

use super::layout::{html_response, unavailable};
use super::permissions::{AccessRulesCache, Permissions};
use crate::http::AppState;
use crate::http::snapshot::NODE_TIMEOUT;

pub(super) const PATH: &str = "/login";
/// The delay before a wrong password is reported, which slows down guessing.
const FAILED_LOGIN_DELAY: Duration = Duration::from_millis(500);

/// The sender of an admitted request.
#[derive(Clone)]
pub(super) struct Visitor {
    pub(super) permissions: Permissions,
    /// The principal for records. `None` for a visitor of a public console who has not authenticated. Such
    /// a visitor is not `User:ANONYMOUS`, which is often a super user.
    pub(super) principal: Option<Principal>,
    pub(super) address: IpAddr,
    is_known_host: bool,
}

impl Visitor {
    /// Returns the principal as which this visitor reads records.
    pub(super) fn reader(&self) -> Result<Principal, LoginError> {
        if !self.is_known_host {
            return Err(LoginError::UnknownHost);
        }
        self.principal.clone().ok_or(LoginError::Unauthenticated)
    }
}

/// The reason why a visitor is not authenticated.
#[derive(Clone, Copy, Debug)]
pub(super) enum LoginError {
    UnknownHost,
    Unauthenticated,
    /// No listener with passwords has its dynamic configuration yet.
    ListenersBlocked,
}

impl LoginError {
    /// Returns the error page, which has nothing about the broker.
    pub(super) fn response(self, uri: &Uri) -> Response {
        let (status, content) = match self {
            Self::UnknownHost => (
                StatusCode::FORBIDDEN,
                html! { p.bad { "To use this host name for the console, add it to verdict.console.hosts." } },
            ),
            Self::ListenersBlocked => (
                StatusCode::SERVICE_UNAVAILABLE,
                html! { p { "The broker cannot check passwords yet. Reload this page in a moment. If this lasts, " code { "/ready" } " has the cause." } },
            ),
            Self::Unauthenticated => (
                StatusCode::UNAUTHORIZED,
                html! {
                    p.bad { "Log in as a SASL/PLAIN or SASL/SCRAM user." }
                    p {
                        "If the broker has no such users, " code { "verdict.console.public=true" }
                        " shows all pages except those with records to everyone."
                    }
                },
            ),
        };
        let content = html! { h1 { "Log in" } (content) };
        let mut response = html_response(uri, status, "Log in", &content, "", None);
        if status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"Verdict\", charset=\"UTF-8\"");
            response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

/// Passes a request on with its [`Visitor`], or rejects it.
pub(super) async fn admit(
    State((state, rules)): State<(AppState, AccessRulesCache)>,
    Extension(peer): Extension<SocketAddr>,
    mut request: Request,
    next: Next,
) -> Response {
    let is_ready = *state.ready.borrow();
    // A starting broker does not know its topics, users and ACLs yet.
    if !is_ready {
        return unavailable(request.uri(), is_ready);
    }
    let identified = timeout(NODE_TIMEOUT, identify(&state, &rules, peer, request.headers())).await;
    match identified.ok().flatten() {
        Some(Ok(visitor)) => {
            request.extensions_mut().insert(visitor);
            next.run(request).await
        }
        Some(Err(error)) => error.response(request.uri()),
        None => unavailable(request.uri(), is_ready),
    }
}

/// Makes the browser ask for a password on a public console. It then sends the password with every page.
pub(super) async fn respond(Extension(visitor): Extension<Visitor>, uri: Uri) -> Response {
    match visitor.reader() {
        Ok(_) => Redirect::to("/").into_response(),
        Err(error) => error.response(&uri),
    }
}

/// Returns `None` if the node has stopped.
async fn identify(
    state: &AppState,
    rules: &AccessRulesCache,
    peer: SocketAddr,
    headers: &HeaderMap,
) -> Option<Result<Visitor, LoginError>> {
    let info = &state.bootstrap_info;
    let is_known_host = is_known_host(headers, &info.hosts);
    let login = if !info.has_authorizer {
        Ok(Principal::anonymous())
    } else if is_known_host {
        authenticate(state, peer, headers).await
    } else {
        Err(LoginError::UnknownHost)
    };
    let address = peer.ip();
    let permissions = match &login {
        _ if !info.has_authorizer || info.is_public => Permissions::All,
        Ok(user) => {
            Permissions::of_user(rules.current(&state.shared).await?, user.clone(), address)
        }
        Err(error) => return Some(Err(*error)),
    };
    Some(Ok(Visitor { permissions, principal: login.ok(), address, is_known_host }))
}

/// Returns the user whose password a request has.
async fn authenticate(
    state: &AppState,
    peer: SocketAddr,
    headers: &HeaderMap,
) -> Result<Principal, LoginError> {
    let (user, password) = basic_credentials(headers).ok_or(LoginError::Unauthenticated)?;
    let states = state.listeners.borrow().clone();
    // The console cannot ask for the second factor of a listener that requires a certificate.
    let usable = states.listeners.iter().enumerate().filter(|(_, it)| {
        it.security.tls.as_ref().is_none_or(|tls| !tls.requires_client_certificate())
    });
    let with_sasl = usable.filter_map(|(index, it)| Some((index, it.security.sasl.as_ref()?)));
    let (open, blocked): (Vec<_>, Vec<_>) =
        with_sasl.partition(|(index, _)| states.is_open(*index));
    if open.is_empty() && !blocked.is_empty() {
        return Err(LoginError::ListenersBlocked);
    }
    let mechanisms: Vec<_> = open.iter().flat_map(|(_, sasl)| &sasl.mechanisms).collect();
    for mechanism in mechanisms {
        let stored = match mechanism.scram() {
            Some(scram) => state.shared.credential(scram, &user).await,
            None => None,
        };
        if mechanism.accepts_password(&user, &password, stored.as_ref()) {
            return Ok(Principal::user(&user));
        }
    }
    tracing::warn!(%peer, user, "console authentication failed");
    tokio::time::sleep(FAILED_LOGIN_DELAY).await;
    Err(LoginError::Unauthenticated)
}

/// Any web site can point its own DNS name at this address, and then read the pages in a visitor's
/// browser. The `Host` header has that name. Browsers always send one.
fn is_known_host(headers: &HeaderMap, known: &[String]) -> bool {
    let Some(header) = headers.get(HOST) else { return true };
    let Ok(authority) = Authority::try_from(header.as_bytes()) else { return false };
    let host = authority.host().trim_matches(['[', ']']).trim_end_matches('.');
    host.parse::<IpAddr>().is_ok()
        || host.eq_ignore_ascii_case("localhost")
        || known.iter().any(|name| name.eq_ignore_ascii_case(host))
}

fn basic_credentials(headers: &HeaderMap) -> Option<(String, String)> {
    let encoded = headers.get(AUTHORIZATION)?.to_str().ok()?.strip_prefix("Basic ")?;
    let text =
        String::from_utf8(base64::engine::general_purpose::STANDARD.decode(encoded).ok()?).ok()?;
    text.split_once(':').map(|(user, password)| (user.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_addresses_and_known_names_are_accepted_as_the_host() {
        let accepts = |host: &str| {
            is_known_host(
                &HeaderMap::from_iter([(HOST, host.parse().unwrap())]),
                &["broker".into()],
            )
        };
        for host in ["127.0.0.1:80", "[::1]:80", "localhost", "Broker.:9"] {
            assert!(accepts(host), "{host}");
        }
        for host in ["other.example", "localhost.example:80", "127.0.0.1.example", ""] {
            assert!(!accepts(host), "{host}");
        }
    }
}
