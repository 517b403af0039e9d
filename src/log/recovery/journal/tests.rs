use highwater_env::{Disk, OpenMode, Overlay};
use highwater_records::format::partition_metadata;
use highwater_records::test_bytes::{COMMIT_MARKER, TWO_RECORDS, from_hex};
use highwater_types::{PartitionIndex, TopicName, Uuid};

use super::*;

/// Has offsets 0 to 3 of `orders-0` in two batches, and one batch of `orders-1`.
const JOURNAL: &[u8] = include_bytes!("../../../../tests/golden/journal-v1");
const TOPIC: TopicId = Uuid::from_bytes([1; 16]);
const SEGMENT: &str = "/in-memory/orders-0/00000000000000000000.log";

fn whole_segment() -> Vec<u8> {
    let first = from_hex(TWO_RECORDS);
    let mut second = from_hex(TWO_RECORDS);
    second[7] = 2;
    [first, second].concat()
}

struct History {
    is_stale: bool,
}

impl DirectoryHistory for History {
    fn was_used_since(&self, broker_epoch: i64) -> bool {
        self.is_stale && broker_epoch == 492
    }

    fn is_last_broker(&self, broker_epoch: i64) -> bool {
        broker_epoch == 492
    }

    fn was_last_used_by_kafka(&self) -> bool {
        self.is_stale
    }

    fn is_assigned(&self, partition: &TopicPartition, _: TopicId) -> bool {
        partition.to_string() == "orders-0"
    }
}

/// A log directory with the journal.
struct Directory(Arc<dyn FileSystem>);

impl Directory {
    fn new() -> Self {
        let directory = Self::without_manifest();
        let manifest = Manifest::load(&directory.0, Path::new("/in-memory")).unwrap();
        let topic = TopicName::new("orders").unwrap();
        let partition = TopicPartition { topic, partition: PartitionIndex::new(0) };
        manifest.record(TOPIC, &[partition]).unwrap();
        directory
    }

    fn without_manifest() -> Self {
        let directory = Self(Arc::new(Overlay::new(Arc::new(Disk))));
        directory.write("/in-memory/highwater-journal.1", JOURNAL);
        directory
    }

    fn write(&self, path: &str, bytes: &[u8]) {
        self.0.create_dir_all(Path::new(path).parent().unwrap()).unwrap();
        let file = self.0.open(Path::new(path), OpenMode::CreateOrTruncate).unwrap();
        file.write_all_at(bytes, 0).unwrap();
    }

    fn with_log(self, topic: TopicId, segment: &[u8]) -> Self {
        self.write("/in-memory/orders-0/partition.metadata", &partition_metadata::encode(topic));
        self.write(SEGMENT, segment);
        self
    }

    /// Returns the number of restored batches and the segment afterwards.
    fn replay(&self, is_stale: bool) -> (u64, Vec<u8>) {
        let journal = StoredJournal {
            files: &self.0,
            directory: Path::new("/in-memory"),
            history: &History { is_stale },
        };
        let predicted = journal.count_lacking().unwrap();
        let restored = journal.replay().unwrap();
        assert_eq!(predicted, restored);
        (restored, self.0.read(Path::new(SEGMENT)).unwrap().unwrap_or_default())
    }

    fn files(&self) -> Vec<String> {
        let names =
            self.0.list(Path::new("/in-memory")).unwrap().into_iter().map(|entry| entry.name);
        let names =
            names.filter(|name| name != "orders-0" && name != "highwater-partition-manifest");
        let mut names = Vec::from_iter(names);
        names.sort();
        names
    }
}

fn replay(topic: TopicId, segment: &[u8], is_stale: bool) -> (u64, Vec<u8>) {
    Directory::new().with_log(topic, segment).replay(is_stale)
}

#[test]
fn short_zeroed_and_overwritten_segments_are_restored() {
    let whole = whole_segment();
    assert_eq!(replay(TOPIC, &whole, false), (0, whole.clone()));
    for at in 0..whole.len() {
        assert_eq!(replay(TOPIC, &whole[..at], false).1, whole, "ends at {at}");
        for filler in [0, 0x5a] {
            let mut damaged = whole.clone();
            damaged[at..].fill(filler);
            assert_eq!(replay(TOPIC, &damaged, false).1, whole, "{filler} from {at}");
        }
    }
}

