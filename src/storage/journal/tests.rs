use highwater_env::{Disk, FileSystem, OpenMode, Overlay, Random, SeededRandom};
use highwater_types::{Offset, PartitionIndex, Uuid};

use super::format::{ALIGNMENT, BLOCK_HEADER_LEN};
use super::*;

/// Version 1, written by an independent encoder: two blocks with three batches of 81 bytes.
const FIXTURE: &[u8] = include_bytes!("../../../tests/golden/journal-v1");
const FIXTURE_SALT: u64 = 0x0123_4567_89ab_cdef;
const DIRECTORY: &str = "/in-memory";

#[derive(Debug)]
struct Constant(u64);

impl Random for Constant {
    fn next_u64(&self) -> u64 {
        self.0
    }
}

/// A partition, a segment's base offset, a position and a batch.
type Entry = (i32, i64, u32, Vec<u8>);

fn in_memory() -> Env {
    let files = Arc::new(Overlay::new(Arc::new(Disk)));
    files.create_dir_all(Path::new(DIRECTORY)).unwrap();
    Env { files, ..Env::system() }
}

fn settings(total_bytes: u64) -> JournalSettings {
    let budget = ByteBudget::new(1 << 20);
    JournalSettings { total_bytes, batch_bytes_max: 1 << 20, broker_epoch: 492, budget }
}

fn smallest(env: &Env) -> Journal {
    Journal::new(env, Path::new(DIRECTORY), &settings(1))
}

fn stage(journal: &Journal, (partition, base, position, batch): &Entry) -> bool {
    let location = BatchLocation {
        topic_id: Uuid::from_bytes([1; 16]),
        topic: "orders",
        partition: PartitionIndex::new(*partition),
        segment_base: Offset::new(*base),
        position: *position,
    };
    let (head, rest) = batch.split_at(batch.len() / 2);
    journal.stage(&location, [head, rest])
}

fn numbered(number: u32) -> Entry {
    (0, 0, number, number.to_be_bytes().repeat(100))
}

fn commit(journal: &Journal, numbers: impl IntoIterator<Item = u32>) {
    for number in numbers {
        assert!(stage(journal, &numbered(number)), "{number}");
        journal.commit().unwrap();
    }
}

fn path(slot: usize) -> PathBuf {
    Path::new(DIRECTORY).join(FILE_NAMES[slot])
}

/// Requires that nothing is damaged.
fn try_stored(env: &Env) -> io::Result<Vec<Entry>> {
    let (entries, damage) = read(env)?;
    assert_eq!(damage, None);
    Ok(entries)
}

fn read(env: &Env) -> io::Result<(Vec<Entry>, Option<JournalDamage>)> {
    let JournalFiles { paths, marks, .. } =
        JournalFiles::list(env.files.as_ref(), Path::new(DIRECTORY))?;
    let reader = JournalReader::open(env.files.as_ref(), &paths)?;
    let mut entries = Vec::new();
    let damage = reader.for_each(|at, batch| {
        let mut bytes = Vec::new();
        reader.read(batch, &mut bytes)?;
        entries.push((at.partition.get(), at.segment_base.get(), at.position, bytes));
        Ok(())
    })?;
    let lost = || marks.iter().find_map(|mark| mark.check(Path::new(DIRECTORY), &reader));
    Ok((entries, damage.or_else(lost)))
}

fn stored_numbers(env: &Env) -> Vec<u32> {
    try_stored(env).unwrap().into_iter().map(|entry| entry.2).collect()
}

fn with_file(bytes: &[u8]) -> Env {
    let env = in_memory();
    env.files.open(&path(0), OpenMode::CreateNew).unwrap().write_all_at(bytes, 0).unwrap();
    env
}

fn fixture_entries() -> [Entry; 3] {
    let batch = |at: usize| FIXTURE[at..at + 81].to_vec();
    [(0, 0, 0, batch(83)), (1, 40, 0, batch(207)), (0, 0, 81, batch(ALIGNMENT + 83))]
}

#[test]
fn version_1_is_read_and_written_byte_for_byte() {
    let entries = fixture_entries();
    assert_eq!(try_stored(&with_file(FIXTURE)).unwrap(), entries);

    let env = Env { random: Arc::new(Constant(FIXTURE_SALT)), ..in_memory() };
    let journal = smallest(&env);
    for block in [&entries[..2], &entries[2..]] {
        block.iter().for_each(|entry| assert!(stage(&journal, entry)));
        assert_eq!(journal.commit().unwrap(), ALIGNMENT as u64);
    }
    let mut expected = FIXTURE.to_vec();
    expected.resize(32 << 10, 0);
    assert_eq!(env.files.read(&path(0)).unwrap().unwrap(), expected);
}

