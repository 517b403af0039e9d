"""Both brokers, started for a run, and what the script needs to know of them."""

import re
import subprocess
import time

from harness.brokers import Highwater, Kafka
from harness.script import progress
from harness.secured import authorizer, sasl
from harness.served import served
from harness.tools import KAFKA as RELEASE, kafka_libraries, run

from . import schema
from .compare import Comparison
from .requests import Request
from .security import MECHANISMS, PASSWORD, PERMANENT_USER, USER
from .wire import PROBE, Line, Wire
from .world import HIGHWATER, KAFKA, SIDES, Pair, Twins

NODE = 0
SETTINGS = ["node.id=0", "num.partitions=2", "group.initial.rebalance.delay.ms=0", "offsets.topic.num.partitions=1",
            "transaction.state.log.num.partitions=1", "share.coordinator.state.topic.num.partitions=1",
            "log.cleaner.enable=false", "log.retention.ms=-1",
            "log.initial.task.delay.ms=86400000", "log.retention.check.interval.ms=86400000",
            # Otherwise a heartbeat about a second after an assignment gets the next one from only one broker.
            "group.consumer.assignment.interval.ms=0",
            "num.network.threads=1", "num.io.threads=4", "authorizer.class.name="]
SASL = "SASL_PLAINTEXT"
RESTRICTED = [*authorizer("ANONYMOUS", allow_without_acls=False), *sasl(SASL, {USER: PASSWORD})]
"""More settings for a run in which the script is sent by a user with few rights."""
OURS = ["highwater.durability=os", "highwater.defaults=kafka"]
"""As Kafka does it: what is appended is seen at once."""
START_SECONDS = 60
COORDINATOR_NOT_AVAILABLE = 15
OWN_CHAPTERS = re.compile("UpdateFeatures|RaftVoter|Unregister|Share|Streams|Telemetry")
"""APIs that the general chapters leave to those of `kinds.py`."""


class OlderKafka(Kafka):
    """On a directory at the feature levels that Highwater formats at."""

    FORMAT = ("--release-version", "4.0")


