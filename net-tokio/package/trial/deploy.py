"""Validates the compose files and the Helm chart, and starts brokers from the configuration that they render.

Usage: trial/deploy.py IMAGE.tar. Run it as root through trial/deploy, which installs the tools.
"""

import base64
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import kubernetes_validate
import yaml  # type: ignore[import-untyped, unused-ignore]
from alerts import check_alerts_fire, check_backup_alerts_fire, missing_metrics
from client import Config, commit_first_record, kcat, metadata, read, write, write_error
from container import HTTP_PORT, Container, Image, Network, http_get, run, sandbox, wait_until
from upgrades import check_upgrades

REPOSITORY = Path(__file__).parents[3]
CHART = REPOSITORY / "deploy/helm/verdict"
BACKUP_ALERTS = REPOSITORY / "docs/manual/examples/backup-alerts.yaml"
NAMESPACE = "shop"
# The oldest version that the chart supports.
KUBERNETES = "1.28"
DATABASE = "postgres://shop@db:5432/verdict?durability=standby"

Secrets = Mapping[str, Mapping[str, str]]


def default_image_name(image: Image) -> str:
    """Returns the name that net-tokio/package/image gives to an image of this broker version."""
    return "localhost/verdict:" + run(image.root / "usr/bin/verdict", "--version").split()[1]


def load_compose_services(name: str) -> Any:
    file = REPOSITORY / "deploy/compose" / name
    return json.loads(run("docker-compose", "--file", file, "config", "--format=json"))["services"]


@contextmanager
def s3_server(services: Any, network: Network, work: Path) -> Iterator[None]:
    """Runs the commands of the services `s3` and `create-bucket`."""
    server = services["s3"]
    version = server["image"].partition(":")[2]
    assert f" {version} " in run("weed", "version"), f"the compose file uses SeaweedFS {version}"
    network.address("s3")
    command = ["weed", *server["command"], f"-dir={work / 's3'}", "-s3.port.iceberg=0"]
    for component, port in {"s3": 8333, "master": 9333, "volume": 8080, "filer": 8888}.items():
        command += [f"-{component}.port={network.port(port)}", f"-{component}.port.grpc={network.port(port + 10000)}"]
    (work / "s3").mkdir()
    environment = {**os.environ, **server["environment"]}
    log = work / "s3.log"
    with log.open("w") as output, subprocess.Popen(command, env=environment, stdout=output, stderr=output) as process:
        try:
            health_url = network.localize(server["healthcheck"]["test"][-1], "s3")
            wait_until("the S3 server is healthy", lambda: http_get(health_url) is not None)
            *shell, script = services["create-bucket"]["entrypoint"]
            master = network.endpoint("s3", 9333)
            run(*shell, network.localize(script, "s3").replace(master, f"{master}.{network.port(19333)}"), timeout=60)
            yield
        except BaseException:
            print("--- end of the log of the S3 server", *log.read_text().splitlines()[-10:], sep="\n", file=sys.stderr)
            raise
        finally:
            process.kill()


def check_records_survive_restarts(brokers: Sequence[Container], addresses: Sequence[str], config: Config) -> None:
    """Restarts each broker in turn. A cluster must accept writes while one broker is stopped."""
    written: list[str] = []

    def write_to_all_partitions(address: str) -> None:
        # Each configuration has at least one partition for each broker.
        for partition in range(len(brokers)):
            written.append(f"order {len(written)}")
            write(address, "orders", f"{written[-1]}\n", config, partition)

    def all_have_joined() -> bool:
        return all(len(metadata(address, config)["brokers"]) == len(brokers) for address in addresses)

    wait_until("all brokers have joined", all_have_joined)
    write_to_all_partitions(addresses[0])
    for index, broker in enumerate(brokers):
        broker.stop()
        if len(brokers) > 1:
            write_to_all_partitions(addresses[index - 1])
        broker.start()
        broker.wait_until_healthy()
    wait_until("all brokers have rejoined", all_have_joined)
    assert sorted(read(addresses[-1], "orders", config)) == sorted(written)


