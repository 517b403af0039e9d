//! `highwater cluster recover`: points etcd at the newest summary in the store. That need not have
//! been committed: any complete summary, with the log after it, holds all that was acknowledged.

use std::io::Write;

use super::{failed, next_wal};
use crate::app::cluster::Services;
use crate::cli::CommandError;
use crate::config::BrokerSettings;
use crate::env::Env;
use crate::metadata::etcd::ClusterState;
use crate::storage::remote::{Marker, wal};

pub(super) fn run(
    env: &Env,
    settings: &BrokerSettings,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let services = Services::connect(settings).map_err(failed)?;
    // etcd is read first: if a leader commits a newer summary from now on, the change below fails.
    let found = services.read_state().map_err(failed)?;
    let marker = services.marker().map_err(failed)?.filter(|marker| marker.is_of_cluster);
    let summary = wal::newest_summary(&services.store).map_err(failed)?;
    let (Some(Marker { cluster_id, store_id, .. }), Some(summary)) = (marker, summary) else {
        return Err(failed(services.refusal("it holds no cluster".to_owned())));
    };
    if found.as_ref().is_some_and(|it| it.state.store_id != store_id) {
        let etcd = services.etcd.location();
        return Err(failed(format_args!(
            "etcd at {etcd} holds another cluster; choose another prefix"
        )));
    }
    // The whole log is read, so that damage is reported before anything is changed.
    let read = wal::replay(&services.store, summary, settings.memory_bytes, &mut |_| Ok(()));
    read.map_err(|error| failed(services.restore_error(error)))?;
    let wal = next_wal(&services, env.random.as_ref())?;
    let state =
        ClusterState { cluster_id: cluster_id.clone(), store_id, wal, summary: Some(summary) };
    services.replace_state(found.as_ref(), state).map_err(failed)?;
    let cluster_id = cluster_id.escape_debug();
    Ok(writeln!(out, "Recovered the cluster {cluster_id} from {summary}. Start its brokers.")?)
}
