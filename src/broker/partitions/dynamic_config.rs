//! The effective broker config: the static config with dynamic overrides applied (Kafka's
//! `DynamicBrokerConfig`).
//!
//! Code that uses a dynamic setting reads it here every time. Topic configs come from the registry,
//! which derives them from the same metadata image.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use highwater_config::{BrokerSettings, Overrides};
use highwater_metadata::{ConfigResource, Image};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::sync::futures::Notified;

/// Publishes the effective broker config.
#[derive(Debug)]
pub struct DynamicConfig {
    current: ArcSwap<BrokerSettings>,
    /// The per-broker and cluster-wide overrides from which `current` was built.
    overrides: Mutex<[Arc<Overrides>; 2]>,
    changed: Notify,
}

impl DynamicConfig {
    /// `settings` must already include the overrides in `image`.
    pub fn new(settings: Arc<BrokerSettings>, image: &Image) -> Self {
        let overrides = Mutex::new(overrides_of(&settings, image));
        Self { current: ArcSwap::new(settings), overrides, changed: Notify::new() }
    }

    /// Returns the current config. Hold the guard only briefly.
    pub fn get(&self) -> Guard<Arc<BrokerSettings>> {
        self.current.load()
    }

    /// Completes at the first change after this call.
    pub fn changed(&self) -> Notified<'_> {
        self.changed.notified()
    }

    pub fn apply(&self, image: &Image) {
        let mut overrides = self.overrides.lock();
        let settings = self.current.load_full();
        let now = overrides_of(&settings, image);
        if *overrides == now {
            return;
        }
        self.current.store(Arc::new(settings.with_dynamic(&now[0], &now[1])));
        *overrides = now;
        self.changed.notify_waiters();
    }
}

fn overrides_of(settings: &BrokerSettings, image: &Image) -> [Arc<Overrides>; 2] {
    let this_broker = ConfigResource::Broker(settings.node_id);
    [image.overrides(&this_broker), image.overrides(&ConfigResource::ClusterDefault)]
}
