// Drives KafkaJS for `verdict torture --client`.
import { createInterface } from 'node:readline';
import kafkajs from 'kafkajs';

const TIMEOUT_MS = 10_000;
let producer, transaction, topic, sending;

/** @type {(promise: Promise<unknown> | undefined, ms: number) => Promise<unknown>} */
const within = (promise, ms) =>
  Promise.race([promise, new Promise((_, reject) => setTimeout(reject, ms, new Error('timed out')).unref())]);

/** @type {Record<string, (...words: string[]) => Promise<unknown>>} */
const commands = {
  async open(address, name) {
    await within(producer?.disconnect(), 1_000).catch(() => {});
    topic = name;
    const kafka = new kafkajs.Kafka({
      brokers: [address],
      logLevel: kafkajs.logLevel.NOTHING,
      requestTimeout: 1_500,
      retry: { initialRetryTime: 100 },
    });
    producer = kafka.producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1 });
    await producer.connect();
    // KafkaJS sends InitProducerId when the first transaction begins.
    transaction = await producer.transaction();
  },
  async begin() {
    transaction ??= await producer.transaction();
  },
  send(partition, value, waitMs) {
    const messages = [{ partition: Number(partition), value: Buffer.from(value, 'hex') }];
    sending = transaction.send({ topic, messages });
    return within(sending, Number(waitMs));
  },
  offset: (offset) =>
    transaction.sendOffsets({ consumerGroupId: topic, topics: [{ topic, partitions: [{ partition: 0, offset }] }] }),
  async commit() {
    await transaction.commit();
    transaction = undefined;
  },
  async abort() {
    // An abort does not cancel a send, whose next retry would be a valid batch of the next transaction.
    await sending?.catch(() => {});
    await transaction.abort();
    transaction = undefined;
  },
  close: () => producer.disconnect(),
};

for await (const line of createInterface({ input: process.stdin })) {
  const [command, ...words] = line.split(' ');
  try {
    await within(commands[command](...words), TIMEOUT_MS);
    console.log('ok');
  } catch (error) {
    console.log(`error ${JSON.stringify(String(error))}`);
  }
}
process.exit();
