"""Runs all loads at once on three brokers, without a memory limit and then with each limit.

With a limit, no client may get an error that it does not get without one, and each broker must stay within the limit.
Exactly the committed records must become visible. It reads the peak memory from /proc, so it needs Linux.
"""

import argparse
import contextlib
import re
import socket
import sys
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from broker_process import BrokerProcess, free_port
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic
from loads import LOADS, TIMEOUT_SECONDS, TOPICS, Load, from_the_beginning, wide_transactions

LIMITS_MIB = [256, 1024]
SLOW_BYTES_PER_SECOND = 40_000


def copy_slowly(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(SLOW_BYTES_PER_SECOND // 10):
            target.sendall(data)
            time.sleep(len(data) / SLOW_BYTES_PER_SECOND)
    with contextlib.suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def slow_link(listener: socket.socket, port: int) -> None:
    with contextlib.suppress(OSError):
        while True:
            ends = listener.accept()[0], socket.create_connection(("127.0.0.1", port))
            for pair in ends, ends[::-1]:
                threading.Thread(target=copy_slowly, args=pair, daemon=True).start()


def start_broker(
    stack: contextlib.ExitStack, binary: str, work: Path, node: int, limit_mib: int | None
) -> tuple[BrokerProcess, str, str]:
    """Returns a broker, its address and that of its slow link."""
    port, slow_port = free_port(), free_port()
    link = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
    threading.Thread(target=slow_link, args=(link, slow_port), daemon=True).start()
    address, slow_address = f"127.0.0.1:{port}", f"127.0.0.1:{link.getsockname()[1]}"
    properties = [
        f"listeners=PLAINTEXT://{address},SLOW://127.0.0.1:{slow_port}",
        f"advertised.listeners=PLAINTEXT://{address},SLOW://{slow_address}",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SLOW:PLAINTEXT",
        *([f"verdict.memory.bytes={limit_mib << 20}"] if limit_mib else []),
    ]
    command = [binary, "serve", "--node-id", str(node), "--bucket", f"{work}/bucket", "--data", f"{work}/data-{node}"]
    command += [part for it in properties for part in ("-o", it)]
    broker = stack.enter_context(BrokerProcess(command, work / f"{node}.log"))
    broker.wait_until_ready()
    return broker, address, slow_address


def run_client(client: Callable[[Load, int], None], load: Load, number: int) -> None:
    try:
        client(load, number)
    except KafkaException as error:
        load.note(error.args[0])


def visible_records(load: Load, count: int) -> Counter[bytes]:
    consumer = from_the_beginning(load, ["wide"], {})
    values: Counter[bytes] = Counter()
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while (messages := consumer.consume(10_000, 3)) or (values.total() < count and time.monotonic() < deadline):
        values.update(it.value() or b"" for it in messages if not it.error())
    consumer.close()
    return values


def peak_mib(broker: BrokerProcess) -> int:
    found = re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{broker.process.pid}/status").read_text())
    assert found, "the broker has exited"
    return int(found[1]) >> 10


def run(binary: str, limit_mib: int | None, seconds: int) -> tuple[set[str], list[str]]:
    """Returns the errors of the clients, and the failures that need no comparison."""
    with tempfile.TemporaryDirectory() as work, contextlib.ExitStack() as stack:
        started = [start_broker(stack, binary, Path(work), node, limit_mib) for node in (1, 2, 3)]
        brokers, addresses, slow_addresses = zip(*started, strict=True)
        admin = AdminClient({"bootstrap.servers": addresses[0], "log_level": 0})
        for future in admin.create_topics([NewTopic(*it) for it in TOPICS.items()]).values():
            future.result()
        loads = {it: Load(",".join(addresses), ",".join(slow_addresses), time.monotonic() + seconds) for it in LOADS}
        with ThreadPoolExecutor(sum(LOADS.values())) as threads:
            clients = [
                threads.submit(run_client, it, loads[it], at) for it, count in LOADS.items() for at in range(count)
            ]
        for client in clients:
            client.result()
        committed = len(loads[wide_transactions].steps) * TOPICS["wide"]
        visible = visible_records(loads[wide_transactions], committed)
        peak = max(map(peak_mib, brokers))
    steps = ", ".join(f"{it.__name__} {len(load.steps)}" for it, load in loads.items())
    errors = {f"{it.__name__}: {error}" for it, load in loads.items() for error in load.errors}
    print(f"limit {limit_mib}: peak {peak} MiB; steps: {steps}; errors: {sorted(errors)}", flush=True)
    failures = [f"{it.__name__} made no progress" for it, load in loads.items() if not load.steps]
    if visible != Counter({b"committed": committed}):
        failures.append(f"{committed} records were committed, but these are visible: {dict(visible)}")
    if limit_mib and peak > limit_mib:
        failures.append(f"a broker used {peak} MiB")
    return errors, failures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="an optimized build of verdict")
    parser.add_argument("--seconds", type=int, default=60, help="the duration of the loads with each limit")
    args = parser.parse_args()
    expected, failures = run(args.binary, None, args.seconds)
    for limit_mib in LIMITS_MIB:
        errors, more = run(args.binary, limit_mib, args.seconds)
        failures += [f"with {limit_mib} MiB, {it}" for it in [*more, *sorted(errors - expected)]]
    sys.exit("\n".join(failures) or 0)


if __name__ == "__main__":
    main()
