//! Unless a test says otherwise, its verdicts, kinds and paths are those of the class that it names
//! in apache/avro, lang/java/avro/src/test/java/org/apache/avro.

use serde_json::{Value, json};

use super::*;

/// A short notation: `int`, `int|long` (a union), `[int]` (an array), `{int}` (a map),
/// `fixed Name 4`, `enum Name ABC [default]`, and `record Name a:int b:int=0`.
fn schema(text: &str) -> Value {
    match text.split(' ').collect::<Vec<_>>()[..] {
        ["fixed", name, size] => json!({"type": "fixed", "name": name, "size": value(size)}),
        ["enum", name, symbols, ref default @ ..] => {
            let symbols: Vec<char> = symbols.chars().collect();
            json!({"type": "enum", "name": name, "symbols": symbols, "default": default.first()})
        }
        ["record", name, ref fields @ ..] => record(name, fields.iter().map(|of| field(of))),
        _ if text.contains('|') => {
            text.split_terminator('|').filter(|of| !of.is_empty()).map(schema).collect()
        }
        _ if text.starts_with('[') => json!({"type": "array", "items": &text[1..text.len() - 1]}),
        _ if text.starts_with('{') => json!({"type": "map", "values": &text[1..text.len() - 1]}),
        _ => text.into(),
    }
}

fn value(json: &str) -> Value {
    serde_json::from_str(json).unwrap()
}

fn field(text: &str) -> Value {
    let (name, of) = text.split_once(':').unwrap();
    match of.split_once('=') {
        Some((of, default)) => json!({"name": name, "type": schema(of), "default": value(default)}),
        None => json!({"name": name, "type": schema(of)}),
    }
}

fn record(name: &str, fields: impl IntoIterator<Item = Value>) -> Value {
    json!({"type": "record", "name": name, "fields": Value::from_iter(fields)})
}

fn holding(of: Value) -> Value {
    record("Record1", [field("a:int=0"), json!({"name": "b", "type": of})])
}

fn compare(reader: &Value, writer: &Value) -> String {
    findings(&parse(Format::Avro, &reader.to_string()), &parse(Format::Avro, &writer.to_string()))
}

/// Each line is `reader < writer`, and then `! findings` if they are incompatible.
#[track_caller]
fn assert_table(table: &str) {
    for line in table.trim().lines() {
        let (pair, expected) = line.split_once(" ! ").unwrap_or((line, ""));
        let (reader, writer) = pair.trim().split_once(" < ").unwrap();
        assert_eq!(compare(&schema(reader), &schema(writer)), expected, "{line}");
    }
}

/// TestSchemaCompatibility.COMPATIBLE_READER_WRITER_TEST_CASES
const COMPATIBLE: &str = "
    null < null
    boolean < boolean
    int < int
    long < int
    long < long
    float < int
    float < long
    double < long
    double < int
    double < float
    string < string
    bytes < bytes
    string < bytes
    bytes < string
    [int] < [int]
    [long] < [int]
    {int} < {int}
    {long} < {int}
    enum Enum1 AB < enum Enum1 AB
    enum Enum1 ABC < enum Enum1 AB
    enum Enum1 AB A < enum Enum1 ABC
    enum Enum1 AB < enum namespace1.Enum1 AB
    enum namespace1.Enum1 AB < enum Enum1 AB
    enum namespace1.Enum1 AB < enum namespace2.Enum1 AB
    | < |
    int| < |
    long| < |
    float| < |
    string| < |
    bytes| < |
    int| < int|
    long| < int|
    float| < int|
    float| < long|
    float| < int|long
    double| < int|
    double| < long|
    double| < float|
    double| < int|float
    string| < bytes|
    bytes| < string|
    int|string < string|int
    float < int|float
    long < int|long
    double < int|float
    double < int|long|float|double
    float < float|
    int| < int
    int < int|
    fixed Fixed 4 < fixed Fixed 4
    record Record1 < record Record1
    record Record1 < record Record1 a:int
    record Record1 a:int < record Record1 a:int
    record Record1 a:int=0 < record Record1 a:int
    record Record1 a:int=0 < record Record1 a:int=0
    record Record1 a:int < record Record1 a:int=0
    record Record1 a:long < record Record1 a:int
    record Record1 a:int < record Record1 a:int b:int
    record Record1 a:int=0 < record Record1 a:int b:int
    record Record1 a:int b:int=0 < record Record1 a:int
    record Record1 a:int=0 b:int=0 < record Record1
    record Record1 a:int=0 b:int=0 < record Record1 a:int
    record Record1 a:int b:int < record Record1 a:int=0 b:int=0
    record List head:int tail:List < record List head:int tail:List
    record List head:long tail:List < record List head:long tail:List
    record List head:long tail:List < record List head:int tail:List
    record Record f1:int < record ns.Record f1:int";

