"""Deprecated: use `verdict_broker.check_result`."""

from ._deprecated import Judgement, read
from .check_result import Violation

__all__ = ["Judgement", "Violation", "read"]
