import assert from "node:assert/strict";
import test from "node:test";
import { VerdictBroker } from "verdict-broker";

test("deprecated names still work", async (t) => {
  const verdict = await VerdictBroker.for(t);
  const inject = t.mock.method(verdict, "inject");
  const filter = { client: "unused", nth: 2 };
  for (const [oldName, newName, ...args] of [
    ["loseAnswer", "loseResponse"],
    ["silenceAnswer", "withholdResponse"],
    ["delayAnswer", "delayResponse", 1000],
    ["refuse", "reject", "NOT_COORDINATOR"],
  ]) {
    const fault = await verdict[oldName]("EndTxn", ...args, filter);
    await verdict[newName]("EndTxn", ...args, filter);
    const [oldCall, newCall] = inject.mock.calls.slice(-2);
    assert.deepEqual(oldCall.arguments, newCall.arguments);
    assert.equal(await fault.struck(), false);
  }

  assert.equal(await (await verdict.order("advance 1", {})).struck(), true);
  await verdict.goOn();
  for (const topic of ["orders", "receipts"]) {
    await verdict.createTopic(topic);
    await verdict.produce(topic, [{ key: "order-1", value: "10" }]);
  }
  assert.equal((await verdict.judge("orders", "receipts")).holds, true);
});
