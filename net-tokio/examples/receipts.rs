//! A service that writes a receipt for each order and never exits, for `verdict rehearse --service`.
//!
//! Its argument selects a mistake: `offsets-outside`, `commit-first`, `read-uncommitted`,
//! `no-transactions`, `repeats-after-timeout`, or `late-refund`, which commits the offset of an order
//! with the key `refund` instead of the next one. `timestamps` adds a field that differs in each run.
//! `aborts-at-once` and `ignores-poll-errors` meet defects of librdkafka, and `flushes-before-abort` avoids the first.
//! Any other argument selects the correct behaviour. Further arguments set client properties, as
//! `NAME=VALUE`.
//!
//! If `BANK` has an address, the service also sends each key there, and waits for one byte.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer, PurgeConfig};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};
use verdict_transport::clock::wall_ms;

const TIMEOUT: Duration = Duration::from_secs(30);
const SHORT_TIMEOUT: Duration = Duration::from_secs(6);

#[expect(clippy::disallowed_methods, reason = "the example is configured by environment variables")]
fn client() -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", std::env::var("BROKERS").unwrap_or_default())
        // Reconnect to the known broker after an outage instead of bootstrapping again.
        .set("metadata.recovery.strategy", "none");
    config
}

fn with_arguments(config: &mut ClientConfig) -> &ClientConfig {
    for argument in std::env::args().skip(2) {
        let (name, value) = argument.split_once('=').expect("a property is NAME=VALUE");
        config.set(name, value);
    }
    config
}

fn pay(key: &[u8]) -> std::io::Result<()> {
    let Some(address) = std::env::var_os("BANK") else { return Ok(()) };
    let mut bank = TcpStream::connect(&*address.to_string_lossy())?;
    bank.write_all(&[key, b"\n"].concat())?;
    bank.read_exact(&mut [0])
}

fn new_producer(mode: &str) -> KafkaResult<BaseProducer> {
    let is_transactional = mode != "no-transactions";
    let mut config = client();
    if is_transactional {
        config.set("transactional.id", "receipts");
    }
    if mode == "repeats-after-timeout" {
        // The library then retries a request before the call times out, as the Java client does by default.
        config.set("socket.timeout.ms", "1000");
    }
    let producer: BaseProducer = with_arguments(&mut config).create()?;
    if is_transactional {
        producer.init_transactions(TIMEOUT)?;
    }
    Ok(producer)
}

fn poll<'a>(orders: &'a BaseConsumer, mode: &str) -> KafkaResult<Option<BorrowedMessage<'a>>> {
    match orders.poll(TIMEOUT) {
        // The consumer would never ask for its offsets again.
        Some(Err(error @ KafkaError::MessageConsumption(RDKafkaErrorCode::NotCoordinator)))
            if mode != "ignores-poll-errors" =>
        {
            Err(error)
        }
        polled => Ok(polled.and_then(Result::ok)),
    }
}

fn abort_a_draft(producer: &BaseProducer, mode: &str) -> KafkaResult<()> {
    producer.begin_transaction()?;
    let draft = BaseRecord::to("receipts").key("draft").payload("{}");
    producer.send(draft).map_err(|(error, _)| error)?;
    if mode == "flushes-before-abort" {
        producer.flush(TIMEOUT)?;
    }
    // This is the work that fails.
    producer.poll(Duration::from_millis(100));
    // The abort would discard the unsent record too, but this kind of producer must poll for its report.
    producer.purge(PurgeConfig::default().queue());
    producer.flush(TIMEOUT)?;
    producer.abort_transaction(TIMEOUT)
}

/// Any error ends the process, and its supervisor starts it again.
fn main() -> KafkaResult<()> {
    let mode = std::env::args().nth(1).unwrap_or_default();
    let is_transactional = mode != "no-transactions";
    let mut producer = new_producer(&mode)?;
    let mut config = client();
    config
        .set("group.id", "receipts")
        .set(
            "isolation.level",
            if mode == "read-uncommitted" { "read_uncommitted" } else { "read_committed" },
        )
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false");
    let orders: BaseConsumer = with_arguments(&mut config).create()?;
    orders.subscribe(&["orders"])?;
    loop {
        let Some(order) = poll(&orders, &mode)? else { continue };
        if matches!(mode.as_str(), "aborts-at-once" | "flushes-before-abort") {
            abort_a_draft(&producer, &mode)?;
        }
        let key = order.key().unwrap_or_default();
        println!("charging {}", String::from_utf8_lossy(key));
        pay(key).expect("the bank responds");
        let mut next = TopicPartitionList::new();
        let step = i64::from(mode != "late-refund" || key != b"refund");
        next.add_partition_offset(
            "orders",
            order.partition(),
            Offset::Offset(order.offset() + step),
        )?;
        if mode == "commit-first" {
            orders.commit(&next, CommitMode::Sync)?;
        }
        if is_transactional {
            producer.begin_transaction()?;
        }
        let receipt = format!(
            r#"{{"paid": true, "at": {}}}"#,
            if mode == "timestamps" { wall_ms() } else { 0 }
        );
        producer
            .send(BaseRecord::to("receipts").key(key).payload(&receipt))
            .map_err(|(error, _)| error)?;
        match mode.as_str() {
            "no-transactions" => producer.flush(TIMEOUT)?,
            "commit-first" | "offsets-outside" => producer.commit_transaction(TIMEOUT)?,
            _ => {
                let group = orders.group_metadata().expect("the consumer has a group.id");
                producer.send_offsets_to_transaction(&next, &group, TIMEOUT)?;
                if mode != "repeats-after-timeout" {
                    producer.commit_transaction(TIMEOUT)?;
                } else if producer.commit_transaction(SHORT_TIMEOUT).is_err() {
                    producer = new_producer(&mode)?;
                    orders.seek(
                        "orders",
                        order.partition(),
                        Offset::Offset(order.offset()),
                        TIMEOUT,
                    )?;
                }
            }
        }
        if mode == "offsets-outside" || !is_transactional {
            orders.commit(&next, CommitMode::Sync)?;
        }
    }
}
