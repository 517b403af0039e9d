//! The changes that Confluent's registry accepts, although the reader would misread or reject a
//! value of the writer. The verdicts follow from the specifications of Avro (logical types), JSON
//! Schema (validation) and Protobuf (casts between integer types).

use super::*;

/// Each line is `writer > reader`, and then `! first finding` if they are incompatible.
#[track_caller]
fn assert_table(schema: fn(&str) -> Schema, table: &str) {
    for line in table.trim().lines() {
        let (pair, expected) = line.trim().split_once(" ! ").unwrap_or((line.trim(), ""));
        let (writer, reader) = pair.split_once(" > ").unwrap();
        let [writer, reader] = [writer, reader].map(schema);
        let found = findings_with(&reader, &writer, Strictness::Strict);
        assert_eq!(found.split(", ").next().unwrap(), expected, "{line}");
        assert_eq!(findings(&reader, &writer), "", "{line}");
        for same in [&reader, &writer] {
            assert_eq!(findings_with(same, same, Strictness::Strict), "", "{line}");
        }
    }
}

/// `long:timestamp-millis`, `bytes:decimal:PRECISION:SCALE`, or several of them with `|`.
fn avro(text: &str) -> Schema {
    let branches = Vec::from_iter(text.split('|').map(avro_type));
    match &branches[..] {
        [only] => parse(Format::Avro, only),
        _ => parse(Format::Avro, &format!("[{}]", branches.join(","))),
    }
}

fn avro_type(text: &str) -> String {
    match Vec::from_iter(text.split(':'))[..] {
        [plain] => format!(r#""{plain}""#),
        [plain, logical] => format!(r#"{{"type":"{plain}","logicalType":"{logical}"}}"#),
        [plain, logical, precision, scale] => format!(
            r#"{{"type":"{plain}","name":"F","size":8,"logicalType":"{logical}",
                "precision":{precision},"scale":{scale}}}"#
        ),
        _ => panic!("{text}"),
    }
}

#[test]
fn a_logical_type_keeps_its_meaning() {
    assert_table(
        avro,
        "
        bytes:decimal:10:2 > bytes:decimal:10:4 ! TYPE_MISMATCH /logicalType
        fixed:decimal:10:2 > fixed:decimal:10:0 ! TYPE_MISMATCH /logicalType
        bytes:decimal:10:2 > bytes:decimal:9:2 ! TYPE_MISMATCH /logicalType
        bytes:decimal:10:2 > bytes:decimal:12:2
        bytes:decimal:10:2 > string ! TYPE_MISMATCH /logicalType
        bytes > bytes:decimal:10:2 ! TYPE_MISMATCH /logicalType
        long:timestamp-millis > long:timestamp-micros ! TYPE_MISMATCH /logicalType
        long:timestamp-millis > long:local-timestamp-millis ! TYPE_MISMATCH /logicalType
        int:time-millis > long:time-micros ! TYPE_MISMATCH /logicalType
        int:date > long:timestamp-millis ! TYPE_MISMATCH /logicalType
        string > string:uuid ! TYPE_MISMATCH /logicalType
        long:timestamp-millis > long
        long:timestamp-millis > null|long:timestamp-millis
        long:timestamp-millis > long:timestamp-micros|double ! MISSING_UNION_BRANCH /
        null|long:timestamp-millis > null|long:timestamp-nanos ! MISSING_UNION_BRANCH /1
        long > long:unknown",
    );
}

#[test]
fn no_keyword_is_tightened_unnoticed() {
    assert_table(
        json_compatibility::schema,
        "
        maximum:9007199254740993 > maximum:9007199254740992 ! MAXIMUM_DECREASED #/maximum
        maximum:9007199254740992 > maximum:9007199254740993
        minimum:0.1 > minimum:0.10000000000000000001 ! MINIMUM_INCREASED #/minimum
        type:object > type:object,required:[id] ! REQUIRED_ATTRIBUTE_ADDED #/required/id
        type:object > properties:{id:{}},required:[id] ! REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/id
        required:[a,b] > required:[a]
        type:string > type:string,format:uuid ! FORMAT_ADDED #/format
        type:string,format:date > type:string,format:time ! FORMAT_CHANGED #/format
        type:string,format:date > type:string
        title:a > format:date ! TYPE_CHANGED #/
        format:time > format:date ! FORMAT_CHANGED #/format
        type:integer,format:int32 > type:integer,format:int64
        type:integer,format:int64 > type:integer,format:int32 ! FORMAT_CHANGED #/format
        type:array > contains:{type:null} ! CONTAINS_ADDED #/contains
        contains:{type:number} > contains:{type:integer} ! TYPE_NARROWED #/contains
        contains:{type:integer} > contains:{type:number}
        propertyNames:{maxLength:9} > propertyNames:{maxLength:3} ! MAX_LENGTH_DECREASED #/propertyNames/maxLength
        type:object > patternProperties:{^a:{type:null}} ! TYPE_CHANGED #/patternProperties/^a
        patternProperties:{^a:{type:number}} > patternProperties:{^a:{type:integer}} ! TYPE_NARROWED #/patternProperties/^a
        patternProperties:{^a:{type:number}} > type:object
        patternProperties:{^a:{}},additionalProperties:false > additionalProperties:false ! TYPE_CHANGED #/patternProperties/^a
        if:{type:number},then:{minimum:1} > if:{type:number},then:{minimum:2} ! MINIMUM_INCREASED #/then/minimum
        if:{type:number},then:{minimum:2} > if:{type:number},then:{minimum:1}
        if:{type:integer},then:{minimum:1} > if:{type:number},then:{minimum:1} ! CONDITION_CHANGED #/if",
    );
}

fn protobuf(field: &str) -> Schema {
    parse(Format::Protobuf, &format!(r#"syntax = "proto3"; message M {{ {field} f = 1; }}"#))
}

#[test]
fn a_protobuf_field_holds_every_value_of_the_writer() {
    assert_table(
        protobuf,
        "
        int32 > int64
        uint32 > int64
        bool > uint32
        int64 > int32 ! FIELD_SCALAR_KIND_CHANGED #/M/1
        int32 > uint64 ! FIELD_SCALAR_KIND_CHANGED #/M/1
        uint32 > bool ! FIELD_SCALAR_KIND_CHANGED #/M/1
        sint64 > sint32 ! FIELD_SCALAR_KIND_CHANGED #/M/1
        fixed32 > sfixed32 ! FIELD_SCALAR_KIND_CHANGED #/M/1
        string > repeated string
        repeated string > string ! FIELD_LABEL_CHANGED #/M/1",
    );
}
