"""Deprecated aliases, kept so that existing tests continue to work. They do not emit warnings."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, TypeAlias, cast

from .check_result import CheckResult, parse
from .request_filter import RequestFilter

if TYPE_CHECKING:
    from typing_extensions import Unpack

    from .broker import VerdictBroker
    from .control import Control
    from .fault import Fault

Judgement: TypeAlias = CheckResult
Which: TypeAlias = RequestFilter

PATIENCE_S = 60.0
"""Deprecated: use `control.REQUEST_TIMEOUT_S`."""


def read(answer: dict[str, Any]) -> CheckResult:
    """Deprecated: use `check_result.parse`."""
    return parse(answer)


class BrokerAliases:
    """Deprecated methods of `VerdictBroker`."""

    def lose_answer(self, api: str, **filters: Unpack[RequestFilter]) -> Fault:
        """Deprecated: use `lose_response`."""
        return cast("VerdictBroker", self).lose_response(api, **filters)

    def silence_answer(self, api: str, **filters: Unpack[RequestFilter]) -> Fault:
        """Deprecated: use `withhold_response`."""
        return cast("VerdictBroker", self).withhold_response(api, **filters)

    def delay_answer(self, api: str, seconds: float, **filters: Unpack[RequestFilter]) -> Fault:
        """Deprecated: use `delay_response`."""
        return cast("VerdictBroker", self).delay_response(api, seconds, **filters)

    def refuse(self, api: str, error: str, **filters: Unpack[RequestFilter]) -> Fault:
        """Deprecated: use `reject`."""
        return cast("VerdictBroker", self).reject(api, error, **filters)

    def order(self, do: str, *, nth: int = 1, transactional_id: str | None = None, **at: str | bool | None) -> Fault:
        """Deprecated: use `inject`."""
        return cast("VerdictBroker", self).inject(do, nth=nth, transactional_id=transactional_id, **at)

    def go_on(self) -> None:
        """Deprecated: use `resume`."""
        cast("VerdictBroker", self).resume()

    def judge(self, read: str | None = None, written: str | None = None) -> CheckResult:
        """Deprecated: use `check`."""
        return cast("VerdictBroker", self).check(read, written)


class FaultAliases:
    """Deprecated properties of `Fault`."""

    @property
    def struck(self) -> bool:
        """Deprecated: use `fired`."""
        return cast("Fault", self).fired


class ControlAliases:
    """Deprecated methods of `Control`."""

    def ask(self, method: str, path: str, body: object, wait_s: float = 0.0) -> str:
        """Deprecated: use `request`."""
        return cast("Control", self).request(method, path, body, wait_s)
