"""Runs the container image without a container engine.

Each container is a chroot of the unpacked image with its own loopback address. All containers share one private
network, so `Network.localize` rewrites the listen addresses and ports in their configuration.
"""

import fcntl
import json
import os
import re
import socket
import struct
import subprocess
import sys
import tarfile
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

CONFIG = "etc/verdict/server.properties"
HTTP_PORT = 9404


def run(*command: object, **options: Any) -> str:
    """Runs a command that must succeed, and returns its output."""
    result = subprocess.run([str(word) for word in command], check=False, capture_output=True, text=True, **options)
    assert result.returncode == 0, f"{command}\n{result.stdout}{result.stderr}"
    return str(result.stdout)


def wait_until(description: str, condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {description}"
        time.sleep(0.1)


def http_get(url: str) -> str | None:
    """Returns the response body, or None if the request fails."""
    try:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=10) as response:
            body: bytes = response.read()
    except OSError:
        return None
    return body.decode()


@contextmanager
def sandbox() -> Iterator[Path]:
    """Restarts this script in new mount and network namespaces, and yields a temporary directory."""
    if "VERDICT_TRIAL_SANDBOX" not in os.environ:
        environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        command = ["unshare", "--mount", "--net", sys.executable, "-u", "-B", *sys.argv]
        os.execvpe("unshare", command, {**environment, "VERDICT_TRIAL_SANDBOX": "1"})
    set_interface_flags, up = 0x8914, 0x1
    with socket.socket() as control:
        fcntl.ioctl(control, set_interface_flags, struct.pack("16sH22x", b"lo", up))
    with tempfile.TemporaryDirectory() as directory:
        run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory)
        try:
            yield Path(directory)
        finally:
            run("umount", "--lazy", directory)


class Image:
    """An unpacked image."""

    def __init__(self, path: str, root: Path) -> None:
        self.root = root
        root.mkdir(mode=0o755)
        with tarfile.open(path) as archive:

            def read_file(name: str) -> bytes:
                file = archive.extractfile(f"./{name}")
                assert file, name
                return file.read()

            manifest = json.loads(read_file("manifest.json"))[0]
            self.config = json.loads(read_file(manifest["Config"]))["config"]
            for name in manifest["Layers"]:
                subprocess.run(["tar", "-x", "-p", "-C", root], input=read_file(name), check=True)
        copy_shared_libraries(root, [root / "usr/bin/verdict"])


def copy_shared_libraries(root: Path, programs: Sequence[Path]) -> None:
    """Copies the shared libraries of dynamically linked programs from the host."""
    # An image searches only Debian's directories, whereas the host may prefer those of another compiler.
    environment = {**os.environ, "LD_LIBRARY_PATH": f"/lib/{os.uname().machine}-linux-gnu"}
    listed = subprocess.run(["ldd", *programs], check=False, capture_output=True, text=True, env=environment)
    for library in set(re.findall(r"(/\S+) \(0x", listed.stdout)):
        run("install", "-D", library, root / library.lstrip("/"))


class Network:
    """Assigns loopback addresses and ports, and resolves host names through /etc/hosts."""

    def __init__(self, work: Path) -> None:
        self.hosts = work / "hosts"
        self.hosts.write_text("127.0.0.1 localhost\n")
        self.hosts.chmod(0o644)
        run("mount", "--bind", self.hosts, "/etc/hosts")
        self.ports: dict[int, int] = {}
        self.addresses: dict[str, str] = {}

    def address(self, host: str) -> str:
        if host not in self.addresses:
            self.addresses[host] = f"127.0.1.{len(self.addresses) + 1}"
            self.add_alias(host, self.addresses[host])
        return self.addresses[host]

    def add_alias(self, host: str, address: str) -> None:
        with self.hosts.open("a") as file:
            file.write(f"{address} {host}\n")

    def port(self, configured: int) -> int:
        """Returns the port that replaces a configured port."""
        return self.ports.setdefault(configured, 27000 + len(self.ports))

    def endpoint(self, host: str, port: int) -> str:
        return f"{host}:{self.port(port)}"

    def localize(self, text: str, host: str, published: Mapping[int, int] | None = None) -> str:
        """Replaces all ports, and binds each wildcard listener to the host's address or to its published port."""

        def bind(match: re.Match[str]) -> str:
            port = int(match[1])
            return f"127.0.0.1:{published[port]}" if published and port in published else f"{self.address(host)}:{port}"

        text = re.sub(r"(?:0\.0\.0\.0|\[::\]|(?<=://)):(\d+)", bind, text)
        return re.sub(r"(?<=:)\d{4,5}\b", lambda match: str(self.port(int(match[0]))), text)