#[test]
fn any_flipped_bit_is_restored_even_outside_the_checksum() {
    let whole = whole_segment();
    for (at, bit) in (0..whole.len()).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut damaged = whole.clone();
        damaged[at] ^= 1 << bit;
        assert_eq!(replay(TOPIC, &damaged, false), (1, whole.clone()), "bit {bit} of byte {at}");
    }
}

#[test]
fn nothing_is_replayed_into_another_topic_or_after_another_broker() {
    assert_eq!(replay(Uuid::from_bytes([2; 16]), &[], false), (0, Vec::new()));
    assert_eq!(replay(TOPIC, &[], true), (0, Vec::new()));
}

#[test]
fn a_different_valid_batch_is_never_overwritten_or_continued() {
    let other = from_hex(COMMIT_MARKER);
    for segment in [other.clone(), [from_hex(TWO_RECORDS), other].concat()] {
        assert_eq!(replay(TOPIC, &segment, false), (0, segment));
    }
}

#[test]
fn a_stale_journal_is_saved_only_if_the_logs_lack_its_batches() {
    let saved = ["highwater-cut.highwater-journal.1.0"];
    for (segment, left) in
        [(whole_segment(), &[][..]), (Vec::new(), &saved), (from_hex(COMMIT_MARKER), &saved)]
    {
        let directory = Directory::new().with_log(TOPIC, &segment);
        assert_eq!(directory.replay(true), (0, segment));
        assert_eq!(directory.files(), left);
    }
}

#[test]
fn batches_of_a_missing_or_replaced_log_are_held_until_it_is_back() {
    for directory in [Directory::new(), Directory::new().with_log(Uuid::from_bytes([2; 16]), &[])] {
        for _ in 0..2 {
            assert_eq!(directory.replay(false), (0, Vec::new()));
            let held = "highwater-journal.held.AQEBAQEBAQEBAQEBAQEBAQ.0.00000000000000000000.0000000000.bytes-4096";
            assert_eq!(directory.files(), [held, highwater_storage::JOURNAL_GUARD]);
        }
        let directory = directory.with_log(TOPIC, &[]);
        assert_eq!(directory.replay(false), (2, whole_segment()));
        assert_eq!(directory.files(), [""; 0]);
    }
}

#[test]
fn a_missing_log_that_was_never_listed_is_created_unless_another_broker_has_run() {
    let directory = Directory::without_manifest();
    assert_eq!(directory.replay(false), (2, whole_segment()));
    let topic = crate::topic_id_in(directory.0.as_ref(), Path::new("/in-memory/orders-0"));
    assert_eq!(topic.unwrap(), Some(TOPIC));
    assert_eq!(directory.files(), [""; 0], "a log that is not assigned is not created");

    let directory = Directory::without_manifest();
    assert_eq!(directory.replay(true), (0, Vec::new()));
    assert_eq!(directory.files(), ["highwater-cut.highwater-journal.1.0"]);
}

#[test]
fn batches_of_a_segment_that_the_log_does_not_have_are_dropped() {
    let directory = Directory::new().with_log(TOPIC, &[]);
    let later = Path::new("/in-memory/orders-0/00000000000000000004.log");
    directory.0.rename(Path::new(SEGMENT), later).unwrap();
    assert_eq!(directory.replay(false), (0, Vec::new()));
    assert_eq!(directory.files(), [""; 0]);
}

#[test]
fn a_deferred_journal_is_replayed_only_into_the_logs_that_are_marked() {
    let mark = "/in-memory/highwater-journal.held.AQEBAQEBAQEBAQEBAQEBAQ.0.deferred.400";
    for (is_marked, expected) in [(true, (2, whole_segment())), (false, (0, Vec::new()))] {
        let directory = Directory::new().with_log(TOPIC, &[]);
        let deferred = Path::new("/in-memory/highwater-journal.deferred.400.1");
        directory.0.rename(Path::new("/in-memory/highwater-journal.1"), deferred).unwrap();
        if is_marked {
            directory.write(mark, &[]);
        }
        assert_eq!(directory.replay(false), expected);
        assert_eq!(directory.files(), [""; 0]);
    }
}