def check_compose_file(name: str, image: Image, network: Network) -> None:
    with ExitStack() as stack:
        brokers, published_addresses, internal_addresses = [], [], []
        for host, service in load_compose_services(name).items():
            if service["image"].startswith("localhost/verdict:"):
                assert service["image"] == default_image_name(image), service["image"]
                published = {port["target"]: int(port["published"]) for port in service["ports"]}
                broker = stack.enter_context(Container(image, network, host, service["environment"], published))
                broker.health_check = service["healthcheck"]["test"]
                volumes = {*image.config["Volumes"], *(volume["target"] for volume in service.get("volumes", []))}
                for path in volumes:
                    broker.mount_volume(path)
                broker.start()
                brokers.append(broker)
                published_addresses.append(network.endpoint("localhost", published[9092]))
                internal_addresses.append(network.endpoint(host, 19092))
        for broker in brokers:
            broker.wait_until_healthy()
        check_records_survive_restarts(brokers, published_addresses, {})
        for addresses in [published_addresses, internal_addresses]:
            assert {broker["name"] for broker in metadata(addresses[-1])["brokers"]} == set(addresses)
    print(f"ok the brokers of {name} serve clients on both listeners and keep records across restarts")


class Release:
    """The validated output of `helm template`."""

    def __init__(self, name: str, *options: object, kubernetes: str = KUBERNETES) -> None:
        run("helm", "lint", "--strict", f"--kube-version={KUBERNETES}", CHART, *options)
        text = run("helm", "template", name, CHART, "-n", NAMESPACE, f"--kube-version={kubernetes}", *options)
        self.resources = [resource for resource in yaml.safe_load_all(text) if resource]
        for resource in self.resources:
            # There are no schemas for the custom resources of the Prometheus Operator.
            if resource["apiVersion"] != "monitoring.coreos.com/v1":
                kubernetes_validate.validate(resource, KUBERNETES, strict=True)
        [self.stateful_set] = self.all("StatefulSet")
        self.name: str = self.stateful_set["metadata"]["name"]
        self.pod = self.stateful_set["spec"]["template"]["spec"]
        self.container = self.pod["containers"][0]
        self.ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        self.domain = f"{self.stateful_set['spec']['serviceName']}.{NAMESPACE}.svc.cluster.local"
        self.check_selectors()

    def all(self, kind: str) -> list[Any]:
        return [resource for resource in self.resources if resource["kind"] == kind]

    def check_selectors(self) -> None:
        labels = self.stateful_set["spec"]["template"]["metadata"]["labels"].items()
        for service in self.all("Service"):
            assert service["spec"]["selector"].items() <= labels
            assert all(self.ports[port["targetPort"]] == port["port"] for port in service["spec"]["ports"])
        for resource in [self.stateful_set, *self.all("PodDisruptionBudget")]:
            assert resource["spec"]["selector"]["matchLabels"].items() <= labels

    def scrape_job(self) -> str:
        """Returns the `job` label of the metrics, which is the name of the service that the ServiceMonitor selects."""
        [monitor] = self.all("ServiceMonitor")
        [endpoint] = monitor["spec"]["endpoints"]
        assert self.ports[endpoint["port"]] == HTTP_PORT
        [job] = [
            service["metadata"]["name"]
            for service in self.all("Service")
            if monitor["spec"]["selector"]["matchLabels"].items() <= service["metadata"]["labels"].items()
            and endpoint["port"] in [port["name"] for port in service["spec"]["ports"]]
        ]
        return str(job)

    def environment(self, index: int, secrets: Secrets) -> dict[str, str]:
        fields = {"metadata.name": f"{self.name}-{index}", "metadata.labels['apps.kubernetes.io/pod-index']": index}
        fields["metadata.labels['topology.kubernetes.io/zone']"] = ["zone-a", "zone-b", ""][index % 3]
        environment: dict[str, str] = {}
        for source in self.container.get("envFrom", []):
            environment.update(secrets[source["secretRef"]["name"]])
        for variable in self.container["env"]:
            match variable:
                case {"valueFrom": {"fieldRef": {"fieldPath": path}}}:
                    environment[variable["name"]] = str(fields[path])
                case {"valueFrom": {"secretKeyRef": {"name": name, "key": key}}}:
                    environment[variable["name"]] = secrets[name][key]
                case _:
                    environment[variable["name"]] = variable["value"]
        return environment

    def mount_volumes(self, broker: Container, secrets: Secrets) -> None:
        volumes = {volume["name"]: volume for volume in self.pod["volumes"]}
        claims = [claim["metadata"]["name"] for claim in self.stateful_set["spec"].get("volumeClaimTemplates", [])]
        config_maps = {resource["metadata"]["name"]: resource["data"] for resource in self.all("ConfigMap")}
        owner = f"gid={self.pod['securityContext']['fsGroup']},mode=2775"
        for mount in self.container["volumeMounts"]:
            directory = broker.mount_volume(mount["mountPath"], owner)
            files: Mapping[str, str] = {}
            match volumes.get(mount["name"]):
                case {"configMap": {"name": name}}:
                    files = {file: broker.localize(text) for file, text in config_maps[name].items()}
                case {"secret": {"secretName": name}}:
                    files = secrets[name]
                case None:
                    assert mount["name"] in claims, mount
                    (directory / "lost+found").mkdir(mode=0o700)
            for file, text in files.items():
                broker.write_file(f"{mount['mountPath']}/{file}", text)

    @contextmanager
    def pods(self, image: Image, network: Network, existing_secrets: Secrets) -> Iterator[list[Container]]:
        """Starts the pods as a kubelet would, and waits until their probes succeed."""
        secrets = dict(existing_secrets)
        for secret in self.all("Secret"):
            values = {key: base64.b64decode(value).decode() for key, value in secret["data"].items()}
            secrets[secret["metadata"]["name"]] = values
        with ExitStack() as stack:
            brokers = []
            for index in range(self.stateful_set["spec"]["replicas"]):
                host = f"{self.name}-{index}.{self.domain}"
                broker = stack.enter_context(Container(image, network, host, self.environment(index, secrets)))
                broker.user = "{runAsUser}:{runAsGroup}".format_map(self.pod["securityContext"])
                self.mount_volumes(broker, secrets)
                if self.container["securityContext"]["readOnlyRootFilesystem"]:
                    broker.make_root_read_only()
                brokers.append(broker)
            for broker in brokers:
                broker.start()
            for broker in brokers:
                for probe in ["startupProbe", "readinessProbe", "livenessProbe"]:
                    self.wait_for_probe(broker, probe)
            yield brokers

    def wait_for_probe(self, broker: Container, probe: str) -> None:
        request = self.container[probe]["httpGet"]
        url = f"http://{broker.network.endpoint(broker.host, self.ports[request['port']])}{request['path']}"
        broker.wait_until(f"passes its {probe}", lambda: http_get(url) is not None)

    def addresses(self, brokers: Sequence[Container], port: str = "clients") -> list[str]:
        return [broker.network.endpoint(broker.host, self.ports[port]) for broker in brokers]


