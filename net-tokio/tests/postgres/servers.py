"""A PostgreSQL primary and its standby on loopback, and brokers that use them.

    servers.py kill|promote|upgrade DIRECTORY

is for `verdict torture --kill` and `--start`, so all state of a pair is in its directory. POSTGRES_BIN selects
the version of the servers, and NEW_POSTGRES_BIN the one to which they are upgraded.
"""

import contextlib
import http.client
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "support"))
from broker_process import BrokerProcess, free_port

PASSWORD = "correct-horse"
# PostgreSQL refuses to run as root.
OWNER = "nobody" if os.geteuid() == 0 else None
# The caller's PGHOST or PGPASSWORD must not redirect a test.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("PG")}


def wait_until(description: str, condition: Callable[[], object], seconds: float = 120) -> None:
    deadline = time.monotonic() + seconds
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.05)


def binaries() -> Path:
    """Returns the directory of PostgreSQL's programs. Debian keeps most of them outside of the PATH."""
    if "POSTGRES_BIN" in os.environ:
        return Path(os.environ["POSTGRES_BIN"])
    found = max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None) or shutil.which("initdb")
    assert found, "cannot find initdb: install PostgreSQL"
    return Path(found).parent


def tool(name: str | Path, *arguments: object, cwd: Path = Path("/")) -> str:
    """Runs a program of PostgreSQL."""
    command = [str(word) for word in (binaries() / name, *arguments)]
    result = subprocess.run(command, user=OWNER, cwd=cwd, env=ENVIRONMENT, capture_output=True, text=True, check=False)
    assert result.returncode == 0, f"{name} failed: {result.stdout}{result.stderr}"
    return result.stdout.strip()


@dataclass(frozen=True)
class Server:
    """A server whose data directory is named after its port."""

    data: Path

    @property
    def port(self) -> int:
        return int(self.data.name)

    @property
    def login(self) -> list[object]:
        return ["--host", self.data.parent, "--port", self.port, "--username", "postgres"]

    def sql(self, statement: str, database: str = "verdict") -> str:
        return tool("psql", *self.login, "--no-psqlrc", "--tuples-only", "--no-align", "-c", statement, database)

    def initialize(self, programs: Path = Path()) -> None:
        options = ["--auth-host=scram-sha-256", "--auth-local=trust", "--data-checksums", "--locale=C", "-EUTF8"]
        tool(programs / "initdb", "-D", self.data, "-U", "postgres", "--no-sync", *options)
        with (self.data / "postgresql.conf").open("a") as file:
            file.write("wal_keep_size = 256MB\nwal_retrieve_retry_interval = 200ms\n")

    def create_database(self) -> None:
        self.sql(f"CREATE USER verdict PASSWORD '{PASSWORD}'", "postgres")
        self.sql("CREATE DATABASE verdict OWNER verdict", "postgres")

    def recreate(self) -> None:
        """Replaces this server with an empty one."""
        self.kill()
        shutil.rmtree(self.data, ignore_errors=True)
        self.initialize()
        self.start()
        self.create_database()

    def dump(self) -> Path:
        path = self.data.with_suffix(".dump")
        tool("pg_dump", *self.login, "-Fc", "-f", path, "verdict")
        return path

    def restore(self, dump: Path) -> None:
        # The restore can lose a deadlock with a broker's request, unless that request notices it first.
        database = "dbname=verdict options=-cdeadlock_timeout=60s"
        tool("pg_restore", *self.login, "--clean", "--if-exists", "--single-transaction", "-d", database, dump)

    def upgrade(self) -> None:
        programs = Path(os.environ.get("NEW_POSTGRES_BIN", binaries()))
        tool("pg_ctl", "stop", "--pgdata", self.data)
        old = self.data.rename(self.data.with_name("old"))
        self.initialize(programs)
        options = ["-U", "postgres", "--link", "--no-sync", "-p", free_port(), "-P", free_port()]
        tool(programs / "pg_upgrade", "-b", binaries(), "-d", old, "-D", self.data, *options, cwd=old.parent)
        self.start(programs)

    def start(self, programs: Path = Path()) -> None:
        options = f"-p {self.port} -k {self.data.parent} -h 127.0.0.1"
        tool(programs / "pg_ctl", "start", "--pgdata", self.data, "--log", f"{self.data}.log", "--options", options)

    def configure(self, name: str, value: object) -> None:
        self.sql(f"ALTER SYSTEM SET {name} = '{value}'")
        self.sql("SELECT pg_reload_conf()")
        wait_until(f"{name} has changed", lambda: self.sql(f"SHOW {name}") == str(value))

    def allow_only(self, connection_type: str) -> None:
        """Restarts the server with a pg_hba.conf that has one rule for TCP, such as `hostssl`."""
        rules = f"local all all trust\n{connection_type} all all 127.0.0.1/32 scram-sha-256\n"
        (self.data / "pg_hba.conf").write_text(rules)
        tool("pg_ctl", "stop", "--pgdata", self.data)
        self.start()

    def signal(self, number: signal.Signals) -> None:
        """Sends a signal to all processes of the server. Each has its own process group."""
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if (process / "cwd").readlink() == self.data:
                    os.kill(int(process.name), number)

    def kill(self) -> None:
        self.signal(signal.SIGSTOP)
        self.signal(signal.SIGKILL)
        (self.data / "postmaster.pid").unlink(missing_ok=True)
        (self.data.parent / f".s.PGSQL.{self.port}.lock").unlink(missing_ok=True)
        wait_until("the port is closed", lambda: not self.accepts_connections())

    def corrupt(self, relation: str, text: str) -> None:
        """Flips a bit wherever the file of a table or an index has this text, while the server is stopped."""
        path = self.data / self.sql(f"SELECT pg_relation_filepath('{relation}')")
        tool("pg_ctl", "stop", "--pgdata", self.data)
        data = path.read_bytes()
        assert text.encode() in data
        path.write_bytes(data.replace(text.encode(), f"{text[:-1]}{chr(ord(text[-1]) ^ 1)}".encode()))
        self.start()

    def accepts_connections(self) -> bool:
        with socket.socket() as client:
            return client.connect_ex(("127.0.0.1", self.port)) == 0

    def promote(self) -> None:
        tool("pg_ctl", "promote", "--pgdata", self.data)

    def follow(self, primary: "Server") -> None:
        """Replaces the data with a copy of the primary, and starts as its standby."""
        shutil.rmtree(self.data, ignore_errors=True)
        tool(
            "pg_basebackup", *primary.login, "-D", self.data, "--checkpoint=fast", "--write-recovery-conf", "--no-sync"
        )
        self.start()
        streaming = "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'"
        wait_until("the standby has caught up", lambda: primary.sql(streaming) == "1")


