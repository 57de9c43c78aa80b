"""Starts object stores in the network namespace of this process. Their credentials are the stores' public defaults."""

import os
import subprocess
from pathlib import Path

from azure.storage.blob import BlobServiceClient
from cluster import BRIDGE_ADDRESS, http_get, wait_until

BUCKET = "verdict"
AZURITE_KEY = "Eby8vdM02xNOcqFlqUwJPLlmEtlCDXJ1OUzFT50uSRZ6IFsuFq2UVErCz4I6tq/K1SZFPTOtr/KBHBeksoGMGw=="


def spawn(work: Path, command: list[str], **variables: str) -> None:
    with (work / f"{command[0]}.log").open("w") as log:
        environment = {"PATH": os.environ["PATH"], "HOME": str(work), **variables}
        subprocess.Popen(command, env=environment, cwd=work, stdout=log, stderr=log)


def start_minio(work: Path) -> dict[str, str]:
    """Returns the environment of a broker that uses s3://BUCKET."""
    (work / "minio" / BUCKET).mkdir(parents=True)
    command = ["minio", "server", "--quiet", "--address", f"{BRIDGE_ADDRESS}:9000", str(work / "minio")]
    spawn(work, command, MINIO_UPDATE="off", MINIO_CALLHOME_ENABLE="off", MINIO_BROWSER="off")
    endpoint = "http://store.test:9000"
    wait_until("MinIO is ready", lambda: http_get(f"{endpoint}/minio/health/cluster")[0] == 200)
    keys = {"AWS_ACCESS_KEY_ID": "minioadmin", "AWS_SECRET_ACCESS_KEY": "minioadmin"}
    return {"AWS_ENDPOINT": endpoint, "AWS_ALLOW_HTTP": "true", "AWS_REGION": "us-east-1", **keys}


def start_azurite(work: Path) -> dict[str, str]:
    """Returns the environment of a broker that uses az://BUCKET."""
    options = ["--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck", "--silent"]
    spawn(work, ["azurite-blob", "--blobHost", "127.0.0.1", *options])
    endpoint = "http://127.0.0.1:10000/devstoreaccount1"
    wait_until("Azurite responds", lambda: http_get(endpoint)[0])
    credential = {"account_name": "devstoreaccount1", "account_key": AZURITE_KEY}
    BlobServiceClient(endpoint, credential, use_env_settings=False).create_container(BUCKET)
    keys = {"AZURE_STORAGE_ACCOUNT_NAME": "devstoreaccount1", "AZURE_STORAGE_ACCOUNT_KEY": AZURITE_KEY}
    return {"AZURE_STORAGE_ENDPOINT": endpoint, "AZURE_ALLOW_HTTP": "true", **keys}
