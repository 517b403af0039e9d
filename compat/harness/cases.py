"""The command line of a suite that consists of named cases."""

import argparse
from collections.abc import Collection


def parse_cases(description: str | None, known: Collection[str]) -> tuple[list[str], bool]:
    """Returns the cases to run, and whether to keep their logs after a pass."""
    parser = argparse.ArgumentParser(
        description=description, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("cases", nargs="*", metavar="CASE", help=", ".join(known))
    parser.add_argument("--keep", action="store_true", help="keep the logs after a pass")
    options = parser.parse_args()
    if unknown := set(options.cases) - set(known):
        parser.error(f"unknown cases: {', '.join(sorted(unknown))}")
    return options.cases or list(known), options.keep
