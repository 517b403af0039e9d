//! Flipped bits and lost files on the disk of a stopped broker.
//!
//! Derived files must be rebuilt, and the run continues on the damaged disk. After damage to
//! primary data the broker may refuse to start or return errors, but what it serves must be correct
//! and complete except for the damaged records. The disk is then repaired, and the run resumes from
//! the intact copy.
//!
//! docs/internals/model-test.md lists the damage that is left out because it cannot be detected.

use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Buf;
use highwater_env::FileSystem;

use super::{faults, repair, write_everywhere};
use crate::client::TopicPartition;
use crate::node::{LOG_DIRS, Shutdown};
use crate::support::simulated_disk::SimulatedDisk;
use crate::world::World;
use crate::{oracles, records, trace};

const METADATA_LOG: &str = "__cluster_metadata-0";
const METADATA_SNAPSHOT: &str = ".checkpoint";
/// Not a derived file: it is the evidence of which partitions have had a log.
const MANIFEST: &str = "-manifest";
const COORDINATOR_LOGS: [&str; 2] = ["__consumer_offsets-", "__transaction_state-"];
const JOURNAL_HEADER_LEN: usize = 40;
/// A change in the higher bytes is too large for a gap.
const BASE_OFFSET_LOW_BYTES: Range<usize> = 4..8;
const BINARY_DERIVED_FILES: [&str; 4] = [".index", ".timeindex", ".txnindex", ".snapshot"];
/// Each is a copy of the other.
const LOG_START_FILES: [&str; 2] = ["log-start-offset-checkpoint", "log-start-offsets"];
const TEXT_DERIVED_FILES: [&str; 3] = ["-checkpoint", "partition.metadata", "cleanshutdown"];

#[derive(Clone, Copy, Debug)]
pub enum Damage {
    FlipInDerivedFile,
    LoseDerivedFile,
    FlipInPartitionLog,
    LoseSegment,
    LosePartitionDirectory,
    FlipInMetadataLog,
    FlipInCoordinatorLog,
    LoseCoordinatorDirectory,
    /// A metadata snapshot or a partition manifest.
    FlipInNodeFile,
    /// A log directory, its identity, its manifest, the metadata directory or a metadata snapshot.
    LoseNodeFile,
    FlipInFirstJournalHeader,
    FlipInJournalBlock,
    LoseJournalFile,
}

impl Damage {
    pub const OF_JOURNAL: &[Self] =
        &[Self::FlipInFirstJournalHeader, Self::FlipInJournalBlock, Self::LoseJournalFile];
    pub const OF_OTHER_FILES: &[Self] = &[
        Self::FlipInDerivedFile,
        Self::LoseDerivedFile,
        Self::FlipInPartitionLog,
        Self::LoseSegment,
        Self::LosePartitionDirectory,
        Self::FlipInMetadataLog,
        Self::FlipInCoordinatorLog,
        Self::LoseCoordinatorDirectory,
        Self::FlipInNodeFile,
        Self::LoseNodeFile,
    ];
}

/// The primary data that was damaged.
#[derive(Clone, Copy, Debug)]
pub enum Victim {
    Log(TopicPartition),
    Directory(TopicPartition),
    /// The metadata log, the log of a coordinator, or the journal.
    InternalLog,
    /// `highwater repair` cannot fix this damage.
    Irreparable,
}

/// A valid batch on the disk.
#[derive(Clone, Debug)]
struct StoredBatch {
    file: PathBuf,
    bytes: Range<usize>,
    offsets: Range<i64>,
    is_marker: bool,
}

