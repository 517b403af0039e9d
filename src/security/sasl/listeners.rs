//! The SASL configuration of each listener, which is fixed at startup, and its counters.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::{BrokerSettings, Layers, SecurityProtocol};
use highwater_observe::{Counter, info, warn};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::exchange::{Exchange, Mechanism};
use super::gssapi;
use super::login_modules::{LoginModules, OAUTH_MODULE, no_plain_users};
use super::oauth::{self, KeySource};
use super::scram::ScramExchange;
use super::step::Rejection;
use crate::audit::{self, LineRate};
use crate::{InvalidSetting, ListenerSettings, Lookup};

const ENABLED: &str = "sasl.enabled.mechanisms";

/// The threads of the blocking pool that the logins of one listener may occupy. Others wait.
const BLOCKING_STEPS_MAX: usize = 2;

/// The listeners that use SASL. Usually empty.
#[derive(Debug, Default)]
pub struct SaslListeners(Vec<Arc<SaslListener>>);

#[derive(Debug)]
pub struct SaslListener {
    pub name: String,
    pub protocol: SecurityProtocol,
    /// The limit on a frame before its client is authenticated, and on any token.
    pub frame_bytes_max: usize,
    /// How long the response to a failed login is held back.
    pub failure_delay: Duration,
    pub counters: LoginCounters,
    /// The position in the `listeners` setting.
    index: usize,
    mechanisms: Vec<Enabled>,
    warnings: Vec<String>,
    audit_rate: LineRate,
    blocking_steps: Arc<Semaphore>,
}

#[derive(Debug, Default)]
pub struct LoginCounters {
    pub authenticated: Counter,
    pub failed: Counter,
    pub reauthenticated: Counter,
    pub reauthentication_failed: Counter,
    /// Connections that sent a request after their session had expired.
    pub expired: Counter,
}

#[derive(Debug)]
struct Enabled {
    /// The state in which every exchange begins.
    start: Exchange,
    /// `connections.max.reauth.ms`.
    session_lifetime: Option<Duration>,
}

impl SaslListeners {
    /// Reads and validates the settings and the JAAS file. Returns the first error, with the
    /// position of its listener. Blocks.
    pub fn load(
        settings: &BrokerSettings,
        layers: Layers<'_>,
    ) -> Result<Self, (usize, InvalidSetting)> {
        let mut listeners = Vec::new();
        for (index, listener) in settings.listeners.iter().enumerate() {
            let protocol = settings.security_protocol(listener);
            if protocol.uses_sasl() {
                let loaded = SaslListener::load(layers, &listener.name, protocol, index);
                listeners.push(Arc::new(loaded.map_err(|error| (index, error))?));
            }
        }
        Ok(Self(listeners))
    }

    pub fn all(&self) -> &[Arc<SaslListener>] {
        &self.0
    }

    /// Returns the listener at `index` of the `listeners` setting, if it uses SASL.
    pub fn get(&self, index: usize) -> Option<&Arc<SaslListener>> {
        self.0.iter().find(|listener| listener.index == index)
    }

    pub fn key_sources(&self) -> impl Iterator<Item = &Arc<KeySource>> {
        let mechanisms = self.0.iter().flat_map(|listener| &listener.mechanisms);
        mechanisms.filter_map(|enabled| match &enabled.start {
            Exchange::OAuthBearer(exchange) => exchange.key_source(),
            Exchange::Plain(_) | Exchange::Scram(_) | Exchange::Gssapi(_) => None,
        })
    }

    pub fn log_warnings(&self) {
        for listener in &self.0 {
            for warning in &listener.warnings {
                warn!(listener = listener.name, "{warning}");
            }
        }
    }
}

impl SaslListener {
    /// The enabled mechanisms, in the order of the setting.
    pub fn mechanisms(&self) -> impl Iterator<Item = Mechanism> {
        self.mechanisms.iter().map(|enabled| enabled.start.mechanism())
    }

    /// Begins an exchange, unless the mechanism is not enabled.
    pub fn begin(&self, mechanism: &str) -> Option<Exchange> {
        Some(self.enabled(Mechanism::from_name(mechanism)?)?.start.duplicate())
    }

    /// How long a login is valid; `None` for as long as the connection is open.
    pub fn session_lifetime(&self, mechanism: Mechanism) -> Option<Duration> {
        self.enabled(mechanism)?.session_lifetime
    }

    /// Waits until a step may run on the blocking pool.
    pub async fn blocking_permit(&self) -> OwnedSemaphorePermit {
        let permit = Arc::clone(&self.blocking_steps).acquire_owned().await;
        permit.expect("the semaphore is never closed")
    }

    /// Writes a failed login to the audit log. `now` is monotonic.
    pub fn audit(&self, host: IpAddr, mechanism: Mechanism, rejection: &Rejection, now: Duration) {
        let Some(suppressed) = self.audit_rate.admit(now) else { return };
        let principal = rejection.user.as_ref().map(|user| format!("User:{user}"));
        info!(
            target: audit::TARGET,
            principal = ?principal.unwrap_or_default(),
            %host,
            listener = %self.name,
            %mechanism,
            reason = ?audit::truncated(&rejection.cause.to_string()),
            suppressed,
            "authentication failed"
        );
    }

