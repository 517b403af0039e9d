//! The current TLS context of each listener, and its replacement.
//!
//! Loading has two phases. [`TlsListeners::prepare`] does everything that can fail and changes
//! nothing, so that startup and AlterConfigs can validate before they write. The caller serializes
//! reloads. Open connections keep the context that they started with.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use highwater_config::{BrokerSettings, Layers};
use highwater_env::Clock;
use highwater_observe::{Counter, info, warn};
use parking_lot::Mutex;

use super::context::{CLIENT_AUTH, MAPPING_RULES, ServerContext};
use crate::stores::StoreSources;
use crate::{InvalidSetting, ListenerSettings, Lookup};

/// The listeners that use TLS. Usually empty.
#[derive(Debug)]
pub struct TlsListeners {
    listeners: Vec<TlsListener>,
    clock: Arc<dyn Clock>,
}

#[derive(Debug)]
pub struct TlsListener {
    pub name: String,
    pub handshakes_completed: Counter,
    pub handshakes_failed: Counter,
    /// The position in the `listeners` setting.
    index: usize,
    uses_sasl: bool,
    /// `None` until the stores have been loaded. Connections are then rejected.
    context: ArcSwapOption<ServerContext>,
    /// Why the stores on disk are not in use, as last logged.
    reload_error: Mutex<Option<InvalidSetting>>,
}

/// New contexts, each with the position of its listener in the `listeners` setting.
#[derive(Debug, Default)]
pub struct Prepared(Vec<(usize, ServerContext)>);

impl TlsListeners {
    /// Creates the listeners without loading their stores.
    pub fn new(settings: &BrokerSettings, clock: Arc<dyn Clock>) -> Self {
        let all = settings.listeners.iter().enumerate();
        let secured = all.filter(|(_, listener)| settings.security_protocol(listener).uses_tls());
        let listeners = secured.map(|(index, listener)| TlsListener {
            name: listener.name.clone(),
            handshakes_completed: Counter::default(),
            handshakes_failed: Counter::default(),
            index,
            uses_sasl: settings.security_protocol(listener).uses_sasl(),
            context: ArcSwapOption::empty(),
            reload_error: Mutex::new(None),
        });
        Self { listeners: listeners.collect(), clock }
    }

    pub fn all(&self) -> &[TlsListener] {
        &self.listeners
    }

    /// Returns the listener at `index` of the `listeners` setting, if it uses TLS.
    pub fn get(&self, index: usize) -> Option<&TlsListener> {
        self.listeners.iter().find(|listener| listener.index == index)
    }

    /// Loads the stores of each selected listener whose files or store settings have changed.
    /// Returns the first error, with the position of its listener. Blocks.
    pub fn prepare(
        &self,
        layers: Layers<'_>,
        is_selected: impl Fn(&TlsListener) -> bool,
    ) -> Result<Prepared, (usize, InvalidSetting)> {
        let mut prepared = Prepared::default();
        for listener in self.listeners.iter().filter(|listener| is_selected(listener)) {
            let context = listener.prepare(layers, &self.clock).map_err(|e| (listener.index, e))?;
            prepared.0.extend(context.map(|context| (listener.index, context)));
        }
        Ok(prepared)
    }

    pub fn install(&self, prepared: Prepared) {
        for (index, context) in prepared.0 {
            if let Some(listener) = self.get(index) {
                listener.install(context, &*self.clock);
            }
        }
    }

    /// True if [`Self::reload`] has anything to do. Only reads and compares the files. Blocks.
    pub fn needs_reload(&self, layers: Layers<'_>) -> bool {
        self.listeners.iter().any(|listener| {
            let sources = StoreSources::read(&listener.settings(layers));
            listener.has_reload_failed() || !sources.is_ok_and(|sources| listener.uses(&sources))
        })
    }

    /// Reloads the changed stores. A failure is logged once and leaves the previous ones in use.
    /// Blocks.
    pub fn reload(&self, layers: Layers<'_>) {
        for listener in &self.listeners {
            match listener.prepare(layers, &self.clock) {
                Ok(Some(context)) => listener.install(context, &*self.clock),
                Ok(None) => *listener.reload_error.lock() = None,
                Err(error) => {
                    if listener.reload_error.lock().replace(error.clone()).as_ref() != Some(&error)
                    {
                        warn!(listener = listener.name, %error, "failed to reload the TLS stores; the previous ones stay in use");
                    }
                }
            }
        }
    }
}

impl TlsListener {
    pub fn context(&self) -> Option<Arc<ServerContext>> {
        self.context.load_full()
    }

    /// True while the configured stores cannot be used.
    pub fn has_reload_failed(&self) -> bool {
        self.reload_error.lock().is_some()
    }

    fn settings<'a>(&self, layers: Layers<'a>) -> TlsSettings<'a> {
        TlsSettings {
            all: ListenerSettings::new(layers, &self.name, None),
            uses_sasl: self.uses_sasl,
        }
    }

    fn uses(&self, sources: &StoreSources) -> bool {
        self.context().is_some_and(|context| context.sources == *sources)
    }

    fn prepare(
        &self,
        layers: Layers<'_>,
        clock: &Arc<dyn Clock>,
    ) -> Result<Option<ServerContext>, InvalidSetting> {
        let settings = self.settings(layers);
        let sources = StoreSources::read(&settings)?;
        if self.uses(&sources) {
            return Ok(None);
        }
        let context = ServerContext::new(&settings, sources, clock)?;
        if let Some(current) = self.context() {
            context.check_replaces(&current, &settings, clock.wall())?;
        }
        Ok(Some(context))
    }

    fn install(&self, context: ServerContext, clock: &dyn Clock) {
        let listener = &self.name;
        let context = Arc::new(context);
        let is_first = self.context.swap(Some(Arc::clone(&context))).is_none();
        *self.reload_error.lock() = None;
        if is_first {
            for warning in &context.warnings {
                warn!(listener, "{warning}");
            }
        }
        for leaf in context.leaves() {
            let subject = leaf.subject.for_log();
            let expires = leaf.expiry();
            match leaf.validity_problem(clock.wall()) {
                None => info!(listener, %subject, %expires, "loaded the TLS stores"),
                Some(problem) => warn!(
                    listener,
                    "the certificate {subject} {problem}, so clients will reject it; replace the key store"
                ),
            }
        }
    }
}

/// The settings of one TLS listener. With SASL the principal does not come from a certificate, so
/// as in Kafka the mapping rules and an unprefixed `ssl.client.auth` do not apply.
struct TlsSettings<'a> {
    all: ListenerSettings<'a>,
    uses_sasl: bool,
}

impl Lookup for TlsSettings<'_> {
    fn text(&self, name: &str) -> Option<String> {
        match name {
            CLIENT_AUTH if self.uses_sasl && !self.all.is_most_specific(name) => None,
            MAPPING_RULES if self.uses_sasl => Some("DEFAULT".to_owned()),
            _ => self.all.text(name),
        }
    }

    fn key(&self, name: &str) -> String {
        self.all.key(name)
    }
}
