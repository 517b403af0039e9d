//! `highwater check`: reports what a stopped node's log directories contain, what startup would
//! repair, and what cannot be served.
//!
//! The command starts the broker, without listeners, on an overlay of the disk. The real startup
//! code reads everything, and its writes stay in memory, so the report cannot diverge from a real
//! startup and nothing is modified.

mod releases;
mod report;

use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use clap::Args;
use highwater_app::{self as app, Preflight, StartError};
use highwater_broker::{Broker, LogStartCorrection, Lookup, SHARE_GROUP_STATE};
use highwater_cli_base::CommandError;
use highwater_config::mirror::is_read_only;
use highwater_config::{BrokerSettings, Delivery, Overrides};
use highwater_coordinator::groups::GroupShard;
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::transactions::TransactionShard;
use highwater_env::{Change, Env, FileSystem, Overlay};
use highwater_log::moving::PARTITION_METADATA;
use highwater_metadata::{ConfigResource, Image, OpaqueKey, OpenMetadataError};
use highwater_observe::{Health, OfflineDirectory};
use highwater_storage::{DirectoryName, LastShutdown};
use highwater_types::PartitionIndex;
use tokio::runtime::Runtime;

use self::releases::written_by;
use self::report::{
    DirectorySummary, GroupSummary, MetadataSummary, PartitionTotals, Report, TransactionSummary,
};
use super::stopped_node::{NodeArguments, find_damage};

#[derive(Debug, Args)]
#[command(after_help = "\
Every batch is read and nothing is written. The exit code is 0 if the broker would \
serve everything, and 1 if something is damaged or would not be served.

Examples:
  # a stopped node with one log directory
  highwater check /var/lib/kafka
  # a node with two; either may hold the metadata log
  highwater check /disk1/kafka /disk2/kafka
  # the log.dirs of a configuration file
  highwater check --config server.properties")]
pub struct CheckArguments {
    #[command(flatten)]
    node: NodeArguments,
    /// Print the report as one JSON object
    #[arg(long)]
    json: bool,
}

pub fn run(
    arguments: &CheckArguments,
    disk: &Arc<dyn FileSystem>,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let loaded = arguments.node.load(disk.as_ref())?;
    for warning in loaded.all_warnings() {
        // Standard output may be JSON, so warnings go to standard error, which may be closed.
        let _ = writeln!(std::io::stderr(), "warning: {warning}");
    }
    let report = dry_run(disk, &arguments.node, loaded.settings)?;
    if arguments.json {
        report.write_json(out)?
    } else {
        report.write_text(out)?
    }
    let Err(verdict) = report.verdict() else { return Ok(()) };
    // Print the report before the error.
    out.flush()?;
    Err(CommandError::Failed(verdict))
}

/// Runs the preflight checks, opens the broker on an overlay and inspects it.
fn dry_run(
    disk: &Arc<dyn FileSystem>,
    node: &NodeArguments,
    settings: BrokerSettings,
) -> Result<Report, CommandError> {
    // The logs are judged as they will be once the journals have been replayed.
    let disk: &Arc<dyn FileSystem> = &(Arc::new(Overlay::new(Arc::clone(disk))) as _);
    let overlay = Arc::new(Overlay::new(Arc::clone(disk)));
    let env = Env { files: Arc::clone(&overlay) as Arc<dyn FileSystem>, ..Env::system() };
    let enforces_acls = settings.enforces_acls();
    let preflight = match node.preflight(&env, settings) {
        Ok(preflight) => preflight,
        Err(refused) => {
            return Ok(Report { refusals: refusal_reasons(refused), ..Report::default() });
        }
    };
    let mut report = preflight_report(&preflight);
    report.enforces_acls = enforces_acls;
    // If a replay fails, the startup below repeats it and reports the error.
    let replay = |directory| preflight.replay_journal(disk, directory).unwrap_or(0);
    report.batches_only_in_journal = preflight.directories().iter().map(replay).sum();
    let runtime = Runtime::new()?;
    let opened: Result<(), StartError> = runtime.block_on(async {
        let broker = app::open_for_inspection(env, preflight, None).await?;
        let inspected = Arc::clone(&broker);
        report.damage = read_all_logs(disk, &broker);
        let found = highwater_env::spawn_blocking(move || open_partitions(&inspected)).await;
        report.opened = found.expect("opening the partitions does not panic");
        report.failures.append(&mut report.opened.failures);
        add_coordinator_state(&broker, &mut report).await;
        add_log_start_corrections(&broker, &mut report);
        add_health(&broker.health, &mut report);
        #[cfg(feature = "gateway")]
        add_schema_registry(&broker, &mut report).await;
        Ok(())
    });
    highwater_env::shut_down_in_background(runtime);
    if let Err(refused) = opened {
        report.refusals.extend(refusal_reasons(refused));
    }
    add_changes(&overlay, &mut report)?;
    Ok(report)
}

