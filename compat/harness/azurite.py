"""Installs and starts Azurite, Microsoft's emulator of Azure Blob Storage."""

import base64
import email.utils
import hmac
import os
import urllib.request
from contextlib import ExitStack
from pathlib import Path

from .expect import TIMEOUT_SECONDS
from .servers import launch, wait_until_listening
from .stores import Store, unused_port
from .tools import BUILT, run

VERSION = "3.38.0"
ACCOUNT = "account"
CONTAINER = "container"
SECRET = b"only-for-this-emulator"


def install() -> Path:
    prefix: Path = BUILT / f"azurite-{VERSION}"
    program = prefix / "node_modules/.bin/azurite-blob"
    if not program.exists():
        prefix.mkdir(parents=True, exist_ok=True)
        options = ["--no-audit", "--no-fund", "--ignore-scripts", "--prefix", prefix]
        run(["npm", "install", *options, f"azurite@{VERSION}"], timeout=900)
    return program


def start(stack: ExitStack, work: Path) -> Store:
    """Returns an empty container in a server that is killed when `stack` closes."""
    work.mkdir()
    port = unused_port()
    key = base64.b64encode(SECRET).decode()
    command = [str(install()), "--disableTelemetry", "--location", str(work)]
    command += ["--blobHost", "127.0.0.1", "--blobPort", str(port)]
    log = work / "azurite.log"
    accounts = {"AZURITE_ACCOUNTS": f"{ACCOUNT}:{key}"}
    wait_until_listening(launch(stack, command, work, log, os.environ | accounts), port, log)
    endpoint = f"http://127.0.0.1:{port}/{ACCOUNT}"
    create_container(endpoint)
    variables = {
        "AZURE_STORAGE_ACCOUNT_NAME": ACCOUNT,
        "AZURE_STORAGE_ACCOUNT_KEY": key,
        "AZURE_STORAGE_ENDPOINT": endpoint,
        "AZURE_ALLOW_HTTP": "true",
    }
    return Store(f"az://{CONTAINER}", port, variables)


def create_container(endpoint: str) -> None:
    """Signs the request with Azure's Shared Key scheme."""
    headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2023-11-03"}
    standard_headers = [""] * 11
    lines = ["PUT", *standard_headers, *(f"{name}:{value}" for name, value in headers.items())]
    # The resource is the account followed by the path, which in an emulator has the account too.
    lines += [f"/{ACCOUNT}/{ACCOUNT}/{CONTAINER}", "restype:container"]
    signature = base64.b64encode(hmac.digest(SECRET, "\n".join(lines).encode(), "sha256"))
    headers["Authorization"] = f"SharedKey {ACCOUNT}:{signature.decode()}"
    url = f"{endpoint}/{CONTAINER}?restype=container"
    request = urllib.request.Request(url, headers=headers, method="PUT")
    urllib.request.urlopen(request, timeout=TIMEOUT_SECONDS).close()
