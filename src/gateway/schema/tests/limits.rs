//! Inputs that would exhaust the stack, time or memory. A test thread has a stack of 2 MiB, like
//! tokio's threads.

use super::super::varint::write_size;
use super::super::{REFERENCES_MAX, SCHEMA_BYTES_MAX};
use highwater_log::{RecordPart, SchemaId};

use super::*;
use crate::Notation;

fn nest(open: &str, inner: &str, close: &str, depth: usize) -> String {
    format!("{}{inner}{}", open.repeat(depth), close.repeat(depth))
}

fn join(count: usize, separator: &str, item: impl Fn(usize) -> String) -> String {
    (0..count).map(item).collect::<Vec<_>>().join(separator)
}

#[test]
fn sizes_and_references_are_limited() {
    let padded = format!("{{}}{}", " ".repeat(SCHEMA_BYTES_MAX - 2));
    let with = |text: &str, count| {
        Schema::parse(Format::Json, "{}", &references(&vec![("name", text); count]))
    };
    assert!(with("{}", REFERENCES_MAX).is_ok());
    assert_fails(with("{}", REFERENCES_MAX + 1), "references exceeds the limit of 256");
    assert_fails(with(&padded, 4), "and its references exceeds the limit");
    assert_invalid(Format::Json, &(padded + " "), "size in bytes exceeds the limit");
}

