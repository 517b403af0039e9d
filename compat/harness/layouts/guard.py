"""The layouts of requests and responses, in the notation of src/kafka/guard/schema.rs."""

from harness.differential.schema import Field
from harness.layouts.definitions import definitions, supported_apis
from harness.layouts.rust import block, constant_name, has_last, snake_case, wrap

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

ENTITY_NAMES = {"topicName": "topic", "groupId": "group_id", "transactionalId": "transactional_id"}
"""The one name of the fields that Kafka's definitions mark with each `entityType`."""

SIZES = {
    "bool": 1, "int8": 1, "int16": 2, "uint16": 2, "int32": 4, "uint32": 4, "int64": 8,
    "float64": 8, "uuid": 16,
}
"""The encoded bytes of the types with a fixed size."""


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
        refuse_tagged_arrays(api.request.root)
        fields = struct(api.request.root, api.oldest_accepted)
        lines.append("")
        lines += block(f"pub static {name}: &[Field] = &[", fields, "];")
    return lines


def response_table() -> list[str]:
    lines = [
        "//! The layout of each response body.",
        "",
        "use crate::guard::schema::Kind::{Blob, Fixed, List, Optional, Structs, Tags, Text};",
        "use crate::guard::schema::{Response, always, between, since, until};",
        "",
    ]
    rows = []
    for api in supported_apis():
        definition = definitions("clients")[f"{api.name}Response"]
        root = definition.message.root
        is_guarded = api.name in GUARDED_RESPONSES
        if is_guarded and has_tags(root):
            # The decoder ignores the size of a tag that it knows, and the guard relies on it.
            raise SystemExit(f"the guard cannot check the tagged fields of {api.name}Response")
        head = f"key: {definition.key}, is_guarded: {str(is_guarded).lower()}"
        fields = struct(root, api.oldest_accepted)
        rows += block(f"Response {{ {head}, fields: &[\t{api.name}", fields, "] },")
    return lines + block("pub(crate) static RESPONSES: &[Response] = &[", rows, "];")


def has_tags(parent: Field) -> bool:
    return any(field.tag >= 0 or has_tags(field) for field in parent.fields)


def struct(parent: Field, oldest: int) -> list[str]:
    """The untagged fields of `parent`, which the guard sees only from version `oldest` on."""
    lines = []
    for field in parent.fields:
        if field.tag < 0 and field.versions.last >= oldest:
            lines += entries(field, oldest)
    return lines


def entries(field: Field, oldest: int) -> list[str]:
    first = max(field.versions.first, oldest)
    name = ENTITY_NAMES.get(field.entity) or snake_case(field.name)
    if field.fields and not field.is_array and first not in field.nullable:
        # `Kind` has no variant for a struct that cannot be null. It is listed as its fields and its
        # tags, which is right as long as the struct is in every version and all are flexible.
        return [*struct(field, oldest), f'always("{name}", Tags),']
    if has_last(field.versions):
        last = field.versions.last
        prefix = f"between({first}, {last}, " if first > oldest else f"until({last}, "
    else:
        prefix = f"since({first}, " if first > oldest else "always("
    return wrap(f'{prefix}"{name}", ', kind(field, first), "),")


def kind(field: Field, first: int) -> list[str]:
    if field.fields:
        return block("Structs(&[" if field.is_array else "Optional(&[", struct(field, first), "])")
    variable = {"string": "Text", "bytes": "Blob", "records": "Blob"}
    value = variable.get(field.type) or f"Fixed({SIZES[field.type]})"
    return [f"List(&{value})" if field.is_array else value]


def refuse_tagged_arrays(parent: Field) -> None:
    for field in parent.fields:
        if field.tag >= 0 and contains_array(field):
            raise SystemExit(f"the guard cannot check the array in tagged field {field.name}")
        refuse_tagged_arrays(field)


def contains_array(field: Field) -> bool:
    return field.is_array or any(map(contains_array, field.fields))
