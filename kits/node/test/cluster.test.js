// Moves roles and stops brokers of a cluster under kafkajs transactions.

import assert from "node:assert/strict";
import test from "node:test";
import { VerdictBroker } from "verdict-broker";
import { begin, committed } from "./clients.js";

for (const [action, role] of [
  ["move-coordinator payments", "coordinator(transaction:payments)"],
  ["move-leader receipts-0", "leader(receipts-0)"],
]) {
  test(`transaction survives ${action}`, async (t) => {
    const verdict = await VerdictBroker.for(t, { brokers: 3 });
    const transaction = await begin(t, verdict, "order 1");
    const before = (await verdict.roles())[role];
    const fault = await verdict.inject(action, { request: "Produce" });

    await transaction.send({ topic: "receipts", messages: [{ value: "order 2" }] });
    await transaction.commit();

    assert.equal(await fault.fired(), true);
    assert.equal((await verdict.roles())[role], (before + 1) % 3);
    assert.deepEqual(await committed(verdict, "receipts", 2), ["order 1", "order 2"]);
  });
}

test("kafkajs does not retry a commit that reaches the former coordinator", async (t) => {
  const verdict = await VerdictBroker.for(t, { brokers: 3 });
  const transaction = await begin(t, verdict, "order 1");
  await verdict.inject("move-coordinator payments", { request: "EndTxn" });

  await assert.rejects(transaction.commit(), { type: "NOT_COORDINATOR_FOR_GROUP" });

  await assert.rejects(transaction.commit(), /once ended/);
  assert.deepEqual(await verdict.read("receipts"), []);
});

test("new client reaches the cluster while the first broker is down", async (t) => {
  const verdict = await VerdictBroker.for(t, { brokers: 3 });
  await verdict.createTopic("receipts");
  await verdict.inject("crash-broker b0 60000");

  await (await begin(t, verdict, "order 1")).commit();

  assert.deepEqual(await committed(verdict, "receipts", 1), ["order 1"]);
  assert.ok(!Object.values(await verdict.roles()).includes(0));
});

test("partition filter skips other partitions", async (t) => {
  const verdict = await VerdictBroker.for(t, { brokers: 3 });
  const other = (await verdict.delayResponse("Produce", 1, { partition: "receipts-1" })).optional();
  const written = await verdict.delayResponse("Produce", 1, { partition: "receipts-0" });
  await begin(t, verdict, "order 1");
  assert.deepEqual([await other.fired(), await written.fired()], [false, true]);
});

test("inapplicable fault shows its reason", async (t) => {
  const verdict = await VerdictBroker.for(t, { brokers: 3 });
  const transaction = await begin(t, verdict, "order 1");
  const fault = await verdict.inject("move-leader receipts-0 leader(receipts-0)", { request: "EndTxn" });
  await transaction.commit();
  await assert.rejects(fault.wait(0), /did not fire.*: the broker already had the role/);
  await assert.rejects(verdict.checkFaults(), /never fired: the broker already had the role/);
});

test("recent events name the broker", async (t) => {
  const verdict = await VerdictBroker.for(t, { brokers: 3 });
  await verdict.createTopic("receipts");
  await verdict.inject("shutdown b2 60000");
  const fault = (await verdict.loseResponse("EndTxn")).optional();
  await assert.rejects(fault.wait(0), /b\d role +role=leader\(receipts-0\).*b2 stopping/s);
});

test("default is one broker without roles", async (t) => {
  const verdict = await VerdictBroker.for(t);
  await verdict.createTopic("receipts");
  assert.deepEqual(await verdict.roles(), {});
});

test("startup error names the invalid option", async () => {
  await assert.rejects(VerdictBroker.start({ brokers: 0 }), /--brokers/);
  await assert.rejects(VerdictBroker.start({ brokers: 3, "num.partitions": "many" }), /num\.partitions/);
});
