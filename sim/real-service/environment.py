"""The broker and the two TCP servers that the runs of one design share."""

import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from threading import Lock, Timer

from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient
from kafka_clients import broker_properties, client_config
from servers import Effects, Store, serve


class NotChecked(Exception):
    """A run ended without a result. That is never a pass."""


@dataclass(frozen=True)
class Environment:
    brokers: str
    store: str
    effects: str
    admin: AdminClient
    producer: Producer
    session_ms: int
    directory: Path
    input_lock: Lock = field(default_factory=Lock)


@contextmanager
def start_environment(verdict: Path, session_ms: int, directory: Path) -> Iterator[Environment]:
    directory.mkdir(parents=True, exist_ok=True)
    command = [str(verdict), "serve", "--ephemeral", "--listen", "127.0.0.1:0", "--log", "warn"]
    with (
        open(directory / "broker.log", "w") as log,
        subprocess.Popen(command + broker_properties(session_ms), stdout=subprocess.PIPE, stderr=log) as broker,
    ):
        try:
            brokers = read_address(broker)
            # These clients outlive the broker, and would log their failures to reconnect.
            config = client_config(brokers) | {"log_level": 0}
            with serve(Store()) as store, serve(Effects()) as effects:
                # The input of a partition must be one batch, so that the service's batches do not depend on timing.
                producer = Producer(config | {"linger.ms": 60_000})
                yield Environment(brokers, store, effects, AdminClient(config), producer, session_ms, directory)
        finally:
            # After SIGKILL, the broker would leave its data directory behind.
            broker.terminate()


def read_address(broker: "subprocess.Popen[bytes]") -> str:
    assert broker.stdout
    timer = Timer(120, broker.kill)
    timer.start()
    try:
        for line in broker.stdout:
            if address := re.search(r"127\.0\.0\.1:\d+", line.decode()):
                return address[0]
    finally:
        timer.cancel()
    raise NotChecked("the broker did not start")
