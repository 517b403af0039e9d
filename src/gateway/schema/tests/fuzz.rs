//! Mutates valid schemas and records. Nothing may panic, and whatever is accepted must be
//! consistent. `HIGHWATER_TEST_SEED` and `FUZZ_ROUNDS` change the run.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::super::PANICKED;
use super::*;

const JSON_SCHEMA: &str = r##"{"$id":"http://a/b.json","type":["object","null"],"required":["a"],
    "definitions":{"n":{"$id":"#n","type":"number","minimum":1,"multipleOf":0.01}},
    "properties":{"a":{"items":[{"$ref":"#n"},{"enum":[1,"x"]}],"additionalItems":{"$ref":"#"}},
    "b":{"oneOf":[{"format":"email","pattern":"^\\w+@"},{"not":{"type":"string"}}]}},
    "patternProperties":{"^x":{"allOf":[{"$ref":"#/definitions/n"},true]}},
    "dependencies":{"a":["b"],"b":{"if":{"const":1},"else":{"minProperties":1}}},
    "additionalProperties":false}"##;
const JSON_RECORD: &str = r#"{"a":[1.25,"x",null],"b":"u@example.com","x1":2}"#;
const LEGACY_JSON: &str = r#"{"a":1,"next":{"b":[1.5,"NaN"]}}"#;

#[test]
fn avro() {
    fuzz(Format::Avro, avro::ORDER, avro::ORDER_JSON);
}

#[test]
fn json() {
    fuzz(Format::Json, JSON_SCHEMA, JSON_RECORD);
}

#[test]
fn proto3() {
    fuzz(Format::Protobuf, protobuf::ORDER, protobuf::ORDER_JSON);
}

#[test]
fn proto2() {
    fuzz(Format::Protobuf, protobuf::LEGACY, LEGACY_JSON);
}

pub(super) fn setting(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |of| of.parse().unwrap())
}

fn fuzz(format: Format, text: &str, record: &str) {
    let mut random = Random::seeded();
    let original = parse(format, text);
    let payload = original.encode(record, None).unwrap();
    let shown = readable::show(&original, &payload).unwrap();
    let descriptor = original.serialized().map(|base64| STANDARD.decode(base64).unwrap());
    let mut accepted = 0;
    for round in 0..setting("FUZZ_ROUNDS", 150) {
        let mutant = match &descriptor {
            Some(bytes) if round % 2 == 0 => STANDARD.encode(random.mutate_bytes(bytes)),
            _ => random.mutate_tokens(text),
        };
        let schema = no_panic(Schema::parse(format, &mutant, &[]), &mutant);
        if let Some(schema) = &schema {
            accepted += 1;
            check_texts(schema, &mutant);
            schema.incompatibilities(&original, Strictness::Strict);
            original.incompatibilities(schema, Strictness::Strict);
            no_panic(schema.example(0), schema);
        }
        for schema in schema.iter().chain([&original]) {
            check_payload(schema, &payload);
            check_payload(schema, &random.mutate_bytes(&payload));
            let json = random.mutate_tokens(record);
            if let Some(payload) = no_panic(schema.encode(&json, None), &(schema, &json)) {
                schema.decode(&payload).unwrap();
            }
            let json = random.mutate_tokens(&shown);
            if let Some(payload) = no_panic(readable::store(schema, &json), &(schema, &json)) {
                readable::show(schema, &payload).unwrap();
            }
        }
    }
    assert!(accepted >= 5, "only {accepted} mutants were schemas");
}

fn check_texts(schema: &Schema, input: &str) {
    let again = parse(schema.format(), schema.canonical());
    assert_eq!(again.canonical(), schema.canonical(), "{input}");
    let normalized = parse(schema.format(), schema.normalized());
    assert_eq!(normalized.normalized(), schema.normalized(), "{input}");
    for found in [findings(&normalized, schema), findings(schema, &normalized)] {
        // As in Java, an Avro record cannot read itself if an alias names another of its fields.
        assert!(found.is_empty() || found.contains("/aliases"), "{found}: {input}");
    }
}

fn check_payload(schema: &Schema, payload: &[u8]) {
    if let Some(json) = no_panic(schema.decode(payload), &(schema, payload)) {
        serde_json::from_str::<serde::de::IgnoredAny>(&json).unwrap();
    }
    if let Some(json) = no_panic(readable::show(schema, payload), &(schema, payload)) {
        serde_json::from_str::<serde::de::IgnoredAny>(&json).unwrap();
        no_panic(readable::store(schema, &json), &(schema, &json));
    }
}

fn no_panic<T>(result: Result<T, impl ToString>, input: &impl std::fmt::Debug) -> Option<T> {
    result.map_err(|error| assert_ne!(error.to_string(), PANICKED, "{input:?}")).ok()
}

/// SplitMix64.
pub(super) struct Random(u64);

impl Random {
    pub(super) fn seeded() -> Self {
        let seed = setting("HIGHWATER_TEST_SEED", 1);
        println!("HIGHWATER_TEST_SEED={seed}");
        Self(seed)
    }

    pub(super) fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) as usize % bound
    }

    pub(super) fn mutate_bytes(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        for _ in 0..=self.below(2) {
            let at = self.below(bytes.len());
            match self.below(6) {
                0 => bytes.truncate(at + 1),
                1 => bytes.insert(at, 0xff),
                2 => bytes[at] = bytes[self.below(bytes.len())],
                _ => bytes[at] ^= 1 << self.below(8),
            }
        }
        bytes
    }

    /// Mostly replaces a word with another one, which often keeps the syntax valid.
    pub(super) fn mutate_tokens(&mut self, text: &str) -> String {
        const ODD: [&str; 8] = ["", "0", "-1", "2147483647", "1e999", ".", "é", "\\u0000"];
        let characters: Vec<char> = text.chars().collect();
        let tokens = characters.chunk_by(|a, b| a.is_alphanumeric() && b.is_alphanumeric());
        let mut tokens: Vec<String> = tokens.map(String::from_iter).collect();
        let is_word = |&at: &usize| tokens[at].starts_with(char::is_alphanumeric);
        let words: Vec<usize> = (0..tokens.len()).filter(is_word).collect();
        for _ in 0..=self.below(2) {
            let word = words[self.below(words.len())];
            let other = words[self.below(words.len())];
            let token = self.below(tokens.len());
            let another = self.below(tokens.len());
            match self.below(6) {
                0 => tokens[word] = ODD[self.below(ODD.len())].to_owned(),
                1 => tokens[token] = tokens[another].clone(),
                _ => tokens[word] = tokens[other].clone(),
            }
        }
        tokens.concat()
    }
}
