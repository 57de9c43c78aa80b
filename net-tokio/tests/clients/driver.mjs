// Drives KafkaJS for `verdict torture --client`, or with default settings for disruptions.py: driver.mjs [PORT]
import { createServer } from 'node:net';
import { createInterface } from 'node:readline';
import kafkajs from 'kafkajs';

const port = process.argv[2];
// disruptions.py detects a stall by itself, before this timeout.
const TIMEOUT_MS = port ? 600_000 : 10_000;
const TUNING = port ? {} : { requestTimeout: 1_500, retry: { initialRetryTime: 100 } };

/** @type {(promise: Promise<unknown> | undefined, ms: number) => Promise<unknown>} */
const within = (promise, ms) =>
  Promise.race([promise, new Promise((_, reject) => setTimeout(reject, ms, new Error('timed out')).unref())]);

/** @type {(address: string) => kafkajs.Kafka} */
const client = (address) => new kafkajs.Kafka({ brokers: address.split(','), logLevel: kafkajs.logLevel.NOTHING, ...TUNING });

/** @type {() => Record<string, (...words: string[]) => Promise<unknown>>} */
function session() {
  let producer, consumer, transaction, topic, sending;
  const received = [];
  const crashes = [];
  return {
    async open(address, name) {
      await within(producer?.disconnect(), 1_000).catch(() => {});
      topic = name;
      producer = client(address).producer({ transactionalId: topic, idempotent: true, maxInFlightRequests: 1 });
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
    async subscribe(address, name, groupId) {
      topic = name;
      consumer = client(address).consumer({ groupId });
      consumer.on(consumer.events.CRASH, (event) => crashes.push(event.payload.error));
      await consumer.subscribe({ topic, fromBeginning: true });
      await consumer.run({ autoCommit: false, eachMessage: async ({ message }) => void received.push(message.offset) });
    },
    async poll() {
      if (crashes.length > 0) throw crashes.shift();
      return received.splice(0);
    },
    store: (offset) => consumer.commitOffsets([{ topic, partition: 0, offset }]),
  };
}

/** @type {(input: NodeJS.ReadableStream, output: NodeJS.WritableStream) => Promise<void>} */
async function serve(input, output) {
  const commands = session();
  for await (const line of createInterface({ input })) {
    const [command, ...words] = line.split(' ');
    try {
      const result = await within(commands[command](...words), TIMEOUT_MS);
      output.write(command === 'poll' ? `ok ${result.join(' ')}\n` : 'ok\n');
    } catch (error) {
      output.write(`error ${JSON.stringify(String(error))}\n`);
    }
  }
}

if (port) {
  createServer((socket) => serve(socket, socket)).listen(Number(port), '127.0.0.1');
} else {
  await serve(process.stdin, process.stdout);
  process.exit();
}
