//! Connects a starting broker to its object store. A store that it may not use fails startup before
//! anything on disk has changed.

use std::io;
use std::sync::Arc;

use highwater_broker::OpenBroker;
use highwater_config::{BrokerSettings, STORE, StoreUrl};
use highwater_env::Env;
use highwater_observe::warn;
use highwater_storage::remote::{Admitted, NodeFacts, RemoteStorage, bound_url};
use highwater_storage::{FoundDirectory, OpenDirectoryError};

use super::{Preflight, StartError};

/// A store that has passed the checks of startup.
#[derive(Debug)]
pub struct CheckedStore {
    url: StoreUrl,
    admitted: Admitted,
}

impl CheckedStore {
    /// Returns `None` if the broker has no store and needs none. Blocks.
    pub(super) fn configured(
        env: &Env,
        settings: &BrokerSettings,
        preflight: &Preflight,
    ) -> Result<Option<Self>, StartError> {
        if let Some(url) = settings.store_url() {
            return Self::at(env, url, preflight).map(Some);
        }
        let Some(topic) = preflight.image().tiered_topics().next() else { return Ok(None) };
        let path = &settings.metadata_log_dir;
        let bound = bound_url(env.files.as_ref(), path);
        let Some(url) =
            bound.map_err(|source| OpenDirectoryError::Io { path: path.clone(), source })?
        else {
            warn!(topic = %topic.name, "remote.storage.enable has no effect, because {STORE} is not set; all segments stay local");
            return Ok(None);
        };
        let reason = format!(
            "it has the older records of tiered topics such as {}, and {STORE} is not set. Set it, \
             or make the topics local with `highwater tier recall`",
            topic.name
        );
        Err(refusal(&url, io::Error::other(reason)))
    }

    /// Blocks.
    pub fn at(env: &Env, url: StoreUrl, preflight: &Preflight) -> Result<Self, StartError> {
        let directories = preflight.directories();
        let topics: Vec<_> = preflight.image().topics_by_id.keys().copied().collect();
        let node = NodeFacts {
            topics: &topics,
            directory: directories[0].path(),
            cluster_id: directories.iter().find_map(FoundDirectory::cluster_id),
            has_tiered_topics: preflight.image().tiered_topics().next().is_some(),
        };
        match Admitted::inspect(env, &url, node) {
            Ok(admitted) => Ok(Self { url, admitted }),
            Err(reason) => {
                Err(refusal(&url, io::Error::other(format!("{reason}. Nothing was changed"))))
            }
        }
    }

    /// Fails if the directory is only a copy of the store's owner. Blocks.
    pub fn check_claim(&self) -> Result<(), StartError> {
        let checked = self.admitted.check_claim();
        checked.map_err(|reason| refusal(&self.url, io::Error::other(reason)))
    }

    /// Gives the store to a directory that was copied or moved. Blocks.
    pub fn take_over(self, env: &Env, cluster_id: &str) -> Result<(), StartError> {
        let taken = self.admitted.take_over(env, cluster_id);
        taken.map_err(|reason| refusal(&self.url, io::Error::other(reason)))
    }

    /// Makes the store this node's, once its directories are claimed. Blocks.
    pub(super) fn attach(self, broker: &OpenBroker) -> Result<Arc<RemoteStorage>, StartError> {
        let OpenBroker { env, settings, directories, budget, .. } = broker;
        let bound = self.admitted.bind(env, directories[0].cluster_id());
        let binding = bound.map_err(|error| refusal(&self.url, error))?;
        let path = directories[0].path();
        let storage = RemoteStorage::new(env, binding, path, settings.store_cache_bytes(), budget);
        Ok(storage.map_err(|source| OpenDirectoryError::Io { path: path.to_owned(), source })?)
    }
}

fn refusal(url: &StoreUrl, source: io::Error) -> StartError {
    StartError::Store { url: url.clone(), source }
}
