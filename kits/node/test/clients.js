import { Kafka, logLevel } from "kafkajs";

/** Creates a Kafka client for the tests. */
export function connect(verdict) {
  return new Kafka({ brokers: [verdict.bootstrapServers], clientId: "test", logLevel: logLevel.NOTHING });
}

/** Creates a topic with one partition, unless it exists. */
export function create(verdict, topic) {
  return withAdmin(verdict, (admin) => admin.createTopics({ topics: [{ topic, numPartitions: 1 }] }));
}

/** Begins a transaction and writes one record. */
export async function begin(t, verdict, value) {
  await create(verdict, "receipts");
  const producer = connect(verdict).producer({ transactionalId: "payments", idempotent: true, maxInFlightRequests: 1 });
  await producer.connect();
  t.after(() => producer.disconnect());
  const transaction = await producer.transaction();
  await transaction.send({ topic: "receipts", messages: [{ value }] });
  return transaction;
}

/** Returns the last stable offset of partition 0, up to which a `read_committed` consumer can read. */
export async function lastStableOffset(verdict, topic) {
  const [{ offset }] = await withAdmin(verdict, (admin) => admin.fetchTopicOffsets(topic));
  return Number(offset);
}

/** Reads with `read_committed` until it has `count` values, and returns them. */
export async function committed(verdict, topic, count) {
  const reader = connect(verdict).consumer({ groupId: "reader" });
  await reader.connect();
  await reader.subscribe({ topic, fromBeginning: true });
  const values = [];
  await new Promise((resolve) => {
    reader.run({
      eachMessage: async ({ message }) => {
        values.push(message.value.toString());
        if (values.length === count) resolve();
      },
    });
  });
  await reader.disconnect();
  return values;
}

async function withAdmin(verdict, operation) {
  const admin = connect(verdict).admin();
  await admin.connect();
  const result = await operation(admin);
  await admin.disconnect();
  return result;
}