#[test]
fn nesting_is_accepted_up_to_its_limit() {
    let arrays = |depth| nest(r#"{"type":"array","items":"#, r#""int""#, "}", depth);
    let record = nest("[", "1", "]", 100);
    let avro = parse(Format::Avro, &arrays(100));
    assert_eq!(avro.decode(&avro.encode(&record, None).unwrap()).unwrap(), record);
    let json = parse(Format::Json, &nest(r#"{"items":"#, "true", "}", 100));
    assert!(json.encode(&record, None).is_ok());
    let recursive = parse(Format::Json, r##"{"items":{"$ref":"#"},"minimum":2}"##);
    assert_fails(recursive.encode(&record, None), "must be >=2");
    parse(Format::Protobuf, &nest("message M {", "", "}", 31));

    assert_invalid(Format::Avro, &arrays(101), "nesting exceeds");
    for format in [Format::Avro, Format::Json] {
        assert_invalid(format, &nest("[", "", "]", 100_000), "nesting exceeds");
        assert_fails(json.encode(&nest("[", "", "]", 100_000), None), "nesting exceeds");
    }
    for (text, cause) in [
        (nest("message M {", "", "}", 20_000), "recursion limit"),
        (
            format!("message M {{ {} }}", nest("optional group G = 1 {", "", "}", 9000)),
            "recursion limit",
        ),
        (format!("option (a) = {{ {} }};", nest("a <", "", ">", 20_000)), "nesting exceeds"),
        (format!("option {}(a) = 1;", "(a).".repeat(20_000)), "nesting exceeds"),
    ] {
        assert_invalid(Format::Protobuf, &text, cause);
    }
}

#[test]
fn names_and_options_cannot_be_multiplied() {
    let long = "n".repeat(600);
    let fixed = format!(r#"{{"type":"fixed","name":"F","namespace":"{long}","size":1}}"#);
    assert_invalid(Format::Avro, &fixed, "name exceeds");
    assert_invalid(Format::Json, &format!(r#"{{"$id":"{long}"}}"#), "name exceeds");
    assert_invalid(
        Format::Protobuf,
        &format!("package {}a;", "a /**/ . ".repeat(300)),
        "name exceeds",
    );
    let ranges = join(900, ",", |number| (number + 1).to_string());
    let options = format!("message M {{ extensions {ranges} [(a) = '{}']; }}", long.repeat(100));
    assert_invalid(Format::Protobuf, &options, "exceeds the limit");
    assert_invalid(Format::Protobuf, &";".repeat(250_001), "tokens exceeds");
    let wide = format!(r#"{{"anyOf":[{}]}}"#, join(10_000, ",", |_| "{}".into()));
    assert_invalid(Format::Json, &wide, "subschemas exceeds");
}

/// Each record has two fields of the record before it.
fn doubling_records(count: usize, first: &str) -> String {
    let records = join(count, ",", |index| {
        let of = index.checked_sub(1).map_or(first.to_owned(), |before| format!("R{before}"));
        let fields = format!(r#"{{"name":"a","type":"{of}"}},{{"name":"b","type":"{of}"}}"#);
        format!(r#"{{"type":"record","name":"R{index}","fields":[{fields}]}}"#)
    });
    format!("[{records}]")
}

#[test]
fn a_long_chain_of_named_types_is_compared_without_recursion() {
    let chain = |first| {
        parse_with(Format::Avro, r#""R4999""#, &[("R4999", &doubling_records(5000, first))])
    };
    let int = chain("int");
    let long = chain("long");
    assert_eq!(findings(&long, &int), "");
    assert_eq!(int.incompatibilities(&long, Strictness::Strict)[0].kind, "TYPE_MISMATCH");
    assert_fails(int.decode(&[0; 1000]), "nesting exceeds");

    let messages =
        join(2000, "", |at| format!("message M{at} {{ optional M{} next = 1; }}", at + 1));
    let proto = parse(Format::Protobuf, &(messages + "message M2000 {}"));
    assert_eq!(findings(&proto, &proto), "");
}

#[test]
fn avro_values_that_take_no_bytes_are_limited() {
    let mut count = Vec::new();
    write_size(1 << 60, &mut count);
    let nulls = parse(Format::Avro, r#"{"type":"array","items":"null"}"#);
    assert_fails(nulls.decode(&count), "JSON exceeds the limit");
    let tree = parse_with(Format::Avro, r#""R59""#, &[("R59", &doubling_records(60, "null"))]);
    assert_fails(tree.decode(b""), "JSON exceeds the limit");
    let endless = r#"{"type":"record","name":"R","fields":[{"name":"a","type":"R"}]}"#;
    assert_fails(parse(Format::Avro, endless).decode(b""), "nesting exceeds");
    assert_fails(parse(Format::Avro, r#""string""#).decode(&count), "truncated record");
}

fn length_delimited(key: u8, bytes: &[u8]) -> Vec<u8> {
    let mut field = vec![key];
    prost::encoding::encode_varint(bytes.len() as u64, &mut field);
    [&field, bytes].concat()
}

#[test]
fn protobuf_records_are_limited_also_inside_any() {
    let text = "syntax = 'proto3'; import 'google/protobuf/any.proto';
        message M { M next = 1; google.protobuf.Any any = 2; repeated M list = 3; }";
    let schema = parse(Format::Protobuf, text);
    let decode = |body: Vec<u8>| schema.decode(&[vec![0], body].concat());
    let next = |depth| (0..depth).fold(Vec::new(), |inner, _| length_delimited(0x0a, &inner));
    let any = |depth| {
        (0..depth).fold(Vec::new(), |inner, _| {
            let fields = [length_delimited(0x0a, b"x/M"), length_delimited(0x12, &inner)];
            length_delimited(0x12, &fields.concat())
        })
    };
    for body in [next(99), any(49)] {
        assert!(schema.encode(&decode(body).unwrap().replace("[]", "null"), None).is_ok());
    }
    assert_fails(decode(next(100)), "nesting exceeds");
    assert_fails(decode(any(2000)), "nesting exceeds");
    assert_fails(decode(vec![0x23; 100_000]), "nesting exceeds");
    assert_fails(decode(b"\x1a\x00".repeat(1_000_001)), "values exceeds");
    let packed =
        [length_delimited(0x0a, b"x/M"), length_delimited(0x12, &b"\x1a\x00".repeat(100_001))];
    assert_fails(decode(length_delimited(0x12, &packed.concat())), "objects exceeds");
}

/// Each definition applies the next one `fan_out` times.
fn json_chain(count: usize, fan_out: usize, last: &str) -> Schema {
    let definitions = join(count, ",", |at| {
        let next = join(fan_out, ",", |_| format!(r##"{{"$ref":"#/d/{}"}}"##, at + 1));
        format!(r#"{{"allOf":[{next}]}}"#)
    });
    parse(Format::Json, &format!(r##"{{"$ref":"#/d/0","d":[{definitions},{last}]}}"##))
}

#[test]
fn json_validation_is_limited() {
    let string = r#"{"type":"string"}"#;
    assert_fails(json_chain(127, 1, string).encode("1", None), "want string");
    assert_fails(json_chain(128, 1, string).encode("\"\"", None), "nested subschemas");
    let exponential = json_chain(40, 2, string);
    assert_fails(exponential.encode("\"\"", None), "applied subschemas");
    assert_eq!(findings(&exponential, &exponential), "");
    let cycle = parse(Format::Json, r##"{"anyOf":[{"$ref":"#"},{"type":"null"}]}"##);
    assert_fails(cycle.encode("1", None), "nested subschemas");
}

#[test]
fn patterns_are_limited_in_time_memory_and_depth() {
    let with = |pattern: &str| parse(Format::Json, &format!(r#"{{"pattern":"{pattern}"}}"#));
    let text = |count| format!(r#""{}""#, "a".repeat(count));
    assert_fails(with("^(a+)+b").encode(&text(10_000), None), "does not match");
    for (pattern, count) in [
        ("^(?!b)(a+)+b", 100),
        ("(?=.*b)", 100_000),
        ("((a{100}){100}){100}", 1_000_000),
        ("(?!b)(a?){4000000000}", 1),
    ] {
        assert_fails(with(pattern).encode(&text(count), None), "too many steps");
    }
    let deep = format!(r#"{{"pattern":"{}"}}"#, nest("(?<=", "a", ")", 240));
    assert!(json_chain(127, 1, &deep).encode(&text(1), None).is_ok());
    assert_fails(with(&nest("(?=", "a", ")", 1_000)).encode(&text(1), None), "too large");

    let large = format!(r#"{{"pattern":"(?=){}"}}"#, r"\\pL".repeat(1_000));
    let many =
        parse(Format::Json, &format!(r#"{{"anyOf":[{}]}}"#, join(20, ",", |_| large.clone())));
    assert!(many.memory_bytes() < 33 << 20);
    assert_fails(many.encode(&text(1), None), "too large");

    let slow = parse(Format::Json, r#"{"patternProperties":{"^(?!b)(a+)+b":{}}}"#);
    let named = parse(Format::Json, &format!(r#"{{"properties":{{{}:{{}}}}}}"#, text(100)));
    assert_eq!(findings(&slow, &named), "COMPARISON_TOO_COMPLEX #/");
}

#[test]
fn wide_alternatives_are_compared_within_a_limit() {
    let pattern = "a".repeat(4200);
    let member = |len| format!(r#"{{"minLength":{len},"maxLength":{len},"pattern":"{pattern}"}}"#);
    let one_of = |members: Vec<String>| {
        parse(Format::Json, &format!(r#"{{"oneOf":[{}]}}"#, members.join(",")))
    };
    let writer = one_of((1..240).map(member).collect());
    assert_eq!(findings(&one_of((0..240).map(member).collect()), &writer), "");
    let reversed = one_of((0..240).rev().map(member).collect());
    assert_eq!(findings(&reversed, &writer), "COMPARISON_TOO_COMPLEX #/");
}

#[test]
fn a_protobuf_tree_is_measured_before_it_is_built() {
    let schema = parse(Format::Protobuf, "syntax = \"proto3\"; message A { repeated A a = 1; }");
    let render = |message: &[u8], notation, bytes_max| {
        let bytes = SchemaId::Number(1).frame(&[&[0], message].concat());
        schema.render(RecordPart::Value.unframe_owned(&[], &bytes).unwrap(), notation, bytes_max)
    };
    let message = [0x0a, 0].repeat(2_000);
    for notation in [Notation::Standard, Notation::Readable] {
        let error = render(&message, notation, 50_000).unwrap_err();
        assert!(error.needs_memory && error.cause.to_string().contains("highwater.memory.bytes"));
        assert_eq!(render(&message, notation, 2 << 20).unwrap().json.matches("[]").count(), 2_000);
        assert!(!render(&[0x0a], notation, 100_000).unwrap_err().needs_memory);
    }
}

#[test]
fn many_small_protobuf_messages_take_memory_in_proportion_to_their_json() {
    let text = "syntax = 'proto3';
        message M { int64 big_id = 1; repeated M items = 2; map<int32, M> by_id = 3; M next = 4;
            oneof choice { string text = 5; M other = 6; } optional bool flag = 7; }";
    let schema = parse(Format::Protobuf, text);
    let entry = |key: u8, id: u8| {
        length_delimited(0x1a, &[&[0x08, key][..], &length_delimited(0x12, &[0x08, id])].concat())
    };
    let body = [
        length_delimited(0x32, &[]),
        length_delimited(0x12, &[0x08, 7, 0x2a, 3, b'a', b'b', b'c']).repeat(60_000),
        entry(1, 1).repeat(20_000),
        entry(1, 2),
        length_delimited(0x22, &[0x08, 9]),
        length_delimited(0x22, &[0x38, 0]),
        length_delimited(0x2a, b"last"),
    ];
    let bytes = SchemaId::Number(1).frame(&[vec![0], body.concat()].concat());
    let framed = RecordPart::Value.unframe_owned(&[], &bytes).unwrap();
    let json = schema.render(framed, Notation::Standard, 3 << 20).unwrap().json;

    let item = r#"{"bigId":"7","items":[],"byId":{},"text":"abc"}"#;
    let expected = [
        r#"{"bigId":"0","items":["#,
        &vec![item; 60_000].join(","),
        r#"],"byId":{"1":{"bigId":"2","items":[],"byId":{}}},"#,
        r#""next":{"bigId":"9","items":[],"byId":{},"flag":false},"text":"last"}"#,
    ];
    assert!(json == expected.concat(), "{}", &json[json.len() - 300..]);
}