def check_invalid_values_are_rejected() -> None:
    for setting, message in {
        "replicaCount=3": "requires bucket.url",
        "sasl.users={shop}": "require sasl.existingSecret",
        "sasl.existingSecret=users": "at least one name",
        "sasl.existingSecret=users,sasl.users={verdict-broker}": "schema",
        "tls.combinedKey=tls.pem": "requires tls.existingSecret",
        "bucket.url=/mnt/bucket": "schema",
        "bucket.url=postgres://shop:secret@db/verdict": "schema",
        "bucket.journalUrl=postgres://shop@db/verdict?durability=any": "requires bucket.url",
        "bucket.url=postgres://shop@db/verdict": "bucket.url needs the option durability",
        "bucket.url=s3://verdict,bucket.journalUrl=postgres://shop@db/verdict": "journalUrl needs the option durability",
        "resources.limits=null": "schema",
        "replicas=3": "schema",
        "interBroker.tlsStep=1": "requires tls.existingSecret",
        "interBroker.acceptedKeys={next}": "require interBroker.existingSecret",
    }.items():
        command = ["helm", "template", str(CHART), f"--kube-version={KUBERNETES}", "--set", setting]
        result = subprocess.run(command, check=False, capture_output=True, text=True)
        assert result.returncode != 0 and message in result.stderr, (setting, result.stderr)
    print("ok the chart rejects invalid values")


