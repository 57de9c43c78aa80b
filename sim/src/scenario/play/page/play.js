// Shows the state of a session and sends the user's steps to the server. All text from the server is
// inserted as text, never as markup.
"use strict";

const byId = (id) => document.getElementById(id);
const element = (tag, className, ...children) => {
  const made = Object.assign(document.createElement(tag), { className });
  made.append(...children.filter(Boolean));
  return made;
};
const fill = (id, children, ifEmpty) =>
  byId(id).replaceChildren(...(children.length > 0 ? children : [element("p", "faint", ifEmpty)]));
const badge = (text, tone = "") => element("span", `badge ${tone}`, text);
const seconds = (us) => `${(us / 1e6).toFixed(3)} s`;
const records = (ids) => ids.map((id) => state.world.record_names[id] ?? `record ${id}`).join(", ");
const partitionName = (at) => state.world.partition_names[at];

// Returns a button that takes a step. It is disabled if there is a reason against the step.
const stepButton = (label, step, reasonAgainst = null) => {
  const button = element("button", "", label);
  button.dataset.step = step;
  button.disabled = Boolean(reasonAgainst);
  button.title = reasonAgainst || step;
  return button;
};

let state = null;

const isFenced = (producer) => ["PRODUCER_FENCED", "INVALID_PRODUCER_EPOCH"].includes(producer.error);
// A zombie does not know yet that another instance has a later epoch.
const isZombie = (producer) => producer.epoch !== null && state.world.clients.some(({ producer: other }) =>
  other?.producer_id === producer.producer_id && other.epoch > producer.epoch);

const producerButtons = (name, producer) => {
  const isTransactional = producer.transactional_id !== null;
  const closed = isTransactional && !producer.ends_in_transaction && "Begin a transaction first.";
  const sends = state.world.partitions.map((_, at) =>
    stepButton(`send ${partitionName(at)}`, `${name}: send p${at}`, closed));
  if (!isTransactional) return sends;
  return [
    stepButton("begin", `${name}: begin`, !closed && "A transaction is already open."),
    ...sends,
    stepButton("commit", `${name}: commit`, closed),
    stepButton("abort", `${name}: abort`, closed),
  ];
};

const memberBadge = (name, member) => {
  if (member.is_stopped) return badge("stopped", "bad");
  if (member.is_waiting) return badge("not running", "warn");
  const group = state.world.groups.find((it) => it.name === member.group);
  const isRemoved = member.generation !== null && group && !group.members.some((it) => it.client === name);
  return isRemoved && badge("zombie", "warn");
};

// Shows what a member believes. The coordinator may know better.
const memberCard = (name, member) => {
  const isDown = (member.is_stopped || member.is_waiting) && "It is not running.";
  const isIdle = isDown || (member.is_paused && "It is paused.");
  const membership = member.is_manual ? "assigns its own partitions"
    : member.generation === null ? `not in group ${member.group}`
    : `generation ${member.generation} of group ${member.group}`;
  const positions = member.positions.map(({ partition, offset }) =>
    `${partitionName(partition)}${offset === null ? "" : ` at offset ${offset}`}`);
  const producers = member.producers.map(([id, epoch]) => `transactional ID ${id}, epoch ${epoch}`);
  return element("div", "card",
    element("div", "row", element("b", "", name), member.is_paused && badge("paused", "warn"), memberBadge(name, member)),
    element("p", "", membership, member.transaction !== null && `, in transaction ${member.transaction}`),
    element("p", "faint", [positions.length > 0 ? `reads ${positions.join(", ")}` : "no partitions", ...producers].join(" · ")),
    element("div", "row",
      member.is_paused ? stepButton("resume", `resume-client ${name}`) : stepButton("pause", `pause-client ${name}`, isDown),
      stepButton("crash", `crash-client ${name}`, isIdle),
      member.is_service && stepButton("fail", `fail-batch ${name}`, isIdle || (!member.can_fail && "It has no batch.")),
      member.is_service && stepButton("new instance", `new-instance ${name}`)));
};

const groupCard = (group) => {
  const offsets = (all) => all.map(({ partition, offset, producer_id: id }) =>
    `${partitionName(partition)} at ${offset}${id === null ? "" : ` (producer ${id})`}`).join(", ") || "none";
  const members = group.members.map(({ client, partitions }) =>
    `${client ?? "a former process"}: ${partitions.map(partitionName).join(", ") || "no partitions"}`);
  return element("div", "card",
    element("div", "row", element("b", "", group.name), badge(group.state, group.state === "Stable" ? "good" : "warn"),
      element("span", "faint", `on b${group.broker} · generation ${group.generation}`)),
    members.length > 0 && element("p", "", members.join(" · ")),
    element("p", "", `committed: ${offsets(group.committed)} · pending: ${offsets(group.pending)}`));
};

