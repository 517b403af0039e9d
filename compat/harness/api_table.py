"""Compares the APIs that Apache Kafka advertises with those that Highwater supports."""

import re

from .served import served
from .tools import KAFKA, ROOT

RECORDING = ROOT / "compat" / "expected" / "cli" / "api-versions.txt"
"""Kafka's ApiVersions response, as `kafka-broker-api-versions.sh` printed it in the cli suite."""
OLDEST_ACCEPTED = {"Produce": 3}
"""Both brokers advertise Produce from version 0, but reject versions below 3 (KAFKA-18659)."""


def advertised_by_kafka() -> dict[int, tuple[str, range]]:
    """By API key: the name and the versions."""
    found = {}
    entry = r"(\w+)\((\d+)\): (\d+)(?: to (\d+))? \["
    for name, key, first, last in re.findall(entry, RECORDING.read_text()):
        oldest = OLDEST_ACCEPTED.get(name, int(first))
        found[int(key)] = (name, range(oldest, int(last or first) + 1))
    return found


def api_table(compared: set[str]) -> str:
    """A Markdown section. `compared` has the passed tests of the differential suites."""
    kafka, highwater = advertised_by_kafka(), served()
    rows, missing = [], []
    # Highwater's names win, because the recording masks a name of 22 characters as an id.
    for key, (name, _) in sorted({**kafka, **highwater}.items()):
        theirs, ours = (apis.get(key, (name, range(0)))[1] for apis in (kafka, highwater))
        lacking = [version for version in theirs if version not in ours]
        if lacking:
            missing.append(f"{name} {span(lacking)}" if ours else name)
        tested = [version for version in ours if f"{name} v{version}" in compared]
        if not ours or list(theirs) == list(ours) == tested:
            continue
        cells = [key, name, span(theirs), span(ours), status(theirs, lacking), span(tested)]
        rows.append(f"| {' | '.join(map(str, cells))} |")
    return "\n".join([
        f"## APIs of Kafka {KAFKA}",
        "",
        f"Kafka's [recorded ApiVersions response](../../{RECORDING.relative_to(ROOT)}) has "
        f"{len(kafka)} APIs.",
        f"Highwater supports {len(kafka) - len(missing)} of them in every version.",
        f"[Missing](differences.md#missing-features): {', '.join(missing) or 'none'}.",
        "Every other API that is not in the table has [the same versions](apis.md) in both, "
        "and each passes the "
        "[differential test](../../compat/suites/README.md#differential-test).",
        "",
        "| Key | API | Kafka | Highwater | Status | Compared with Kafka |",
        "|---|---|---|---|---|---|",
        *rows,
        "",
    ])


def status(theirs: range, lacking: list[int]) -> str:
    if not theirs:
        return "supported; Kafka does not advertise it by default"
    return "**missing**" if lacking else "supported"


def span(versions: range | list[int]) -> str:
    if len(versions) > 1 and versions[-1] - versions[0] == len(versions) - 1:
        return f"{versions[0]}-{versions[-1]}"
    return ", ".join(map(str, versions)) or "-"
