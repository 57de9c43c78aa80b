"""Checks the invariants of a design against the outputs of a run."""

from collections.abc import Iterator
from typing import NamedTuple

from design import Design, InputRecord, Invariant


class Output(NamedTuple):
    record: str
    partition: int = 0
    # The count of the record's key, if the service has state.
    total: int = 0


class Violation(NamedTuple):
    # "lost", "repeated" or "reordered".
    kind: str
    detail: str


def violations(design: Design, outputs: dict[str, list[Output]]) -> list[Violation]:
    """`outputs` has the committed outputs of each topic and side effect, in their order within each partition."""
    return [found for invariant in design.invariants for found in check(invariant, design.inputs(), outputs)]


def check(invariant: Invariant, inputs: list[InputRecord], outputs: dict[str, list[Output]]) -> Iterator[Violation]:
    if invariant.guarantee != "exact_count":
        names = [output.record for target in (invariant.to, *invariant.alternatives) for output in outputs[target]]
        for record in inputs:
            count = names.count(record.name)
            if count == 0 and invariant.guarantee != "at_most_once":
                yield Violation("lost", f"{record.name} has no output in {invariant.to}")
            if count > 1 and invariant.guarantee != "at_least_once":
                yield Violation("repeated", f"{record.name} has {count} outputs in {invariant.to}")
    for key in dict.fromkeys(record.order_key for record in inputs):
        names = [record.name for record in inputs if record.order_key == key]
        yield from check_key(invariant, key, names, [out for out in outputs[invariant.to] if out.record in names])


def check_key(invariant: Invariant, key: str, inputs: list[str], outputs: list[Output]) -> Iterator[Violation]:
    if invariant.guarantee == "exact_count":
        total = outputs[-1].total if outputs else 0
        if total != len(inputs):
            kind = "lost" if total < len(inputs) else "repeated"
            yield Violation(kind, f"the last count of {key} is {total} for {len(inputs)} inputs")
    positions = [inputs.index(output.record) for output in outputs]
    if invariant.in_order:
        first = list(dict.fromkeys(positions))
        if len({outputs[positions.index(position)].partition for position in first}) > 1:
            yield Violation("reordered", f"the outputs of {key} are in several partitions")
        elif first != sorted(first):
            yield Violation("reordered", f"the outputs of {key} are in the order {[inputs[i] for i in first]}")
    if invariant.ends_with_latest and positions and positions[-1] != max(positions):
        yield Violation("reordered", f"the last output of {key} is {outputs[-1].record}, after a later input")
