"""The pytest plugin: provides the `verdict` fixture and adds recent broker events to failure reports."""

import os
from collections.abc import Generator, Iterator

import pytest

from . import events
from .broker import VerdictBroker
from .control import VerdictError

_BROKER = pytest.StashKey[VerdictBroker]()
_REPORTED_EVENTS = 40


@pytest.fixture
def verdict_settings() -> dict[str, str]:
    """Kafka properties for the `verdict` fixture. Override this fixture to configure the broker."""
    return {}


@pytest.fixture
def verdict_brokers() -> int:
    """The number of brokers for the `verdict` fixture. Override or parametrize this fixture to test on a cluster."""
    return 1


@pytest.fixture
def verdict(
    request: pytest.FixtureRequest, verdict_settings: dict[str, str], verdict_brokers: int
) -> Iterator[VerdictBroker]:
    """A dedicated Kafka broker for the test. Under `verdict rehearse`, the broker that the command started."""
    control_url = os.environ.get("VERDICT_CONTROL")
    broker = (
        VerdictBroker(control_url) if control_url else VerdictBroker.start(verdict_settings, brokers=verdict_brokers)
    )
    with broker:
        request.node.stash[_BROKER] = broker
        yield broker


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item: pytest.Item) -> Generator[None]:
    """Checks the faults of a test that has passed. In the fixture, a failure would count as a teardown error."""
    broker = item.stash.get(_BROKER, None)
    try:
        yield
        if broker is not None:
            broker.check_faults()
    finally:
        if broker is not None:
            broker.ignore_faults()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Adds the broker's recent events to the report of a failed test."""
    report = yield
    broker = item.stash.get(_BROKER, None)
    if broker is not None and report.when == "call" and report.failed:
        report.sections.append(("recent Verdict events", _recent_events(broker)))
    return report


def _recent_events(broker: VerdictBroker) -> str:
    try:
        return events.table(broker.events()[-_REPORTED_EVENTS:])
    except VerdictError as error:
        # An unreachable broker must not hide the test's own failure.
        return f"failed to fetch events: {error}\n{broker.log()}"
