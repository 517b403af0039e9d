//! `highwater cluster migrate`: opens a node on an overlay, so that its logs stay as they are,
//! and uploads everything. It then marks the node's directory, so that the node does not start
//! again. The store's marker changes next, and etcd last.

use std::io::{self, Write};
use std::sync::Arc;

use highwater_app::cluster::{Network, Services};
use highwater_app::store::CheckedStore;
use highwater_app::{self as app, Preflight};
use highwater_broker::Broker;
use highwater_cli_base::output::progress::Progress;
use highwater_cli_base::{CommandError, failed};
use highwater_cli_files::stopped_node::{NodeArguments, allow_unenforced_acls, without_deletions};
use highwater_config::BrokerSettings;
use highwater_env::{Env, FileLock, Overlay};
use highwater_metadata::etcd::ClusterState;
use highwater_metadata::{Image, transitions};
use highwater_storage::LOCK_FILE;
use highwater_storage::remote::Marker;
use highwater_storage::remote::wal::{self, SummaryId, WalId};
use highwater_types::TopicName;
use parking_lot::Mutex;
use tokio::runtime::Runtime;

pub(super) fn run(
    env: &Env,
    node: &NodeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut node = node.clone();
    node.set.push(allow_unenforced_acls());
    let settings = without_deletions(node.load(env.files.as_ref())?.settings);
    let services = Services::connect(&settings, &Network::default()).map_err(failed)?;
    check_unused(&services)?;
    let overlay = Env { files: Arc::new(Overlay::new(Arc::clone(&env.files))), ..env.clone() };
    let preflight = node.preflight(&overlay, settings.clone()).map_err(failed)?;
    let cluster_id = check_complete(&preflight, &settings)?;
    transitions::check_level(preflight.image()).map_err(failed)?;
    check_not_mirroring(preflight.image())?;
    let _lock = lock(env, &settings)?;
    // The store must be empty, or the one of this node.
    let store =
        CheckedStore::at(&overlay, services.store.url().clone(), &preflight).map_err(failed)?;
    store.check_claim().map_err(failed)?;

    // An interrupted attempt may have left an older summary.
    let newest = wal::list(&services.store).map_err(failed)?.pop();
    let term = newest.map_or(1, |newest| newest.term.saturating_add(1));
    let summary = SummaryId { wal: WalId { term, random: env.random.next_u64() }, sequence: 1 };
    let runtime = Runtime::new()?;
    let opened = app::cluster::open_detached(overlay, preflight, Arc::clone(&services.store));
    let broker = runtime.block_on(opened).map_err(failed)?;
    let node_id = broker.settings.node_id;
    let uploaded = {
        let _context = runtime.enter();
        upload(&broker, summary)
    };
    highwater_env::shut_down_in_background(runtime);
    uploaded.map_err(|error| failed(format_args!("{error}. The node is unchanged")))?;
    // The upload may have taken hours.
    store.check_claim().map_err(failed)?;

    let directory = &settings.metadata_log_dir;
    app::migrated::mark(env.files.as_ref(), directory).map_err(|error| {
        failed(format_args!("cannot mark {} as migrated: {error}", directory.display()))
    })?;
    let store_id = env.random.uuid().to_string();
    let marker = Marker { cluster_id, store_id, is_of_cluster: true };
    let unfinished = |error: &dyn std::fmt::Display| {
        failed(format_args!("{error}. Repeat the command, and follow its message"))
    };
    marker.write(&services.store).map_err(|error| unfinished(&error))?;
    let state = ClusterState::unconverted(marker, Some(summary));
    services.replace_state(None, state).map_err(|error| unfinished(&error))?;
    let text = "The cluster is ready. Start its brokers with the same highwater.store and \
                highwater.etcd, each on an empty log directory";
    Ok(writeln!(out, "{text}, and the first with node.id={node_id}.")?)
}

fn upload(broker: &Broker, summary: SummaryId) -> io::Result<()> {
    let progress = Mutex::new(Progress::for_copy("uploaded", broker.open_for_migration()?));
    broker.upload_as_summary(summary, &|bytes| progress.lock().add_bytes(bytes))?;
    progress.into_inner().finish();
    Ok(())
}

fn check_unused(services: &Services) -> Result<(), CommandError> {
    if services.read_view().map_err(failed)?.state.is_some() {
        let etcd = services.etcd.location();
        return Err(failed(format_args!("etcd at {etcd} already holds a cluster")));
    }
    if services.marker().map_err(failed)?.is_some_and(|marker| marker.is_of_cluster) {
        let reason = "it already holds a cluster. For a new cluster, name an empty prefix in \
                      highwater.store. To finish an interrupted migration, run `highwater cluster \
                      recover`";
        return Err(failed(services.refusal(reason.to_owned())));
    }
    Ok(())
}

/// A cluster has no mirror, so it could never make such a topic writable.
fn check_not_mirroring(image: &Image) -> Result<(), CommandError> {
    let is_mirrored = |name: &&TopicName| image.is_read_only(name.as_str());
    let Some(topic) = image.topics.keys().filter(is_mirrored).min() else { return Ok(()) };
    Err(failed(format_args!(
        "topic {topic} is still mirrored; start the node, and run `highwater mirror stop` first"
    )))
}

/// Returns the cluster id.
fn check_complete(
    preflight: &Preflight,
    settings: &BrokerSettings,
) -> Result<String, CommandError> {
    let directories = preflight.directories();
    let is_usable =
        |path| directories.iter().any(|found| found.path() == path && found.cluster_id().is_some());
    if let Some(path) = settings.log_dirs.iter().find(|path| !is_usable(*path)) {
        let path = path.display();
        return Err(failed(format_args!(
            "{path} is not a usable log directory; see `highwater check`"
        )));
    }
    Ok(directories[0].cluster_id().unwrap_or_default().to_owned())
}

/// The overlay takes no lock, and a broker must not start meanwhile.
fn lock(env: &Env, settings: &BrokerSettings) -> Result<Box<dyn FileLock>, CommandError> {
    env.files.lock(&settings.metadata_log_dir.join(LOCK_FILE)).map_err(failed)
}
