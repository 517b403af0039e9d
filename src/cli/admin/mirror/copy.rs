//! `highwater mirror copy`: opens a broker without listeners on an empty directory, and mirrors
//! into it once.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::Args;
use highwater_app::{self as app, Blueprint, Preflight};
use highwater_cli_base::broker_arguments::parse_key_value;
use highwater_cli_base::datetime::ago;
use highwater_cli_base::output::progress::Progress;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::output::{format_count, format_size};
use highwater_cli_base::process::Signals;
use highwater_cli_base::{CommandError, failed, usage};
use highwater_cli_files::stopped_node::without_deletions;
use highwater_cli_records::consume::consumer::StartPosition;
use highwater_env::{EntryKind, Env, FileSystem, write_atomically};
use highwater_mirror::{CopyFrom, CopyProgress, MirrorConfig};
use highwater_storage::UNFINISHED_COPY_FILE;
use highwater_types::Offset;

use super::refusal;

#[derive(Debug, Args)]
#[command(after_help = "\
The records keep their offsets, and are copied up to the high watermarks at the start of the \
command. The topics get retention.ms=-1. ACLs are not copied.

Examples:
  # run tests on the records of the last day
  highwater mirror copy --mirror-config a.properties --data-dir seed --from 1d
  highwater dev --from-dir seed -- pytest")]
pub struct CopyArguments {
    /// Properties file with the address of the source, its credentials and the topics to copy
    #[arg(long, value_name = "FILE")]
    mirror_config: PathBuf,
    /// Directory for the copy; must be empty or not exist
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// First record of each partition, as for `highwater consume`; compacted topics are copied
    /// whole
    #[arg(long, value_name = "POSITION", default_value = "beginning", allow_hyphen_values = true)]
    from: StartPosition,
    /// Override a broker setting for the copy, such as highwater.memory.bytes; may be repeated
    #[arg(long, short, value_name = "KEY=VALUE", value_parser = parse_key_value)]
    set: Vec<(String, String)>,
}

pub(super) fn run(arguments: &CopyArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let env = Env::system();
    let CopyArguments { mirror_config, data_dir, from, set } = arguments;
    let config = MirrorConfig::read(env.files.as_ref(), mirror_config)
        .map_err(|reason| usage(format!("{}: {}", mirror_config.display(), printable(&reason))))?;
    check_empty(env.files.as_ref(), data_dir)?;
    let mut blueprint = Blueprint::default();
    set.iter().for_each(|(key, value)| blueprint.set(key, value));
    blueprint.set("log.dirs", data_dir.display());
    blueprint.set("metadata.log.dir", data_dir.display());
    // The promotion syncs everything.
    blueprint.set("highwater.durability", "os");
    let settings = without_deletions(blueprint.load(&[]).map_err(usage)?.settings);
    let settings = app::within_memory_limit(settings, highwater_env::memory_limit());
    // A low limit only makes the broker close and reopen more files.
    let _ = highwater_env::raise_descriptor_limit();
    let runtime = app::runtime_builder(&settings).build()?;
    let mut signals = runtime.block_on(async { Signals::new() })?;
    let preflight = Preflight::read(&env, settings).map_err(failed)?;
    let broker = runtime.block_on(app::open_checked(env.clone(), preflight)).map_err(failed)?;
    let mark = data_dir.join(UNFINISHED_COPY_FILE);
    write_atomically(env.files.as_ref(), &mark, &[])?;
    let _context = runtime.enter();
    let mut bar = None;
    let mut last = CopyProgress::default();
    let show = &mut |progress: CopyProgress| {
        let bar = bar.get_or_insert_with(|| Progress::for_offsets("copied", progress.total));
        bar.set_offsets(progress.copied, progress.bytes);
        last = progress;
    };
    let copied =
        highwater_mirror::copy(Arc::clone(&broker), config, copy_from(*from), show, signals.next());
    let closed = broker.close().map_err(failed);
    let notes =
        copied.map_err(|reasons| refusal(&reasons)).and_then(|notes| closed.map(|()| notes));
    // An incomplete copy is of no use, and would be in the way of the next attempt.
    let notes = notes.inspect_err(|_| drop(remove_contents(env.files.as_ref(), data_dir)))?;
    env.files.remove_file(&mark)?;
    env.files.sync_dir(data_dir)?;
    drop(bar);
    let CopyProgress { topics, total, bytes, .. } = last;
    let topics = format_count(topics as u64, "topic");
    let size = format_size(i64::try_from(bytes).unwrap_or(i64::MAX));
    let offsets = format_count(total, "offset");
    writeln!(out, "Copied {topics} to {}: {offsets}, {size}.", data_dir.display())?;
    Ok(notes.iter().try_for_each(|note| writeln!(out, "Note: {}", printable(note)))?)
}

fn copy_from(position: StartPosition) -> CopyFrom {
    match position {
        StartPosition::Beginning => CopyFrom::Offset(Offset::ZERO),
        StartPosition::End => CopyFrom::Last(0),
        StartPosition::Offset(offset) => CopyFrom::Offset(Offset::new(offset)),
        StartPosition::Last(count) => CopyFrom::Last(count),
        StartPosition::Time(time) => CopyFrom::Time(time),
        StartPosition::Age(age) => CopyFrom::Time(ago(age)),
    }
}

fn check_empty(files: &dyn FileSystem, directory: &Path) -> Result<(), CommandError> {
    let shown = directory.display();
    if directory.to_str().is_none_or(|text| text.contains(',') || text.trim() != text) {
        return Err(usage(format!("{shown} cannot be the name of a log directory")));
    }
    match files.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(failed(format_args!("cannot read {shown}: {error}"))),
        Ok(entries) if entries.is_empty() => Ok(()),
        Ok(_) => Err(failed(format_args!("{shown} is not empty; a copy needs a new directory"))),
    }
}

fn remove_contents(files: &dyn FileSystem, directory: &Path) -> io::Result<()> {
    files.list(directory)?.iter().try_for_each(|entry| match entry.kind {
        EntryKind::Directory => files.remove_dir_all(&directory.join(&entry.name)),
        EntryKind::File => files.remove_if_there(&directory.join(&entry.name)).map(drop),
    })
}