#[test]
fn a_later_version_is_an_error() {
    let mut bytes = FIXTURE.to_vec();
    bytes[7] = 2;
    bytes[ALIGNMENT + 7] = 2;
    let error = try_stored(&with_file(&bytes)).unwrap_err().to_string();
    assert!(error.contains("format version 2"), "{error}");
}

#[test]
fn a_torn_block_yields_none_of_its_batches() {
    for len in 0..FIXTURE.len() {
        let whole = [(288, 2), (ALIGNMENT + 164, 1)].into_iter().filter(|(end, _)| len >= *end);
        let count: usize = whole.map(|(_, batches)| batches).sum();
        if len % ALIGNMENT < 300 {
            assert_eq!(
                try_stored(&with_file(&FIXTURE[..len])).unwrap(),
                fixture_entries()[..count]
            );
        }
    }
}

#[test]
fn any_flipped_bit_before_the_last_block_is_reported_and_hides_no_later_block() {
    for bit in 0..288 * 8 {
        let mut bytes = FIXTURE.to_vec();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let (found, damage) = read(&with_file(&bytes)).unwrap();
        assert_eq!(found, fixture_entries()[2..], "bit {bit}");
        let to = ALIGNMENT as u64;
        assert_eq!(damage, Some(JournalDamage::Blocks { path: path(0), from: 0, to }), "bit {bit}");
    }
}

#[test]
fn an_overwritten_first_header_is_reported() {
    let mut bytes = FIXTURE.to_vec();
    bytes[..BLOCK_HEADER_LEN].fill(0x5a);
    let damage = JournalDamage::Header { path: path(0) };
    assert_eq!(read(&with_file(&bytes)).unwrap(), (Vec::new(), Some(damage)));
}

#[test]
fn zeros_at_the_start_are_damage_only_in_a_marked_file() {
    let mark = Path::new(DIRECTORY).join("highwater-journal-exists.v1.0.492.32768");
    let mut zeroed = FIXTURE.to_vec();
    zeroed[..512].fill(0);
    for bytes in [zeroed, Vec::new()] {
        let env = with_file(&bytes);
        assert_eq!(read(&env).unwrap(), (Vec::new(), None));
        env.files.open(&mark, OpenMode::CreateNew).unwrap();
        assert_eq!(read(&env).unwrap().1, Some(JournalDamage::Header { path: path(0) }));
    }
    let env = in_memory();
    commit(&smallest(&env), [0]);
    assert!(env.files.stat(&mark).unwrap().is_some());
}

#[test]
fn a_file_that_is_truncated_anywhere_is_reported_and_keeps_its_other_blocks() {
    for commits in [1, 8, 9, 70] {
        let env = in_memory();
        commit(&Journal::new(&env, Path::new(DIRECTORY), &settings(4 << 20)), 0..commits);
        assert_eq!(stored_numbers(&env), Vec::from_iter(0..commits));
        let file = env.files.open(&path(0), OpenMode::Existing).unwrap();
        let recorded = file.len().unwrap();
        for blocks in (0..commits).rev() {
            // Within a block, and at its start.
            for extra in [100, 0] {
                let found = u64::from(blocks) * ALIGNMENT as u64 + extra;
                file.set_len(found).unwrap();
                let expected = match found {
                    0 => JournalDamage::Header { path: path(0) },
                    _ => JournalDamage::Truncated { path: path(0), found, recorded },
                };
                let (entries, damage) = read(&env).unwrap();
                assert_eq!((entries.len(), damage), (blocks as usize, Some(expected)));
            }
        }
    }
}

#[test]
fn a_file_with_its_length_in_its_name_loses_no_block_silently() {
    let damage_of = |name: &str, bytes: &[u8]| {
        let env = with_file(bytes);
        let named = Path::new(DIRECTORY).join(format!("{name}.bytes-{}", FIXTURE.len()));
        env.files.rename(&path(0), &named).unwrap();
        let reader = JournalReader::open(env.files.as_ref(), &[named]).unwrap();
        reader.for_each(|_, _| Ok(())).unwrap()
    };
    let held = "highwater-journal.held.AQEBAQEBAQEBAQEBAQEBAQ.0.00000000000000000000.0000000000";
    for name in [held, "highwater-journal.deferred.492.0"] {
        assert_eq!(damage_of(name, FIXTURE), None);
        assert!(damage_of(name, &FIXTURE[..ALIGNMENT]).is_some(), "{name}");
        assert!(damage_of(name, &vec![0; FIXTURE.len()]).is_some(), "{name}");
    }
    let mut bytes = FIXTURE.to_vec();
    for position in [ALIGNMENT + 100, 100] {
        bytes[position] ^= 1;
        assert!(damage_of(held, &bytes).is_some(), "byte {position}");
    }
}

