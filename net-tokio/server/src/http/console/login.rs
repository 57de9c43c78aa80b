//! Authentication with the password of a SASL user. With an authorizer, records, user names and client
//! addresses need it.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::http::header::{AUTHORIZATION, HOST, WWW_AUTHENTICATE};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::response::{IntoResponse, Redirect, Response};
use base64::Engine;
use maud::html;
use verdict_core::access::Principal;

use super::browse::BrowseError;
use crate::http::AppState;

pub(super) const PATH: &str = "/login";
/// The delay before a wrong password is reported, which slows down guessing.
const FAILED_LOGIN_DELAY: Duration = Duration::from_millis(500);

/// Makes the browser ask for a password, which it then sends with every page.
pub(super) async fn respond(
    State(state): State<AppState>,
    Extension(peer): Extension<SocketAddr>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let (status, message) = match authenticate(&state, peer, &headers).await {
        Ok(_) => return Redirect::to("/").into_response(),
        Err(BrowseError::UnknownHost) => (
            StatusCode::FORBIDDEN,
            "To log in under this host name, add it to verdict.console.hosts.",
        ),
        Err(_) => (StatusCode::UNAUTHORIZED, "Log in as a SASL/PLAIN or SASL/SCRAM user."),
    };
    let content = html! { h1 { "Log in" } p.bad { (message) } };
    with_challenge(super::html_response(&state, &uri, status, "Log in", &content, None))
}

/// Adds the header that the status 401 requires.
pub(super) fn with_challenge(mut response: Response) -> Response {
    if response.status() == StatusCode::UNAUTHORIZED {
        let challenge = HeaderValue::from_static("Basic realm=\"Verdict\", charset=\"UTF-8\"");
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

/// Returns the principal of a request.
pub(super) async fn authenticate(
    state: &AppState,
    peer: SocketAddr,
    headers: &HeaderMap,
) -> Result<Principal, BrowseError> {
    if !is_known_host(headers, &state.bootstrap_info.hosts) {
        return Err(BrowseError::UnknownHost);
    }
    if !state.bootstrap_info.has_authorizer {
        return Ok(Principal::anonymous());
    }
    let (user, password) = basic_credentials(headers).ok_or(BrowseError::Unauthenticated)?;
    let states = state.listeners.borrow().clone();
    let open = states.listeners.iter().enumerate().filter(|(index, _)| states.is_open(*index));
    // The console cannot ask for the second factor of a listener that requires a certificate.
    let open = open.filter(|(_, it)| {
        it.security.tls.as_ref().is_none_or(|tls| !tls.requires_client_certificate())
    });
    let mechanisms: Vec<_> = open
        .filter_map(|(_, it)| it.security.sasl.as_ref())
        .flat_map(|sasl| &sasl.mechanisms)
        .collect();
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
    Err(BrowseError::Unauthenticated)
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
