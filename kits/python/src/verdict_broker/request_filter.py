"""The keyword arguments that select a request."""

from typing import TypedDict


class RequestFilter(TypedDict, total=False):
    """Selects the request that a fault applies to. An omitted field matches any request."""

    client: str
    """The `client.id`."""
    transactional_id: str
    group: str
    partition: str
    """A partition in the request, such as "orders-0". For Produce, Fetch, ListOffsets, ShareFetch, ShareAcknowledge."""
    nth: int
    """Selects the nth matching request: 3 skips the first two."""
    after: str
    """Counts only the requests that arrive after the broker has passed this mark, such as "txn.prepare.persisted"."""
