"""Runs `verdict-sim exhaust` on a design, and relates its counterexample to the runs of the harness."""

import json
import signal
import subprocess
import tomllib
from pathlib import Path
from typing import NamedTuple

from environment import NotChecked
from harness import Result

# A search of only the faults of a process approves every design that the full search approves, and some more.
# Crashes come first, because the first counterexample ends a search, and the harness can inject every crash.
KINDS = ("instance", "timeout,replacement")
EXIT_VIOLATION = 129


class Counterexample(NamedTuple):
    # The kind of the violation, or None if it is not one of the design's invariants.
    kind: str | None
    actions: list[str]


def exhaust(simulator: Path, design: Path, directory: Path) -> Counterexample | None:
    """Returns None if the search approves the design."""
    return next(filter(None, (exhaust_kinds(simulator, design, kinds, directory) for kinds in KINDS)), None)


def exhaust_kinds(simulator: Path, design: Path, kinds: str, directory: Path) -> Counterexample | None:
    report, log = directory / "exhaust.json", directory / "exhaust.log"
    command: list[str | Path] = [simulator, "exhaust", design, "--broker", "server", "--kinds", kinds, "--jobs", "1"]
    with open(log, "w") as output:
        command += ["--save", directory, "--json", report]
        code = subprocess.call(command, stdout=output, stderr=output, timeout=1800)
    if code == 0:
        return None
    found = directory / f"{design.stem}.found.toml"
    if code != EXIT_VIOLATION or not found.exists():
        raise NotChecked(f"exhaust exited with {code}, without a counterexample ({log})")
    message = json.loads(report.read_text())["cases"][0]["problem"]["message"].splitlines()[0]
    faults = tomllib.loads(found.read_text()).get("fault", [])
    return Counterexample(violation_kind(message), [fault["do"].split()[0] for fault in faults])


def violation_kind(message: str) -> str | None:
    if "the invariant" not in message:
        return None
    return next((kind for kind in ("lost", "repeated") if f" is {kind}" in message), "reordered")


def signal_for(actions: list[str]) -> signal.Signals | None:
    if actions == ["crash-client"]:
        return signal.SIGKILL
    return signal.SIGSTOP if {"pause-client", "zombie"} & set(actions) else None


def reproduction(counterexample: Counterexample, results: list[Result]) -> Result | None:
    """Returns a run with the same kind of violation, and the same kind of fault if the harness has it."""
    wanted = signal_for(counterexample.actions)
    for result in results:
        same_fault = not result.fault or (counterexample.actions and wanted in (None, result.fault.signal))
        if same_fault and any(violation.kind == counterexample.kind for violation in result.violations):
            return result
    return None


def reason_not_reproduced(counterexample: Counterexample) -> str | None:
    """Returns None if the harness should have reproduced the counterexample."""
    if counterexample.kind is None:
        return "it violates an oracle of the broker, and the harness checks only the design's invariants"
    if "resume-client" in counterexample.actions:
        return "a paused process resumes at a certain request, and the harness resumes it after the takeover"
    if "pause-client" in counterexample.actions:
        return "a paused process is not replaced, and the harness replaces every process that it stops"
    if counterexample.actions and not signal_for(counterexample.actions):
        return f"it needs {' and '.join(counterexample.actions)}, and the harness only kills or stops a process"
    return None
