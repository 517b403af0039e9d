//! Reads the metadata of a cluster without joining it, and converts format 1 of the state, in which
//! a new or migrated cluster starts. Everything here blocks.

use std::io;

use highwater_config::BrokerSettings;
use highwater_env::Env;
use highwater_metadata::etcd::{ClusterState, MetadataRoot, Stored};
use highwater_metadata::log::{replay_batches, replay_snapshot};
use highwater_metadata::{Image, Replay, cluster_version, shared_log, transitions};
use highwater_observe::warn;
use highwater_storage::remote::Marker;
use highwater_storage::remote::wal::{self, Section, SummaryId};

use super::services::{JoinError, Services};

impl Services {
    /// Returns a state that names a metadata log, after creating or converting `found` if
    /// necessary.
    pub(super) fn initialize(
        &self,
        env: &Env,
        settings: &BrokerSettings,
        found: Option<Stored<ClusterState>>,
    ) -> Result<ClusterState, JoinError> {
        let new_id = || env.random.uuid().to_string();
        let (cluster_id, store_id, summary) =
            match found.as_ref().map(|stored| stored.value.clone()) {
                None => (settings.cluster_id.clone().unwrap_or_else(new_id), new_id(), None),
                Some(ClusterState {
                    cluster_id,
                    store_id,
                    metadata: MetadataRoot::Summary { summary, .. },
                }) => (cluster_id, store_id, summary),
                Some(converted) => {
                    self.check_members(&converted, settings)?;
                    return self.restore_marker(&converted).map(|()| converted);
                }
            };
        let marker = Marker { cluster_id, store_id, is_of_cluster: true };
        let fenced =
            self.replace_state(found.as_ref(), ClusterState::unconverted(marker.clone(), summary))?;
        marker.write(&self.store).map_err(|error| self.store_error(error))?;
        let image = self.read_image(&fenced.value, settings.memory_bytes / 2);
        let image = image.map(transitions::with_cluster_version);
        let first = image.and_then(|image| shared_log::write_first(env, &self.store, &image));
        // Another broker may have been faster, and have deleted what this one was reading.
        if self.read_view()?.state.as_ref() != Some(&fenced) {
            return Err(JoinError::Overtaken);
        }
        let head = first.map_err(|error| self.restore_error(error))?;
        let metadata = MetadataRoot::Entry { head, version: cluster_version::NEWEST };
        let converted = ClusterState { metadata, ..fenced.value.clone() };
        Ok(self.replace_state(Some(&fenced), converted)?.value)
    }

    /// This broker's registration raises an old cluster version, which would stop the brokers that
    /// have only that one. The lease of one that has died ends by itself, so this is transient.
    fn check_members(
        &self,
        state: &ClusterState,
        settings: &BrokerSettings,
    ) -> Result<(), JoinError> {
        if matches!(state.metadata, MetadataRoot::Entry { version: cluster_version::OLDEST.., .. })
        {
            return Ok(());
        }
        let members = self.read_view()?.members;
        let image = self.read_image(state, settings.memory_bytes / 2);
        let image = image.map_err(|error| self.restore_error(error))?;
        for (id, member) in &members {
            let registration = transitions::live_broker(&image, member.wal);
            if registration.is_some_and(|broker| cluster_version::supported_by(broker).is_none()) {
                return Err(JoinError::Unavailable(format!(
                    "broker {id} runs a release before 0.1.0; upgrade it to 0.1.0 first, or stop it"
                )));
            }
        }
        Ok(())
    }

    /// [`Self::inspect`] has accepted the store, so it is the cluster's even without a marker.
    fn restore_marker(&self, state: &ClusterState) -> Result<(), JoinError> {
        if self.marker()?.is_none() {
            warn!(url = %self.store.url(), "the object store has this cluster's metadata, but no `cluster` object; writing it again");
            state.marker().write(&self.store).map_err(|error| self.store_error(error))?;
        }
        Ok(())
    }

    /// In the result, each partition has a leader or a source WAL.
    pub fn read_image(&self, state: &ClusterState, memory_bytes: usize) -> io::Result<Image> {
        let committed = match state.metadata {
            MetadataRoot::Entry { head, .. } => {
                return shared_log::read_image(&self.store, head, &state.cluster_id);
            }
            MetadataRoot::Summary { summary, .. } => summary,
        };
        // Only the store can prove that the cluster is empty, because etcd may be from a backup.
        let image = match self.newest_summary()?.max(committed) {
            None => transitions::empty_cluster(),
            Some(summary) => {
                let image = self.read_from_summary(summary, memory_bytes)?;
                transitions::into_cluster(&image, summary.wal).map_err(invalid)?
            }
        };
        Ok(Image { cluster_id: state.cluster_id.clone(), ..image })
    }

    /// The newest summary of all write-ahead logs, which is a valid start in format 1.
    pub(crate) fn newest_summary(&self) -> io::Result<Option<SummaryId>> {
        let newest_first = wal::list(&self.store)?.into_iter().rev();
        let mut summaries = newest_first.map(|id| wal::newest_summary(&self.store, id).transpose());
        Ok(summaries.find_map(|summary| summary).transpose()?)
    }

    fn read_from_summary(&self, summary: SummaryId, memory_bytes: usize) -> io::Result<Image> {
        let mut replay = Replay::new(Image::default());
        let mut end = None;
        wal::replay(&self.store, summary, 0, memory_bytes, &mut |section| {
            match (section?, end) {
                (Section::MetadataSnapshot { end: snapshot_end, bytes, .. }, None) => {
                    replay_snapshot(bytes, &mut replay).map_err(invalid)?;
                    end = Some(snapshot_end);
                }
                (Section::Metadata { offsets, bytes }, Some(known)) if offsets.end > known => {
                    replay_batches(bytes, known..offsets.end, &mut replay).map_err(invalid)?;
                    end = Some(offsets.end);
                }
                _ => {}
            }
            Ok(())
        })?;
        replay.finish(end.ok_or_else(|| invalid("the summary has no metadata"))?).map_err(invalid)
    }
}

fn invalid(reason: impl std::fmt::Display) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason.to_string())
}
