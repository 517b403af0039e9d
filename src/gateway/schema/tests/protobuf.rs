use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};

use super::*;

fn proto(text: &str) -> Schema {
    parse(Format::Protobuf, text)
}

fn proto3(body: &str) -> Schema {
    proto(&format!("syntax = 'proto3'; {body}"))
}

pub(super) const ORDER: &str = r#"
    syntax = "proto3";
    package shop; // Comments are dropped.
    import "google/protobuf/timestamp.proto";
    import "confluent/meta.proto";
    option java_package = "com.shop";
    enum State { NEW = 0; SENT = 2; PAID = 1 [deprecated = true]; }
    message Order {
        message Line { sint32 count = 1; }
        oneof payment { string card = 5; bytes token = 4; }
        map<string, Line> lines = 3;
        int64 order_id = 1 [(confluent.field_meta) = { tags: ["PII"] doc: "é" }];
        reserved 9 to 11;
        optional State state = 2;
        google.protobuf.Timestamp at = 6;
    }
    service Shop { rpc Place (stream Order) returns (Order); }"#;

/// `ORDER` as protoc 35.1 compiles it.
const ORDER_DESCRIPTOR: &str = "\
    CgtvcmRlci5wcm90bxIEc2hvcBofZ29vZ2xlL3Byb3RvYnVmL3RpbWVzdGFtcC5wcm90bxoUY29uZmx1ZW50L21ldGEu\
    cHJvdG8i5QIKBU9yZGVyEhQKBGNhcmQYBSABKAlIAFIEY2FyZBIWCgV0b2tlbhgEIAEoDEgAUgV0b2tlbhIsCgVsaW5l\
    cxgDIAMoCzIWLnNob3AuT3JkZXIuTGluZXNFbnRyeVIFbGluZXMSJwoIb3JkZXJfaWQYASABKANCDIJECQoCw6kaA1BJ\
    SVIHb3JkZXJJZBImCgVzdGF0ZRgCIAEoDjILLnNob3AuU3RhdGVIAVIFc3RhdGWIAQESKgoCYXQYBiABKAsyGi5nb29n\
    bGUucHJvdG9idWYuVGltZXN0YW1wUgJhdBocCgRMaW5lEhQKBWNvdW50GAEgASgRUgVjb3VudBpKCgpMaW5lc0VudHJ5\
    EhAKA2tleRgBIAEoCVIDa2V5EiYKBXZhbHVlGAIgASgLMhAuc2hvcC5PcmRlci5MaW5lUgV2YWx1ZToCOAFCCQoHcGF5\
    bWVudEIICgZfc3RhdGVKBAgJEAwqKAoFU3RhdGUSBwoDTkVXEAASCAoEU0VOVBACEgwKBFBBSUQQARoCCAEyKwoEU2hv\
    cBIjCgVQbGFjZRILLnNob3AuT3JkZXIaCy5zaG9wLk9yZGVyKAFCCgoIY29tLnNob3BiBnByb3RvMw==";

/// The layout is that of `ProtobufSchema.canonicalString()` in Confluent's client.
#[test]
fn the_canonical_text_has_confluents_layout() {
    let expected = r#"syntax = "proto3";
package shop;

import "google/protobuf/timestamp.proto";
import "confluent/meta.proto";

option java_package = "com.shop";

message Order {
  reserved 9 to 11;

  map<string, Line> lines = 3;
  int64 order_id = 1 [(confluent.field_meta) = {
    tags: [
      "PII"
    ],
    doc: "é"
  }];
  optional State state = 2;
  google.protobuf.Timestamp at = 6;

  oneof payment {
    string card = 5;
    bytes token = 4;
  }

  message Line {
    sint32 count = 1;
  }
}
enum State {
  NEW = 0;
  SENT = 2;
  PAID = 1 [deprecated = true];
}

service Shop {
  rpc Place (stream Order) returns (Order);
}
"#;
    assert_eq!(proto(ORDER).canonical(), expected);
}

