"""Prints the size and the cost of a journal in PostgreSQL under constant load: soak.py BINARY [MINUTES].

A producer writes 100 records of 1 kB per second. Fails if the tables, or the pages that a request touches, have
grown by half from the second quarter of the run to the last.
"""

import base64
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from contextlib import ExitStack
from pathlib import Path
from typing import IO

from servers import Broker, Server, pair, url

SAMPLES = 12
TABLES = "WHERE relname LIKE 'verdict%'"
PAGES = "heap_blks_hit + heap_blks_read + coalesce(idx_blks_hit + idx_blks_read, 0)"


def totals(broker: Broker, primary: Server) -> list[float]:
    """Returns the PUTs, their ms, the pages touched and the requests so far."""
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{broker.http}/metrics") as response:
        metrics = response.read().decode()
    pattern = r'^verdict_bucket_operation_time_ms_{}{{operation="create"}} (\S+)'
    puts = [re.findall(pattern.format(part), metrics, re.MULTILINE)[0] for part in ("count", "sum")]
    pages = primary.sql(f"SELECT sum({PAGES}) FROM pg_statio_user_tables {TABLES}")
    return [float(it) for it in (*puts, pages, primary.sql("SELECT max(number) FROM verdict_receipts"))]


def write_for(seconds: float, records: IO[bytes]) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        records.write(base64.b64encode(os.urandom(750)) + b"\n")
        time.sleep(0.01)


def main() -> None:
    binary = sys.argv[1]
    minutes = float(sys.argv[2]) if len(sys.argv) > 2 else 60
    rows = []
    with ExitStack() as stack:
        primary, _ = stack.enter_context(pair())
        work = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        broker = stack.enter_context(
            Broker(binary, work, f"{work}/main", "-o", f"verdict.bucket.journal={url(primary)}")
        )
        broker.wait_for()
        subprocess.run([binary, "topic", "create", "t", "--bootstrap", broker.address], check=True)
        command = [binary, "topic", "produce", "t", "--bootstrap", broker.address]
        producer = stack.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0))
        assert producer.stdin
        before = totals(broker, primary)
        print("minute     PUTs  requests  mean PUT ms  pages per request  MiB")
        for sample in range(1, SAMPLES + 1):
            write_for(minutes * 60 / SAMPLES, producer.stdin)
            after = totals(broker, primary)
            puts, ms, pages, requests = (new - old for new, old in zip(after, before))
            before = after
            size = primary.sql(f"SELECT sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables {TABLES}")
            rows.append((pages / requests, float(size) / 2**20))
            line = "{:6.0f} {:8.0f} {:9.0f} {:12.2f} {:18.1f} {:4.1f}"
            print(line.format(sample * minutes / SAMPLES, puts, requests, ms / puts, *rows[-1]), flush=True)
    for column in zip(*rows):
        assert max(column[-SAMPLES // 4 :]) < 1.5 * max(column[SAMPLES // 4 : SAMPLES // 2]), column


if __name__ == "__main__":
    main()
