//! The verdicts and kinds follow "JSON Schema compatibility rules" in Confluent's documentation,
//! and the situations that `SchemaDiffTest` of its json-schema-provider covers.

use super::*;

/// Adds the braces, and quotes the words: `type:string` is `{"type":"string"}`.
pub(super) fn schema(text: &str) -> Schema {
    let words = regex::Regex::new(r"[A-Za-z$#^][\w$/#.-]*").unwrap();
    let quoted = words.replace_all(text, |word: &regex::Captures<'_>| match &word[0] {
        word @ ("true" | "false") => word.to_owned(),
        "DRAFT2020" => r#""https://json-schema.org/draft/2020-12/schema""#.to_owned(),
        word => format!("\"{word}\""),
    });
    parse(Format::Json, &format!("{{{quoted}}}"))
}

/// Each line is `writer > reader`, and then `! first finding` if they are incompatible.
#[track_caller]
fn assert_table(table: &str) {
    for line in table.trim().lines() {
        let (pair, expected) = line.split_once(" ! ").unwrap_or((line, ""));
        let (writer, reader) = pair.split_once(" > ").unwrap();
        let found = findings(&schema(reader), &schema(writer));
        assert_eq!(found.split(", ").next().unwrap(), expected, "{line}");
        let strictly = findings_with(&schema(reader), &schema(writer), Strictness::Strict);
        assert_eq!(strictly.is_empty(), found.is_empty(), "{line}: {strictly}");
    }
}

#[test]
fn a_bound_can_be_relaxed_or_removed_but_not_tightened_or_added() {
    for (of, keyword, kind) in [
        ("string", "maxLength", "MAX_LENGTH"),
        ("string", "minLength", "MIN_LENGTH"),
        ("number", "maximum", "MAXIMUM"),
        ("integer", "minimum", "MINIMUM"),
        ("number", "exclusiveMaximum", "EXCLUSIVE_MAXIMUM"),
        ("number", "exclusiveMinimum", "EXCLUSIVE_MINIMUM"),
        ("array", "maxItems", "MAX_ITEMS"),
        ("array", "minItems", "MIN_ITEMS"),
        ("array,$schema:DRAFT2020", "maxContains", "MAX_CONTAINS"),
        ("array,$schema:DRAFT2020", "minContains", "MIN_CONTAINS"),
        ("object", "maxProperties", "MAX_PROPERTIES"),
        ("object", "minProperties", "MIN_PROPERTIES"),
    ] {
        let (loose, tight, change) =
            if kind.contains("MAX") { (9, 3, "DECREASED") } else { (3, 9, "INCREASED") };
        let [loose, tight] = [loose, tight].map(|bound| format!("type:{of},{keyword}:{bound}"));
        assert_table(&format!(
            "{tight} > {loose}
            {tight} > type:{of}
            {loose} > {tight} ! {kind}_{change} #/{keyword}
            type:{of} > {tight} ! {kind}_ADDED #/{keyword}"
        ));
    }
}

#[test]
fn primitive_types_and_enumerations() {
    assert_table(
        "
        type:integer > type:number
        type:number > type:integer ! TYPE_NARROWED #/
        type:string > type:boolean ! TYPE_CHANGED #/
        type:string > title:anything
        title:anything > type:string ! TYPE_CHANGED #/
        type:string,title:a,default:a > type:string,title:b,description:c,default:d
        type:string,pattern:a > type:string
        type:string > type:string,pattern:a ! PATTERN_ADDED #/pattern
        pattern:a > pattern:b ! PATTERN_CHANGED #/pattern
        multipleOf:10 > multipleOf:5
        multipleOf:0.3 > multipleOf:0.1
        multipleOf:5 > multipleOf:10 ! MULTIPLE_OF_EXPANDED #/multipleOf
        multipleOf:5 > multipleOf:3 ! MULTIPLE_OF_CHANGED #/multipleOf
        type:number > multipleOf:3 ! MULTIPLE_OF_ADDED #/multipleOf
        enum:[a] > enum:[b,a]
        enum:[a,b] > enum:[a] ! ENUM_ARRAY_NARROWED #/enum
        enum:[a,b] > enum:[a,c] ! ENUM_ARRAY_CHANGED #/enum
        const:a > const:b ! ENUM_ARRAY_CHANGED #/const
        type:string,enum:[a] > type:string,enum:[a,b]
        type:string,enum:[a] > type:string
        type:string > type:string,enum:[a] ! TYPE_CHANGED #/
        not:{type:number} > not:{type:integer}
        not:{type:integer} > not:{type:number} ! NOT_TYPE_EXTENDED #/not
        type:string,connect.type:bytes > type:number,connect.type:bytes",
    );
}

