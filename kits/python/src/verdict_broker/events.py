"""Fetching and formatting broker events."""

from collections.abc import Sequence
from typing import Any

from .control import Control

type Event = dict[str, Any]
"""A broker event: `at_us`, `event` ("request", "response", "fault", "crashed", …) and event-specific fields.

In a cluster, `broker` is the number of the broker that the event concerns.
"""

_COMMON_FIELDS = ("number", "at_us", "broker", "event", "client", "api")


def read(control: Control, last: int) -> list[Event]:
    """Returns the `last` most recent events, oldest first."""
    events: list[Event] = control.get(f"/events?last={last}")
    return events


def table(events: Sequence[Event]) -> str:
    """Formats the events, one per line. The events of a cluster have a column for the broker."""
    broker_width = 3 if any("broker" in event for event in events) else 0
    return "\n".join(_format_event(event, broker_width) for event in events)


def _format_event(event: Event, broker_width: int) -> str:
    at_s, client, api = event["at_us"] / 1e6, event.get("client", ""), event.get("api", "")
    details = " ".join(f"{name}={value}" for name, value in event.items() if name not in _COMMON_FIELDS)
    broker = f"b{event['broker']}" if "broker" in event else ""
    return f"{at_s:12.6f} {broker:<{broker_width}}{event['event']:<9} {client:<20} {api:<20} {details}".rstrip()
