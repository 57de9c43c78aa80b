"""The test broker and its fault injection methods."""

import os
import warnings
from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager
from typing import Unpack
from urllib.parse import quote, urlencode

from . import check_result, events
from .check_result import CheckResult
from .control import Control, VerdictError
from .events import Event
from .fault import Fault, UnfiredFaultWarning
from .process import Process
from .record import Record, from_json, to_json
from .request_filter import RequestFilter


class VerdictBroker(AbstractContextManager["VerdictBroker"]):
    """A dedicated Kafka broker, or cluster of brokers, that starts empty. All durations are in seconds."""

    def __init__(self, control: str, process: Process | None = None) -> None:
        """Connects to a running broker. `control` is the URL of its control API."""
        self._process = process
        self._control = Control(control)
        self.bootstrap_servers: str = self._control.get("/broker")["bootstrap_servers"]
        """The value for the clients' `bootstrap.servers`."""
        self.strict_faults: bool = os.environ.get("VERDICT_STRICT_FAULTS") != "0"
        """Whether a fault that never fired fails the test. Otherwise it causes a warning."""
        self._faults: list[Fault] = []

    @classmethod
    def start(cls, settings: Mapping[str, str] | None = None, *, brokers: int = 1) -> VerdictBroker:
        """Starts a broker with the given Kafka properties. Use it as a context manager, or call `stop()`.

        With 2 to 9 `brokers`, starts a cluster of the brokers b0, b1, … behind one bootstrap address.
        """
        process = Process(settings or {}, brokers)
        return cls(process.control, process)

    def create_topic(self, name: str, partitions: int = 1, config: Mapping[str, str] | None = None) -> None:
        """Creates a topic. `config` has topic properties, such as `{"cleanup.policy": "compact"}`."""
        self._control.post("/topics", {"name": name, "partitions": partitions, "config": dict(config or {})})

    def produce(self, topic: str, records: Iterable[Record]) -> None:
        """Appends records to an existing topic. Injected faults do not apply to these requests."""
        self._control.post(f"/topics/{quote(topic, safe='')}/records", {"records": list(map(to_json, records))})

    def read(self, topic: str) -> list[Record]:
        """Returns the records that a `read_committed` consumer can read, ordered by partition and offset."""
        return list(map(from_json, self._control.get(f"/topics/{quote(topic, safe='')}/records")["records"]))

    def wait_until_consumed(self, group: str, topic: str, timeout: float = 30.0) -> None:
        """Blocks until the group's committed offsets are past all committed records that the topic has now.

        Raises `VerdictError` if the topic has no records or the timeout expires. The broker waits at most 10 minutes.
        """
        body = {"topic": topic, "wait_ms": _ms(timeout)}
        self._control.request("POST", f"/groups/{quote(group, safe='')}/wait", body, wait_s=timeout)

    def lose_response(self, api: str, **filters: Unpack[RequestFilter]) -> Fault:
        """Handles a request of `api`, such as "EndTxn", then closes the connection without responding."""
        return self.inject("lose-response", response=api, **filters)

    def withhold_response(self, api: str, **filters: Unpack[RequestFilter]) -> Fault:
        """Handles the request, then sends nothing more on the connection. It stays open, so the client times out."""
        return self.inject("hang-response", response=api, **filters)

    def lose_request(self, api: str, **filters: Unpack[RequestFilter]) -> Fault:
        """Closes the connection before the broker handles the request."""
        return self.inject("lose-request", request=api, **filters)

    def delay_response(self, api: str, seconds: float, **filters: Unpack[RequestFilter]) -> Fault:
        """Delays the response by `seconds`."""
        return self.inject(f"delay-response {_ms(seconds)}", response=api, **filters)

    def reject(self, api: str, error: str, **filters: Unpack[RequestFilter]) -> Fault:
        """Responds with `error`, such as "NOT_COORDINATOR", without handling the request."""
        return self.inject(f"reject {error}", request=api, **filters)

    def hold_at(self, mark: str, *, nth: int = 1) -> Fault:
        """Pauses the broker at `mark`, a named point in its code such as "txn.prepare.persisted", until `resume()`."""
        return self.inject("block", mark=mark, nth=nth)

    def inject(
        self, action: str, *, nth: int = 1, transactional_id: str | None = None, **at: str | bool | None
    ) -> Fault:
        """Injects any fault that the control API supports, such as `inject("disk-full", disk="WriteSync")`."""
        trigger = {name: value for name, value in {**at, "id": transactional_id}.items() if value is not None}
        spec = {"at": trigger, "nth": nth, "do": action}
        self._faults.append(Fault(self._control, self._control.post("/faults", spec)["fault"], spec))
        return self._faults[-1]

    def inject_counterexample(self, path: str | os.PathLike[str]) -> list[Fault]:
        """Injects the faults of a `.found.toml` file. If one crashes the service, kill it when that fault has fired.

        Raises `VerdictError` if the design has several brokers and this cluster has another number.
        """
        with open(path, encoding="utf-8") as file:
            counterexample = self._control.post("/counterexample", {"scenario": file.read()})
        needed, running = counterexample["brokers"], self._control.get("/broker")["brokers"]
        if needed not in (1, running):
            raise VerdictError(
                f"{os.fspath(path)} needs a cluster of {needed} brokers, but this test has {running}. Define a "
                f"`verdict_brokers` fixture that returns {needed}, or call VerdictBroker.start(brokers={needed})."
            )
        return [self.inject(fault["do"], nth=fault["nth"], **fault["at"]) for fault in counterexample["faults"]]

    def check_faults(self) -> None:
        """Reports the faults that are not optional and have not fired. The fixture and `stop()` call it."""
        faults, self._faults = self._faults, []
        unfired = [f"{fault} {problem}" for fault in faults if not fault.is_optional and (problem := fault._problem())]
        if not unfired:
            return
        message = f"{'; '.join(unfired)}. Correct the trigger, or call optional() on the fault."
        if self.strict_faults:
            raise AssertionError(message)
        warnings.warn(message, UnfiredFaultWarning, stacklevel=2)

    def ignore_faults(self) -> None:
        """Makes all faults so far optional."""
        self._faults.clear()

    def resume(self) -> None:
        """Resumes everything that `hold_at` or another `block` fault has paused."""
        self._control.post("/continue")

    def crash(self, down: float = 0.05) -> None:
        """Simulates a power failure of all brokers for `down` seconds. Returns when they are ready, on the same port."""
        self._control.post("/crash", {"down_ms": _ms(down)})

    def restart(self) -> None:
        """Shuts all brokers down cleanly and starts them. Returns when they are ready again, on the same port."""
        self._control.post("/restart")

    def advance(self, *, seconds: float = 0.0, minutes: float = 0.0) -> None:
        """Advances the broker's clock immediately: transactions and group sessions time out, and records expire."""
        self._control.post("/advance", {"ms": _ms(seconds + 60 * minutes)})

    def remove_members(self, group: str) -> None:
        """Removes all members of a consumer group. They lose their partitions immediately."""
        self._control.post(f"/groups/{quote(group, safe='')}/remove")

    def roles(self) -> dict[str, int]:
        """Returns the broker number of each leader and coordinator. The result is empty for a single broker.

        The keys have the forms "leader(orders-0)", "coordinator(transaction:ID)" and "coordinator(group:ID)".
        """
        roles: dict[str, int] = self._control.get("/broker")["roles"]
        return roles

    def events(self) -> list[Event]:
        """Returns the broker's events so far, oldest first."""
        return events.read(self._control, last=500_000)

    def history(self) -> str:
        """Returns the complete history, as input for `verdict-sim check`."""
        return self._control.request("GET", "/history", None)

    def check(self, input_topic: str | None = None, output_topic: str | None = None) -> CheckResult:
        """Checks that the broker kept exactly-once semantics.

        If both topics are given, also checks the application: each record in `input_topic` must have exactly one record
        with the same key in `output_topic`. Raises `ValueError` if only one topic is given or a name is empty.
        """
        if (input_topic, output_topic) != (None, None) and not (input_topic and output_topic):
            raise ValueError(f"check needs an input and an output topic, got {input_topic!r} and {output_topic!r}")
        topics = {"from": input_topic, "to": output_topic} if input_topic and output_topic else {}
        return check_result.parse(self._control.get(f"/verdict?{urlencode(topics)}"))

    def log(self) -> str:
        """Returns the broker's log, or an empty string if this object did not start the broker."""
        return self._process.log() if self._process else ""

    def stop(self) -> None:
        """Reports the faults that never fired, and stops the broker if this object started it."""
        try:
            self.check_faults()
        finally:
            if self._process:
                self._process.stop()

    def __exit__(self, error_type: object = None, *_: object) -> None:
        if error_type is not None:
            self.ignore_faults()
        self.stop()


def _ms(seconds: float) -> int:
    return round(seconds * 1000)
