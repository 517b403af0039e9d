//! Compares `highwater dump` with Kafka's dump tool: every field that Kafka prints must have the
//! same value here.

mod kafka_format;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use clap::Parser;
use flate2::read::GzDecoder;
use highwater::cli::{self, Arguments, CommandError};
use serde_json::{Value, json};

use crate::support::golden::Golden;

/// JSON output lines, keyed by the path of the dumped file relative to the root.
type Dump = BTreeMap<String, Vec<Value>>;

fn run(arguments: &[&str]) -> (String, Result<(), CommandError>) {
    let arguments = ["highwater", "dump"].iter().chain(arguments);
    let command =
        Arguments::try_parse_from(arguments).expect("arguments").command.expect("a command");
    let mut out = Vec::new();
    let ended = cli::run(command, &mut out);
    (String::from_utf8(out).expect("UTF-8"), ended)
}

/// Dumps a whole directory, including all records.
fn dump(root: &Path, more: &[&str]) -> Dump {
    let path = root.to_str().expect("UTF-8");
    let (out, _) = run(&[&["--records", "--json", "--secrets", path], more].concat());
    let mut dump = Dump::new();
    for line in out.lines() {
        let line: Value = serde_json::from_str(line).expect("JSON");
        let file = Path::new(line["file"].as_str().expect("a file"));
        let file = file.strip_prefix(root).expect("below the root").to_str().expect("UTF-8");
        dump.entry(file.to_owned()).or_default().push(line);
    }
    dump
}

fn gunzip(path: &str) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(path);
    let mut bytes = Vec::new();
    GzDecoder::new(std::fs::File::open(path).expect("golden"))
        .read_to_end(&mut bytes)
        .expect("gzip");
    bytes
}

fn of_kind<'a>(lines: &'a [Value], kind: &str) -> Vec<&'a Value> {
    lines.iter().filter(|line| line["kind"] == kind).collect()
}

/// Returns a key or value in the hex encoding of `segments.json`.
fn hex(line: &Value, name: &str) -> Value {
    use base64::Engine as _;
    let bytes = match (&line[name], &line[format!("{name}Base64")]) {
        (Value::String(text), _) => text.as_bytes().to_vec(),
        (_, Value::String(text)) => {
            base64::engine::general_purpose::STANDARD.decode(text).expect("base64")
        }
        _ => return Value::Null,
    };
    bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>().into()
}

/// Asserts that every batch, and every record of a non-internal topic, matches what Kafka's classes
/// decode.
#[track_caller]
fn batches_and_records_are_kafkas(fixture: &str) {
    let golden = Golden::unpack(fixture, "data.tar.gz");
    let dump = dump(golden.root(), &[]);
    let expected: Value =
        serde_json::from_slice(&gunzip(&format!("{fixture}/segments.json.gz"))).expect("JSON");
    let mut batches = 0;
    for (partition, segments) in expected.as_object().expect("partitions") {
        for segment in segments.as_array().expect("segments") {
            let file = format!("{partition}/{}", segment["file"].as_str().expect("a name"));
            let wanted = segment["batches"].as_array().expect("batches");
            compare_batches(&file, wanted, &of_kind(&dump[&file], "batch"));
            let wanted = wanted.iter().flat_map(|b| b["records"].as_array().into_iter().flatten());
            if !partition.starts_with("__") {
                compare_records(
                    &file,
                    &wanted.collect::<Vec<_>>(),
                    &of_kind(&dump[&file], "record"),
                );
            }
            batches += segment["batches"].as_array().expect("batches").len();
        }
    }
    assert!(batches > 50, "{fixture}: {batches} batches were compared");
}

