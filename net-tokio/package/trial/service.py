"""Controls the installed service through systemd or, if systemd is not running, by interpreting the unit file."""

import atexit
import os
import re
import shlex
import socket
import subprocess
from pathlib import Path
from typing import Protocol

UNIT = Path("/usr/lib/systemd/system/verdict.service")


class Service(Protocol):
    def restart(self) -> None: ...

    def stop(self) -> None: ...

    def starts(self) -> int:
        """Returns the number of times the service has started."""

    def address(self) -> str:
        """Returns the address of the client listener."""


class Systemd:
    def restart(self) -> None:
        subprocess.run(["systemctl", "restart", "verdict"], check=True)

    def stop(self) -> None:
        subprocess.run(["systemctl", "stop", "verdict"], check=True)

    def starts(self) -> int:
        journal = subprocess.run(
            ["journalctl", "--unit=verdict", "--output=cat"], check=True, stdout=subprocess.PIPE, text=True
        )
        return sum(line.startswith("Started ") for line in journal.stdout.splitlines())

    def address(self) -> str:
        show = ["systemctl", "show", "--property=StatusText", "--value", "verdict"]
        status = subprocess.run(show, check=True, stdout=subprocess.PIPE, text=True).stdout
        return parse_address(status)


class SimulatedSystemd:
    def __init__(self) -> None:
        self.process: subprocess.Popen[bytes] | None = None
        self.count = 0
        self.status = ""
        self.path = Path(f"/run/verdict-trial-{os.getpid()}")
        self.systemd = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.systemd.bind(str(self.path))
        atexit.register(self.path.unlink)
        # The broker runs as another user.
        self.path.chmod(0o666)
        self.systemd.settimeout(60)

    def restart(self) -> None:
        self.stop()
        lines = (line.partition("=") for line in UNIT.read_text().splitlines())
        unit = {name: value for name, _, value in lines}
        self.process = subprocess.Popen(
            shlex.split(unit["ExecStart"]),
            user=unit["User"],
            group=unit["Group"],
            extra_groups=[],
            cwd=unit["WorkingDirectory"],
            umask=int(unit["UMask"], 8),
            env={"NOTIFY_SOCKET": str(self.path)},
        )
        self.status = self.expect_notification("READY=1")
        self.count += 1

    def stop(self) -> None:
        if self.process:
            self.process.terminate()
            self.expect_notification("STOPPING=1")
            assert self.process.wait(60) == 0
            self.process = None

    def expect_notification(self, expected: str) -> str:
        message = self.systemd.recv(4096).decode()
        assert message.startswith(f"{expected}\n"), message
        return message

    def starts(self) -> int:
        return self.count

    def address(self) -> str:
        return parse_address(self.status)


def parse_address(status: str) -> str:
    match = re.search(r"127\.0\.0\.1:\d+", status)
    assert match, status
    return match[0]


def service() -> Service:
    return Systemd() if Path("/run/systemd/system").is_dir() else SimulatedSystemd()
