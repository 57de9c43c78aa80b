"""Adds the `verdict` binary to the wheel. Uses `VERDICT_BINARY` if it is set, and otherwise builds with cargo."""

import os
import subprocess
import sysconfig
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class BinaryBuildHook(BuildHookInterface[Any]):
    """The wheel's build hook."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        """Adds the binary, and tags the wheel with `VERDICT_WHEEL_PLATFORM` or else with this platform."""
        override = os.environ.get("VERDICT_BINARY")
        binary = Path(override) if override else build(Path(self.root).parents[1])
        if not binary.is_file():
            raise SystemExit(f"VERDICT_BINARY is not a file: {binary}")
        build_data["shared_scripts"] = {str(binary.resolve()): "verdict"}
        host = sysconfig.get_platform().replace("-", "_").replace(".", "_")
        build_data["tag"] = "py3-none-" + (os.environ.get("VERDICT_WHEEL_PLATFORM") or host)


def build(checkout: Path) -> Path:
    """Builds the binary from the enclosing checkout."""
    if not (checkout / "Cargo.toml").is_file():
        raise SystemExit("broker source not found: build from a checkout, or set VERDICT_BINARY")
    command = "cargo build --release --locked -p verdict-net-tokio --target-dir target"
    subprocess.run(command.split(), cwd=checkout, check=True)
    return checkout / "target" / "release" / "verdict"
