"""Checks that every item in released-api.txt still exists. Signatures are not compared.

Each line has a path, followed by its members: the items of a module, or the fields, variants and
methods of a type. Rustdoc resolves them as links, which unlike code needs no generic arguments.
"""

import json
import subprocess
import sys
import tempfile
from pathlib import Path


def main() -> int:
    lines = [line.split() for line in Path(__file__).with_name("released-api.txt").read_text().splitlines()]
    crates = {path.split("::")[0] for path, *_ in lines}
    build = ["cargo", "test", "--workspace", "--no-run", "--locked", "--quiet", "--message-format", "json"]
    options = ["--edition", "2024", "-D", "rustdoc::broken_intra_doc_links"]
    for message in map(json.loads, subprocess.check_output(build).splitlines()):
        for file in message.get("filenames", []):
            if file.endswith(".rlib") and message["target"]["name"] in crates:
                options += ["--extern", f"{message['target']['name']}={file}", "-L", str(Path(file).parent)]
    source = ""
    for path, *members in lines:
        for member in members:
            kind, separator, name = member.rpartition("@")
            source += f"//! [`{kind}{separator}{path}::{name}`]\n"
    source += "".join(f"extern crate {name};\n" for name in sorted(crates))
    with tempfile.TemporaryDirectory() as directory:
        return subprocess.run(["rustdoc", "-", "-o", directory, *options], input=source.encode(), check=False).returncode


if __name__ == "__main__":
    sys.exit(main())
