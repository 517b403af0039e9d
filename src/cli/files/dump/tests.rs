use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Parser;
use highwater_cli_base::CommandError;
use highwater_env::{Disk, FileSystem, OpenMode, Random, SeededRandom};
use highwater_records::batch::set_offset_and_epoch;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{LeaderEpoch, Offset, Timestamp};

use super::scan::{ScanItem, SegmentScanner};
use super::{DumpArguments, OffsetRange, parse_offset_range, run};

#[derive(Debug, Parser)]
struct Arguments {
    #[command(flatten)]
    dump: DumpArguments,
}

fn dump(path: &Path, flags: &[&str]) -> (String, Result<(), CommandError>) {
    let path = path.to_str().expect("text");
    let arguments = [&["dump", path][..], flags].concat();
    let arguments = Arguments::try_parse_from(arguments).expect("arguments").dump;
    let mut out = Vec::new();
    let result = run(&arguments, &mut out);
    (String::from_utf8(out).expect("text"), result)
}

/// A batch of three records.
fn batch(base: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new(BatchTemplate::default());
    for record in 0..3 {
        let at = Timestamp::new(1_700_000_000_000 + base + record);
        builder.append(at, Some(b"key"), Some(b"value"));
    }
    let mut bytes = builder.build().expect("memory");
    set_offset_and_epoch(&mut bytes, Offset::new(base), LeaderEpoch::new(0));
    bytes
}

fn write(directory: &tempfile::TempDir, name: &str, bytes: &[u8]) -> PathBuf {
    let path = directory.path().join(name);
    let file = Disk.open(&path, OpenMode::CreateOrTruncate).expect("a file");
    file.write_all_at(bytes, 0).expect("the write succeeds");
    path
}

/// The base offsets of the valid batches, and the byte ranges of everything else.
fn scan_bytes(bytes: &[u8]) -> (Vec<i64>, Vec<(u64, u64)>) {
    let directory = tempfile::TempDir::new().expect("a directory");
    let path = write(&directory, "00000000000000000000.log", bytes);
    let file = Disk.open(&path, OpenMode::ReadOnly).expect("the file exists");
    let mut scanner = SegmentScanner::new(file, None).expect("readable");
    let mut valid = Vec::new();
    let mut gaps = Vec::new();
    while let Some(step) = scanner.next().expect("readable") {
        match step {
            ScanItem::Batch { batch, damage: None, .. } => valid.push(batch.offset_field().get()),
            ScanItem::Batch { position, batch, .. } => {
                gaps.push((position, position + batch.bytes().len() as u64));
            }
            ScanItem::Gap { from, to, .. } => gaps.push((from, to)),
            ScanItem::TooLarge { .. } | ScanItem::Growing { .. } => {
                panic!("unexpected oversized or incomplete batch")
            }
        }
    }
    (valid, gaps)
}

#[test]
fn scan_resynchronizes_after_corruption() {
    let whole = [batch(0), batch(3), batch(6), batch(9)].concat();
    let len = batch(0).len();
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x55;
        let (valid, gaps) = scan_bytes(&damaged);
        let hit = (at / len) as i64 * 3;
        // The checksum does not cover the base offset and the leader epoch.
        let in_batch = at % len;
        let is_covered = !(0..8).contains(&in_batch) && !(12..16).contains(&in_batch);
        let others: Vec<i64> = [0, 3, 6, 9].into_iter().filter(|base| *base != hit).collect();
        if is_covered {
            assert_eq!(valid, others, "byte {at}");
            assert_eq!(gaps.len(), 1, "byte {at}: {gaps:?}");
        } else {
            assert!(others.iter().all(|base| valid.contains(base)), "byte {at}: {valid:?}");
        }
    }
}

#[test]
fn bytes_between_batches_are_one_gap() {
    let len = batch(0).len() as u64;
    let garbage = vec![0xa7; 5000];
    let zeros = vec![0; 3000];
    for between in [&garbage, &zeros] {
        let bytes = [batch(0), between.clone(), batch(3)].concat();
        let gap = (len, len + between.len() as u64);
        assert_eq!(scan_bytes(&bytes), (vec![0, 3], vec![gap]));
    }
    let torn = [batch(0), batch(3)[..50].to_vec()].concat();
    assert_eq!(scan_bytes(&torn), (vec![0], vec![(len, len + 50)]));
    assert_eq!(scan_bytes(&[]), (vec![], vec![]));
}

#[test]
fn arbitrary_bytes_in_any_file_type_are_reported_without_a_panic() {
    let seed = 20_261_130;
    println!("seed {seed}");
    let random = SeededRandom::new(seed);
    let names = [
        "00000000000000000000.log",
        "00000000000000000000.index",
        "00000000000000000000.timeindex",
        "00000000000000000000.txnindex",
        "00000000000000000009.snapshot",
        "00000000000000000009-0000000001.checkpoint",
        "leader-epoch-checkpoint",
        "partition.metadata",
        "meta.properties",
        "quorum-state",
        ".kafka_cleanshutdown",
        "recovery-point-offset-checkpoint",
        "what",
    ];
    let directory = tempfile::TempDir::new().expect("a directory");
    for round in 0..40 {
        let words = (0..round * 5).map(|_| random.next_u64().to_le_bytes());
        let mut bytes: Vec<u8> = words.flatten().collect();
        // Also cover valid batches whose records cannot be decoded as the requested type.
        if round % 2 == 0 {
            bytes = [batch(0), bytes, batch(3)].concat();
        }
        for name in names {
            write(&directory, name, &bytes);
        }
        for flags in [&["--records"][..], &["--records", "--json"], &["--verify"]] {
            for decode in ["none", "offsets", "transactions", "share-groups", "metadata"] {
                let flags = [flags, &["--decode", decode]].concat();
                // Most of the files are corrupt. The command must terminate and report an error.
                let (_, result) = dump(directory.path(), &flags);
                assert!(result.is_err() || round < 2, "round {round}");
            }
        }
    }
}

