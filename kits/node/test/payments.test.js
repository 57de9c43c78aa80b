import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import test from "node:test";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";
import { VerdictBroker } from "verdict-broker";

const PAYMENTS = fileURLToPath(new URL("../examples/payments/index.js", import.meta.url));

test("broken service charges twice when a commit response is lost", async (t) => {
  const violations = await runAndCheck(t, "broken");
  assert.equal(violations.length, 1, violations.join("\n"));
  assert.match(violations[0], /order-2/);
});

test("fixed service charges once when a commit response is lost", async (t) => {
  assert.deepEqual(await runAndCheck(t, "fixed"), []);
});

async function runAndCheck(t, variant) {
  const verdict = await VerdictBroker.for(t);
  await verdict.loseResponse("EndTxn", { client: "payments", nth: 3 });
  const env = { ...process.env, KAFKA_BOOTSTRAP_SERVERS: verdict.bootstrapServers, PAYMENTS: variant };
  await promisify(execFile)(process.execPath, [PAYMENTS], { env, timeout: 60_000 });
  return (await verdict.check("orders", "receipts")).violations.map(({ what }) => what);
}
