"""`highwater dev --chaos` catches six classic mistakes, and lets their corrected forms pass.

    compat/run chaos                                       # 10 seeds on one broker
    compat/run chaos --quick                               # as in CI
    compat/run chaos --form corrected --seeds 200 --brokers 1 3
    compat/run chaos latest --client java --first-seed 7 --seeds 1 --keep

Each pipeline gets 60 orders in three seconds. It passes if its output is right, and the broker's
report has no lost records and no duplicate writes. A mistaken form must pass without chaos, and
with it be caught within 10 s in nine of ten seeds. A corrected form must pass every seed.

Uses HIGHWATER_BIN, or else builds the release binary.
"""

import argparse
import itertools
import statistics
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass

from harness.programs import python_environment
from harness.script import end, progress, table
from harness.tools import highwater_binary

from .clients import LAUNCHERS, Launcher, java_libraries
from .trial import PIPELINES, Outcome, Trial, run_trial

CAUGHT_SECONDS_MAX = 10
CAUGHT_SHARE_MIN = 0.9
FORMS = ["no-chaos", "mistaken", "corrected"]
HEADINGS = ("pipeline", "client", "brokers", "form", "result", "median", "longest", "faults/s", "")


@dataclass(frozen=True)
class Verdict:
    is_expected: bool
    is_reported: bool
    seconds: float
    faults: int


def main() -> int:
    options = arguments()
    highwater_binary()
    trials = plan(options)
    progress(f"{len(trials)} runs, {options.jobs} at a time")
    series = defaultdict(list)
    with ExitStack() as stack:
        launchers = {client: stack.enter_context(LAUNCHERS[client]()) for client in options.client}
        pool = stack.enter_context(ThreadPoolExecutor(options.jobs))
        verdicts = pool.map(lambda trial: judge(trial, launchers[trial.client], options), trials)
        for trial, verdict in zip(trials, verdicts, strict=True):
            form = "no-chaos" if trial.seed is None else trial.form
            series[trial.pipeline.name, trial.client, str(trial.brokers), form].append(verdict)
    rows = [(*names, *summarize(names[-1], series[names])) for names in sorted(series)]
    print(table([HEADINGS, *rows]))
    return int(not all(holds(names[-1], verdicts) for names, verdicts in series.items()))


def install() -> None:
    python_environment()
    java_libraries()


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    names = [pipeline.name for pipeline in PIPELINES]
    add("pipelines", nargs="*", choices=names, metavar="PIPELINE", help=f"of {', '.join(names)}")
    add("--seeds", type=int, default=10, help="the number of seeds (10)")
    add("--first-seed", type=int, default=1, metavar="SEED")
    add("--brokers", type=int, nargs="+", choices=[1, 3], default=[1])
    add("--client", nargs="+", choices=list(LAUNCHERS), default=list(LAUNCHERS))
    add("--form", nargs="+", choices=FORMS, default=FORMS, help="no-chaos is the mistaken form")
    add("--orders", type=int, default=60, help="the input of each run, 20 a second (60)")
    add("--jobs", type=int, default=6, help="runs at a time (6)")
    add("--timeout", type=float, default=120, metavar="SECONDS", help="of each wait (120)")
    add("--keep", action="store_true", help="save the requests of every run, not only of failures")
    add("--quick", action="store_true", help="one seed and 15 orders, without the form mistaken")
    options = parser.parse_args()
    if options.quick:
        options.seeds = 1
        options.orders = 15
        options.form = ["no-chaos", "corrected"]
    return options


def plan(options: argparse.Namespace) -> list[Trial]:
    """The runs without chaos come first, so that the JVM is warm when time counts."""
    names = options.pipelines
    pipelines = [pipeline for pipeline in PIPELINES if not names or pipeline.name in names]
    seeds = range(options.first_seed, options.first_seed + options.seeds)
    trials = []
    for form in sorted(set(options.form), key=FORMS.index):
        for seed, pipeline, client, brokers in itertools.product(
            [None] if form == "no-chaos" else seeds, pipelines, options.client, options.brokers
        ):
            is_mistaken = form != "corrected"
            trials.append(Trial(pipeline, client, brokers, is_mistaken, seed, options.orders))
    return trials


def judge(trial: Trial, launch: Launcher, options: argparse.Namespace) -> Verdict:
    outcome = run_trial(trial, launch, options.timeout)
    objection = find_objection(trial, outcome)
    if objection:
        details = f"requests and log: {outcome.save(trial)}"
        print(f"{trial}: {objection}\n{outcome.report['text']}{details}\n\n", end="", flush=True)
    elif options.keep:
        outcome.save(trial)
    return Verdict(objection is None, outcome.is_reported, outcome.seconds, outcome.faults)


def find_objection(trial: Trial, outcome: Outcome) -> str | None:
    evidence = list(outcome.failed_assertions)
    if outcome.is_reported:
        evidence.append("the report has lost or duplicate records")
    if not trial.must_be_caught:
        return outcome.error or "; ".join(evidence) or None
    if not evidence:
        return outcome.error or "not caught"
    if outcome.seconds > CAUGHT_SECONDS_MAX:
        return f"caught only after {outcome.seconds:.1f} s"
    return None


def holds(form: str, verdicts: list[Verdict]) -> bool:
    share = sum(verdict.is_expected for verdict in verdicts) / len(verdicts)
    return share >= (CAUGHT_SHARE_MIN if form == "mistaken" else 1)


def summarize(form: str, verdicts: list[Verdict]) -> list[str]:
    expected = [verdict for verdict in verdicts if verdict.is_expected]
    result = f"{len(expected)}/{len(verdicts)}"
    if form == "mistaken":
        result += f" caught, {sum(verdict.is_reported for verdict in expected)} by the report"
    else:
        result += " passed"
    seconds = [verdict.seconds for verdict in verdicts]
    return [
        result,
        f"{statistics.median(seconds):.1f} s",
        f"{max(seconds):.1f} s",
        f"{sum(verdict.faults for verdict in verdicts) / sum(seconds):.1f}",
        "" if holds(form, verdicts) else "FAILED",
    ]


if __name__ == "__main__":
    end(main)