const clientCard = ({ name, description, producer, member }) => {
  if (member) return memberCard(name, member);
  const head = element("div", "row", element("b", "", name));
  if (!producer) return element("div", "card", head, element("p", "faint", description));
  if (producer.error) head.append(badge(producer.error, isFenced(producer) ? "bad" : "warn"));
  else if (isZombie(producer)) head.append(badge("zombie", "warn"));
  head.append(element("span", "fill"));
  if (producer.transactional_id !== null) head.append(stepButton("new instance", `new-instance ${name}`));
  const identity = producer.epoch !== null ? `producer ${producer.producer_id}, epoch ${producer.epoch}`
    : isFenced(producer) ? "fenced; its next call restarts it" : "no epoch yet";
  const sequences = Object.entries(producer.sequences).map(([at, next]) => `${next} for ${partitionName(at)}`);
  const details = [
    producer.transactional_id !== null && `transactional ID ${producer.transactional_id}`,
    sequences.length > 0 && `next sequence ${sequences.join(", ")}`,
    producer.queued > 0 && `${producer.queued} queued call${producer.queued > 1 ? "s" : ""}`,
  ];
  return element("div", "card", head,
    element("p", "", identity, producer.transaction !== null && `, in transaction ${producer.transaction}`),
    element("p", "faint", details.filter(Boolean).join(" · ")),
    element("div", "row", ...producerButtons(name, producer)));
};

const messageCard = (message) => {
  const { name, delayed_until_us: until } = message;
  const [, target, direction] = name.split(" ");
  const delay = target === "disk" ? "stall" : `delay-${direction}`;
  return element("div", `card ${message.kind}`,
    element("div", "row", element("b", "", `${message.from} → ${message.to}`), element("span", "fill", message.text)),
    (message.detail || until !== null) && element("div", "row", element("span", "faint fill", message.detail),
      until !== null && badge(`delayed until ${seconds(until)}`, "warn")),
    element("div", "row",
      stepButton("deliver", `deliver ${name}`, message.cannot_deliver),
      stepButton("lose", `lose-${direction} ${name}`, message.cannot_drop),
      stepButton("delay", `${delay} ${name} by ${byId("delay").value}`),
      stepButton("duplicate", `duplicate-request ${name}`, message.cannot_duplicate)));
};

const brokerRow = (broker, at) => {
  const action = broker.state === "down" ? "start" : "crash";
  const tone = { running: "good", recovering: "warn" }[broker.state] ?? "bad";
  return element("div", "row", element("b", "", `b${at}`), badge(broker.state, tone),
    stepButton(action, `${action}-broker b${at}`), broker.error);
};

const transactionTable = (transactions) => {
  const row = (tag, cells) => element("tr", "", ...cells.map((cell) => element(tag, "", cell)));
  const tones = { Ongoing: "warn", CompleteCommit: "good", CompleteAbort: "bad" };
  return element("table", "",
    row("th", ["ID", "state", "producer", "epoch", "partitions", "timeout", "broker"]),
    ...transactions.map((txn) => row("td", [
      txn.transactional_id, badge(txn.state, tones[txn.state]), `${txn.producer_id}`, `${txn.epoch}`,
      txn.partitions.join(", ") || "none", `${txn.timeout_ms / 1000} s`, `b${txn.broker}`,
    ])));
};

const batchBox = (batch, isPending) => {
  const marker = { "commit-marker": "COMMIT", "abort-marker": "ABORT" }[batch.state];
  const offsets = batch.last > batch.base ? `${batch.base}-${batch.last}` : batch.base;
  const box = element("div", `batch ${batch.state} ${isPending ? "pending" : ""}`,
    `${offsets}: `, element("b", "", marker ?? records(batch.records)),
    element("small", "", `pid ${batch.producer_id} epoch ${batch.epoch}`, !marker && ` seq ${batch.sequence}`));
  box.title = `${batch.state.replace("-", " ")}${isPending ? ", not yet durable" : ""}`;
  return box;
};

// Returns the batches of a log, with the last stable offset and the high watermark between them.
const logRow = (partition) => {
  const log = element("div", "log");
  const addBounds = (offset) => {
    const names = [offset === partition.last_stable && "LSO", offset === partition.high_watermark && "HW"];
    if (names.some(Boolean)) log.append(element("div", "bound", names.filter(Boolean).join("\n")));
  };
  let next = partition.batches[0]?.base ?? 0;
  if (next > 0) log.append("…");
  for (const batch of partition.batches) {
    addBounds(batch.base);
    log.append(batchBox(batch, batch.base >= partition.high_watermark));
    next = batch.last + 1;
  }
  if (next < partition.end) {
    addBounds(next);
    const offsets = next + 1 < partition.end ? `${next}-${partition.end - 1}` : next;
    log.append(element("div", "batch pending", `${offsets}: `, element("small", "", "not readable yet")));
  }
  addBounds(partition.end);
  return log;
};

