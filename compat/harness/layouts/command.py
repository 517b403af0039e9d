"""Generates the tables of message layouts in src from Kafka's JSON message definitions."""

import argparse
import sys

from harness.layouts import dump, guard
from harness.layouts.rust import source_file
from harness.tools import ROOT

TABLES = {
    "src/kafka/guard/generated/mod.rs": guard.table,
    "src/kafka/guard/generated/responses.rs": guard.response_table,
    "src/layouts/generated/mod.rs": dump.table,
}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only fail if a table is out of date")
    options = parser.parse_args()
    outdated = []
    for name, table in TABLES.items():
        path = ROOT / name
        text = source_file(table())
        if not path.exists() or path.read_text() != text:
            outdated.append(name)
            if not options.check:
                path.parent.mkdir(exist_ok=True)
                path.write_text(text)
    for name in outdated:
        print(f"{name}: {'out of date; run compat/run layouts' if options.check else 'written'}")
    return 1 if options.check and outdated else 0


if __name__ == "__main__":
    sys.exit(main())
