"""Generates a design from a seed, with the keys that the real service implements.

Usage: generate.py SEED
"""

import json
import random
import sys
from typing import Any

Table = dict[str, Any]


class Generator:
    def __init__(self, seed: int) -> None:
        self.random = random.Random(seed)

    def chance(self, probability: float) -> bool:
        return self.random.random() < probability

    def maybe(self, table: Table, key: str, probability: float, *values: object) -> None:
        """Most keys keep their defaults, because a design with many mistakes fails without a fault."""
        if self.chance(probability):
            table[key] = self.random.choice(values)

    def source(self) -> Table:
        records = ["a", "b", "c"][: self.random.choice((2, 2, 3))]
        # `a` and `b` always share a key, so that an order or a count has something to compare.
        topic: Table = {"name": "orders", "records": records}
        if len(records) == 3 and self.chance(0.8):
            topic |= {"partitions": 2, "keys": {"a": "x", "b": "x", "c": "y"}}
        else:
            self.maybe(topic, "keys", 0.5, dict.fromkeys(records, "x"))
        return topic

    def service(self, partitions: int) -> Table:
        service: Table = {"name": "billing", "reads": ["orders"]}
        if self.chance(0.75):
            service["writes"] = ["invoices"]
            service["producer"] = self.random.choice(("classic",) * 4 + ("idempotent", "plain"))
        if "writes" not in service or self.chance(0.3):
            effect = service["side_effect"] = {"name": "payment"}
            self.maybe(effect, "when", 0.5, "before-write", "after-commit")
            self.maybe(effect, self.random.choice(("idempotent", "versioned")), 0.6, True)
        if self.chance(0.4):
            service["state"] = self.state("writes" in service)
        self.maybe(service, "instances", 0.35, 2)
        self.maybe(service, "batch", 0.4, 2)
        self.consumer(service, partitions)
        self.offsets(service)
        self.failures(service)
        if service.get("producer") == "classic":
            self.maybe(service, "transactional_id", 0.4, "per-partition", "new-at-each-start")
            self.maybe(service, "after_fenced", 0.3, "rewind", "continue")
        elif "writes" in service and service.get("offsets", "after") in ("after", "before"):
            self.maybe(service, "flush", 0.2, False)
        if "writes" in service:
            self.maybe(service, "partition_by", 0.15, "input-partition", "round-robin")
        return service

    def state(self, writes: bool) -> Table:
        state: Table = {"store": self.random.choice(("memory", "disk"))}
        if writes:
            self.maybe(state, "changelog", 0.8, "counts")
        if state["store"] == "disk":
            self.maybe(state, "after_crash", 0.4, "keep")
        self.maybe(state, "after_abort", 0.2, "keep")
        self.maybe(state, "deduplicate", 0.4, True)
        return state

    def consumer(self, service: Table, partitions: int) -> None:
        if service.get("instances", 1) <= partitions:
            self.maybe(service, "assignment", 0.15, "manual")
        if "assignment" not in service:
            self.maybe(service, "protocol", 0.3, "consumer")
            self.maybe(service, "static_members", 0.2, True)
        if self.chance(0.1):
            service |= {"isolation": "read_uncommitted", "require_stable": False}

    def offsets(self, service: Table) -> None:
        transactional = service.get("producer") == "classic"
        choices = ["before", "automatic", "background", "never"]
        choices += ["after"] * 2 * transactional + ["with-side-effect"] * 2 * ("side_effect" in service)
        self.maybe(service, "offsets", 0.35 if transactional else 0.6, *choices)
        if transactional and "offsets" not in service and "assignment" not in service:
            self.maybe(service, "group_metadata", 0.2, False)
        if service.get("offsets") in (None, "after", "before"):
            self.maybe(service, "committed_offset", 0.07, "last-processed")

    def failures(self, service: Table) -> None:
        if self.chance(0.25):
            service["fails_on"] = {self.random.choice("ab"): 1}
            if "writes" in service and self.chance(0.4):
                service["on_failure"] = {"topic": "dead"}
                self.maybe(service["on_failure"], "when", 0.5, "before-commit", "after-commit")
        close = ["close"] * (service.get("offsets") in ("automatic", "background"))
        self.maybe(service, "after_abort", 0.25, "continue", "restart", *close)

    def invariant(self, service: Table) -> Table:
        targets = service.get("writes", []) + ["payment"] * 2 * ("side_effect" in service)
        options: Table = {"from": "orders", "to": self.random.choice(targets)}
        # The last count of a key is undefined if its outputs are in several partitions.
        one_partition = service.get("partition_by") != "round-robin"
        counts = "state" in service and "writes" in service and "on_failure" not in service and one_partition
        if counts and self.chance(0.6):
            return {"exact_count": options | {"to": "invoices"}}
        if "on_failure" in service:
            options["or"] = ["dead"]
        elif one_partition:
            self.maybe(options, self.random.choice(("in_order", "ends_with_latest")), 0.3, True)
        return {self.random.choice(("exactly_once",) * 3 + ("at_least_once", "at_most_once")): options}


def generate(seed: int) -> str:
    generator = Generator(seed)
    source = generator.source()
    partitions = source.get("partitions", 1)
    service = generator.service(partitions)
    topics = [source]
    if "writes" in service:
        # A search is incomplete if a partition gets no record.
        spread = service.get("partition_by") == "round-robin" and "fails_on" not in service
        topics.append({"name": "invoices", "partitions": 2 if spread else generator.random.choice((1, partitions))})
    if "changelog" in service.get("state", {}):
        topics.append({"name": "counts", "partitions": partitions})
    if "on_failure" in service:
        topics.append({"name": "dead"})
    tables = [("topic", topic) for topic in topics]
    tables += [("service", service), ("invariant", generator.invariant(service))]
    lines = [f'title = "Generated design {seed}."']
    for name, table in tables:
        lines += ["", f"[[{name}]]", *(f"{key} = {to_toml(value)}" for key, value in table.items())]
    return "\n".join(lines) + "\n"


def to_toml(value: object) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(f"{key} = {to_toml(item)}" for key, item in value.items()) + " }"
    return json.dumps(value)


if __name__ == "__main__":
    print(generate(int(sys.argv[1])), end="")
