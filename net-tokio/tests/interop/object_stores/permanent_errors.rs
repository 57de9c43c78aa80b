//! Errors that a retry cannot fix.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::mock_s3::{self, Request, error};
use super::{Broker, endpoint_with_keys, log, startup_error, temp_dir};

const ARGS: &str = "--bucket s3://test";

async fn assert_fatal(matches: fn(&Request) -> bool, status: u16, code: &'static str, text: &str) {
    let url = mock_s3::start(move |request| matches(request).then(|| error(status, code)));
    let errors = startup_error(temp_dir().path(), &endpoint_with_keys(&url), ARGS).await;
    assert!(errors.contains(text), "{status} {code}: {errors}");
}

#[tokio::test]
async fn store_that_rejects_every_request_ends_the_broker_with_the_remedy() {
    for (status, code, remedy) in [
        (301, "PermanentRedirect", "AWS_REGION"),
        (400, "AuthorizationHeaderMalformed", "AWS_REGION"),
        (400, "ExpiredToken", "replace the credentials"),
        (403, "SignatureDoesNotMatch", "correct the access key"),
        (403, "RequestTimeTooSkewed", "synchronize the clock"),
        (404, "NoSuchBucket", "create the bucket"),
    ] {
        assert_fatal(|_| true, status, code, remedy).await;
    }
}

#[tokio::test]
async fn missing_permission_ends_the_broker_although_other_requests_succeed() {
    let is_journal_put = |it: &Request| it.method == "PUT" && it.target.contains("/journal/");
    let is_get = |it: &Request| it.method == "GET" && !it.target.contains('?');
    assert_fatal(is_journal_put, 403, "AccessDenied", "s3:PutObject").await;
    assert_fatal(is_get, 403, "AccessDenied", "s3:GetObject").await;
    assert_fatal(|it| it.target.contains('?'), 403, "AccessDenied", "s3:ListBucket").await;
}

/// Release 1a65ad1 serves from such a bucket.
#[tokio::test]
async fn broker_without_the_permission_to_delete_serves_and_logs_the_remedy() {
    let url = mock_s3::start(|it| (it.method == "DELETE").then(|| error(403, "AccessDenied")));
    let dir = temp_dir();
    let broker =
        Broker::start(dir.path(), &endpoint_with_keys(&url), "--bucket s3://test --data c").await;
    broker.produce("a", 20_000).await;
    assert!(log(dir.path()).contains("s3:DeleteObject"), "{}", log(dir.path()));
}

#[tokio::test]
async fn store_without_conditional_put_ends_the_broker() {
    assert_fatal(|it| it.method == "PUT", 501, "NotImplemented", "If-None-Match").await;
}

#[tokio::test]
async fn put_that_is_rejected_although_its_key_is_free_ends_the_broker_with_the_message() {
    for (status, code) in [(412, "PreconditionFailed"), (409, "BlobImmutableDueToPolicy")] {
        assert_fatal(|it| it.method == "PUT", status, code, code).await;
    }
}

#[tokio::test]
async fn plain_http_without_permission_ends_the_broker() {
    let mut env = endpoint_with_keys(&mock_s3::start(|_| None));
    env.retain(|(name, _)| name != "AWS_ALLOW_HTTP");
    let errors = startup_error(temp_dir().path(), &env, ARGS).await;
    assert!(errors.contains("AWS_ALLOW_HTTP=true"), "{errors}");
}

#[tokio::test]
async fn transient_errors_at_startup_are_retried() {
    let count = AtomicUsize::new(0);
    let url = mock_s3::start(move |_| {
        let errors =
            [(503, "SlowDown"), (400, "RequestTimeout"), (400, "ExpiredToken"), (429, "X")];
        let (status, code) = errors.get(count.fetch_add(1, Ordering::Relaxed) / 3)?;
        Some(error(*status, code))
    });
    Broker::start(temp_dir().path(), &endpoint_with_keys(&url), "--bucket s3://test --data c")
        .await;
}

#[tokio::test]
async fn permanent_error_after_startup_is_logged_and_retried() {
    let (dir, is_denied) = (temp_dir(), Arc::new(AtomicBool::new(false)));
    let flag = Arc::clone(&is_denied);
    let url = mock_s3::start(move |request| {
        (request.method == "PUT" && flag.load(Ordering::Relaxed))
            .then(|| error(403, "AccessDenied"))
    });
    let broker =
        Broker::start(dir.path(), &endpoint_with_keys(&url), "--bucket s3://test --data c").await;
    broker.produce("a", 20_000).await;
    is_denied.store(true, Ordering::Relaxed);
    crate::support::wait_until("the error is logged", || log(dir.path()).contains("s3:PutObject"));
    is_denied.store(false, Ordering::Relaxed);
    broker.produce("b", 20_000).await;
}
