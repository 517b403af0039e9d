"""The Markdown tables of benches/RESULTS.md, docs/reference/benchmarks.md and README.md."""

import json
from collections.abc import Callable, Iterable, Sequence
from statistics import median

from harness.tools import ROOT

from .results import Results, Row, number

INSTRUCTIONS = ROOT / "benches" / "instructions.json"
NOT_MEASURED = "No undisturbed measurement is recorded."
PAIRINGS = {"defaults": "defaults", "os": "without fsync", "fsync": "with fsync"}
# Case, figure and title of the rows in README.md.
README_DEFAULTS = (
    ("raw-one-record", "records_per_s", "Produce, one 100 B record per request (records/s)"),
    ("raw-1024B-b16K", "records_per_s", "Produce, 1 KiB records, 6 partitions (records/s)"),
    ("raw-16-partitions", "records_per_s", "Produce, 100 B records, 64 partitions (records/s)"),
    ("new-partitions", "first_records_s", "First write to each of 10,000 new partitions (s)"),
)
README_OS = (
    ("raw-1024B-b64K", "records_per_s", "Produce, 1 KiB records, 64 KiB batches (records/s)"),
    ("start", "answer_ms", "Startup on an empty directory (ms)"),
    ("start", "memory_mib", "Memory when idle (MiB)"),
)
# Case and figure of the rows in docs/reference/benchmarks.md, by pairing.
SUMMARY = {
    "defaults": {
        ("raw-50-partitions", "records_per_s"),
        ("raw-16-partitions", "records_per_s"),
        ("raw-1024B-b16K", "records_per_s"),
        ("raw-100B-b64K", "records_per_s"),
        ("rate-1000-partitions", "ack_p99_ms"),
        ("raw-one-record", "records_per_s"),
        ("new-partitions", "create_s"),
        ("new-partitions", "first_records_s"),
    },
    "os": {
        ("raw-1024B-b64K", "records_per_s"),
        ("raw-100B-b16K", "records_per_s"),
        ("client-lz4", "records_per_s"),
        ("rate-20k-100B", "ack_p50_ms"),
        ("rate-20k-100B", "ack_p99_ms"),
        ("catch-up-ethernet", "readers4_gb_per_s"),
        ("start", "answer_ms"),
        ("start", "memory_mib"),
    },
}


def summary_tables(results: Results, rows: list[Row]) -> dict[str, str]:
    """Returns the manual's table for each pairing."""

    def table(pairing: str) -> str:
        shown = [row for row in rows if row.durability == pairing and key(row) in SUMMARY[pairing]]
        return comparison_table(broker_names(results), shown)

    return {pairing: table(pairing) for pairing in SUMMARY}


def page_tables(results: Results, rows: list[Row]) -> dict[str, str]:
    """Returns the tables by their names in the template. Each row goes into one table."""

    def select(table: str, pairing: str) -> list[Row]:
        return [row for row in rows if row.bar.table == table and row.durability == pairing]

    names = broker_names(results)
    with_os = {key(row): row for row in rows if row.durability == "os"}
    beside_defaults = {key(row) for row in select("main", "defaults")}
    only_os = [row for row in select("main", "os") if key(row) not in beside_defaults]
    return {
        "defaults": defaults_table(names, select("main", "defaults"), with_os),
        "cold": comparison_table(names, select("cold", "defaults")),
        "minute": comparison_table(names, select("minute", "defaults")),
        "tools": comparison_table(names, select("tools", "defaults")),
        "os": comparison_table(names, only_os),
        "fsync": comparison_table(names, select("main", "fsync")),
        "overlay": comparison_table(names, select("overlay", "os")),
        "bare": bare_table(select("bare", "os")),
        "cores": cores_table(select("cores", "defaults"), with_os),
        "kfake": kfake_table(results),
        "instructions": instructions_table(),
        "cases": command_table(results),
    }


