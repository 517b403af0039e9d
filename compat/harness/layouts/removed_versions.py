"""The rules that translate each removed API version, for src/kafka/removed_versions/mod.rs."""

from harness.differential.schema import Field, Message, Writer
from harness.layouts.definitions import Api, supported_apis
from harness.layouts.rust import block, constant_name, layout_kind, named, wrap

OWN_HANDLER = {"ListOffsets"}

OVERRIDES = {
    "IsDefault": [],
    "ConfigSource": ["Equals(5),\tis_default: config_source is DEFAULT_CONFIG"],
}
"""DescribeConfigs v1 replaced the first of these fields with the second."""


def table() -> list[str]:
    lines = [
        "//! How each removed version differs from the oldest current one.",
        "",
        "use super::Rule::{Equals, Fixed, Insert, List, Omit, Structs, Text};",
        "use super::Translation;",
    ]
    for api in supported_apis():
        removed = range(api.oldest_accepted, api.oldest_current)
        if removed and api.name not in OWN_HANDLER:
            rows = [line for version in removed for line in translation(api, version)]
            declaration = f"pub(super) static {constant_name(api.name)}: &[Translation] = &["
            lines += ["", f"/// To version {api.oldest_current}.", *block(declaration, rows, "];")]
    return lines


def translation(api: Api, version: int) -> list[str]:
    request = wrap("request: ", rewrite(api.request, version, api.oldest_current), ",")
    response = wrap("response: ", rewrite(api.response, api.oldest_current, version), ",")
    return block("Translation {", [f"version: {version},", *request, *response], "},")


def rewrite(message: Message, source: int, target: int) -> list[str]:
    """The rules from version `source` to version `target`; `None` if they are encoded alike."""
    rules = struct(message.root, source, target)
    has_same_fields = rules == struct(message.root, source, source)
    if has_same_fields and (source in message.flexible) == (target in message.flexible):
        return ["None"]
    return block("Some(&[", rules, "])")


def struct(parent: Field, source: int, target: int) -> list[str]:
    return [line for field in parent.fields for line in rule(field, source, target)]


def rule(field: Field, source: int, target: int) -> list[str]:
    is_read = source in field.versions
    is_written = target in field.versions
    if field.tag >= 0 or not (is_read or is_written):
        return []
    if is_read and is_written:
        return named(wrap("", layout_kind(field, struct(field, source, target)), ","), field)
    if field.name in OVERRIDES:
        return OVERRIDES[field.name]
    if is_read:
        return named(wrap("Omit(&", layout_kind(field, struct(field, source, source)), "),"), field)
    default = Writer(target, flexible=False).field(field, field.default)
    return named([f"Insert(&{list(default)}),"], field)
