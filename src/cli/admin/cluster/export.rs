//! `highwater cluster export`: reads all logs as an adoption would, but fences nobody, and then
//! downloads all remote segments. With several running brokers, it reads each log up to its cut.
//! The directory gets its name only when it is complete and synced.

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use highwater_app::cluster::{Network, Services};
use highwater_app::{self as app, Preflight};
use highwater_broker::{Broker, Recall};
use highwater_cli_base::output::progress::Progress;
use highwater_cli_base::{CommandError, failed};
use highwater_cli_files::source_wals::schedules::find_lost_firings;
use highwater_cli_files::source_wals::{self, ReadWal};
use highwater_cli_files::stopped_node::without_deletions;
use highwater_config::BrokerSettings;
use highwater_env::{ByteBudget, EntryKind, Env, FileSystem, Mistake, OpenMode, write_atomically};
use highwater_log::tiering::{LogImports, SegmentCheck, with_replacements};
use highwater_log::{OpenLog, TailPool};
use highwater_metadata::etcd::{Cuts, Export, MetadataRoot, View};
use highwater_metadata::log::{self as metadata_log, SnapshotId};
use highwater_metadata::{
    Image, cluster_version, producer_ids, schema_ids, shared_log, transitions,
};
use highwater_storage::checkpoint_file::encode_offsets;
use highwater_storage::remote::wal::{self, Entry, LogId};
use highwater_storage::{Checkpoint, METADATA_DIRECTORY, MetaProperties, OffsetCheckpoint};
use highwater_types::{Offset, TopicPartition};
use tokio::runtime::Runtime;

use super::{ExportArguments, READ_ATTEMPTS_MAX, changes_too_fast};

const STAGING_DIRECTORY: &str = "restoring";
const LOCK_FILE: &str = "export.lock";
/// As `meta.properties`, it keeps a node from starting on what an interrupted export has left.
const UNFINISHED: &[u8] = b"version=unfinished export\n";

/// A log directory whose segments are still remote.
struct Restored {
    log_ends: HashMap<LogId, Offset>,
    wals: Vec<ReadWal>,
    losses: Vec<String>,
    /// Keeps the running brokers from deleting the segments.
    export: Option<Export>,
}

pub(super) fn run(
    env: &Env,
    settings: BrokerSettings,
    network: &Network,
    arguments: &ExportArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let directory = &arguments.directory;
    let files = env.files.as_ref();
    let (Some(name), None) = (directory.file_name(), files.stat(directory)?) else {
        return Err(failed(format_args!("{} exists; name a new directory", directory.display())));
    };
    let partial = directory.with_file_name(format!("{}.partial", name.display()));
    if files.stat(&partial)?.is_some() {
        return Err(explain_partial(files, &partial));
    }
    let services = arguments.wal_store.connect(&settings, network)?;
    files.create_dir_all(&partial)?;
    let lock = files.lock(&partial.join(LOCK_FILE)).map_err(failed)?;
    let data = partial.join("data");
    let exported = write_atomically(files, &partial.join(MetaProperties::FILE_NAME), UNFINISHED)
        .map_err(CommandError::from)
        .and_then(|()| export_to(&data, env, settings, &services, arguments, out));
    if exported.is_ok() {
        sync_tree(files, &data)?;
        files.rename(&data, directory)?;
        files.sync_dir(&directory.join(".."))?;
    }
    drop(lock);
    // The outcome matters more than a failure to clean up.
    let _ = files.remove_dir_all(&partial);
    exported?;
    Ok(writeln!(out, "Exported the cluster to {}.", directory.display())?)
}

fn explain_partial(files: &dyn FileSystem, partial: &Path) -> CommandError {
    let lock = partial.join(LOCK_FILE);
    let is_locked = matches!(files.stat(&lock), Ok(Some(_))) && files.lock(&lock).is_err();
    let cause = match is_locked {
        true => "is in use by another export; wait for it, or name another directory",
        false => "is left from an interrupted export; remove it",
    };
    failed(format_args!("{} {cause}", partial.display()))
}

