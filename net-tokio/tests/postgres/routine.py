"""Runs `verdict torture` during the routine work on a database: routine.py BINARY [FAILOVERS].

Patroni fails over and switches over behind PgBouncer, and pg_upgrade replaces a server. Needs `patroni`, `etcd` and
`etcdctl` in the PATH, at a place that the user of PostgreSQL can read.
"""

import contextlib
import http.client
import json
import shutil
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from pathlib import Path

import servers
from broker_process import free_port
from servers import ENVIRONMENT, OWNER, Server, binaries, pair, pooler, url, wait_until


def start(command: list[str], log: Path) -> subprocess.Popen[bytes]:
    with log.open("a") as output:
        return subprocess.Popen(command, user=OWNER, cwd=log.parent, env=ENVIRONMENT, stdout=output, stderr=output)


class Member:
    """A server, and the Patroni process that manages it."""

    def __init__(self, work: Path, etcd: str) -> None:
        self.server = Server(work / str(free_port()))
        self.name = f"member{self.server.port}"
        self.api = f"127.0.0.1:{free_port()}"
        self.config = work / f"{self.name}.yaml"
        address = f"127.0.0.1:{self.server.port}"
        shared = {"ttl": 30, "loop_wait": 1, "synchronous_mode": True, "synchronous_mode_strict": True}
        postgresql = {
            "listen": address,
            "connect_address": address,
            "data_dir": str(self.server.data),
            "bin_dir": str(binaries()),
            "pgpass": f"{self.config}.pgpass",
            "use_pg_rewind": True,
            "remove_data_directory_on_rewind_failure": True,
            "basebackup": {"checkpoint": "fast"},
            "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
            "parameters": {"unix_socket_directories": str(work), "wal_retrieve_retry_interval": "200ms"},
            "pg_hba": ["local all all trust", "host all,replication all 127.0.0.1/32 trust"],
        }
        config = {
            "scope": "test",
            "name": self.name,
            "restapi": {"listen": self.api, "connect_address": self.api},
            "etcd3": {"hosts": etcd},
            "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": shared, "initdb": ["data-checksums", "no-sync"]},
            "postgresql": postgresql,
        }
        self.config.write_text(json.dumps(config))
        self.start()

    def start(self) -> None:
        self.process = start(["patroni", str(self.config)], self.config.with_suffix(".log"))

    def kill(self) -> None:
        self.process.kill()
        self.process.wait()
        self.server.kill()

    def accepts(self, path: str, body: dict[str, str] | None = None) -> bool:
        with contextlib.suppress(OSError), contextlib.closing(http.client.HTTPConnection(self.api)) as connection:
            connection.request("POST" if body else "GET", path, json.dumps(body) if body else None)
            return connection.getresponse().status == 200
        return False


class Patroni:
    def __init__(self, work: Path, etcd: str) -> None:
        self.etcd = etcd
        self.members = [Member(work, etcd) for _ in range(2)]

    def settle(self) -> None:
        """Waits for a synchronous standby, and puts the primary first."""
        wait_until("there is a primary", lambda: any(it.accepts("/primary") for it in self.members))
        self.members.sort(key=lambda it: not it.accepts("/primary"))
        wait_until("there is a synchronous standby", lambda: self.members[1].accepts("/sync"))

    def fail_over(self, is_planned: bool) -> None:
        primary, standby = self.members
        if is_planned:
            request = {"leader": primary.name, "candidate": standby.name}
            wait_until("it switches", lambda: standby.accepts("/primary") or primary.accepts("/switchover", request))
        else:
            primary.kill()
            # This saves the wait for the key's expiry.
            command = ["etcdctl", "--endpoints", self.etcd, "del", "/service/test/leader"]
            subprocess.run(command, check=True, capture_output=True)
        wait_until("the standby is promoted", lambda: standby.accepts("/primary"))
        if not is_planned:
            primary.start()
        self.settle()


@contextlib.contextmanager
def patroni() -> Iterator[Patroni]:
    with contextlib.ExitStack() as stack:
        work = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="verdict-patroni-", dir="/var/tmp")))
        if OWNER:
            shutil.chown(work, OWNER)
        address = f"127.0.0.1:{free_port()}"
        options = [f"--{it}-client-urls=http://{address}" for it in ("listen", "advertise")]
        etcd = start(["etcd", *options, f"--listen-peer-urls=http://127.0.0.1:{free_port()}"], work / "etcd.log")
        stack.callback(stack.enter_context(etcd).kill)
        cluster = Patroni(work, address)
        for member in cluster.members:
            stack.callback(member.kill)
        cluster.settle()
        cluster.members[0].server.create_database()
        yield cluster


def torture(bucket: str, rounds: int, action: str) -> None:
    options = ["--brokers=3", "--faults=bucket", f"--rounds={rounds}", f"--kill={action}", "--start=true"]
    subprocess.run([sys.argv[1], "torture", "--bucket", bucket, *options], env=ENVIRONMENT, check=True)


def torture_with_patroni(failovers: int) -> None:
    with patroni() as cluster, contextlib.ExitStack() as stack:
        fronts = [stack.enter_context(pooler(it.server, "session")) for it in cluster.members]
        request = cluster.members[0].config.with_name("request")

        def serve() -> None:
            for number in range(failovers):
                wait_until("a failover is requested", request.exists)
                cluster.fail_over(is_planned=number % 2 == 1)
                request.unlink()

        threading.Thread(target=serve, daemon=True).start()
        action = f"touch {request} && timeout 300 sh -c 'while [ -e {request} ]; do sleep 0.1; done'"
        torture(url(*fronts), failovers, action)
        assert not request.exists(), "a failover did not complete"


def main() -> None:
    torture_with_patroni(int(sys.argv[2]) if len(sys.argv) > 2 else 10)
    with pair(is_synchronous=False) as (standby, primary):
        standby.kill()
        primary.promote()
        standby.follow(primary)
        torture(url(primary, standby), 1, f"{sys.executable} {servers.__file__} upgrade {primary.data.parent}")
        assert primary.sql("SELECT timeline_id FROM pg_control_checkpoint()") == "1", "the server was not upgraded"


if __name__ == "__main__":
    main()