pub fn run(world: &mut World, shutdown: Shutdown, damage: Damage) {
    let had_io_error = world.node.injected.io_error;
    let ended = faults::shut_down(world, shutdown);
    // Flush and evict the page cache, because damage applies to the device.
    world.node.disk.write_back_all();
    world.node.disk.evict();
    world.ledger.end_producers();
    let intact = (world.node.disk.restarted(), world.ledger.clone());
    let primary = match damage {
        Damage::FlipInDerivedFile => {
            let suffixes = world.pick(&[&BINARY_DERIVED_FILES[..], &LOG_START_FILES]).unwrap();
            flip_in_file(world, suffixes).and(None)
        }
        Damage::LoseDerivedFile => lose_derived_file(world).and(None),
        Damage::FlipInPartitionLog => flip_in_partition_log(world, shutdown),
        Damage::LoseSegment => lose_segment(world, ended == Shutdown::Clean && !had_io_error),
        Damage::LosePartitionDirectory => lose_partition_directory(world, ended),
        Damage::FlipInMetadataLog => {
            let may_be_torn = ended == Shutdown::PowerCut || had_io_error;
            flip_in_metadata_log(world, may_be_torn)
        }
        Damage::FlipInCoordinatorLog => flip_before_last_batch(world, &COORDINATOR_LOGS),
        Damage::LoseCoordinatorDirectory => lose_coordinator_directory(world),
        Damage::FlipInNodeFile => {
            flip_in_file(world, &[METADATA_SNAPSHOT, MANIFEST]).map(|()| Victim::Irreparable)
        }
        Damage::LoseNodeFile => lose_node_file(world),
        Damage::FlipInFirstJournalHeader | Damage::FlipInJournalBlock | Damage::LoseJournalFile => {
            damage_journal(world, damage)
        }
    };
    if let Some(victim) = primary {
        trace::cover("damage to primary data");
        run_damaged(world);
        if !matches!(victim, Victim::Irreparable) {
            repair::run(world, victim);
        }
        trace::detail("back on the intact disk");
        (world.node.disk, world.ledger) = intact;
        world.ledger.apply_retention(world.node.now_ms());
    }
    faults::start(world);
}

/// Runs the broker twice, because the first startup must not destroy the evidence of the damage.
fn run_damaged(world: &mut World) {
    let failures = world.failures;
    let found_by_check = repair::check(world).is_err();
    world.damaged = true;
    world.unreported_damage = Some(trace::warnings());
    for _ in 0..2 {
        crate::mixed_durability::allow_lowered_commits(world);
        match world.node.start() {
            Ok(()) => {
                oracles::audit(world);
                write_everywhere(world);
            }
            Err(error) => {
                trace::detail(format_args!("startup failed: {error}"));
                world.failures += 1;
            }
        }
        // The shutdown of a damaged broker may fail.
        world.node.injected.io_error = true;
        let shutdown = world.pick(&[Shutdown::Clean, Shutdown::Kill, Shutdown::PowerCut]);
        faults::shut_down(world, shutdown.unwrap());
    }
    world.damaged = false;
    assert!(
        found_by_check || world.failures == failures,
        "check missed damage that clients encountered"
    );
}

fn flip_in_file(world: &mut World, suffixes: &[&str]) -> Option<()> {
    let file = world.pick(&non_empty_files(&world.node.disk, suffixes))?;
    let len = world.node.disk.stat(&file).unwrap()?.len_bytes as usize;
    flip(world, &file, 0..len);
    Some(())
}

fn damage_journal(world: &mut World, damage: Damage) -> Option<Victim> {
    let files = non_empty_files(&world.node.disk, &["journal.0", "journal.1"]).into_iter();
    let journals = files.map(|file| (early_journal_blocks(&world.node.disk, &file), file));
    let journals = Vec::from_iter(journals.filter(|(blocks, _)| !blocks.is_empty()));
    let (blocks, file) = world.pick(&journals)?;
    match damage {
        Damage::FlipInFirstJournalHeader => drop(flip(world, &file, 0..JOURNAL_HEADER_LEN)),
        Damage::FlipInJournalBlock => drop(flip(world, &file, world.pick(&blocks)?)),
        _ => lose(world, &file),
    }
    trace::cover("damage to the journal");
    Some(Victim::InternalLog)
}

/// The blocks that a valid one of their generation follows. The last one looks like a torn write.
fn early_journal_blocks(disk: &SimulatedDisk, file: &Path) -> Vec<Range<usize>> {
    const ALIGNMENT: usize = 4096;
    const GENERATION_AND_SALT: Range<usize> = 24..40;
    let bytes = disk.read(file).unwrap().unwrap();
    let mut blocks = Vec::new();
    let mut position = 0;
    while let Some(header) = bytes.get(position..position + JOURNAL_HEADER_LEN)
        && header.starts_with(b"HWJL")
        && header[GENERATION_AND_SALT] == bytes[GENERATION_AND_SALT]
    {
        let end = position + JOURNAL_HEADER_LEN + (&header[12..]).get_u32() as usize;
        if bytes.get(position + 12..end).map(crc32c::crc32c) != Some((&header[8..]).get_u32()) {
            break;
        }
        blocks.push(position..end);
        position = end.next_multiple_of(ALIGNMENT);
    }
    blocks.pop();
    blocks
}

fn lose_derived_file(world: &mut World) -> Option<()> {
    let suffixes =
        world.pick(&[&BINARY_DERIVED_FILES[..], &TEXT_DERIVED_FILES, &LOG_START_FILES])?;
    let file = world.pick(&non_empty_files(&world.node.disk, suffixes))?;
    lose(world, &file);
    Some(())
}

