"""Unpacks a container image of the broker and runs it according to its config, without a container engine.

Usage: trial/image.py IMAGE.tar. Run it as root.
"""

import json
import re
import subprocess
import sys
import tarfile
import tempfile
import urllib.request
from pathlib import Path

from client import read, write

DASHBOARD = Path(__file__).parents[3] / "docs/manual/examples/dashboard.json"
PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


def unpack(image: str, root: Path) -> list[str]:
    """Unpacks the image into `root` and returns the command that runs it."""
    with tarfile.open(image) as archive:

        def read_file(name: str) -> bytes:
            file = archive.extractfile(f"./{name}")
            assert file, name
            return file.read()

        manifest = json.loads(read_file("manifest.json"))[0]
        config = json.loads(read_file(manifest["Config"]))["config"]
        for name in manifest["Layers"]:
            subprocess.run(["tar", "-x", "-p", "-C", root], input=read_file(name), check=True)
    return ["chroot", f"--userspec={config['User']}", str(root), *config["Entrypoint"]]


def check_dashboard_metrics_exist(metrics: str) -> None:
    used = set(re.findall(r"(?:kafka|verdict)_\w+", DASHBOARD.read_text()))
    exported = set(re.findall(r"^# TYPE (\w+)|^(\w+)", metrics, re.MULTILINE))
    missing = used - {name for pair in exported for name in pair}
    assert used and not missing, missing


def copy_shared_libraries(root: Path) -> None:
    """Copies the shared libraries that a dynamically linked binary needs from the host."""
    ldd = ["ldd", str(root / "usr/bin/verdict")]
    listed = subprocess.run(ldd, check=False, capture_output=True, text=True)
    for library in re.findall(r"(/\S+) \(0x", listed.stdout):
        copy = root / library.lstrip("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        copy.write_bytes(Path(library).read_bytes())
        copy.chmod(0o755)


def http_get(url: str) -> str:
    """Returns the response body. Raises an exception on an HTTP error status."""
    with urllib.request.urlopen(url, timeout=60) as response:
        body: bytes = response.read()
    return body.decode()


def main(image: str) -> None:
    with tempfile.TemporaryDirectory() as directory:
        root = Path(directory)
        command = unpack(image, root)
        root.chmod(0o755)
        copy_shared_libraries(root)
        # Use free ports, because the defaults may be in use.
        free_ports = ["-o", "listeners=PLAINTEXT://127.0.0.1:0", "-o", "verdict.http.listen=127.0.0.1:0"]
        with subprocess.Popen(
            command + free_ports, env={"PATH": PATH}, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
        ) as container:
            assert container.stdout and container.stderr
            try:
                listening = re.search(r"listens on (\S+) .* /data\b", container.stdout.readline())
                assert listening, container.stderr.read()
                log = iter(container.stderr.readline, "")
                http_url = next(match[0] for line in log if (match := re.search(r"http://127\.0\.0\.1:\d+", line)))
                write(listening[1], "greetings", "hello\n")
                assert read(listening[1], "greetings") == ["hello"]
                for path in ["ready", "live"]:
                    http_get(f"{http_url}/{path}")
                check_dashboard_metrics_exist(http_get(f"{http_url}/metrics"))
            finally:
                container.terminate()
        assert container.returncode == 0, container.returncode
        assert (root / "data/greetings-0").stat().st_uid != 0
    print("ok the image runs as non-root, accepts clients and reports its health")


main(*sys.argv[1:])