#[test]
fn properties_under_each_content_model() {
    let table = "
        OPEN > OPEN,A ! OPTIONAL_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/a
        OPEN > OPEN,A,required:[a] ! REQUIRED_PROPERTY_ADDED_TO_OPEN_CONTENT_MODEL #/properties/a
        OPEN > OPEN,properties:{a:{}}
        OPEN,A > OPEN
        CLOSED > CLOSED,A
        CLOSED > OPEN,A
        CLOSED > CLOSED,A,required:[a] ! REQUIRED_PROPERTY_ADDED_TO_UNOPEN_CONTENT_MODEL #/properties/a
        CLOSED > CLOSED,properties:{a:{type:string,default:x}},required:[a]
        CLOSED,A > CLOSED ! PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/a
        CLOSED,properties:{a:false} > CLOSED
        OPEN > CLOSED ! ADDITIONAL_PROPERTIES_REMOVED #/additionalProperties
        OPEN > STRINGS ! ADDITIONAL_PROPERTIES_NARROWED #/additionalProperties
        STRINGS > OPEN
        STRINGS > NUMBERS ! TYPE_CHANGED #/additionalProperties
        STRINGS > STRINGS,A
        NUMBERS > NUMBERS,A ! PROPERTY_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/a
        STRINGS,A > STRINGS
        NUMBERS,A > NUMBERS ! PROPERTY_REMOVED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/properties/a
        CLOSED,A > CLOSED,patternProperties:{^a:{type:string}}
        CLOSED,A > CLOSED,patternProperties:{^b:{type:string}} ! PROPERTY_REMOVED_FROM_CLOSED_CONTENT_MODEL #/properties/a
        A,required:[a] > A
        A > A,required:[a] ! REQUIRED_ATTRIBUTE_ADDED #/required/a
        A > properties:{a:{type:string,default:x}},required:[a]
        A > properties:{a:{type:number}} ! TYPE_CHANGED #/properties/a
        UNEVALUATED > UNEVALUATED,A
        OPEN > UNEVALUATED ! UNEVALUATED_PROPERTIES_REMOVED #/unevaluatedProperties
        dependencies:{a:[b,c]} > dependencies:{a:[b]}
        OPEN > dependencies:{a:[b]} ! DEPENDENCY_ARRAY_ADDED #/dependencies/a
        dependencies:{a:[b]} > dependencies:{a:[b,c]} ! DEPENDENCY_ARRAY_EXTENDED #/dependencies/a
        dependencies:{a:[b]} > dependencies:{a:[c]} ! DEPENDENCY_ARRAY_CHANGED #/dependencies/a
        OPEN > dependencies:{a:{minProperties:2}} ! DEPENDENCY_SCHEMA_ADDED #/dependencies/a";
    let words = regex::Regex::new(r"\b[A-Z]+\b").unwrap();
    assert_table(&words.replace_all(table, |word: &regex::Captures<'_>| match &word[0] {
        "A" => "properties:{a:{type:string}}",
        "OPEN" => "type:object",
        "CLOSED" => "additionalProperties:false",
        "STRINGS" => "additionalProperties:{type:string}",
        "NUMBERS" => "additionalProperties:{type:number}",
        "UNEVALUATED" => "$schema:DRAFT2020,unevaluatedProperties:false",
        other => panic!("{other}"),
    }));
}

