"""Reads Kafka's message definitions from its jars, and the supported APIs from the API table."""

import functools
import json
import re
import zipfile
from dataclasses import dataclass
from typing import Any

from harness.differential import schema
from harness.tools import KAFKA, ROOT, kafka_libraries

DELETED_FIELDS = {
    "ListOffsetsRequest.Topics.Partitions.Timestamp": ("MaxNumOffsets", "int32", "0"),
    "OffsetCommitRequest.Topics.Partitions.CommittedOffset": ("CommitTimestamp", "int64", "1"),
    "DescribeConfigsResponse.Results.Configs.ReadOnly": ("IsDefault", "bool", "0"),
}
"""Fields that the tables need and Kafka 4.0 deleted with their versions (KIP-896), as Kafka 3.9
defines them: the name, type and versions, by the path of the preceding field."""

WITHOUT_REMOVED_VERSIONS = re.compile(r"Produce|Fetch|Share\w+")
"""The APIs whose removed versions `highwater.legacy.api.versions` does not enable."""


@dataclass(frozen=True)
class Definition:
    key: int | None
    """The API key or the record type id."""
    message: schema.Message


@dataclass(frozen=True)
class Api:
    """A row of the API table."""

    name: str
    oldest_current: int
    """The first version in the row."""

    @property
    def oldest_accepted(self) -> int:
        return self.oldest_current if WITHOUT_REMOVED_VERSIONS.fullmatch(self.name) else 0

    @property
    def request(self) -> schema.Message:
        return definitions("clients")[f"{self.name}Request"].message


def supported_apis() -> list[Api]:
    """Reads the source text, because a new row does not compile until its layout exists."""
    table = (ROOT / "src/kafka/api_table/rows.rs").read_text()
    rows = re.findall(r'name: "(\w+)",\s+versions: (\d+)\.\.=', table)
    return [Api(name, int(first)) for name, first in rows]


@functools.cache
def definitions(module: str) -> dict[str, Definition]:
    """The definitions in the jar of one of Kafka's modules, by message name."""
    found = {}
    with zipfile.ZipFile(kafka_libraries() / f"kafka-{module}-{KAFKA}.jar") as jar:
        for path in jar.namelist():
            if re.fullmatch(r"common/\w+/\w+\.json", path):
                source = parse(jar.read(path).decode())
                if source["validVersions"] != "none":
                    restore_deleted_fields(source, source["name"])
                    found[source["name"]] = Definition(source.get("apiKey"), schema.message(source))
    return found


def parse(text: str) -> Any:
    """Parses JSON with comments, in which `versions` defaults to `taggedVersions`."""

    def with_versions(entry: dict[str, Any]) -> dict[str, Any]:
        return {"versions": entry.get("taggedVersions"), **entry}

    return json.loads(re.sub(r"(?m)^\s*//.*$", "", text), object_hook=with_versions)


def restore_deleted_fields(struct: dict[str, Any], path: str) -> None:
    fields = struct.get("fields", [])
    for field in list(fields):
        field_path = f"{path}.{field['name']}"
        restore_deleted_fields(field, field_path)
        if field_path in DELETED_FIELDS:
            name, kind, versions = DELETED_FIELDS[field_path]
            deleted = {"name": name, "type": kind, "versions": versions}
            fields.insert(fields.index(field) + 1, deleted)
