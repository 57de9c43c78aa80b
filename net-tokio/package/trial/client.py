"""Produces and consumes with kcat, a third-party client."""

import subprocess


def write(broker: str, topic: str, value: str) -> None:
    subprocess.run(["kcat", "-P", "-b", broker, "-t", topic], input=value, text=True, check=True, timeout=60)


def read(broker: str, topic: str) -> list[str]:
    """Returns all values in a topic."""
    command = ["kcat", "-C", "-q", "-e", "-b", broker, "-t", topic]
    return subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=60).stdout.splitlines()
