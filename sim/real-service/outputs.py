"""Reads the outputs of a run. As a program, it is the check command of a rehearsal.

Usage: outputs.py DESIGN BROKERS EFFECTS KIND REPORT

It exits with 1 if the run has a violation of this kind, and first appends the violation to the file REPORT.
"""

import json
import sys
from pathlib import Path

from design import Design, load
from invariants import Output, violations
from kafka_clients import read_committed
from servers import call


def read_outputs(design: Design, brokers: str, effects: str, run: str) -> dict[str, list[Output]]:
    targets = {name for invariant in design.invariants for name in (invariant.to, *invariant.alternatives)}
    outputs: dict[str, list[Output]] = {name: [] for name in targets}
    topics = [topic for topic in design.topics.values() if topic.name in targets]
    partitions = [(run + topic.name, partition) for topic in topics for partition in range(topic.partitions)]
    for message in read_committed(brokers, partitions, timeout_s=120):
        value = json.loads(message.value())
        output = Output(value["record"], message.partition(), len(value.get("counted", [])))
        outputs[message.topic().removeprefix(run)].append(output)
    if effect := design.service.side_effect:
        outputs[effect.name] = [Output(record) for record in call(effects, "performed", run)]
    return outputs


def main(path: str, brokers: str, effects: str, kind: str, report: str) -> int:
    design = load(Path(path))
    for violation in violations(design, read_outputs(design, brokers, effects, run="")):
        if violation.kind == kind:
            print(violation.detail)
            with open(report, "a") as file:
                print(violation.detail, file=file)
            return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
