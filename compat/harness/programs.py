"""Programs of clients, in every language: how each is made ready, and the command that runs it. What a program is asked to do is
with those who run it (`clients`, `consumers`, `transactions`)."""

import subprocess
import sys
from pathlib import Path

from .tools import BUILT, CLIENTS as SOURCES, ROOT, TARGET, apt_install, kafka_libraries, run


def python_environment(name="python", needs=("-r", SOURCES / "python" / "requirements.txt"), base=sys.executable, **options):
    """A Python with packages of its own; confluent-kafka, unless something else is said."""
    environment = BUILT / name
    python = environment / "bin" / "python"
    # The marker holds what was installed, so that a changed version is installed over an existing environment.
    ready, wanted = environment / "ready", "\n".join(need.read_text() if isinstance(need, Path) else need for need in needs)
    if not ready.exists() or ready.read_text() != wanted:
        try:
            run([base, "-m", "venv", environment])
        except subprocess.CalledProcessError:
            apt_install("python3-venv")
            run([base, "-m", "venv", "--clear", environment])
        run([python, "-m", "pip", "install", "-q", *needs], timeout=900, **options)
        ready.write_text(wanted)
    return python


class Python:
    """With `needs`, packages besides those of the common environment; with `environment`, those alone in an environment of that name."""

    def __init__(self, program, *needs, environment=None):
        self.program = SOURCES / "python" / program
        self.needs, self.environment = needs, environment

    def prepare(self):
        if self.environment:
            self.python = python_environment(self.environment, self.needs)
            return
        self.python = python_environment()
        if self.needs:
            run([self.python, "-m", "pip", "install", "-q", *self.needs], timeout=600)

    def command(self):
        return [self.python, self.program]


class Java:
    """Compiled against the libraries that it runs with: `libraries` gives their folders. `classes` is where it is compiled to,
    `options` are those of the virtual machine."""

    def __init__(self, program, *options, classes="java", libraries=lambda: [kafka_libraries()]):
        self.program, self.options = program, options
        self.classes, self.libraries = BUILT / classes, libraries

    def prepare(self):
        libraries = ":".join(f"{folder}/*" for folder in self.libraries())
        run(["javac", "-cp", libraries, "-d", self.classes, SOURCES / "java" / f"{self.program}.java"])
        self.path = f"{self.classes}:{libraries}"

    def command(self):
        return ["java", *self.options, "-cp", self.path, self.program]


class Go:
    """One program for each folder; `verb` is which of its parts is meant."""

    def __init__(self, folder, *verb):
        self.folder, self.verb = folder, verb

    def prepare(self):
        run(["go", "build", "-o", BUILT / self.folder, "."], cwd=SOURCES / self.folder, timeout=600)

    def command(self):
        return [BUILT / self.folder, *self.verb]


class Rdkafka:
    """An example of this crate."""

    def __init__(self, example):
        self.example = example

    def prepare(self):
        run(["cargo", "build", "--locked", "--example", self.example], cwd=ROOT, timeout=1200)

    def command(self):
        return [TARGET / "debug" / "examples" / self.example]


class Node:
    """A program in a folder with a lock file; `modules` are the files of that folder that it imports."""

    def __init__(self, folder, program, *modules):
        self.sources, self.folder = SOURCES / folder, BUILT / folder
        self.program, self.modules = program, modules

    def prepare(self):
        self.folder.mkdir(parents=True, exist_ok=True)
        for file in ("package.json", "package-lock.json", self.program, *self.modules):
            (self.folder / file).write_bytes((self.sources / file).read_bytes())
        if not (self.folder / "node_modules").exists():
            run(["npm", "ci", "--silent", "--ignore-scripts", "--no-audit", "--no-fund"], cwd=self.folder, timeout=600)

    def command(self):
        return ["node", self.folder / self.program]


class Kafkajs(Node):
    def __init__(self, program):
        super().__init__("kafkajs", program, "common.mjs")
