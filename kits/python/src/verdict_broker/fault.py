"""A handle to an injected fault."""

import time
from typing import Any

from . import events
from .control import Control, VerdictError


class UnfiredFaultWarning(UserWarning):
    """A test ended although one of its faults had not fired, so it did not test that fault."""


class Fault:
    """An injected fault. It fires once, when its trigger matches."""

    def __init__(self, control: Control, number: int, spec: dict[str, Any]) -> None:
        self._control = control
        self._path = f"/faults/{number}"
        self._spec = spec
        self.is_optional = False
        """Whether a test may end although the fault has not fired."""

    def optional(self) -> Fault:
        """Allows the test to end although the fault has not fired. Returns the fault."""
        self.is_optional = True
        return self

    @property
    def fired(self) -> bool:
        """Whether the fault has fired."""
        return bool(self._control.get(self._path)["fired"])

    def wait(self, timeout: float = 10.0) -> None:
        """Blocks until the fault fires. After `timeout` seconds, raises `TimeoutError` with the recent events."""
        deadline = time.monotonic() + timeout
        while not (status := self._control.get(f"{self._path}?wait_ms={timeout * 1000:.0f}", timeout))["fired"]:
            timeout = deadline - time.monotonic()
            if timeout <= 0:
                recent = events.table(events.read(self._control, last=20))
                raise TimeoutError(f"{self} did not fire{_reason(status)}. Recent broker events:\n{recent}")

    def remove(self) -> None:
        """Removes the fault so that it no longer fires."""
        self._control.delete(self._path)
        self.is_optional = True

    def _problem(self) -> str | None:
        """Returns what is wrong with a fault that must have fired."""
        try:
            status = self._control.get(self._path)
        except VerdictError as error:
            # The broker rejects the request if the fault was removed through the control API.
            return "cannot be checked, because the broker does not respond" if error.__cause__ else None
        return None if status["fired"] else f"never fired{_reason(status)}"

    def __str__(self) -> str:
        at = " ".join(f"{name}={value}" for name, value in self._spec["at"].items())
        return f"fault `{self._spec['do']}` at {at} (nth={self._spec['nth']})"


def _reason(status: dict[str, Any]) -> str:
    """Formats the reason why the fault could not be applied at its trigger, if there is one."""
    return f": {status['reason']}" if "reason" in status else ""
