"""Checks the manual's tables of metrics, features, oracles, exit codes and former names.

Usage: manual_tables.py VERDICT VERDICT_SIM

Names and numbers are compared with the binaries or with their definitions in the source. Descriptions are not compared.
"""

import re
import subprocess
import sys
import time
import urllib.request
from contextlib import suppress
from pathlib import Path

from tutorials import ROOT, broker

# The entries that the manual has, and those that the product has.
Entries = tuple[set[str], set[str]]


def read(*patterns: str) -> str:
    return "".join(path.read_text("utf-8") for pattern in patterns for path in sorted(ROOT.glob(pattern)))


def table(page: str, first_column: str) -> list[list[str]]:
    """Returns the rows of the page's tables whose first column has this heading."""
    bodies = re.findall(rf"(?im)^\| {first_column} \|.*\n.*\n((?:\|.*\n)+)", read(f"docs/manual/{page}"))
    return [row.strip("| ").split(" | ") for row in "".join(bodies).splitlines()]


def scrape(verdict: Path) -> dict[str, str]:
    """Returns the name and HELP text of each metric of a clustered broker."""
    client = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    # These appear only after the first bucket operation and the first check of the disk.
    late = {"verdict_bucket_operations_total", "verdict_disk_free_bytes"}
    with broker(verdict, "--bucket=bucket", "--node-id=1") as (_, address):
        for _attempt in range(600):
            with suppress(OSError), client.open(f"http://{address}/metrics") as response:
                exported = dict(re.findall(r"# HELP (\w+) (.*)", response.read().decode()))
                if late <= exported.keys():
                    return exported
            time.sleep(0.5)
    sys.exit(f"the broker did not export {late}")


def metrics(exported: dict[str, str]) -> Entries:
    rows = table("monitoring.md", "(?:metric|prefix)")
    documented = {name for row in rows for name in re.findall(r"`(\w+)`", row[0])}
    prefixes = sorted(name for name in documented if name.endswith("_"))
    current = (name for name, text in exported.items() if not text.startswith("Deprecated"))
    # These depend on the kernel's I/O accounting.
    optional = {"kafka_server_kafkaserver_linux_disk_"}
    return documented, {next(filter(name.startswith, prefixes), name) for name in current} | optional


def features() -> Entries:
    source = read("core/src/metadata/features.rs")
    constants = dict(re.findall(r'const (\w+): &str = "(.*)"', source))
    defined = re.findall(r'feature\("?([\w.]+)"?, \d+, \d+, (\d+)\)', source)
    documented = {f"{name} {level}" for name, level, *_ in table("compatibility.md", "feature")}
    return documented, {f"`{constants.get(name, name)}` {level}" for name, level in defined}


def oracles() -> Entries:
    names = read("sim/judge/src/oracles/mod.rs").partition("const NAMES")[2].partition("];")[0]
    documented = {f"{number} {name}" for number, name, *_ in table("oracles.md", "oracle")}
    return documented, {f"O{number} {name}" for number, name in enumerate(re.findall(r'"(.*?)"', names), 1)}


def numbers(text: str) -> set[str]:
    """Returns the numbers in a text, with ranges such as `127 to 129` expanded."""
    ranges = re.findall(r"(\d+)(?: to (\d+))?", text)
    return {str(number) for first, last in ranges for number in range(int(first), int(last or first) + 1)}


def exit_codes(page: str, defined: set[str]) -> Entries:
    return numbers(" ".join(row[0] for row in table(page, "exit code"))), defined | {"0"}


def codes_in_help(binary: Path) -> set[str]:
    text = subprocess.check_output([binary, "--help"], encoding="utf-8")
    return numbers(text.partition("Exit codes:")[2].partition(".")[0])


def codes_used_by(pattern: str) -> set[str]:
    source = read(pattern)
    constants = re.findall(r"const (EXIT_\w+): u8 = (\d+)", read("net-tokio/src/cli/**/*.rs"))
    return {code for name, code in constants if name in source}


def former_names(exported: dict[str, str]) -> Entries:
    cells = " ".join(row[1] for row in table("compatibility.md", "context")).replace('"', "").replace("`--", "`")
    documented = set(re.findall(r"([\w.-]+)` \(`([\w.-]+)`", cells))
    # The aliases in cli/admin are the names that other Kafka tools use, not former names.
    source = read("net-tokio/src/cli/*.rs", "net-tokio/src/cli/rehearse/*.rs", "net-tokio/torture/src/**/*.rs")
    source += read("net-tokio/testkit/src/**/*.rs", "sim/src/**/*.rs")
    defined = set()
    attribute = r'#\[(\w+)\([^\]]*\balias = "(.*?)"(?s:.*?)\)\]\s+(?:pub\S* )?(\w+)'
    for kind, former, name in re.findall(attribute, source):
        defined.add((name if kind == "serde" else re.sub(r"_|\B(?=[A-Z])", "-", name).lower(), former))
    properties = read("core/src/config/mod.rs").partition("const ALIASES")[2].partition("];")[0]
    defined.update(re.findall(r'"(.*?)",\s+"(.*?)"', properties))
    for former, text in exported.items():
        defined.update((name, former) for name in re.findall(r"^Deprecated: use (\w+)", text))
    # Other parsers have no list of aliases, so a documented pair only has to occur on one line.
    source = source.replace('"put", PUT', '"put", ' + "".join(re.findall(r"const PUT: &str = (.*);", source)))
    defined.update((name, former) for name, former in documented if re.search(f'"{name}".*"{former}"', source))
    return {f"{name} ({former})" for name, former in documented}, {f"{name} ({former})" for name, former in defined}


def main() -> int:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    verdict, simulator = (Path(argument).resolve() for argument in sys.argv[1:])
    exported = scrape(verdict)
    tables = {
        "monitoring.md: metric": metrics(exported),
        "compatibility.md: feature": features(),
        "compatibility.md: alias": former_names(exported),
        "oracles.md: oracle": oracles(),
    }
    for page, codes in {
        "operations.md": codes_used_by("net-tokio/src/cli/**/*.rs"),
        "rehearse-reference.md": codes_used_by("net-tokio/src/cli/rehearse/*.rs"),
        "simulate.md": codes_in_help(simulator),
    }.items():
        tables[f"{page}: exit code"] = exit_codes(page, codes)
    for title, (documented, defined) in tables.items():
        for entry in sorted(documented ^ defined):
            print(f"docs/manual/{title} {entry}", "is not documented" if entry in defined else "does not exist")
    return int(any(documented != defined for documented, defined in tables.values()))


if __name__ == "__main__":
    sys.exit(main())
