"""The layout of each request, in the notation of src/kafka/guard/schema.rs."""

from harness.differential.schema import Field
from harness.layouts.definitions import supported_apis
from harness.layouts.rust import (
    block,
    constant_name,
    has_last,
    layout_kind,
    named,
    snake_case,
    wrap,
)
from harness.tools import ROOT


def table() -> list[str]:
    facade = (ROOT / "src/facade/kafka.rs").read_text()
    released = facade.partition("highwater_kafka::guard::{")[2].partition("}")[0]
    released_names = released.replace(",", " ").split()
    lines = [
        "//! The layout of each request body, field by field in wire order.",
        "",
        "use super::schema::Kind::{Blob, Fixed, List, Optional, Structs, Text};",
        "use super::schema::{Field, TAGGED_FIELDS, always, between, since, until};",
    ]
    for api in supported_apis():
        name = constant_name(api.name)
        visibility = "pub" if name in released_names else "pub(crate)"
        fields = struct(api.request.root, api.oldest_accepted)
        lines += ["", f"/// The body of a request to {api.name}."]
        lines += block(f"{visibility} static {name}: &[Field] = &[", fields, "];")
    return lines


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
        tags = f"always(Fixed(TAGGED_FIELDS)),\tof {snake_case(field.name)}"
        return [*struct(field, oldest), tags]
    if has_last(field.versions):
        last = field.versions.last
        prefix = f"between({first}, {last}, " if first > oldest else f"until({last}, "
    else:
        prefix = f"since({first}, " if first > oldest else "always("
    return named(wrap(prefix, layout_kind(field, struct(field, first)), "),"), field)


def contains_array(field: Field) -> bool:
    return field.is_array or any(map(contains_array, field.fields))