fn refusal_reasons(refused: StartError) -> Vec<String> {
    match refused {
        StartError::Metadata(OpenMetadataError::CannotServe { refusals, .. }) => refusals,
        other => vec![other.to_string()],
    }
}

/// The part of the report that is known before any log is opened.
fn preflight_report(preflight: &Preflight) -> Report {
    let image = preflight.image();
    let directory = |(at, found): (usize, &highwater_storage::FoundDirectory)| DirectorySummary {
        path: found.path().to_owned(),
        id: found.directory_id(),
        last_shutdown: match found.last_shutdown() {
            // The clean shutdown marker applies only to directories with partition logs.
            _ if at == 0 && preflight.has_dedicated_metadata_dir() => "metadata only",
            LastShutdown::Fresh => "empty",
            LastShutdown::Clean(_) => "clean",
            LastShutdown::Unclean => "unclean",
        },
        partitions: found.partitions().count(),
    };
    let count_opaque =
        |which: fn(&OpaqueKey) -> bool| image.opaque.keys().filter(|key| which(key)).count();
    Report {
        metadata: Some(MetadataSummary {
            cluster_id: image.cluster_id.clone(),
            node_id: preflight.node_id(),
            written_by: written_by(image, preflight.node_id()),
            features: image.finalized_features(),
            topics: image.topics.len(),
            tiered_topics: image.tiered_topics().map(|topic| topic.name.to_string()).collect(),
            share_groups: image.topic(SHARE_GROUP_STATE).is_some(),
            acls: count_opaque(|key| matches!(key, OpaqueKey::Acl(_))),
            scram_credentials: count_opaque(|key| matches!(key, OpaqueKey::Scram(..))),
            quotas: count_opaque(|key| matches!(key, OpaqueKey::Quota(..))),
            tokens: count_opaque(|key| matches!(key, OpaqueKey::Token(_))),
        }),
        timed_topics: topics_with(image, |configs| {
            !matches!(Delivery::of(configs), Delivery::Immediate)
        }),
        read_only_topics: topics_with(image, is_read_only),
        directories: preflight.directories().iter().enumerate().map(directory).collect(),
        ..Report::default()
    }
}

fn topics_with(image: &Image, matches: fn(&Overrides) -> bool) -> Vec<String> {
    let topics = image.configs.keys().filter_map(|resource| {
        let ConfigResource::Topic(name) = resource else { return None };
        matches(&image.overrides(resource)).then(|| name.to_string())
    });
    let mut topics: Vec<_> = topics.collect();
    topics.sort_unstable();
    topics
}

fn open_partitions(broker: &Arc<Broker>) -> PartitionTotals {
    let image: Arc<Image> = broker.metadata.image();
    let mut opened = PartitionTotals::default();
    let mut topics: Vec<_> = image.topics.values().collect();
    topics.sort_by(|a, b| a.name.cmp(&b.name));
    for topic in topics {
        for index in (0..).map(PartitionIndex::new).take(topic.partitions.len()) {
            opened.partitions += 1;
            // A partition that was never written to has no directory yet; do not create one.
            if !broker.partitions.holds(topic, index) {
                continue;
            }
            let partition = match broker.partitions.find(topic, index) {
                Lookup::Open(partition) => Ok(partition),
                Lookup::Closed(closed) => closed.ensure_open(),
                Lookup::Unknown => continue,
            };
            match partition {
                Ok(partition) => {
                    let view = partition.offsets().view;
                    let offsets = view.log_end.get() - view.log_start.get();
                    opened.offsets += u64::try_from(offsets).unwrap_or(0);
                    opened.bytes += view.size_bytes();
                    opened.remote_bytes += view.remote_bytes();
                    // The verification reports its findings as `Health` notes.
                    if let Err(error) = view.verify_indexes() {
                        let name = partition.name();
                        broker.health.note(name, format!("cannot verify the indexes: {error}"));
                    }
                }
                Err(error) => opened.failures.push(format!("{}-{index}: {error}", topic.name)),
            }
        }
    }
    opened
}

