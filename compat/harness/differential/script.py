"""The script: chapters of a hundred requests, each of which begins with a world of its own and can be run alone.

A chapter is the same for a seed and a number, as long as the brokers answer the same: later requests are about what earlier ones made.
"""

import random
import re
import time
from dataclasses import dataclass

from harness.acls import acl_filter
from harness.script import progress

from . import empty_groups, evidence, restart, security
from .changed_byte import changed_fields
from .learn import learn
from .left_behind import left_behind
from .requests import Maker
from .settle import Settler
from .values import BROKER
from .world import SIDES, World

REQUESTS = 100
WEIGHTS = {"Produce": 5, "Fetch": 4, "JoinGroup": 4, "SyncGroup": 3, "Heartbeat": 2, "OffsetCommit": 3, "OffsetFetch": 3,
           "ConsumerGroupHeartbeat": 4, "InitProducerId": 3, "AddPartitionsToTxn": 4, "EndTxn": 4, "TxnOffsetCommit": 3,
           "AddOffsetsToTxn": 2, "CreateTopics": 2, "ListOffsets": 2, "Metadata": 2}
"""How often an API is asked beside the others, which are 1."""
NEW_RIGHTS_EVERY = 25
"""Requests, in a run with a restricted user."""
CONCURRENT_TRANSACTIONS = 51
AGAIN_SECONDS = 2


def play(lab, tally, requests, kind=None):
    """Chapter after chapter, until there were so many requests."""
    number = 0
    while tally.requests < requests:
        if number % 20 == 0:
            progress(f"chapter {number}: {tally.requests} requests, {len(tally.unreasoned)} kinds of differences")
        together = restart.ROUND if restart.is_planned(number, tally.restart_every) else 1
        play_chapters(lab, tally, range(number, number + together), kind=kind)
        number += together


def play_chapters(lab, tally, numbers, count=REQUESTS, kind=None):
    """Those that have a restart share it."""
    kind = kind or Chapter
    if lab.has_restarted:
        lab.start_afresh()
        kind.enable(lab)
    paused = []
    for number in numbers:
        chapter = kind(tally.seed, number, lab)
        steps = chapter.run(count, restart.position(tally.seed, number) if restart.is_planned(number, tally.restart_every) else None)
        if advance(chapter, steps, tally):
            paused.append((chapter, steps))
    if paused:
        lab.restart(restart.kills(tally.seed, numbers[0]))
    for chapter, steps in paused:
        advance(chapter, steps, tally)


def advance(chapter, steps, tally):
    """Runs a chapter to its restart or its end; returns whether it waits for the restart."""
    chapter.lab.comparison.is_foreign = chapter.is_foreign
    for step in steps:
        if step is None:
            return True
        chapter.is_over = tally.add(*step)
    return False


@dataclass
class Finding:
    """A request whose answers differ; `place` is chapter and number in it."""

    place: str
    request: object
    shown_by: str
    difference: object

    @property
    def kind(self):
        return (self.shown_by or self.request.api.name, self.difference.path, self.difference.kafka, self.difference.highwater)


