//! Prepares SASL at startup: validates its settings before anything on disk has changed, and
//! creates the SCRAM users that they name.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use highwater_broker::Broker;
use highwater_config::{BrokerSettings, Layers};
use highwater_env::{self as env, Env};
use highwater_kafka::network::BindError;
use highwater_metadata::records::{scram, scram_supported};
use highwater_metadata::{ConfigResource, MetadataStore, OpenMetadataError};
use highwater_observe::info;
use highwater_security::sasl::scram::{ScramUser, parse_users};
use highwater_security::sasl::{Mechanism, SaslListeners};
use tokio::task::JoinHandle;

use super::{Preflight, StartError};

const INITIAL_USERS: &str = "highwater.scram.initial.users";
const USERS: &str = "highwater.scram.users";

/// Validated settings that are not in effect yet.
pub(super) struct Prepared {
    listeners: SaslListeners,
    /// Empty if the metadata already has users.
    initial_users: Vec<ScramUser>,
    users: Vec<ScramUser>,
}

/// `addresses` are in the order of the listeners. Blocks.
pub(super) fn load(
    env: &Env,
    settings: &BrokerSettings,
    addresses: &[SocketAddr],
    preflight: &Preflight,
) -> Result<Prepared, StartError> {
    let image = preflight.image();
    let of_node = image.overrides(&ConfigResource::Broker(preflight.node_id()));
    let of_cluster = image.overrides(&ConfigResource::ClusterDefault);
    let listeners = SaslListeners::load(settings, settings.layers(&of_node, &of_cluster));
    let listeners = listeners.map_err(|(index, error)| BindError::Bind {
        name: settings.listeners[index].name.clone(),
        address: addresses[index],
        source: io::Error::new(io::ErrorKind::InvalidInput, error),
    })?;
    let initial_users = match image.scram_records().next() {
        None => initial_users(env, settings).map_err(OpenMetadataError::Unusable)?,
        Some(_) => Vec::new(),
    };
    let users = users_of(USERS, env, settings).map_err(OpenMetadataError::Unusable)?;
    Ok(Prepared { listeners, initial_users, users })
}

/// Parses the setting. Takes milliseconds for each user.
pub fn initial_users(env: &Env, settings: &BrokerSettings) -> Result<Vec<ScramUser>, String> {
    users_of(INITIAL_USERS, env, settings)
}

/// Parses both settings that create users. Takes milliseconds for each user.
pub fn check_users(env: &Env, settings: &BrokerSettings) -> Result<(), String> {
    [INITIAL_USERS, USERS].iter().try_for_each(|key| users_of(key, env, settings).map(drop))
}

fn users_of(key: &str, env: &Env, settings: &BrokerSettings) -> Result<Vec<ScramUser>, String> {
    let text = Layers::from_statics(&settings.statics).text(key).unwrap_or_default();
    parse_users(&text, &*env.random).map_err(|error| format!("{key}: {error}"))
}

impl Prepared {
    /// Blocks if there are users to create.
    pub(super) fn install(self, broker: &Broker) -> Result<(), StartError> {
        let users = self.initial_users.len();
        // Another broker of a cluster may have created them since, and a user changed a password.
        if let Some(_changes) = (users > 0).then(|| broker.admin().lock_changes())
            && broker.metadata.image().scram_records().next().is_none()
        {
            create_users(&broker.metadata, &self.initial_users)?;
            info!(users, "created the SCRAM credentials of {INITIAL_USERS}");
        }
        if !self.users.is_empty() {
            let _changes = broker.admin().lock_changes();
            create_users(&broker.metadata, &self.users)?;
            info!(credentials = self.users.len(), "stored the SCRAM credentials of {USERS}");
        }
        self.listeners.log_warnings();
        let listeners = broker.sasl.get_or_init(|| self.listeners);
        let mut mechanisms = listeners.all().iter().flat_map(|listener| listener.mechanisms());
        if mechanisms.any(|mechanism| matches!(mechanism, Mechanism::Scram(_)))
            && broker.metadata.image().scram_records().next().is_none()
        {
            info!("SCRAM is enabled but has no users; {INITIAL_USERS} creates the first");
        }
        Ok(())
    }
}

/// The tasks that refresh the keys of OAUTHBEARER. They end when this is dropped.
#[derive(Debug, Default)]
pub(super) struct KeyRefresh(Vec<JoinHandle<()>>);

impl KeyRefresh {
    /// Waits for the first attempt, so that the first clients are not rejected. Its failure does
    /// not stop the start: the issuer may come up later, and other mechanisms do not need it.
    pub(super) async fn start(broker: &Broker) -> Self {
        let mut tasks = Self::default();
        let Some(listeners) = broker.sasl.get() else { return tasks };
        let sources: Vec<_> = listeners.key_sources().cloned().collect();
        for source in sources {
            let clock = Arc::clone(&broker.env.clock);
            let first = source.refresh(&*clock).await;
            tasks.0.push(env::spawn(async move { source.keep_fresh(&*clock, first).await }));
        }
        tasks
    }
}

impl Drop for KeyRefresh {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

/// Writes `users` to the metadata log as one change. Blocks.
pub fn create_users(
    metadata: &MetadataStore,
    users: &[ScramUser],
) -> Result<(), OpenMetadataError> {
    let failed =
        |reason| OpenMetadataError::Unusable(format!("cannot create SCRAM users: {reason}"));
    if !scram_supported(metadata.image().metadata_version()) {
        return Err(failed("they need metadata.version 3.5-IV2 or later".to_owned()));
    }
    let records = users.iter().map(scram::upsert).collect();
    metadata.change_scram_users(records).map_err(|error| failed(error.to_string()))
}
