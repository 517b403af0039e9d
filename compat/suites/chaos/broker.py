"""A `highwater dev` process and its controls."""

import json
import subprocess
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from http.client import HTTPConnection
from typing import IO, Any
from urllib.parse import urlsplit

from harness.expect import TIMEOUT_SECONDS, expect
from harness.tools import highwater_binary, run


@dataclass(frozen=True)
class DevBroker:
    ready: dict[str, Any]
    """The content of the ready file."""

    def get(self, path: str) -> Any:
        return self.request("GET", path, None, TIMEOUT_SECONDS)

    def post(self, path: str, **fields: object) -> Any:
        return self.request("POST", path, json.dumps(fields), TIMEOUT_SECONDS)

    def wait(self, what: str, seconds: float, **fields: object) -> Any:
        body = json.dumps({**fields, "timeout_ms": round(seconds * 1000)})
        return self.request("POST", f"/wait/{what}", body, seconds + TIMEOUT_SECONDS)

    def request(self, method: str, path: str, body: str | None, timeout: float) -> Any:
        address = urlsplit(self.ready["control"]).netloc
        with closing(HTTPConnection(address, timeout=timeout)) as connection:
            connection.request(method, path, body)
            response = connection.getresponse()
            result = json.load(response)
        expect(response.status == 200, f"{method} {path}: {result}")
        return result

    def command(self, *words: str) -> None:
        run([highwater_binary(), *words, "--broker", self.ready["bootstrap"]])


@contextmanager
def dev_broker(options: list[str], log: IO[bytes]) -> Iterator[DevBroker]:
    command = [highwater_binary(), "dev", "--ready-file=-", "--exit-on-stdin-close", *options]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log) as process:
        assert process.stdout
        ready = process.stdout.readline()
        expect(ready, f"highwater dev {' '.join(options)} did not start")
        yield DevBroker(json.loads(ready))
