//! Temporary credentials from a container credentials endpoint on loopback.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};

use tempfile::TempDir;

use super::mock_s3::{self, error, response};
use super::{Broker, Environment, endpoint, environment, log, startup_error, temp_dir};

const ARGS: &str = "--bucket s3://test --data cache";
const FAR_FUTURE: &str = "2999-01-01T00:00:00Z";
/// With this expiration, the client library asks the provider before every request.
const PAST: &str = "2000-01-01T00:00:00Z";

/// A credentials endpoint, and a store that accepts only its current token.
#[derive(Default)]
struct Provider {
    token: AtomicUsize,
    is_down: AtomicBool,
}

fn start_servers(expiration: &'static str) -> (Arc<Provider>, TempDir, Environment) {
    let (provider, dir) = (Arc::new(Provider::default()), temp_dir());
    let shared = Arc::clone(&provider);
    let url = mock_s3::start(move |request| {
        let token = shared.token.load(Relaxed).to_string();
        if request.target != "/credentials" {
            let is_valid = request.headers.get("x-amz-security-token") == Some(&token);
            return (!is_valid).then(|| error(400, "ExpiredToken"));
        }
        let body = serde_json::json!({
            "AccessKeyId": "id", "SecretAccessKey": "secret", "Token": token, "Expiration": expiration,
        });
        let status = if shared.is_down.load(Relaxed) { 500 } else { 200 };
        Some(response(
            status,
            "",
            if status == 200 { body.to_string() } else { String::new() }.as_bytes(),
        ))
    });
    std::fs::write(dir.path().join("token"), "test").expect("the directory is writable");
    let credentials = environment(&[
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{url}/credentials").as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", "token"),
    ]);
    (provider, dir, [endpoint(&url), credentials].concat())
}

#[tokio::test]
async fn token_that_the_store_rejects_is_replaced_before_its_expiration() {
    let (provider, dir, env) = start_servers(FAR_FUTURE);
    let broker = Broker::start(dir.path(), &env, ARGS).await;
    for _ in 0..3 {
        broker.produce("a", 10_000).await;
        provider.token.fetch_add(1, Relaxed);
    }
    broker.produce("a", 10_000).await;
    assert!(log(dir.path()).contains("ExpiredToken"), "{}", log(dir.path()));
}

#[tokio::test]
async fn failing_provider_does_not_interrupt_writes() {
    let (provider, dir, env) = start_servers(PAST);
    let broker = Broker::start(dir.path(), &env, ARGS).await;
    provider.is_down.store(true, Relaxed);
    crate::support::wait_until("a renewal fails", || log(dir.path()).contains("failed to renew"));
    broker.produce("a", 10_000).await;
}

#[tokio::test]
async fn broker_that_gets_no_credentials_exits() {
    let (provider, dir, env) = start_servers(FAR_FUTURE);
    provider.is_down.store(true, Relaxed);
    let errors = startup_error(dir.path(), &env, "--bucket s3://test").await;
    assert!(errors.contains("failed to obtain credentials"), "{errors}");
}