fn export_to(
    directory: &Path,
    env: &Env,
    settings: BrokerSettings,
    services: &Services,
    arguments: &ExportArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let settings = BrokerSettings {
        node_id_given: false,
        log_dirs: vec![directory.to_owned()],
        metadata_log_dir: directory.to_owned(),
        ..without_deletions(settings)
    };
    // Otherwise the download finds a changed segment, and fails.
    let check = if arguments.skip_damaged { SegmentCheck::Checksum } else { SegmentCheck::Size };
    let restored = restore_latest(env, &settings, services, check)?;
    if let Some(first) = restored.losses.first()
        && !arguments.skip_damaged
    {
        return Err(failed(format_args!(
            "{first}. Run `highwater cluster check` for all damage; --skip-damaged exports the rest"
        )));
    }
    restored.losses.iter().try_for_each(|loss| writeln!(out, "{loss}"))?;
    let advice = match restored.export {
        Some(_) => "If etcd was out of reach, a broker may have deleted the segment: try again",
        None => {
            "If a broker runs, it may have deleted the segment: stop it, or raise \
             log.segment.delete.delay.ms"
        }
    };
    download(env, settings, services, &restored).map_err(|error| match check {
        SegmentCheck::Size => failed(format_args!(
            "{error}. {advice}. If a segment is damaged, --skip-damaged exports the rest"
        )),
        SegmentCheck::Checksum => error,
    })
}

fn download(
    env: &Env,
    settings: BrokerSettings,
    services: &Services,
    restored: &Restored,
) -> Result<(), CommandError> {
    let replacements = restored.wals.iter().flat_map(ReadWal::replacements);
    let store = with_replacements(&services.store, replacements).map_err(failed)?;
    let preflight = Preflight::read(env, settings).map_err(failed)?;
    let runtime = Runtime::new()?;
    let opened = app::cluster::open_detached(env.clone(), preflight, store);
    let broker = runtime.block_on(opened).map_err(failed)?;
    let _context = runtime.enter();
    let recalled =
        broker.open_exported(&restored.log_ends).map_err(failed).and_then(|()| recall_all(&broker));
    recalled.and(broker.close().map_err(failed))
}

fn restore_latest(
    env: &Env,
    settings: &BrokerSettings,
    services: &Services,
    check: SegmentCheck,
) -> Result<Restored, CommandError> {
    let inspect = || services.inspect().map_err(failed);
    for _ in 0..READ_ATTEMPTS_MAX {
        let view = inspect()?;
        let Some(state) = &view.state else {
            return Err(failed(services.refusal("it holds no cluster".to_owned())));
        };
        if view.members.len() > 1 {
            return restore_at_cuts(env, settings, services, state.value.metadata, check);
        }
        let restored = restore(env, settings, services, &view, &Cuts::new(), check);
        let after = inspect()?;
        let is_valid = match &restored {
            // A summary is deleted before its log, so this proves that the log was whole.
            Ok(restored) if restored.losses.is_empty() => (restored.wals.iter())
                .all(|read| wal::has_summary(&services.store, read.source.0).unwrap_or(false)),
            Ok(_) | Err(_) => after.has_same_wals_as(&view),
        };
        if is_valid && after.state == view.state || Mistake::ExportWithoutSecondRead.is_planted() {
            return restored.map_err(|error| failed(services.restore_error(error)));
        }
        env.files.remove_dir_all(&settings.metadata_log_dir).or_else(|error| {
            if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) }
        })?;
    }
    Err(changes_too_fast())
}

/// The logs of several running brokers are from one moment only up to their cuts.
fn restore_at_cuts(
    env: &Env,
    settings: &BrokerSettings,
    services: &Services,
    metadata: MetadataRoot,
    check: SegmentCheck,
) -> Result<Restored, CommandError> {
    if !matches!(metadata, MetadataRoot::Entry { version: cluster_version::OLDEST.., .. }) {
        return Err(failed(
            "several brokers are running, and the cluster's version is too old to export them from \
             one moment; run `highwater cluster upgrade`, or stop all but one",
        ));
    }
    let mut export =
        Export::begin(&services.etcd, &services.store, &*env.random).map_err(failed)?;
    let restored = restore(env, settings, services, &export.view, &export.cuts, check);
    export.finish_reading_logs().map_err(failed)?;
    let restored = restored.map_err(|error| failed(services.restore_error(error)))?;
    Ok(Restored { export: Some(export), ..restored })
}

