"""The store and the side effect: two TCP servers with one JSON line for each request and response.

Usage: servers.py STORE_PORT EFFECT_PORT
"""

import json
import socket
import socketserver
import sys
import threading
from collections import defaultdict
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any


class Store:
    """Stands for the disks of all instances. Each write is atomic."""

    def __init__(self) -> None:
        self.files: dict[str, Any] = {}

    def put(self, file: str, value: Any) -> None:
        self.files[file] = value

    def get(self, file: str) -> Any:
        return self.files.get(file)


class Effects:
    """Stands for another system, which can also store the consumer's offsets."""

    def __init__(self) -> None:
        self.log: dict[str, list[str]] = defaultdict(list)
        self.versions: dict[tuple[str, str], int] = {}
        self.offsets: dict[tuple[str, int], int] = {}

    def perform(
        self, run: str, record: str, idempotent: bool, version: tuple[str, int] | None, offset: tuple[int, int] | None
    ) -> None:
        if offset:
            self.offsets[run, offset[0]] = offset[1]
        if version:
            key, number = version
            if number <= self.versions.get((run, key), -1):
                return
            self.versions[run, key] = number
        if not (idempotent and record in self.log[run]):
            self.log[run].append(record)

    def offset(self, run: str, partition: int) -> int:
        return self.offsets.get((run, partition), 0)

    def performed(self, run: str) -> list[str]:
        return list(self.log[run])


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = daemon_threads = True
    request_queue_size = 128


@contextmanager
def serve(backend: Store | Effects, port: int = 0) -> Iterator[str]:
    """Serves the methods of `backend`, and yields the address."""
    lock = threading.Lock()

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            # A killed client resets its connection.
            with suppress(ConnectionError):
                for line in self.rfile:
                    method, arguments = json.loads(line)
                    with lock:
                        result = getattr(backend, method)(*arguments)
                    self.wfile.write(json.dumps(result).encode() + b"\n")

    with Server(("127.0.0.1", port), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_address[1]}"
        finally:
            server.shutdown()


def call(address: str, method: str, *arguments: object) -> Any:
    host, port = address.split(":")
    with socket.create_connection((host, int(port))) as connection, connection.makefile() as responses:
        connection.sendall(json.dumps([method, arguments]).encode() + b"\n")
        return json.loads(responses.readline())


if __name__ == "__main__":
    with serve(Store(), int(sys.argv[1])), serve(Effects(), int(sys.argv[2])):
        threading.Event().wait()
