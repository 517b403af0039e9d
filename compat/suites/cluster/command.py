"""Tests a cluster of three brokers against real etcd and S3 servers on loopback, with faults.

    compat/run cluster                    each fault once, as in CI
    compat/run cluster --seconds 3600     then random faults for that long
    compat/run cluster --pauses           only measure how long partitions take to move
    compat/run cluster --postgres         only PostgreSQL as the WAL store
    compat/run cluster --store seaweedfs

Uses HIGHWATER_BIN, or else builds the release binary. Installs confluent-kafka, Debian's etcd,
PostgreSQL and PgBouncer, and the S3 server with micromamba.
"""

import argparse
import random
from contextlib import ExitStack
from pathlib import Path

from harness import etcd, stores

from suites.tiering.command import run_in_work_directory, size

from . import dev, failover, pauses, planted, postgres_pair, security, wal_store


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--seconds", type=int, default=0, help="how long to inject random faults")
    add("--seed", type=int, default=random.randrange(1 << 32), help="selects those faults")
    add("--pauses", action="store_true", help="measure the pauses of takeovers instead")
    add("--postgres", action="store_true", help="only test PostgreSQL as the WAL store")
    add("--partitions", type=int, default=1000, help="how many partitions --pauses moves")
    add("--untiered-bytes", type=size, default="64MiB", help="how much they hold together")
    add("--store", choices=stores.PACKAGES, default=stores.DEFAULT)
    add("--keep", action="store_true", help="keep the logs after a pass")
    options = parser.parse_args()
    etcd_program = etcd.install()
    program = stores.install(options.store)

    def run_tests(work: Path) -> None:
        with ExitStack() as stack:
            (work / "store").mkdir()
            bucket = stores.start(stack, program, work / "store", work / "store.log")
            if options.pauses:
                pauses.run(bucket, work, options.partitions, options.untiered_bytes)
                return
            postgres_pair.install()
            wal_store.run(bucket, work, options.seed)
            if options.postgres:
                return
            planted.run()
            dev.run(etcd_program, work)
            security.run(bucket, work)
            failover.run(bucket, work, options.seconds, options.seed)

    run_in_work_directory(run_tests, options.keep)


def install() -> None:
    etcd.install()
    postgres_pair.install()
    stores.install(stores.DEFAULT)


if __name__ == "__main__":
    main()
