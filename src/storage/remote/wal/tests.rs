//! What a replay adds to the count of failed requests, on a store that is a directory.

use std::sync::Arc;

use highwater_config::StoreUrl;
use highwater_observe::StoreOperation;
use tempfile::TempDir;

use super::replay::PART_BYTES;
use super::{Section, SummaryId, WalId, format, replay};
use crate::remote::Store;

const WAL: WalId = WalId { term: 1, random: 1 };
const SUMMARY: SummaryId = SummaryId { wal: WAL, sequence: 1 };

fn empty_store() -> (TempDir, Arc<Store>) {
    let directory = TempDir::new().unwrap();
    let url = StoreUrl::Directory(directory.path().to_str().unwrap().to_owned());
    (directory, Store::open(&url).unwrap())
}

fn object(name: &str, content_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    format::begin(name, 0, &mut bytes);
    Section::Identity(&vec![0; content_bytes]).encode(&mut bytes);
    format::end(&mut bytes);
    bytes
}

fn put(store: &Store, name: &str, content_bytes: usize) {
    store.put(name, object(name, content_bytes).into()).unwrap();
}

/// Returns the number of sections, unless there is damage.
fn count_sections(store: &Store, confirmed_end: u64) -> Option<usize> {
    let mut sections = 0;
    let replayed = replay(store, SUMMARY, confirmed_end, usize::MAX, &mut |section| {
        section?;
        sections += 1;
        Ok(())
    });
    replayed.ok().map(|_| sections)
}

fn failed_reads(store: &Store) -> u64 {
    store.metrics.failures.of(StoreOperation::Get).get()
}

#[test]
fn reading_beyond_the_end_of_an_object_or_of_the_log_is_no_failure() {
    let (_directory, store) = empty_store();
    put(&store, &SUMMARY.to_string(), PART_BYTES as usize);
    put(&store, &WAL.object(0), 1);
    assert_eq!(count_sections(&store, 1), Some(2));
    assert_eq!(failed_reads(&store), 0);
}

#[test]
fn a_missing_summary_or_acknowledged_object_is_a_failure() {
    let (_directory, store) = empty_store();
    assert_eq!(count_sections(&store, 0), None);
    assert_eq!(failed_reads(&store), 1);
    put(&store, &SUMMARY.to_string(), 1);
    assert_eq!(count_sections(&store, 1), None);
    assert_eq!(failed_reads(&store), 2);
}

#[test]
fn a_missing_part_that_was_read_ahead_is_a_failure_once_it_is_needed() {
    let (_directory, store) = empty_store();
    let name = SUMMARY.to_string();
    let mut truncated = object(&name, PART_BYTES as usize);
    truncated.truncate(PART_BYTES as usize);
    store.put(&name, truncated.into()).unwrap();
    assert_eq!(count_sections(&store, 0), None);
    assert_eq!(failed_reads(&store), 1);
}
