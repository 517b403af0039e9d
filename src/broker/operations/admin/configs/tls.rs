//! Reloads key and trust stores: when a request names them, and when their files change.

use highwater_config::{InvalidBrokerOverride, Layers, ListenerKey, Overrides};
use highwater_metadata::ConfigResource;
use highwater_observe::warn;
use highwater_security::tls::{Prepared, TlsListener};

use super::alter::PlannedChange;
use super::change::ResourceChange;
use super::{BrokerConfigs, ResourceType};
use crate::admin::Admin;

impl Admin {
    /// Reloads the stores whose files have changed. Blocks.
    pub fn reload_tls_stores(&self) {
        let configs = || BrokerConfigs::at(&self.settings, &self.metadata.image());
        // Unchanged files must not hold up other admin requests, however slowly they are read.
        if self.tls.needs_reload(configs().layers()) {
            // Only this broker changes its stores, so a cluster's lock is not needed.
            let _changes = self.changes.lock();
            self.tls.reload(configs().layers());
        }
    }

    /// Loads the stores that the planned changes select, or fails those changes. As in Kafka, a key
    /// in `named` reloads its listener's files even if its value stays the same.
    pub(super) fn prepare_tls(
        &self,
        configs: &BrokerConfigs,
        mut named: Vec<String>,
        planned: &mut [PlannedChange],
    ) -> Prepared {
        let mut planned = Vec::from_iter(planned);
        planned.retain(|plan| {
            plan.result.is_ok()
                && plan.resource.kind == ResourceType::Broker
                && !plan.resource.name.is_empty()
        });
        if planned.is_empty() {
            return Prepared::default();
        }
        let mut after = Overrides::clone(&configs.broker_overrides);
        for change in planned.iter().flat_map(|p| &p.result).flatten() {
            debug_assert!(matches!(change.resource, ConfigResource::Broker(_)));
            match &change.value {
                Some(value) => after.insert(change.key.clone(), value.clone()),
                None => after.remove(&change.key),
            };
            named.push(change.key.clone());
        }
        let keys = named.iter().filter_map(|key| ListenerKey::parse(key));
        let keys: Vec<_> = keys.filter(|key| key.row.is_for_tls_store()).collect();
        let unused = keys
            .iter()
            .find(|key| !self.tls.all().iter().any(|listener| key.is_for(&listener.name)));
        if let Some(unused) = unused {
            let name = unused.row.name;
            warn!("dynamic config {name} has no effect: its prefix names no TLS listener");
        }
        let is_named = |listener: &TlsListener| keys.iter().any(|key| key.is_for(&listener.name));
        let prepared = self.tls.prepare(Layers { broker: &after, ..configs.layers() }, is_named);
        prepared.unwrap_or_else(|(_, error)| {
            for change in planned {
                change.result = Err(InvalidBrokerOverride::Change(error.to_string()).into());
            }
            Prepared::default()
        })
    }
}

pub(super) fn broker_keys(resources: &[ResourceChange]) -> Vec<String> {
    let of_brokers = resources.iter().filter(|change| change.resource.kind == ResourceType::Broker);
    of_brokers.flat_map(|change| change.change.keys()).cloned().collect()
}