#[test]
fn compatible_pairs() {
    assert_table(COMPATIBLE);
    let nested = |name| json!(["null", {"type": "array", "items": record(name, [field("a:int")])}]);
    assert_eq!(compare(&holding(nested("ns1.Inner")), &holding(nested("ns2.Inner"))), "");
    assert_eq!(compare(&holding(schema("enum S AB B")), &holding(schema("enum S ABC A"))), "");
}

/// TestSchemaCompatibilityTypeMismatch
#[test]
fn type_mismatches() {
    assert_table(
        "
        null < int ! TYPE_MISMATCH /
        null < long ! TYPE_MISMATCH /
        boolean < int ! TYPE_MISMATCH /
        int < null ! TYPE_MISMATCH /
        int < boolean ! TYPE_MISMATCH /
        int < long ! TYPE_MISMATCH /
        int < float ! TYPE_MISMATCH /
        int < double ! TYPE_MISMATCH /
        long < float ! TYPE_MISMATCH /
        long < double ! TYPE_MISMATCH /
        float < double ! TYPE_MISMATCH /
        double < string ! TYPE_MISMATCH /
        fixed Fixed 4 < string ! TYPE_MISMATCH /
        string < boolean ! TYPE_MISMATCH /
        string < int ! TYPE_MISMATCH /
        bytes < null ! TYPE_MISMATCH /
        bytes < int ! TYPE_MISMATCH /
        record Record1 a:int < int ! TYPE_MISMATCH /
        [int] < [long] ! TYPE_MISMATCH /items
        {int} < [int] ! TYPE_MISMATCH /
        [int] < {int} ! TYPE_MISMATCH /
        {int} < {long} ! TYPE_MISMATCH /values
        int < enum Enum2 AB ! TYPE_MISMATCH /
        enum Enum2 AB < int ! TYPE_MISMATCH /
        float < int|long|float|double ! TYPE_MISMATCH /3
        long < int|float ! TYPE_MISMATCH /1
        int < int|float ! TYPE_MISMATCH /1
        record List head:int tail:List < record List head:long tail:List ! TYPE_MISMATCH /fields/0/type",
    );
}

/// TestSchemaCompatibility{FixedSizeMismatch, MissingEnumSymbols, NameMismatch,
/// ReaderFieldMissingDefaultValue}
#[test]
fn mismatches_of_named_types() {
    assert_table(
        "
        fixed Fixed 4 < fixed Fixed 8 ! FIXED_SIZE_MISMATCH /size
        fixed Fixed 8 < fixed Fixed 4 ! FIXED_SIZE_MISMATCH /size
        enum Enum1 AB < enum Enum1 ABC ! MISSING_ENUM_SYMBOLS /symbols
        enum Enum1 BC < enum Enum1 ABC ! MISSING_ENUM_SYMBOLS /symbols
        enum Enum1 AB < enum Enum2 AB ! NAME_MISMATCH /name
        record Record2 < record Record1 ! NAME_MISMATCH /name
        fixed Fixed 4 < fixed AnotherName 4 ! NAME_MISMATCH /name
        record R a:int < record R ! READER_FIELD_MISSING_DEFAULT_VALUE /fields/0
        record R a:int b:int=0 < record R ! READER_FIELD_MISSING_DEFAULT_VALUE /fields/0",
    );
    for (reader, writer, expected) in [
        ("fixed Fixed 8", "fixed Fixed 4", "FIXED_SIZE_MISMATCH /fields/1/type/size"),
        ("enum Enum1 AB", "enum Enum1 ABC", "MISSING_ENUM_SYMBOLS /fields/1/type/symbols"),
        ("enum Enum1 AB", "enum Enum2 AB", "NAME_MISMATCH /fields/1/type/name"),
        ("int|", "int|string", "MISSING_UNION_BRANCH /fields/1/type/1"),
    ] {
        assert_eq!(compare(&holding(schema(reader)), &holding(schema(writer))), expected);
    }
}

