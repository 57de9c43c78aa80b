"""Runs the `console` blocks of manual pages and compares their output.

Usage: tutorials.py VERDICT VERDICT_SIM PAGE...

Each page gets its own directory and an empty broker, which its `properties` blocks configure.

* A `toml` block that starts with `# NAME.toml` is saved under that name.
* A command must succeed, unless it ends with `# exits with N`. A server is stopped when it prints "press Ctrl-C".
* `…` matches any text within a line. On a line of its own, it matches any number of lines.
* Decimal fractions are times, so their values are not compared.
* A block directly after the line `<!-- not run: REASON -->` is skipped.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "net-tokio/tests/support"))
from broker_process import BrokerProcess

ROOT = Path(__file__).resolve().parent.parent
# Only a process that hangs reaches this limit. Its exit code is then 124.
TIMEOUT = ["timeout", "--kill-after=60", "600"]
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


def matches(expected: str, output: str) -> bool:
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
        return process.wait(), output


def prepare(directory: Path, text: str, address: str) -> None:
    """Creates the files that the commands of a page can use."""
    for path in ("scenarios", "docs/manual/examples", "kits/python/examples"):
        shutil.copytree(ROOT / path, directory / path, ignore=shutil.ignore_patterns("*.sqlite", "rehearsal-*"))
    for script in directory.glob("docs/manual/examples/*.py"):
        script.write_bytes(script.read_bytes().replace(b"127.0.0.1:9092", address.encode()))
    for block in blocks(text, "toml"):
        if name := re.match(r"# (\S+\.toml)\n", block):
            (directory / name[1]).write_text(block, "utf-8")


def check(page: Path, verdict: Path, simulator: Path) -> str | None:
    """Returns the first failure of a page."""
    text = page.read_text("utf-8")
    steps = re.findall(r"(?m)^\$ ((?:.*\\\n)*.*)\n((?:(?!\$ ).*\n)*)", "".join(blocks(text, "console")))
    if not steps:
        return "the page has no commands to run"
    options = [f"--override={line}" for line in AUTHORIZER + "".join(blocks(text, "properties")).splitlines()]
    options.append("--durability=os")  # A slow disk must not cause a client timeout.
    with tempfile.TemporaryDirectory() as temporary, broker(verdict, *options) as (address, _):
        directory = Path(temporary)
        prepare(directory, text, address)
        (directory / "verdict").symlink_to(verdict)
        (directory / "verdict-sim").symlink_to(simulator)
        env = {
            "PATH": f"{directory}:{Path(sys.executable).parent}:{os.environ['PATH']}",
            "LD_LIBRARY_PATH": os.environ.get("LD_LIBRARY_PATH", ""),
            "HOME": temporary,
            "VERDICT_BOOTSTRAP": address,
        }
        for command, expected in steps:
            code, output = run(command, directory, env)
            expected_code = int(command.partition("# exits with ")[2] or 0)
            if code != expected_code or not matches(expected, output):
                return f"$ {command}\n-- expected exit code {expected_code}:\n{expected}-- got {code}:\n{output}"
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