const partitionCard = (partition, at) => {
  const head = element("div", "row", element("b", "", partitionName(at)));
  if (!partition) {
    head.append(badge("offline", "bad"));
    return element("div", "card", head);
  }
  head.append(element("span", "faint", `on b${partition.leader} · last stable offset (LSO) ${partition.last_stable}`
    + ` · high watermark (HW) ${partition.high_watermark} · log end ${partition.end}`));
  const producers = partition.producers.map(({ producer_id: id, epoch, last_sequence: last }) =>
    `producer ${id}: epoch ${epoch}${last < 0 ? "" : `, last sequence ${last}`}`);
  return element("div", "card", head, partition.end > 0 && logRow(partition),
    producers.length > 0 && element("p", "faint", producers.join(" · ")));
};

// Returns the next stage of the tour through the built-in world, or null if the user has left it.
const tourStage = () => {
  const [first, second] = state.world.clients.map((client) => client.producer);
  const run = "advance-clock 100";
  if (state.world.brokers[0].state !== "running") return null;
  const hasBatch = (kind) => state.world.partitions.some((log) => log?.batches.some((batch) => batch.state === kind));
  const isCommitting = state.world.transactions.some((txn) => txn.state.endsWith("Commit"));
  if (isCommitting || hasBatch("commit-marker")) return null;
  if (second && isFenced(first)) {
    return { text: `The zombie is fenced: the broker rejected t1 with ${first.error}, because its epoch is out of date. `
      + "read_committed consumers never receive its aborted records. Now try your own steps: let t1-2 send and "
      + "commit, then lose the response or crash b0." };
  }
  if (!second) {
    if (!first.ends_in_transaction || !state.world.transactions.some((txn) => txn.state === "Ongoing")) return null;
    return { label: "1. Start a second instance", step: "new-instance t1",
      text: "Producer t1 has an open transaction, which holds back the last stable offset of its partition. "
        + "Suppose that t1 hangs, and a replacement starts with the same transactional ID." };
  }
  if (second.epoch === null) {
    if (!first.ends_in_transaction) return null;
    return { label: "2. Deliver the messages", step: run,
      text: "The new instance, t1-2, asks the coordinator for an epoch with InitProducerId. "
        + "Deliver everything at once, or follow the exchange with “Next message”." };
  }
  if (!isZombie(first) || first.transaction === null || !hasBatch("abort-marker")) return null;
  if (first.ends_in_transaction) {
    return { label: "3. Let the zombie commit", step: "t1: commit",
      text: `The coordinator has aborted the open transaction and given t1-2 epoch ${second.epoch}. `
        + `t1 is now a zombie: it still has epoch ${first.epoch} and does not know about the abort.` };
  }
  return { label: "4. Deliver the messages", step: run, text: "t1 tries to end its transaction with the old epoch." };
};

const showGuide = () => {
  const stage = state.is_built_in ? tourStage() : null;
  const guide = byId("guide");
  // The guide keeps its place, so that the buttons below it do not move.
  guide.hidden = !state.is_built_in;
  guide.className = stage && !stage.step ? "done" : "";
  guide.replaceChildren(element("p", "", stage?.text
    ?? "Choose any step. To see a zombie fenced, let t1 begin a transaction and send a record, then start a new instance."));
  if (!stage?.step) return;
  guide.prepend(stepButton(stage.label, stage.step));
  guide.firstChild.className = "primary";
};

const showMenu = () => {
  const [name, mode] = state.selection.split(" ");
  const entry = state.menu.find((it) => it.name === name);
  // Choosing an entry would discard a run of the user's own file.
  byId("menu").hidden = !entry && !state.is_built_in;
  const options = state.menu.map((it) => new Option(it.name.replaceAll("-", " "), it.name));
  byId("failure").replaceChildren(new Option("zombie producer (guided)", ""), ...options);
  byId("failure").value = name;
  byId("switch").hidden = !entry;
  byId("protected").checked = mode === "protected";
  byId("protection").textContent = entry?.protection ?? "";
  byId("faults").textContent = entry?.faults.join(" ") ?? "";
};

const showSteps = () => {
  const items = state.steps.map((step, at) => {
    const button = element("button", "", step);
    button.title = "Undo all later steps";
    button.disabled = at + 1 === state.steps.length;
    button.dataset.keep = at + 1;
    return element("li", "", button);
  });
  byId("steps").replaceChildren(...items);
  byId("steps").scrollTop = byId("steps").scrollHeight;
  byId("reset").dataset.keep = 0;
  byId("undo").disabled = byId("reset").disabled = state.steps.length === 0;
};