    fn enabled(&self, mechanism: Mechanism) -> Option<&Enabled> {
        self.mechanisms.iter().find(|enabled| enabled.start.mechanism() == mechanism)
    }

    fn load(
        layers: Layers<'_>,
        name: &str,
        protocol: SecurityProtocol,
        index: usize,
    ) -> Result<Self, InvalidSetting> {
        let settings = ListenerSettings::new(layers, name, None);
        settings.require_default_principal_builder()?;
        let delay = settings.unsigned("connection.failed.authentication.delay.ms");
        let frame_bytes_max = settings.unsigned("sasl.server.max.receive.size");
        let (mechanisms, mut warnings) = select_mechanisms(&settings)?;
        let mechanisms = mechanisms
            .into_iter()
            .map(|mechanism| Enabled::load(layers, name, mechanism, &mut warnings))
            .collect::<Result<Vec<_>, _>>()?;
        if mechanisms.iter().any(Enabled::is_plain_without_users) {
            let of_plain = ListenerSettings::new(layers, name, Some(Mechanism::Plain.name()));
            let problem = no_plain_users(&of_plain);
            if mechanisms.len() == 1 {
                return Err(problem);
            }
            warnings.push(format!("{}: {}", problem.key, problem.reason));
        }
        Ok(Self {
            name: name.to_owned(),
            protocol,
            // As in Kafka, a negative size means no limit. The memory pool still has one.
            frame_bytes_max: frame_bytes_max.map_or(usize::MAX, |bytes| bytes as usize),
            failure_delay: Duration::from_millis(delay.unwrap_or(0)),
            counters: LoginCounters::default(),
            index,
            mechanisms,
            warnings,
            audit_rate: LineRate::default(),
            blocking_steps: Arc::new(Semaphore::new(BLOCKING_STEPS_MAX)),
        })
    }
}

impl Enabled {
    fn load(
        layers: Layers<'_>,
        listener: &str,
        mechanism: Mechanism,
        warnings: &mut Vec<String>,
    ) -> Result<Self, InvalidSetting> {
        let settings = ListenerSettings::new(layers, listener, Some(mechanism.name()));
        let modules = LoginModules::load(&settings, listener)?;
        let start = match mechanism {
            Mechanism::Plain => Exchange::Plain(Arc::new(modules.plain_users(&settings)?)),
            Mechanism::Scram(mechanism) => Exchange::Scram(ScramExchange::new(mechanism)),
            Mechanism::OAuthBearer => Exchange::OAuthBearer(oauth::load(
                &settings,
                &modules.options(OAUTH_MODULE),
                warnings,
            )?),
            Mechanism::Gssapi => Exchange::Gssapi(gssapi::load(&settings, &modules, warnings)?),
        };
        let lifetime_ms = settings.unsigned("connections.max.reauth.ms").filter(|ms| *ms > 0);
        Ok(Self { start, session_lifetime: lifetime_ms.map(Duration::from_millis) })
    }

    fn is_plain_without_users(&self) -> bool {
        matches!(&self.start, Exchange::Plain(users) if users.is_empty())
    }
}

/// Returns the enabled mechanisms that are supported, and a warning for each of the others.
fn select_mechanisms(
    settings: &impl Lookup,
) -> Result<(Vec<Mechanism>, Vec<String>), InvalidSetting> {
    let mut mechanisms = Vec::new();
    let mut unsupported = Vec::new();
    for name in settings.list(ENABLED) {
        match Mechanism::from_name(&name).filter(|mechanism| mechanism.is_built_in()) {
            Some(mechanism) if mechanisms.contains(&mechanism) => {}
            Some(mechanism) => mechanisms.push(mechanism),
            None => unsupported.push(name.escape_debug().to_string()),
        }
    }
    let remedy = |name: &str| match name == Mechanism::Gssapi.name() {
        true => format!("; {}", gssapi::HOW_TO_BUILD),
        false => String::new(),
    };
    if mechanisms.is_empty() {
        let supported = Mechanism::ALL.into_iter().filter(|mechanism| mechanism.is_built_in());
        let supported = supported.map(Mechanism::name).collect::<Vec<_>>().join(", ");
        let remedy: String = unsupported.iter().map(|name| remedy(name)).collect();
        let unsupported = unsupported.join(", ");
        let reason = format!(
            "no mechanism of [{unsupported}] is supported; choose from {supported}{remedy}"
        );
        return Err(settings.invalid(ENABLED, reason));
    }
    let key = settings.key(ENABLED);
    let warning = |name: &String| {
        format!("{key}: {name} is not supported and is not offered to clients{}", remedy(name))
    };
    Ok((mechanisms, unsupported.iter().map(warning).collect()))
}
