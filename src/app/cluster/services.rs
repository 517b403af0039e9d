//! Checks that etcd and the object store belong together, before either is changed.

use std::io;
use std::sync::Arc;

use crate::config::{BrokerSettings, ETCD, STORE};
use crate::env::Random;
use crate::metadata::etcd::{Deposed, Etcd, EtcdError, StoredState};
use crate::storage::remote::{Marker, Store, StoreError, check, wal};

/// Why a broker could not take the lead.
#[derive(Debug, thiserror::Error)]
pub(crate) enum JoinError {
    /// The operator must act.
    #[error("{subject}: {reason}")]
    Refused { subject: String, reason: String },
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}

impl From<Deposed> for JoinError {
    fn from(error: Deposed) -> Self {
        Self::Unavailable(error.to_string())
    }
}

/// The connections of one term.
#[derive(Clone, Debug)]
pub(crate) struct Services {
    pub(crate) etcd: Arc<Etcd>,
    pub(crate) store: Arc<Store>,
}

impl Services {
    /// Sends no request. Blocks.
    pub(crate) fn connect(settings: &BrokerSettings) -> Result<Self, JoinError> {
        let refused = |subject: &str, reason: &dyn std::fmt::Display| JoinError::Refused {
            subject: subject.to_owned(),
            reason: reason.to_string(),
        };
        let (Some(etcd), Some(url)) = (settings.etcd(), settings.store_url()) else {
            return Err(refused(ETCD, &format_args!("a cluster needs this setting and {STORE}")));
        };
        let store = Store::open(&url).map_err(|error| refused(&url.to_string(), &error))?;
        Ok(Self { etcd: Etcd::new(etcd).map_err(|error| refused(ETCD, &error))?, store })
    }

    /// Returns the state of the cluster, or `None` if both etcd and the store are unused. Blocks.
    pub(crate) fn inspect(&self) -> Result<Option<StoredState>, JoinError> {
        // The store is read first, because etcd is changed first.
        let marker = self.marker()?;
        let newest = wal::list(&self.store).map_err(|error| self.store_error(error))?.pop();
        let stored = self.read_state()?;
        let etcd = self.etcd.location();
        let reason = match (stored.as_ref().map(|it| &it.state), &marker) {
            (None, None) if newest.is_none() => return Ok(None),
            (None, None) => "it holds an unfinished migration; repeat `highwater cluster migrate`, \
                             or use an empty prefix"
                .to_owned(),
            (None, Some(marker)) if marker.is_of_cluster => format!(
                "it holds the cluster {}, and etcd at {etcd} holds none. Correct {ETCD} and its \
                 prefix, or choose an empty store. If etcd was lost, stop all brokers, and run \
                 `highwater cluster recover`",
                marker.cluster_id.escape_debug()
            ),
            (Some(state), Some(marker)) if marker.store_id == state.store_id => match newest {
                Some(newest) if newest.term > state.wal.term => format!(
                    "it is newer than etcd at {etcd}, which may have been restored from a backup. \
                     Stop all brokers, and run `highwater cluster recover`"
                ),
                _ => return Ok(stored),
            },
            (_, Some(marker)) if !marker.is_of_cluster => {
                "it belongs to a single node; run `highwater cluster migrate`, or use an empty prefix"
                    .to_owned()
            }
            (_, Some(marker)) => format!(
                "it belongs to the cluster {}; use an empty prefix",
                marker.cluster_id.escape_debug()
            ),
            // A marker is written before the first summary, perhaps while this was being read.
            (Some(state), None) if state.summary.is_none() => return Ok(stored),
            (Some(_), None) if self.marker()?.is_some() => return self.inspect(),
            (Some(state), None) => format!(
                "it does not hold the cluster {}, which is in etcd at {etcd}. Correct the URL or \
                 the endpoint, or choose another {ETCD}.prefix for a new cluster",
                state.cluster_id.escape_debug()
            ),
        };
        Err(self.refusal(format!("{reason}. Nothing was changed")))
    }

    pub(crate) fn read_state(&self) -> Result<Option<StoredState>, JoinError> {
        self.etcd.read_state().map_err(|error| self.etcd_error(error))
    }

    /// Changes the state without leading, which fences any leader. Blocks.
    #[cfg(feature = "cli")]
    pub(crate) fn replace_state(
        &self,
        found: Option<&StoredState>,
        new: crate::metadata::etcd::ClusterState,
    ) -> Result<(), JoinError> {
        match self.etcd.replace_state(found, new).map_err(|error| self.etcd_error(error))? {
            true => Ok(()),
            false => Err(self.etcd_error(EtcdError::Rejected(
                "a broker has changed the cluster meanwhile; stop all brokers".to_owned(),
            ))),
        }
    }

    pub(crate) fn marker(&self) -> Result<Option<Marker>, JoinError> {
        Marker::read(&self.store).map_err(|error| self.store_error(error))
    }

    /// Tests a store before its first use. Blocks.
    pub(crate) fn check_store(&self, random: &dyn Random) -> Result<(), JoinError> {
        check::run(&self.store, random, |_, _| ()).map_err(|failure| match failure.cause {
            StoreError::Unavailable(_) => self.store_error(failure.cause),
            _ => self.refusal(format!(
                "{failure}; check that the bucket exists, and run `highwater store check {}`. \
                 Nothing was changed",
                self.store.url()
            )),
        })
    }

    pub(crate) fn refusal(&self, reason: String) -> JoinError {
        JoinError::Refused { subject: self.store.url().to_string(), reason }
    }

    pub(crate) fn store_error(&self, error: StoreError) -> JoinError {
        match error {
            // The client reports a listing of a bucket that does not exist as any other failure.
            StoreError::Unavailable(text) if !text.contains("NoSuchBucket") => {
                JoinError::Unavailable(format!("{}: {text}", self.store.url()))
            }
            error => {
                self.refusal(format!("{error}; check the bucket, the endpoint and the credentials"))
            }
        }
    }

    pub(crate) fn etcd_error(&self, error: EtcdError) -> JoinError {
        let subject = format!("etcd at {}", self.etcd.location());
        match error {
            EtcdError::Unavailable(text) => JoinError::Unavailable(format!("{subject}: {text}")),
            EtcdError::Rejected(reason) => JoinError::Refused { subject, reason },
        }
    }

    /// For a failure to restore the cluster's data into a directory.
    pub(crate) fn restore_error(&self, error: io::Error) -> JoinError {
        match error.downcast() {
            Ok(error) => self.store_error(error),
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                self.refusal(format!("{error}; see docs/cluster.md. Nothing was deleted"))
            }
            Err(error) => self.refusal(format!("cannot restore the cluster's data: {error}")),
        }
    }
}
