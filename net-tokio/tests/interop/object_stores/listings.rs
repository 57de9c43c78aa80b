//! Stores that must scan deleted keys in a LIST.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::mock_s3::{self, response};
use super::{Broker, endpoint_with_keys, temp_dir};
use crate::support::TIMEOUT;

const ARGS: &str = "--bucket s3://test/prefix --data cache";
const EMPTY_PAGE: &str = "<ListBucketResult><IsTruncated>true</IsTruncated>\
     <NextContinuationToken>more</NextContinuationToken></ListBucketResult>";

#[tokio::test]
async fn takeover_follows_empty_pages_and_skips_the_journal_before_the_checkpoint() {
    let requests = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&requests);
    let url = mock_s3::start(move |it| {
        recorded.lock().unwrap().push(format!("{} {}", it.method, it.target.replace("%2F", "/")));
        let is_first_page = it.target.contains('?') && !it.target.contains("continuation-token");
        is_first_page.then(|| response(200, "", EMPTY_PAGE.as_bytes()))
    });
    let has_request = |parts: &[&str]| {
        requests.lock().unwrap().iter().any(|it| parts.iter().all(|part| it.contains(part)))
    };
    let (dir, env) = (temp_dir(), endpoint_with_keys(&url));
    let first = Broker::start(dir.path(), &env, ARGS).await;
    first.produce("a", 60_000).await;
    first.stop().await;
    // A broker writes a checkpoint after a takeover.
    let second = Broker::start(dir.path(), &env, ARGS).await;
    let is_checkpointed = async {
        while !has_request(&["PUT", "/checkpoint/"]) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        second.produce("b", 60_000).await;
    };
    tokio::time::timeout(TIMEOUT, is_checkpointed).await.expect("a checkpoint is written");
    second.stop().await;
    let third = Broker::start(dir.path(), &env, ARGS).await;
    assert_eq!(third.first_record().await, "a");
    assert!(has_request(&["start-after=prefix/lives/", "/journal/0"]));
}