#[test]
fn items_under_each_content_model() {
    assert_table(
        "
        items:{type:integer} > items:{type:number}
        items:{type:number} > items:{type:integer} ! TYPE_NARROWED #/items
        items:{type:number} > type:array
        type:array > items:{type:number} ! SCHEMA_ADDED #/items
        uniqueItems:true > type:array
        type:array > uniqueItems:true ! UNIQUE_ITEMS_ADDED #/uniqueItems
        items:[{},{type:null}] > items:[{}]
        items:[{}] > items:[{},{}]
        items:[{}] > items:[{},{type:null}] ! ITEM_ADDED_TO_OPEN_CONTENT_MODEL #/items/1
        items:[{}],additionalItems:false > items:[{},{type:null}],additionalItems:false
        items:[{},{}] > items:[{}],additionalItems:false ! ITEM_REMOVED_FROM_CLOSED_CONTENT_MODEL #/items/1
        items:[{}],additionalItems:{type:integer} > items:[{},{type:number}]
        items:[{}],additionalItems:{type:string} > items:[{},{type:number}] ! ITEM_ADDED_NOT_COVERED_BY_PARTIALLY_OPEN_CONTENT_MODEL #/items/1
        items:[{}] > $schema:DRAFT2020,prefixItems:[{}],items:false ! ADDITIONAL_ITEMS_REMOVED #/items",
    );
}

/// Confluent's paths end before the keyword; these go on to the member.
#[test]
fn combined_schemas() {
    let table = "
        type:string > oneOf:[N,S]
        type:string > type:[null,string]
        type:boolean > oneOf:[N,S] ! TYPE_CHANGED #/
        oneOf:[S] > type:string
        oneOf:[N,S] > type:string ! TYPE_CHANGED #/oneOf/0
        oneOf:[N,S] > oneOf:[S,B,N]
        oneOf:[N,S,B] > oneOf:[N,S] ! SUM_TYPE_NARROWED #/oneOf/2
        oneOf:[N,S] > oneOf:[N,B] ! COMBINED_TYPE_SUBSCHEMAS_CHANGED #/oneOf/1
        oneOf:[N,S] > anyOf:[N,S]
        anyOf:[N,S] > oneOf:[N,S] ! COMBINED_TYPE_CHANGED #/
        type:[null,string] > type:[null,string],maxLength:1 ! COMBINED_TYPE_SUBSCHEMAS_CHANGED #/anyOf/1
        allOf:[S,{enum:[a]}] > allOf:[{enum:[a]},S]
        allOf:[S,{enum:[a]}] > type:string
        allOf:[S] > allOf:[S,{enum:[a]}] ! PRODUCT_TYPE_EXTENDED #/allOf/1
        anyOf:[N,S] > allOf:[N,S] ! COMBINED_TYPE_CHANGED #/allOf/0";
    let words = regex::Regex::new(r"\b[NSB]\b").unwrap();
    assert_table(&words.replace_all(table, |word: &regex::Captures<'_>| match &word[0] {
        "N" => "{type:null}",
        "S" => "{type:string}",
        _ => "{type:boolean}",
    }));
}

#[test]
fn a_change_behind_recursive_and_external_references_is_named() {
    let tree = r##"{"properties":{"kids":{"items":{"$ref":"#"}},"leaf":{"oneOf":[{"type":"null"},{"$ref":"leaf"}]}}}"##;
    let with = |of| {
        let leaf = format!(r#"{{"properties":{{"n":{{"type":"{of}"}}}}}}"#);
        parse_with(Format::Json, tree, &[("leaf", &leaf)])
    };
    assert_eq!(findings(&with("number"), &with("integer")), "");
    assert_eq!(
        with("integer")
            .incompatibilities(&with("number"), Strictness::Strict)
            .last()
            .unwrap()
            .description,
        "The field 'leaf.n' at path '#/properties/leaf/oneOf/1/properties/n' is integer in the \
         reader, which cannot read the writer's number"
    );
}
