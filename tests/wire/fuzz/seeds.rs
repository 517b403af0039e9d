//! The seed corpus: Apache Kafka's files, batches in every codec, and requests of real clients.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use highwater_config::{Codec, TimestampType};
use highwater_records::batch::{BatchHeader, HEADER_LEN, compute_crc, crc32c};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_records::record::Records;
use highwater_records::scan::{MAGIC_END, scan};
use highwater_types::{ProducerEpoch, ProducerId, Timestamp};

use super::harness::Seed;
use crate::peer::{api, request};

const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// The maximum size of a seed file.
const FILE_LEN_MAX: u64 = 64 << 10;

fn no_repair(_: &mut [u8]) {}

fn seeds(inputs: impl IntoIterator<Item = Vec<u8>>, repair: fn(&mut [u8])) -> Vec<Seed> {
    inputs.into_iter().map(|bytes| Seed { bytes, repair }).collect()
}

fn golden_root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden")
}

fn files(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).expect("a fixture") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            files(&path, found);
        } else if path.metadata().expect("readable").len() <= FILE_LEN_MAX {
            found.push(path);
        }
    }
}

fn golden_files(suffix: &str) -> Vec<Vec<u8>> {
    let mut paths = Vec::new();
    files(&golden_root().join("raw"), &mut paths);
    // Directory order depends on the file system, and cases must not.
    paths.sort();
    paths.retain(|path| path.to_string_lossy().ends_with(suffix));
    paths.iter().map(|path| std::fs::read(path).expect("readable")).collect()
}

/// Kafka's files whose path ends with `suffix`.
pub fn golden(suffix: &str) -> Vec<Seed> {
    let repair = if suffix == ".snapshot" { repair_snapshot } else { no_repair };
    seeds(golden_files(suffix), repair)
}

fn repair_snapshot(bytes: &mut [u8]) {
    if bytes.len() >= 6 {
        let crc = crc32c(&bytes[6..]);
        bytes[2..6].copy_from_slice(&crc.to_be_bytes());
    }
}

/// Kafka's segments in all three message formats.
pub fn logs() -> Vec<Seed> {
    seeds(golden_files(".log"), repair_batch)
}

/// Fixes the length and CRC of the first batch or message and leaves the rest unchanged.
fn repair_batch(bytes: &mut [u8]) {
    if bytes.len() <= MAGIC_END {
        return;
    }
    let claimed = i32::from_be_bytes([bytes[8], bytes[9], bytes[10], bytes[11]]);
    let end = usize::try_from(claimed).map_or(0, |length| length.saturating_add(12));
    let end = if (MAGIC_END + 1..=bytes.len()).contains(&end) { end } else { bytes.len() };
    bytes[8..12].copy_from_slice(&(end as i32 - 12).to_be_bytes());
    if bytes[16] < 2 {
        let crc = crc32fast::hash(&bytes[16..end]);
        bytes[12..16].copy_from_slice(&crc.to_be_bytes());
    } else if end >= HEADER_LEN {
        let crc = compute_crc(&bytes[..end]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    }
}

/// Like `repair_batch`, for the single batch of a Produce request.
fn repair_only_batch(bytes: &mut [u8]) {
    if bytes.len() >= HEADER_LEN {
        let length = (bytes.len() - 12) as i32;
        bytes[8..12].copy_from_slice(&length.to_be_bytes());
        let crc = compute_crc(bytes);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
    }
}

fn batch(codec: Codec, records: usize, value: &[u8]) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchTemplate {
        compression: Compression::default_of(codec),
        timestamp_type: TimestampType::CreateTime,
        producer_id: ProducerId::new(7),
        producer_epoch: ProducerEpoch::new(0),
        base_sequence: 3,
        ..BatchTemplate::default()
    });
    for i in 0..records {
        let headers = [(&b"header"[..], Some(&b"x"[..])), (&b""[..], None)];
        let key = (i % 3 > 0).then_some(&b"key"[..]);
        builder.append_with_headers(Timestamp::new(1_700_000_000_000), key, Some(value), headers);
    }
    builder.build().expect("memory")
}

