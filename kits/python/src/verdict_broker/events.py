"""Fetching and formatting broker events."""

from collections.abc import Iterable
from typing import Any

from .control import Control

type Event = dict[str, Any]
"""A broker event: `at_us`, `event` ("request", "response", "fault", "crashed", …) and event-specific fields."""

_COMMON_FIELDS = ("number", "at_us", "event", "client", "api")


def read(control: Control, last: int) -> list[Event]:
    """Returns the `last` most recent events, oldest first."""
    events: list[Event] = control.get(f"/events?last={last}")
    return events


def table(events: Iterable[Event]) -> str:
    """Formats the events, one per line."""
    return "\n".join(map(_format_event, events))


def _format_event(event: Event) -> str:
    at_s, client, api = event["at_us"] / 1e6, event.get("client", ""), event.get("api", "")
    details = " ".join(f"{name}={value}" for name, value in event.items() if name not in _COMMON_FIELDS)
    return f"{at_s:12.6f} {event['event']:<9} {client:<20} {api:<20} {details}".rstrip()