def create_tls_secret(release: Release, work: Path) -> dict[str, str]:
    """Returns a Secret with the keys that cert-manager writes, and saves the CA certificate as ca.crt in `work`."""
    create = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    run(*create, "-subj", "/CN=CA", "-keyout", "ca.key", "-out", "ca.crt", cwd=work)
    create += ["-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE"]
    create += ["-addext", f"subjectAltName=DNS:*.{release.domain}"]
    run(*create, "-subj", "/CN=verdict", "-keyout", "tls.key", "-out", "tls.crt", cwd=work)
    files = {name: (work / name).read_text() for name in ["tls.key", "tls.crt", "ca.crt"]}
    return {**files, "tls-combined.pem": files["tls.key"] + files["tls.crt"]}


def check_chart_defaults(image: Image, network: Network) -> None:
    release = Release("plain")
    assert release.container["image"] == default_image_name(image), release.container["image"]
    with release.pods(image, network, {}) as brokers:
        check_records_survive_restarts(brokers, release.addresses(brokers), {})
    print("ok the chart's default broker keeps records across a restart")


def check_chart_standalone(image: Image, network: Network, work: Path) -> None:
    release = Release("standalone", "--values", CHART / "ci/standalone-values.yaml")
    config = {"security.protocol": "SSL", "ssl.ca.location": work / "ca.crt"}
    with release.pods(image, network, {"verdict-tls": create_tls_secret(release, work)}) as brokers:
        [address] = release.addresses(brokers)
        write(address, "orders", "hello\n", config, partition=2)
        assert read(address, "orders", config) == ["hello"]
    print("ok the chart's standalone broker serves TLS and applies `config`")


def check_chart_cluster(image: Image, network: Network, work: Path, s3_credentials: Mapping[str, str]) -> None:
    release = Release("verdict", "--values", CHART / "ci/cluster-values.yaml")
    assert release.all("PodDisruptionBudget")
    [rules] = release.all("PrometheusRule")
    check_alerts_fire(rules["spec"], NAMESPACE, release.scrape_job(), work)
    print("ok each alert fires only for an unhealthy broker of its release")
    check_backup_alerts_fire(yaml.safe_load(BACKUP_ALERTS.read_text()), work)
    print("ok the manual's alerts fire only for an old or unknown backup")

    passwords = {"admin": "secret 1", "shop": "secret 2"}
    secrets = {
        "verdict-tls": create_tls_secret(release, work),
        "verdict-users": passwords,
        "verdict-bucket": s3_credentials,
    }
    tls = {"security.protocol": "SASL_SSL", "ssl.ca.location": work / "ca.crt", "sasl.mechanism": "PLAIN"}
    admin, shop = ({**tls, "sasl.username": user, "sasl.password": password} for user, password in passwords.items())
    with release.pods(image, network, secrets) as brokers:
        addresses = release.addresses(brokers)
        check_records_survive_restarts(brokers, addresses, admin)
        for address, config, expected in [
            (addresses[0], shop, "Topic authorization failed"),
            (addresses[0], {**admin, "sasl.password": "wrong"}, "SASL authentication error"),
            (release.addresses(brokers, "brokers")[0], admin, "SASL authentication error"),
        ]:
            error = write_error(address, "orders", config)
            assert expected in error, error
        print("ok the chart's cluster enforces TLS, SASL and ACLs, and keeps records across a rolling restart")

        # A committed offset makes the brokers export the lag.
        write(addresses[0], "shipments", "shipment\n", admin)
        commit_first_record(addresses[0], "shipments", "shipping", admin)
        # An open transaction makes the brokers export the metrics about blocked consumers.
        command = [*kcat(addresses[0], {**admin, "transactional.id": "payments"}), "-P", "-q", "-t", "payments"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True) as producer:
            assert producer.stdin
            # kcat reads its input in blocks.
            producer.stdin.write("payment\n" * 2000)
            producer.stdin.flush()
            missing: set[str] = set()

            def all_are_exported() -> bool:
                nonlocal missing
                metrics = "".join(broker.metrics() for broker in brokers)
                missing = missing_metrics(rules["spec"], metrics)
                # This metric has a series only after a loss, which the tests of incidents cause.
                if "# TYPE verdict_unread_deleted_offsets " in metrics:
                    missing.discard("verdict_unread_deleted_offsets")
                return not missing

            try:
                wait_until("the brokers export every metric in the alert rules", all_are_exported)
            except AssertionError as error:
                raise AssertionError(f"missing metrics: {sorted(missing)}") from error
        assert producer.returncode == 0, "the transaction failed"
    print("ok the brokers export every metric and label in the alert rules")


