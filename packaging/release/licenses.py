"""Collects the licence texts of the crates that are linked into the binary."""

import json
import re
from collections import defaultdict
from pathlib import Path
from typing import Any

from .tools import run

FILE_NAME = "THIRD-PARTY-LICENSES"
LICENSE_FILE = re.compile(r"(un)?licen[cs]e|copying|copyright|notice", re.IGNORECASE)
INTRODUCTION = """\
The highwater binary contains the Rust standard library (MIT OR Apache-2.0, copyright The Rust
Project Developers) and the following crates. Their licence files follow the list.
"""
RULE = "=" * 100

Crate = dict[str, Any]


def text_for(target: str) -> str:
    lines = [INTRODUCTION]
    crates_by_text = defaultdict(list)
    for crate in linked_crates(target):
        name = f"{crate['name']} {crate['version']}"
        # For a crate without a licence file, this is its only attribution.
        origin = crate["repository"] or ", ".join(crate["authors"])
        lines.append(f"{name} ({crate['license']}) {origin}")
        for path in license_files(Path(crate["manifest_path"]).parent):
            crates_by_text[path.read_text(errors="replace").strip()].append(name)
    for text, names in crates_by_text.items():
        lines += ["", RULE, *dict.fromkeys(names), RULE, "", text]
    return "\n".join(lines) + "\n"


def linked_crates(target: str) -> list[Crate]:
    """Unlike `cargo metadata`, `cargo tree` leaves out what only the tests enable."""
    tree = run(
        "cargo", "tree", "--locked", "--package", "highwater", "--target", target,
        "--edges", "normal,no-proc-macro", "--prefix", "none",
    )  # fmt: skip
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    metadata = run(
        "cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", target
    )
    outside = [crate for crate in json.loads(metadata)["packages"] if crate["source"]]
    return [crate for crate in outside if (crate["name"], f"v{crate['version']}") in linked]


def license_files(directory: Path) -> list[Path]:
    """Includes the subdirectories, where crates keep the C libraries that they compile."""
    named = (path for path in directory.rglob("*") if LICENSE_FILE.match(path.name))
    return sorted(path for path in named if path.is_file() and path.suffix != ".rs")
