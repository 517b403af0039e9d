//! What the registry reports about itself: its capacity in `/readyz`, and what it cannot serve in
//! `highwater check`.

use std::collections::BTreeMap;

use highwater_broker::session::SessionFactory;
use highwater_env::Shutdown;
use highwater_gateway_service::error::ApiError;

use super::model::SchemaVersion;
use super::names::{self, ALL_CONTEXTS};
use super::{Registry, TOPIC, TextError};

/// The subject of the problem and of the note.
const COMPONENT: &str = "the schema registry";

const REMEDY: &str = "delete schemas permanently or raise highwater.memory.bytes";

/// The share of the capacity, in percent, from which there is a note.
const NEARLY_FULL: usize = 90;

/// The most schemas and configs that an inspection lists.
const FINDINGS_MAX: usize = 100;

impl Registry {
    /// Loads the topic, parses every schema, and returns what would not be served.
    pub async fn inspect(sessions: &SessionFactory) -> Vec<String> {
        let registry = Self::new(sessions, Shutdown::default());
        let failure = registry.catch_up().await.err().map(|error| error.message);
        registry.session.health().forget(COMPONENT);
        let skipped = registry.reader.lock().await.skipped().into_iter();
        let skipped = skipped
            .map(|(offset, cause)| format!("offset {offset} of {TOPIC} is skipped: {cause}"));
        // A part of the topic may lack what its schemas refer to.
        let findings = match failure {
            Some(failure) => vec![failure],
            None => registry.work(Self::find_unserved).await,
        };
        skipped.chain(findings).collect()
    }

    /// Refuses a write that adds about `bytes` to a full registry.
    pub(crate) fn check_capacity(&self, bytes: usize) -> Result<(), ApiError> {
        if self.state().bytes() + bytes <= self.capacity_bytes() {
            return Ok(());
        }
        self.session
            .health()
            .note(COMPONENT, format_args!("it is full, and has refused a write; {REMEDY}"));
        Err(ApiError::new(42205, format_args!("The schema registry is full; {REMEDY}")))
    }

    /// Replaces whatever was reported before the state has changed.
    pub(super) fn report_usage(&self) {
        let percent = 100 * self.state().bytes() / self.capacity_bytes().max(1);
        let health = self.session.health();
        if percent < NEARLY_FULL {
            return health.forget(COMPONENT);
        }
        health.clear_offline(COMPONENT);
        health.note(COMPONENT, format_args!("it is {percent}% full; {REMEDY}"));
    }

    /// The note lasts until the state changes.
    pub(super) fn report_lost(&self, error: &TextError) {
        if let TextError::Lost(_) = error {
            let note = format_args!("{error}; delete its versions, and register it again");
            self.session.health().note(COMPONENT, note);
        }
    }

    pub(super) fn report_offline(&self, cause: &str) {
        self.session.health().set_offline(COMPONENT, cause);
    }

    fn capacity_bytes(&self) -> usize {
        self.pool_bytes / 2
    }

    fn find_unserved(&self) -> Vec<String> {
        let state = self.state();
        let usage =
            (state.bytes() >= self.capacity_bytes()).then(|| format!("it is full; {REMEDY}"));
        let configs = state.settings.configs.iter().flat_map(|(scope, config)| {
            let scope = if names::is_context(scope) { names::context_name(scope) } else { scope };
            config
                .unsupported
                .keys()
                .map(move |name| format!("the setting {name:?} of {scope:?} is not supported"))
        });
        let mut findings: Vec<_> = usage.into_iter().chain(configs).take(FINDINGS_MAX).collect();
        let by_id = |version: &SchemaVersion| {
            ((version.definition.context.clone(), version.id), version.clone())
        };
        let schemas: BTreeMap<_, _> = state.versions_in(ALL_CONTEXTS).map(by_id).collect();
        drop(state);
        let unserved = schemas.values().filter_map(
            |SchemaVersion { subject, version, definition, .. }| {
                let cause = match (self.parse(definition), definition.contract.parse()) {
                    (Err(cause), _) => format!(
                        "its text is returned, but it cannot be compared or used to decode: {cause}"
                    ),
                    (_, Err(cause)) => {
                        format!("a new version cannot inherit its metadata and rules: {cause}")
                    }
                    (_, Ok(contract)) if contract.is_encrypted() => {
                        "its sensitive metadata is returned encrypted".to_owned()
                    }
                    _ => return None,
                };
                Some(format!("version {version} of {subject:?}: {cause}"))
            },
        );
        findings.extend(unserved.take(FINDINGS_MAX - findings.len()));
        findings
    }
}
