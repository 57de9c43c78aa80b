"""A payment provider that appends each payment to the file `ledger`, once per idempotency key."""

import json
import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

seen_keys: set[str] = set()


class Bank(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        order = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        key = self.headers["Idempotency-Key"]
        if key not in seen_keys:
            with Path("ledger").open("a") as ledger:
                print(order["id"], file=ledger)
        if key:
            seen_keys.add(key)
        self.send_response(204)
        self.end_headers()


HTTPServer(("127.0.0.1", int(sys.argv[1])), Bank).serve_forever()