const onKey = (event) => {
  const button = { n: byId("next"), u: byId("undo") }[event.key];
  if (!button || event.ctrlKey || event.metaKey || event.altKey) return;
  // A menu would take the letter as the start of an entry.
  event.preventDefault();
  event.stopPropagation();
  button.click();
};

// Loads the timeline into a new frame, and shows it once it is drawn.
const showTimeline = () => {
  for (const outdated of document.querySelectorAll("iframe.loading")) outdated.remove();
  const frame = Object.assign(element("iframe", "loading"), { title: "timeline", src: "timeline?embedded" });
  frame.addEventListener("load", () => {
    frame.previousSibling?.remove();
    frame.className = "";
    frame.contentDocument.addEventListener("keydown", onKey, { capture: true });
  });
  byId("timeline").append(frame);
};

const show = () => {
  const { world } = state;
  byId("title").textContent = state.title;
  byId("broker").textContent = `broker: ${state.broker}`;
  byId("clock").textContent = seconds(world.now_us);
  const next = world.messages.find((message) => !message.cannot_deliver && message.delayed_until_us === null);
  byId("next").dataset.step = next ? `deliver ${next.name}` : "wait";
  byId("next").textContent = next ? "Next message" : "Wait for a message";
  fill("clients", world.clients.map(clientCard), "The scenario has no clients.");
  fill("messages", world.messages.map(messageCard), "Nothing is in flight. Use a producer, or advance the clock.");
  byId("next-fault").hidden = byId("waiting-section").hidden = state.waiting_faults.length === 0;
  fill("waiting", state.waiting_faults.map((fault) => element("div", "card", fault)));
  fill("brokers", world.brokers.map(brokerRow));
  fill("transactions", world.transactions.length > 0 ? [transactionTable(world.transactions)] : [],
    "No running coordinator has a transactional ID.");
  byId("groups-section").hidden = world.groups.length === 0 && !world.clients.some((client) => client.member);
  fill("groups", world.groups.map(groupCard), "No running coordinator has a group.");
  fill("partitions", world.partitions.map(partitionCard));
  for (const log of document.querySelectorAll(".log")) log.scrollLeft = log.scrollWidth;
  byId("consumed").textContent =
    `read_committed has received ${world.consumed.length > 0 ? records(world.consumed) : "no records"}`;
  byId("oracles").replaceChildren(...(state.failures.length > 0
    ? state.failures.map((failure) => (state.has_failed ? element("p", "bad", failure)
      : element("p", "faint", `If the run continues unchanged: ${failure}`)))
    : [element("p", "good", "No violation if the run ends from here.")]));
  showMenu();
  showGuide();
  showSteps();
};

// Sends one request at a time, because a step refers to the state that the page shows.
const request = async (path, body, onResponse) => {
  document.body.ariaBusy = "true";
  try {
    const response = await fetch(path, body === undefined ? {} : { method: "POST", body }).catch(() => {
      throw new Error("The server does not respond. Is verdict-sim play still running?");
    });
    if (!response.ok) throw new Error(await response.text());
    await onResponse(response);
    byId("error").hidden = true;
  } catch (error) {
    Object.assign(byId("error"), { textContent: error.message, hidden: false });
  }
  document.body.ariaBusy = "false";
};

const update = (path, body) => request(path, body, async (response) => {
  const focused = document.activeElement;
  const [section, step] = [focused.closest("#guide, section"), focused.dataset.step];
  state = await response.json();
  show();
  showTimeline();
  // The focused button may have been rebuilt or disabled, and the timeline is about to be replaced.
  if (focused.isConnected && !focused.disabled && focused.tagName !== "IFRAME") return;
  const buttons = [...section?.querySelectorAll("button[data-step]:enabled") ?? []];
  (buttons.find((button) => button.dataset.step === step) ?? buttons[0] ?? byId("next")).focus({ preventScroll: true });
});

const save = () => request("scenario.toml", undefined, async (response) => {
  const href = URL.createObjectURL(await response.blob());
  Object.assign(document.createElement("a"), { href, download: "played.toml" }).click();
  setTimeout(() => URL.revokeObjectURL(href), 60000);
});

document.addEventListener("click", (event) => {
  const button = event.target.closest("button");
  if (!button || document.body.ariaBusy === "true") return;
  if (button.dataset.step) update("step", button.dataset.step);
  else if (button.dataset.keep) update("rewind", button.dataset.keep);
  else if (button.id === "undo") update("undo", "");
  else if (button.id === "save") save();
});
document.addEventListener("keydown", onKey);
// Another tab may have changed the session.
document.addEventListener("visibilitychange", () => document.hidden || update("state"));
byId("delay").addEventListener("change", show);
byId("failure").addEventListener("change", () => update("open", byId("failure").value));
byId("protected").addEventListener("change", ({ target }) =>
  update("open", byId("failure").value + (target.checked ? " protected" : "")));
update("state");