class Lab:
    """Both brokers, by side, running."""

    @staticmethod
    def start(work, other="highwater", texts=False, restricted=False):
        """`other` is what is compared with Kafka: `highwater`, or `kafka` once more, to see what the comparison itself gets wrong."""
        (work / HIGHWATER).mkdir()
        settings, protocols = (SETTINGS + RESTRICTED, [SASL]) if restricted else (SETTINGS, [])
        server = (OlderKafka if other == "kafka" else Highwater)(work / HIGHWATER, settings + OURS, None, protocols)
        server.start()
        return Lab.beside(server, texts)

    @staticmethod
    def beside(server, texts=False):
        """Starts a Kafka for one that runs."""
        # A changed byte is the same one in both requests only if their paths are equally long.
        directory = server.work.with_name(KAFKA.ljust(len(HIGHWATER), "_") + server.work.name[len(HIGHWATER):])
        directory.mkdir()
        try:
            kafka = OlderKafka(directory, server.settings, None, list(server.addresses)[1:])
            kafka.start()
        except BaseException:
            server.stop()
            raise
        return Lab({KAFKA: kafka, HIGHWATER: server}, texts)

    def __init__(self, servers, texts):
        self.servers = servers
        addresses = {side: servers[side].address for side in SIDES}
        directories = {side: str(servers[side].work / "data") for side in SIDES}
        self.wire, self.broker, self.directory, self.trace = Wire(addresses), NODE, Pair(*directories.values()), None
        self.is_restricted = SASL in servers[KAFKA].addresses
        self.has_restarted, self.paused = False, set()
        """`paused` has the prefixes of the chapters that wait for a restart, or for their turn after it."""
        self.client = self.wire
        """Sends the script. `wire` observes and cleans up, as a super user if there is an authorizer."""
        if self.is_restricted:
            self.client = Wire({side: servers[side].addresses[SASL] for side in SIDES}, f"\0{USER}\0{PASSWORD}".encode())
        self.comparison = Comparison(Twins(), {side: servers[side].addresses.values() for side in SIDES}, directories, error_names(), texts)
        known = schema.apis(kafka_libraries() / f"kafka-clients-{RELEASE}.jar")
        self.known = {api.name: api for api in known.values()}
        self.versions = self.advertised(known)
        self.by_name = {api.name: api for api in known.values() if api.name in self.versions}
        self.general = list(self.by_name)
        """The APIs of the general chapters."""
        self.wake()
        self.add_permanent_user()

    def advertised(self, known):
        """By name of API: the versions that both serve, by their own word."""
        answers = self.wire.ask(Request(known[18], 4, {"ClientSoftwareName": "differential", "ClientSoftwareVersion": "1"})).answers
        ranges = {side: {one["ApiKey"]: (one["MinVersion"], one["MaxVersion"]) for one in answers[side]["ApiKeys"]} for side in SIDES}
        common = {}
        for key in sorted(ranges[KAFKA].keys() & ranges[HIGHWATER].keys() & served().keys()):
            first = max(known[key].request.versions.first, *(ranges[side][key][0] for side in SIDES))
            last = min(ranges[side][key][1] for side in SIDES)
            common[known[key].name] = list(range(first, last + 1))
        # A SASL request would end the restricted user's login.
        return {name: versions for name, versions in common.items()
                if not OWN_CHAPTERS.search(name) and not (self.is_restricted and name.startswith("Sasl"))}

    def add(self, names):
        """Adds APIs to those that are sent, in every version of their schema."""
        for name in set(names) - self.by_name.keys():
            self.by_name[name], self.versions[name] = self.known[name], list(self.known[name].request.versions)

    def raise_feature(self, feature, level):
        """On both brokers; returns when both report the level."""
        update = {"Feature": feature, "MaxVersionLevel": level, "UpgradeType": 1}
        self.wire.ask(Request(self.known["UpdateFeatures"], 2, {"timeoutMs": 30_000, "FeatureUpdates": [update]}))
        describe = Request(self.known["ApiVersions"], 4, {"ClientSoftwareName": "differential", "ClientSoftwareVersion": "1"})
        limit = time.monotonic() + START_SECONDS
        while not all(has_level(answer, feature, level) for answer in self.wire.ask(describe).answers.values()):
            if time.monotonic() > limit:
                raise SystemExit(f"{feature} was not raised to {level}")
            time.sleep(0.1)

    def wake(self):
        """Coordinators are there when they are first asked, a little later."""
        asked = [Request(self.by_name["InitProducerId"], 5, {"TransactionalId": "awake", "TransactionTimeoutMs": 60_000}),
                 Request(self.by_name["OffsetCommit"], 9, {"GroupId": "awake", "GenerationIdOrMemberEpoch": -1, "Topics": []}),
                 Request(self.by_name["FindCoordinator"], 4, {"KeyType": 0, "CoordinatorKeys": ["awake"]}),
                 Request(self.by_name["Heartbeat"], 4, {"GroupId": "awake", "MemberId": "awake", "GenerationId": 1}),
                 Request(self.by_name["FindCoordinator"], 4, {"KeyType": 1, "CoordinatorKeys": ["awake"]}),
                 # After a restart, Kafka has no block of producer ids until it is asked for a new id.
                 Request(self.by_name["InitProducerId"], 5, {"TransactionalId": None, "TransactionTimeoutMs": 60_000})]
        limit = time.monotonic() + START_SECONDS
        for request in asked:
            while any(code in (14, 15, 16, 51) for answer in self.wire.ask(request).answers.values() for code in codes(answer)):
                self.wire.ask(asked[2])
                self.wire.ask(asked[4])
                if time.monotonic() > limit:
                    raise SystemExit(f"{request.name}: the coordinators did not come up")
                time.sleep(0.1)

    def add_permanent_user(self):
        """Returns when both brokers describe its credentials."""
        credential = {"Name": PERMANENT_USER, "Iterations": 4096, "Salt": b"salt", "SaltedPassword": bytes(32)}
        for mechanism in MECHANISMS:  # A request may name a user only once.
            self.wire.ask(Request(self.known["AlterUserScramCredentials"], 0, {"Upsertions": [{**credential, "Mechanism": mechanism}]}))
        describe = Request(self.known["DescribeUserScramCredentials"], 0, {"Users": [{"Name": PERMANENT_USER}]})
        limit = time.monotonic() + START_SECONDS
        while not all(map(has_all_mechanisms, self.wire.ask(describe).answers.values())):
            if time.monotonic() > limit:
                raise SystemExit(f"the credentials of {PERMANENT_USER} were not created")
            time.sleep(0.1)

    def restart(self, kills):
        """Returns when the coordinators have loaded. `kills` applies to the broker that is compared with Kafka."""
        progress(f"restarting both brokers{', one after kill -9' * kills}")
        self.stop_kafka()
        other = self.servers[HIGHWATER]
        if kills:
            # Twice, because a crash raises Highwater's leader epochs by one, and a clean restart raises Kafka's by two.
            other.kill()
            other.start()
            wait_for_response(other.address)
            other.kill()
        other.stop()
        for server in self.servers.values():
            server.start()
        self.has_restarted = True
        self.wake()

    def start_afresh(self):
        """On empty directories, so that later chapters do not depend on the epochs that a restart has raised."""
        self.wire.close()
        self.client.close()
        for server in self.servers.values():
            server.start_afresh()
        self.has_restarted, self.comparison.twins = False, Twins()
        self.wake()
        self.add_permanent_user()

    def stop(self):
        self.stop_kafka()
        self.servers[HIGHWATER].stop()

    def stop_kafka(self):
        self.wire.close()
        self.client.close()
        self.servers[KAFKA].stop()


def wait_for_response(address):
    """A broker may listen before it has become the leader of its partitions."""
    line = Line(address)
    line.send(PROBE)
    if not isinstance(line.poll(START_SECONDS), bytes):
        raise SystemExit(f"the broker at {address} did not respond after its restart")
    line.close()


def has_level(answer, feature, level):
    return isinstance(answer, dict) and any((one["Name"], one["MaxVersionLevel"]) == (feature, level) for one in answer["FinalizedFeatures"])


def has_all_mechanisms(answer):
    return isinstance(answer, dict) and any(len(user["CredentialInfos"]) == len(MECHANISMS) for user in answer["Results"])


def codes(answer):
    if not isinstance(answer, dict):
        yield COORDINATOR_NOT_AVAILABLE
        return
    yield answer.get("ErrorCode", 0)
    for one in answer.get("Coordinators", ()):
        yield one["ErrorCode"]


def error_names():
    """By code, out of Kafka's own table of errors."""
    done = run(["java", "-cp", f"{kafka_libraries()}/*", "org.apache.kafka.common.protocol.Errors"])
    return {int(code): name for name, code in re.findall(r"<td>(\w+)</td><td>(-?\d+)</td>", done.stdout.decode())}
