/**
 * A Kafka broker for tests that can lose responses, crash and fence producers on demand.
 *
 * The kit is a single file with no dependencies other than Node. Copy it, or install the package.
 */

import { spawn } from "node:child_process";
import { request } from "node:http";
import { createInterface } from "node:readline";
import { text as readText } from "node:stream/consumers";

/** The timeout for broker startup. */
const START_TIMEOUT_MS = 30_000;

/**
 * Selects the request that a fault applies to: the `nth` one (by default the first) that matches the client.id,
 * transactional.id, group and partition. A partition, such as "orders-0", applies to Produce, Fetch, ListOffsets,
 * ShareFetch and ShareAcknowledge.
 * @typedef {{ client?: string, transactionalId?: string, group?: string, partition?: string, nth?: number }} RequestFilter
 */

/**
 * `brokers` is the number of brokers, from 1 (the default) to 9. They are named b0, b1, … and have one bootstrap
 * address. All other entries are Kafka properties.
 * @typedef {{ brokers?: number, [property: string]: string | number | undefined }} StartOptions
 */

/**
 * An injected fault. It fires once, when its trigger matches.
 * @typedef {object} Fault
 * @property {() => Promise<boolean>} fired Reports whether the fault has fired.
 * @property {(ms?: number) => Promise<void>} wait Resolves when the fault fires, or rejects after `ms` (default 10 s).
 * @property {() => Fault} optional Allows the test to end although the fault has not fired.
 */

/**
 * The result of an exactly-once check. `holds` is true if there are no violations, and `what` describes a violation.
 * @typedef {{ holds: boolean, summary: string, violations: { oracle: string, what: string }[] }} CheckResult
 */

/**
 * A key or a value. `read` returns a string for valid UTF-8 and otherwise a Buffer; `Buffer.from` accepts both.
 * @typedef {string | Uint8Array | null} Data
 */

/**
 * A record in a topic.
 * @typedef {object} TopicRecord
 * @property {Data} [key]
 * @property {Data} value Null is a tombstone.
 * @property {Record<string, Data> | { key: string, value: Data }[]} [headers] `read` returns the array form.
 * @property {number} [partition] By default, it is chosen from the key as the Java producer does.
 * @property {number} [timestamp] Milliseconds since the Unix epoch. By default, the current time.
 * @property {number} [offset] Set by `read` and ignored by `produce`.
 */

/** A dedicated Kafka broker, or cluster of brokers, that starts empty. All durations are in milliseconds. */
export class VerdictBroker {
  #control;
  #process;
  /** The faults that must fire before the test ends. */
  #required = new Set();
  /** Whether a fault that never fired fails the test. Otherwise it causes a warning. */
  strictFaults = process.env.VERDICT_STRICT_FAULTS !== "0";

