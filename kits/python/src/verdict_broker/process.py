"""Starting and stopping the broker process."""

import re
import subprocess
import tempfile
from collections.abc import Mapping
from threading import Timer

from . import program

# Timeouts in seconds. Startup normally takes a few milliseconds, so a broker that exceeds this limit is stuck.
START_S = 30
STOP_S = 10


class Process:
    """A `verdict serve` process with the control API enabled. It uses free ports and persists no data."""

    def __init__(self, settings: Mapping[str, str], brokers: int) -> None:
        """Starts the brokers and waits until they are ready."""
        self._log = tempfile.TemporaryFile("w+", errors="replace")  # noqa: SIM115
        command = [program.find(), "serve", "--ephemeral", "--listen", "127.0.0.1:0", "--control", "127.0.0.1:0"]
        # The pipe closes when this process exits for any reason, which stops the broker.
        command.append("--until-stdin-closes")
        if brokers != 1:
            command += ["--brokers", str(brokers)]
        for name, value in settings.items():
            command += ["-o", f"{name}={value}"]
        self._process = subprocess.Popen(
            command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=self._log, text=True
        )
        kill_timer = Timer(START_S, self._process.kill)
        kill_timer.start()
        try:
            self._read_address("verdict listens on ")
            self.control = self._read_address("control on ")
        except BaseException:
            self.stop()
            raise
        finally:
            kill_timer.cancel()

    def _read_address(self, prefix: str) -> str:
        assert self._process.stdout is not None, "stdout must be a pipe"
        line = self._process.stdout.readline()
        match = re.match(re.escape(prefix) + r"(\S+)", line)
        if match is None:
            self._process.kill()
            self._process.wait()
            raise RuntimeError(
                f"verdict failed to start: expected a line starting with {prefix!r}, got {line!r}\n{self.log()}"
            )
        return match[1]

    def log(self) -> str:
        """Returns the broker's log so far."""
        self._log.seek(0)
        return self._log.read()

    def stop(self) -> None:
        """Stops the broker. Further calls have no effect."""
        if self._log.closed:
            return
        self._process.terminate()
        try:
            self._process.communicate(timeout=STOP_S)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.communicate()
        self._log.close()
