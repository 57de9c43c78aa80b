"""Runs the `console` blocks of manual pages and compares their output.

Usage: tutorials.py VERDICT VERDICT_SIM PAGE...

Each page gets its own directory. Unless it runs `verdict serve`, it also gets an empty broker, which its `properties`
blocks configure.

* A block that starts with `# NAME.toml`, `# NAME.properties` or `# NAME.py` is saved under that name.
* A command must succeed, unless it ends with `# exits with N`. A server is stopped when it prints "press Ctrl-C".
* `verdict serve` runs until the page ends, and its output is compared up to the line "verdict listens on". Such a page
  gets free loopback ports instead of 9092 to 9099 and 9404 to 9409, and its own `/var` and `/etc`.
* `…` matches any text within a line. On a line of its own, it matches any number of lines.
* Decimal fractions are times, so their values are not compared. Neither are the widths of columns.
* A block directly after the line `<!-- not run: REASON -->` is skipped.
* After the line `<!-- retried: REASON -->`, each command of a block is repeated until its output matches.
"""

import os
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "net-tokio/tests/support"))
from broker_process import BrokerProcess, free_port

ROOT = Path(__file__).resolve().parent.parent
# Only a process that hangs reaches this limit. Its exit code is then 124.
TIMEOUT = ["timeout", "--kill-after=60", "600"]
RETRY_SECONDS = 180
# A slow disk must not cause a client timeout.
DURABILITY = "--override=verdict.durability=os"
# Enables the `acl` commands without requiring authentication.
AUTHORIZER = [
    "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users=User:ANONYMOUS",
]


@contextmanager
def broker(verdict: Path, *options: str) -> Iterator[tuple[str, str]]:
    """Runs an empty broker in a temporary directory, and yields its Kafka and HTTP addresses."""
    command = [str(verdict), "serve", "--listen=127.0.0.1:0", "--console=127.0.0.1:0", "--log=error", *options]
    with (
        tempfile.TemporaryDirectory() as directory,
        BrokerProcess([*command, f"--data={directory}/data"], Path(directory) / "log") as process,
    ):
        yield process.wait_until_ready(), process.wait_for_match(r"http://(127\.0\.0\.1:\d+)\D")[1]


def blocks(text: str, language: str) -> list[str]:
    found = re.findall(rf"(?m)^(<!-- not run: .*\n)?```{language}\n((?s:.*?))^```", text)
    return [body for skipped, body in found if not skipped]


def steps(text: str) -> Iterator[tuple[str, str, bool]]:
    """Yields each command, its expected output, and whether it is retried."""
    for block in blocks(text, "console"):
        is_retried = re.search(r"<!-- retried: .*\n```console\n" + re.escape(block + "```"), text) is not None
        for command, expected in re.findall(r"(?m)^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", block):
            yield command, expected, is_retried


def localize(text: str) -> tuple[str, str]:
    """Gives a page its own addresses and paths. Returns the new text and the replacement of 127.0.0.1:9092."""
    ports = {str(usual): free_port() for usual in [*range(9092, 9100), *range(9404, 9410)]}
    text = re.sub(r"\b\d{4}\b", lambda number: str(ports.get(number[0], number[0])), text)
    text = re.sub(r"\b0\.0\.0\.0\b|(?<=://)(?=:\d)", "127.0.0.1", text).replace("broker.example", "localhost")
    return re.sub(r"(?<=[ =])/(?=var/|etc/)", "", text), f"127.0.0.1:{ports['9092']}"


def matches(expected: str, output: str) -> bool:
    expected, output = (re.sub(r"(?<=\S)  +", "  ", text) for text in (expected, output))
    expected, output = (re.sub(r"(?<![\d.])\d+\.\d+(?![\d.])", "0.0", text) for text in (expected, output))
    pattern = "".join(
        r"(?:.*\n)*?" if line.strip() == "…" else re.escape(line).replace("…", ".*") + "\n"
        for line in expected.splitlines()
    )
    return re.fullmatch(pattern, output) is not None


