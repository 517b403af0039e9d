"""Tests `highwater store check`, and that a broker refuses to start on a wrong store."""

import hashlib
import select
import socket
from collections.abc import Mapping
from pathlib import Path

from harness.expect import expect, passed, wait_until
from harness.s3 import Bucket

from .node import TIERED, Node, run_program
from .workload import MIB, Topic, write_all

WRONG_SECRET = {"AWS_SECRET_ACCESS_KEY": "wrongsecret123"}


def run(bucket: Bucket, work: Path) -> None:
    url = bucket.url("own")
    node = Node(work / "own", url, bucket.port)
    check_store_command(node, bucket)
    with Node(work / "other", bucket.url("other"), bucket.port).running():
        pass
    with node.running():
        topic = Topic("events", partitions=1, segment_bytes=MIB, records=64)
        node.create_topic(topic.name, TIERED | {"segment.bytes": topic.segment_bytes})
        write_all(node, topic)
        wait_until("a segment is only in the store", lambda: node.metric("tier_remote_bytes"))

    def refused(case: str, store: str, message: str, variables: Mapping[str, str]) -> None:
        before = snapshot(node.data), bucket.sizes("")
        node.settings = [*node.wanted, f"highwater.store={store}"]
        done = run_program(node.command(), variables)
        is_refusal = done.returncode > 0 and message in done.stdout
        expect(is_refusal, f"{case}: exit code {done.returncode}: {done.stdout}")
        changed = sorted({path for path, _ in snapshot(node.data).items() ^ before[0].items()})
        expect(not changed, f"{case}: the refused broker changed {changed}")
        expect(bucket.sizes("") == before[1], f"{case}: the refused broker changed the store")
        passed(f"startup is refused and changes nothing: {case}")

    variables = node.variables
    refused("wrong bucket", "s3://missing/own", "check that the bucket exists", variables)
    refused("wrong secret", url, "check the endpoint and the credentials", variables | WRONG_SECRET)
    refused("another cluster's prefix", bucket.url("other"), "belongs to the cluster", variables)
    refused("no highwater.store", "", "highwater.store is not set", variables)
    with socket.create_server(("127.0.0.1", 0)) as metadata:
        keys = "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"
        anonymous = {name: value for name, value in variables.items() if name not in keys}
        anonymous["AWS_METADATA_ENDPOINT"] = f"http://127.0.0.1:{metadata.getsockname()[1]}"
        refused("no credentials", url, "there are no credentials", anonymous)
        connections, _, _ = select.select([metadata], [], [], 0)
        expect(not connections, "the broker connected to the instance metadata service")

    node.settings = node.wanted
    with node.running():
        wait_until("the remote segments are back", lambda: node.metric("tier_remote_bytes"))


def check_store_command(node: Node, bucket: Bucket) -> None:
    command = [str(node.binary), "store", "check", bucket.url("checked")]
    done = run_program(command, node.variables)
    expect(done.returncode == 0 and "can hold tiered topics" in done.stdout, done.stdout)
    left = bucket.sizes("checked/")
    expect(not left, f"store check left {left}")
    done = run_program(command, node.variables | WRONG_SECRET)
    expect(done.returncode > 0 and "FAILED" in done.stdout, f"wrong secret: {done.stdout}")
    passed("store check accepts the store, leaves no object, and fails with a wrong secret")


def snapshot(directory: Path) -> dict[str, tuple[int, bytes]]:
    """Returns the modification time and the digest of everything below `directory`."""
    return {
        str(path.relative_to(directory)): (
            path.stat().st_mtime_ns,
            hashlib.sha256(path.read_bytes()).digest() if path.is_file() else b"",
        )
        for path in directory.rglob("*")
    }
