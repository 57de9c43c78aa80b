"""Client configuration."""

import os


def settings(client_id: str) -> dict[str, str | int | float | bool]:
    """Returns the configuration that all clients share."""
    return {
        "bootstrap.servers": os.environ["KAFKA_BOOTSTRAP_SERVERS"],
        "client.id": client_id,
        # Retry soon after a lost response instead of blocking for a minute.
        "socket.timeout.ms": 2000,
        # Without this, if the only broker restarts during `send_offsets_to_transaction`, librdkafka 2.16 can remove it
        # from its broker list and the call never returns.
        "metadata.recovery.strategy": "none",
    }
