"""Runs the manual's CI job for scenarios with a release archive, in a directory that stands for a user's repository.

Usage: trial/archive.py ARCHIVE.tar.gz
"""

import hashlib
import shutil
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

import yaml  # type: ignore[import-untyped, unused-ignore]

WORKFLOW = Path(__file__).parents[3] / "docs/manual/examples/scenarios.yml"


def run_job(archive: Path, scenario: str) -> tuple[int, list[str]]:
    """Returns the exit code of the job for one of the archive's scenarios, and the timelines that it would upload."""
    with tempfile.TemporaryDirectory() as name, tempfile.TemporaryDirectory() as runner:
        repository, added_path = Path(name), Path(runner) / "path"
        added_path.touch()
        (repository / "scenarios").mkdir()
        with tarfile.open(archive) as files, (repository / "scenarios/my.toml").open("wb") as copy:
            original = files.extractfile(f"{archive.name.removesuffix('.tar.gz')}/scenarios/{scenario}")
            assert original, scenario
            shutil.copyfileobj(original, copy)
        environment = {
            "URL": archive.as_uri(),
            "SHA256": hashlib.sha256(archive.read_bytes()).hexdigest(),
            "RUNNER_TEMP": runner,
            "GITHUB_PATH": str(added_path),
        }
        code = 0
        for step in yaml.safe_load(WORKFLOW.read_text())["jobs"]["scenarios"]["steps"]:
            if "run" in step and code == 0:
                environment["PATH"] = ":".join([*added_path.read_text().split(), "/usr/bin", "/bin"])
                command = ["bash", "-e", "-c", step["run"]]
                code = subprocess.run(command, cwd=repository, env=environment, check=False).returncode
        return code, [page.name for page in repository.glob("results/*.html")]


def main(path: str) -> None:
    archive = Path(path).resolve()
    assert run_job(archive, "two-instances-commit-atomically.toml") == (0, [])
    assert run_job(archive, "catalogue/torn-transaction.toml") == (129, ["my.found.html"])
    print("ok the CI job passes a correct scenario, and keeps the timeline of a broken one")


main(*sys.argv[1:])
