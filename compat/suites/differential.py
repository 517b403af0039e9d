"""One seeded script of requests, plain and odd, to Apache Kafka and to the broker under test: answers compared field by field."""

import shutil
import time

from harness.differential.kinds import KINDS
from harness.differential.lab import OURS, RESTRICTED, SASL, SETTINGS, Lab
from harness.differential.script import Chapter, play
from harness.differential.tally import Tally
from harness.differential.world import KAFKA

from harness.results import Row
from harness.script import progress
from harness.suite import NotAvailable, Suite
from harness.tools import kafka_libraries

REQUESTS = 20_000


class Differential(Suite):
    name = "differential"
    about = "20,000 generated requests, valid and invalid, for every API version, comparing responses with Kafka"
    settings = SETTINGS + OURS
    requests = REQUESTS
    kind = None

    def prepare(self, lab):
        if ":" in lab.options.broker:
            raise NotAvailable("a broker that is only known by its address keeps what others have made")
        kafka_libraries()

    def run(self, lab):
        seed = lab.options.seed if lab.options.seed is not None else time.time_ns() % 1_000_000
        progress(f"--seed {seed}")
        both, tally, began = Lab.beside(lab.server), Tally(seed, bool(self.protocols), self.kind), time.monotonic()
        try:
            chapter = KINDS.get(self.kind, Chapter)
            chapter.enable(both)
            play(both, tally, self.requests, chapter)
        finally:
            both.stop_kafka()
            shutil.move(both.servers[KAFKA].work, lab.work)
        progress(tally.sum(time.monotonic() - began))
        for (api, version), counts in tally.by_api.items():
            yield Row(f"{api} v{version}", "fail" if counts["differ"] else "pass", 0, tally.first(api, version))


class DifferentialAcls(Differential):
    name = "differential-acls"
    about = "5,000 such requests from a user with random, changing ACLs"
    settings = SETTINGS + RESTRICTED + OURS
    protocols = (SASL,)
    requests = 5_000


class DifferentialShare(Differential):
    name = "differential-share"
    about = "1,000 such requests to share groups"
    requests = 1_000
    kind = "share"


class DifferentialStreams(Differential):
    name = "differential-streams"
    about = "1,000 such requests to streams groups"
    requests = 1_000
    kind = "streams"


class DifferentialTelemetry(Differential):
    name = "differential-telemetry"
    about = "1,000 such requests about client metrics"
    requests = 1_000
    kind = "telemetry"


class DifferentialQuorum(Differential):
    name = "differential-quorum"
    about = "1,000 such requests about feature levels, voters and registrations"
    requests = 1_000
    kind = "quorum"
