//! Tests the web console against a broker with real clients.

use std::process::Command;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use verdict_testkit::test_broker::TestBroker;

use crate::support::TIMEOUT;
use crate::support::http::{broker, broker_with, get};

/// An id with markup and control characters, which the pages must escape.
const ID: &str = "it's <script>mine</script> & \u{202e}\"yours\"";

fn client(broker: &TestBroker) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", broker.bootstrap());
    config
}

async fn send(producer: &FutureProducer, topic: &str) {
    let record = FutureRecord::<(), str>::to(topic).payload("value").partition(0);
    producer.send(record, TIMEOUT).await.expect("delivered");
}

/// Polls a page until it contains `text`, and returns the page.
async fn wait_for_text(address: &str, path: &str, text: &str) -> String {
    for _ in 0..100 {
        let page = get(address, path).body;
        if page.contains(text) {
            return page;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    panic!("{path} never contained {text}: {}", get(address, path).body);
}

#[tokio::test(flavor = "multi_thread")]
async fn console_shows_the_blocking_transaction_and_how_to_end_it() {
    let (broker, address) = broker();
    let mut config = client(&broker);
    config.set("transactional.id", ID).set("transaction.timeout.ms", "60000");
    let writer: FutureProducer = config.create().expect("a producer");
    writer.init_transactions(TIMEOUT).expect("InitProducerId");
    writer.begin_transaction().expect("begun");
    send(&writer, "orders").await;
    let others: FutureProducer = client(&broker).create().expect("a producer");
    send(&others, "orders").await;

    let page = wait_for_text(&address, "/transactions", "1 open transaction").await;
    let page = page.replace("<span>", "").replace("</span>", "");
    for text in [
        "it's &lt;script&gt;mine&lt;/script&gt; &amp; \\u{202e}&quot;yours&quot;",
        "<strong>2 offsets</strong> (records and transaction markers) in 1 partition",
        "orders-0</a>: blocked from offset 0 onwards",
        "The broker will abort it at ",
        "The transaction timeout is 1 min.",
        " -- $'it\\'s &lt;script&gt;mine&lt;/script&gt; &amp; \
         \\342\\200\\256&quot;yours&quot;'",
    ] {
        assert!(page.contains(text), "{text}\n{page}");
    }
    assert!(!page.contains("<script"), "{page}");
    let first = get(&address, "/").body;
    assert!(
        first.contains("1 transaction is in progress"),
        "a recent transaction is not reported as blocking: {first}"
    );
    let page = wait_for_text(&address, "/", "Yes, by 1 transaction.").await;
    assert!(page.contains("orders-0</a>: blocked from offset 0 onwards"), "{page}");

    writer.commit_transaction(TIMEOUT).expect("committed");
    wait_for_text(&address, "/", "No long-running transaction is blocking records.").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn console_shows_the_lag_of_a_group() {
    let (broker, address) = broker();
    let writer: FutureProducer = client(&broker).create().expect("a producer");
    for _ in 0..5 {
        send(&writer, "clicks").await;
    }
    let reader: BaseConsumer = client(&broker).set("group.id", ID).create().expect("a consumer");
    let mut offsets = TopicPartitionList::new();
    offsets.add_partition_offset("clicks", 0, Offset::Offset(2)).expect("an offset");
    reader.commit(&offsets, CommitMode::Sync).expect("committed");

    let page = wait_for_text(&address, "/groups", "1 group<").await;
    assert!(page.contains("or assign their own partitions") && !page.contains("<script"), "{page}");
    let (_, link) = page.split_once("href=\"/group?").expect("a link to the group");
    let (query, _) = link.split_once('"').expect("its end");
    let one = get(&address, &format!("/group?{query}"));
    assert_eq!(one.status, 200);
    assert!(one.body.contains("Total lag: 3."), "{}", one.body);
    let topic = get(&address, "/topic?name=clicks").body;
    assert!(topic.contains(": lag 3"), "{topic}");
    assert_eq!(get(&address, "/topic?name=clock").status, 404);
    let found = get(&address, "/topics?search=LICK").body;
    assert!(found.contains("1 topic<") && found.contains(">clicks<"), "{found}");
}

#[test]
fn console_loads_no_external_resources() {
    let (_broker, address) = broker();
    let page = get(&address, "/");
    assert_eq!(page.status, 200);
    for header in ["content-security-policy: default-src 'none'; style-src 'self'", "no-store"] {
        assert!(page.head.contains(header), "{}", page.head);
    }
    assert!(!page.body.contains("http://") && !page.body.contains("https://"), "{}", page.body);
    assert!(get(&address, "/style.css").head.contains("content-type: text/css"));
}

#[tokio::test(flavor = "multi_thread")]
async fn console_and_metrics_show_the_start_offset_and_lag_of_a_share_group() {
    let (mut broker, address) = broker_with(&[("log.retention.ms", "-1")]);
    broker.restart_after(|data| {
        std::fs::remove_dir_all(data).and_then(|()| std::fs::create_dir(data)).expect("emptied");
        let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/share-groups/killed.tgz");
        let unpacked = Command::new("tar").args(["-xzf", archive, "-C"]).arg(data).status();
        assert!(unpacked.expect("tar runs").success());
    });
    let page = wait_for_text(&address, "/group?name=workers", "Total lag: 2.").await;
    assert!(page.contains("<h1>Share group ") && page.contains("Start offset"), "{page}");
    assert!(get(&address, "/groups").body.contains("Share group. <strong>Not consuming"));
    let metrics = get(&address, "/metrics").body;
    for (name, value) in [("start_offset", 1), ("lag", 2)] {
        let labels = r#"{group="workers",topic="jobs",partition="0"}"#;
        assert!(
            metrics.contains(&format!("kafka_sharegroup_{name}{labels} {value}\n")),
            "{metrics}"
        );
    }
}
