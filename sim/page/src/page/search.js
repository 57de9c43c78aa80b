// Searches steps by text and navigates between them.

let texts = null;
const textOf = (step) => `${seconds(step.at)} ${whoOf(step)} ${step.kind} ${isLost(step) ? "lost" : ""} `
  + `${step.late ? "late" : ""} ${step.text} ${step.detail ?? ""}`.toLowerCase();

const find = (text) => {
  const words = text.trim().toLowerCase();
  if (!words) return [];
  texts ??= steps.map((step) => textOf(step).toLowerCase());
  // "record 1" must not match "record 12".
  const number = /\d$/.test(words);
  const is = (all) => {
    for (let at = all.indexOf(words); at >= 0; at = all.indexOf(words, at + 1)) {
      const next = all[at + words.length];
      if (!number || !(next >= "0" && next <= "9")) return true;
    }
    return false;
  };
  return texts.flatMap((all, at) => (is(all) ? [at] : []));
};

const field = document.getElementById("search");
const count = document.getElementById("count");

const sayCount = () => {
  const at = view.matches.indexOf(view.chosen);
  const all = view.matches.length;
  count.textContent = !field.value.trim() ? "" : all === 0 ? "no matches" : at < 0 ? `${all} found` : `${at + 1} of ${all}`;
};

const setSearch = (text) => {
  field.value = text;
  view.matches = find(text);
  refresh();
};

const search = (text) => {
  setSearch(text);
  if (view.matches.length > 0 && !view.matches.includes(view.chosen)) choose(view.matches[0]);
  else remember();
};

// Selects the next or previous step in a list, wrapping around at the ends.
const go = (all, forward) => {
  if (all.length === 0) return;
  const next = forward ? all.find((at) => at > view.chosen) : all.findLast((at) => at < view.chosen);
  choose(next ?? (forward ? all[0] : all.at(-1)));
};
const goOn = (forward) => go(field.value.trim() ? view.matches : troubles, forward);

const along = (forward) => {
  if (view.chosen < 0) return go(view.rows, forward);
  const lane = steps[view.chosen].lane;
  go(view.rows.filter((at) => steps[at].lane === lane || steps[at].to === lane), forward);
};

// Stores the selected step and the search in the URL, so that they can be shared.
const remember = () => {
  const parts = [];
  if (view.chosen >= 0) parts.push(`step=${view.chosen}`);
  if (field.value.trim()) parts.push(`find=${encodeURIComponent(field.value.trim())}`);
  history.replaceState(null, "", `#${parts.join("&")}`);
};

const refresh = () => {
  chooseRows();
  measure();
  sayCount();
  redraw();
};

const choose = (at) => {
  view.chosen = at;
  if (at >= 0 && view.rows[view.rowOf[at]] !== at) chooseRows();
  showStep();
  measure();
  if (at >= 0) showRow(view.rowOf[at]);
  sayCount();
  remember();
  redraw();
};

const followAddress = () => {
  const asked = new URLSearchParams(location.hash.slice(1));
  if (asked.has("find")) setSearch(asked.get("find"));
  const at = Number.parseInt(asked.get("step") ?? "", 10);
  if (at >= 0 && at < steps.length) choose(at);
  else if (asked.has("find") && view.matches.length > 0) choose(view.matches[0]);
};