class Chapter:
    def __init__(self, seed, number, lab):
        self.number, self.lab = number, lab
        self.random = random.Random(f"{seed}:{number}")
        self.world = World(f"c{number}-")
        self.maker = Maker(self.random, self.world, lab.broker, lab.directory)
        self.settler = Settler(lab.wire, lab.comparison, lab.by_name)
        self.asked, self.is_over, self.has_restarted = 0, False, False

    @staticmethod
    def enable(lab):
        """Prepares both brokers for chapters of this kind, once for a run."""

    def is_foreign(self, element, named):
        """Whether it is of another chapter, or of none, and not asked for by name."""
        names = [element.get(name) for name in ("Name", "Topic", "TopicName", "GroupId", "TransactionalId", "ResourceName", "User")]
        return any(is_of_a_chapter(name) and not name.startswith(self.world.prefix) and name not in named for name in names)

    def run(self, count=REQUESTS, restart_position=None):
        """Yields each request with its findings. Whoever gets them may end the chapter: what comes after a difference that leaves
        the brokers with different data would only tell of it again. Yields None where the brokers are to be restarted."""
        for request in self.requests(count):
            self.asked += 1
            yield from self.step(request)
            if restart_position == self.asked and not self.is_over:
                yield from self.around_restart()
            if self.is_over:
                break
        self.clear()
        self.lab.wire.close()
        self.lab.client.close()

    def around_restart(self):
        restart.refill_trimmed_partitions(self)
        yield from self.compare_state(restart.BEFORE)
        if self.is_over:
            return
        self.before_restart()
        self.lab.paused.add(self.world.prefix)
        yield None
        self.lab.paused.remove(self.world.prefix)
        self.has_restarted = True
        self.after_restart()
        yield from self.compare_state(restart.AFTER)

    def before_restart(self):
        self.lab.wire.close()
        self.lab.client.close()

    def after_restart(self):
        """Waits until the brokers have loaded the chapter's state."""
        self.settler.topics(self.world)

    def compare_state(self, tag):
        """As a super user, if there is an authorizer."""
        client, self.lab.client = self.lab.client, self.lab.wire
        for request in self.state_requests():
            if not self.is_over:
                request.oddities.append(tag)
                yield from self.step(request)
        self.lab.client = client

    def state_requests(self):
        return restart.state_requests(self)

    def group_names(self):
        return [group.name for group in self.world.groups]

    def clear(self):
        """What chapters share: the list of topics, the configs of the broker, quotas, and credentials."""
        self.clear_quotas()
        self.clear_credentials()
        asked = self.lab.wire.ask(self.settler.request("Metadata", 12, Topics=None, AllowAutoTopicCreation=False))
        names = {topic["Name"] for answer in asked.answers.values() if isinstance(answer, dict) for topic in answer["Topics"]
                 if not topic["IsInternal"] and not topic["Name"].startswith(tuple(self.lab.paused))}
        for name in sorted(names):
            self.lab.wire.ask(self.maker.plain(self.lab.by_name["DeleteTopics"], 5, TopicNames=[name]))
        none = [{"ResourceType": BROKER, "ResourceName": name, "Configs": []} for name in ("", str(self.lab.broker))]
        self.lab.wire.ask(self.settler.request("AlterConfigs", 2, Resources=none, ValidateOnly=False))

    def clear_quotas(self):
        if "DescribeClientQuotas" not in self.lab.by_name:
            return
        for answer in self.lab.wire.ask(self.settler.request("DescribeClientQuotas", 1)).answers.values():
            entries = [{"Entity": one["Entity"], "Ops": [{"Key": quota["Key"], "Remove": True} for quota in one["Values"]]}
                       for one in answer["Entries"]]
            self.lab.wire.ask(self.settler.request("AlterClientQuotas", 1, Entries=entries))

    def clear_credentials(self):
        """One by one, because the brokers may have different ones after a difference that ended the chapter."""
        answers = self.lab.wire.ask(self.settler.request("DescribeUserScramCredentials", 0, Users=None)).answers
        credentials = {(user["User"], one["Mechanism"]) for answer in answers.values() for user in answer["Results"]
                       for one in user["CredentialInfos"] if not user["User"].startswith((security.PERMANENT_USER, *self.lab.paused))}
        for name, mechanism in sorted(credentials):
            self.lab.wire.ask(self.settler.request("AlterUserScramCredentials", 0, Deletions=[{"Name": name, "Mechanism": mechanism}]))

    def grant(self, acls):
        """Replaces all ACLs, in a run with a restricted user."""
        if not self.lab.is_restricted:
            return
        if self.lab.trace:
            self.lab.trace("ACLs:\n" + "".join(f"    {list(one.values())}\n" for one in acls))
        self.lab.wire.ask(self.settler.request("DeleteAcls", 3, Filters=[acl_filter()]))
        self.lab.wire.ask(self.settler.request("CreateAcls", 3, Creations=acls))
        self.settler.acls()

    def requests(self, count):
        self.grant(security.all_rights())
        yield from self.beginning()
        first = self.asked
        weights = {name: WEIGHTS.get(name, 1) for name in self.lab.general}
        while self.asked < count:
            if self.lab.is_restricted and (self.asked - first) % NEW_RIGHTS_EVERY == 0:
                self.grant(security.some_rights(self.random, self.world))
            yield self.maker.make(*self.choose(weights))

    def choose(self, weights):
        """An API, by the weights of their names, and one of its versions."""
        name = self.random.choices(list(weights), list(weights.values()))[0]
        return self.lab.by_name[name], self.random.choice(self.lab.versions[name])

    def beginning(self):
        """Plain requests that make a world."""
        for partitions in (1, 3, 2):
            topic = {"Name": self.world.new_name(), "NumPartitions": partitions, "ReplicationFactor": 1}
            yield self.maker.plain(self.lab.by_name["CreateTopics"], 7, Topics=[topic], validateOnly=False)
        for producer in self.world.producers:
            yield self.maker.plain(self.lab.by_name["InitProducerId"], 5, TransactionalId=producer.transactional_id, ProducerId=-1,
                                   ProducerEpoch=-1)
        for version in (9, 12, 13):
            yield self.maker.plain(self.lab.by_name["Produce"], version)

    def step(self, request):
        empty_groups.expire_before(self, request)
        request.oddities += changed_fields(request)
        request.oddities += left_behind(self.world, request) + evidence.before(self, request) + [restart.RESTARTED] * self.has_restarted
        if self.lab.trace:
            self.lab.trace(f"{self.number}:{self.asked} {request.name} {request.value} {request.oddities}")
        exchange = self.lab.client.ask(request)
        if exchange:
            self.ask_again(exchange)
        yield request, self.compared(exchange) if exchange else []
        later = [finding for done in self.lab.client.arrived() for finding in self.compared(done)]
        if later:
            yield None, later
        if exchange and not self.is_over:
            empty_groups.expire_after(self, exchange)
            yield from self.compare_ended_transaction(request)

    def compare_ended_transaction(self, request):
        """A marker that no coordinator wrote can keep Kafka from completing it."""
        ends_one = request.api.name in ("EndTxn", "InitProducerId") and not request.mangle
        if ends_one and self.world.has_foreign_marker and request.value["TransactionalId"]:
            ids = [request.value["TransactionalId"]]
            yield from self.step(self.settler.request("DescribeTransactions", 0, TransactionalIds=ids))

    def ask_again(self, exchange):
        """Kafka has a producer that returns in the middle of a transaction come again when that has been ended; Highwater waits."""
        limit = time.monotonic() + AGAIN_SECONDS
        while exchange.request.api.name == "InitProducerId" and time.monotonic() < limit:
            busy = [side for side, answer in exchange.answers.items()
                    if isinstance(answer, dict) and answer.get("ErrorCode") == CONCURRENT_TRANSACTIONS]
            if not busy or any(isinstance(answer, dict) and answer.get("ErrorCode") not in (0, CONCURRENT_TRANSACTIONS)
                               for answer in exchange.answers.values()):
                return
            self.lab.client.ask_again(exchange, busy)

    def compared(self, exchange):
        if self.lab.trace:
            self.lab.trace("".join(f"    {side}: {exchange.answers[side]}\n" for side in SIDES))
        request = exchange.request
        request.oddities += evidence.after(self, exchange)
        found = [("", one) for one in self.lab.comparison.differences(exchange)]
        learn(self.world, exchange)
        found += self.settler.after(request, self.world)
        place = f"{self.number}:{self.asked}"
        return [Finding(place, request, shown_by, one) for shown_by, one in found]


def is_of_a_chapter(name):
    """Those that any may have made are taken for another's, as are those that were no UTF-8."""
    return isinstance(name, str) and (re.match(r"c\d+-|__|\ufffd", name) is not None or name in (".", "..", "awake"))
