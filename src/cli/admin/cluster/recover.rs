//! `highwater cluster recover`: points etcd at the newest metadata in the store, and closes all
//! write-ahead logs. Brokers then adopt each log from its newest summary, as after any crash.

use std::io::Write;

use highwater_app::cluster::{Network, Services};
use highwater_cli_base::{CommandError, failed};
use highwater_cli_files::source_wals;
use highwater_config::{BrokerSettings, ETCD};
use highwater_env::{Env, Mistake};
use highwater_log::tiering::SegmentCheck;
use highwater_metadata::etcd::{ClusterState, Cuts, MetadataRoot};
use highwater_metadata::{cluster_version, shared_log};
use highwater_storage::remote::wal::{Entry, EntryId};

pub(super) fn run(
    settings: &BrokerSettings,
    network: &Network,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let services = Services::connect(settings, network).map_err(failed)?;
    // etcd is read first: if a broker changes the metadata from now on, the change below fails.
    let view = services.read_view().map_err(failed)?;
    let entries = Entry::list(&services.store).map_err(failed)?;
    let marker = services.marker().map_err(failed)?.or_else(|| view.marker_proven_by(&entries));
    let Some(marker) = marker.filter(|marker| marker.is_of_cluster) else {
        return Err(failed(services.refusal("it holds no cluster".to_owned())));
    };
    if view.state.as_ref().is_some_and(|state| state.value.store_id != marker.store_id) {
        let etcd = services.etcd.location();
        return Err(failed(format_args!(
            "etcd at {etcd} holds another cluster; choose another prefix"
        )));
    }
    let mut state = ClusterState::unconverted(marker, None);
    let committed = view.state.as_ref().and_then(|state| state.value.head());
    let head = newest_entry(&services, entries, committed)?;
    let root = |version| head.map(|head| MetadataRoot::Entry { head, version });
    state.metadata = root(cluster_version::UNRECORDED).unwrap_or(state.metadata);
    // Everything is read, so that a store that cannot be used changes nothing.
    let read = services.read_image(&state, settings.memory_bytes).and_then(|image| {
        state.metadata = root(cluster_version::of(&image)).unwrap_or(state.metadata);
        let check = SegmentCheck::Size;
        let wals =
            source_wals::read_all(&services.store, &image, &view, &Cuts::new(), settings, check)?;
        Ok((image, wals))
    });
    let (image, read) = read.map_err(|error| failed(services.restore_error(error)))?;
    // Without etcd's record of the newest entry, the store may be an older copy.
    if let (None, Some(head)) = (committed, head) {
        let skipped = shared_log::skip_ids(&Env::system(), &services.store, head, &image);
        let version = cluster_version::of(&image);
        state.metadata = MetadataRoot::Entry { head: skipped.map_err(failed)?, version };
    }
    for wal in view.wals.keys() {
        services.etcd.close_blocking(*wal).map_err(|error| failed(services.etcd_error(error)))?;
    }
    let replaced = services.replace_state(view.state.as_ref(), state);
    let unfinished =
        |error| failed(format_args!("{error}. Stop all brokers, and repeat the command"));
    let state = replaced.map_err(unfinished)?.value;
    for node in view.members.keys() {
        writeln!(out, "Broker {node} was still registered. If it is running, it is fenced.")?;
    }
    let cluster_id = state.cluster_id.escape_debug();
    if let damaged @ 1.. = read.iter().map(|wal| wal.damaged_logs().len()).sum::<usize>() {
        writeln!(
            out,
            "Damaged partitions: {damaged}. Run `highwater cluster check` to list them."
        )?;
    }
    Ok(writeln!(out, "Recovered the cluster {cluster_id}. Start its brokers.")?)
}

/// It need not have been committed: nothing was built on its absence, or a later one would exist.
/// Returns `None` if no broker has registered yet.
fn newest_entry(
    services: &Services,
    mut entries: Vec<EntryId>,
    committed: Option<EntryId>,
) -> Result<Option<EntryId>, CommandError> {
    entries.retain(|entry| entry.sequence > 1);
    if let Some(committed) = committed.filter(|entry| entry.sequence > 1) {
        entries.retain(|entry| entry.sequence > committed.sequence || *entry == committed);
        if entries.is_empty() {
            return Err(failed(services.refusal(format!(
                "it lacks {committed}, the newest change of the metadata that etcd names: that \
                 object is lost, or a broker has run on another copy of this store. Restore the \
                 object, or use that copy. To continue with only what this store has, recover into \
                 an empty {ETCD}.prefix; topics that it does not know are then deleted. Nothing was \
                 changed"
            ))));
        }
    }
    match entries[..] {
        [.., _] if Mistake::RecoverByName.is_planted() => Ok(entries.pop()),
        [.., other, newest] if other.sequence == newest.sequence => Err(failed(services.refusal(format!(
            "only one of {other} and {newest} was committed; usually the later one, because the other's \
             writer crashed. Move the other out of the prefix, and repeat the command"
        )))),
        _ => Ok(entries.pop()),
    }
}
