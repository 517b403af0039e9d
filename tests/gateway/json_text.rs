//! Compacting JSON text, and splitting a stream of objects.

use highwater_env::{Random, SeededRandom};
use highwater_gateway_rest::json_text::{DEPTH_MAX, Splitter, compacted};
use proptest::prelude::*;
use serde_json::{Value, json};

#[test]
fn only_formatting_is_removed() {
    for (text, expected) in [
        (r#"{ "b": [1.50, 1e400], "a": " x " }"#, r#"{"b":[1.50,1e400],"a":" x "}"#),
        (r#"[ "\u00e9\/\ud83d\ude00\u000a", "\\", "\" " ]"#, r#"["é/😀\n","\\","\" "]"#),
        (r#"[ "\ud83d" ]"#, r#"["\ud83d"]"#),
    ] {
        assert_eq!(compacted(text).ok(), Some(expected.into()));
    }
}

#[test]
fn nesting_is_limited() {
    let nested = |depth| ["[".repeat(depth), "]".repeat(depth)].concat();
    assert!(compacted(&nested(DEPTH_MAX)).is_ok());
    assert!(compacted(&nested(DEPTH_MAX + 1)).is_err());
}

fn values() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        any::<i64>().prop_map(Value::from),
        r#"[ "\\/u\[\x00é]*"#.prop_map(Value::from)
    ];
    leaf.prop_recursive(4, 32, 4, |inner| {
        (r#"[ "\\a]*"#, inner.clone(), inner).prop_map(|(key, a, b)| json!([a, { key: b }]))
    })
}

proptest! {
    #[test]
    fn pretty_text_becomes_compact_text(value in values()) {
        let pretty = format!("{value:#}").replace('é', r"\u00e9");
        prop_assert_eq!(compacted(&pretty).ok(), Some(value.to_string().into()));
    }

    #[test]
    fn invalid_text_does_not_panic(text in r#"[ "\\/u0\[\]{}]*"#) {
        prop_assert!(compacted(&text).ok().is_none_or(|compact| compact.len() <= text.len()));
    }
}

fn below(random: &SeededRandom, limit: usize) -> usize {
    random.next_u64() as usize % limit
}

fn text(random: &SeededRandom) -> String {
    let letters = ['{', '}', '[', '"', '\\', ' ', '\n', 'a', 'é'];
    (0..below(random, 6)).map(|_| letters[below(random, letters.len())]).collect()
}

fn object(random: &SeededRandom, depth: usize) -> Value {
    let value = || match below(random, if depth == 0 { 2 } else { 4 }) {
        0 => Value::from(text(random)),
        1 => Value::from(below(random, 100)),
        2 => Value::Array(vec![object(random, depth - 1), Value::Null]),
        _ => object(random, depth - 1),
    };
    (0..below(random, 4)).map(|_| (text(random), value())).collect()
}

#[test]
fn random_objects_are_found_wherever_the_pieces_end() {
    for seed in 0..500 {
        let random = SeededRandom::new(seed);
        let objects: Vec<_> = (0..4).map(|_| format!("{:#}", object(&random, 3))).collect();
        let input = objects.concat();
        let mut splitter = Splitter::default();
        let mut found = Vec::new();
        let mut start = 0;
        let mut position = 0;
        while position < input.len() {
            let limit = input.len().min(position + 1 + below(&random, 20));
            let end = splitter.find_end(&input.as_bytes()[position..limit]);
            position = end.map_or(limit, |length| position + length);
            if end.is_some() {
                found.push(&input[std::mem::replace(&mut start, position)..position]);
            }
        }
        assert_eq!(found, objects, "seed {seed}");
    }
}

#[test]
fn random_text_ends_only_at_a_closing_brace() {
    for seed in 0..500 {
        let random = SeededRandom::new(seed);
        let input: String = (0..10).map(|_| text(&random)).collect();
        let end = Splitter::default().find_end(input.as_bytes());
        assert!(end.is_none_or(|end| input[..end].ends_with('}')), "seed {seed}");
    }
}
