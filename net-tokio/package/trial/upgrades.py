"""Upgrades releases of the chart on a real Kubernetes control plane, because `helm template` has no `lookup`.

There are no nodes, so no pod becomes ready, and a rolling update stops after it has replaced the last pod.
The ports are fixed, so this needs a private network.
"""

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from container import run, wait_until

DATABASE = "postgres://shop@db/verdict"
SERVERS = {
    "etcd": """--data-dir etcd --unsafe-no-fsync
        --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379""",
    "kube-apiserver": """--etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 --advertise-address 127.0.0.1
        --cert-dir certificates --endpoint-reconciler-type none --token-auth-file tokens
        --service-account-issuer https://127.0.0.1 --service-account-key-file accounts.key
        --service-account-signing-key-file accounts.key --disable-admission-plugins ServiceAccount
        --service-cluster-ip-range 10.96.0.0/24""",
    "kube-controller-manager": """--kubeconfig kubeconfig --secure-port 0 --leader-elect=false
        --controllers statefulset,garbagecollector""",
}


class Namespace:
    """A namespace with a release named `verdict`, which has three brokers."""

    def __init__(self, name: str, chart: Path, environment: dict[str, str], values: str) -> None:
        self.name, self.chart, self.environment = name, chart, environment
        self.kubectl("create", "namespace", name)
        self.upgrade(values)
        wait_until("the pods exist", lambda: len(self.all("pods")) == 3)

    def kubectl(self, *words: str) -> str:
        return run("kubectl", "--namespace", self.name, *words, env=self.environment)

    def all(self, kind: str) -> dict[str, Any]:
        return {it["metadata"]["name"]: it for it in json.loads(self.kubectl("get", kind, "--output=json"))["items"]}

    def upgrade_error(self, values: str) -> str:
        command = ["helm", "upgrade", "--install", "--namespace", self.name, "verdict", str(self.chart)]
        command += ["--set", f"replicaCount=3,{values}"]
        result = subprocess.run(command, env=self.environment, capture_output=True, text=True, check=False)
        return result.stderr if result.returncode else ""

    def upgrade(self, values: str) -> None:
        error = self.upgrade_error(values)
        assert not error, error

    def volumes(self, name: str) -> dict[str, Any]:
        """Returns the volume with this name of each pod."""
        pods = self.all("pods").items()
        return {pod: volume for pod, it in pods for volume in it["spec"]["volumes"] if volume["name"] == name}

    def mounted_config_maps(self) -> set[str]:
        return {it["configMap"]["name"] for it in self.volumes("config").values()}

    def replace_pod(self, index: int) -> None:
        self.kubectl("delete", "pod", "--ignore-not-found", f"verdict-{index}")
        wait_until(f"pod {index} is created again", lambda: f"verdict-{index}" in self.all("pods"))


@contextmanager
def control_plane(work: Path) -> Iterator[dict[str, str]]:
    """Yields the environment of `helm` and `kubectl`."""
    work.mkdir()
    run("openssl", "genrsa", "-out", "accounts.key", 2048, cwd=work)
    (work / "tokens").write_text("token,admin,1,system:masters\n")
    environment = {"PATH": os.environ["PATH"], "HOME": str(work), "KUBECONFIG": str(work / "kubeconfig")}
    for words in [
        "set-cluster trial --server=https://127.0.0.1:6443 --insecure-skip-tls-verify",
        "set-credentials trial --token=token",
        "set-context trial --cluster=trial --user=trial",
        "use-context trial",
    ]:
        run("kubectl", "config", *words.split(), env=environment)
    ready = ["kubectl", "get", "--raw", "/readyz"]
    with ExitStack() as stack:
        log = stack.enter_context((work / "log").open("w"))
        for program, options in SERVERS.items():
            command = [program, *options.split()]
            process = stack.enter_context(subprocess.Popen(command, cwd=work, env=environment, stdout=log, stderr=log))
            stack.callback(process.kill)
            if program == "kube-apiserver":
                wait_until(
                    "the API server is ready",
                    lambda: subprocess.run(ready, env=environment, capture_output=True, check=False).returncode == 0,
                )
        yield environment


def check_config_maps_last_as_long_as_their_pods(chart: Path, environment: dict[str, str]) -> None:
    values = "bucket.url=s3://verdict,config.num\\.partitions="
    release = Namespace("config", chart, environment, f"{values}1")
    [(name, first)] = release.all("configmaps").items()
    for partitions in (2, 3):
        release.upgrade(f"{values}{partitions}")
        assert release.all("configmaps")[name]["data"] == first["data"]
    for index in range(3):
        release.replace_pod(index)
    wait_until("all pods have the last configuration", lambda: len(release.mounted_config_maps()) == 1)
    release.upgrade(f"{values}3")
    assert set(release.all("configmaps")) == release.mounted_config_maps() != {name}
    print("ok an upgrade keeps the ConfigMaps that pods still mount, and deletes the others")


def check_only_durability_changes_in_a_rolling_update(chart: Path, environment: dict[str, str]) -> None:
    release = Namespace("url", chart, environment, f"bucket.url={DATABASE}?durability=any&schema=a")
    release.upgrade(f"bucket.url={DATABASE}?schema=a&durability=standby")
    moved = f"bucket.url={DATABASE}?schema=b&durability=standby"
    assert "cannot change while brokers run" in release.upgrade_error(moved)
    release.kubectl("scale", "statefulset", "verdict", "--replicas=0")
    wait_until("the pods are gone", lambda: not release.all("pods"))
    release.upgrade(moved)
    print("ok only the option durability of bucket.url changes while brokers run")


def check_steps_for_adding_the_volume(chart: Path, environment: dict[str, str]) -> None:
    values = f"bucket.url={DATABASE}?durability=standby"
    release = Namespace("volume", chart, environment, f"{values},persistence.evidence=false")
    assert "set persistence.evidence=false" in release.upgrade_error(values)
    release.kubectl("delete", "statefulset", "verdict", "--cascade=orphan")
    release.upgrade(values)
    for index in range(3):
        release.replace_pod(index)
    assert ["persistentVolumeClaim" in it for it in release.volumes("data").values()] == [True] * 3
    print("ok the manual's steps give each pod a volume, one pod at a time")


def check_upgrades(chart: Path, work: Path) -> None:
    with control_plane(work) as environment:
        check_config_maps_last_as_long_as_their_pods(chart, environment)
        check_only_durability_changes_in_a_rolling_update(chart, environment)
        check_steps_for_adding_the_volume(chart, environment)
