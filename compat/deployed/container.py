"""A broker process in place of a container, and the failover test for a set of them."""

import signal
import subprocess
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, closing
from pathlib import Path

from clustered.clients import FAILOVER
from confluent_kafka import (  # type: ignore[import-not-found]
    Consumer,
    Producer,
    TopicPartition,
)
from harness.tools import highwater_binary
from tiered.expect import TIMEOUT_SECONDS, expect, wait_until
from tiered.workload import CLIENT

TOPIC = "orders"


class Container:
    """Is killed when `stack` closes. Its environment has only `variables`."""

    def __init__(
        self,
        stack: ExitStack,
        work: Path,
        arguments: Sequence[str],
        variables: Mapping[str, str],
        ports: Mapping[int, int],
    ) -> None:
        """`ports` maps each port in the container to the one on loopback."""
        self.ports = ports
        work.mkdir()
        entrypoint = work / "highwater-entrypoint"
        entrypoint.symlink_to(highwater_binary())
        command = [str(entrypoint), *arguments]
        with open(work / "broker.log", "wb") as log:
            self.process = subprocess.Popen(command, env=variables, stdout=log, stderr=log)
        stack.enter_context(self.process)
        stack.callback(self.process.kill)

    def get(self, port: int, path: str) -> int | None:
        """Returns the HTTP status, if there is a response."""
        code = self.process.poll()
        expect(code is None, f"the broker exited with {code}")
        url = f"http://127.0.0.1:{self.ports[port]}{path}"
        try:
            with urllib.request.urlopen(url, timeout=TIMEOUT_SECONDS) as response:
                return int(response.status)
        except urllib.error.HTTPError as error:
            return error.code
        except OSError:
            return None

    def stop(self, number: signal.Signals) -> None:
        self.process.send_signal(number)
        code = self.process.wait(TIMEOUT_SECONDS)
        expect(code == 0 or number == signal.SIGKILL, f"the broker exited with {code}")


def fail_over(
    containers: Sequence[Container],
    servers: str,
    find_leader: Callable[[list[Container]], Container],
) -> None:
    """Kills the first leader and stops the second. One producer writes a record to each leader."""
    running, config = list(containers), CLIENT | FAILOVER | {"bootstrap.servers": servers}
    leader = find_leader(running)
    producer = Producer(config | {"enable.idempotence": True})
    values = [b"before", b"after SIGKILL", b"after SIGTERM"]
    produce(producer, values[0])
    for number, value in zip([signal.SIGKILL, signal.SIGTERM], values[1:], strict=True):
        leader.stop(number)
        running.remove(leader)
        leader = find_leader(running)
        produce(producer, value)
    with closing(Consumer(config | {"group.id": "reader"})) as consumer:
        consumer.assign([TopicPartition(TOPIC, 0, 0)])
        found = [message.value() for message in consumer.consume(len(values), TIMEOUT_SECONDS)]
    expect(found == values, f"expected {values}, read {found}")


def only_ready(containers: list[Container], is_ready: Callable[[Container], bool]) -> Container:
    wait_until("a broker is ready", lambda: any(map(is_ready, containers)))
    ready = list(filter(is_ready, containers))
    expect(len(ready) == 1, f"{len(ready)} brokers are ready")
    return ready[0]


def produce(producer: Producer, value: bytes) -> None:
    errors: list[object] = []
    producer.produce(TOPIC, value, partition=0, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_SECONDS)
    expect(errors == [None], f"{value!r} was not acknowledged: {errors or 'timeout'}")
