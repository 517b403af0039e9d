"""The layouts of requests and some responses, in the notation of src/kafka/guard/schema.rs."""

from harness.differential.schema import Field
from harness.layouts.definitions import definitions, supported_apis
from harness.layouts.rust import (
    block,
    constant_name,
    has_last,
    layout_kind,
    named,
    snake_case,
    wrap,
)

GUARDED_RESPONSES = [
    "ListOffsets",
    "Metadata",
    "OffsetFetch",
    "FindCoordinator",
    "ListGroups",
    "SaslHandshake",
    "OffsetForLeaderEpoch",
    "DescribeAcls",
    "DescribeConfigs",
    "DescribeLogDirs",
    "SaslAuthenticate",
    "DescribeClientQuotas",
    "DescribeUserScramCredentials",
    "ListConfigResources",
    "DescribeShareGroupOffsets",
]
"""The responses of a mirror's source that the generated decoder reads."""


def table() -> list[str]:
    lines = [
        "//! The layout of each request body, field by field in wire order.",
        "",
        "pub(super) mod responses;",
        "",
        "use super::schema::Kind::{Blob, Fixed, List, Optional, Structs, Tags, Text};",
        "use super::schema::{Field, always, between, since, until};",
    ]
    for api in supported_apis():
        name = constant_name(api.name)
        fields = struct(api.request.root, api.oldest_accepted)
        lines += ["", f"/// The body of a request to {api.name}."]
        lines += block(f"pub static {name}: &[Field] = &[", fields, "];")
    return lines


def response_table() -> list[str]:
    lines = [
        "//! The layouts of the responses that a mirror gets from its source.",
        "",
        "use crate::guard::schema::Kind::{Blob, Fixed, List, Structs, Text};",
        "use crate::guard::schema::{Field, always, between, since, until};",
        "",
        "/// Each layout with its API key.",
    ]
    rows = []
    for name in GUARDED_RESPONSES:
        definition = definitions("clients")[f"{name}Response"]
        if has_tags(definition.message.root):
            # The decoder ignores the size of a tag that it knows, and the guard relies on it.
            raise SystemExit(f"the guard cannot check the tagged fields of {name}Response")
        rows += block(f"({definition.key}, &[\t{name}", struct(definition.message.root, 0), "]),")
    return lines + block("pub(crate) static RESPONSES: &[(i16, &[Field])] = &[", rows, "];")


def has_tags(parent: Field) -> bool:
    return any(field.tag >= 0 or has_tags(field) for field in parent.fields)


def struct(parent: Field, oldest: int) -> list[str]:
    """The untagged fields of `parent`, which the guard sees only from version `oldest` on."""
    lines = []
    for field in parent.fields:
        if field.tag >= 0:
            if contains_array(field):
                raise SystemExit(f"the guard cannot check the array in tagged field {field.name}")
        elif field.versions.last >= oldest:
            lines += entries(field, oldest)
    return lines


def entries(field: Field, oldest: int) -> list[str]:
    first = max(field.versions.first, oldest)
    if field.fields and not field.is_array and first not in field.nullable:
        # `Kind` has no variant for a struct that cannot be null. It is listed as its fields and its
        # tags, which is right as long as the struct is in every version and all are flexible.
        tags = f"always(Tags),\tof {snake_case(field.name)}"
        return [*struct(field, oldest), tags]
    if has_last(field.versions):
        last = field.versions.last
        prefix = f"between({first}, {last}, " if first > oldest else f"until({last}, "
    else:
        prefix = f"since({first}, " if first > oldest else "always("
    return named(wrap(prefix, layout_kind(field, struct(field, first)), "),"), field)


def contains_array(field: Field) -> bool:
    return field.is_array or any(map(contains_array, field.fields))