#[track_caller]
fn compare_batches(file: &str, wanted: &[Value], found: &[&Value]) {
    assert_eq!(found.len(), wanted.len(), "{file}");
    for (wanted, found) in wanted.iter().zip(found) {
        for (name, value) in wanted.as_object().expect("fields") {
            let is_legacy = wanted["magic"] != 2;
            let is_derived = ["records", "leaderEpoch", "baseOffset", "count"]
                .contains(&name.as_str())
                || ![
                    "position",
                    "size",
                    "lastOffset",
                    "magic",
                    "codec",
                    "maxTimestamp",
                    "crc",
                    "valid",
                ]
                .contains(&name.as_str());
            if name == "records" || (is_legacy && is_derived) {
                continue;
            }
            assert_eq!(&found[name], value, "{file} at {}: {name}", wanted["position"]);
        }
    }
}

#[track_caller]
fn compare_records(file: &str, wanted: &[&Value], found: &[&Value]) {
    assert_eq!(found.len(), wanted.len(), "{file}");
    for (wanted, found) in wanted.iter().zip(found) {
        assert_eq!(found["offset"], wanted["offset"], "{file}");
        assert_eq!(found["timestamp"], wanted["timestamp"], "{file} {found}");
        if found["control"].is_null() {
            assert_eq!(hex(found, "key"), wanted["key"], "{file} {found}");
            assert_eq!(hex(found, "value"), wanted["value"], "{file} {found}");
        }
        let headers = wanted.get("headers").and_then(Value::as_array).map_or(0, Vec::len);
        assert_eq!(found["headers"].as_array().map_or(0, Vec::len), headers, "{file} {found}");
    }
}

#[test]
fn batches_and_records_of_4_4_are_kafkas() {
    batches_and_records_are_kafkas("clean-4.4");
}

#[test]
fn batches_and_records_of_3_9_are_kafkas() {
    batches_and_records_are_kafkas("clean-3.9");
}

#[test]
fn batches_and_records_of_a_killed_broker_are_kafkas() {
    batches_and_records_are_kafkas("killed-4.4");
}

#[test]
fn messages_of_the_old_formats_are_kafkas() {
    batches_and_records_are_kafkas("legacy-magic01");
}

/// Asserts that every line of Kafka's dump tool has a counterpart, in the same order.
#[track_caller]
fn what_kafkas_tool_shows_is_shown(fixture: &str, at_least: usize) {
    let golden = Golden::unpack(fixture, "data.tar.gz");
    let dump = dump(golden.root(), &[]);
    let mut compared = 0;
    for (file, wanted) in kafka_format::parse(&gunzip(&format!("{fixture}/dump.txt.gz"))) {
        let found = of_kinds(&dump[&file]);
        assert_eq!(found.len(), wanted.len(), "{file}");
        for (wanted, found) in wanted.iter().zip(found) {
            for (name, value) in wanted.as_object().expect("fields") {
                assert_eq!(&found[name], value, "{file}: {name} of {wanted}\nin {found}");
                compared += 1;
            }
        }
    }
    assert!(compared > at_least, "{fixture}: {compared} fields were compared");
}

fn of_kinds(lines: &[Value]) -> Vec<&Value> {
    let shown = ["batch", "record", "entry", "aborted", "producer"];
    lines.iter().filter(|line| shown.iter().any(|kind| line["kind"] == *kind)).collect()
}

#[test]
fn what_kafkas_tool_shows_of_4_4_is_shown() {
    what_kafkas_tool_shows_is_shown("clean-4.4", 20_000);
}

#[test]
fn what_kafkas_tool_shows_of_3_9_is_shown() {
    what_kafkas_tool_shows_is_shown("clean-3.9", 20_000);
}

#[test]
fn what_kafkas_tool_shows_of_the_old_formats_is_shown() {
    what_kafkas_tool_shows_is_shown("legacy-magic01", 1_000);
}

