//! Loads the key and trust stores at startup, before anything on disk has changed.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use highwater_config::BrokerSettings;
use highwater_env::Env;
use highwater_kafka::network::BindError;
use highwater_metadata::{ConfigResource, Image};
use highwater_security::tls::{Prepared, TlsListeners};
use highwater_types::BrokerId;

use super::StartError;

/// Loads the stores of every TLS listener, with the dynamic configs that `image` has for `node`.
/// `addresses` are in the order of the listeners. Blocks.
pub(super) fn load(
    env: &Env,
    settings: &BrokerSettings,
    addresses: &[SocketAddr],
    image: &Image,
    node: BrokerId,
) -> Result<Prepared, StartError> {
    let of_node = image.overrides(&ConfigResource::Broker(node));
    let of_cluster = image.overrides(&ConfigResource::ClusterDefault);
    let listeners = TlsListeners::new(settings, Arc::clone(&env.clock));
    listeners.prepare(settings.layers(&of_node, &of_cluster), |_| true).map_err(|(index, error)| {
        let source = io::Error::new(io::ErrorKind::InvalidInput, error);
        let name = settings.listeners[index].name.clone();
        BindError::Bind { name, address: addresses[index], source }.into()
    })
}
