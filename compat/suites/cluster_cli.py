"""Runs the client commands of `highwater` against a cluster of three Apache Kafka nodes.

    compat/run cluster-cli [--port FIRST] [--keep]

The cluster uses six ports from FIRST on. The commands are given one broker's address and must find
the others. Templates are compared with kcat, `bench` with Kafka's perf tools, and a group is shared
with Kafka's console consumer. At the end a leader is killed during `produce` and `consume`, after
which every record must exist exactly once and in order.
"""

import argparse
import json
import re
import signal
import subprocess
import tempfile
import threading
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from harness.expect import Failed, wait_until
from harness.kafka_path import kafka_path
from harness.script import end, leave, progress
from harness.tools import highwater_binary, need_program

NODES = (1, 2, 3)
WAIT_SECONDS = 240
PROPERTIES = """process.roles=broker,controller
node.id={node}
controller.quorum.voters={voters}
listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller_port}
controller.listener.names=CONTROLLER
log.dirs={folder}/a,{folder}/b
default.replication.factor=3
min.insync.replicas=2
offsets.topic.num.partitions=3
transaction.state.log.num.partitions=3
group.initial.rebalance.delay.ms=0
log.cleaner.dedupe.buffer.size=4194304
"""


def expect(found: object, expected: object) -> None:
    if found != expected:
        raise AssertionError(f"expected {expected!r:.500}, found {found!r:.500}")


def wait_for(what: str, condition: Callable[[], object]) -> None:
    wait_until(f"the cluster shows {what}", condition, seconds=WAIT_SECONDS, interval=0.3)


def output(command: list[str], given: bytes = b"") -> bytes:
    return subprocess.run(
        command, input=given, capture_output=True, check=True, timeout=WAIT_SECONDS
    ).stdout


class Cluster:
    """The three nodes, and the programs that run against them."""

    def __init__(self, work: Path, port: int, stack: ExitStack) -> None:
        self.work, self.port, self.stack = work, port, stack
        self.binary, self.tools = str(highwater_binary()), kafka_path() / "bin"
        self.bootstrap = f"127.0.0.1:{port}"
        files = {node: self.format(node) for node in NODES}
        self.nodes = {
            node: self.start(self.tool(f"run-class kafka.Kafka {file}"), f"node-{node}")
            for node, file in files.items()
        }
        wait_for("three brokers", self.is_complete)

    def format(self, node: int) -> Path:
        file = self.work / f"node-{node}.properties"
        file.write_text(
            PROPERTIES.format(
                node=node,
                voters=",".join(f"{n}@127.0.0.1:{self.port + 2 + n}" for n in NODES),
                port=self.port + node - 1,
                controller_port=self.port + 2 + node,
                folder=self.work / str(node),
            )
        )
        storage_tool = "run-class kafka.tools.StorageTool"
        output(self.tool(f"{storage_tool} format -t 4L6g3nShT-eMCtK--X86sw -c {file}"))
        return file

    def is_complete(self) -> bool:
        try:
            return len({row["node"] for row in self.json("dirs list")}) == len(NODES)
        except subprocess.CalledProcessError:
            return False

    def tool(self, words: str) -> list[str]:
        name, *arguments = words.split()
        return [str(self.tools / f"kafka-{name}.sh"), *arguments]

    def command(self, words: str) -> list[str]:
        return [self.binary, *words.split(), "--broker", self.bootstrap]

    def run(self, words: str, given: bytes = b"") -> str:
        return output(self.command(words), given).decode()

    def json(self, words: str) -> Any:
        return json.loads(self.run(f"{words} -o json"))

    def start(self, command: list[str], name: str) -> subprocess.Popen[bytes]:
        """Starts a process that is killed at the end."""
        with open(self.work / f"{name}.out", "w") as out, open(self.work / f"{name}.err", "w") as e:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=out, stderr=e)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def lines(self, name: str) -> list[str]:
        return (self.work / f"{name}.out").read_text().splitlines()


def numbers(first: int, last: int) -> bytes:
    return "".join(f"{number}\n" for number in range(first, last)).encode()


def topics(cluster: Cluster) -> None:
    cluster.run("topic create t --partitions 3")
    expect(cluster.run("topic add-partitions t --num 3"), "t has 6 partitions\n")
    cluster.run("produce t", numbers(0, 60))
    expect(sorted(map(int, cluster.run("consume t").split())), list(range(60)))
    cluster.run("topic trim t --before 4 --execute")
    partitions = cluster.json("topic describe t")[0]["partitions"]
    expect({one["leader"] for one in partitions}, set(NODES))
    expect([(one["logStartOffset"], one["endOffset"]) for one in partitions], [(4, 10)] * 6)
    cluster.run("topic create gone")
    cluster.run("topic delete gone")
    expect([topic["topic"] for topic in cluster.json("topic list")], ["t"])
    target = str(cluster.work / "2" / "b")
    cluster.run(f"dirs move t --node 2 --to {target}")
    expect({row["node"] for row in cluster.json("dirs describe t")}, set(NODES))
    wait_for(
        "the move",
        lambda: {row["directory"] for row in cluster.json("dirs describe t --node 2")} == {target},
    )