def run(command: str, directory: Path, env: dict[str, str]) -> tuple[int, str]:
    """Returns the exit code, and stdout merged with stderr."""
    shell = [*TIMEOUT, "bash", "-o", "pipefail", "-c", "exec 2>&1\n" + command.replace("cargo sim ", "verdict-sim ")]
    output = ""
    with subprocess.Popen(
        shell, cwd=directory, env=env, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, encoding="utf-8"
    ) as process:
        for line in process.stdout or ():
            output += line
            if "press Ctrl-C" in line:
                process.terminate()
                return 0, output
        return process.wait(), output and output.removesuffix("\n") + "\n"


def serve(command: str, directory: Path, env: dict[str, str], servers: ExitStack) -> tuple[int, str]:
    """Starts a page's own broker, and returns what it prints until it is ready."""
    options = DURABILITY
    if "--listen" not in command and ".properties" not in command:
        options += f" --listen={env['VERDICT_BOOTSTRAP']}"
    shell = ["env", "-C", str(directory), "bash", "-c", "exec " + command.replace(" serve", f" serve {options}", 1)]
    log = Path(servers.enter_context(tempfile.TemporaryDirectory())) / "log"
    process = servers.enter_context(BrokerProcess(shell, log, env))
    try:
        return 0, process.wait_for_match(r"(?m)\A(?:.*\n)*?verdict listens on .*\n")[0]
    except RuntimeError:
        return process.process.poll() or 124, process.output()


def prepare(directory: Path, text: str, address: str) -> None:
    """Creates the files that the commands of a page can use."""
    for path in ("scenarios", "docs/manual/examples", "kits/python/examples"):
        shutil.copytree(ROOT / path, directory / path, ignore=shutil.ignore_patterns("*.sqlite", "rehearsal-*"))
    for script in directory.glob("docs/manual/examples/*.py"):
        script.write_bytes(script.read_bytes().replace(b"127.0.0.1:9092", address.encode()))
    for block in blocks(text, r"\w+"):
        if name := re.match(r"# (\S+\.(?:toml|properties|py))\n", block):
            (directory / name[1]).write_text(block.replace("127.0.0.1:9092", address), "utf-8")
    # The files of a stopped Apache Kafka broker that has the default retention.
    with tarfile.open(ROOT / "net-tokio/tests/kafka-dirs/stopped.tgz") as archive:
        archive.extractall(directory / "var/lib/kafka", filter="data")
    (directory / "etc/kafka").mkdir(parents=True)
    (directory / "etc/kafka/server.properties").touch()


def check(page: Path, verdict: Path, simulator: Path) -> str | None:
    """Returns the first failure of a page."""
    text = page.read_text("utf-8")
    commands = [command for command, _, _ in steps(text)]
    if not commands:
        return "the page has no commands to run"
    with tempfile.TemporaryDirectory() as temporary, ExitStack() as servers:
        if any(command.startswith("verdict serve") for command in commands):
            text, address = localize(text)
        else:
            properties = "".join(blocks(text, "properties")).splitlines()
            options = [f"--override={line}" for line in AUTHORIZER + properties]
            address, _ = servers.enter_context(broker(verdict, *options, DURABILITY))
        directory = Path(temporary)
        prepare(directory, text, address)
        (directory / "verdict").symlink_to(verdict)
        (directory / "verdict-sim").symlink_to(simulator)
        env = {
            "PATH": f"{directory}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", ""),
            "HOME": temporary,
            "TMPDIR": temporary,
            "VERDICT_BOOTSTRAP": address,
        }
        for command, expected, is_retried in steps(text):
            expected_code = int(command.partition("# exits with ")[2] or 0)
            deadline = time.monotonic() + (RETRY_SECONDS if is_retried else 0)
            while True:
                is_server = command.startswith("verdict serve")
                code, output = serve(command, directory, env, servers) if is_server else run(command, directory, env)
                if code == expected_code and matches(expected, output):
                    break
                if time.monotonic() >= deadline:
                    return f"$ {command}\n-- expected exit code {expected_code}:\n{expected}-- got {code}:\n{output}"
                time.sleep(0.2)
            if command.startswith("cd "):
                directory /= command.removeprefix("cd ")
    return None


def main() -> int:
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    verdict, simulator, *pages = map(Path, sys.argv[1:])
    failed = False
    for page in pages:
        failure = check(page, verdict.resolve(), simulator.resolve())
        print(f"{page}: {failure or 'ok'}", flush=True)
        failed |= failure is not None
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