fn flip_in_partition_log(world: &mut World, shutdown: Shutdown) -> Option<Victim> {
    let (at, batches) = pick_partition(world)?;
    let batch = world.pick(&batches)?;
    let (position, bit) = flip(world, &batch.file, batch.bytes.clone());
    let looks_like_a_gap = BASE_OFFSET_LOW_BYTES.contains(&(position - batch.bytes.start))
        && batches.last()?.offsets == batch.offsets
        && !matches!(shutdown, Shutdown::Clean)
        && world.ledger.partition(at).sent.values().any(|sent| sent.may_be_compacted);
    if looks_like_a_gap {
        trace::detail("the bit is flipped back");
        world.node.disk.flip_bit(&batch.file, position, bit);
        return None;
    }
    mark_damaged(world, at, batch.offsets, &batches);
    Some(Victim::Log(at))
}

/// The manifest lists every segment of a log that `was_closed`, unless a cleaning was interrupted.
fn lose_segment(world: &mut World, was_closed: bool) -> Option<Victim> {
    let (at, batches) = pick_partition(world)?;
    let file = world.pick(&batches)?.file;
    let lost: Vec<_> = batches.iter().filter(|batch| batch.file == file).collect();
    lose(world, &file);
    let may_be_cleaned = world.ledger.partition(at).sent.values().any(|sent| sent.may_be_compacted);
    if was_closed && !may_be_cleaned && world.below(2) == 0 {
        let indexes = ["index", "timeindex"].map(|extension| file.with_extension(extension));
        let existing =
            indexes.iter().filter(|index| world.node.disk.stat(index).unwrap().is_some());
        existing.for_each(|index| lose(world, index));
    }
    mark_damaged(world, at, lost.first()?.offsets.start..lost.last()?.offsets.end, &batches);
    Some(Victim::Log(at))
}

/// No record is marked as damaged, because the partition must not be served at all.
fn lose_partition_directory(world: &mut World, ended: Shutdown) -> Option<Victim> {
    let (at, batches) = pick_partition(world)?;
    let directory = batches.first()?.file.parent()?;
    let is_noticed = ended == Shutdown::Kill && has_boot_mark(&world.node.disk, directory);
    if is_noticed || !is_new_log(&world.node.disk, directory) {
        lose(world, directory);
        return Some(Victim::Directory(at));
    }
    // This is no damage: a power cut can do the same, and replay must restore what the ledger has.
    if ended == Shutdown::PowerCut {
        trace::cover("lost directories of new logs");
        lose(world, directory);
    }
    None
}

/// True if the broker will know that the machine has not rebooted.
fn has_boot_mark(disk: &SimulatedDisk, directory: &Path) -> bool {
    let mark = disk.read(&directory.with_file_name(".lock")).unwrap().unwrap_or_default();
    disk.boot_id().is_some_and(|id| mark.ends_with(format!(" {id}\n").as_bytes()))
}

/// True if neither the manifest nor a recovery point shows that the directory was ever synced.
fn is_new_log(disk: &SimulatedDisk, directory: &Path) -> bool {
    let read = |name| disk.read(&directory.with_file_name(name)).unwrap().unwrap_or_default();
    let name = directory.file_name().unwrap().to_str().unwrap();
    let (topic, partition) = name.rsplit_once('-').unwrap();
    let entry = format!("{topic} {partition} ");
    let manifest = String::from_utf8_lossy(&read("highwater-partition-manifest")).into_owned();
    let points = String::from_utf8_lossy(&read("recovery-point-offset-checkpoint")).into_owned();
    let mut offsets = points.lines().filter_map(|line| line.strip_prefix(&entry));
    // The manifest can still list a deleted topic of this name.
    let identity = disk.read(&directory.join("partition.metadata")).unwrap().unwrap_or_default();
    let identity = String::from_utf8_lossy(&identity);
    let id = identity.split_once("topic_id: ").map_or("", |(_, id)| id.trim_end());
    !manifest.contains(&format!("{id} {entry}")) && offsets.all(|offset| offset == "0")
}

/// The broker records where the last append has ended, but does not sync that.
fn flip_in_metadata_log(world: &mut World, may_be_torn: bool) -> Option<Victim> {
    if may_be_torn {
        return flip_before_last_batch(world, &[METADATA_LOG]);
    }
    let batches = batches_in(&world.node.disk, |name| name == METADATA_LOG);
    let batch =
        world.pick(world.pick(&[&batches[..], &batches[batches.len().checked_sub(1)?..]])?)?;
    flip(world, &batch.file, batch.bytes);
    Some(Victim::InternalLog)
}