/// TestSchemaCompatibilityMissingUnionBranch
#[test]
fn missing_union_branches() {
    assert_table(
        "
        int| < int|string ! MISSING_UNION_BRANCH /1
        string| < int|string ! MISSING_UNION_BRANCH /0
        int| < int|boolean ! MISSING_UNION_BRANCH /1
        int| < long| ! MISSING_UNION_BRANCH /0
        int| < float| ! MISSING_UNION_BRANCH /0
        int| < double| ! MISSING_UNION_BRANCH /0
        int| < bytes| ! MISSING_UNION_BRANCH /0
        int| < int|[int] ! MISSING_UNION_BRANCH /1
        int| < int|{int} ! MISSING_UNION_BRANCH /1
        int| < int|null ! MISSING_UNION_BRANCH /1
        int| < int|long|float ! MISSING_UNION_BRANCH /1, MISSING_UNION_BRANCH /2",
    );
    for reader in [json!(["int"]), json!(["int", schema("record Record1 field1:int")])] {
        for branch in ["record Record2 field1:int", "enum Enum1 AB", "fixed Fixed 4"] {
            assert_eq!(
                compare(&reader, &json!(["int", schema(branch)])),
                "MISSING_UNION_BRANCH /1"
            );
        }
    }
}

/// The specification's section "Aliases".
#[test]
fn a_reader_renames_types_and_fields_with_aliases() {
    let mut reader = schema("record n.New b:int");
    reader["aliases"] = json!(["Old"]);
    reader["fields"][0]["aliases"] = json!(["a"]);
    assert_eq!(compare(&reader, &schema("record n.Old a:int")), "");
    assert_eq!(compare(&reader, &schema("record m.Old a:int")), "NAME_MISMATCH /name");
    let both = schema("record n.Old a:int b:int");
    assert_eq!(compare(&reader, &both), "NAME_MISMATCH /fields/0/aliases");

    // A reason why apache-avro's checker is not used.
    let theirs = |of: &Value| apache_avro::Schema::parse(of.clone()).unwrap();
    let verdict = apache_avro::schema_compatibility::SchemaCompatibility::can_read(
        &theirs(&schema("record n.Old a:int")),
        &theirs(&reader),
    );
    assert!(verdict.is_err());
}

#[test]
fn a_field_inside_a_union_is_named() {
    let optional =
        |inner| parse(Format::Avro, &holding(json!(["null", schema(inner)])).to_string());
    let found = optional("record Address zip:string")
        .incompatibilities(&optional("record Address"), Strictness::Strict);
    assert_eq!(
        found.last().unwrap().to_string(),
        "{errorType:'READER_FIELD_MISSING_DEFAULT_VALUE', description:'The field 'b.zip' at path \
         '/fields/1/type/1/fields/0' has no default value in the reader and is missing in the \
         writer'}"
    );
}

/// `a.T` fails only after `Inner` has relied on it. The union still has `b.T`, but the last field
/// has no such way out.
#[test]
fn an_assumption_about_a_recursive_type_is_withdrawn() {
    let named = |name: &str, of: Value| json!({"name": name, "type": of});
    let inner = record("x.Inner", [field("back:a.T")]);
    let t = |last| record("a.T", [named("inner", inner.clone()), field(last)]);
    let reader = json!([t("n:int"), schema("record b.T")]);
    let reader = record("Top", [named("first", reader), field("second:x.Inner")]);
    let writer = record("Top", [named("first", t("n:string")), field("second:x.Inner")]);
    let expected = "TYPE_MISMATCH /fields/1/type/fields/0/type/fields/1/type";
    assert_eq!(compare(&reader, &writer), expected);
}
