"""Runs the image and the compose files on Podman, in a private network and with private storage.

Usage: trial/podman.py IMAGE.tar. Run it as root through `trial/deploy --podman`, which installs the tools.

It needs no registry. The images of SeaweedFS and PostgreSQL are replaced by ones that are made of the local programs,
and the PostgreSQL image's entrypoint by a script that does what the compose file expects of it.
"""

import json
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from client import metadata, read, write
from container import Image, copy_shared_libraries, run, sandbox, wait_until

COMPOSE = Path(__file__).parents[3] / "deploy/compose"
POSTGRES_DATA = "/var/lib/postgresql/data"
POSTGRES_ENTRYPOINT = """#!/bin/sh -e
[ "$(id -u)" != 0 ] || exec /usr/bin/setpriv --reuid=999 --regid=999 --clear-groups "$0" "$@"
if [ ! -s "$PGDATA/PG_VERSION" ]; then
    echo "$POSTGRES_PASSWORD" >/tmp/password
    initdb --username "$POSTGRES_USER" --pwfile /tmp/password
    echo "CREATE DATABASE $POSTGRES_USER" | postgres --single postgres
    echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
    echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
    for script in /docker-entrypoint-initdb.d/*.sh; do . "$script"; done
fi
exec "$@"
"""


def add_programs(root: Path, programs: Sequence[Path]) -> None:
    """Copies programs and their shared libraries to the same paths below `root`."""
    for program in programs:
        run("install", "-D", program, root / program.relative_to("/"))
    copy_shared_libraries(root, programs)


def new_root(work: Path, name: str) -> Path:
    """Returns the root of an image that has only a shell and its usual commands."""
    root = work / name
    run("install", "-d", "-m", "1777", root / "tmp")
    add_programs(root, [Path("/bin/busybox")])
    run("chroot", root, "/bin/busybox", "--install", "-s", "/bin")
    return root


def import_image(root: Path, file: str, service: str, *settings: str) -> None:
    """Imports a directory as the image of a service."""
    services = json.loads(run("docker-compose", "--file", COMPOSE / file, "config", "--format=json"))["services"]
    name = services[service]["image"]
    run("tar", "-c", "-C", root, "-f", f"{root}.tar", ".")
    changes = [f"--change={setting}" for setting in settings]
    run("podman", "import", *changes, f"{root}.tar", f"docker.io/{name if '/' in name else 'library/' + name}")


def import_seaweedfs(work: Path) -> None:
    root, weed = new_root(work, "seaweedfs"), Path(str(shutil.which("weed")))
    add_programs(root, [weed])
    import_image(root, "cluster.yaml", "s3", f'ENTRYPOINT ["{weed}"]', f"ENV PATH=/bin:{weed.parent}")


def import_postgres(work: Path) -> None:
    root, home = new_root(work, "postgres"), max(Path("/usr/lib/postgresql").iterdir())
    add_programs(root, [*home.glob("bin/*"), *home.glob("lib/libpqwal*"), *home.glob("lib/dict_snow*")])
    run("cp", "--parents", "--dereference", "-r", "/usr/share/postgresql", "/usr/share/zoneinfo/UTC", root)
    add_programs(root, [home / "lib/plpgsql.so", Path("/usr/bin/setpriv")])
    run("install", "-d", root / "etc", root / "docker-entrypoint-initdb.d")
    run("install", "-d", "-m", "700", "-o", "999", "-g", "999", f"{root}{POSTGRES_DATA}", root / "var/run/postgresql")
    (root / "etc/passwd").write_text("root:x:0:0::/:/bin/sh\npostgres:x:999:999::/:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\npostgres:x:999:\n")
    (root / "bin/docker-entrypoint.sh").write_text(POSTGRES_ENTRYPOINT)
    (root / "bin/docker-entrypoint.sh").chmod(0o755)
    import_image(root, "postgres.yaml", "primary", f"ENV PATH=/bin:{home}/bin", f"ENV PGDATA={POSTGRES_DATA}")