/// Scans every log in full, because startup reads only their ends. Blocks, but nothing else runs on
/// this thread.
fn read_all_logs(disk: &Arc<dyn FileSystem>, broker: &Broker) -> Vec<String> {
    let mut damage = Vec::new();
    for log in broker.partitions.stored_logs(disk) {
        // A future log that the dry run has promoted has this name only on the overlay.
        let files = if matches!(disk.stat(&log.path), Ok(None)) { &broker.env.files } else { disk };
        let findings = match find_damage(&Overlay::new(Arc::clone(files)), &log) {
            Ok(found) => {
                found.iter().flat_map(|log| &log.findings).map(ToString::to_string).collect()
            }
            Err(error) => vec![format!("cannot read the log: {error}")],
        };
        damage.extend(findings.iter().map(|finding| format!("{}: {finding}", log.name)));
    }
    damage
}

fn add_log_start_corrections(broker: &Broker, report: &mut Report) {
    let directories = broker.partitions.directories().iter();
    for correction in directories.flat_map(|directory| directory.log_start_corrections()) {
        let LogStartCorrection { partition, found, corrected, is_damage } = correction;
        match is_damage {
            true => report.damage.push(format!(
                "{partition}: log-start-offset-checkpoint has offset {found} instead of \
                 {corrected}; start the broker to correct it, before Kafka uses it"
            )),
            false => report.repairs.push(format!(
                "raise the log start offset of {partition} in its checkpoint to {corrected}"
            )),
        }
    }
}

/// Adds the problems and notes that `/readyz` would list.
fn add_health(health: &Health, report: &mut Report) {
    let subjects = report.failures.iter().filter_map(|failure| failure.split_once(": "));
    let known: BTreeSet<String> = subjects.map(|(subject, _)| subject.to_owned()).collect();
    let line = |(subject, text): (String, String)| format!("{subject}: {text}");
    let others = health.problems().into_iter().filter(|(subject, _)| !known.contains(subject));
    report.failures.extend(others.map(line));
    for OfflineDirectory { path, reason } in health.offline() {
        report.failures.push(format!("log directory {}: {reason}", path.display()));
    }
    report.notes = health.notes().into_iter().map(line).collect();
}

/// Without the gateway, another registry may go on serving the topic.
#[cfg(feature = "gateway")]
async fn add_schema_registry(broker: &Arc<Broker>, report: &mut Report) {
    let sessions = highwater_broker::session::SessionFactory::new(Arc::clone(broker));
    let inspection = highwater_gateway_registry::Registry::inspect(&sessions).await;
    let is_enabled = broker.settings.gateway_listen().is_some();
    let list = if is_enabled { &mut report.failures } else { &mut report.notes };
    let line = |finding| format!("the schema registry: {finding}");
    list.extend(inspection.problems.into_iter().map(line));
    report.notes.extend(inspection.loss.map(line));
}

async fn add_coordinator_state(broker: &Arc<Broker>, report: &mut Report) {
    let lags = broker.coordinators.group_lags().await;
    report.groups.extend(lags.groups.iter().map(|group| GroupSummary {
        name: group.group.to_string(),
        group_type: group.group_type,
        state: group.state,
        members: group.members,
        offsets: group.partitions.len(),
    }));
    add_share_groups(broker, report).await;
    let open = broker.open_transactions().await;
    report.transactions.extend(open.transactions.iter().map(|open| TransactionSummary {
        id: open.id.to_string(),
        state: open.state.name().to_owned(),
    }));
    report.transactions.sort_by(|a, b| a.id.cmp(&b.id));
    let add_two_phase = |ids: &mut Vec<String>, shard: &ShardView<'_, TransactionShard>| {
        ids.extend(shard.hard.two_phase_ids().map(ToString::to_string));
    };
    report.two_phase_transactions =
        broker.coordinators.fold_shards(Vec::new(), add_two_phase).await.0;
    report.two_phase_transactions.sort_unstable();
    let failed = [("groups", lags.shards_failed), ("transactions", open.shards_failed)];
    for (what, shards) in failed.into_iter().filter(|(_, shards)| *shards > 0) {
        let failure = format!("{shards} coordinator partitions for {what} cannot be loaded");
        report.failures.push(failure);
    }
}

