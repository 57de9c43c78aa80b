// Injects faults into kafkajs transactions and checks the outcome.

import assert from "node:assert/strict";
import { once } from "node:events";
import test from "node:test";
import { VerdictBroker } from "verdict-broker";
import { begin, committed, lastStableOffset } from "./clients.js";

test("commit takes effect when the response is lost, although kafkajs reports an error", async (t) => {
  const verdict = await VerdictBroker.for(t);
  const transaction = await begin(t, verdict, "order 1");
  const fault = await verdict.loseResponse("EndTxn", { transactionalId: "payments" });

  await assert.rejects(transaction.commit(), { name: "KafkaJSConnectionClosedError" });

  await fault.wait();
  assert.deepEqual(await committed(verdict, "receipts", 1), ["order 1"]);
});

test("fault that never fired causes only a warning with VERDICT_STRICT_FAULTS=0", async (t) => {
  process.env.VERDICT_STRICT_FAULTS = "0";
  t.after(() => delete process.env.VERDICT_STRICT_FAULTS);
  const verdict = await VerdictBroker.for(t);
  await verdict.loseResponse("EndTxn", { transactionalId: "paymnets" });
  const warned = once(process, "warning");
  await verdict.checkFaults();
  assert.match((await warned)[0].message, /paymnets.* never fired/);
});

test("fault that never fired fails its test", async (t) => {
  const verdict = await VerdictBroker.for(t);
  (await verdict.loseResponse("EndTxn")).optional();
  await verdict.checkFaults();
  await verdict.loseResponse("EndTxn");
  await assert.rejects(verdict.stop(), /never fired/);
});

test("producer is fenced after the transaction timeout", async (t) => {
  const verdict = await VerdictBroker.for(t);
  const transaction = await begin(t, verdict, "too late");

  await verdict.advance(15 * 60_000);

  await assert.rejects(transaction.commit(), { type: /PRODUCER_FENCED|INVALID_PRODUCER_EPOCH/ });
  // The consumer skips the aborted record.
  await (await begin(t, verdict, "in time")).commit();
  assert.deepEqual(await committed(verdict, "receipts", 1), ["in time"]);
});

test("commit is invisible until the markers are written", async (t) => {
  const verdict = await VerdictBroker.for(t);
  const transaction = await begin(t, verdict, "order 1");
  const held = await verdict.holdAt("txn.prepare.persisted");
  await transaction.commit();
  await held.wait();
  assert.equal(await lastStableOffset(verdict, "receipts"), 0);

  await verdict.resume();

  assert.deepEqual(await committed(verdict, "receipts", 1), ["order 1"]);
});

test("prepared commit survives a crash", async (t) => {
  const verdict = await VerdictBroker.for(t);
  const transaction = await begin(t, verdict, "order 1");
  const held = await verdict.holdAt("txn.prepare.persisted");
  await transaction.commit();
  await held.wait();

  await verdict.crash();

  assert.deepEqual(await committed(verdict, "receipts", 1), ["order 1"]);
});

test("each method injects its fault", async (t) => {
  const verdict = await VerdictBroker.for(t);
  const inject = t.mock.method(verdict, "inject");
  for (const [action, method, ...args] of [
    ["lose-request", "loseRequest", "EndTxn"],
    ["lose-response", "loseResponse", "EndTxn"],
    ["hang-response", "withholdResponse", "EndTxn"],
    ["delay-response 2000", "delayResponse", "EndTxn", 2_000],
    ["reject NOT_COORDINATOR", "reject", "EndTxn", "NOT_COORDINATOR"],
    ["block", "holdAt", "txn.prepare.persisted"],
  ]) {
    const fault = await verdict[method](...args);
    assert.equal(inject.mock.calls.at(-1).arguments[0], action);
    assert.equal(await fault.optional().fired(), false);
  }
  assert.equal(await (await verdict.inject("advance-clock 1", {})).fired(), true);
});

test("fault with an unknown API is rejected", async (t) => {
  const verdict = await VerdictBroker.for(t);
  await assert.rejects(verdict.loseResponse("EndTransaction"), /EndTransaction/);
});

test("wait times out with recent events when the fault does not fire", async (t) => {
  const verdict = await VerdictBroker.for(t);
  const fault = (await verdict.loseResponse("EndTxn")).optional();
  await assert.rejects(fault.wait(100), /did not fire(.|\n)*ready/);
});

test("startup error names the invalid property", async () => {
  await assert.rejects(VerdictBroker.start({ "num.partitions": "many" }), /num\.partitions/);
});
