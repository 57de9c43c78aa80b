import { connect, retry } from "./connect.js";

const kafka = connect("payments");

/**
 * Charges all orders up to the offset `end`. Each order has its own transaction, which commits the receipt and the
 * `orders` offset atomically.
 */
export async function run(end, broken) {
  let producer = await newProducer();
  if ((await committed()) >= end) return;
  // After a lost response, kafkajs rejoins as a new member and must wait for its old member's session to time out.
  const consumer = kafka.consumer({ groupId: "payments", maxWaitTimeInMs: 500, sessionTimeout: 6000 });
  await consumer.connect();
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  await new Promise((resolve, reject) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || reject(payload.error));
    const eachMessage = async ({ message }) => {
      let next = Number(message.offset) + 1;
      try {
        await charge(producer, message);
      } catch (error) {
        console.log(`payments: ${message.key}: ${error}`);
        await producer.disconnect();
        // If this handler threw here, kafkajs would deliver the order again.
        producer = await retry(newProducer);
        next = broken ? Number(message.offset) : await retry(committed);
        consumer.seek({ topic: "orders", partition: 0, offset: String(next) });
      }
      if (next >= end) resolve();
    };
    consumer.run({ autoCommit: false, eachMessage }).catch(reject);
  });
  await consumer.disconnect();
  await producer.disconnect();
}

/**
 * Returns the offset of the first order that has not been charged.
 *
 * The broken version assumes that a commit without a response failed, and charges the order again. The commit may have
 * succeeded, and only the broker knows, so the fixed version fetches the committed offset.
 */
async function committed() {
  const admin = kafka.admin();
  await admin.connect();
  const [{ partitions }] = await admin.fetchOffsets({ groupId: "payments", topics: ["orders"] });
  await admin.disconnect();
  return Math.max(Number(partitions[0].offset), 0);
}

async function charge(producer, { key, value, offset }) {
  const transaction = await producer.transaction();
  await transaction.send({ topic: "receipts", messages: [{ key, value }] });
  const partitions = [{ partition: 0, offset: String(Number(offset) + 1) }];
  await transaction.sendOffsets({ consumerGroupId: "payments", topics: [{ topic: "orders", partitions }] });
  await transaction.commit();
}

/** Creates the producer that writes receipts. */
async function newProducer() {
  const producer = kafka.producer({ transactionalId: "payments", idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  // This fences the previous producer and commits or aborts its transaction.
  await (await producer.transaction()).abort();
  return producer;
}