#[test]
fn a_descriptor_and_its_text_normalize_alike() {
    let text = proto(ORDER);
    let descriptor = proto(ORDER_DESCRIPTOR);
    assert_eq!(descriptor.normalized(), text.normalized());
    assert_eq!(proto(&text.serialized().unwrap()).normalized(), text.normalized());
    for part in [
        "import \"confluent/meta.proto\";\nimport \"google/protobuf/timestamp.proto\";",
        "{\n    doc: \"é\",\n    tags: \"PII\"\n  }];\n  optional .shop.State state = 2;",
        "map<string, .shop.Order.Line> lines = 3;",
        "bytes token = 4;\n    string card = 5;",
        "PAID = 1 [deprecated = true];\n  SENT = 2;",
    ] {
        assert!(text.normalized().contains(part), "{}", text.normalized());
    }
    // Without normalization, Confluent prints a map as the descriptor has it.
    assert!(descriptor.canonical().contains("repeated .shop.Order.LinesEntry lines = 3;"));
    assert_eq!(proto(&descriptor.serialized().unwrap()).canonical(), descriptor.canonical());
}

pub(super) const LEGACY: &str = r#"
    syntax = "proto2";
    import public "google/protobuf/descriptor.proto";
    message Rule { optional int32 a = 1; optional Rule next = 2; repeated double b = 3; }
    extend google.protobuf.MessageOptions { optional Rule rule = 50000; }
    message M {
        option (rule).next.a = -1;
        option (rule).b = 1e-7;
        option (rule).next.b = 2.5e30;
        required bytes data = 1 [default = "\0\xff\"", json_name = "DATA"];
        optional float ratio = 2 [default = -inf];
        repeated group Item = 3 { optional string name = 1 [default = "a\nb"]; }
        repeated int32 numbers = 4 [packed = true];
        extensions 100 to max;
        enum E { option allow_alias = true; A = 1; B = 1; reserved -5 to -2, 7; reserved "C"; }
        extend M { optional E e = 100 [default = B]; }
    }"#;

