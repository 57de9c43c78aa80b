"""Produces and consumes with kcat, a third-party client."""

import json
import subprocess
from collections.abc import Mapping
from typing import Any

Config = Mapping[str, object]


def kcat(broker: str, config: Config | None) -> list[str]:
    """Returns the start of a kcat command line, with librdkafka properties."""
    return ["kcat", "-b", broker, *(f"-X{name}={value}" for name, value in (config or {}).items())]


def write(broker: str, topic: str, value: str, config: Config | None = None, partition: int = -1) -> None:
    command = [*kcat(broker, config), "-P", "-t", topic, "-p", str(partition)]
    subprocess.run(command, input=value, text=True, check=True, timeout=60)


def write_error(broker: str, topic: str, config: Config | None = None) -> str:
    """Attempts a write that must fail, and returns the client's error messages."""
    command = [*kcat(broker, {**(config or {}), "message.timeout.ms": 10000}), "-P", "-t", topic]
    result = subprocess.run(command, input="rejected\n", capture_output=True, text=True, check=False, timeout=60)
    assert result.returncode != 0, f"{broker} accepted the write"
    return result.stderr


def read(broker: str, topic: str, config: Config | None = None) -> list[str]:
    """Returns all values in a topic."""
    command = [*kcat(broker, {**(config or {}), "fetch.wait.max.ms": 10}), "-C", "-q", "-e", "-t", topic]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout.splitlines()


def commit_first_record(broker: str, topic: str, group: str, config: Config | None = None) -> None:
    """Reads one record as a member of a group, which commits its offset when it leaves."""
    command = [*kcat(broker, {**(config or {}), "auto.offset.reset": "earliest"}), "-q", "-c", "1", "-G", group, topic]
    subprocess.run(command, stdout=subprocess.DEVNULL, check=True, timeout=60)


def metadata(broker: str, config: Config | None = None) -> Any:
    """Returns the brokers and topics, in kcat's JSON format."""
    command = [*kcat(broker, config), "-L", "-J"]
    return json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True, timeout=60).stdout)
