"""Installs a Debian package of the broker, uses it, upgrades it, removes it and purges it.

Usage: trial/deb.py FIRST.deb SECOND.deb. Run it as root on a disposable machine.
"""

import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from client import read, write
from service import UNIT, SimulatedSystemd, service

CONFIG = Path("/etc/verdict/server.properties")
DATA = Path("/var/lib/verdict")


def apt(*arguments: str) -> str:
    """Runs apt-get and returns its output."""
    command = ["apt-get", "-q", "-y", "--no-install-recommends", *arguments]
    environment = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    result = subprocess.run(
        command, check=False, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    assert result.returncode == 0, result.stdout
    return result.stdout


def check_unit_is_valid_and_sandboxed() -> None:
    subprocess.run(["systemd-analyze", "verify", "--man=no", UNIT], check=True)
    # The threshold is systemd's exposure score in tenths: below 20 is "OK", and most services score 90.
    command = ["systemd-analyze", "security", "--offline=true", "--threshold=20", "--no-pager", str(UNIT)]
    result = subprocess.run(command, check=False, stdout=subprocess.PIPE, text=True)
    assert result.returncode == 0, result.stdout


def check_unit_backs_off_after_exit_code_4() -> None:
    line = next(line for line in UNIT.read_text().splitlines() if line.startswith("ExecStopPost="))
    command = shlex.split(line.partition("=")[2].replace("$$", "$"))
    timed_out = 124
    for status, seconds, expected in [("0", "20", 0), ("KILL", "20", 0), ("4", "0.5", timed_out)]:
        result = subprocess.run(["timeout", seconds, *command], check=False, env={**os.environ, "EXIT_STATUS": status})
        assert result.returncode == expected, (status, result.returncode)


def check_file_permissions() -> None:
    for path, mode in [(CONFIG.parent, 0o750), (CONFIG, 0o640)]:
        assert (path.owner(), path.group(), path.stat().st_mode & 0o777) == ("root", "verdict", mode), path
    assert DATA.owner() == "verdict"


def main(first: str, second: str) -> None:
    if DATA.exists() or CONFIG.parent.exists():
        sys.exit("Verdict is already installed on this machine, and this test would remove it")
    broker = service()
    if not shutil.which("kcat") or not shutil.which("systemd-analyze"):
        apt("update")
    apt("install", "kcat", "systemd", first)
    check_unit_is_valid_and_sandboxed()
    check_unit_backs_off_after_exit_code_4()
    check_file_permissions()
    # Use a free port, because the default may be in use.
    CONFIG.write_text(CONFIG.read_text().replace("127.0.0.1:9092", "127.0.0.1:0"))
    broker.restart()
    write(broker.address(), "greetings", "hello\n")
    print("ok installed, and a client can produce")

    starts = broker.starts()
    apt("install", second)
    if isinstance(broker, SimulatedSystemd):
        broker.restart()
    assert broker.starts() == starts + 1, "an upgrade must restart the broker exactly once"
    assert "127.0.0.1:0" in CONFIG.read_text()
    check_file_permissions()
    assert read(broker.address(), "greetings") == ["hello"]
    print("ok upgraded, with configuration and data preserved")

    if isinstance(broker, SimulatedSystemd):
        broker.stop()
    apt("remove", "verdict")
    assert CONFIG.exists() and (DATA / "greetings-0").is_dir() and not UNIT.exists()
    output = apt("purge", "verdict")
    assert str(DATA) in output, output
    assert (DATA / "greetings-0").is_dir() and not CONFIG.parent.exists()
    print("ok removed and purged, with data preserved")
    shutil.rmtree(DATA)
    subprocess.run(["userdel", "verdict"], check=True)


main(*sys.argv[1:])
