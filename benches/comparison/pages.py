"""benches/RESULTS.md with its plot and its figures, its summary in docs/reference/benchmarks.md, and the table in README.md.

The prose of the pages, and the figures that other tools measure, are in the .md.in templates beside this file.
"""

import json
import platform
import re
import subprocess
from pathlib import Path
from string import Template

from harness.tools import ROOT

from .plot import plot
from .results import LOUD_CORES
from .tables import page_tables, readme_tables, summary_tables

SUMMARY_PAGE = ROOT / "docs/reference/benchmarks.md"
FULL_PAGE = ROOT / "benches/RESULTS.md"
FIGURES = ROOT / "benches" / "results.json"
README = ROOT / "README.md"
README_BLOCK = re.compile(r"(?<=<!-- benches/compare begins -->\n).*?(?=<!-- benches/compare ends -->)", re.S)
# Commit and figure. The template has newer measurements of these; remove both when the case is measured again.
SUPERSEDED = {("d5ea003", "clean_each_asked_s"), ("d5ea003", "killed_each_asked_s")}


def write_pages(results):
    # The figures of a disturbed case stay in results.json, and on no page, until it is measured again.
    rows = [row for row in results.rows() if not row.loud]
    FIGURES.write_text(json.dumps(results.document(), indent=1) + "\n")
    FIGURES.with_suffix(".svg").write_text(plot(rows))
    for path, tables in (FULL_PAGE, page_tables), (SUMMARY_PAGE, summary_tables):
        path.write_text(page(Path(__file__).with_name(f"{path.name}.in"), tables, results, rows))
    README.write_text(README_BLOCK.sub(lambda _: readme_tables(results, rows), README.read_text()))


def page(template, tables, results, rows):
    ours, theirs = [*results.names, "-"][:2]
    current = [row for row in rows if (results.runs[row.case, row.durability].commit, row.bar.figure) not in SUPERSEDED]
    return Template(template.read_text()).substitute(
        tables(results, current), ours=results.versions[ours].capitalize(), theirs=results.versions.get(theirs, "-"),
        machine=" ".join(machine_lines(results)), noisy_cores=f"{LOUD_CORES:g}",
        failures="".join(f"\nFailed: {failure}\n" for failure in results.failures))


def machine():
    """What measures and what is measured beside the brokers."""
    cpu = re.search(r"model name\s*: (.*)", Path("/proc/cpuinfo").read_text())
    memory = int(re.search(r"MemTotal:\s*(\d+)", Path("/proc/meminfo").read_text())[1])
    return {
        "processor": cpu[1] if cpu else platform.machine(),
        "cores": len(re.findall(r"^processor", Path("/proc/cpuinfo").read_text(), re.M)),
        "memory_gib": round(memory / 2**20),
        "kernel": f"Linux {platform.release().split('-')[0]}",
        "java": first_line(["java", "-version"]),
        "rust": first_line(["rustc", "--version"]),
    }


def machine_lines(results):
    of = results.machine
    yield (f"Machine: {of['cores']} cores ({of['processor']}), {of['memory_gib']} GiB, {of['kernel']}. {of['java']}, {of['rust']}. "
           f"An `fdatasync` after a 4 KiB append took {of['fdatasync_after_4k_append_p50_ms']:.3f} ms "
           f"(p99 {of['fdatasync_after_4k_append_p99_ms']:.3f}), and a loopback round trip "
           f"{of['loopback_round_trip_p50_ms']:.3f} ms (p99 {of['loopback_round_trip_p99_ms']:.3f}).")


def first_line(command):
    try:
        ended = subprocess.run(command, capture_output=True, text=True, check=True)
    except (OSError, subprocess.CalledProcessError):
        return "unknown"
    return (ended.stdout or ended.stderr).splitlines()[0]
