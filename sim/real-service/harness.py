"""One run of the service, with at most one SIGKILL or SIGSTOP after one of its steps."""

import itertools
import json
import os
import select
import signal
import subprocess
import sys
import time
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from confluent_kafka import ConsumerGroupState, KafkaException
from confluent_kafka.admin import NewTopic
from design import Design
from environment import Environment, NotChecked
from invariants import Violation, violations
from outputs import read_outputs
from service import EXIT_RESTART, STARTED

SERVICE = Path(__file__).with_name("service.py")
SESSIONS_PER_RUN = 30
MAX_PROCESSES = 20
run_numbers = itertools.count(1)


class Fault(NamedTuple):
    signal: signal.Signals
    step: str
    # If true, the new process starts only when the other instances have taken over its partitions.
    moves: bool = False

    def __str__(self) -> str:
        return f"{self.signal.name} after `{self.step}`" + (", and the partitions move" if self.moves else "")


class Result(NamedTuple):
    fault: Fault | None
    steps: list[str]
    violations: list[Violation]
    log: Path


@dataclass
class Process:
    handle: "subprocess.Popen[bytes]"
    number: int
    client_id: str
    unparsed: bytes = b""
    # As in the service, or None while the process starts or is in a batch.
    ends: dict[int, int | None] | None = None
    assigned: set[int] = field(default_factory=set)
    stopped: bool = False
    replaced: bool = False

    def fileno(self) -> int:
        assert self.handle.stdout
        return self.handle.stdout.fileno()

    def proceed(self) -> None:
        assert self.handle.stdin
        self.handle.stdin.write(b"\n")

    def kill(self) -> None:
        with self.handle:
            self.handle.kill()


