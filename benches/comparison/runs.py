"""Runs cases on brokers in turn."""

import sys
import tempfile
import time
from functools import partial

from harness.tools import run

from . import launchers, perf_tools
from .brokers import LoadFailed, load_binary
from .cases import CORES, FRESH, OVERLAY, PERF_TOOLS, RDKAFKA_PERFORMANCE, RUNNING, STARTS
from .others import TICKS, Others, process_ticks

# Until what the last case has deleted is gone from the page cache.
REST_SECONDS = 0.2
# A broker that uses more than this after a case is still deleting its topic.
BUSY_CORES = 0.2
BUSY_SECONDS_MAX = 15
# Reference measurements run once per round: beside the first broker, when it has this durability.
REFERENCES = {"--beside-bare": "os", "--beside-durable-bare": "fsync", "--beside-sync": "fsync"}
TOOLS = {PERF_TOOLS: perf_tools.measure, RDKAFKA_PERFORMANCE: perf_tools.measure_librdkafka}


class Runner:
    """`measured` is called after each case."""

    def __init__(self, pairings, options, results, measured):
        self.pairings = pairings
        self.brokers = in_turn(pairings)
        self.options = options
        self.results = results
        self.measured = measured
        self.load = load_binary()

    def run(self, runs):
        cases = {}
        for case, durability in runs:
            cases.setdefault(case, {})[durability] = self.brokers_for(case, durability)
        try:
            for case, pairings in cases.items():
                if case.broker == RUNNING:
                    self.start_those_missing(in_turn(pairings))
                    self.rounds(case, pairings, self.on_running)
        finally:
            for broker in self.brokers:
                if broker.process:
                    broker.go_on()
                    broker.end()
        measures = {FRESH: self.on_fresh, OVERLAY: self.on_overlay, CORES: self.on_cores, STARTS: self.starting}
        for case, pairings in cases.items():
            if reason := self.why_skipped(case):
                progress(f"skipping {case.name}: {reason}")
            elif case.broker in measures:
                self.rounds(case, pairings, measures[case.broker])

    def brokers_for(self, case, durability):
        brokers = self.pairings[durability]
        if case.broker == CORES:
            return brokers[:1]
        with_kfake = case.kfake and durability != "defaults"
        return [*brokers[:2], *(broker for broker in brokers[2:] if with_kfake or broker.name != "kfake")]

    def why_skipped(self, case):
        if case.broker == OVERLAY:
            return launchers.why_no_overlay(self.options.directory)
        return launchers.why_no_two_cores() if case.broker == CORES else None

    def start_those_missing(self, brokers):
        """All at first; later one that has ended in a case, which is not to spoil those behind it."""
        for broker in brokers:
            if not broker.is_reused or broker.process and broker.process.poll() is None:
                continue
            progress(f"starting {broker.name}, {broker.durability}")
            if broker.process:
                broker.end()
            broker.make_new()
            broker.start(self.load)
            seconds = 0.2 if self.options.short else broker.warm_seconds
            self.load.figures("warm", "--seconds", seconds, *broker.running())
            broker.hold()

    def rounds(self, case, pairings, measure):
        """A broker that several pairings share runs once per round, and its figures count in each."""
        runs = {durability: self.results.begin(case, durability) for durability in pairings}
        for number in range(self.options.rounds or case.rounds):
            for broker in in_turn(pairings):
                turn = time.monotonic()
                figures, cores = self.turn(case, broker, measure)
                seconds = time.monotonic() - turn
                for of in (runs[durability] for durability, brokers in pairings.items() if broker in brokers):
                    of.brokers.setdefault(broker.name, []).append(figures)
                    of.others_cores = max(of.others_cores, round(cores, 3))
                    of.seconds += seconds
                progress(f"{case.name}, round {number + 1}: {broker.name}, {broker.durability}, {seconds:.1f} s, "
                         f"others {cores:.2f} cores{', FAILED' if 'failed' in figures else ''}")
        self.measured()

    def turn(self, case, broker, measure):
        if not self.options.short:
            # Otherwise this broker's syncs would wait for the previous broker's writes.
            run(["sync", "--file-system", broker.work.parent])
        others = Others(self.brokers)
        try:
            figures = measure(case, broker)
        except LoadFailed as error:
            figures = {"failed": f"{error}{broker.last_words()}"}
        return figures, others.cores()

    def on_running(self, case, broker):
        if not broker.is_reused:
            return self.on_fresh(case, broker)
        broker.go_on()
        try:
            return self.figures(case, broker)
        finally:
            if not self.options.short:
                wait_until_idle(broker)
            broker.hold()

    def on_fresh(self, case, broker, launcher=lambda: ()):
        broker.make_new()
        try:
            broker.start(self.load, launcher())
            return self.figures(case, broker)
        finally:
            broker.end()

    def on_overlay(self, case, broker):
        return self.on_fresh(case, broker, lambda: launchers.on_overlay(broker.place))

    def on_cores(self, case, broker):
        return {f"cores{count}_{name}": value for count in (1, 2)
                for name, value in self.on_fresh(case, broker, partial(launchers.on_cores, count)).items()}

    def starting(self, case, broker):
        before = broker.make_new()
        try:
            figures = self.load.figures(*self.arguments(case, broker), *broker.to_start(), environment=broker.environment())
            return {**before, **figures}
        finally:
            broker.end()

    def figures(self, case, broker):
        if measure := TOOLS.get(case.load[0]):
            return measure(broker, list(map(str, self.load_of(case)[1:])))
        return self.load.figures(*self.arguments(case, broker), *broker.running())

    def arguments(self, case, broker):
        is_first = any(broker is brokers[0] for brokers in self.pairings.values())
        load = [word for word in self.load_of(case) if word not in REFERENCES or is_first and REFERENCES[word] == broker.durability]
        return *load, "--directory", self.options.directory or tempfile.gettempdir(), "--seconds", self.options.seconds * case.share

    def load_of(self, case):
        return *case.load, *(case.short if self.options.short else ())


def in_turn(pairings):
    return list(dict.fromkeys(broker for brokers in pairings.values() for broker in brokers))


def wait_until_idle(broker):
    """Work left over from a case would otherwise count in the broker's next one."""
    limit = time.monotonic() + BUSY_SECONDS_MAX
    while time.monotonic() < limit:
        before, _ = process_ticks(broker.process.pid)
        time.sleep(REST_SECONDS)
        if (process_ticks(broker.process.pid)[0] - before) / TICKS <= BUSY_CORES * REST_SECONDS:
            return


def progress(text):
    print(f"-- {text}", file=sys.stderr, flush=True)
