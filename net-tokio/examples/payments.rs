//! A payment service with a common exactly-once bug, for `verdict rehearse` to find:
//!
//! ```sh
//! cargo build --features interop --example payments
//! verdict rehearse --from orders --to receipts -- target/debug/examples/payments
//! PAYMENTS=fixed verdict rehearse --from orders --to receipts -- target/debug/examples/payments
//! ```
//!
//! The service places a few orders, writes a receipt for each, and exits. A receipt and the offset
//! of its order are committed in one transaction.

use std::time::Duration;

use rdkafka::ClientConfig;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaResult;
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::producer::{BaseProducer, BaseRecord, Producer};
use rdkafka::topic_partition_list::{Offset, TopicPartitionList};

const ORDERS: i64 = 5;
/// The commit timeout, which is short because customers are waiting.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(30);

fn main() -> KafkaResult<()> {
    place_orders()?;
    // Restart after a failure, as a process supervisor would.
    while let Err(error) = charge_all() {
        eprintln!("restarting the payment service: {error}");
    }
    Ok(())
}

#[expect(clippy::disallowed_methods, reason = "the example is configured by environment variables")]
fn env_var(name: &str) -> String {
    std::env::var(name).unwrap_or_default()
}

fn client(id: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", env_var("KAFKA_BOOTSTRAP_SERVERS"))
        .set("client.id", id)
        // Reconnect to the known broker after an outage instead of bootstrapping again.
        .set("metadata.recovery.strategy", "none");
    config
}

fn place_orders() -> KafkaResult<()> {
    let shop: BaseProducer = client("shop").set("enable.idempotence", "true").create()?;
    for number in 0..ORDERS {
        let key = format!("order-{number}");
        let order = BaseRecord::to("orders").partition(0).key(&key).payload("12.50");
        shop.send(order).map_err(|(error, _)| error)?;
    }
    shop.flush(TIMEOUT)
}

/// Charges all orders that have not been charged yet.
fn charge_all() -> KafkaResult<()> {
    let orders: BaseConsumer = client("payments")
        .set("group.id", "payments")
        // A crashed member keeps its partitions until this timeout expires.
        .set("session.timeout.ms", "6000")
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest")
        .set("enable.auto.commit", "false")
        .create()?;
    orders.subscribe(&["orders"])?;
    let mut producer = new_producer()?;
    let mut done = charged_count(&orders)?;
    while done < ORDERS {
        let Some(order) = orders.poll(Duration::from_millis(200)) else { continue };
        let order = order?;
        if let Err(error) = charge(&producer, &orders, &order) {
            // This is the bug. A commit that timed out may have succeeded, in which case the code
            // below charges the order a second time. The fix is to restart and resume from the
            // committed offsets.
            if env_var("PAYMENTS") == "fixed" {
                return Err(error);
            }
            producer = new_producer()?;
            charge(&producer, &orders, &order)?;
        }
        done = order.offset() + 1;
    }
    Ok(())
}

/// Creates a producer, which fences any earlier producer with the same transactional id.
fn new_producer() -> KafkaResult<BaseProducer> {
    let producer: BaseProducer = client("payments").set("transactional.id", "payments").create()?;
    producer.init_transactions(TIMEOUT)?;
    Ok(producer)
}

/// Returns the number of charged orders, which is the group's committed offset.
fn charged_count(orders: &BaseConsumer) -> KafkaResult<i64> {
    let mut partition = TopicPartitionList::new();
    partition.add_partition("orders", 0);
    let committed = orders.committed_offsets(partition, TIMEOUT)?;
    let offset = committed.find_partition("orders", 0).map(|found| found.offset());
    Ok(if let Some(Offset::Offset(next)) = offset { next } else { 0 })
}

fn charge(
    producer: &BaseProducer,
    orders: &BaseConsumer,
    order: &BorrowedMessage<'_>,
) -> KafkaResult<()> {
    let group = orders.group_metadata().expect("the consumer has a group.id");
    let mut next = TopicPartitionList::new();
    next.add_partition_offset("orders", order.partition(), Offset::Offset(order.offset() + 1))?;
    producer.begin_transaction()?;
    let receipt = BaseRecord::to("receipts").key(order.key().unwrap_or_default());
    producer.send(receipt.payload("paid")).map_err(|(error, _)| error)?;
    producer.send_offsets_to_transaction(&next, &group, COMMIT_TIMEOUT)?;
    producer.commit_transaction(COMMIT_TIMEOUT)
}
