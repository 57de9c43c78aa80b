"""The service's state for one input partition."""

import copy
import json
from collections.abc import Callable
from typing import Any

from design import InputRecord, State
from servers import call


class Counts:
    """The counted records of each key.

    A store on disk that keeps uncommitted changes after a crash is written at each change. Otherwise it is written
    after each commit.
    """

    def __init__(self, state: State, store: str, file: str, step: Callable[[str], None]) -> None:
        self.state, self.store, self.file, self.step = state, store, file, step
        self.current: dict[str, list[str]] = (state.store == "disk" and call(store, "get", file)) or {}
        self.committed = copy.deepcopy(self.current)

    def restore(self, changelog: list[bytes]) -> None:
        for value in changelog:
            change = json.loads(value)
            self.current[change["key"]] = change["counted"]
        self.committed = copy.deepcopy(self.current)

    def is_duplicate(self, record: InputRecord) -> bool:
        return self.state.deduplicate and record.name in self.current.get(record.order_key, [])

    def add(self, record: InputRecord) -> dict[str, Any]:
        """Counts the record, and returns the fields that its outputs and the changelog carry."""
        counted = self.current.setdefault(record.order_key, [])
        counted.append(record.name)
        if self.state.after_crash == "keep":
            self.save(f"store the count of {record.name}")
        return {"key": record.order_key, "counted": list(counted)}

    def commit(self, batch: str) -> None:
        self.committed = copy.deepcopy(self.current)
        if self.state.after_crash == "discard":
            self.save(f"store the counts of {batch}")

    def abort(self, batch: str) -> None:
        if self.state.after_abort == "discard":
            self.current = copy.deepcopy(self.committed)
            if self.state.after_crash == "keep":
                self.save(f"undo the counts of {batch}")

    def save(self, step: str) -> None:
        if self.state.store == "disk":
            call(self.store, "put", self.file, self.current)
            self.step(step)
