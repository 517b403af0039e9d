//! `highwater cluster export`: restores a cluster as a successor would, but fences nobody, and then
//! downloads all remote segments. The directory gets its name only when it is complete and synced.

use std::collections::HashMap;
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;

use super::failed;
use crate::app::cluster::{Services, restore};
use crate::app::{self, Preflight};
use crate::broker::{Broker, Recall};
use crate::cli::CommandError;
use crate::cli::output::progress::Progress;
use crate::cli::stopped_node::without_deletions;
use crate::config::BrokerSettings;
use crate::env::{EntryKind, Env, FileSystem, OpenMode};
use crate::storage::remote::wal::{self, LogId};
use crate::types::Offset;

/// A running leader may delete the summary and its log while they are being read.
const ATTEMPTS_MAX: usize = 10;

pub(super) fn run(
    env: &Env,
    settings: BrokerSettings,
    directory: &Path,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let files = env.files.as_ref();
    let (Some(name), None) = (directory.file_name(), files.stat(directory)?) else {
        return Err(failed(format_args!("{} exists; name a new directory", directory.display())));
    };
    let partial = directory.with_file_name(format!("{}.partial", name.display()));
    if files.stat(&partial)?.is_some() {
        let partial = partial.display();
        return Err(failed(format_args!(
            "{partial} is left from an interrupted export; remove it"
        )));
    }
    let services = Services::connect(&settings).map_err(failed)?;
    let settings = BrokerSettings {
        log_dirs: vec![partial.clone()],
        metadata_log_dir: partial.clone(),
        ..without_deletions(settings)
    };
    if let Err(error) = download(env, settings, &services) {
        // The cause matters more than a failure to clean up.
        let _ = files.remove_dir_all(&partial);
        return Err(error);
    }
    sync_tree(files, &partial)?;
    files.rename(&partial, directory)?;
    files.sync_dir(&directory.join(".."))?;
    Ok(writeln!(out, "Exported the cluster to {}.", directory.display())?)
}

fn download(env: &Env, settings: BrokerSettings, services: &Services) -> Result<(), CommandError> {
    let log_ends = restore_latest(env, &settings, services)?;
    let preflight = Preflight::read(env, settings).map_err(failed)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let opened = app::cluster::open_detached(env.clone(), preflight, Arc::clone(&services.store));
    let broker = runtime.block_on(opened).map_err(failed)?;
    let _context = runtime.enter();
    let recalled =
        broker.open_restored(log_ends).map_err(failed).and_then(|()| recall_all(&broker));
    recalled.and(broker.close().map_err(failed))
}

fn restore_latest(
    env: &Env,
    settings: &BrokerSettings,
    services: &Services,
) -> Result<HashMap<LogId, Offset>, CommandError> {
    let (files, directory) = (env.files.as_ref(), settings.metadata_log_dir.as_path());
    let committed = || services.inspect().map(|it| it.and_then(|stored| stored.state.summary));
    for _ in 0..ATTEMPTS_MAX {
        let Some(summary) = committed().map_err(failed)? else {
            return Err(failed(services.refusal("it holds no cluster".to_owned())));
        };
        let restored =
            restore((files, directory), (&services.store, summary), settings.memory_bytes);
        // A summary is deleted before its log, so this proves that the log was whole.
        let is_stored = wal::has_summary(&services.store, summary).map_err(failed)?;
        if is_stored || committed().map_err(failed)? == Some(summary) {
            return restored.map_err(|error| failed(services.restore_error(error)));
        }
        files.remove_dir_all(directory)?;
    }
    Err(failed(
        "the cluster deletes its log faster than it can be read; raise log.segment.delete.delay.ms \
         on the brokers, or stop them",
    ))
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