def check_postgres_configuration(image: Image) -> None:
    """Only renders it. The brokers run on PostgreSQL in net-tokio/tests/postgres."""
    brokers = [it for name, it in load_compose_services("postgres.yaml").items() if name.startswith("broker-")]
    assert {it["image"] for it in brokers} == {default_image_name(image)}
    assert all("durability=" in it["environment"]["KAFKA_VERDICT_BUCKET"] for it in brokers)
    assert len({volume["source"] for it in brokers for volume in it["volumes"] if volume["target"] == "/data"}) == 3
    [config] = Release("fast", "--set", f"bucket.url=s3://verdict,bucket.journalUrl={DATABASE}").all("ConfigMap")
    assert f"verdict.bucket.journal={DATABASE}" in config["data"]["server.properties"].splitlines()
    print("ok the compose file and the chart's values for PostgreSQL are valid")


def check_evidence_volume() -> None:
    for values, has_volume in {
        f"bucket.url={DATABASE}": True,
        f"bucket.url={DATABASE},persistence.evidence=false": False,
        f"bucket.url=s3://verdict,bucket.journalUrl={DATABASE}": False,
        "bucket.url=s3://verdict,persistence.evidence=true": True,
        "persistence.evidence=false": True,
    }.items():
        spec = Release("volume", "--set", values).stateful_set["spec"]
        assert ("volumeClaimTemplates" in spec) == has_volume, values
    print("ok a broker on PostgreSQL has a volume by default")


def check_each_configuration_has_its_own_config_map() -> None:
    def name(users: str, replicas: int) -> str:
        values = f"bucket.url=s3://verdict,replicaCount={replicas},sasl.existingSecret=users,sasl.users={{{users}}}"
        [config] = Release("users", "--set", values).all("ConfigMap")
        return str(config["metadata"]["name"])

    assert name("shop", 2) == name("shop", 3) != name("billing,shop", 3)
    print("ok a changed configuration does not reach the pods of the previous one")


def check_rolling_update_pauses() -> None:
    for kubernetes, replicas, delay in [("1.33.4-eks-1", 3, 30), ("1.33.4", 1, None), ("1.34.0-gke.1", 3, None)]:
        release = Release("pause", "--set", f"bucket.url=s3://verdict,replicaCount={replicas}", kubernetes=kubernetes)
        assert release.container["readinessProbe"].get("initialDelaySeconds") == delay, (kubernetes, replicas)
    print("ok the readiness probe is delayed where Kubernetes ignores minReadySeconds")


def inter_broker_settings(values: str) -> tuple[tuple[str, ...], set[tuple[str, ...]]]:
    """Returns the listener, protocol, user and key with which a pod connects, and all that it accepts."""
    release = Release("step", "--set", f"bucket.url=s3://verdict,interBroker.existingSecret=brokers,{values}")
    [config] = release.all("ConfigMap")
    lines = re.sub(r"\\\n *", "", config["data"]["server.properties"]).splitlines()
    properties = dict(line.split("=", 1) for line in lines)
    keys = {it["name"]: it["valueFrom"].get("secretKeyRef", {}).get("key") for it in release.container["env"]}
    used: tuple[str, ...] = ()
    accepted: set[tuple[str, ...]] = set()
    for entry in properties["listener.security.protocol.map"].split(",")[1:]:
        listener, protocol = entry.split(":")
        jaas = properties[f"listener.name.{listener.lower()}.plain.sasl.jaas.config"]
        users = re.findall(r'user_(\S+)="\$\{env:(\w+)', jaas)
        accepted |= {(listener, protocol, user, keys[variable]) for user, variable in users}
        if listener == properties["inter.broker.listener.name"]:
            [(user, variable)] = re.findall(r'username="(\S+)" password="\$\{env:(\w+)', jaas)
            used = (listener, protocol, user, keys[variable])
    return used, accepted


