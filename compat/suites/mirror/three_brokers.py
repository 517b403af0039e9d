"""A migration from three secured Kafka brokers whose leaders move, and on to a cluster."""

import shutil
from contextlib import ExitStack
from pathlib import Path

from harness import acls, admin, secured, wire
from harness.brokers import Kafka
from harness.cluster import BROKERS, Cluster
from harness.expect import TIMEOUT_SECONDS, expect, passed, wait_until
from harness.kafka_cluster import KafkaCluster
from harness.mirror import Mirror
from harness.script import progress
from harness.session import Session
from harness.stores import unused_port
from harness.tools import run

from .applications import Group, ShareGroup, WordCount, remaining
from .cutover import (
    KEEP_FOREVER,
    PARTITIONS,
    SETTINGS,
    await_copy,
    await_progress,
    start,
    start_feeding,
    start_mirror,
    stop_mirror,
)
from .snapshot import take
from .source import Source

USER, PASSWORD = "mirror", "mirror-secret"
DESCRIBE_CONFIGS = 10
RIGHTS = [
    acls.acl(USER, acls.READ, acls.TOPIC, "*"),
    acls.acl(USER, DESCRIBE_CONFIGS, acls.TOPIC, "*"),
    acls.acl(USER, acls.DESCRIBE, acls.GROUP, "*"),
    acls.acl(USER, DESCRIBE_CONFIGS, acls.GROUP, "*"),
    acls.acl(USER, acls.DESCRIBE, acls.CLUSTER, "kafka-cluster"),
    acls.acl(USER, DESCRIBE_CONFIGS, acls.CLUSTER, "kafka-cluster"),
]
"""None of them lets the mirror change the source."""
DENIAL = acls.acl(USER, acls.READ, acls.TOPIC, "stamped", PermissionType=acls.DENY)
KAFKA_SETTINGS = [
    *SETTINGS,
    KEEP_FOREVER,
    f"default.replication.factor={BROKERS}",
    *secured.sasl("SASL_SSL", {}),
    secured.scram_users({USER: PASSWORD}),
]


def from_three_brokers(stack: ExitStack, work: Path) -> None:
    cluster = KafkaCluster(stack, work / "kafka", KAFKA_SETTINGS, ["SASL_SSL"])
    cluster.start()
    source = Source(cluster.address)
    source.fill()
    source.add_acls()
    queue = ShareGroup(stack, work, "queue")
    queue.prepare(source)
    source.call("CreateAcls", 2, Creations=[*RIGHTS, DENIAL])
    mirror = start_mirror(stack, work, login(cluster, f"not-{PASSWORD}"))
    check_refusals(cluster, source, mirror)
    await_copy(source, mirror)
    cut_over_under_load(stack, cluster, source, mirror, queue)
    cluster.stop()
    move_on(stack, work, mirror)


def login(cluster: KafkaCluster, password: str) -> dict[str, object]:
    module = f"{secured.MODULES}.scram.ScramLoginModule"
    return {
        "bootstrap.servers": cluster.addresses["SASL_SSL"],
        "security.protocol": "SASL_SSL",
        "ssl.truststore.type": "PEM",
        "ssl.truststore.location": secured.AUTHORITY,
        "sasl.mechanism": "SCRAM-SHA-512",
        "sasl.jaas.config": f'{module} required username="{USER}" password="{password}";',
    }


def check_refusals(cluster: KafkaCluster, source: Source, mirror: Mirror) -> None:
    def describe() -> str:
        return mirror.checked("describe")

    def is_only_denied_topic_behind() -> bool:
        behind = [row for row in mirror.partitions() if row["lag"] != 0 or row["error"]]
        errors = {row["topic"]: row["error"] or "" for row in behind}
        return errors.keys() == {"stamped"} and "a right is missing" in errors["stamped"]

    wait_until("describe names the login", lambda: "cannot log in" in describe(), describe=describe)
    log = mirror.work / "broker.log"
    wait_until("the log names the login", lambda: "cannot log in" in log.read_text())
    passed("mirror describe and the log name a wrong password")
    mirror.stop()
    mirror.source = login(cluster, PASSWORD)
    mirror.start()
    wait_until("describe names the right", is_only_denied_topic_behind, describe=describe)
    passed("mirror describe names a missing right, and the other topics go on")
    with Session(source.brokers[0]) as session:
        admin.delete_acls(session, PrincipalFilter=f"User:{USER}", PermissionType=acls.DENY)


