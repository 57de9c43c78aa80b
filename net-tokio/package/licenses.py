"""Prints the licences of the third-party code in the binaries of some packages.

Usage: licenses.py PACKAGE...
"""

import json
import re
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

LICENSE_FILE = re.compile(r"(licen[cs]e|copying|copyright|notice|unlicense)([-_.].*)?", re.IGNORECASE)
MUSL = Path("/usr/share/doc/musl/copyright")


def output(*command: str) -> str:
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, cwd=Path(__file__).parent).stdout


def license_files(crate: Path) -> list[Path]:
    """Also searches subdirectories, which have the licences of bundled C libraries."""
    files = (path for path in crate.rglob("*") if LICENSE_FILE.fullmatch(path.name) and path.is_file())
    return sorted(path for path in files if path.suffix != ".rs")


def main(packages: list[str]) -> None:
    selection = [f"--package={name}" for name in packages]
    tree = output("cargo", "tree", "--locked", "--edges=normal,no-proc-macro", "--prefix=none", *selection)
    linked = {" ".join(line.split()[:2]) for line in tree.splitlines()}
    host = output("rustc", "--print", "host-tuple").strip()
    metadata = json.loads(output("cargo", "metadata", "--locked", "--format-version=1", f"--filter-platform={host}"))
    users: dict[str, list[str]] = defaultdict(list)
    print("Verdict contains the Rust standard library (MIT OR Apache-2.0) and these crates:\n")
    for crate in metadata["packages"]:
        name = f"{crate['name']} v{crate['version']}"
        if name in linked and crate["source"]:
            print(f"{name}: {crate['license']}")
            for path in license_files(Path(crate["manifest_path"]).parent):
                users[path.read_text(errors="replace").strip()].append(name)
    if MUSL.exists():
        users[MUSL.read_text().strip()].append("musl, in a static binary")
    for text, names in users.items():
        print(f"\n{'=' * 80}\n{', '.join(dict.fromkeys(names))}\n\n{text}")


if __name__ == "__main__":
    main(sys.argv[1:])