/// The expected numbers come from Kafka's `IntegerDecoder` and `LongDecoder`.
#[test]
fn keys_and_values_are_numbers_where_that_is_said() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let record = |file: &str, offset: i64, more: &[&str]| {
        let found = dump(&golden.root().join(file), more).remove("").expect("the file");
        let records = of_kind(&found, "record");
        (*records.iter().find(|record| record["offset"] == offset).expect("the record exists"))
            .clone()
    };
    let segment = "segments-0/00000000000000000148.log";
    assert_eq!(record(segment, 148, &["--key-type", "int"])["key"], 1_798_386_744);
    assert_eq!(record(segment, 199, &["--key-type", "int"])["key"], 1_798_388_025);
    assert_eq!(
        record(segment, 199, &["--value-type", "int"])["key"],
        "k199",
        "--value-type does not affect keys"
    );
    let eight = record("codecs-0/00000000000000000000.log", 31, &["--key-type", "long"]);
    assert_eq!(eight["key"], 8_317_692_697_351_105_841_i64);
    let four = record(segment, 199, &["--key-type", "long"]);
    assert_eq!(four["key"], "k199", "four bytes do not decode as a long");
    let offsets = "__consumer_offsets-3/00000000000000000000.log";
    let four = record(offsets, 33, &["--decode", "none", "--value-type", "int"]);
    assert_eq!(four["value"], 256);
}

/// The two options are commonly passed together to Kafka's tool.
#[test]
fn kafkas_two_options_for_records_mean_the_same_also_together() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let path = golden.root().join("segments-0");
    let path = path.to_str().expect("UTF-8");
    let (records, ended) = run(&["-r", path]);
    ended.expect("the dump succeeds");
    assert!(records.contains("record offset=199"));
    for options in [
        &["--print-data-log"][..],
        &["--deep-iteration"],
        &["--deep-iteration", "--print-data-log"],
        &["--deep-iteration", "--print-data-log", "-r"],
    ] {
        let (found, ended) = run(&[options, &[path]].concat());
        ended.expect("the dump succeeds");
        assert_eq!(found, records, "{options:?}");
    }
}

#[test]
fn nothing_is_wrong_with_what_kafka_left_behind() {
    for fixture in ["clean-4.4", "clean-4.3", "clean-3.9", "legacy-magic01"] {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        let (out, ended) = run(&["--verify", golden.root().to_str().expect("UTF-8")]);
        assert_eq!(out, "", "{fixture}");
        ended.expect(fixture);
    }
}

/// Covers the damage in `torn-4.4` that is detectable from the files alone.
#[test]
fn every_damage_is_found_where_it_is() {
    let golden = Golden::unpack("torn-4.4", "data.tar.gz");
    let root = golden.root();
    let (out, ended) = run(&["--verify", "--json", root.to_str().expect("UTF-8")]);
    assert_eq!(ended.expect_err("damage").exit_code(), 1);
    let problems: Vec<Value> =
        out.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    let at = |partition: &str, name: &str| -> Vec<Option<u64>> {
        let file = root.join(partition).join(name);
        let of_file = |p: &&Value| p["kind"] == "problem" && p["file"] == json!(file.to_str());
        problems.iter().filter(of_file).map(|problem| problem["position"].as_u64()).collect()
    };
    let first = "00000000000000000000.log";
    assert_eq!(at("idempotent-0", first), [Some(6878)], "a truncated last batch");
    assert_eq!(at("idempotent-1", first), [Some(6817)], "garbage after the last batch");
    assert_eq!(at("three-0", first), [Some(732)], "zeros after the last batch");
    assert_eq!(at("plain-0", first), [Some(72)], "a bit in the middle");
    assert_eq!(at("txn-0", "00000000000000000070.log").len(), 1, "a bit in the last batch");
    assert_eq!(
        at("timed-0", first),
        [Some(98)],
        "a bit in a base offset, which no checksum covers"
    );
    assert!(
        !at("segments-0", "00000000000000000000.index").is_empty(),
        "entries past the end of the log"
    );
    assert_eq!(at("recompressed-0", "00000000000000000000.snapshot"), [None]);
    assert_eq!(at("three-1", "00000000000000000000.index").len(), 1, "the log file is missing");
}
