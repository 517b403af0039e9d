"""Sends one seeded script of requests, plain and odd, to Apache Kafka and to Highwater, and compares the answers field by field.

    compat/run differential-replay                              20,000 requests, with a new seed, which it prints
    compat/run differential-replay --seed 7 --requests 40000    the same again
    compat/run differential-replay --seed 7 --chapter 12:34     that chapter alone, up to that request: where a difference was found
    compat/run differential-replay --seed 7 --chapter 12 --trace  with every request and both answers

It ends with 0 if every difference is one that reasons.tsv explains.
"""

import argparse
import tempfile
import time
from pathlib import Path

from harness.differential import restart
from harness.differential.kinds import KINDS
from harness.differential.lab import Lab
from harness.differential.script import REQUESTS, Chapter, play, play_chapters
from harness.differential.tally import Tally
from harness.script import end, leave, progress


def main():
    options = arguments()
    seed = options.seed if options.seed is not None else time.time_ns() % 1_000_000
    progress(f"--seed {seed}")
    work = Path(tempfile.mkdtemp(prefix="highwater-differential-"))
    tally, lab, began = Tally(seed, options.restricted, options.kind, options.restart_every), None, time.monotonic()
    try:
        lab = Lab.start(work, options.other, options.texts, options.restricted)
        if options.trace:
            lab.trace = lambda text: print(text, flush=True)
        kind = KINDS.get(options.kind, Chapter)
        kind.enable(lab)
        began = time.monotonic()
        if options.chapter is None:
            play(lab, tally, options.requests, kind)
        else:
            play_chapters(lab, tally, [options.chapter], options.upto, kind)
    except KeyboardInterrupt:
        progress("interrupted: what follows is what was found until then")
    finally:
        if lab:
            lab.stop()
    print(tally.table(), *tally.kinds(), *(tally.idle() if options.chapter is None and not options.kind else ()), sep="\n")
    print(f"\n{tally.sum(time.monotonic() - began)}")
    leave(work, options.keep)
    return 1 if tally.unreasoned else 0


def arguments():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int)
    parser.add_argument("--requests", type=int, default=20_000, help="20,000 unless told")
    parser.add_argument("--chapter", metavar="NUMBER[:UPTO]", help="only this one, to its end or so many requests")
    parser.add_argument("--other", choices=["highwater", "kafka"], default="highwater", help="what is held against Kafka; with kafka, "
                        "what differs is the comparison's own fault")
    parser.add_argument("--restricted", action="store_true", help="with an authorizer, as a user whose random ACLs keep changing")
    parser.add_argument("--kind", choices=list(KINDS), help="chapters of this kind instead of the general ones")
    parser.add_argument("--restart-every", type=int, default=restart.EVERY, metavar="ROUNDS",
                        help=f"restart both brokers in one of so many rounds of {restart.ROUND} chapters; {restart.EVERY} by default, 0 for never")
    parser.add_argument("--texts", action="store_true", help="compare the words of error messages too")
    parser.add_argument("--trace", action="store_true", help="print every request and both answers")
    parser.add_argument("--keep", action="store_true", help="keep data directories and logs")
    options = parser.parse_args()
    number, _, upto = (options.chapter or "").partition(":")
    options.chapter, options.upto = int(number) if number else None, int(upto or REQUESTS)
    return options


if __name__ == "__main__":
    end(main)
