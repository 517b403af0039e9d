"""The fields of each internal record, in the notation of src/layouts/schema.rs."""

from collections import Counter

from harness.differential.schema import Field, Message
from harness.layouts.definitions import definitions
from harness.layouts.rust import block, constant_name, has_last, wrap

COORDINATORS = {
    "GROUP_TYPES": "group-coordinator",
    "SHARE_STATE_TYPES": "share-coordinator",
    "TRANSACTION_TYPES": "transaction-coordinator",
}
NOT_DECODED = "StreamsGroup"
"""The prefix of the coordinator records that `dump` shows as bytes."""

CLIENT_MESSAGES = [
    "ConsumerProtocolAssignment", "ConsumerProtocolSubscription", "EndTxnMarker",
    "KRaftVersionRecord", "LeaderChangeMessage", "SnapshotFooterRecord", "SnapshotHeaderRecord",
    "VotersRecord",
]
"""The messages that classic groups embed, and the control records."""

KINDS = {
    "bool": "Bool", "int8": "I8", "int16": "I16", "uint16": "U16", "int32": "I32", "int64": "I64",
    "float64": "F64", "string": "Text", "bytes": "Bytes", "uuid": "Uuid",
}
SPECIAL_KINDS = {
    "GroupMetadataValue.members.subscription": "Message(CONSUMER_PROTOCOL_SUBSCRIPTION)",
    "GroupMetadataValue.members.assignment": "Message(CONSUMER_PROTOCOL_ASSIGNMENT)",
    "TransactionLogValue.TransactionStatus": "TransactionState",
    "UserScramCredentialRecord.Salt": "Secret",
    "UserScramCredentialRecord.StoredKey": "Secret",
    "UserScramCredentialRecord.ServerKey": "Secret",
}
"""The fields that are not shown as their type would be."""


def table() -> list[str]:
    lines = [
        "//! The fields of the records in the internal topics and the metadata log, and of control",
        "//! records.",
        "",
        "use super::schema::{Field, Kind, RecordType, field};",
    ]
    for name, module in COORDINATORS.items():
        lines += coordinator_types(name, module)
    lines += metadata_types()
    for name in CLIENT_MESSAGES:
        message = definitions("clients")[name].message
        # The caller reads the version that a control record starts with.
        fields = [field for field in message.root.fields if field.name != "Version"]
        declaration = f"pub const {constant_name(name)}: &[Field] = &["
        lines += ["", *block(declaration, struct(fields, name, 0), "];")]
    # A field that Kafka renames must not lose its special kind, which may hide a secret.
    for special, count in Counter(SPECIAL_KINDS.values()).items():
        if sum(f"Kind::{special})" in line for line in lines) != count:
            raise SystemExit(f"SPECIAL_KINDS gives {special} to a field that Kafka does not define")
    return lines


def coordinator_types(table_name: str, module: str) -> list[str]:
    messages = definitions(module)
    keys = {
        messages[name].key or 0: name
        for name in messages
        if name.endswith("Key") and not name.startswith(NOT_DECODED)
    }
    rows = []
    for type_id, name in sorted(keys.items()):
        # Both key types of an offset commit are read with every version of its value.
        value = messages[name.removeprefix("Legacy").removesuffix("Key") + "Value"].message
        columns = [
            f"type_id: {type_id},\t{name.removesuffix('Key')}",
            *wrap("key: ", field_list(messages[name].message), ","),
            *wrap("value: ", field_list(value), ","),
            f"version_max: {value.versions.last},",
            f"first_flexible: {value.flexible.first},",
        ]
        rows += block("RecordType {", columns, "},")
    return ["", *block(f"pub const {table_name}: &[RecordType] = &[", rows, "];")]


def metadata_types() -> list[str]:
    rows = []
    for record in sorted(definitions("metadata").values(), key=lambda record: record.key or 0):
        name = constant_name(record.message.name)
        rows += wrap(f'({record.key}, "{name}", ', field_list(record.message), "),")
    declaration = "pub const METADATA_TYPES: &[(u32, &str, &[Field])] = &["
    comment = "/// The type id, name and fields of each metadata record."
    return ["", comment, *block(declaration, rows, "];")]


def field_list(message: Message) -> list[str]:
    fields = struct(message.root.fields, message.name, 0)
    return block("&[", fields, "]") if fields else ["&[]"]


def struct(fields: list[Field], path: str, oldest: int) -> list[str]:
    """The fields of the struct at `path`, which exists from version `oldest` on."""
    lines = []
    for field in fields:
        first = max(field.versions.first, oldest)
        suffix = f".since({first})" if first > oldest else ""
        suffix += f".until({field.versions.last})" if has_last(field.versions) else ""
        suffix += f".tagged({field.tag})" if field.tag >= 0 else ""
        name = field.name[0].lower() + field.name[1:]
        value = kind(field, f"{path}.{field.name}", first)
        lines += wrap(f'field("{name}", Kind::', value, f"){suffix},")
    return lines


def kind(field: Field, path: str, first: int) -> list[str]:
    if path in SPECIAL_KINDS:
        return [SPECIAL_KINDS[path]]
    nullable = "Nullable" if field.nullable.first <= field.nullable.last else ""
    if field.fields:
        value = block("Struct(&[", struct(field.fields, path, first), "])")
    else:
        value = [KINDS[field.type]]
    if field.is_array:
        return wrap(f"{nullable}Array(&Kind::", value, ")")
    return wrap(nullable, value, "")