def cut_over_under_load(
    stack: ExitStack, cluster: KafkaCluster, source: Source, mirror: Mirror, queue: ShareGroup
) -> None:
    source.create("lines", PARTITIONS)
    source.create("counts")
    group = Group(stack, queue.work, "confluent-kafka", "lines")
    streams = WordCount(stack, queue.work, "lines", "counts")
    feeding = start_feeding(stack, source, "lines")
    group.start(source.address)
    streams.start(source.address)
    streams.await_counts(source.address, 1)
    disturb(cluster, source, mirror)
    streams.await_counts(source.address, len(streams.counts(source.address)) + 1)
    group.await_commit()
    # The applications leave a backlog, and Streams probably an open transaction.
    streams.kill()
    group.stop()
    await_progress(mirror, "lines")
    sent_before = feeding.stop(TIMEOUT_SECONDS)
    kafka = stop_mirror(source, mirror)
    epochs = {batch.epoch for key, batch in kafka.batches.items() if "lines" in key}
    expect(len(epochs) > 2, f"the records were written in the leader epochs {epochs}")

    feeding = start_feeding(stack, mirror, "lines")
    group.start(mirror.address)
    streams.start(mirror.address)
    streams.await_counts(mirror.address, 2 * sum(sent_before.values()) + 1)
    sent_after = feeding.stop(TIMEOUT_SECONDS)
    streams.check(mirror.address, sent_before, sent_after)
    group.check_resumed(kafka, {it: sent_before[it] + sent_after[it] for it in sent_before})
    backlog = remaining(kafka, queue.name, queue.topic, source.ends(queue.topic, 1))[0]
    queue.work_off(mirror.address, backlog)
    passed(f"the share group resumed at Kafka's start offset, {backlog.start}")


def disturb(cluster: KafkaCluster, source: Source, mirror: Mirror) -> None:
    progress("moving all leaders")
    await_progress(mirror, "lines")
    move_leaders(cluster)
    await_progress(mirror, "lines")
    progress("killing a Kafka broker, and then the mirror")
    victim = cluster.members[wire.metadata(source.brokers[0]).partitions["lines", 0].leader]
    victim.kill()
    await_failover(cluster)
    await_progress(mirror, "lines")
    mirror.kill()
    mirror.start()
    await_progress(mirror, "lines")
    cluster.start()
    progress("moving all leaders again")
    move_leaders(cluster)
    await_progress(mirror, "lines")


def await_failover(cluster: KafkaCluster) -> None:
    running = cluster.running()
    address = next(iter(running.values())).address
    what = "Kafka has fenced the killed broker"
    wait_until(what, lambda: wire.metadata(address).brokers.keys() == running.keys())


def move_leaders(cluster: KafkaCluster) -> None:
    """Shifts each replica to the next broker, and elects the preferred leaders."""
    address = cluster.members[0].address
    replicas = {
        partition: [(node + 1) % BROKERS for node in state.replicas]
        for partition, state in wire.metadata(address).partitions.items()
    }
    errors = wire.reassign(address, replicas)
    expect(not errors, f"the reassignment failed: {errors}")

    def have_moved() -> bool:
        # An election succeeds once the preferred replica is in sync.
        with Session(address) as session:
            session.call("ElectLeaders", 2, TopicPartitions=None)
        states = wire.metadata(address).partitions
        return all(states[name].leader == nodes[0] for name, nodes in replicas.items())

    wait_until("the leaders have moved", have_moved, interval=0.5)


def move_on(stack: ExitStack, work: Path, mirror: Mirror) -> None:
    """A cluster that is made of the node, and Kafka on its directory, must serve what it did."""
    node = take(mirror.address)
    mirror.stop()
    data = mirror.work / "data"
    for file in (mirror.work / "broker.log", *filter(Path.is_file, data.rglob("*"))):
        expect(PASSWORD.encode() not in file.read_bytes(), f"{file} holds the source's password")

    cluster = Cluster(stack, work / "cluster", SETTINGS)
    settings = [f"--set={setting}" for setting in cluster.members[0].settings]
    run([mirror.binary, "cluster", "migrate", data, *settings])
    cluster.start()
    node.expect_at(cluster.address, "the cluster")
    cluster.stop()
    passed(f"after cluster migrate, three brokers serve {node}")

    (work / "kafka-again").mkdir()
    kafka = Kafka(work / "kafka-again", SETTINGS, unused_port())
    shutil.rmtree(kafka.work / "data")
    shutil.copytree(data, kafka.work / "data")
    start(stack, kafka)
    # Highwater supports share groups without recording their feature level.
    upgrade = {"Feature": "share.version", "MaxVersionLevel": 1}
    Source(kafka.address).call("UpdateFeatures", 1, FeatureUpdates=[upgrade])
    node.expect_at(kafka.address, "Kafka on the mirror's directory")
    passed("Kafka serves the same from a copy of the mirror's directory")
