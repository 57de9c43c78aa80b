"""Runs the service under `verdict rehearse`, which gets no knowledge of its steps."""

import json
import shlex
import subprocess
import sys
from pathlib import Path

from design import Design
from environment import NotChecked
from kafka_clients import broker_properties

HERE = Path(__file__).resolve().parent
EXIT_VIOLATION = 129
# Only the faults of a process remain, so that an unrelated fault cannot stand in for a kill or a pause.
SKIPPED = ["outage", "aborted-input", "open-input", "reject", "crash-broker", "advance-clock"]
SKIPPED += [f"{fault}-{message}" for fault in ("lose", "hang", "delay") for message in ("request", "response")]


def finds(verdict: Path, design: Design, kind: str, needs_fault: bool, session_ms: int, directory: Path) -> bool:
    """Returns whether a rehearsal finds a violation of this kind."""
    directory.mkdir(parents=True)
    path, service = design.path.resolve(), design.service
    inputs, confirmed, report, log = (directory / name for name in ("input.jsonl", "checks", "report.json", "log"))
    records = [{"key": record.key, "value": record.name, "partition": record.partition} for record in design.inputs()]
    inputs.write_text("".join(json.dumps(record) + "\n" for record in records))

    def python(script: str, *arguments: object) -> list[str]:
        return [sys.executable, str(HERE / script), *map(str, arguments)]

    # rehearse rejects a dependency that the service never uses.
    used = {"store": service.state and service.state.store == "disk", "effects": service.side_effect}
    addresses = {name: f"{{{name}}}" if used[name] else "unused" for name in used}
    ports = [f"{{{name}.port}}" if used[name] else 0 for name in used]
    options: list[tuple[str, object]] = [
        *(("--topic", f"{topic.name}:{topic.partitions}") for topic in design.topics.values()),
        ("--input", f"{design.source.name}={inputs}"),
        ("--instances", service.instances),
        ("--env", "BROKERS={bootstrap}"),
        *(("--env", f"{name.upper()}={address}") for name, address in addresses.items()),
        ("--env", "INSTANCE={instance}"),
        ("--env", f"SESSION_MS={session_ms}"),
        *(("--dependency", name) for name in used if used[name]),
        ("--companion", shlex.join(python("servers.py", *ports))),
        ("--check", shlex.join(python("outputs.py", path, "{bootstrap}", addresses["effects"], kind, confirmed))),
        ("--settle", f"{session_ms}ms"),
        *(("--skip", skipped) for skipped in SKIPPED),
        ("-o", "verdict.protections.enable=true"),
        ("--violations", 1),
        ("--jobs", 3),
        ("--save", directory),
        ("--json", report),
    ]
    command = [str(verdict), "rehearse", "--service", *(str(word) for option in options for word in option)]
    command += [*broker_properties(session_ms), "--", *python("service.py", path)]
    with open(log, "w") as output, subprocess.Popen(command, cwd=directory, stdout=output, stderr=output) as process:
        try:
            code = process.wait(1800)
        except subprocess.TimeoutExpired:
            # After SIGKILL, the processes of the rehearsal would stay behind.
            process.terminate()
            raise NotChecked(f"rehearse did not finish ({log})") from None
    if code == 0:
        return False
    # A check command that crashes also gives this exit code, but confirms nothing.
    if code != EXIT_VIOLATION or not confirmed.exists():
        raise NotChecked(f"rehearse exited with {code}, without a violation of the invariants ({log})")
    [violation, *_] = json.loads(report.read_text())["violations"]
    # Instances that start at different times cause a rebalance, which can be enough to break a design.
    is_unexplained = needs_fault and not violation["faults"] and service.instances == 1
    if violation["kind"] != "check failed" or is_unexplained:
        raise NotChecked(f"rehearse reported something else: {violation['title']} ({log})")
    return True
