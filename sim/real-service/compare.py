"""Compares `verdict-sim exhaust` and `verdict rehearse` with real kills and pauses. See README.md."""

import argparse
import itertools
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

import rehearsal
from design import Design, UnsupportedDesign, load
from environment import NotChecked, start_environment
from generate import generate
from harness import Fault, Result, Run, faults
from kafka_clients import SESSION_MS
from search import Counterexample, exhaust, reason_not_reproduced, reproduction

# A run without a result is repeated once with longer timeouts, in case the machine was too slow for the short ones.
SESSIONS_MS = (SESSION_MS, 3 * SESSION_MS)
FAILURES = ("CONTRADICTION", "MISSED BY REHEARSE", "NOT REPRODUCED", "NOT CHECKED")


@dataclass
class Case:
    path: Path
    directory: Path
    counterexample: Counterexample | None = None
    # Each finding has a label, which the summary counts, and a text.
    findings: list[tuple[str, str]] = field(default_factory=list)
    results: list[Result] = field(default_factory=list)


def run_all(case: Case, design: Design, verdict: Path, pool: Executor) -> None:
    """Runs the service without a fault, and then with each fault at each step of that run."""
    pending: list[Fault | None] = [None]
    for session_ms in SESSIONS_MS:
        errors: dict[Fault | None, NotChecked] = {}
        with start_environment(verdict, session_ms, case.directory / f"session-{session_ms}") as environment:
            while pending:
                runs = {fault: pool.submit(lambda f: Run(design, environment, f).execute(), fault) for fault in pending}
                pending = []
                for fault, run in runs.items():
                    try:
                        result = run.result()
                    except NotChecked as error:
                        errors[fault] = error
                        continue
                    case.results.append(result)
                    if not fault and not result.violations:
                        pending += faults(design, result.steps)
        label = "NOT CHECKED" if session_ms == SESSIONS_MS[-1] else "repeated with longer timeouts"
        case.findings += [(label, str(error)) for error in errors.values()]
        pending = list(errors)
        if not pending:
            return


def describe(result: Result) -> str:
    return f"{result.fault or 'no fault'}: {result.violations[0].detail} ({result.log})"


def compare_with_search(counterexample: Counterexample | None, results: list[Result]) -> list[tuple[str, str]]:
    if not counterexample:
        return [("CONTRADICTION", describe(result)) for result in results if result.violations]
    if result := reproduction(counterexample, results):
        return [("reproduced", describe(result))]
    if reason := reason_not_reproduced(counterexample):
        return [("not reproduced for a stated reason", reason)]
    actions = " and ".join(counterexample.actions) or "no fault"
    return [("NOT REPRODUCED", f"in the search, a record is {counterexample.kind} with {actions}")]


def compare_with_rehearse(case: Case, design: Design, verdict: Path) -> None:
    failures = {violation.kind: result for result in reversed(case.results) for violation in result.violations}
    for kind, result in failures.items():
        directory = case.directory / f"rehearse-{kind}"
        found = rehearsal.finds(verdict, design, kind, bool(result.fault), SESSION_MS, directory)
        case.findings.append(("found by rehearse" if found else "MISSED BY REHEARSE", describe(result)))


def check(case: Case, arguments: argparse.Namespace, pool: Executor) -> Case:
    if case.findings:
        return case
    try:
        design = load(case.path)
        run_all(case, design, arguments.verdict, pool)
        case.findings += compare_with_search(case.counterexample, case.results)
        if not arguments.without_rehearse:
            compare_with_rehearse(case, design, arguments.verdict)
    except (NotChecked, UnsupportedDesign) as error:
        case.findings.append(("NOT CHECKED", str(error)))
    return case


def report(case: Case) -> Case:
    lines = [f"{case.path}: {'rejected' if case.counterexample else 'no counterexample'}, {len(case.results)} runs"]
    lines += [f"  {label}: {text}" for label, text in case.findings]
    print("\n".join(lines) + "\n", end="", flush=True)
    return case


def search(path: Path, arguments: argparse.Namespace) -> Case:
    case = Case(path, arguments.save / path.stem)
    case.directory.mkdir(exist_ok=True)
    try:
        case.counterexample = exhaust(arguments.simulator, path, case.directory)
    except (NotChecked, subprocess.TimeoutExpired) as error:
        case.findings.append(("NOT CHECKED", str(error)))
    return case


def generated_cases(arguments: argparse.Namespace) -> Iterator[Case]:
    """Yields designs until the search has approved and rejected enough of them."""
    wanted = Counter({True: arguments.approved, False: arguments.rejected})
    for seed in itertools.count(arguments.first_seed):
        if not +wanted:
            return
        path = arguments.save / f"design-{seed}.toml"
        path.write_text(generate(seed))
        case = search(path, arguments)
        approved = not case.counterexample
        # The limit ends the loop if the search approves everything or nothing.
        if seed - arguments.first_seed > 50 + 10 * (arguments.approved + arguments.rejected):
            case.findings.append(("NOT CHECKED", "the search approves or rejects too few designs"))
            wanted.clear()
        if case.findings:
            yield case
        elif wanted[approved] > 0:
            wanted[approved] -= 1
            yield case


def summarize(cases: list[Case]) -> bool:
    """Prints the counts, and returns whether the comparison has passed."""
    counts: Counter[str] = Counter()
    for case in cases:
        labels = {label for label, _ in case.findings}
        counts.update(f"designs with a finding `{label}`" for label in labels)
        if "NOT CHECKED" not in labels:
            counts["rejected designs" if case.counterexample else "approved designs"] += 1
        counts.update(f"runs with {run.fault.signal.name if run.fault else 'no fault'}" for run in case.results)
    for name, count in sorted(counts.items()):
        print(f"{count:6} {name}")
    return bool(cases) and all(
        case.results and not any(label in FAILURES for label, _ in case.findings) for case in cases
    )


def parse_arguments() -> argparse.Namespace:
    def absolute(path: str) -> Path:
        return Path(path).resolve()

    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("verdict", type=absolute)
    parser.add_argument("simulator", type=absolute)
    parser.add_argument("designs", type=absolute, nargs="*", help="design files to check instead of generated ones")
    parser.add_argument("--first-seed", type=int, default=0)
    parser.add_argument("--approved", type=int, default=8, help="number of designs that the search approves")
    parser.add_argument("--rejected", type=int, default=4, help="number of designs that the search rejects")
    parser.add_argument("--jobs", type=int, default=16, help="number of concurrent runs, which mostly wait")
    parser.add_argument("--without-rehearse", action="store_true", help="compare only with the search")
    parser.add_argument("--save", type=absolute, default=".", help="parent of the new directory with the logs")
    return parser.parse_args()


def main() -> int:
    arguments = parse_arguments()
    arguments.save.mkdir(parents=True, exist_ok=True)
    arguments.save = Path(tempfile.mkdtemp(prefix="real-service-", dir=arguments.save))
    cases = [search(path, arguments) for path in arguments.designs] or generated_cases(arguments)
    with ThreadPoolExecutor(arguments.jobs) as runs, ThreadPoolExecutor(1 + arguments.jobs // 4) as designs:
        finished = list(designs.map(lambda case: report(check(case, arguments, runs)), cases))
    passed = summarize(finished)
    print("passed" if passed else "FAILED")
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