fn flip_before_last_batch(world: &mut World, prefixes: &[&str]) -> Option<Victim> {
    let prefix = world.pick(prefixes)?;
    let batches = batches_in(&world.node.disk, |name| name.starts_with(prefix));
    let followed = batches.windows(2).filter(|pair| pair[0].file.parent() == pair[1].file.parent());
    let batch = world.pick(&followed.map(|pair| &pair[0]).collect::<Vec<_>>())?;
    flip(world, &batch.file, batch.bytes.clone());
    Some(Victim::InternalLog)
}

fn lose_coordinator_directory(world: &mut World) -> Option<Victim> {
    let prefix = world.pick(&COORDINATOR_LOGS)?;
    let batch = world.pick(&batches_in(&world.node.disk, |name| name.starts_with(prefix)))?;
    lose(world, batch.file.parent()?);
    Some(Victim::InternalLog)
}

fn lose_node_file(world: &mut World) -> Option<Victim> {
    let mut paths =
        non_empty_files(&world.node.disk, &[METADATA_SNAPSHOT, MANIFEST, "meta.properties"]);
    paths.extend(LOG_DIRS.map(PathBuf::from));
    // Without any partition, a node that has lost its metadata log is like a newly formatted one.
    if !batches_in(&world.node.disk, |name| name != METADATA_LOG && !name.contains('.')).is_empty()
    {
        paths.push(Path::new(LOG_DIRS[0]).join(METADATA_LOG));
    }
    let path = world.pick(&paths)?;
    lose(world, &path);
    Some(Victim::Irreparable)
}

fn mark_damaged(world: &mut World, at: TopicPartition, hit: Range<i64>, log: &[StoredBatch]) {
    trace::detail(format_args!("{at:?}: offsets {hit:?} are hit"));
    let partition = world.ledger.partition(at);
    if log.last().is_some_and(|last| last.offsets.end == hit.end) {
        // No valid data follows, so the broker may treat it as a torn tail.
        let previous = log.iter().rev().find(|batch| batch.offsets.end <= hit.start);
        partition.forget_from(previous.map_or(hit.start, |batch| batch.offsets.end));
    }
    partition.has_lost_marker =
        log.iter().any(|batch| batch.is_marker && hit.contains(&batch.offsets.start));
    partition.damaged = hit;
}

fn pick_partition(world: &World) -> Option<(TopicPartition, Vec<StoredBatch>)> {
    let at = world.pick(&world.ledger.settled_partitions())?;
    let directory = format!("{at:?}");
    Some((at, batches_in(&world.node.disk, |name| name == directory)))
}

/// The valid batches of the logs whose directory name is accepted, in order.
fn batches_in(disk: &SimulatedDisk, accept: impl Fn(&str) -> bool) -> Vec<StoredBatch> {
    let mut batches = Vec::new();
    for file in non_empty_files(disk, &[".log"]) {
        if !accept(file.parent().unwrap().file_name().unwrap().to_str().unwrap()) {
            continue;
        }
        let content = disk.read(&file).unwrap().unwrap();
        batches.extend(records::split(&content).into_iter().map_while(|bytes| {
            let offsets = records::offsets(&content[bytes.clone()])?;
            let is_marker = records::is_marker(&content[bytes.clone()]);
            Some(StoredBatch { file: file.clone(), bytes, offsets, is_marker })
        }));
    }
    batches
}

fn non_empty_files(disk: &SimulatedDisk, suffixes: &[&str]) -> Vec<PathBuf> {
    let mut files = disk.all_files();
    files.retain(|file| suffixes.iter().any(|suffix| file.to_str().unwrap().ends_with(suffix)));
    files.retain(|file| disk.stat(file).unwrap().is_some_and(|stat| stat.len_bytes > 0));
    files
}

fn flip(world: &World, file: &Path, within: Range<usize>) -> (usize, u8) {
    let position = within.start + world.below(within.len());
    let bit = world.below(8) as u8;
    trace::detail(format_args!("flipped bit {bit} of byte {position} ({within:?}) in {file:?}"));
    world.node.disk.flip_bit(file, position, bit);
    (position, bit)
}

fn lose(world: &World, path: &Path) {
    trace::detail(format_args!("lost {path:?}"));
    world.node.disk.remove_dir_all(path).unwrap();
    world.node.disk.write_back_all();
}
