"""Runs a container image of the broker with its defaults, and with the environments of other Kafka images.

Usage: trial/image.py IMAGE.tar. Run it as root.
"""

import re
import sys
from dataclasses import dataclass
from pathlib import Path

from client import metadata, read, write, write_error
from container import CONFIG, Container, Image, Network, exported_metrics, sandbox

DASHBOARD = Path(__file__).parents[3] / "docs/manual/examples/dashboard.json"


@dataclass
class ComposeService:
    """The service of a single-node compose file that was written for another image, and publishes port 9092."""

    image: str
    volume: str
    # One NAME=VALUE on each line. Each service gives the topic `greetings` four partitions.
    environment: str
    user: str | None = None
    sasl_password: str | None = None


SERVICES = [
    ComposeService(
        "apache/kafka",
        "/tmp/kraft-combined-logs",
        """
        CLUSTER_ID=4L6g3nShT-eMCtK--X86sw
        KAFKA_NODE_ID=1
        KAFKA_PROCESS_ROLES=broker,controller
        KAFKA_LISTENERS=CONTROLLER://:29093,PLAINTEXT_HOST://:9092,PLAINTEXT://:19092
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT_HOST://localhost:9092,PLAINTEXT://kafka:19092
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
        KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
        KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
        KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:29093
        KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1
        KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS=0
        KAFKA_TRANSACTION_STATE_LOG_MIN_ISR=1
        KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR=1
        KAFKA_LOG_DIRS=/tmp/kraft-combined-logs
        KAFKA_NUM_PARTITIONS=4
        """,
    ),
    ComposeService(
        "confluentinc/cp-kafka",
        "/var/lib/kafka/data",
        """
        CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk
        KAFKA_NODE_ID=1
        KAFKA_PROCESS_ROLES=broker,controller
        KAFKA_LISTENERS=PLAINTEXT://kafka:29092,CONTROLLER://kafka:29093,PLAINTEXT_HOST://0.0.0.0:9092
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:9092
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
        KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
        KAFKA_CONTROLLER_LISTENER_NAMES=CONTROLLER
        KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:29093
        KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1
        KAFKA_JMX_PORT=9101
        KAFKA_JMX_HOSTNAME=localhost
        KAFKA_NUM_PARTITIONS=4
        """,
    ),
    # This image derives its listeners from the advertised ones.
    ComposeService(
        "confluentinc/cp-kafka with ZooKeeper",
        "/var/lib/kafka/data",
        """
        KAFKA_BROKER_ID=1
        KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181
        KAFKA_ADVERTISED_LISTENERS=PLAINTEXT://kafka:29092,PLAINTEXT_HOST://localhost:9092
        KAFKA_LISTENER_SECURITY_PROTOCOL_MAP=PLAINTEXT:PLAINTEXT,PLAINTEXT_HOST:PLAINTEXT
        KAFKA_INTER_BROKER_LISTENER_NAME=PLAINTEXT
        KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR=1
        KAFKA_AUTHORIZER_CLASS_NAME=kafka.security.authorizer.AclAuthorizer
        KAFKA_ALLOW_EVERYONE_IF_NO_ACL_FOUND=true
        KAFKA_LOG4J_LOGGERS=kafka.controller=INFO
        KAFKA_NUM_PARTITIONS=4
        """,
    ),
    ComposeService(
        "bitnami/kafka",
        "/bitnami/kafka",
        """
        KAFKA_CFG_NODE_ID=0
        KAFKA_CFG_PROCESS_ROLES=controller,broker
        KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093
        KAFKA_CFG_LISTENERS=PLAINTEXT://:9092,CONTROLLER://:9093
        KAFKA_CFG_ADVERTISED_LISTENERS=PLAINTEXT://localhost:9092
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
        KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
        KAFKA_CFG_INTER_BROKER_LISTENER_NAME=PLAINTEXT
        KAFKA_ENABLE_KRAFT=yes
        ALLOW_PLAINTEXT_LISTENER=yes
        KAFKA_CFG_NUM_PARTITIONS=4
        """,
        user="1001:0",
    ),
    # Bitnami's own compose file mounts its volume one level higher.
    ComposeService(
        "bitnami/kafka with SASL",
        "/bitnami",
        """
        KAFKA_CFG_NODE_ID=0
        KAFKA_CFG_PROCESS_ROLES=controller,broker
        KAFKA_CFG_CONTROLLER_QUORUM_VOTERS=0@kafka:9093
        KAFKA_CFG_LISTENERS=CLIENT://:9092,CONTROLLER://:9093
        KAFKA_CFG_ADVERTISED_LISTENERS=CLIENT://localhost:9092
        KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP=CONTROLLER:PLAINTEXT,CLIENT:SASL_PLAINTEXT
        KAFKA_CFG_CONTROLLER_LISTENER_NAMES=CONTROLLER
        KAFKA_CFG_INTER_BROKER_LISTENER_NAME=CLIENT
        KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN
        KAFKA_CLIENT_LISTENER_NAME=CLIENT
        KAFKA_CLIENT_USERS=shop
        KAFKA_CLIENT_PASSWORDS=secret
        KAFKA_CFG_NUM_PARTITIONS=4
        """,
        sasl_password="secret",
    ),
    ComposeService(
        "debezium/kafka",
        "/kafka/data",
        """
        CLUSTER_ID=MkU3OEVBNTcwNTJENDM2Qk
        NODE_ID=1
        NODE_ROLE=combined
        KAFKA_CONTROLLER_QUORUM_VOTERS=1@kafka:9093
        KAFKA_LISTENERS=PLAINTEXT://0.0.0.0:9092,CONTROLLER://0.0.0.0:9093
        ADVERTISED_HOST_NAME=localhost
        CREATE_TOPICS=greetings:4:1
        """,
    ),
    ComposeService(
        "wurstmeister/kafka",
        "/kafka",
        """
        KAFKA_ZOOKEEPER_CONNECT=zookeeper:2181
        KAFKA_LISTENERS=PLAINTEXT://:9092
        KAFKA_ADVERTISED_HOST_NAME=localhost
        KAFKA_CREATE_TOPICS=greetings:4:3,users:1:1:compact
        """,
    ),
]