/// Writes a log directory that a single node opens as it would after a crash.
fn restore(
    env: &Env,
    settings: &BrokerSettings,
    services: &Services,
    view: &View,
    cuts: &Cuts,
    check: SegmentCheck,
) -> io::Result<Restored> {
    let state = view.state.as_ref().ok_or_else(|| io::Error::other("etcd has lost its keys"))?;
    let image = &services.read_image(&state.value, settings.memory_bytes)?;
    let files = env.files.as_ref();
    let directory = settings.metadata_log_dir.as_path();
    let staging = directory.join(STAGING_DIRECTORY);
    files.create_dir_all(&staging)?;
    let tail_pool = TailPool::new(ByteBudget::new(settings.memory_bytes));
    // Recovery builds the indexes again, with the settings of each topic.
    let topic_settings = Arc::new(settings.topic_defaults.clone());
    let arguments = |(topic, index): LogId, directory| OpenLog {
        leader_epoch: image.topics_by_id[&topic].partition(index).map(|state| state.leader_epoch),
        ..OpenLog::of_new_log(
            env.clone(),
            directory,
            topic,
            Arc::clone(&topic_settings),
            Arc::clone(&tail_pool),
        )
    };
    let mut imports = LogImports::new(staging.clone(), &arguments);
    let mut wals = source_wals::read_all(&services.store, image, view, cuts, settings, check)?;
    find_lost_firings(&services.store, image, &mut wals)?;
    for wal in &wals {
        wal.copy_with_same_losses(&services.store, &mut |section| imports.add(section))?;
    }
    let mut log_starts = OffsetCheckpoint::new();
    let mut cleaned = OffsetCheckpoint::new();
    let mut log_ends = HashMap::new();
    for ((id, partition), import) in imports.finish() {
        let name = TopicPartition { topic: image.topics_by_id[&id].name.clone(), partition };
        cleaned.extend(import.cleaned_to.map(|offset| (name.clone(), offset)));
        log_starts.insert(name.clone(), import.log_start);
        log_ends.insert((id, partition), import.log_end());
        import.into_directory(&directory.join(name.to_string()))?;
    }
    files.remove_dir_all(&staging)?;
    for (kind, offsets) in [
        (Checkpoint::LogStart, log_starts),
        (Checkpoint::Cleaner, cleaned),
        (Checkpoint::RecoveryPoint, OffsetCheckpoint::new()),
        (Checkpoint::HighWatermark, OffsetCheckpoint::new()),
    ] {
        write_atomically(files, &directory.join(kind.file_name()), &encode_offsets(&offsets))?;
    }
    write_metadata(env, directory, image)?;
    let losses = wals.iter().flat_map(|wal| wal.losses(image)).collect();
    Ok(Restored { log_ends, wals, losses, export: None })
}

fn write_metadata(env: &Env, directory: &Path, image: &Image) -> io::Result<()> {
    let files = env.files.as_ref();
    let directory_id = env.random.uuid();
    let now = env.clock.wall();
    let (node_id, mut image) = transitions::into_single_node(image, directory_id);
    image.next_producer_id = producer_ids::next_after_restore(&image, env.random.as_ref());
    schema_ids::set_gap(&mut image, env.random.as_ref());
    let id = SnapshotId { end: image.end_offset, epoch: Entry::EPOCH };
    let snapshot = shared_log::snapshot(&image, now);
    metadata_log::import(files, &directory.join(METADATA_DIRECTORY), id, &snapshot)?;
    let identity =
        MetaProperties { cluster_id: image.cluster_id, node_id, directory_id: Some(directory_id) };
    write_atomically(files, &directory.join(MetaProperties::FILE_NAME), &identity.encode(now))
}

fn recall_all(broker: &Arc<Broker>) -> Result<(), CommandError> {
    let mut recalls = Vec::new();
    for topic in broker.metadata.image().topics.keys() {
        let failed = |error| failed(format_args!("cannot download {topic}: {error}"));
        recalls.push((topic.clone(), Recall::plan(broker, topic).map_err(failed)?));
    }
    let total = recalls.iter().map(|(_, recall)| recall.remote_bytes()).sum();
    let mut progress = Progress::for_copy("downloaded", total);
    for (topic, recall) in recalls {
        let recalled = recall.run(&mut |bytes| progress.add_bytes(bytes));
        recalled.map_err(|error| failed(format_args!("cannot download {topic}: {error}")))?;
    }
    progress.finish();
    Ok(())
}

fn sync_tree(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    for entry in files.list(directory)? {
        let path = directory.join(entry.name);
        match entry.kind {
            EntryKind::Directory => sync_tree(files, &path)?,
            EntryKind::File => files.open(&path, OpenMode::ReadOnly)?.sync()?,
        }
    }
    files.sync_dir(directory)
}
