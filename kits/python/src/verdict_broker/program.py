"""Locating the `verdict` binary."""

import os
import shutil
import sysconfig
from pathlib import Path


def find() -> str:
    """Returns the binary's path. Tries `VERDICT_BINARY`, the binary installed with this package, then `PATH`."""
    override = os.environ.get("VERDICT_BINARY")
    if override:
        return override
    for directory in (
        sysconfig.get_path("scripts"),
        sysconfig.get_path("scripts", scheme=sysconfig.get_preferred_scheme("user")),
        # pip install --target
        str(Path(__file__).parents[1] / "bin"),
    ):
        binary = Path(directory, "verdict")
        if binary.is_file():
            return str(binary)
    on_path = shutil.which("verdict")
    if on_path is None:
        raise FileNotFoundError("`verdict` binary not found: install this package from a wheel, or set VERDICT_BINARY")
    return on_path