def check_rollout_steps() -> None:
    """The pods of two consecutive steps of the manual must accept each other."""
    start = "interBroker.tlsStep=0"
    new_key = "interBroker.passwordKey=next"
    password = [start, "interBroker.acceptedKeys={next}", new_key + ",interBroker.acceptedKeys={password}", new_key]
    tls = [start, *(f"tls.existingSecret=tls,interBroker.tlsStep={step}" for step in (1, 2, 3))]
    for steps, obsolete in ((password, "password"), (tls, "SASL_PLAINTEXT")):
        settings = [inter_broker_settings(step) for step in steps]
        for (old_used, old_accepted), (new_used, new_accepted) in itertools.pairwise(settings):
            assert {old_used, new_used} <= old_accepted & new_accepted, settings
        assert not any(obsolete in accepted for accepted in settings[-1][1]), settings[-1]
    print("ok the steps for a new password and for TLS keep the brokers connected")


def check_sidecar_and_network_policy() -> None:
    assert not Release("open").all("NetworkPolicy")
    sidecar = "extraContainers[0].name=token,extraContainers[0].image=token"
    release = Release("closed", "--set", f"{sidecar},networkPolicy.enabled=true")
    assert [container["name"] for container in release.pod["containers"]] == ["verdict", "token"]
    [policy] = release.all("NetworkPolicy")
    brokers, clients = policy["spec"]["ingress"]
    assert brokers == {"from": [{"podSelector": release.stateful_set["spec"]["selector"]}]}
    assert clients == {"from": [{"podSelector": {}}], "ports": [{"port": release.ports["clients"]}]}
    print("ok the chart takes a sidecar, and its NetworkPolicy admits only brokers and clients")


def check_chart_as_dependency(work: Path) -> None:
    parent = work / "parent"
    shutil.copytree(CHART, parent / "charts/verdict")
    dependency = {"name": "verdict", "version": "*", "condition": "verdict.enabled"}
    chart = {"apiVersion": "v2", "name": "shop", "version": "1.0.0", "dependencies": [dependency]}
    (parent / "Chart.yaml").write_text(yaml.safe_dump(chart))
    for is_enabled in (True, False):
        values = f"verdict.enabled={str(is_enabled).lower()},verdict.bucket.url=s3://verdict"
        text = run("helm", "template", "shop", parent, f"--kube-version={KUBERNETES}", "--set", values)
        assert ("kind: StatefulSet" in text) == is_enabled
    print("ok the chart can be a conditional dependency of another")


def main(path: str) -> None:
    with sandbox() as work:
        image, network = Image(path, work / "image"), Network(work)
        services = load_compose_services("cluster.yaml")
        # SeaweedFS fails conditional PUTs for about 15 seconds after it starts, so the other checks run first.
        with s3_server(services, network, work):
            check_compose_file("standalone.yaml", image, network)
            check_invalid_values_are_rejected()
            check_postgres_configuration(image)
            check_evidence_volume()
            check_each_configuration_has_its_own_config_map()
            check_rolling_update_pauses()
            check_upgrades(CHART, work / "kubernetes")
            check_rollout_steps()
            check_sidecar_and_network_policy()
            check_chart_as_dependency(work)
            check_chart_defaults(image, network)
            check_chart_standalone(image, network, work)
            check_compose_file("cluster.yaml", image, network)
            check_chart_cluster(image, network, work, services["s3"]["environment"])


main(*sys.argv[1:])