async fn add_share_groups(broker: &Arc<Broker>, report: &mut Report) {
    let add_shard = |found: &mut (Vec<_>, bool), shard: &ShardView<'_, GroupShard>| {
        let share = &shard.hard.share;
        found.0.extend(share.summaries().map(|group| GroupSummary {
            name: group.id.to_owned(),
            group_type: group.group_type,
            state: group.state,
            members: group.members,
            offsets: share.initialized_partitions(group.id).count(),
        }));
        found.1 |= share.has_records();
    };
    let ((groups, has_records), _) =
        broker.coordinators.fold_shards(Default::default(), add_shard).await;
    report.groups.extend(groups);
    report.groups.sort_by(|a, b| a.name.cmp(&b.name));
    report.has_share_records = has_records;
}

/// Adds the repairs that startup made on the overlay, ignoring its routine bookkeeping.
fn add_changes(overlay: &Overlay, report: &mut Report) -> Result<(), CommandError> {
    let is_unclean =
        report.directories.iter().any(|directory| directory.last_shutdown == "unclean");
    let changes = overlay.changes()?;
    for (path, change) in &changes {
        // Startup may write to a partition that has no log yet, such as a transaction's marker.
        if path.parent().and_then(|parent| changes.get(parent)) == Some(&Change::CreatedDirectory) {
            continue;
        }
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let path = path.display();
        match change {
            Change::Cut(before, after) if is_log(&name) => report.repairs.push(format!(
                "truncate {} bytes from the end of {path}, which is {before} bytes long",
                before - after
            )),
            Change::RenamedTo(to) if is_log(&name) || to.to_string_lossy().ends_with("-stray") => {
                report.repairs.push(format!("rename {path} to {}", to.display()));
            }
            Change::RenamedTo(_) | Change::Removed if is_partition(&name) => {
                report.repairs.push(format!("remove {path}, whose topic was deleted or moved"));
            }
            Change::Created(_) | Change::Rewritten(..) if name == PARTITION_METADATA => {
                report.repairs.push(format!(
                    "write {path}, without which Kafka treats the partition as a stray"
                ));
            }
            Change::Removed if name.ends_with("-checkpoint") => {
                report.repairs.push(format!("remove {path}, which is damaged"));
            }
            // An empty transaction index only records that there are no aborted transactions.
            Change::Created(0) => {}
            Change::Created(_) | Change::Rewritten(..) if is_index(&name) => {
                // After an unclean shutdown, recovery rebuilds the indexes at the end of every log.
                // That is routine, so they are only counted.
                if is_unclean {
                    report.rebuilt_indexes += 1
                } else {
                    report.repairs.push(format!("rebuild {path}"))
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn has_extension(name: &str, extensions: &[&str]) -> bool {
    Path::new(name).extension().is_some_and(|e| extensions.iter().any(|wanted| e == *wanted))
}

fn is_partition(name: &str) -> bool {
    DirectoryName::parse(name).partition().is_some()
}

fn is_log(name: &str) -> bool {
    has_extension(name, &["log"])
}

fn is_index(name: &str) -> bool {
    has_extension(name, &["index", "timeindex", "txnindex"])
}

#[cfg(test)]
mod tests {
    use highwater_env::OpenMode;

    use super::*;

    #[test]
    fn the_files_of_a_log_that_startup_creates_are_no_repairs() {
        let root = tempfile::tempdir().unwrap();
        let disk = Env::system().files;
        disk.create_dir_all(&root.path().join("old-0")).unwrap();
        let overlay = Overlay::new(disk);
        overlay.create_dir_all(&root.path().join("new-0")).unwrap();
        for partition in ["old-0", "new-0"] {
            for name in [PARTITION_METADATA, "00000000000000000000.index"] {
                let path = root.path().join(partition).join(name);
                overlay.open(&path, OpenMode::CreateNew).unwrap().write_all_at(b"x", 0).unwrap();
            }
        }
        let mut report = Report::default();
        add_changes(&overlay, &mut report).unwrap();
        assert_eq!(report.repairs.len(), 2, "{:?}", report.repairs);
        assert!(report.repairs.iter().all(|repair| repair.contains("old-0")));
    }
}
