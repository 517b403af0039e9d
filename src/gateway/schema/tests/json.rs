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
        (
            r#"{"items":{"properties":{"a":{"minLength":-1}}}}"#,
            "'#/items/properties/a': 'minLength' must be",
        ),
        (r#"{"multipleOf":0}"#, "'multipleOf' must be a positive number"),
        (r#"{"maximum":"1"}"#, "'maximum' must be a number"),
        (r#"{"required":[1]}"#, "'required' must be an array of strings"),
        (r#"{"anyOf":[]}"#, "'anyOf' must be a non-empty array"),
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
        (
            V2020,
            r#""anyOf":[{"prefixItems":[true]},{"contains":{"const":2}}],"unevaluatedItems":false"#,
            "[1,2]",
            "[1,3]",
        ),
        (V2020, r#""contains":{"const":1},"minContains":0,"maxContains":1"#, "[]", "[1,1.0]"),
        ("", r#""contains":{"const":{"a":[1]}}"#, r#"[0,{"a":[1.0]}]"#, r#"[{"a":[2]}]"#),
        ("", r#""enum":[1,"a",null]"#, "null", "true"),
        ("", r#""uniqueItems":true"#, r#"[1,"1"]"#, r#"[{"a":1,"b":2},{"b":2.0,"a":1}]"#),
        ("", r#""type":"integer""#, "1.0e2", "1.5"),
        ("", r#""maximum":9007199254740992"#, "9007199254740992", "9007199254740993"),
        ("", r#""maxLength":1"#, r#""😀""#, r#""ab""#),
        ("", r#""propertyNames":{"maxLength":1}"#, r#"{"a":1}"#, r#"{"ab":1}"#),
        ("", r#""oneOf":[{"minimum":1},{"maximum":2}]"#, "3", "2"),
        ("", r#""not":{"type":"null"}"#, "1", "null"),
        ("", r#""if":{"minimum":5},"then":{"maximum":6},"else":{"const":1}"#, "6", "2"),
        ("", r#""pattern":"^\\d[\\w]$""#, r#""1a""#, r#""٣a""#),
        ("", r#""type":"string","required":true"#, r#""a""#, "1"),
    ] {
        let schema = json(&format!("{{{draft}{keywords}}}"));
        assert!(is_valid(&schema, valid) && !is_valid(&schema, invalid), "{draft}{keywords}");
    }
}

/// JSON Schema 2020-12, section 4.2.1 and 4.2.2: a number is an arbitrary-precision decimal, and
/// two are equal if they have the same mathematical value.
#[test]
fn numbers_are_compared_with_all_their_digits() {
    for (keywords, valid, invalid) in [
        (r#""maximum":9007199254740992"#, "9007199254740992.0", "9007199254740993.0"),
        (r#""minimum":9007199254740993.0"#, "9007199254740993", "9007199254740992"),
        (r#""maximum":18446744073709551615"#, "18446744073709551615", "18446744073709551616"),
        (r#""minimum":-9223372036854775808"#, "-9223372036854775808", "-9223372036854775809"),
        (r#""exclusiveMinimum":1e20"#, "100000000000000000001", "100000000000000000000"),
        (r#""maximum":1e20,"exclusiveMaximum":true"#, "99999999999999999999", "10e19"),
        (r#""exclusiveMaximum":0.30000000000000000001"#, "0.3", "0.30000000000000000001"),
        (r#""exclusiveMinimum":0"#, "1e-99999999999", "-0.0"),
        (r#""maximum":1e308"#, "-1e99999999999", "1e99999999999"),
        (r#""const":100000000000000000001"#, "1.00000000000000000001e20", "1e20"),
        (
            r#""enum":[1,[{"a":18446744073709551617}]]"#,
            r#"[{"a":18446744073709551617}]"#,
            r#"[{"a":18446744073709551616}]"#,
        ),
    ] {
        let text = format!("{{{keywords}}}");
        let references = [Reference { name: "other".to_owned(), text: text.as_str().into() }];
        let referrer = Schema::parse(Format::Json, r#"{"$ref":"other"}"#, &references).unwrap();
        for schema in [json(&text), referrer] {
            assert!(is_valid(&schema, valid) && !is_valid(&schema, invalid), "{keywords}");
        }
    }
}

#[test]
fn an_example_has_the_digits_that_its_schema_needs() {
    for (keywords, expected) in [
        (r#""const":0.9199999999999999"#, "0.9199999999999999"),
        (r#""enum":[{"a":[18446744073709551617]}]"#, r#"{"a":[18446744073709551617]}"#),
        (r#""minimum":9007199254740993"#, "9007199254740993"),
        (r#""exclusiveMinimum":1e20"#, "100000000000000000001"),
        (r#""exclusiveMaximum":-9223372036854775808"#, "-9223372036854775809"),
        (r#""minimum":1,"exclusiveMinimum":5"#, "6"),
        (r#""minimum":-7,"maximum":1e308"#, "0"),
        (r#""minimum":1e20,"multipleOf":7"#, "100000000000000000005"),
        (r#""minimum":1,"multipleOf":0.3"#, "3"),
        (r#""minimum":-2,"maximum":-1,"multipleOf":0.3"#, "-1.2"),
        (r#""exclusiveMinimum":0,"exclusiveMaximum":1"#, "0.5"),
        (
            r#""exclusiveMinimum":0.1,"exclusiveMaximum":0.10000000000000000001"#,
            "0.100000000000000000005",
        ),
    ] {
        let schema = json(&format!(r#"{{"type":["number","object"],{keywords}}}"#));
        assert_eq!(schema.example(0).unwrap(), expected, "{keywords}");
        assert!(is_valid(&schema, expected), "{keywords}");
    }
    assert_fails(json(r#"{"type":"number","minimum":1e-99999}"#).example(0), "too many digits");
}

/// Confluent's `ConstSchemaDiff` and `EnumSchemaDiff` use `equals`, and its `NumberSchemaDiff`
/// compares the `doubleValue` of bounds.
#[test]
fn compatibility_compares_values_by_all_their_digits_and_bounds_as_doubles() {
    for (keyword, read, written, is_compatible) in [
        ("const", "100000000000000000001", "100000000000000000000", false),
        ("const", "0.1", "0.10000000000000000001", false),
        ("enum", r#"[{"a":[18446744073709551617]}]"#, r#"[{"a":[18446744073709551616]}]"#, false),
        ("enum", r#"[1,{"a":0.5,"b":1e30}]"#, r#"[{"b":1e30,"a":0.5}]"#, true),
        ("maximum", "0.9199999999999999", "0.92", false),
        ("minimum", "0.92", "0.9199999999999999", false),
        ("maximum", "9223372036854775807", "9223372036854776000", true),
    ] {
        let [reader, writer] = [read, written].map(|of| json(&format!(r#"{{"{keyword}":{of}}}"#)));
        assert_eq!(findings(&reader, &writer).is_empty(), is_compatible, "{keyword} {read}");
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

/// The right verdicts are those of decimal arithmetic.
#[test]
fn multiples_are_exact() {
    for (divisor, valid, invalid) in [
        ("0.05", "1.15", "1.16"),
        ("0.01", "19.99", "19.999"),
        ("0.05", "-123456789012345678901234.55", "123456789012345678901234.56"),
        ("3", "9007199254740993", "9007199254740992"),
        ("1e-30", "7e-30", "7e-31"),
        ("2.5", "1e400", "1e-400"),
        ("70", "0.0", "1e2000000000"),
    ] {
        let schema = json(&format!(r#"{{"multipleOf":{divisor},"format":"date"}}"#));
        assert!(is_valid(&schema, valid) && !is_valid(&schema, invalid), "{divisor}");
    }
    let cents = json(r#"{"multipleOf":0.07}"#);
    for amount in 0..2_000 {
        let text = format!("{}.{:02}", amount / 100, amount % 100);
        assert_eq!(is_valid(&cents, &text), amount % 7 == 0, "{text}");
    }
}

fn with_pattern(pattern: &str) -> Schema {
    json(&serde_json::json!({ "pattern": pattern }).to_string())
}

fn quoted(text: &str) -> String {
    serde_json::json!(text).to_string()
}

/// The verdicts are those of `java.util.regex`, which Confluent's validator uses.
#[test]
fn patterns_may_look_around_refer_back_and_repeat_often() {
    for (pattern, valid, invalid) in [
        (r"^(?!\s*$).+", format!(" {}", "x".repeat(500_000)).as_str(), " \t"),
        (r"^[\p{L} ]{1,255}$", &"é ".repeat(127), "é".repeat(256).as_str()),
        (r"^(\p{Lu}\p{Ll}{1,60} ?){2,90}$", "Émile Zola", "Émile"),
        (r"^(?=.*\d)(?=.*[A-Z]).{8,}$", "passWord1", "password1"),
        (r"(?<=\$|EUR )\d+(?<!0)\b", "EUR 15", "$10 or 5"),
        (r"^(?:(?!\.\.).)*$", "a.b.c", "a..b"),
        (r"^(?!x)(a|b)\1{2}$", "bbb", "bb"),
        (r"^(?<q>['`]).*?\k<q>$", "'a`b'", "'a`"),
        (r"^(?>a+|b)a?b$", "bab", "a"),
        (r"^(?>a+)a|c", "c", "aa"),
        (r"^a*+a$|b", "b", "aaa"),
        (r"^(?:(\p{L}{1,2})++|[a-z0-9]+)$", &("a".repeat(30) + "1"), "a-"),
        (r"^(?=.*\p{Punct})[\p{Alnum}$]+$", "a$", "é$"),
        (r"^[(?!][]x](?!y)", "(]z", "!xy"),
    ] {
        let schema = with_pattern(pattern);
        assert_eq!(schema.encode(&quoted(valid), None).err(), None, "{pattern}");
        assert_fails(schema.encode(&quoted(invalid), None), "does not match");
    }
    let names = json(r#"{"patternProperties":{"^(?!x-)":{"type":"integer"}}}"#);
    assert!(is_valid(&names, r#"{"a":1,"x-a":""}"#) && !is_valid(&names, r#"{"a":""}"#));
}

/// An empty look-ahead changes only the engine.
#[test]
fn backtracking_agrees_with_the_regex_crate() {
    let atoms = ["a", "[aé]", "(a|ab)", "(b?)", "(a*b|é)", r"(\b|.)"];
    let repetitions = ["", "*", "+?", "{2}", "{1,2}"];
    let parts = atoms.map(|atom| repetitions.map(|repetition| format!("{atom}{repetition}")));
    let parts = parts.concat();
    let texts = ["", "a", "b", "é", "aa", "ab", "aab", "abab", "aéa", "ba b", "aaaab", "ébé"];
    for (first, second) in parts.iter().flat_map(|a| parts.iter().map(move |b| (a, b))) {
        let pattern = format!("^({first}{second}){{1,2}}$|b{second}é");
        let expected = regex::Regex::new(&pattern).unwrap();
        let schema = with_pattern(&format!("(?=){pattern}"));
        for text in texts {
            assert_eq!(
                is_valid(&schema, &quoted(text)),
                expected.is_match(text),
                "{pattern} {text}"
            );
        }
    }
}

#[test]
fn a_pattern_that_cannot_be_evaluated_refuses_only_the_records_that_need_it() {
    let schema = json(r#"{"properties":{"a":{"not":{"pattern":"\\p{javaLowerCase}"}}}}"#);
    assert!(is_valid(&schema, r#"{"b":"y"}"#));
    assert_fails(schema.encode(r#"{"a":"y"}"#, None), "a pattern at '#/properties/a/not'");
    let folded = format!("(?i){}", r"\p{Any}".repeat(100));
    for pattern in ["(?x)# (a)\n(?!a)", r"(a)(?si)\1", r"(a\1?){4}", r"(a+)(?<=\1)", &folded] {
        assert_fails(with_pattern(pattern).encode(r#""a""#, None), "cannot validate");
    }
}

#[test]
fn a_divisor_keeps_all_its_digits() {
    assert!(is_valid(&json(r#"{"multipleOf":2.384185791015625e-07}"#), "0.5"));
    assert!(is_valid(&json(r#"{"multipleOf":0.3333333333333333}"#), "0.6666666666666666"));
}