def check_defaults(image: Image, network: Network) -> None:
    with Container(image, network, "verdict") as container:
        volume = container.mount_volume("/data")
        assert not container.is_healthy()
        container.write_file(CONFIG, container.localize((image.root / CONFIG).read_text()))
        container.start("-o", "num.partitions=2")
        container.wait_until_healthy()
        assert container.execute("verdict", "--version") == 0, "the binary is not on the image's PATH"
        broker = network.endpoint("verdict", 9092)
        write(broker, "greetings", "hello\n")
        assert read(broker, "greetings") == ["hello"]

        metrics = container.metrics()
        used = set(re.findall(r"(?:kafka|verdict)_\w+", DASHBOARD.read_text()))
        missing = used - set(exported_metrics(metrics)) - set(re.findall(r"^# TYPE (\w+)", metrics, re.MULTILINE))
        assert used and not missing, f"the dashboard uses metrics that the broker does not export: {missing}"
        container.stop()
        assert (volume / "greetings-1").stat().st_uid != 0
    print("ok the image runs as non-root, accepts clients and reports its health")


def check_replaces(service: ComposeService, image: Image, network: Network) -> None:
    environment = dict(line.split("=", 1) for line in service.environment.split())
    with Container(image, network, "kafka", environment, published={9092: 9092}) as container:
        container.user = service.user or container.user
        container.mount_volume("/data")
        volume = container.mount_volume(service.volume)
        container.start()
        container.wait_until_healthy()
        broker = network.endpoint("localhost", 9092)
        config = {}
        if service.sasl_password:
            config = {"security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "PLAIN", "sasl.username": "shop"}
            error = write_error(broker, "greetings", {**config, "sasl.password": "wrong"})
            assert "SASL authentication error" in error, error
            config["sasl.password"] = service.sasl_password
        write(broker, "greetings", "hello\n", config)
        assert read(broker, "greetings", config) == ["hello"]
        assert [entry["name"] for entry in metadata(broker, config)["brokers"]] == [broker]
        container.stop()
        assert len(list(volume.rglob("greetings-?"))) == 4, f"the partitions are not in {service.volume}"
    print(f"ok the image replaces {service.image}, and stores its data in {service.volume}")


def main(path: str) -> None:
    with sandbox() as work:
        image, network = Image(path, work / "image"), Network(work)
        check_defaults(image, network)
        for service in SERVICES:
            check_replaces(service, image, network)


main(*sys.argv[1:])