def readme_tables(results: Results, rows: list[Row]) -> str:
    found = {(row.durability, *key(row)): row for row in rows}

    def table(pairing: str, shown: Iterable[tuple[str, str, str]]) -> str:
        lines = [
            [title, middle(row.ours), middle(row.theirs)]
            for case, figure, title in shown
            if (row := found.get((pairing, case, figure)))
        ]
        return markdown(["", *broker_names(results)], lines) if lines else ""

    parts = {
        "On default settings, where Highwater syncs these `acks=all` writes and Kafka does "
        "not:": table("defaults", README_DEFAULTS),
        "With `highwater.durability=os`, which gives the same guarantee as Kafka's "
        "default:": table("os", README_OS),
    }
    tables = "".join(f"{title}\n\n{text}\n\n" for title, text in parts.items() if text)
    cases = {case for case, _, _ in (*README_DEFAULTS, *README_OS)}
    runs = (results.runs[row.case, row.durability] for row in rows if row.case.name in cases)
    commits = {run.commit for run in runs}
    return f"{tables}Measured at {', '.join(sorted(commits))}.\n"


def defaults_table(names: list[str], rows: list[Row], with_os: dict[tuple[str, str], Row]) -> str:
    def cells(row: Row) -> list[str]:
        other = with_os.get(key(row))
        return [*measurements(row), *([middle(other.ours), ratio(other)] if other else ["", ""])]

    head = [*names, "Ratio (range)", f"{names[0]} with `os`", "Ratio with `os`"]
    return metric_table(head, rows, cells)


def comparison_table(names: list[str], rows: list[Row]) -> str:
    return metric_table([*names, "Ratio (range)"], rows, measurements)


def cores_table(rows: list[Row], with_os: dict[tuple[str, str], Row]) -> str:
    def cells(row: Row) -> list[str]:
        other = with_os.get(key(row))
        return [middle(row.ours), middle(other.ours) if other else ""]

    return metric_table(["Defaults", "With `os`"], rows, cells)


def bare_table(rows: list[Row]) -> str:
    bare = {row.case.name: middle(row.ours) for row in rows if not row.bar.quotient}
    quotients = (row for row in rows if row.bar.quotient)
    lines = [[row.case.title, bare[row.case.name], middle(row.ours)] for row in quotients]
    return markdown(["Workload", "Bare server CPU, µs/record", "Highwater ÷ bare"], lines)


def kfake_table(results: Results) -> str:
    compared = (row for row in results.rows("kfake") if row.theirs and not row.loud)
    rows = [row for row in compared if row.bar.table == "main"]

    def cells(row: Row) -> list[str]:
        return [PAIRINGS[row.durability], middle(row.theirs), ratio(row)]

    return metric_table(["Durability", "kfake", "Highwater ÷ kfake (range)"], rows, cells)


def instructions_table() -> str:
    if not INSTRUCTIONS.exists():
        return NOT_MEASURED
    recorded = json.loads(INSTRUCTIONS.read_text())
    rows = [[name, f"{count:,}", recorded["commit"]] for name, count in recorded["counts"].items()]
    return markdown(["Request", "Instructions", "Commit"], rows)


def command_table(results: Results) -> str:
    """Pairings of a case share a line if they have the same rounds and commit."""
    pairings: dict[tuple[str, ...], list[str]] = {}
    for case, pairing, runs in results.ordered():
        if runs.is_loud:
            continue
        rounds = min(map(len, runs.brokers.values()), default=0)
        line = case.name, f"`{' '.join(map(str, case.load))}`", str(rounds), runs.commit
        pairings.setdefault(line, []).append(pairing)
    lines = [[name, ", ".join(of), *rest] for (name, *rest), of in pairings.items()]
    return markdown(["Case", "Pairings", "Arguments", "Rounds", "Commit"], lines)


def metric_table(head: list[str], rows: list[Row], cells: Callable[[Row], list[str]]) -> str:
    """Names a workload only in its first row."""
    lines, previous = [], None
    for row in rows:
        workload = "" if row.case == previous else row.case.title
        lines.append([workload, row.bar.title, *cells(row)])
        previous = row.case
    return markdown(["Workload", "Metric", *head], lines)


def measurements(row: Row) -> list[str]:
    return [middle(row.ours), middle(row.theirs), ratio(row)]


def key(row: Row) -> tuple[str, str]:
    return row.case.name, row.bar.figure


def middle(values: list[float]) -> str:
    return str(number(median(values))) if values else ""


def ratio(row: Row) -> str:
    return str(row.ratio_text) if len(row.ratios) > 1 else middle(row.ratios)


def broker_names(results: Results) -> list[str]:
    return [name.capitalize() for name in results.head()[3:5]]


def markdown(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    if not rows:
        return NOT_MEASURED
    lines = ["| " + " | ".join(cells) + " |" for cells in (head, *rows)]
    return "\n".join([lines[0], "|" + "---|" * len(head), *lines[1:]])
