//! Compares `highwater dump` with Kafka's dump tool: every field that Kafka prints must have the
//! same value here.

mod kafka_format;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use flate2::read::GzDecoder;
use highwater_cli::{CommandError, CommandLine};
use serde_json::{Value, json};

use crate::support::golden::Golden;

/// JSON output lines, keyed by the path of the dumped file relative to the root.
type Dump = BTreeMap<String, Vec<Value>>;

fn run(arguments: &[&str]) -> (String, Result<(), CommandError>) {
    let arguments = [&["highwater", "dump"], arguments].concat();
    let command =
        CommandLine::try_parse_from(&arguments).expect("arguments").command.expect("a command");
    let mut out = Vec::new();
    let result = command.run(&mut out);
    (String::from_utf8(out).expect("UTF-8"), result)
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
fn assert_batches_match_kafka(fixture: &str) {
    let golden = Golden::unpack(fixture, "data.tar.gz");
    let dump = dump(golden.root(), &[]);
    let expected: Value =
        serde_json::from_slice(&gunzip(&format!("{fixture}/segments.json.gz"))).expect("JSON");
    let mut batches = 0;
    for (partition, segments) in expected.as_object().expect("partitions") {
        for segment in segments.as_array().expect("segments") {
            let file = format!("{partition}/{}", segment["file"].as_str().expect("a name"));
            let kafka = segment["batches"].as_array().expect("batches");
            compare_batches(&file, kafka, &of_kind(&dump[&file], "batch"));
            let kafka = kafka.iter().flat_map(|b| b["records"].as_array().into_iter().flatten());
            if !partition.starts_with("__") {
                compare_records(
                    &file,
                    &kafka.collect::<Vec<_>>(),
                    &of_kind(&dump[&file], "record"),
                );
            }
            batches += segment["batches"].as_array().expect("batches").len();
        }
    }
    assert!(batches > 50, "{fixture}: {batches} batches were compared");
}

#[track_caller]
fn compare_batches(file: &str, kafka: &[Value], found: &[&Value]) {
    assert_eq!(found.len(), kafka.len(), "{file}");
    for (kafka, found) in kafka.iter().zip(found) {
        for (name, value) in kafka.as_object().expect("fields") {
            let is_legacy = kafka["magic"] != 2;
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
            assert_eq!(&found[name], value, "{file} at {}: {name}", kafka["position"]);
        }
    }
}

#[track_caller]
fn compare_records(file: &str, kafka: &[&Value], found: &[&Value]) {
    assert_eq!(found.len(), kafka.len(), "{file}");
    for (kafka, found) in kafka.iter().zip(found) {
        assert_eq!(found["offset"], kafka["offset"], "{file}");
        assert_eq!(found["timestamp"], kafka["timestamp"], "{file} {found}");
        if found["control"].is_null() {
            assert_eq!(hex(found, "key"), kafka["key"], "{file} {found}");
            assert_eq!(hex(found, "value"), kafka["value"], "{file} {found}");
        }
        let headers = kafka.get("headers").and_then(Value::as_array).map_or(0, Vec::len);
        assert_eq!(found["headers"].as_array().map_or(0, Vec::len), headers, "{file} {found}");
    }
}

#[test]
fn batches_and_records_match_kafka_4_4() {
    assert_batches_match_kafka("clean-4.4");
}

#[test]
fn batches_and_records_match_kafka_3_9() {
    assert_batches_match_kafka("clean-3.9");
}

#[test]
fn batches_and_records_of_a_killed_broker_match_kafka() {
    assert_batches_match_kafka("killed-4.4");
}

#[test]
fn legacy_messages_match_kafka() {
    assert_batches_match_kafka("legacy-magic01");
}

/// Asserts that every line of Kafka's dump tool has a counterpart, in the same order.
#[track_caller]
fn assert_matches_kafka_dump(fixture: &str, at_least: usize) {
    let golden = Golden::unpack(fixture, "data.tar.gz");
    let dump = dump(golden.root(), &[]);
    let mut compared = 0;
    for (file, kafka) in kafka_format::parse(&gunzip(&format!("{fixture}/dump.txt.gz"))) {
        let found = of_kinds(&dump[&file]);
        assert_eq!(found.len(), kafka.len(), "{file}");
        for (kafka, found) in kafka.iter().zip(found) {
            for (name, value) in kafka.as_object().expect("fields") {
                assert_eq!(&found[name], value, "{file}: {name} of {kafka}\nin {found}");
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
fn output_covers_the_dump_tool_of_kafka_4_4() {
    assert_matches_kafka_dump("clean-4.4", 20_000);
}

#[test]
fn output_covers_the_dump_tool_of_kafka_3_9() {
    assert_matches_kafka_dump("clean-3.9", 20_000);
}

#[test]
fn output_covers_kafkas_dump_tool_for_legacy_messages() {
    assert_matches_kafka_dump("legacy-magic01", 1_000);
}

/// The expected numbers come from Kafka's `IntegerDecoder` and `LongDecoder`.
#[test]
fn key_type_and_value_type_decode_numbers() {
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
fn print_data_log_and_deep_iteration_are_aliases_of_records() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let path = golden.root().join("segments-0");
    let path = path.to_str().expect("UTF-8");
    let (records, result) = run(&["-r", path]);
    result.expect("the dump succeeds");
    assert!(records.contains("record offset=199"));
    for options in [
        &["--print-data-log"][..],
        &["--deep-iteration"],
        &["--deep-iteration", "--print-data-log"],
        &["--deep-iteration", "--print-data-log", "-r"],
    ] {
        let (found, result) = run(&[options, &[path]].concat());
        result.expect("the dump succeeds");
        assert_eq!(found, records, "{options:?}");
    }
}

#[test]
fn verify_accepts_undamaged_kafka_directories() {
    for fixture in ["clean-4.4", "clean-4.3", "clean-3.9", "legacy-magic01"] {
        let golden = Golden::unpack(fixture, "data.tar.gz");
        let (out, result) = run(&["--verify", golden.root().to_str().expect("UTF-8")]);
        assert_eq!(out, "", "{fixture}");
        result.expect(fixture);
    }
}

/// Covers the damage in `torn-4.4` that is detectable from the files alone.
#[test]
fn verify_reports_the_position_of_each_corruption() {
    let golden = Golden::unpack("torn-4.4", "data.tar.gz");
    let root = golden.root();
    let (out, result) = run(&["--verify", "--json", root.to_str().expect("UTF-8")]);
    assert_eq!(result.expect_err("damage").exit_code(), 1);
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
