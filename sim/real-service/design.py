"""Reads a design file, and rejects every key that the real service does not implement."""

import tomllib
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, NamedTuple

GUARANTEES = ("exactly_once", "at_least_once", "at_most_once", "exact_count")

# The other keys accept any value of their type.
CHOICES: dict[str, tuple[str, ...]] = {
    "assignment": ("group", "manual"),
    "protocol": ("classic", "consumer"),
    "isolation": ("read_committed", "read_uncommitted"),
    "offsets": ("in-transaction", "after", "before", "automatic", "background", "with-side-effect", "never"),
    "committed_offset": ("next", "last-processed"),
    # librdkafka does not implement transaction version 2.
    "producer": ("classic", "idempotent", "plain"),
    "transactional_id": ("per-instance", "per-partition", "new-at-each-start"),
    "partition_by": ("key", "input-partition", "round-robin"),
    "after_abort": ("rewind", "continue", "restart", "close"),
    "after_fenced": ("restart", "rewind", "continue"),
}


class UnsupportedDesign(Exception):
    """The service cannot behave as the design says."""


class InputRecord(NamedTuple):
    name: str
    key: str | None
    partition: int

    @property
    def order_key(self) -> str:
        """The records without a key count as one key in each partition."""
        return self.key or f"partition {self.partition}"


@dataclass(frozen=True)
class Topic:
    name: str
    partitions: int = 1
    records: list[str] = field(default_factory=list)
    keys: dict[str, str] = field(default_factory=dict)


@dataclass(frozen=True)
class SideEffect:
    name: str
    when: str = "before-commit"
    idempotent: bool = False
    versioned: bool = False


@dataclass(frozen=True)
class State:
    changelog: str | None = None
    store: str = "memory"
    after_abort: str = "discard"
    after_crash: str = "discard"
    deduplicate: bool = False


@dataclass(frozen=True)
class OnFailure:
    topic: str
    when: str | None = None


@dataclass(frozen=True)
class Service:
    name: str
    reads: list[str]
    offsets: str
    producer: str | None
    writes: list[str] = field(default_factory=list)
    instances: int = 1
    batch: int = 1
    fails_on: dict[str, int] = field(default_factory=dict)
    partition_by: str = "key"
    assignment: str = "group"
    protocol: str = "classic"
    static_members: bool = False
    isolation: str = "read_committed"
    require_stable: bool = True
    group_metadata: bool = True
    committed_offset: str = "next"
    flush: bool = True
    transactional_id: str = "per-instance"
    after_abort: str = "rewind"
    after_fenced: str = "restart"
    side_effect: SideEffect | None = None
    state: State | None = None
    on_failure: OnFailure | None = None

    @property
    def transactional(self) -> bool:
        return self.producer == "classic"


@dataclass(frozen=True)
class Invariant:
    guarantee: str
    to: str
    alternatives: list[str] = field(default_factory=list)
    in_order: bool = False
    ends_with_latest: bool = False


@dataclass(frozen=True)
class Design:
    path: Path
    topics: dict[str, Topic]
    service: Service
    invariants: list[Invariant]

    @property
    def source(self) -> Topic:
        return self.topics[self.service.reads[0]]

    def inputs(self) -> list[InputRecord]:
        """Each new key, and each record without a key, goes to the next partition."""
        partitions: dict[tuple[bool, str], int] = {}
        records = []
        for name in self.source.records:
            key = self.source.keys.get(name)
            partition = partitions.setdefault((key is None, key or name), len(partitions) % self.source.partitions)
            records.append(InputRecord(name, key, partition))
        return records


def load(path: Path) -> Design:
    file = tomllib.loads(path.read_text())
    try:
        require(set(file) <= {"title", "seed", "topic", "service", "invariant"}, "a top-level key is not supported")
        require(len(file["service"]) == 1, "the design must have one service")
        service = parse_service(file["service"][0])
        topics = {table["name"]: Topic(**table) for table in file["topic"]}
        design = Design(path, topics, service, [parse_invariant(table, service) for table in file["invariant"]])
        require(bool(design.inputs()), "the input topic has no records")
    except (KeyError, TypeError) as error:
        raise UnsupportedDesign(f"a key is missing or not supported: {error}") from error
    return design


def parse_service(table: dict[str, Any]) -> Service:
    producer = table.get("producer", "v2") if table.get("writes") else None
    table = {"offsets": "in-transaction" if producer == "classic" else "after", **table, "producer": producer}
    for key, choices in CHOICES.items():
        require(table.get(key) in (None, *choices), f"{key} = {table.get(key)!r} is not supported")
    for key, kind in (("side_effect", SideEffect), ("state", State), ("on_failure", OnFailure)):
        if key in table:
            table[key] = kind(**table[key])
    service = Service(**table)
    require(len(service.reads) == 1, "the service must read one topic")
    require(
        service.require_stable == (service.isolation == "read_committed"),
        "librdkafka requires stable offsets exactly if it uses read_committed",
    )
    require(service.flush or service.offsets in ("after", "before"), "flush = false needs an explicit offset commit")
    needs_producer = service.on_failure or (service.state and service.state.changelog)
    require(bool(producer) or not needs_producer, "a changelog or a dead-letter topic needs a service that writes")
    return service


def parse_invariant(table: dict[str, Any], service: Service) -> Invariant:
    guarantee = next(iter(table))
    require(len(table) == 1 and guarantee in GUARANTEES, f"the invariant {', '.join(table)} is not supported")
    options = dict(table[guarantee])
    require([options.pop("from")] == service.reads, "an invariant must start at the input topic")
    return Invariant(guarantee, alternatives=options.pop("or", []), **options)


def require(condition: bool, reason: str) -> None:
    if not condition:
        raise UnsupportedDesign(reason)
