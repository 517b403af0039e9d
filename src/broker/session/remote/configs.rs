//! The configs of another broker. Only that broker knows its static values, and can validate a
//! change against them.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_peers::{PeerError, peer_requests};
use highwater_config::{DescribedConfig, Source, Synonym};
use highwater_metadata::ChangeError;
use highwater_security::acl::{Operation, Resource};
use highwater_types::BrokerId;
use highwater_types::wire::wire_structs;

use crate::configs::{
    AlterConfigError, AlterConfigs, ConfigOperation, KeyChange, ResourceChange, ResourceName,
    ResourceToDescribe, ResourceType,
};
use crate::session::{Denied, Session};
use crate::topics::Mode;
use crate::{Broker, Step, off_thread};

/// A change waits for the lock on the metadata, and for the object store.
const ALTER_TIMEOUT: Duration = Duration::from_secs(30);

const SOURCES: [Source; 3] = [Source::DynamicBroker, Source::DynamicDefault, Source::StaticBroker];

/// Why the configs of another broker were not described or changed.
#[derive(Debug, thiserror::Error)]
pub enum RemoteConfigError {
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// With the message of [`AlterConfigError::Storage`].
    #[error("{0}")]
    Storage(String),
    /// With the message of any other [`ChangeError`].
    #[error("{0}")]
    Invalid(String),
}

wire_structs! {
    struct DescribeOwnConfigs {
        /// All if it is empty.
        keys: Vec<String>,
    }

    struct OwnConfig {
        effective: ConfigValue,
        is_read_only: bool,
        is_sensitive: bool,
        synonyms: Vec<ConfigValue>,
    }

    struct ConfigValue {
        name: String,
        value: Option<String>,
        source: i8,
    }

    struct AlterOwnConfigs {
        changes: Vec<ConfigChange>,
        validate_only: bool,
    }

    struct ConfigChange {
        name: String,
        /// Null removes the override.
        value: Option<String>,
    }

    struct Altered {
        error: Option<String>,
        is_storage_error: bool,
    }
}

peer_requests! {
    310 DescribeOwnConfigs -> Vec<OwnConfig>;
    311 AlterOwnConfigs -> Altered, ALTER_TIMEOUT;
}

impl Session {
    /// True for a live broker of this cluster other than this one.
    pub fn is_other_broker(&self, id: BrokerId) -> bool {
        id != self.node_id() && self.topology(&self.metadata()).node(id).is_some()
    }

    pub async fn describe_configs_of(
        &self,
        broker: BrokerId,
    ) -> Result<Vec<DescribedConfig>, RemoteConfigError> {
        self.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;
        let configs = self.broker().router.call(broker, DescribeOwnConfigs::default()).await?;
        // Types and descriptions are the same on every broker.
        let own = own_configs(self.broker(), Vec::new());
        let own: HashMap<&str, _> = own.iter().map(|config| (&*config.name, config)).collect();
        let described = configs.into_iter().map(|config| {
            let Synonym { name, value, source } = config.effective.into();
            let (kind, doc) =
                own.get(&*name).map_or((None, None), |config| (config.kind, config.doc));
            let synonyms = config.synonyms.into_iter().map(Synonym::from).collect();
            DescribedConfig {
                name,
                value,
                source,
                read_only: config.is_read_only,
                sensitive: config.is_sensitive,
                synonyms,
                kind,
                doc,
            }
        });
        Ok(described.collect())
    }

    /// Sets the configs that have a value, and removes the overrides of the others, atomically.
    pub async fn alter_configs_of(
        &self,
        broker: BrokerId,
        changes: Vec<(String, Option<String>)>,
        mode: Mode,
    ) -> Result<(), RemoteConfigError> {
        self.authorize(Operation::AlterConfigs, Resource::CLUSTER)?;
        let keys = changes.iter().map(|(name, _)| name.as_str()).collect::<Vec<_>>().join(", ");
        let changes = changes.into_iter().map(|(name, value)| ConfigChange { name, value });
        let request =
            AlterOwnConfigs { changes: changes.collect(), validate_only: mode != Mode::Apply };
        match self.broker().router.call(broker, request).await? {
            Altered { error: None, .. } => {
                if mode == Mode::Apply {
                    self.audit_with("changed configs", format_args!("Broker:{broker}"), keys);
                }
                Ok(())
            }
            Altered { error: Some(error), is_storage_error: true } => {
                Err(RemoteConfigError::Storage(error))
            }
            Altered { error: Some(error), .. } => Err(RemoteConfigError::Invalid(error)),
        }
    }
}

pub(super) fn describe(
    broker: &Arc<Broker>,
    _: BrokerId,
    request: DescribeOwnConfigs,
) -> Step<Vec<OwnConfig>> {
    let encoded = own_configs(broker, request.keys).into_iter().map(|config| OwnConfig {
        effective: Synonym { name: config.name, value: config.value, source: config.source }.into(),
        is_read_only: config.read_only,
        is_sensitive: config.sensitive,
        synonyms: config.synonyms.into_iter().map(ConfigValue::from).collect(),
    });
    Step::Now(encoded.collect())
}

pub(super) fn alter(broker: &Arc<Broker>, _: BrokerId, request: AlterOwnConfigs) -> Step<Altered> {
    let operations = request.changes.into_iter().map(|ConfigChange { name, value }| match value {
        Some(_) => (name, ConfigOperation::Set(value)),
        None => (name, ConfigOperation::Delete),
    });
    let change = KeyChange::Incremental(operations.collect());
    let resources = vec![ResourceChange { resource: own_resource(broker), change }];
    let mode = if request.validate_only { Mode::ValidateOnly } else { Mode::Apply };
    let broker = Arc::clone(broker);
    Step::later(async move {
        let permit = Arc::clone(&broker.admin_permits).acquire_owned().await;
        let outcomes = off_thread(move || {
            let _permit = permit;
            broker.admin().alter_configs(AlterConfigs { resources, mode })
        });
        let error = outcomes.await.into_iter().find_map(|outcome| outcome.result.err());
        let is_storage_error =
            matches!(error, Some(ChangeError::Failed(AlterConfigError::Storage(_))));
        Altered { error: error.map(|error| error.to_string()), is_storage_error }
    })
}

fn own_configs(broker: &Broker, keys: Vec<String>) -> Vec<DescribedConfig> {
    let resource = ResourceToDescribe { resource: own_resource(broker), keys: Some(keys) };
    let described = broker.admin().describe_configs(&broker.metadata.image(), &resource);
    described.expect("a broker can describe itself")
}

fn own_resource(broker: &Broker) -> ResourceName {
    ResourceName { kind: ResourceType::Broker, name: broker.settings.node_id.to_string() }
}

impl From<Synonym> for ConfigValue {
    fn from(Synonym { name, value, source }: Synonym) -> Self {
        Self { name: name.into_owned(), value, source: source.wire_code() }
    }
}

impl From<ConfigValue> for Synonym {
    fn from(ConfigValue { name, value, source }: ConfigValue) -> Self {
        let source = SOURCES.into_iter().find(|known| known.wire_code() == source);
        Self { name: name.into(), value, source: source.unwrap_or(Source::Default) }
    }
}
