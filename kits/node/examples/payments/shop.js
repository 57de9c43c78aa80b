import { connect, retry } from "./connect.js";

const ORDERS = 5;

/** Places the orders and returns the offset after the last one. */
export async function placeOrders() {
  const kafka = connect("shop");
  const admin = kafka.admin();
  const topics = ["orders", "receipts"].map((topic) => ({ topic, numPartitions: 1 }));
  await retry(() => admin.connect());
  await retry(() => admin.createTopics({ topics }));
  await admin.disconnect();

  const producer = kafka.producer({ idempotent: true });
  await retry(() => producer.connect());
  const messages = Array.from({ length: ORDERS }, (_, number) => ({ key: `order-${number}`, value: "12.50" }));
  const [{ baseOffset }] = await producer.send({ topic: "orders", messages });
  await producer.disconnect();
  return Number(baseOffset) + ORDERS;
}