def configs(cluster: Cluster) -> None:
    def await_source(words: str, source: str) -> None:
        wait_for(f"{words}: {source}", lambda: cluster.json(words)[0]["source"] == source)

    cluster.run("topic alter t --set retention.ms=86400000")
    await_source("topic configs t retention.ms", "DYNAMIC_TOPIC_CONFIG")
    cluster.run("config set log.retention.ms=86400000")
    cluster.run("config set log.retention.ms=96400000 --node 3")
    await_source("config get log.retention.ms --node 2", "DYNAMIC_DEFAULT_BROKER_CONFIG")
    await_source("config get log.retention.ms --node 3", "DYNAMIC_BROKER_CONFIG")
    cluster.run("config unset log.retention.ms --node 3")
    await_source("config get log.retention.ms --node 3", "DYNAMIC_DEFAULT_BROKER_CONFIG")
    cluster.run("config set kafka.server.BrokerServer=ERROR --loggers --node 2")
    levels = cluster.json("config get kafka.server.BrokerServer --loggers --node 2")
    expect(levels[0]["value"], "ERROR")


def templates(cluster: Cluster) -> None:
    records = [
        {"keyBase64": "gA==", "value": "a\nb", "headers": [["h", "1"], ["n", None], ["e", ""]]},
        {"key": "", "value": None},
        {"key": None, "value": ""},
    ]
    cluster.run("topic create f")
    cluster.run("produce f --json", "\n".join(map(json.dumps, records)).encode())
    template = r"%t[%p]@%o|%T|%K:%k|%S:%s|%h|%R|100%%\t\x41|\\\r\n"
    kcat = ["kcat", "-b", cluster.bootstrap, "-C", "-t", "f", "-e", "-q", "-f", template]
    expect(output(cluster.command(f"consume f -f {template}")), output(kcat))


def groups(cluster: Cluster) -> None:
    names = [f"g{number}" for number in range(3)]
    for name in names:
        expect(len(cluster.run(f"consume t --group {name} --max 10").split()), 10)
    listed = [(group["group"], group["lag"]) for group in cluster.json("group list")]
    expect(listed, [(name, 26) for name in names])
    described = [cluster.json(f"group describe {name}") for name in names]
    expect({group["coordinator"]["node"] for group in described}, set(NODES))
    for name in names:
        cluster.run(f"group reset-offsets {name} --topic t --to-offset 9 --execute")
        expect(len(cluster.run(f"consume t --group {name}").split()), 6)
        cluster.run(f"group delete-offsets {name} --topic t:0")
        cluster.run(f"group delete {name}")
    expect(cluster.json("group list"), [])