#[test]
fn a_crash_while_a_file_is_retired_or_reused_is_no_damage() {
    let env = in_memory();
    let journal = smallest(&env);
    assert!((0..5).all(|number| stage(&journal, &numbered(number))));
    commit(&journal, 5..8);
    let written = env.files.read(&path(0)).unwrap().unwrap();
    journal.checkpoint(CheckpointScope::Everything, || Ok(())).unwrap();
    let retired = env.files.read(&path(0)).unwrap().unwrap();
    assert_eq!(retired[512..], written[512..], "only one sector changes");
    for len in 0..288 {
        let mut bytes = retired.clone();
        bytes[..len].copy_from_slice(&FIXTURE[..len]);
        let found = try_stored(&with_file(&bytes)).unwrap();
        assert!(found.iter().all(|entry| fixture_entries().contains(entry)), "{len} bytes");
    }
}

#[test]
fn a_retirement_that_is_torn_at_any_byte_keeps_all_batches_or_none() {
    for salt in [0, FIXTURE_SALT, u64::MAX] {
        let env = Env { random: Arc::new(Constant(salt)), ..in_memory() };
        let journal = smallest(&env);
        commit(&journal, 0..3);
        let mut bytes = env.files.read(&path(0)).unwrap().unwrap();
        journal.checkpoint(CheckpointScope::Everything, || Ok(())).unwrap();
        let retired = env.files.read(&path(0)).unwrap().unwrap();
        for torn_at in 0..=BLOCK_HEADER_LEN + 8 {
            bytes[..torn_at].copy_from_slice(&retired[..torn_at]);
            let numbers = stored_numbers(&with_file(&bytes));
            assert!(numbers == [0, 1, 2] || numbers.is_empty(), "{salt} {torn_at}: {numbers:?}");
        }
    }
}

#[test]
fn random_entries_with_a_valid_checksum_are_read_within_their_block() {
    let random = SeededRandom::new(25);
    for _ in 0..500 {
        let mut block = FIXTURE[..288].to_vec();
        for _ in 0..4 {
            block[BLOCK_HEADER_LEN + (random.next_u64() % 248) as usize] = random.next_u64() as u8;
        }
        format::seal_block(&mut block, Generation { broker_epoch: 1, number: 0, salt: 7 });
        let found = try_stored(&with_file(&block)).unwrap();
        assert!(found.iter().map(|entry| entry.3.len()).sum::<usize>() < 248);
    }
}

#[test]
fn staging_stops_while_both_files_are_full_and_no_batch_is_overwritten() {
    let env = in_memory();
    let journal = smallest(&env);
    commit(&journal, 0..16);
    assert!(!stage(&journal, &numbered(16)));
    let failed = journal.checkpoint(CheckpointScope::FullFiles, || Err(io::Error::other("no")));
    assert!(failed.is_err());
    assert!(!stage(&journal, &numbered(16)));
    assert_eq!(stored_numbers(&env), Vec::from_iter(0..16));

    journal.checkpoint(CheckpointScope::FullFiles, || Ok(())).unwrap();
    commit(&journal, 16..18);
    // The first file now has two new blocks, followed by six of its previous generation.
    assert_eq!(stored_numbers(&env), Vec::from_iter(8..18));
    let JournalStats { written_bytes, checkpoints, .. } = journal.stats();
    assert_eq!((written_bytes, checkpoints), (18 * ALIGNMENT as u64, 1));
}

#[test]
fn a_full_checkpoint_retires_staged_batches_and_frees_the_memory() {
    let env = in_memory();
    let settings = settings(1);
    let journal = Journal::new(&env, Path::new(DIRECTORY), &settings);
    commit(&journal, 0..10);
    assert!(stage(&journal, &numbered(10)));
    assert!(settings.budget.used_bytes() > 0);
    journal.checkpoint(CheckpointScope::Everything, || Ok(())).unwrap();
    assert_eq!(settings.budget.used_bytes(), 0);
    assert_eq!(journal.commit().unwrap(), 0);
    assert!(stored_numbers(&env).is_empty());
    commit(&journal, [11]);
    assert_eq!(stored_numbers(&env), [11]);
}

#[test]
fn the_files_never_exceed_the_configured_size() {
    let env = in_memory();
    let journal = smallest(&env);
    let fill_block = || (0..).take_while(|number| stage(&journal, &numbered(*number))).count();
    while fill_block() > 0 {
        journal.commit().unwrap();
    }
    let len = |slot| env.files.stat(&path(slot)).unwrap().unwrap().len_bytes;
    assert!(len(0) + len(1) <= TOTAL_BYTES_MIN);
}

