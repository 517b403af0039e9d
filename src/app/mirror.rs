//! Starts the mirror, if the broker has one. Everything here blocks.

use std::sync::Arc;

use highwater_broker::Broker;
use highwater_config::BrokerSettings;
use highwater_env::Disk;
use highwater_mirror::{Mirror, MirrorConfig};

use crate::StartError;

/// Like the key stores that it names, the file is outside the broker's file system.
pub(super) fn read_config(settings: &BrokerSettings) -> Result<Option<MirrorConfig>, StartError> {
    let read = settings.mirror_config().map(|path| MirrorConfig::read(&Disk, &path));
    read.transpose()
        .map_err(|reason| refusal(settings, format!("highwater.mirror.config: {reason}")))
}

pub(super) fn start(
    broker: &Arc<Broker>,
    config: Option<MirrorConfig>,
) -> Result<Option<Mirror>, StartError> {
    Mirror::start(Arc::clone(broker), config)
        .map_err(|error| refusal(&broker.settings, error.to_string()))
}

fn refusal(settings: &BrokerSettings, reason: String) -> StartError {
    StartError::Mirror { path: settings.mirror_config().unwrap_or_default(), reason }
}
