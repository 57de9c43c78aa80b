"""A Kafka broker for tests that can lose responses, crash and fence producers on demand.

With pytest, the `verdict` fixture gives each test its own `VerdictBroker`. Without pytest, use `VerdictBroker.start()`.
"""

from .broker import VerdictBroker
from .check_result import CheckResult, Violation
from .control import VerdictError
from .events import Event
from .fault import Fault, UnfiredFaultWarning
from .record import Record
from .request_filter import RequestFilter

__all__ = [
    "CheckResult",
    "Event",
    "Fault",
    "Record",
    "RequestFilter",
    "UnfiredFaultWarning",
    "VerdictBroker",
    "VerdictError",
    "Violation",
]
