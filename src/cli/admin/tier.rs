//! `highwater tier recall`: downloads the remote segments of a stopped node, and turns tiering off
//! for their topics. `highwater tier claim`: gives the object store to a copy of a node.

use std::io::Write;
use std::sync::Arc;

use clap::{Args, Subcommand};
use highwater_app::store::CheckedStore;
use highwater_app::{self as app, Preflight};
use highwater_broker::{Broker, Recall};
use highwater_cli_base::output::format_count;
use highwater_cli_base::output::progress::{Progress, note};
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};
use highwater_cli_files::stopped_node::{NodeArguments, allow_unenforced_acls, without_deletions};
use highwater_config::{BrokerSettings, StoreUrl};
use highwater_env::Env;
use highwater_storage::remote::bound_url;
use highwater_types::TopicName;
use tokio::runtime::Runtime;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum TierCommand {
    /// Download the remote segments of topics, delete their objects, and turn tiering off
    #[command(after_help = "\
The broker must be stopped, and the log directories must have room for the records. Offsets do not \
change. An interrupted command continues when it is repeated. The store is the one that the node \
has used last, unless highwater.store is set.

Examples:
  # all tiered topics, as Kafka needs before it can start on the directory
  highwater tier recall /data
  highwater tier recall /data --topic orders")]
    Recall(RecallArguments),
    /// Give the object store to a log directory that was copied or moved to another volume
    #[command(after_help = "\
A copy of a log directory only reads the store, because it could delete what the original still \
serves. Stop the original for good, and run this command while the copy is stopped too. It fails \
if the original has changed the store since it was copied.

Examples:
  highwater tier claim /new-disk/data")]
    Claim(NodeArguments),
}

#[derive(Debug, Args)]
pub struct RecallArguments {
    #[command(flatten)]
    node: NodeArguments,
    /// Recall only this topic; may be repeated
    #[arg(long = "topic", short, value_name = "NAME")]
    topics: Vec<String>,
}

pub fn run(command: &TierCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    match command {
        TierCommand::Recall(arguments) => recall_topics(arguments, out),
        TierCommand::Claim(node) => claim(node, out),
    }
}

fn claim(node: &NodeArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let env = Env::system();
    let (settings, preflight) = read_node(&env, node)?;
    let url = store_url(&env, &settings)?.ok_or_else(|| failed("the node has no object store"))?;
    let store = CheckedStore::at(&env, url.clone(), &preflight).map_err(failed)?;
    let cluster_id = preflight.directories()[0].cluster_id();
    let cluster_id = cluster_id.ok_or_else(|| failed("the log directory holds no node"))?;
    store.take_over(&env, cluster_id).map_err(failed)?;
    Ok(writeln!(out, "{url} now belongs to {}.", settings.metadata_log_dir.display())?)
}

fn read_node(env: &Env, node: &NodeArguments) -> Result<(BrokerSettings, Preflight), CommandError> {
    let mut node = node.clone();
    node.set.push(allow_unenforced_acls());
    let settings = without_deletions(node.load(env.files.as_ref())?.settings);
    let preflight = node.preflight(env, settings.clone()).map_err(failed)?;
    Ok((settings, preflight))
}

/// The configured store, or else the one that the node has used last.
fn store_url(env: &Env, settings: &BrokerSettings) -> Result<Option<StoreUrl>, CommandError> {
    match settings.store_url() {
        None => bound_url(env.files.as_ref(), &settings.metadata_log_dir).map_err(failed),
        configured => Ok(configured),
    }
}

fn recall_topics(arguments: &RecallArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let env = Env::system();
    let (settings, preflight) = read_node(&env, &arguments.node)?;
    let topics = select_topics(&preflight, &arguments.topics)?;
    if topics.is_empty() {
        return Ok(writeln!(out, "No topic is tiered.")?);
    }
    let url = store_url(&env, &settings)?;
    let store =
        url.map(|url| CheckedStore::at(&env, url, &preflight)).transpose().map_err(failed)?;
    let runtime = Runtime::new().map_err(failed)?;
    let broker =
        runtime.block_on(app::open_for_inspection(env, preflight, store)).map_err(failed)?;
    let _context = runtime.enter();
    let recalled = topics.iter().try_for_each(|topic| recall(&broker, topic, out));
    let closed = broker.close().map_err(failed);
    recalled.and(closed)
}

fn select_topics(preflight: &Preflight, names: &[String]) -> Result<Vec<TopicName>, CommandError> {
    let mut topics: Vec<_> =
        preflight.image().tiered_topics().map(|topic| topic.name.clone()).collect();
    if let Some(other) =
        names.iter().find(|name| topics.iter().all(|topic| topic.as_str() != *name))
    {
        return Err(failed(format_args!("there is no tiered topic {}", printable(other))));
    }
    topics.retain(|topic| names.is_empty() || names.iter().any(|name| name == topic.as_str()));
    topics.sort();
    Ok(topics)
}

fn recall(
    broker: &Arc<Broker>,
    topic: &TopicName,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let failed =
        |error| failed(format_args!("cannot recall {topic}: {error}. No record was removed"));
    let recall = Recall::plan(broker, topic).map_err(failed)?;
    let bytes = recall.remote_bytes();
    let mut progress = Progress::for_copy("recalled", bytes);
    let are_objects_deleted = recall.run(&mut |bytes| progress.add_bytes(bytes)).map_err(failed)?;
    progress.finish();
    if !are_objects_deleted {
        note(&format!(
            "warning: the objects of {topic} were kept, because a backup or a copy of this node uses them"
        ));
    }
    writeln!(out, "{topic}: recalled {}; the topic is local", format_count(bytes, "byte"))?;
    Ok(out.flush()?)
}