/// Batches as producers send them.
pub fn batches() -> Vec<Seed> {
    let small = CODECS.map(|codec| batch(codec, 5, b"some value"));
    // Highly compressible batches.
    let large = CODECS.map(|codec| batch(codec, 3, &[b'a'; 5000]));
    seeds(small.into_iter().chain(large), repair_only_batch)
}

/// Records without their batch header.
pub fn records() -> Vec<Seed> {
    let plain = [batch(Codec::None, 5, b"some value"), batch(Codec::None, 1, b"")];
    seeds(plain.map(|batch| batch[HEADER_LEN..].to_vec()), no_repair)
}

/// Records compressed with the codec that has this id, by both Kafka and Highwater.
pub fn compressed(codec: i16) -> Vec<Seed> {
    let logs = golden_files(".log");
    let stored = logs.iter().flat_map(|log| scan(log)).filter_map(|(_, batch)| {
        let header = batch.header().filter(|header| header.attributes & 7 == codec)?;
        debug_assert!(header.records_count > 0);
        Some(batch.bytes()[HEADER_LEN..].to_vec())
    });
    let ours = CODECS[codec as usize];
    let zeros = Compression::default_of(ours).compress(&[0; 100_000]).expect("memory");
    seeds(stored.chain([zeros]), no_repair)
}

/// Messages of magic 0 and 1.
pub fn legacy() -> Vec<Seed> {
    let logs = golden_files(".log");
    let stored = logs.iter().flat_map(|log| scan(log)).filter(|(_, batch)| batch.magic() < 2);
    seeds(stored.map(|(_, batch)| batch.bytes().to_vec()), repair_batch)
}

/// Group coordinator records written by Apache Kafka, encoded as a two-byte key length, key and
/// value.
pub fn group_records() -> Vec<Seed> {
    coordinator_records(include_bytes!("../../golden/groups/records.jsonl.gz"))
}

/// Transaction coordinator records, encoded like [`group_records`].
pub fn transaction_records() -> Vec<Seed> {
    coordinator_records(include_bytes!("../../golden/transactions/records.jsonl.gz"))
}

fn coordinator_records(compressed: &[u8]) -> Vec<Seed> {
    let mut lines = String::new();
    GzDecoder::new(compressed).read_to_string(&mut lines).expect("gzip of text");
    seeds(lines.lines().map(coordinator_record), no_repair)
}

fn coordinator_record(line: &str) -> Vec<u8> {
    let line: serde_json::Value = serde_json::from_str(line).expect("JSON");
    let bytes = |name: &str| line[name].as_str().map(from_hex).unwrap_or_default();
    let key = bytes("key");
    let value = bytes("value");
    let length = u16::try_from(key.len()).expect("a short key");
    [&length.to_be_bytes()[..], &key, &value].concat()
}

/// Values of Kafka's metadata records.
pub fn metadata_records() -> Vec<Seed> {
    seeds(
        metadata_log(|header, _, value| (!header.is_control()).then(|| value.to_vec())),
        no_repair,
    )
}

/// Control records of Kafka's metadata log: the four bytes of the key, then the value.
pub fn metadata_control_records() -> Vec<Seed> {
    let joined = |key: &[u8], value: &[u8]| [key, value].concat();
    seeds(
        metadata_log(|header, key, value| header.is_control().then(|| joined(key, value))),
        no_repair,
    )
}

/// Applies `pick` to the batch header, key and value of each record in Kafka's metadata logs.
fn metadata_log(pick: impl Fn(&BatchHeader, &[u8], &[u8]) -> Option<Vec<u8>>) -> Vec<Vec<u8>> {
    let logs = golden_files("__cluster_metadata-0/00000000000000000000.log");
    let mut picked = Vec::new();
    for (_, batch) in logs.iter().flat_map(|log| scan(log)) {
        let header = header_of(batch.bytes());
        for record in Records::new(&batch.bytes()[HEADER_LEN..], header.records_count) {
            let record = record.expect("a valid record");
            let key = record.key.unwrap_or_default();
            picked.extend(pick(&header, key, record.value.unwrap_or_default()));
        }
    }
    picked
}

/// Metadata snapshots, whose CRCs are fixed after each mutation.
pub fn metadata_snapshots() -> Vec<Seed> {
    seeds(golden_files(".checkpoint"), repair_batches)
}