def load_broker(path: str, work: Path) -> str:
    """Loads the image and returns its name. A debug build also gets the shared libraries that it needs."""
    name = run("podman", "load", "--quiet", "--input", path).split()[-1]
    root = Image(path, work / "image").root
    libraries = sorted(root.glob("lib*"))
    if libraries:
        container = run("podman", "create", name).strip()
        for directory in libraries:
            run("podman", "cp", directory, f"{container}:/")
        run("podman", "commit", "--quiet", container, name)
        run("podman", "rm", "--volumes", container)
    return name


@contextmanager
def podman(work: Path) -> Iterator[None]:
    """Starts the service to which Docker Compose connects."""
    storage, settings, api = work / "storage.conf", work / "containers.conf", work / "api.sock"
    storage.write_text(f'[storage]\ndriver = "vfs"\ngraphroot = "{work}/graph"\nrunroot = "{work}/run"\n')
    settings.write_text(
        f'[network]\nnetwork_backend = "netavark"\nnetwork_config_dir = "{work}/networks"\n'
        f'[engine]\ncgroup_manager = "cgroupfs"\nevents_logger = "file"\ntmp_dir = "{work}/engine"\n'
        '[containers]\nlog_driver = "k8s-file"\ndefault_ulimits = []\n'
    )
    os.environ.update(CONTAINERS_STORAGE_CONF=str(storage), CONTAINERS_CONF=str(settings), DOCKER_HOST=f"unix://{api}")
    # Without systemd, it logs an error for each health check. Compose reports the errors that matter.
    command = ["podman", "system", "service", "--time=0", f"unix://{api}"]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as service:
        try:
            wait_until("Podman listens", api.exists)
            yield
        except Exception:
            for name in containers():
                subprocess.run(["podman", "logs", "--names", "--tail=20", name], check=False)
            raise
        finally:
            subprocess.run(["podman", "rm", "--all", "--force", "--time=0"], check=False, capture_output=True)
            service.terminate()


def containers() -> list[str]:
    return run("podman", "ps", "--all", "--format={{.Names}}").split()


def succeeds(*command: str) -> bool:
    return subprocess.run(command, check=False, capture_output=True).returncode == 0


def check_image(name: str) -> None:
    options = ["--detach", "--name=verdict", "--publish=127.0.0.1:9092:9092", "--volume=kept:/bitnami/kafka/data"]
    options += ["--env=KAFKA_CREATE_TOPICS=greetings:2"]
    for expected in (["hello"], ["hello", "hello"]):
        run("podman", "run", *options, name, "--advertise", "localhost:9092")
        wait_until("the broker is healthy", lambda: succeeds("podman", "exec", "verdict", "verdict", "health"))
        write("localhost:9092", "greetings", "hello\n", partition=1)
        assert read("localhost:9092", "greetings") == expected
        run("podman", "stop", "verdict")
        assert run("podman", "wait", "verdict").strip() == "0"
        run("podman", "rm", "--volumes", "verdict")
    print("ok the image creates its topics, stops cleanly, and keeps its records in another image's volume")


def check_compose_file(file: str, brokers: int) -> None:
    compose = ["docker-compose", "--file", str(COMPOSE / file), "--progress=quiet"]
    up = subprocess.Popen([*compose, "up", "--detach", "--wait", "--wait-timeout=180", "--pull=never"])
    try:
        while up.poll() is None:
            for name in containers():
                # A service that keeps restarting would make Compose wait until its timeout.
                assert run("podman", "inspect", "--format={{.RestartCount}}", name).strip() == "0", f"{name} has failed"
                # Without systemd, Podman has no timers for health checks.
                succeeds("podman", "healthcheck", "run", name)
            time.sleep(1)
    finally:
        up.kill()
    assert up.returncode == 0, f"{file} did not start"
    assert len(metadata("localhost:9092")["brokers"]) == brokers
    write("localhost:9092", "greetings", "hello\n")
    if brokers > 1:
        run(*compose, "stop", "broker-1")
    assert read(f"localhost:{9091 + brokers}", "greetings") == ["hello"]
    run(*compose, "down", "--volumes", "--timeout=0")
    print(f"ok {file} runs on Podman")


def main(path: str) -> None:
    with sandbox() as work, podman(work):
        check_image(load_broker(path, work))
        check_compose_file("standalone.yaml", 1)
        import_seaweedfs(work)
        check_compose_file("cluster.yaml", 3)
        import_postgres(work)
        check_compose_file("postgres.yaml", 3)


main(*sys.argv[1:])