  /**
   * Connects to a running broker.
   * @param {string} control the URL of its control API
   */
  static async at(control) {
    const broker = new VerdictBroker();
    broker.#control = control;
    /** The address that clients connect to. */
    broker.bootstrapServers = (await broker.#request("GET", "/broker")).bootstrap_servers;
    return broker;
  }

  /**
   * Starts a broker or a cluster. Runs the binary named by VERDICT_BINARY, or `verdict` from PATH.
   * @param {StartOptions} options
   */
  static async start({ brokers = 1, ...settings } = {}) {
    const serve = ["serve", "--ephemeral", "--listen", "127.0.0.1:0", "--control", "127.0.0.1:0"];
    if (brokers !== 1) serve.push("--brokers", String(brokers));
    const overrides = Object.entries(settings).flatMap(([name, value]) => ["-o", `${name}=${value}`]);
    // The stdin pipe closes when this process exits for any reason, which stops the broker.
    const child = spawn(process.env.VERDICT_BINARY || "verdict", [...serve, "--until-stdin-closes", ...overrides]);
    const broker = await VerdictBroker.at(await readControlUrl(child));
    broker.#process = child;
    // Let Node exit even if the caller never stops the broker.
    for (const handle of [child, ...child.stdio]) handle.unref();
    return broker;
  }

  /**
   * Starts a broker for one `node:test` test, and reports the broker's recent events if the test fails. Under
   * `verdict rehearse`, connects to the broker that the command started.
   * @param {import("node:test").TestContext} test
   * @param {StartOptions} options
   */
  static async for(test, options = {}) {
    const controlUrl = process.env.VERDICT_CONTROL;
    const broker = await (controlUrl ? VerdictBroker.at(controlUrl) : VerdictBroker.start(options));
    test.after(async () => {
      if (test.error) {
        broker.#required.clear();
        for (const line of ["recent Verdict events:", ...formatEvents(await broker.events(40))]) test.diagnostic(line);
      }
      await broker.stop();
    });
    return broker;
  }

  /**
   * Creates a topic.
   * @param {string} name
   * @param {number} partitions
   * @param {Record<string, string>} config topic properties, such as `{ "cleanup.policy": "compact" }`
   */
  async createTopic(name, partitions = 1, config = {}) {
    await this.#request("POST", "/topics", { name, partitions, config });
  }

  /**
   * Appends records to an existing topic. Injected faults do not apply to these requests.
   * @param {string} topic
   * @param {TopicRecord[]} records
   */
  async produce(topic, records) {
    await this.#request("POST", `/topics/${encodeURIComponent(topic)}/records`, { records: records.map(encodeRecord) });
  }

  /**
   * Returns the records that a `read_committed` consumer can read, ordered by partition and offset.
   * @param {string} topic
   * @returns {Promise<Required<TopicRecord>[]>}
   */
  async read(topic) {
    return (await this.#request("GET", `/topics/${encodeURIComponent(topic)}/records`)).records.map(decodeRecord);
  }

  /**
   * Resolves when the group's committed offsets are past all committed records that the topic has now. Rejects if the
   * topic has no records or the timeout expires. The broker waits at most 10 minutes.
   * @param {string} group
   * @param {string} topic
   */
  async waitUntilConsumed(group, topic, timeoutMs = 30_000) {
    await this.#request("POST", `/groups/${encodeURIComponent(group)}/wait`, { topic, wait_ms: timeoutMs });
  }

  /** Handles a request of `api`, such as "EndTxn", then closes the connection without responding. */
  loseResponse(api, /** @type {RequestFilter} */ filter = {}) {
    return this.#injectForApi("lose-response", "response", api, filter);
  }

  /** Handles the request, then sends nothing more on the connection. It stays open, so the client times out. */
  withholdResponse(api, /** @type {RequestFilter} */ filter = {}) {
    return this.#injectForApi("hang-response", "response", api, filter);
  }

  /** Closes the connection before the broker handles the request. */
  loseRequest(api, /** @type {RequestFilter} */ filter = {}) {
    return this.#injectForApi("lose-request", "request", api, filter);
  }

  /** Delays the response by `ms`. */
  delayResponse(api, ms, /** @type {RequestFilter} */ filter = {}) {
    return this.#injectForApi(`delay-response ${ms}`, "response", api, filter);
  }

  /** Responds with `error`, such as "NOT_COORDINATOR", without handling the request. */
  reject(api, error, /** @type {RequestFilter} */ filter = {}) {
    return this.#injectForApi(`reject ${error}`, "request", api, filter);
  }

  /** Pauses the broker at `mark`, a named point in its code such as "txn.prepare.persisted", until `resume()`. */
  holdAt(mark) {
    return this.inject("block", { mark });
  }

  /**
   * Injects any fault that the control API supports, such as `inject("disk-full", { disk: "WriteSync" })`.
   * @param {string} action
   * @param {Record<string, string | boolean | undefined>} at the trigger. Without one, the fault is applied immediately.
   * @param {number} nth
   * @returns {Promise<Fault>}
   */
  async inject(action, at = {}, nth = 1) {
    const spec = { at, nth, do: action };
    const { fault } = await this.#request("POST", "/faults", spec);
    const status = (ms = 0) => this.#request("GET", `/faults/${fault}?wait_ms=${ms}`);
    const required = { spec, status };
    this.#required.add(required);
    const handle = {
      fired: async () => (await status()).fired,
      optional: () => {
        this.#required.delete(required);
        return handle;
      },
      wait: async (ms = 10_000) => {
        const { fired, reason } = await status(ms);
        if (fired) return;
        const recent = formatEvents(await this.events(20)).join("\n");
        throw new Error(`fault did not fire: ${JSON.stringify(spec)}${formatReason(reason)}. Recent broker events:\n${recent}`);
      },
    };
    return handle;
  }

  /** Reports the faults that are not optional and have not fired. `stop()` calls it. */
  async checkFaults() {
    const faults = [...this.#required];
    this.#required.clear();
    // The broker rejects the request if the fault was removed through the control API. Only a socket error has a code.
    const unknown = (/** @type {{code?: string}} */ { code }) => code && "cannot be checked, because the broker does not respond";
    const unfired = (/** @type {{fired: boolean, reason?: string}} */ { fired, reason }) =>
      !fired && `never fired${formatReason(reason)}`;
    const problems = await Promise.all(faults.map((fault) => fault.status().then(unfired, unknown)));
    const missing = faults.flatMap(({ spec }, i) => (problems[i] ? [`fault ${JSON.stringify(spec)} ${problems[i]}`] : []));
    if (missing.length === 0) return;
    const message = `${missing.join("; ")}. Correct the trigger, or call optional() on the fault.`;
    if (this.strictFaults) throw new Error(message);
    process.emitWarning(message);
  }

  /** Resumes everything that `holdAt` or another `block` fault has paused. */
  async resume() {
    await this.#request("POST", "/continue");
  }

  /** Simulates a power failure of all brokers. Resolves when they are ready again, on the same port. */
  async crash(downMs = 50) {
    await this.#request("POST", "/crash", { down_ms: downMs });
  }

  /** Shuts all brokers down cleanly and starts them. Resolves when they are ready again, on the same port. */
  async restart() {
    await this.#request("POST", "/restart");
  }

  /** Advances the broker's clock immediately: transactions and group sessions time out, and records expire. */
  async advance(ms) {
    await this.#request("POST", "/advance", { ms });
  }

  /** Removes all members of a consumer group. They lose their partitions immediately. */
  async removeMembers(group) {
    await this.#request("POST", `/groups/${encodeURIComponent(group)}/remove`);
  }

  /**
   * Returns the broker number of each leader and coordinator, or an empty object for a single broker. The keys have the
   * forms "leader(orders-0)", "coordinator(transaction:ID)" and "coordinator(group:ID)".
   * @returns {Promise<Record<string, number>>}
   */
  async roles() {
    return (await this.#request("GET", "/broker")).roles;
  }

  /** Returns the broker's most recent events, oldest first. */
  events(last = 500_000) {
    return this.#request("GET", `/events?last=${last}`);
  }

  /**
   * Checks that the broker and the application kept exactly-once semantics. Each record in `inputTopic` must have
   * exactly one record with the same key in `outputTopic`. Rejects if a topic name is missing or empty.
   * @param {string} inputTopic
   * @param {string} outputTopic
   * @returns {Promise<CheckResult>}
   */
  async check(inputTopic, outputTopic) {
    if (!inputTopic || !outputTopic) {
      const got = `${JSON.stringify(inputTopic)} and ${JSON.stringify(outputTopic)}`;
      throw new TypeError(`check needs an input and an output topic, got ${got}`);
    }
    return this.#request("GET", `/verdict?${new URLSearchParams({ from: inputTopic, to: outputTopic })}`);
  }

  /** Reports the faults that never fired, and stops the broker if this object started it. */
  async stop() {
    try {
      await this.checkFaults();
    } finally {
      await this.#stopProcess();
    }
  }

  async #stopProcess() {
    const child = this.#process;
    if (!child || child.exitCode !== null || child.signalCode !== null) return;
    const exited = new Promise((resolve) => child.once("exit", resolve));
    child.ref();
    child.kill();
    const killTimer = setTimeout(() => child.kill("SIGKILL"), 10_000);
    await exited;
    clearTimeout(killTimer);
  }

  #injectForApi(action, direction, api, { client, transactionalId, group, partition, nth }) {
    return this.inject(action, { [direction]: api, client, id: transactionalId, group, partition }, nth);
  }

  async #request(method, path, body) {
    // Unlike fetch, which fails after 5 minutes, node:http has no timeout that could end a long wait early.
    const response = await new Promise((resolve, reject) => {
      request(this.#control + path, { method }, resolve).on("error", reject).end(body && JSON.stringify(body));
    });
    const text = await readText(response);
    const json = text && JSON.parse(text);
    if (response.statusCode >= 400) throw new Error(json.error);
    return json;
  }
}

/** Returns the URL of the control API, which the broker prints when it is ready. */
async function readControlUrl(child) {
  let log = "";
  child.stderr.setEncoding("utf8").on("data", (text) => (log += text));
  child.once("error", (error) => (log += error));
  const killTimer = setTimeout(() => child.kill("SIGKILL"), START_TIMEOUT_MS);
  try {
    for await (const line of createInterface(child.stdout)) {
      const [, control] = line.match(/^control on (\S+)/) ?? [];
      if (control) return control;
    }
    throw new Error(`verdict failed to start:\n${log}`);
  } finally {
    clearTimeout(killTimer);
  }
}

/** Converts a record or a header to its JSON form, which has binary data in base64. */
function encodeRecord({ key, value, headers, ...rest }) {
  const field = (name, data) =>
    data instanceof Uint8Array ? { [`${name}_base64`]: Buffer.from(data).toString("base64") } : { [name]: data };
  if (headers && !Array.isArray(headers)) headers = Object.entries(headers).map(([key, value]) => ({ key, value }));
  return { ...field("key", key), ...field("value", value), headers: headers?.map(encodeRecord), ...rest };
}

/** Converts a record or a header from its JSON form. */
function decodeRecord({ key_base64, value_base64, ...record }) {
  if (key_base64) record.key = Buffer.from(key_base64, "base64");
  if (value_base64) record.value = Buffer.from(value_base64, "base64");
  if (record.headers) record.headers = record.headers.map(decodeRecord);
  return record;
}

/**
 * Formats the reason why a fault could not be applied at its trigger, if there is one.
 * @param {string | undefined} reason
 * @returns {string}
 */
function formatReason(reason) {
  return reason ? `: ${reason}` : "";
}

/** Formats the events, one per line. The events of a cluster have a column for the broker. */
function formatEvents(events) {
  const noBroker = events.some((event) => "broker" in event) ? ["  "] : [];
  return events.map(({ number: _number, at_us, broker, event, client = "", api = "", ...rest }) => {
    const at = (at_us / 1e6).toFixed(6).padStart(12);
    const details = Object.entries(rest).map(([name, value]) => `${name}=${value}`);
    const brokerColumn = broker === undefined ? noBroker : [`b${broker}`];
    return [at, ...brokerColumn, event.padEnd(9), client.padEnd(20), api.padEnd(20), ...details].join(" ");
  });
}