#[test]
fn offset_range_filters_batches_and_records() {
    let directory = tempfile::TempDir::new().expect("a directory");
    let path = write(&directory, "00000000000000000000.log", &[batch(0), batch(3)].concat());
    let (out, _) = dump(&path, &["-r", "--offsets", "4"]);
    assert_eq!(out.matches("  batch ").count(), 1, "{out}");
    assert_eq!(out.matches("    record offset=4 ").count(), 1, "{out}");
    assert_eq!(out.matches("record ").count(), 1, "{out}");
    let (out, _) = dump(&path, &["-r", "--offsets", "1..5"]);
    assert_eq!(out.matches("record ").count(), 4, "{out}");
    let range = |from, to| Ok(OffsetRange { from: Offset::new(from), to: Offset::new(to) });
    assert_eq!(parse_offset_range("7.."), range(7, i64::MAX));
    assert_eq!(parse_offset_range("7"), range(7, 8));
    for wrong in ["", "..", "x", "-1", "1..x"] {
        assert!(parse_offset_range(wrong).is_err(), "{wrong}");
    }
}

#[test]
fn max_bytes_inside_a_batch_is_not_a_problem() {
    let directory = tempfile::TempDir::new().expect("a directory");
    let path = write(&directory, "00000000000000000000.log", &[batch(0), batch(3)].concat());
    let (out, result) = dump(&path, &["--max-bytes", &(batch(0).len() + 10).to_string()]);
    result.expect("nothing is wrong");
    assert_eq!(out.matches("  batch ").count(), 1, "{out}");
    assert!(out.contains("bytes were read"), "{out}");
}

#[test]
fn index_that_disagrees_with_its_segment_is_reported() {
    let directory = tempfile::TempDir::new().expect("a directory");
    write(&directory, "00000000000000000000.log", &[batch(0), batch(3), batch(6)].concat());
    let position = batch(0).len() as u32;
    let offsets = |offset: u32, position: u32| {
        let bytes = [offset.to_be_bytes(), position.to_be_bytes()].concat();
        let path = write(&directory, "00000000000000000000.index", &bytes);
        dump(&path, &["--verify"]).1.is_ok()
    };
    assert!(offsets(5, position), "the batch at {position} ends with 5");
    assert!(!offsets(4, position) && !offsets(5, position + 1) && !offsets(9, 100_000));
    let times = |timestamp: u64, offset: u32| {
        let bytes = [&timestamp.to_be_bytes()[..], &offset.to_be_bytes()].concat();
        let path = write(&directory, "00000000000000000000.timeindex", &bytes);
        dump(&path, &["--verify"]).1.is_ok()
    };
    assert!(times(1_700_000_000_005, 5), "the largest up to offset 5");
    assert!(!times(1_700_000_000_004, 5) && !times(1_700_000_000_005, 4));
}

#[test]
fn append_in_progress_is_not_corruption() {
    let directory = tempfile::TempDir::new().expect("a directory");
    let second = batch(3);
    let path =
        write(&directory, "00000000000000000000.log", &[batch(0), second[..20].to_vec()].concat());
    let file: Arc<dyn highwater_env::File> =
        Disk.open(&path, OpenMode::Existing).expect("the file exists");
    let mut scanner = SegmentScanner::new(file.clone(), None).expect("readable");
    assert!(matches!(scanner.next(), Ok(Some(ScanItem::Batch { damage: None, .. }))));
    file.write_all_at(&second[20..], batch(0).len() as u64 + 20).expect("the write succeeds");
    assert!(matches!(scanner.next(), Ok(Some(ScanItem::Growing { .. }))));
    assert!(matches!(scanner.next(), Ok(None)));
}

#[test]
fn missing_path_is_a_usage_error() {
    let error = dump(Path::new("/nowhere/at/all"), &[]).1.expect_err("no such file");
    assert_eq!(error.exit_code(), 2);
    let full = CommandError::from(io::Error::from(io::ErrorKind::StorageFull));
    assert_eq!(full.exit_code(), 1);
}

#[test]
fn records_that_were_cut_from_a_log_are_read_only_if_their_file_is_named() {
    let directory = tempfile::TempDir::new().expect("a directory");
    for (label, is_segment) in [("72", true), ("72.1", true), ("index.0", false)] {
        let name = format!("highwater-cut.a.1-0.00000000000000000003.{label}");
        let (text, result) = dump(&write(&directory, &name, &batch(6)), &["--records"]);
        assert!(result.is_ok() && text.contains("value") == is_segment, "{name}: {text}");
    }
    assert!(!dump(directory.path(), &["--records"]).0.contains("value"));
}
