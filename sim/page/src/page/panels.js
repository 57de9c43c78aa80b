// The text panels: the page header and the details of the selected step.

const element = (tag, text = "", properties = {}) => {
  const made = document.createElement(tag);
  made.textContent = text;
  return Object.assign(made, properties);
};
const linkTo = (at, text) => element("a", text, { href: `#step=${at}` });

const fillHead = () => {
  document.getElementById("title").textContent = story.title;
  const facts = document.getElementById("facts");
  for (const [name, value] of story.facts) {
    const fact = element("span", `${name} `);
    fact.append(element("code", value));
    facts.append(fact);
  }
  fillFindings();
  const parts = document.getElementById("troubles");
  const kinds = [
    ["lost message", "lost messages", isLost],
    ["late message", "late messages", (step) => step.late],
    ["crash", "crashes", (step) => step.kind === "crash"],
    ["other fault", "other faults", (step) => step.kind === "fault"],
  ];
  for (const [one, many, is] of kinds) {
    const all = troubles.filter((at) => is(steps[at]));
    if (all.length === 0) continue;
    parts.append(parts.childNodes.length === 0 ? "Faults: " : "");
    parts.append(linkTo(all[0], `${all.length} ${all.length === 1 ? one : many}`));
  }
  if (parts.childNodes.length === 0) parts.textContent = "No lost or late messages, crashes or other faults.";
};

const fillFindings = () => {
  const findings = document.getElementById("findings");
  if (story.findings.length === 0) {
    findings.append(story.is_unfinished
      ? element("div", "The run is unfinished. The oracles check it when it ends.")
      : element("div", "All checks passed: no oracle reported a violation.", { className: "fine" }));
    return;
  }
  const row = ({ by, what, began }, first) => {
    const box = element("div", "", { className: first ? "finding" : "" });
    box.append(element("strong", `${by} `), what);
    if (began !== null) {
      const link = linkTo(began, "go to its start ↓");
      if (first) link.id = "began";
      box.append(" ", link);
    }
    return box;
  };
  const first = row(story.findings[0], true);
  findings.append(first);
  if (story.findings.length > 1) {
    const others = element("details");
    others.append(element("summary", `${story.findings.length - 1} more, possibly with the same cause`));
    story.findings.slice(1).forEach((finding) => others.append(row(finding, false)));
    first.append(others);
  }
};

// Returns an element in which each record, transaction and producer links to a search for it.
const withNames = (tag, text, properties) => {
  const made = element(tag, "", properties);
  let from = 0;
  for (const found of text.matchAll(/\b(?:record|transaction|producer) (?:\d+\b|"[^"]+")/g)) {
    made.append(text.slice(from, found.index));
    const name = element("button", found[0], { className: "name", title: "search for it" });
    name.addEventListener("click", () => search(found[0]));
    made.append(name);
    from = found.index + found[0].length;
  }
  made.append(text.slice(from));
  return made;
};

const kindWords = {
  request: "request", answer: "response", refused: "error response",
  marker: "transaction marker", note: "", fault: "fault", crash: "crash",
  ready: "running", part: "",
};

const stateAt = (at) => {
  const rows = element("table");
  lanes.forEach((lane, index) => {
    const until = lastUntil(moves[index], steps[at].at);
    let says = isDown(index, at) ? "down" : "";
    if (until) {
      says = until.stable === until.end
        ? `log end offset ${until.end}; all records are stable`
        : `log end offset ${until.end}; read_committed reads up to the last stable offset ${until.stable}`;
    }
    if (!says) return;
    const row = element("tr");
    row.append(element("td", lane.name), element("td", says));
    rows.append(row);
  });
  return rows;
};

const showStep = () => {
  const panel = document.getElementById("step");
  panel.replaceChildren();
  panel.hidden = view.chosen < 0;
  if (panel.hidden) return;
  const step = steps[view.chosen];
  const said = element("div");
  const head = [`${seconds(step.at)} s`, whoOf(step), kindWords[step.kind]].filter(Boolean);
  said.append(element("h2", head.join(" · ")), withNames("p", step.text, { className: "said" }));
  if (isLost(step)) said.append(element("p", "The message was lost."));
  else if (step.to !== undefined) said.append(element("p", `The message arrived after ${span(step.arrived - step.at)}.`));
  if (step.detail) said.append(withNames("pre", step.detail));
  const links = element("p");
  if (step.request !== undefined) links.append(linkTo(step.request, "go to request"));
  if (answers.has(view.chosen)) links.append(linkTo(answers.get(view.chosen), "go to response"));
  if (links.childNodes.length > 0) said.append(links);
  const who = [step.lane, step.to].filter((lane) => lane !== undefined && step.kind !== "part" && lanes[lane].about);
  who.forEach((lane) => said.append(element("p", `${lanes[lane].name}: ${lanes[lane].about}`)));
  panel.append(said);
  const state = stateAt(view.chosen);
  if (state.childNodes.length > 0) {
    const box = element("div");
    box.append(element("h2", "state at this time"), state);
    panel.append(box);
  }
};

