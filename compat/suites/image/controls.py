"""The image as a test broker, which one variable turns on."""

import json
from typing import Any
from urllib.request import urlopen

from harness.expect import expect
from harness.tools import highwater_binary

from .podman import IMAGE, TIMEOUT_SECONDS, run
from .runs import start, stop

PORT = 9099


def check() -> None:
    """A record of the controls survives their crash, and the report follows its consumer."""
    ports = ["-p", "127.0.0.1:9092:9092", "-p", f"127.0.0.1:{PORT}:{PORT}"]
    variables = ["-e", f"HIGHWATER_CONTROL=0.0.0.0:{PORT}", "-e", "KAFKA_CREATE_TOPICS=t:1:1"]
    container = start(*ports, *variables, IMAGE)
    call("/records", {"topic": "t", "records": [{"value": "one"}]})
    call("/crash", {})
    call("/restart", {})
    consumed = run(highwater_binary(), "consume", "t", "--group=g", "--broker=127.0.0.1:9092")
    expect("one" in consumed.split(), f"consumed {consumed!r}")
    report = call("/report")
    delivered = [(group["group"], group["delivered"]) for group in report["groups"]]
    expect(delivered == [("g", 1)], f"the report is {report}")
    stop(container)


def call(path: str, body: dict[str, Any] | None = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    with urlopen(f"http://127.0.0.1:{PORT}{path}", data, TIMEOUT_SECONDS) as response:
        return json.load(response)