def group_with_java(cluster: Cluster) -> None:
    """Our member leads the first generation with Java's, and Java's leads the second."""

    def await_shares(shares: list[int]) -> None:
        def current() -> list[int]:
            if all(group["group"] != "mixed" for group in cluster.json("group list")):
                return []
            members = cluster.json("group describe mixed")["members"]
            return [len(member["assignment"]) for member in members]

        wait_for(f"assignments of {shares}", lambda: current() == shares)

    def exchange(ours: subprocess.Popen[bytes], name: str, first: int) -> None:
        await_shares([2, 2])
        cluster.run("produce m", numbers(first, first + 40))
        wait_for("our half", lambda: len(cluster.lines(name)) == 20)
        wait_for("Java's half", lambda: len(cluster.lines("java")) == first // 2 + 20)
        ours.send_signal(signal.SIGINT)
        expect(ours.wait(WAIT_SECONDS), 0)
        await_shares([4])

    cluster.run("topic create m --partitions 4")
    consume = cluster.command("consume m --group mixed --follow")
    leader = cluster.start(consume, "leader")
    await_shares([4])
    options = f"--bootstrap-server {cluster.bootstrap} --topic m --group mixed --from-beginning"
    java = cluster.start(cluster.tool(f"console-consumer {options}"), "java")
    exchange(leader, "leader", 0)
    exchange(cluster.start(consume, "follower"), "follower", 40)
    java.terminate()
    received = cluster.lines("leader") + cluster.lines("follower") + cluster.lines("java")
    expect(sorted(map(int, received)), list(range(80)))


def transactions(cluster: Cluster) -> None:
    cluster.run("topic create x")
    names = [f"x{number}" for number in range(3)]
    for name in names:
        kcat = ["kcat", "-b", cluster.bootstrap, "-P", "-t", "x", "-X", f"transactional.id={name}"]
        output(kcat, b"committed\n")
    expect([one["transactionalId"] for one in cluster.json("txn list")], names)
    expect(len(cluster.json(f"txn describe {' '.join(names)}")), len(names))
    producer = cluster.start(kcat, "transaction")
    assert producer.stdin
    # kcat produces nothing until its input buffer is full.
    producer.stdin.write(b"open\n" * 10_000)
    producer.stdin.flush()

    def open_since() -> list[int]:
        producers = cluster.json("txn producers --topic x --partition 0")
        return [one["transactionStartOffset"] for one in producers if one["transactionStartOffset"]]

    wait_for("an open transaction", open_since)
    producer.kill()
    expect(cluster.json("txn find-hanging --max-transaction-timeout 0"), [])
    cluster.run(f"txn abort --topic x --partition 0 --start-offset {open_since()[0]}")
    expect(open_since(), [])
    expect(cluster.run("consume x"), "committed\n" * 3)


def bench(cluster: Cluster) -> None:
    def shape(text: str, lines: int) -> list[str]:
        """The last lines, with each number reduced to its count of decimal places."""
        masked = re.sub(r"(?<![\d.])\d+", "0", text)
        return re.sub(r"\d", "0", masked).splitlines()[-lines:]

    cluster.run("topic create b --partitions 3")
    common = f"--bootstrap-server {cluster.bootstrap} --topic b --num-records 500"
    theirs = output(cluster.tool(f"producer-perf-test {common} --record-size 100 --throughput -1"))
    expect(shape(cluster.run("bench produce b --records 500"), 1), shape(theirs.decode(), 1))
    theirs = output(cluster.tool(f"consumer-perf-test {common} --timeout 120000"))
    expect(shape(cluster.run("bench consume b"), 2), shape(theirs.decode(), 2))


def leader_failure(cluster: Cluster) -> None:
    """Kills the bootstrap broker, which leads a partition and coordinates one of the groups."""
    cluster.run("topic create k --partitions 3")
    readers = {"follow": "", **{f"g{number}": f"--group g{number}" for number in range(3)}}
    for name, options in readers.items():
        cluster.start(cluster.command(f"consume k --follow {options}"), name)
    producer = cluster.start(cluster.command("produce k --timeout 120"), "producer")
    done, chunks = threading.Event(), [0]

    def feed() -> None:
        assert producer.stdin
        while not done.wait(0.01):
            producer.stdin.write(numbers(chunks[0] * 100, chunks[0] * 100 + 100))
            producer.stdin.flush()
            chunks[0] += 1
        producer.stdin.close()

    feeder = threading.Thread(target=feed, daemon=True)
    feeder.start()
    wait_for("records", lambda: all(cluster.lines(name) for name in readers))
    cluster.nodes[1].kill()
    written = chunks[0] * 100
    wait_for("records after the kill", lambda: len(cluster.lines("follow")) > written + 1000)
    done.set()
    feeder.join(WAIT_SECONDS)
    expect(producer.wait(WAIT_SECONDS), 0)
    everything = list(range(chunks[0] * 100))
    wait_for("all", lambda: all(len(set(cluster.lines(n))) == len(everything) for n in readers))
    expect(sorted(map(int, cluster.lines("follow"))), everything)
    cluster.bootstrap += f",127.0.0.1:{cluster.port + 1}"
    stored = [[int(n) for n in cluster.run(f"consume k -p {index}").split()] for index in range(3)]
    expect(sorted(sum(stored, [])), everything)
    expect(stored, [sorted(partition) for partition in stored])
    progress(f"{len(everything)} records, each stored once")


def main() -> int:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--port", type=int, default=21600, help="the first of six free ports")
    parser.add_argument("--keep", action="store_true", help="keep the data and logs")
    options = parser.parse_args()
    need_program("kcat", "kcat")
    work, failures = Path(tempfile.mkdtemp(prefix="cluster-cli-")), 0
    checks = (topics, configs, templates, groups, group_with_java, transactions, bench)
    with ExitStack() as stack:
        cluster = Cluster(work, options.port, stack)
        for check in (*checks, leader_failure):
            try:
                check(cluster)
                progress(f"{check.__name__}: pass")
            except (AssertionError, Failed, TimeoutError, subprocess.SubprocessError) as error:
                progress(f"{check.__name__}: FAIL: {error} {getattr(error, 'stderr', '')}")
                failures += 1
    leave(work, options.keep or failures > 0)
    return 1 if failures else 0


if __name__ == "__main__":
    end(main)
