// Loads the timeline from the embedded JSON and builds indexes over it.

const story = JSON.parse(document.getElementById("story").textContent);
const { lanes, steps, offsets } = story;
// See `Timeline::bucket_lane`.
for (const lane of lanes) if (lane.kind === "broker" && lane.name === "bucket") lane.kind = "bucket";

const seconds = (us) => (us / 1e6).toFixed(6);
const isLost = (step) => step.to !== undefined && step.arrived === undefined;
const isTrouble = (step) => !step.minor
  && (isLost(step) || step.late || step.kind === "crash" || step.kind === "fault");

const span = (us) => {
  if (us < 1e6) return `${(us / 1e3).toFixed(us < 1e4 ? 1 : 0)} ms`;
  return `${(us / 1e6).toFixed(1)} s`;
};
// Reformats microseconds in text: times as in the first column, other values as durations.
const readable = (text) => text
  .replace(/\bat (\d+) us\b/g, (_, us) => `at ${seconds(us)} s`)
  .replace(/\b(\d{3,}) us\b/g, (_, us) => span(us));
for (const step of steps) step.text = readable(step.text);
for (const finding of story.findings) finding.what = readable(finding.what);
const began = story.findings[0]?.began ?? -1;

// Returns the lane of a step, or the sender and receiver of a message.
const whoOf = (step) => {
  if (step.kind === "part") return "";
  const from = lanes[step.lane].name;
  return step.to === undefined ? from : `${from} → ${lanes[step.to].name}`;
};

const troubles = [];
// The response to each request.
const answers = new Map();
// For each lane, the ranges of steps during which it was down.
const gaps = lanes.map(() => []);
steps.forEach((step, at) => {
  if (isTrouble(step)) troubles.push(at);
  if (step.request !== undefined) answers.set(step.request, at);
  if (step.kind === "crash") gaps[step.lane].push({ from: at, to: Infinity });
  const open = step.kind === "ready" && gaps[step.lane].at(-1);
  if (open && open.to === Infinity) open.to = at;
});

const isDown = (lane, at) => gaps[lane].some((gap) => gap.from <= at && at < gap.to);

// For each partition lane, its offset changes in time order.
const moves = lanes.map(() => []);
for (const [at, lane, stable, end] of offsets) moves[lane].push({ at, stable, end });

// Returns the last item at or before a time in a sorted list, or undefined if there is none.
const lastUntil = (sorted, us) => {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (sorted[middle].at <= us) low = middle + 1;
    else high = middle;
  }
  return sorted[low - 1];
};

