//! The verdicts follow "Updating a message type" on protobuf.dev. The kinds, the paths and the
//! stricter verdicts follow the situations that `SchemaDiffTest` of Confluent's protobuf-provider
//! covers.

use super::*;

/// Each line is the body of the writer's message, `>`, that of the reader's, and then `! findings`
/// if they are incompatible.
#[track_caller]
fn assert_table(syntax: &str, table: &str) {
    let schema = |body| {
        let others = "message A {} message B {} enum E { ZERO = 0; }";
        parse(Format::Protobuf, &format!("syntax = '{syntax}'; message M {{ {body} }} {others}"))
    };
    for line in table.trim().lines() {
        let (pair, expected) = line.split_once(" ! ").unwrap_or((line, ""));
        let (writer, reader) = pair.split_once(" > ").unwrap();
        assert_eq!(findings(&schema(reader), &schema(writer)), expected, "{line}");
    }
}

#[test]
fn scalar_types_can_change_within_their_group() {
    let groups = [
        "int32 uint32 int64 uint64 bool E",
        "sint32 sint64",
        "string bytes",
        "fixed32 sfixed32",
        "fixed64 sfixed64",
        "float",
        "double",
    ];
    let types = || groups.iter().flat_map(|group| group.split(' ').map(move |of| (group, of)));
    for (group, writer) in types() {
        for (other, reader) in types() {
            let expected = if group == other { "" } else { " ! FIELD_SCALAR_KIND_CHANGED #/M/1" };
            assert_table("proto3", &format!("{writer} a = 1; > {reader} a = 1;{expected}"));
        }
    }
}

#[test]
fn fields_messages_and_maps() {
    assert_table(
        "proto3",
        "
        int32 a = 1; > int32 a = 1; string b = 2;
        int32 a = 1; string b = 2; > int32 renamed = 1;
        int32 a = 1; > string a = 2;
        int32 a = 1; > optional int32 a = 1;
        A a = 1; > .A a = 1;
        A a = 1; > repeated A a = 1;
        repeated string a = 1; > string a = 1;
        A a = 1; > B a = 1; ! FIELD_NAMED_TYPE_CHANGED #/M/1
        A a = 1; > bytes a = 1; ! FIELD_KIND_CHANGED #/M/1
        map<string, A> a = 1; > repeated A a = 1; ! FIELD_KIND_CHANGED #/M/1
        map<int32, A> a = 1; > map<int64, .A> renamed = 1;
        map<int32, A> a = 1; > map<string, A> a = 1; ! FIELD_SCALAR_KIND_CHANGED #/M/1
        map<int32, A> a = 1; > map<int32, B> a = 1; ! FIELD_NAMED_TYPE_CHANGED #/M/1
        map<int32, A> a = 1; > reserved 1;
        message X {} message Y {} > message Z {} message Y {} message X {}
        message X {} > reserved 1; ! MESSAGE_REMOVED #/M/X
        message X { M m = 1; int32 a = 2; } > message X { M m = 1; float a = 2; } ! FIELD_SCALAR_KIND_CHANGED #/M/X/2
        enum F { X = 0; Y = 1; } > enum F { Z = 0; }
        enum F { X = 0; } > reserved 1;
        int32 a = 1; > repeated int32 a = 1;
        repeated int32 a = 1; > int32 a = 1; ! FIELD_NUMERIC_LABEL_CHANGED #/M/1",
    );
}

#[test]
fn labels_of_proto2() {
    assert_table(
        "proto2",
        "
        reserved 2; > required int32 a = 1; ! REQUIRED_FIELD_ADDED #/M/1
        required int32 a = 1; > reserved 1; ! REQUIRED_FIELD_REMOVED #/M/1
        optional int32 a = 1; > repeated int32 a = 1; ! FIELD_NUMERIC_LABEL_CHANGED #/M/1
        optional int32 a = 1; > required int32 a = 1; ! FIELD_NUMERIC_LABEL_CHANGED #/M/1
        optional bytes a = 1; > repeated bytes a = 1;",
    );
}

#[test]
fn oneofs() {
    let table = "
        A1 > oneof o { A1 B2 }
        A1 B2 > oneof o { A1 B2 } ! MULTIPLE_FIELDS_MOVED_TO_ONEOF #/M/o
        oneof o { A1 } > oneof o { A1 B2 }
        oneof o { A1 } B2 > oneof o { A1 B2 } ! FIELD_MOVED_TO_EXISTING_ONEOF #/M/o
        oneof o { A1 } oneof p { B2 } > oneof q { A1 B2 } ! FIELD_MOVED_TO_EXISTING_ONEOF #/M/q
        oneof o { A1 B2 } > oneof p { A1 B2 }
        oneof o { A1 B2 } > oneof o { A1 } B2
        oneof o { A1 B2 } > oneof o { A1 } ! ONEOF_FIELD_REMOVED #/M/o/2
        oneof o { A1 B2 } > reserved 1, 2;
        oneof o { A1 } > oneof p { string a = 1; } ! FIELD_SCALAR_KIND_CHANGED #/M/p/1
        optional A1 B2 > B2";
    assert_table("proto3", &table.replace("A1", "int32 a = 1;").replace("B2", "string b = 2;"));
}

#[test]
fn packages_and_imported_messages() {
    let schema = |package: &str, imported: &str, of: &str| {
        let text =
            format!("package {package}; import 'x'; message M {{ optional {imported}.X x = 1; }}");
        let import = format!("package {imported}; message X {{ optional {of} size = 1; }}");
        parse_with(Format::Protobuf, &text, &[("x", &import)])
    };
    let writer = schema("p", "v1", "int32");
    assert_eq!(findings(&schema("p", "v2", "int64"), &writer), "");
    assert_eq!(findings(&schema("q", "v1", "int32"), &writer), "PACKAGE_CHANGED #/");
    assert_eq!(
        schema("p", "v1", "string").incompatibilities(&writer, Strictness::Strict)[0].description,
        "The field 'size' at path '#/X/1' is string in the reader, which cannot read int32"
    );
}