#[test]
fn proto2_and_custom_options_survive_every_form() {
    let descriptor = |schema: &Schema| {
        let bytes = STANDARD.decode(schema.serialized().unwrap()).unwrap();
        FileDescriptorProto::decode(bytes.as_slice()).unwrap()
    };
    let schema = proto(LEGACY);
    assert_eq!(proto(schema.canonical()).serialized(), schema.serialized());
    assert_eq!(descriptor(&schema).public_dependency, [0]);
    assert_eq!(descriptor(&schema).message_type[1].field[0].default_value(), r#"\000\377\""#);
    let again = proto(&schema.serialized().unwrap());
    assert_eq!(again.normalized(), schema.normalized());
    assert!(again.canonical().contains("next: {\n      a: -1,"), "{}", again.canonical());
}

#[test]
fn an_option_needs_no_import() {
    let schema = proto3("message M { string a = 1 [(confluent.field_meta).tags = 'PII']; }");
    assert!(schema.canonical().contains(r#"[(confluent.field_meta).tags = "PII"]"#));
}

#[test]
fn an_option_can_be_a_list() {
    let schema = proto3("message M { string a = 1 [(confluent.field_meta).tags = ['A', 'B']]; }");
    let expected = "string a = 1 [(confluent.field_meta).tags = [\n    \"A\",\n    \"B\"\n  ]];";
    assert!(schema.canonical().contains(expected), "{}", schema.canonical());
    assert_eq!(proto(schema.canonical()).normalized(), schema.normalized());
}

#[test]
fn imports_come_from_references_also_through_public_imports() {
    let named = [
        ("a.proto", "syntax = 'proto3'; package a; message A { int32 n = 1; }"),
        ("b.proto", "import public 'a.proto';"),
        ("c.proto", "import public 'b.proto';"),
        ("google/protobuf/empty.proto", "ignored"),
    ];
    let text = "syntax = 'proto3'; import 'c.proto'; message M { a.A a = 1; }";
    let schema = parse_with(Format::Protobuf, text, &named);
    assert_eq!(schema.encode(r#"{"a":{"n":1}}"#, None).unwrap(), b"\0\x0a\x02\x08\x01");
    assert_invalid(Format::Protobuf, text, "no reference is named 'c.proto'");
    let cycle = references(&[("c.proto", "import public 'c.proto';")]);
    assert_fails(Schema::parse(Format::Protobuf, text, &cycle), "'a.A' is not defined");
}

#[test]
fn invalid_schemas_are_refused_with_their_cause() {
    let message = DescriptorProto { name: Some("A {} message B".into()), ..Default::default() };
    let file = FileDescriptorProto { message_type: vec![message], ..Default::default() };
    for (text, cause) in [
        ("message M {\n  optional int32 a = ; }", "2:22: expected"),
        ("message M { optional Other a = 1; }", "'Other' is not defined"),
        ("message M { optional int32 a = 1; optional int32 b = 1; }", "'1' is already used"),
        ("message M { reserved 1 to 5, 5; }", "message 'M': 5 is in two ranges"),
        ("message M { option map_entry = true; }", "a map entry needs a key"),
        ("AAAA", "neither .proto text nor a FileDescriptorProto"),
        (&STANDARD.encode(file.encode_to_vec()), "'A {} message B' is not a valid name"),
    ] {
        assert_invalid(Format::Protobuf, text, cause);
    }
}

/// The bytes are examples from "Encoding" on protobuf.dev, after Confluent's message indexes.
#[test]
fn a_payload_starts_with_the_indexes_of_its_message() {
    let schema = proto3(
        "message Test1 { int32 a = 1; }
        message Test2 { map<int32, int32> m = 1; message Inner { string b = 2; } }",
    );
    let cases: &[(Option<&str>, &str, &[u8])] = &[
        (None, r#"{"a":150}"#, b"\x00\x08\x96\x01"),
        (Some("Test2"), r#"{"m":{}}"#, b"\x02\x02"),
        (Some("Test2.Inner"), r#"{"b":"testing"}"#, b"\x04\x02\x00\x12\x07testing"),
    ];
    for &(message, json, payload) in cases {
        assert_eq!(schema.encode(json, message).unwrap(), payload);
        assert_eq!(schema.decode(payload).unwrap(), json);
    }
    assert_eq!(schema.decode(b"\x02\x00\x08\x01").unwrap(), r#"{"a":1}"#);
    assert_fails(schema.decode(b"\x02\x04"), "no message has the index 2");
    assert_fails(schema.encode("{}", Some("Test3")), "no message 'Test3'");
}

pub(super) const ORDER_JSON: &str = concat!(
    r#"{"orderId":"7","state":"PAID","lines":{"a":{"count":0}},"token":"AQI=","#,
    r#""at":"1970-01-01T00:00:01Z"}"#
);

/// "ProtoJSON Format" on protobuf.dev.
#[test]
fn records_use_the_json_mapping() {
    let input =
        ORDER_JSON.replace(r#""orderId":"7""#, r#""order_id":7"#).replace(r#""count":0"#, "");
    for schema in [proto(ORDER), proto(ORDER_DESCRIPTOR)] {
        assert_eq!(schema.decode(&schema.encode(&input, None).unwrap()).unwrap(), ORDER_JSON);
        assert_fails(schema.encode(r#"{"other":1}"#, None), "unrecognized field name 'other'");
        assert_fails(schema.decode(b"\x00\x2a\x05a"), "truncated record");
    }
    assert_fails(proto(LEGACY).encode("{}", Some("M")), "missing field 'data'");
}

#[test]
fn a_comment_ends_with_its_line_in_a_text_with_cr_line_ends() {
    let text = "// Orders\nsyntax = \"proto3\";\nmessage Order { int32 id = 1; }\n";
    let canonical = |text: &str| parse(Format::Protobuf, text).canonical().to_owned();
    assert_eq!(canonical(&text.replace('\n', "\r")), canonical(text));
    assert!(canonical(text).contains("int32 id = 1;"));
}