class Container(ExitStack):
    """A broker. Leaving the context kills it, and prints its log if there was an exception."""

    def __init__(
        self,
        image: Image,
        network: Network,
        host: str,
        environment: Mapping[str, str] | None = None,
        published: Mapping[int, int] | None = None,
    ) -> None:
        super().__init__()
        self.image, self.network, self.host, self.published = image, network, host, published
        self.user: str = image.config["User"]
        self.health_check: list[str] = image.config["Healthcheck"]["Test"]
        self.root = Path(tempfile.mkdtemp(dir=image.root.parent))
        self.log = self.root.with_suffix(".log")
        self.environment = dict(variable.split("=", 1) for variable in image.config["Env"])
        self.environment.update({name: self.localize(value) for name, value in (environment or {}).items()})
        self.http = self.localize(f"0.0.0.0:{HTTP_PORT}")
        self.process: subprocess.Popen[bytes] | None = None
        self.push(self.kill)

        run("cp", "--archive", "--link", f"{image.root}/.", self.root)
        run("mount", "--bind", self.root, self.root)
        self.write_file(CONFIG, (self.root / CONFIG).read_text().replace(f"[::]:{HTTP_PORT}", self.http))
        self.write_file("etc/hosts", "")
        run("mount", "--bind", network.hosts, self.root / "etc/hosts")
        (self.root / "proc").mkdir()
        run("mount", "-t", "proc", "proc", self.root / "proc")

    def localize(self, text: str) -> str:
        return self.network.localize(text, self.host, self.published)

    def write_file(self, path: str, text: str) -> None:
        file = self.root / path.lstrip("/")
        # The file may be a hard link into the image.
        file.unlink(missing_ok=True)
        file.write_text(text)
        file.chmod(0o644)

    def mount_volume(self, path: str, owner: str | None = None) -> Path:
        """Mounts a new volume.

        As in Docker, it starts as a copy of the mount point, with the same owner and mode. If `owner` has the tmpfs
        options for an owner and mode, the volume starts empty, as in Kubernetes.
        """
        target, original = self.root / path.lstrip("/"), self.image.root / path.lstrip("/")
        target.mkdir(parents=True, exist_ok=True)
        run("mount", "-t", "tmpfs", "-o", owner or "mode=755", "tmpfs", target)
        if not owner and original.exists():
            run("cp", "--archive", f"{original}/.", target)
        return target

    def make_root_read_only(self) -> None:
        run("mount", "-o", "remount,bind,ro", self.root)

    def command(self, words: Sequence[str]) -> list[str]:
        user, group = self.user.split(":")
        directory = self.image.config["WorkingDir"]
        return ["unshare", f"--root={self.root}", f"--wd={directory}", f"--setuid={user}", f"--setgid={group}", *words]

    def start(self, *arguments: str) -> None:
        command = self.command([*self.image.config["Entrypoint"], *arguments])
        with self.log.open("a") as log:
            self.process = subprocess.Popen(command, env=self.environment, stdout=log, stderr=log)

    def execute(self, *words: str) -> int:
        """Runs a command in the container and returns its exit code."""
        environment = {**self.environment, "KAFKA_VERDICT_HTTP_LISTEN": self.http}
        return subprocess.run(self.command(words), env=environment, check=False, capture_output=True).returncode

    def is_healthy(self) -> bool:
        kind, *words = self.health_check
        assert kind == "CMD", "the image has no shell"
        return self.execute(*words) == 0

    def wait_until(self, description: str, condition: Callable[[], object]) -> None:
        def check() -> object:
            assert self.process and self.process.poll() is None, f"{self.host} has exited"
            return condition()

        wait_until(f"{self.host} {description}", check)

    def wait_until_healthy(self) -> None:
        self.wait_until("is healthy", self.is_healthy)

    def metrics(self) -> str:
        return http_get(f"http://{self.http}/metrics") or ""

    def stop(self, grace_seconds: int = 60) -> None:
        assert self.process
        self.process.terminate()
        assert self.process.wait(grace_seconds) == 0, self.process.returncode

    def kill(self, exception: object, *_: object) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()
            if exception:
                print(f"--- log of {self.host}\n{self.log.read_text()}", file=sys.stderr)


def exported_metrics(text: str) -> dict[str, set[str]]:
    """Returns the label names of each metric that has at least one sample."""
    metrics: dict[str, set[str]] = {}
    for name, labels in re.findall(r"^(\w+)(\{.*\})? ", text, re.MULTILINE):
        metrics.setdefault(name, set()).update(re.findall(r'[{,](\w+)="', labels))
    return metrics
