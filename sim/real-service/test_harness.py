"""Tests of the harness's own logic. With VERDICT set to the broker's binary, real processes run too."""

import contextlib
import io
import os
import tempfile
import unittest
from pathlib import Path
from signal import SIGKILL, SIGSTOP

from compare import Case, compare_with_search, summarize
from design import Design, InputRecord, Invariant, UnsupportedDesign, load
from environment import NotChecked, start_environment
from generate import generate
from harness import Fault, Result, Run
from invariants import Output, Violation, check
from kafka_clients import SESSION_MS
from search import Counterexample, exhaust
from servers import Effects

SINK = """
[[topic]]
name = "orders"
records = ["a", "b"]

[[invariant]]
exactly_once = { from = "orders", to = "payment" }

[[service]]
name = "billing"
reads = ["orders"]
side_effect = { name = "payment" }
"""
A, B = Output("a"), Output("b")


def run(fault: Fault | None, *kinds: str) -> Result:
    return Result(fault, [], [Violation(kind, "") for kind in kinds], Path())


class WithDirectory(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def load(self, text: str) -> Design:
        path = self.directory / "design.toml"
        path.write_text(text)
        return load(path)


class Designs(WithDirectory):
    def test_keys_that_the_service_would_ignore_are_rejected(self) -> None:
        for line in ("workers = { count = 2 }", 'offsets = "periodic"', 'writes = ["x"]', "require_stable = false"):
            with self.subTest(line), self.assertRaises(UnsupportedDesign):
                self.load(SINK + line)

    def test_each_new_key_goes_to_the_next_partition(self) -> None:
        keys = '["a", "b", "c"]\npartitions = 2\nkeys = { a = "x", b = "x", c = "y" }'
        inputs = self.load(SINK.replace('["a", "b"]', keys)).inputs()
        self.assertEqual([record.partition for record in inputs], [0, 0, 1])

    def test_generated_designs_are_supported_and_vary(self) -> None:
        services = [self.load(generate(seed)).service for seed in range(200)]
        self.assertEqual(len({service.offsets for service in services}), 7)
        self.assertTrue(any(service.state and service.side_effect for service in services))


class Invariants(unittest.TestCase):
    def kinds(self, invariant: Invariant, *outputs: Output) -> list[str]:
        inputs = [InputRecord("a", "x", 0), InputRecord("b", "x", 0)]
        return [found.kind for found in check(invariant, inputs, {"out": list(outputs), "dead": [B]})]

    def test_delivery_guarantees(self) -> None:
        self.assertEqual(self.kinds(Invariant("exactly_once", "out"), A, B), [])
        self.assertEqual(self.kinds(Invariant("exactly_once", "out"), A, A), ["repeated", "lost"])
        self.assertEqual(self.kinds(Invariant("at_least_once", "out"), A, A), ["lost"])
        self.assertEqual(self.kinds(Invariant("at_most_once", "out"), A, A), ["repeated"])
        self.assertEqual(self.kinds(Invariant("exactly_once", "out", ["dead"]), A), [])

    def test_only_the_last_count_matters(self) -> None:
        for total, kinds in ((1, ["lost"]), (2, []), (3, ["repeated"])):
            self.assertEqual(self.kinds(Invariant("exact_count", "out"), A, Output("b", total=total)), kinds)

    def test_order(self) -> None:
        in_order = Invariant("at_least_once", "out", in_order=True)
        self.assertEqual(self.kinds(in_order, A, B, A), [])
        self.assertEqual(self.kinds(in_order, B, A), ["reordered"])
        self.assertEqual(self.kinds(in_order, A, Output("b", partition=1)), ["reordered"])
        self.assertEqual(self.kinds(Invariant("at_least_once", "out", ends_with_latest=True), A, B, A), ["reordered"])

    def test_versioned_effect_ignores_an_older_record(self) -> None:
        effects = Effects()
        for record, version in (("b", 1), ("a", 0), ("b", 1)):
            effects.perform("run", record, False, ("x", version), None)
        self.assertEqual(effects.performed("run"), ["b"])


class Comparisons(WithDirectory):
    def labels(self, counterexample: Counterexample | None, *results: Result) -> list[str]:
        return [label for label, _ in compare_with_search(counterexample, [run(None), *results])]

    def test_failure_of_an_approved_design_is_a_contradiction(self) -> None:
        self.assertEqual(self.labels(None, run(Fault(SIGKILL, "poll a"))), [])
        self.assertEqual(self.labels(None, run(Fault(SIGKILL, "poll a"), "lost")), ["CONTRADICTION"])

    def test_reproduction_needs_the_same_fault_and_violation(self) -> None:
        crash = Counterexample("lost", ["crash-client"])
        self.assertEqual(self.labels(crash, run(Fault(SIGKILL, "poll a"), "lost")), ["reproduced"])
        self.assertEqual(self.labels(crash, run(Fault(SIGSTOP, "poll a"), "lost")), ["NOT REPRODUCED"])
        self.assertEqual(self.labels(crash, run(Fault(SIGKILL, "poll a"), "repeated")), ["NOT REPRODUCED"])
        self.assertEqual(self.labels(Counterexample("lost", ["stall"])), ["not reproduced for a stated reason"])

    def test_unchecked_design_fails(self) -> None:
        def passes(*cases: Case) -> bool:
            with contextlib.redirect_stdout(io.StringIO()):
                return summarize(list(cases))

        self.assertTrue(passes(Case(Path(), Path(), results=[run(None)])))
        self.assertFalse(passes(Case(Path(), Path(), findings=[("NOT CHECKED", "")], results=[run(None)])))
        self.assertFalse(passes(Case(Path(), Path())))
        self.assertFalse(passes())

    def test_incomplete_search_is_no_approval(self) -> None:
        with self.assertRaisesRegex(NotChecked, "exited with 1"):
            exhaust(Path("false"), self.load(SINK).path, self.directory)

    def test_broker_that_does_not_start_is_reported(self) -> None:
        with self.assertRaises(NotChecked), start_environment(Path("false"), SESSION_MS, self.directory):
            pass


@unittest.skipUnless("VERDICT" in os.environ, "needs the broker")
class RealProcesses(WithDirectory):
    def kinds(self, design: str, fault: Fault) -> list[str]:
        # There is no second attempt here, so the timeouts are long.
        with start_environment(Path(os.environ["VERDICT"]).resolve(), 3 * SESSION_MS, self.directory) as environment:
            return [found.kind for found in Run(self.load(design), environment, fault).execute().violations]

    def test_kill_before_the_offset_commit_repeats_the_effect(self) -> None:
        self.assertEqual(self.kinds(SINK, Fault(SIGKILL, "perform payment for a")), ["repeated"])

    def test_resumed_process_repeats_the_effect(self) -> None:
        self.assertEqual(self.kinds(SINK + 'offsets = "with-side-effect"', Fault(SIGSTOP, "poll b")), ["repeated"])

    def test_fault_that_never_fires_is_reported(self) -> None:
        with self.assertRaisesRegex(NotChecked, "never reached"):
            self.kinds(SINK, Fault(SIGKILL, "poll z"))


if __name__ == "__main__":
    unittest.main()
