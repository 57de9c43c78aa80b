// Creates, fills, reads and checks topics through the control API.

import assert from "node:assert/strict";
import test from "node:test";
import { VerdictBroker } from "verdict-broker";
import { connect } from "./clients.js";

test("records round trip", async (t) => {
  const verdict = await VerdictBroker.for(t);
  await verdict.createTopic("orders", 2, { "retention.ms": "-1" });
  const text = { key: "é", value: "", headers: { a: "b" }, partition: 0, timestamp: 1000 };
  const tombstone = { value: null, partition: 0, timestamp: 1000 };
  const headers = [
    { key: "a", value: Buffer.of(0x80) },
    { key: "a", value: null },
  ];
  const binary = { key: Buffer.of(0xff), value: Buffer.of(0, 0xfe), headers, partition: 1, timestamp: 1000 };
  await verdict.produce("orders", [binary, text, tombstone]);

  assert.deepEqual(await verdict.read("orders"), [
    { ...text, headers: [{ key: "a", value: "b" }], offset: 0 },
    { ...tombstone, key: null, headers: [], offset: 1 },
    { ...binary, offset: 0 },
  ]);
  await assert.rejects(verdict.read("a/b c"), /topic a\/b c does not exist/);
});

test("wait needs committed offsets, and check needs topics", async (t) => {
  const verdict = await VerdictBroker.for(t);
  await verdict.createTopic("orders");
  await verdict.produce("orders", [{ key: "order-1", value: "10" }]);
  await assert.rejects(verdict.waitUntilConsumed("a/b c", "orders", 50), /group a\/b c has not consumed offset 0/);

  const consumer = connect(verdict).consumer({ groupId: "a/b c", maxWaitTimeInMs: 50 });
  try {
    await consumer.subscribe({ topic: "orders", fromBeginning: true });
    await consumer.run({ eachMessage: async () => {} });
    await verdict.waitUntilConsumed("a/b c", "orders");
  } finally {
    await consumer.disconnect();
  }

  const result = await verdict.check("ordrs", "reciepts");
  assert.equal(result.holds, false);
  assert.match(result.violations[0].what, /nothing to check/);
  for (const topics of [[], ["orders"], [undefined, "receipts"], ["orders", ""]]) {
    await assert.rejects(verdict.check(...topics), /needs an input and an output topic/);
  }
});
