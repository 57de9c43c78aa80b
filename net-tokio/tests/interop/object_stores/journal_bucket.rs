//! A cluster whose journals are in a second bucket.

use std::path::Path;

use tempfile::TempDir;

use super::mock_s3::{self, error, response};
use super::{Broker, Environment, endpoint_with_keys, environment, run, startup_error, temp_dir};

const ARGS: &str = "--data cache --bucket main -o verdict.bucket.journal=journal";
const NO_ENV: &Environment = &Vec::new();

fn journal_variable(name: &str) -> Environment {
    environment(&[("VERDICT_BUCKET_JOURNAL", name)])
}

/// Returns a directory with the buckets of a killed broker, whose only record is in its journal.
async fn killed_cluster() -> TempDir {
    let dir = temp_dir();
    let broker = Broker::start(dir.path(), NO_ENV, ARGS).await;
    broker.produce("a", 20_000).await;
    broker.kill().await;
    dir
}

fn has_journal_directory(bucket: &Path) -> bool {
    let incarnations = std::fs::read_dir(bucket.join("data/lives"));
    incarnations.into_iter().flatten().flatten().any(|it| it.path().join("journal").exists())
}

#[tokio::test]
async fn records_are_recovered_from_the_journal_bucket() {
    let dir = killed_cluster().await;
    assert!(has_journal_directory(&dir.path().join("journal")));
    assert!(!has_journal_directory(&dir.path().join("main")));
    assert_eq!(Broker::start(dir.path(), NO_ENV, ARGS).await.first_record().await, "a");
}

#[tokio::test]
async fn broker_with_other_buckets_than_the_cluster_exits() {
    let dir = killed_cluster().await;
    Broker::start(dir.path(), NO_ENV, "--data c2 --bucket plain").await.kill().await;
    let other = "--data c3 --bucket main2 -o verdict.bucket.journal=journal2";
    Broker::start(dir.path(), NO_ENV, other).await.kill().await;
    for (args, text) in [
        ("main", "keeps its journals in journal"),
        ("main -o verdict.bucket.journal=empty", "does not contain the journals"),
        ("main -o verdict.bucket.journal=journal2", "does not contain the journals"),
        ("journal", "it is the journal bucket"),
        ("new -o verdict.bucket.journal=journal", "another cluster"),
        ("new -o verdict.bucket.journal=plain", "another cluster"),
        ("new -o verdict.bucket.journal=new", "also the main bucket"),
        ("plain -o verdict.bucket.journal=empty", "no cluster that was created with a journal"),
    ] {
        let errors = startup_error(dir.path(), NO_ENV, &format!("--bucket {args}")).await;
        assert!(errors.contains(text), "{args}: {errors}");
    }
}

#[tokio::test]
async fn tools_need_the_journal_bucket() {
    let dir = temp_dir();
    let broker = Broker::start(dir.path(), NO_ENV, ARGS).await;
    broker.produce("a", 20_000).await;
    broker.stop().await;
    for args in [
        "check --bucket main",
        "repair --bucket main",
        "backup backups --bucket main",
        "import --bucket main --data standalone",
    ] {
        for env in [NO_ENV, &journal_variable("empty")] {
            let errors = run(dir.path(), env, args).await.expect_err(args);
            assert!(errors.contains("VERDICT_BUCKET_JOURNAL"), "{args}: {errors}");
        }
        assert_eq!(run(dir.path(), &journal_variable("journal"), args).await, Ok(()), "{args}");
    }
    assert_eq!(
        Broker::start(dir.path(), NO_ENV, "--data standalone").await.first_record().await,
        "a"
    );
}

#[tokio::test]
async fn backup_is_restored_with_or_without_a_journal_bucket() {
    let dir = killed_cluster().await;
    let backup = "backup backups --bucket main";
    assert_eq!(run(dir.path(), &journal_variable("journal"), backup).await, Ok(()));
    for (bucket, env) in [("plain", NO_ENV), ("main2", &journal_variable("journal2"))] {
        let restore = format!("restore backups --bucket {bucket}");
        assert_eq!(run(dir.path(), env, &restore).await, Ok(()));
        let args = format!("--data cache-{bucket} --bucket {bucket}");
        assert_eq!(Broker::start(dir.path(), env, &args).await.first_record().await, "a");
    }
}

#[tokio::test]
async fn standalone_data_is_uploaded_to_a_cluster_with_a_journal_bucket() {
    let dir = temp_dir();
    let standalone = Broker::start(dir.path(), NO_ENV, "--data cache").await;
    standalone.produce("a", 20_000).await;
    standalone.stop().await;
    assert_eq!(Broker::start(dir.path(), NO_ENV, ARGS).await.first_record().await, "a");
}

#[tokio::test]
async fn journal_bucket_has_its_own_endpoint_and_credentials() {
    let store_for = |key: &'static str, bucket: &'static str| {
        mock_s3::start(move |request| {
            let is_own = request.headers.get("authorization").is_some_and(|it| it.contains(key));
            (!is_own || !request.target.starts_with(bucket)).then(|| error(403, "AccessDenied"))
        })
    };
    let overrides = environment(&[
        ("VERDICT_BUCKET_JOURNAL_AWS_ENDPOINT", store_for("=second/", "/journal").as_str()),
        ("VERDICT_BUCKET_JOURNAL_AWS_ACCESS_KEY_ID", "second"),
    ]);
    let env = [endpoint_with_keys(&store_for("=id/", "/main")), overrides].concat();
    let (dir, args) =
        (temp_dir(), "--data c --bucket s3://main -o verdict.bucket.journal=s3://journal");
    let broker = Broker::start(dir.path(), &env, args).await;
    broker.produce("a", 20_000).await;
    broker.kill().await;
    assert_eq!(Broker::start(dir.path(), &env, args).await.first_record().await, "a");
}

#[tokio::test]
async fn journal_bucket_that_ignores_put_conditions_is_rejected() {
    let url =
        mock_s3::start(|it| (it.method == "PUT").then(|| response(200, "ETag: \"1\"\r\n", b"")));
    let args = "--bucket main -o verdict.bucket.journal=s3://journal";
    let errors = startup_error(temp_dir().path(), &endpoint_with_keys(&url), args).await;
    assert!(errors.contains("overwrote an existing object"), "{errors}");
}
