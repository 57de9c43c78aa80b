"""The result of checking a broker's history."""

from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class Violation:
    """A violated guarantee."""

    oracle: str
    """The name of the check that failed."""
    what: str
    """A description of the violation."""


@dataclass(frozen=True)
class CheckResult:
    """The result of an exactly-once check. It is truthy if all guarantees hold."""

    holds: bool
    summary: str
    violations: tuple[Violation, ...]

    def __bool__(self) -> bool:
        return self.holds

    def __str__(self) -> str:
        return "\n".join([self.summary, *(f"{violation.oracle}: {violation.what}" for violation in self.violations)])


def parse(response: dict[str, Any]) -> CheckResult:
    """Converts the response to `GET /verdict`."""
    violations = tuple(Violation(str(item["oracle"]), str(item["what"])) for item in response["violations"])
    return CheckResult(bool(response["holds"]), str(response["summary"]), violations)
