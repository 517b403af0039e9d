use super::*;

fn json(text: &str) -> Schema {
    parse(Format::Json, text)
}

fn is_valid(schema: &Schema, record: &str) -> bool {
    schema.encode(record, None).is_ok()
}

#[test]
fn the_canonical_text_keeps_order_and_digits_and_the_normalized_one_sorts() {
    let schema =
        json(r#" { "type": "number", "x": {"b": "\u00e9\n", "a": [2, 1]}, "maximum": 1.50 } "#);
    assert_eq!(schema.canonical(), r#"{"type":"number","x":{"b":"é\n","a":[2,1]},"maximum":1.50}"#);
    assert_eq!(
        schema.normalized(),
        r#"{"maximum":1.50,"type":"number","x":{"a":[2,1],"b":"é\n"}}"#
    );
    assert_eq!(json(r#"{"a":1,"b":2,"a":3}"#).canonical(), r#"{"a":3,"b":2}"#);
}

#[test]
fn invalid_schemas_are_refused_with_their_cause() {
    for (text, cause) in [
        ("[]", "'#' is not a schema"),
        (r#"{"properties":{"a":{"type":"text"}}}"#, r#"'#/properties/a': unknown type "text""#),
        (r#"{"properties":{"a":1}}"#, "'#/properties/a' is not a schema"),
        (r#"{"items":{"properties":{"a":{"minLength":-1}}}}"#, "'#/items/properties/a/minLength'"),
        (r#"{"oneOf":{}}"#, "'oneOf' must be an array"),
        (r#"{"pattern":"(a"}"#, "pattern '(a': unclosed group"),
        (r##"{"$ref":"#/definitions/a"}"##, "neither the schema nor its references"),
        (r##"{"$ref":"#"}"##, "$ref forms a cycle"),
    ] {
        assert_invalid(Format::Json, text, cause);
    }
}

#[test]
fn no_file_is_loaded() {
    let mut file = tempfile::NamedTempFile::new().unwrap();
    std::io::Write::write_all(&mut file, br#"{"not":{}}"#).unwrap();
    let url = format!("file://{}", file.path().display());
    assert_invalid(Format::Json, &format!(r#"{{"$ref":"{url}"}}"#), "neither the schema nor");
    assert!(is_valid(&json(&format!(r#"{{"$schema":"{url}"}}"#)), "1"));
}

#[test]
fn references_resolve_by_name_by_relative_uri_and_by_id() {
    let named = [
        (
            "types/id.json",
            r##"{"$id":"urn:id","definitions":{"a b":{"$id":"#n","type":"integer"}}}"##,
        ),
        ("types/user.json", r#"{"items":{"$ref":"id.json#/definitions/a%20b"}}"#),
    ];
    for text in [
        r#"{"$ref":"types/user.json"}"#,
        r#"{"$id":"https://example.com/a/root.json","allOf":[{"$ref":"./types/user.json#"}]}"#,
        r#"{"items":{"$ref":"urn:id#n"}}"#,
    ] {
        let schema = parse_with(Format::Json, text, &named);
        assert!(is_valid(&schema, "[1]") && !is_valid(&schema, "[1.5]"), "{text}");
    }
}

/// Each verdict is from the draft's validation specification.
#[test]
fn each_draft_keeps_its_meaning() {
    const V4: &str = r#""$schema":"http://json-schema.org/draft-04/schema#","#;
    const V2020: &str = r#""$schema":"https://json-schema.org/draft/2020-12/schema","#;
    let beside_ref = r##""$defs":{"a":{"minimum":1}},"$ref":"#/$defs/a","maximum":5"##;
    for (draft, keywords, valid, invalid) in [
        (V4, r#""minimum":1,"exclusiveMinimum":true"#, "2", "1"),
        ("", r#""items":[{"type":"integer"}],"additionalItems":false"#, "[1]", "[1,2]"),
        (V2020, r#""prefixItems":[{"type":"integer"}],"items":false"#, "[1]", "[1,2]"),
        ("", r#""dependencies":{"a":["b"]}"#, r#"{"a":1,"b":1}"#, r#"{"a":1}"#),
        ("", r#""dependencies":{"a":{"maxProperties":1}}"#, r#"{"a":1}"#, r#"{"a":1,"b":1}"#),
        ("", beside_ref, "6", "0"),
        (V2020, beside_ref, "5", "6"),
        ("", r#""format":"date""#, r#""2024-02-29""#, r#""2023-02-29""#),
        (V2020, r#""format":"date","type":"string""#, r#""never""#, "1"),
        (
            V2020,
            r#""allOf":[{"properties":{"a":true}}],"unevaluatedProperties":false"#,
            r#"{"a":1}"#,
            r#"{"b":1}"#,
        ),
        ("", r#""multipleOf":0.01"#, "19.99", "19.999"),
        ("", r#""pattern":"^\\d[\\w]$""#, r#""1a""#, r#""٣a""#),
        ("", r#""type":"string","required":true"#, r#""a""#, "1"),
    ] {
        let schema = json(&format!("{{{draft}{keywords}}}"));
        assert!(is_valid(&schema, valid) && !is_valid(&schema, invalid), "{draft}{keywords}");
    }
}

#[test]
fn a_record_is_stored_as_written_and_an_invalid_one_is_refused_with_its_place() {
    let schema = json(
        r#"{"properties":{"a":{"items":{"oneOf":[{"type":"null"},{"required":["b"],"properties":{"b":{"type":"string"}},"type":"object"}]}}}}"#,
    );
    let record = r#"{"z": 12345678901234567890123, "a": []}"#;
    assert_eq!(schema.encode(record, None).unwrap(), record.as_bytes());
    assert_eq!(schema.decode(record.as_bytes()).unwrap(), record);
    assert_fails(
        schema.encode(r#"{"a":[null,{"b":1}]}"#, None),
        "string, but got number at /a/1/b",
    );
    assert_fails(schema.decode(b"{"), "invalid JSON");
}

#[test]
fn a_pattern_that_cannot_be_evaluated_refuses_only_the_records_that_need_it() {
    let schema = json(r#"{"properties":{"a":{"pattern":"^(?!x)"}}}"#);
    assert!(is_valid(&schema, r#"{"b":"y"}"#));
    assert_fails(schema.encode(r#"{"a":"y"}"#, None), "a pattern at '#/properties/a'");
}
