"""Topic records and their JSON form in the control API."""

from base64 import b64decode, b64encode
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

type Data = str | bytes | None


@dataclass(frozen=True)
class Record:
    """A record in a topic. `read()` returns keys and values as `str` if they are valid UTF-8, and otherwise `bytes`."""

    key: Data
    value: Data
    """`None` is a tombstone."""
    headers: Mapping[str, Data] | Sequence[tuple[str, Data]] = ()
    """`read()` returns a list of pairs, because a name can occur more than once."""
    partition: int | None = None
    """By default, it is chosen from the key as the Java producer does."""
    timestamp: int | None = None
    """Milliseconds since the Unix epoch. By default, the current time."""
    offset: int | None = None
    """Set by `read()` and ignored by `produce()`."""

    @property
    def key_bytes(self) -> bytes | None:
        """The key as bytes, even if it is valid UTF-8."""
        return self.key.encode() if isinstance(self.key, str) else self.key

    @property
    def value_bytes(self) -> bytes | None:
        """The value as bytes, even if it is valid UTF-8."""
        return self.value.encode() if isinstance(self.value, str) else self.value


def to_json(record: Record) -> dict[str, Any]:
    """Converts a record for `POST /topics/{topic}/records`."""
    headers = record.headers.items() if isinstance(record.headers, Mapping) else record.headers
    return {
        **_encode("key", record.key),
        **_encode("value", record.value),
        "headers": [{"key": name, **_encode("value", value)} for name, value in headers],
        "partition": record.partition,
        "timestamp": record.timestamp,
    }


def from_json(fields: dict[str, Any]) -> Record:
    """Converts a record from `GET /topics/{topic}/records`."""
    headers = [(_decode("key", header), _decode("value", header)) for header in fields["headers"]]
    key, value = _decode("key", fields), _decode("value", fields)
    return Record(key, value, headers, fields["partition"], fields["timestamp"], fields["offset"])


def _encode(name: str, data: Data) -> dict[str, str | None]:
    return {f"{name}_base64": b64encode(data).decode()} if isinstance(data, bytes) else {name: data}


def _decode(name: str, fields: dict[str, Any]) -> Any:
    return fields[name] if name in fields else b64decode(fields[f"{name}_base64"])