def url(*servers: Server, path: str = "verdict", password: str = PASSWORD, **options: object) -> str:
    """Returns a URL with `durability=any`, unless the options say otherwise. An option that is None is omitted."""
    hosts = ",".join(f"127.0.0.1:{it.port}" for it in servers)
    query = "&".join(f"{name}={value}" for name, value in {"durability": "any", **options}.items() if value is not None)
    return f"postgres://verdict:{password}@{hosts}/{path}?{query}".removesuffix("?")


@contextlib.contextmanager
def pair(is_synchronous: bool = True) -> Iterator[tuple[Server, Server]]:
    """Starts a primary and a standby. The user `verdict` owns the database `verdict`, and has no other privilege."""
    # The directory for temporary files may be in memory, where a sync costs nothing.
    with tempfile.TemporaryDirectory(prefix="verdict-postgres-", dir="/var/tmp") as name:
        work = Path(name).resolve()
        shutil.chown(work, OWNER or os.geteuid())
        primary, standby = (Server(work / str(free_port())) for _ in range(2))
        try:
            primary.recreate()
            if is_synchronous:
                primary.configure("synchronous_standby_names", "*")
            standby.follow(primary)
            yield primary, standby
        finally:
            primary.kill()
            standby.kill()


@contextlib.contextmanager
def pooler(server: Server, mode: str, settings: str = "") -> Iterator[Server]:
    """Starts PgBouncer, and yields a server whose only use is its port."""
    front = Server(server.data.with_name(str(free_port())))
    users = server.data.with_name("users.txt")
    users.write_text(f'"verdict" "{PASSWORD}"\n')
    config = server.data.with_name(f"pooler-{front.port}.ini")
    log = config.with_suffix(".log")
    config.write_text(
        f"[databases]\nverdict = host=127.0.0.1 port={server.port}\n[pgbouncer]\npool_mode = {mode}\n"
        f"listen_addr = 127.0.0.1\nlisten_port = {front.port}\nunix_socket_dir =\ndefault_pool_size = 60\n"
        f"auth_type = scram-sha-256\nauth_file = {users}\nserver_login_retry = 1\nlogfile = {log}\n{settings}"
    )
    with subprocess.Popen([shutil.which("pgbouncer") or "/usr/sbin/pgbouncer", "-q", config], user=OWNER) as process:
        try:
            wait_until("the pooler listens", front.accepts_connections)
            yield front
        finally:
            code = process.poll()
            process.kill()
            assert code is None, f"PgBouncer exited with {code}:\n{log.read_text()[-3000:]}"


class Broker(BrokerProcess):
    """A broker whose output goes to a file in `work`."""

    def __init__(self, binary: str, work: Path, bucket: str, *options: str, node: int = 1) -> None:
        self.address = f"127.0.0.1:{free_port()}"
        self.http = f"127.0.0.1:{free_port()}"
        command = [binary, "serve", "--bucket", bucket, "--listen", self.address, "--data", str(work / "cache")]
        command += ["--node-id", str(node), "-o", f"verdict.http.listen={self.http}", *options]
        super().__init__(command, work / f"broker-{self.address}.log", ENVIRONMENT)

    def __exit__(self, error_type: object, *_: object) -> None:
        super().__exit__(error_type)
        assert PASSWORD not in self.log.read_text(), "the password is in the log"

    def wait_for(self, text: str = "verdict listens on") -> None:
        self.wait_for_match(re.escape(text))

    def readiness(self) -> str:
        with contextlib.closing(http.client.HTTPConnection(self.http)) as connection:
            connection.request("GET", "/ready")
            return connection.getresponse().read().decode()

    def assert_fails(self, text: str) -> None:
        assert self.process.wait(120) != 0
        self.wait_for(text)

    def stop(self) -> None:
        self.process.terminate()
        assert self.process.wait(120) == 0


def main() -> None:
    action, directory = sys.argv[1:]
    servers = [Server(path) for path in Path(directory).glob("[0-9]*") if path.is_dir()]
    primary, standby = sorted(servers, key=lambda it: (it.data / "standby.signal").exists())
    if action == "kill":
        primary.kill()
    elif action == "upgrade":
        standby.kill()
        primary.upgrade()
    else:
        standby.promote()
        primary.follow(standby)


if __name__ == "__main__":
    main()