#[test]
fn growing_ahead_of_small_blocks_erases_none_and_stays_within_the_size() {
    let env = in_memory();
    let journal = Journal::new(&env, Path::new(DIRECTORY), &settings(4 << 20));
    let len = || env.files.stat(&path(0)).unwrap().unwrap().len_bytes;
    commit(&journal, 0..70);
    assert_eq!(len(), 512 << 10);
    commit(&journal, 70..300);
    assert!(len() <= 2 << 20);
    assert_eq!(stored_numbers(&env), Vec::from_iter(0..300));
}

#[test]
fn nothing_is_staged_without_memory() {
    let settings = JournalSettings { budget: ByteBudget::new(1024), ..settings(1) };
    let journal = Journal::new(&in_memory(), Path::new(DIRECTORY), &settings);
    assert!(!stage(&journal, &numbered(0)));
}

#[test]
fn after_a_lost_block_commits_fail_until_a_checkpoint() {
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("missing");
    let journal = Journal::new(&Env::system(), &directory, &settings(1));
    assert!(stage(&journal, &numbered(0)));
    assert!(matches!(journal.commit(), Err(CommitError::Suspended)));
    Disk.create_dir_all(&directory).unwrap();
    // Another sync thread may have had batches in that block.
    assert!(matches!(journal.commit(), Err(CommitError::Suspended)));
    assert!(!stage(&journal, &numbered(1)));
    journal.checkpoint(CheckpointScope::Everything, || Ok(())).unwrap();
    commit(&journal, [2]);
    journal.close().unwrap();
    assert_eq!(Disk.list(&directory).unwrap(), []);
}

/// With the default size and memory budget.
fn large(env: &Env) -> (Journal, Arc<ByteBudget>) {
    let budget = ByteBudget::new(16 << 20);
    let settings = JournalSettings { budget: Arc::clone(&budget), ..settings(256 << 20) };
    (Journal::new(env, Path::new(DIRECTORY), &settings), budget)
}

/// Commits blocks of a little more than 1 MiB, each with a batch for every one of `logs`.
fn commit_mebibytes(journal: &Journal, logs: i32, count: u32) {
    for number in 0..count {
        let batch = vec![number as u8; (1 << 20) / logs as usize];
        assert!((0..logs).all(|log| stage(journal, &(log, 0, number, batch.clone()))));
        journal.commit().unwrap();
    }
}

fn is_sealed(journal: &Journal) -> bool {
    journal.writer.lock().sealed.is_some()
}

#[test]
fn a_file_is_sealed_at_a_length_that_follows_the_number_of_logs() {
    for (logs, mebibytes) in [(1, 8), (16, 8), (32, 16)] {
        let (journal, _) = large(&in_memory());
        commit_mebibytes(&journal, logs, mebibytes - 1);
        assert!(!is_sealed(&journal), "{logs} logs");
        commit_mebibytes(&journal, logs, 1);
        assert!(is_sealed(&journal), "{logs} logs");
    }
}

#[test]
fn the_active_file_grows_while_the_checkpoint_of_the_other_is_late() {
    let env = in_memory();
    let (journal, _) = large(&env);
    commit_mebibytes(&journal, 1, 20);
    assert_eq!(stored_numbers(&env), Vec::from_iter(0..20));
}

#[test]
fn a_checkpoint_of_everything_ends_although_commits_fill_each_file_meanwhile() {
    let env = in_memory();
    let (journal, _) = large(&env);
    commit_mebibytes(&journal, 1, 8);
    assert!(stage(&journal, &numbered(99)));
    let mut rounds = 0;
    let sync_logs = || {
        rounds += 1;
        assert!(rounds <= 3, "the checkpoint does not end");
        commit_mebibytes(&journal, 1, 8);
        Ok(())
    };
    journal.checkpoint(CheckpointScope::Everything, sync_logs).unwrap();
    assert!(!stored_numbers(&env).contains(&99));
}

#[test]
fn blocks_of_any_size_are_intact_and_their_memory_is_charged_and_released() {
    let env = in_memory();
    let (journal, budget) = large(&env);
    let lens = [100, 40_000, 40_000, 100, 3 << 20, 5_000, 100];
    let entry = |(number, len): (u32, usize)| (0, 0, number, vec![number as u8 + 1; len]);
    let entries: Vec<Entry> = (0..).zip(lens).map(entry).collect();
    for entry in &entries {
        assert!(stage(&journal, entry));
        journal.commit().unwrap();
    }
    assert!(try_stored(&env).unwrap() == entries);
    assert_eq!(budget.used_bytes(), (4 << 20) + (2 << 20));
    journal.checkpoint(CheckpointScope::Everything, || Ok(())).unwrap();
    assert_eq!(budget.used_bytes(), 0);
}
