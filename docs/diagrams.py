"""Draws the SVG files in docs/diagrams from the traces of scenarios.

The diagrams omit times, connection numbers, producer ids and object numbers, which change with unrelated code.
"""

import argparse
import re
import subprocess
import sys
from html import escape
from pathlib import Path
from typing import NamedTuple

DOCS = Path(__file__).resolve().parent
WIDTH, MARGIN, ROW_HEIGHT = 760, 110, 32
BLACK, RED = "#1f2328", "#b42318"
APIS = "(InitProducerId|Produce|EndTxn)"


class Row(NamedTuple):
    """An arrow between two actors, or a note if both are the same."""

    source: str
    target: str
    label: str
    color: str = BLACK


# The steps of the failover, in the order in which the trace must contain them. {b0} and {b1} are the key prefixes of
# the brokers' first incarnations, and {seal} is the key of the seal.
FAILOVER = [
    ("b0 < Produce", Row("c1", "b0", "Produce a")),
    ("b0 > bucket create {b0}/journal", Row("b0", "bucket", "PUT object with a")),
    ("b0 > Produce ok", Row("b0", "c1", "ok")),
    ("c1 Ended .* commit: true, outcome: Ok", Row("c1", "c1", "commits a and b")),
    ("b0 > bucket create {seal}", Row("b0", "bucket", "PUT object N (lost)", RED)),
    ("b0 cannot reach the bucket", Row("b0", "b0", "cannot reach the bucket", RED)),
    ("b0 < Produce", Row("c1", "b0", "Produce c")),
    ("b0 closes connection .* lease", Row("b0", "c1", "lease expired: disconnect", RED)),
    ("b1 > bucket create {seal}", Row("b1", "bucket", "PUT seal as object N")),
    ("b1 > bucket create metadata", Row("b1", "bucket", "PUT metadata: b0 ended")),
    ("world leader of .* is now b1", Row("b1", "b1", "leads b0's partitions")),
    ("b1 > bucket get {b0}/journal", Row("b1", "bucket", "GET objects below N")),
    ("b1 > bucket create {b1}/checkpoint", Row("b1", "bucket", "PUT checkpoint")),
    ("b1 > bucket delete {b0}/journal", Row("b1", "bucket", "DELETE objects below N")),
    ("b0 > bucket get {seal}", Row("b0", "bucket", "GET object N: the seal")),
    ("b0 > bucket create (?!{b0}/)lives/", Row("b0", "b0", "rejoins with a new journal")),
]


def trace(simulator: str, scenario: str, *clients: str) -> list[str]:
    """Returns the events of a scenario until its faults stop, without times. The clients are called c1, c2 and so on."""
    command = [simulator, "replay", "--as-server", "--trace", str(DOCS.parent / "scenarios" / f"{scenario}.toml")]
    output = subprocess.run(command, check=True, stdout=subprocess.PIPE, encoding="utf-8").stdout
    actors = {name: f"c{number}" for number, name in enumerate(clients, 1)}
    lines = [words for line in output.splitlines() if len(words := line.split()) > 1]
    events = [" ".join([actors.get(actor, actor), *text]) for _, actor, *text in lines]
    return events[: events.index("world ==== WindDown")]


def during(events: list[str], first: str, last: str) -> list[str]:
    """Returns the events from the first one that starts with `first` to the next one that starts with `last`."""
    start = next(index for index, event in enumerate(events) if event.startswith(first))
    end = next(index for index in range(start, len(events)) if events[index].startswith(last))
    return events[start : end + 1]


def requests(events: list[str]) -> list[Row]:
    """Returns what a standalone broker receives and sends. The producers must not have overlapping requests."""
    rows: list[Row] = []
    client = ""
    for event in events:
        event = re.sub(r" pid -?\d+| epoch -1| t$", "", event).replace(" t-", " p")
        event = re.sub(r" (epoch|sequence|offset)", r", \1", event)
        if match := re.match(rf"(c\d+) > {APIS}", event):
            client = match[1]
        elif match := re.match(rf"b0 < {APIS} v\d+ from connection \d+:(.*)", event):
            rows.append(Row(client, "b0", match[1] + match[2]))
        elif match := re.match(rf"b0 > {APIS} (\w+) to connection \d+(.*)", event):
            label, color = (f"ok{match[3]}", BLACK) if match[2] == "ok" else (match[2], RED)
            rows.append(Row("b0", client, label, color))
        elif event.endswith("response is lost"):
            rows[-1] = Row("b0", client, f"{rows[-1].label} (the response is lost)", RED)
        elif event.startswith("b0 ==== crashes"):
            rows.append(Row("b0", "b0", "crashes", RED))
        elif event == "b0 is ready" and rows:
            rows.append(Row("b0", "b0", "restarts"))
    return rows


