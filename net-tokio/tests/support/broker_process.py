"""Starts broker processes, for the tests and benchmarks that are written in Python."""

import contextlib
import errno
import os
import re
import socket
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Self

# Only a process that hangs reaches this limit.
TIMEOUT_SECONDS = 600

_reservations = contextlib.ExitStack()


def free_port() -> int:
    """Returns a TCP port that stays available until this process exits, even while its server is down.

    The port is below the ephemeral range, so no connection takes it. A UDP socket with the same number keeps
    later calls from returning it, in this process and in others.
    """
    while True:
        port = 10_000 + int.from_bytes(os.urandom(2), "big") % 10_000
        with contextlib.ExitStack() as stack:
            lock = stack.enter_context(socket.socket(type=socket.SOCK_DGRAM))
            try:
                lock.bind(("127.0.0.1", port))
                socket.create_server(("127.0.0.1", port)).close()
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise
                continue
            _reservations.push(stack.pop_all())
            return port


class BrokerProcess:
    """A process whose output is appended to a file. It is killed at the end of a `with` statement."""

    def __init__(self, command: Sequence[str], log: Path, environment: Mapping[str, str] | None = None) -> None:
        self.log = log
        # With Python's handling of SIGXFSZ, a limit on the size of files makes writes fail. The pipe exempts the log.
        self.process = subprocess.Popen(
            command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, restore_signals=False
        )
        assert self.process.stdout
        with self.process.stdout as pipe, log.open("a") as file:
            self._start = file.tell()
            self._logger = subprocess.Popen(["cat"], stdin=pipe, stdout=file)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, error_type: object, *_: object) -> None:
        self.process.kill()
        self.process.wait()
        self._logger.wait(TIMEOUT_SECONDS)
        if error_type:
            print(*self.output().splitlines()[-20:], sep="\n", file=sys.stderr)

    def output(self) -> str:
        return self.log.read_bytes()[self._start :].decode(errors="replace")

    def wait_for_match(self, pattern: str) -> re.Match[str]:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while True:
            has_exited = self._logger.poll() is not None
            if found := re.search(pattern, self.output()):
                return found
            if has_exited or time.monotonic() > deadline:
                raise RuntimeError(f"the broker has not printed '{pattern}'")
            time.sleep(0.05)

    def wait_until_ready(self) -> str:
        """Returns the address that `verdict serve` prints."""
        return self.wait_for_match(r"verdict listens on (\S+)\s")[1]