@dataclass
class Run:
    design: Design
    environment: Environment
    fault: Fault | None
    processes: list[Process] = field(default_factory=list)
    steps: list[str] = field(default_factory=list)
    started: int = 0
    fired: bool = False
    resumed: bool = False
    loaded: bool = False
    # The number of the process that starts after the fault, and the partitions that it has yet to get back.
    successor: int = 0
    reserved: set[int] = field(default_factory=set)

    def __post_init__(self) -> None:
        self.prefix = f"run{next(run_numbers)}."
        self.directory = self.environment.directory / self.prefix.rstrip(".")
        self.directory.mkdir()
        self.log = self.directory / "log"
        self.start_time = time.monotonic()

    def execute(self) -> Result:
        environment = self.environment
        try:
            self.drive()
            outputs = read_outputs(self.design, environment.brokers, environment.effects, self.prefix)
            self.note(f"outputs: {outputs}")
        except (NotChecked, KafkaException, OSError) as error:
            raise NotChecked(f"{self.fault or 'no fault'}: {error} ({self.log})") from error
        return Result(self.fault, list(dict.fromkeys(self.steps)), violations(self.design, outputs), self.log)

    def drive(self) -> None:
        topics = [NewTopic(self.prefix + topic.name, topic.partitions) for topic in self.design.topics.values()]
        for created in self.environment.admin.create_topics(topics).values():
            created.result()
        try:
            for number in range(self.design.service.instances):
                self.start(number)
            # The input waits for the first rebalance, which would otherwise fall at a different step in each run.
            self.wait_until_idle()
            self.load_input()
            self.wait_until_idle()
            if self.fault and not self.fired:
                raise NotChecked("the service never reached this step")
            if self.fault and self.fault.moves:
                self.start(self.successor)
                self.wait_until_idle()
            for process in self.processes:
                if process.stopped:
                    self.note(f"SIGCONT to {process.client_id}")
                    process.handle.send_signal(signal.SIGCONT)
                    process.stopped, self.resumed = False, True
                    process.proceed()
            if self.resumed:
                self.wait_until_idle()
        finally:
            for process in self.processes:
                process.kill()

    def note(self, text: str) -> None:
        with open(self.log, "a") as log:
            print(f"{time.monotonic() - self.start_time:6.2f} {text}", file=log)

    def start(self, number: int) -> Process:
        self.started += 1
        if self.started > MAX_PROCESSES:
            raise NotChecked(f"the service was started {MAX_PROCESSES} times")
        environment, service = self.environment, self.design.service
        # The range assignor sorts the members by client ID, so a new process gets the partitions of its predecessor.
        client_id = f"{service.name}-{number % service.instances}-{self.started}"
        variables = {
            "BROKERS": environment.brokers,
            "STORE": environment.store,
            "EFFECTS": environment.effects,
            "SESSION_MS": str(environment.session_ms),
            "RUN": self.prefix,
            "INSTANCE": str(number),
            "CLIENT_ID": client_id,
            "SUPERVISED": "1",
        }
        with open(self.log, "a") as log:
            handle = subprocess.Popen(
                [sys.executable, SERVICE, self.design.path.resolve()],
                bufsize=0,
                cwd=self.directory,
                env=os.environ | variables,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
            )
        self.processes.append(Process(handle, number, client_id))
        self.note(f"started {client_id}")
        return self.processes[-1]

    def load_input(self) -> None:
        if self.loaded:
            return
        self.loaded = True
        # A producer that concurrent runs flush could split the batch of a partition.
        with self.environment.input_lock:
            topic = self.prefix + self.design.source.name
            self.environment.producer.list_topics(topic, 60)
            for record in self.design.inputs():
                self.environment.producer.produce(topic, record.name, record.key, record.partition)
            if self.environment.producer.flush(60):
                raise NotChecked("the input was not written")

    def wait_until_idle(self) -> None:
        """Serves the processes until all that run have read their input to the end, and the group is stable."""
        timeout_s = SESSIONS_PER_RUN * self.environment.session_ms / 1000
        deadline = time.monotonic() + timeout_s
        while time.monotonic() < deadline:
            if not self.have_read_everything():
                self.serve(deadline - time.monotonic())
            # A process reports a revocation before it rejoins, so without a new event its assignment is current.
            elif not self.group_matches():
                self.serve(0.5)
            elif not self.serve(0):
                return
        raise NotChecked(f"the service did not finish within {timeout_s:.0f} s")

    def running(self) -> list[Process]:
        return [process for process in self.processes if not process.stopped]

    def have_read_everything(self) -> bool:
        sizes = Counter(record.partition for record in self.design.inputs() if self.loaded)
        read: set[int] = set()
        for process in self.running():
            if process.ends is None or any(end != sizes[partition] for partition, end in process.ends.items()):
                return False
            read.update(process.ends)
        return len(read) == self.design.source.partitions

    def group_matches(self) -> bool:
        service = self.design.service
        if service.assignment == "manual":
            return True
        [future] = self.environment.admin.describe_consumer_groups([self.prefix + service.name]).values()
        group = future.result()
        members = [
            (member.group_instance_id or member.client_id, {p.partition for p in member.assignment.topic_partitions})
            for member in group.members
        ]
        processes = [(self.member_name(process), set(process.ends or ())) for process in self.running()]
        return bool(group.state == ConsumerGroupState.STABLE) and sorted(members) == sorted(processes)

    def member_name(self, process: Process) -> str:
        service = self.design.service
        return f"{service.name}-{process.number % service.instances}" if service.static_members else process.client_id

    def serve(self, timeout_s: float) -> bool:
        """Handles the next events of the processes, and returns whether there were any."""
        ready = select.select(self.running(), [], [], max(0, timeout_s))[0]
        for process in ready:
            data = os.read(process.fileno(), 65536)
            if not data:
                self.on_exit(process)
            *lines, process.unparsed = (process.unparsed + data).split(b"\n")
            for event in map(json.loads, lines):
                if "ends" in event:
                    self.on_progress(process, {int(partition): end for partition, end in event["ends"].items()})
                elif "step" in event:
                    self.on_step(process, event["step"])
                else:
                    self.on_expiry(process, event["expired"])
        return bool(ready)

    def on_progress(self, process: Process, ends: dict[int, int | None]) -> None:
        process.ends, process.assigned = ends, set(ends)
        if self.reserved & process.assigned:
            if process.number != self.successor:
                raise NotChecked("the partitions moved, because the new process took longer than a session to join")
            self.reserved = set()

    def on_exit(self, process: Process) -> None:
        code = process.handle.wait()
        process.kill()
        self.processes.remove(process)
        self.note(f"{process.client_id} exited with {code}")
        if code != EXIT_RESTART:
            raise NotChecked(f"the service exited with {code}")
        if not process.replaced:
            self.start(process.number)

    def on_expiry(self, process: Process, timeout: str) -> None:
        self.note(f"{process.client_id}: the {timeout} has expired")
        # A resumed static member takes its instance ID back, which ends the session of its replacement.
        if not process.replaced and not (self.resumed and self.design.service.static_members):
            raise NotChecked(f"the {timeout} of a running process expired, which is a second fault")

    def on_step(self, process: Process, step: str) -> None:
        if step != STARTED:
            self.note(f"{process.client_id}: {step}")
            self.steps.append(step)
        process.ends = None
        if self.fired or not self.fault or self.fault.step != step:
            process.proceed()
            return
        self.inject(self.fault, process)

    def inject(self, fault: Fault, process: Process) -> None:
        self.fired = True
        self.successor = process.number + (self.design.service.instances if fault.signal == signal.SIGSTOP else 0)
        if not fault.moves:
            # On a busy machine, Python can take longer than a session to start. The new process therefore starts
            # before the signal, and waits at its first step, at which it has no connection yet.
            select.select([self.start(self.successor)], [], [], 60)
            # With the consumer protocol, the coordinator's choice cannot be predicted.
            if owner_matters(self.design) and self.design.service.protocol == "classic":
                self.reserved = process.assigned
        self.note(f"{fault.signal.name} to {process.client_id}")
        process.handle.send_signal(fault.signal)
        if fault.signal == signal.SIGKILL:
            process.kill()
            self.processes.remove(process)
        else:
            process.stopped = process.replaced = True
        self.load_input()


def owner_matters(design: Design) -> bool:
    """Returns whether a partition can move to an instance with another state or another transactional ID."""
    service = design.service
    differ = service.state is not None or (service.transactional and service.transactional_id == "per-instance")
    return service.instances > 1 and service.assignment == "group" and differ


def faults(design: Design, steps: list[str]) -> list[Fault]:
    found = [Fault(kind, step) for step in steps for kind in (signal.SIGKILL, signal.SIGSTOP)]
    if owner_matters(design):
        found += [fault._replace(moves=True) for fault in found]
    return found