def failover(events: list[str]) -> list[Row]:
    def first_key(broker: str, pattern: str) -> str:
        return next(match[1] for event in events if (match := re.match(f"{broker} > bucket create ({pattern})", event)))

    keys = {broker: first_key(broker, "lives/[^/]+") for broker in ("b0", "b1")}
    keys["seal"] = first_key("b1", rf"{keys['b0']}/journal/\d+")
    remaining = iter(events)
    for pattern, row in FAILOVER:
        if not any(re.match(pattern.format(**keys), event) for event in remaining):
            sys.exit(f"the failover trace lacks the step '{row.label}': update FAILOVER and docs/one-failover.md")
    return [row for _, row in FAILOVER]


def svg(actors: dict[str, str], rows: list[Row]) -> str:
    """Draws a sequence diagram. Its background is opaque, so that it is readable in any theme."""
    height = ROW_HEIGHT * (len(rows) + 2)
    columns = {actor: MARGIN + index * (WIDTH - 2 * MARGIN) // (len(actors) - 1) for index, actor in enumerate(actors)}
    lines = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" viewBox="0 0 {WIDTH} {height}"',
        ' font-family="Helvetica, Arial, sans-serif" font-size="13" text-anchor="middle">',
        "<!-- Generated by docs/diagrams.py. -->",
        f'<rect width="{WIDTH}" height="{height}" rx="6" fill="#fff"/>',
    ]
    for actor, x in columns.items():
        lines.append(f'<text x="{x}" y="26" font-weight="bold" fill="{BLACK}">{escape(actors[actor])}</text>')
        lines.append(f'<path d="M{x} 36V{height - 12}" stroke="#afb8c1"/>')
    for index, (source, target, label, color) in enumerate(rows):
        start, end, y = columns[source], columns[target], ROW_HEIGHT * (index + 2)
        if start == end:
            shape = f'rect x="{start - 90}" y="{y - 22}" width="180" height="23" rx="4" fill="#f6f8fa"'
        else:
            head = 8 if start < end else -8
            shape = f'path d="M{start} {y}H{end}m{-head} -4l{head} 4l{-head} 4" fill="none"'
        lines.append(f'<{shape} stroke="{color}"/>')
        lines.append(f'<text x="{(start + end) // 2}" y="{y - 6}" fill="{color}">{escape(label)}</text>')
    return "\n".join([*lines, "</svg>\n"])


def diagrams(simulator: str) -> dict[str, str]:
    commit = trace(simulator, "end-txn-retry-after-lost-response", "t1")
    crash = trace(simulator, "crash-between-two-markers", "shop")
    zombie = trace(simulator, "zombie-producer-fenced-by-new-instance", "zombie", "successor")
    sealed = trace(simulator, "bucket-running-broker-is-sealed", "t1")
    standalone = {"c1": "producer", "b0": "broker"}
    return {
        "commit": svg(standalone, requests(during(commit, "c1 > InitProducerId", "b0 > EndTxn"))),
        "lost-response": svg(standalone, requests(during(commit, "c1 > EndTxn", "c1 Ended"))),
        "crash": svg(standalone, requests(during(crash, "c1 Begun { txn: 1", "c1 Ended"))),
        "zombie": svg({"c1": "old instance (zombie)", "b0": "broker", "c2": "new instance"}, requests(zombie)),
        "failover": svg({"c1": "producer", "b0": "broker b0", "bucket": "bucket", "b1": "broker b1"}, failover(sealed)),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("simulator", help="path of verdict-sim")
    parser.add_argument("--check", action="store_true", help="write nothing, and fail if a file is stale")
    args = parser.parse_args()
    stale = []
    for name, content in diagrams(args.simulator).items():
        path = DOCS / "diagrams" / f"{name}.svg"
        if not args.check:
            path.parent.mkdir(exist_ok=True)
            path.write_text(content, "utf-8")
        elif not path.exists() or path.read_text("utf-8") != content:
            stale.append(path.name)
    if stale:
        sys.exit(f"stale diagrams: {', '.join(stale)}; run `python3 docs/diagrams.py {args.simulator}`")


if __name__ == "__main__":
    main()