/// Fixes the CRCs of consecutive magic 2 batches, up to the first implausible length.
fn repair_batches(bytes: &mut [u8]) {
    let mut at = 0;
    while let Some(rest) = bytes.get_mut(at..).filter(|rest| rest.len() > HEADER_LEN) {
        let length = i32::from_be_bytes([rest[8], rest[9], rest[10], rest[11]]);
        let end = usize::try_from(length).map_or(0, |length| length.saturating_add(12));
        if end <= HEADER_LEN || end > rest.len() {
            return;
        }
        let crc = crc32c(&rest[21..end]);
        rest[17..21].copy_from_slice(&crc.to_be_bytes());
        at += end;
    }
}

pub fn properties_files() -> Vec<Seed> {
    let server = include_bytes!("../../../src/config/tests/stock/server.properties");
    let escapes = b"\\\nlisteners = PLAINTEXT://\\\n  [::1]:0\r\nbroker.rack:caf\\u00e9\n! no\nlog.dirs\\\n=/a,/b";
    [&server[..], &escapes[..]].map(|bytes| Seed { bytes: bytes.to_vec(), repair: |_| {} }).into()
}

/// Requests of real clients, including their headers.
pub fn requests() -> Vec<Seed> {
    let quorum = recorded(include_bytes!("../../golden/quorum/steps.jsonl.gz"));
    let share = recorded(include_bytes!("../../golden/share_delivery/steps.jsonl.gz"));
    seeds(captured().into_iter().chain(quorum).chain(share), no_repair)
}

/// Kafka's responses of the APIs that a mirror uses, each after its API key and version.
pub fn responses() -> Vec<Seed> {
    let guarded = crate::captures::all().into_iter().filter_map(|capture| {
        let head = [capture.key, capture.version].map(|number| number as u8);
        let is_guarded =
            highwater_kafka::guard::check_response(capture.key, 0, false, &[], 0).is_some();
        Some([&head[..], &capture.response.filter(|_| is_guarded)?].concat())
    });
    seeds(guarded, no_repair)
}

/// The requests of a recording, each with a header.
fn recorded(compressed: &[u8]) -> Vec<Vec<u8>> {
    let steps = crate::recording::steps(compressed).into_iter();
    steps.map(|step| request(api(step.key), step.version, 1, &step.request)).collect()
}

/// Streams of length-prefixed requests, each preceded by the byte that selects its chunking.
pub fn streams() -> Vec<Seed> {
    let framed = |frame: &Vec<u8>| [&(frame.len() as u32).to_be_bytes()[..], frame].concat();
    let stream = |frames: &[Vec<u8>]| -> Vec<u8> { frames.iter().flat_map(framed).collect() };
    let captured = captured();
    let large = vec![7; 40_000];
    let mixed = stream(&[captured[0].clone(), large, Vec::new(), captured[1].clone()]);
    let streams = captured.chunks(12).map(stream).chain([mixed]);
    let arriving = |(number, stream): (usize, Vec<u8>)| [&[number as u8][..], &stream].concat();
    seeds(streams.enumerate().map(arriving), no_repair)
}

/// Requests of one API.
pub fn requests_of(api_key: i16) -> Vec<Seed> {
    let wanted = api_key.to_be_bytes();
    seeds(captured().into_iter().filter(|frame| frame.starts_with(&wanted)), no_repair)
}

fn captured() -> Vec<Vec<u8>> {
    let mut paths = Vec::new();
    files(&golden_root().join("wire"), &mut paths);
    paths.sort();
    let mut frames = Vec::new();
    for path in paths {
        let mut text = String::new();
        let file = std::fs::File::open(path).expect("readable");
        GzDecoder::new(file).read_to_string(&mut text).expect("JSON lines");
        for line in text.lines() {
            let pair: serde_json::Value = serde_json::from_str(line).expect("JSON");
            frames.push(from_hex(pair["request"].as_str().expect("a frame")));
        }
    }
    frames
}

fn from_hex(text: &str) -> Vec<u8> {
    let digit = |at: usize| u8::from_str_radix(&text[at..at + 2], 16).expect("hex");
    (0..text.len()).step_by(2).map(digit).collect()
}

/// Parses the header of a batch, which must be long enough to have one.
pub fn header_of(batch: &[u8]) -> BatchHeader {
    BatchHeader::parse(batch).expect("a header")
}
