//! What the registry reports about itself: its capacity, the settings of its topic and its losses
//! in `/readyz`, and also what it cannot serve in `highwater check`.

use std::collections::BTreeMap;

use highwater_broker::session::SessionFactory;
use highwater_env::Shutdown;
use highwater_gateway_service::error::ApiError;
use highwater_observe::warn;
use highwater_types::Offset;

use super::model::SchemaVersion;
use super::names::{self, ALL_CONTEXTS, DEFAULT_CONTEXT};
use super::state::State;
use super::{Registry, TOPIC};

/// The subject of the problem, and of the note on the capacity.
const COMPONENT: &str = "the schema registry";

/// The subjects of the other notes. Each lasts for as long as its own cause.
const TOPIC_SETTINGS: &str = "the schema registry's topic";
const LOST_RECORDS: &str = "the schema registry's ids";
const LOST_SCHEMAS: &str = "the schema registry's schemas";

/// The most lost schemas that a note names.
const LOST_SCHEMAS_MAX: usize = 20;

const REMEDY: &str = "delete schemas permanently or raise highwater.memory.bytes";

/// The share of the capacity, in percent, from which there is a note.
const NEARLY_FULL: usize = 90;

/// The most schemas and configs that an inspection lists.
const FINDINGS_MAX: usize = 100;

/// The schemas whose texts were not found, by context and id, each with the offset from which a
/// record restores it.
pub(super) type LostSchemas = BTreeMap<(Box<str>, i32), Offset>;

/// The result of [`Registry::inspect`].
#[derive(Debug)]
pub struct Inspection {
    /// What would not be served, or not be written.
    pub problems: Vec<String>,
    /// A loss that the registry copes with. It stays in the log, so it cannot be remedied.
    pub loss: Option<String>,
}

impl Registry {
    /// Loads the topic and parses every schema.
    pub async fn inspect(sessions: &SessionFactory) -> Inspection {
        let registry = Self::new(sessions, Shutdown::default());
        let failure = registry.catch_up().await.err().map(|error| error.message);
        for subject in [COMPONENT, LOST_RECORDS] {
            registry.session.health().forget(subject);
        }
        let skipped = registry.reader.lock().await.skipped().into_iter();
        let skipped = skipped
            .map(|(offset, cause)| format!("offset {offset} of {TOPIC} is skipped: {cause}"));
        // A part of the topic may lack what its schemas refer to.
        let findings = match failure {
            Some(failure) => vec![failure],
            None => registry.work(Self::find_unserved).await,
        };
        let settings = registry.topic_problem().map(describe_topic_problem);
        let problems = settings.into_iter().chain(skipped).chain(findings).collect();
        Inspection { problems, loss: registry.describe_losses() }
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
        let bytes = self.state().bytes();
        let capacity = self.capacity_bytes();
        let percent = 100 * bytes / capacity.max(1);
        let health = self.session.health();
        if percent < NEARLY_FULL {
            return health.forget(COMPONENT);
        }
        health.clear_offline(COMPONENT);
        // More can be loaded than written, so the share can exceed 100%.
        let usage = match bytes < capacity {
            true => format!("it is {percent}% full"),
            false => format!(
                "it is full: it serves its schemas, but refuses new ones while its indexes \
                 ({bytes} bytes) exceed the limit for writes ({capacity} bytes)"
            ),
        };
        health.note(COMPONENT, format_args!("{usage}; {REMEDY}"));
    }

    pub(super) fn report_topic(&self, problem: Option<&str>) {
        self.set_note(TOPIC_SETTINGS, problem.map(describe_topic_problem));
    }

    /// Notes that the text of `id` is in no record before the offset `searched_end`.
    pub(super) fn report_lost(&self, context: &str, id: i32, searched_end: Offset) {
        let mut lost = self.lost_schemas.lock();
        if lost.len() < LOST_SCHEMAS_MAX {
            lost.insert((context.into(), id), searched_end);
        }
        drop(lost);
        self.report_losses();
    }

    /// Drops the schemas that have been deleted or restored from the notes.
    pub(super) fn report_losses(&self) {
        // It is held throughout, so that an older note cannot replace a newer one.
        let mut lost = self.lost_schemas.lock();
        self.set_note(LOST_RECORDS, self.describe_losses());
        lost.retain(|(context, id), searched_end| {
            let state = self.state();
            let offsets = state.versions_with_id(context, *id).map(|version| version.offset);
            offsets.max().is_some_and(|offset| offset < *searched_end)
        });
        let name = |(context, id): &(Box<str>, i32)| match &**context {
            DEFAULT_CONTEXT => format!("id {id}"),
            context => format!("id {id} in {}", names::context_name(context)),
        };
        let note = (!lost.is_empty()).then(|| {
            format!(
                "{TOPIC} no longer has a readable record of these schemas: {}; register each \
                 text again to keep its id, before the registry reloads the topic or the broker \
                 restarts, or delete its versions",
                Vec::from_iter(lost.keys().map(name)).join(", ")
            )
        });
        self.set_note(LOST_SCHEMAS, note);
    }

    /// Names the versions that a reload drops although no deletion of them is known. Nothing else
    /// remembers their ids afterwards.
    pub(super) fn report_dropped(&self, fresh: &State) {
        let lost = self.lost_schemas.lock();
        let old = self.state();
        let is_lost = |version: &&SchemaVersion| {
            fresh.losses.contains(version.offset)
                || lost.contains_key(&(version.definition.context.clone(), version.id))
        };
        let is_dropped =
            |version: &&SchemaVersion| fresh.version(&version.subject, version.version).is_none();
        let versions =
            name_versions(old.versions_in(ALL_CONTEXTS).filter(is_dropped).filter(is_lost));
        if !versions.is_empty() {
            warn!(
                %versions,
                "reloading {TOPIC} drops schemas whose records are lost; import each with its id \
                 and version"
            );
        }
    }

    fn describe_losses(&self) -> Option<String> {
        let state = self.state();
        if state.losses.is_empty() {
            return None;
        }
        let mut note = format!(
            "records of {TOPIC} are lost (offsets {}); schemas, configs and modes may be missing, \
             new ids skip those that the lost records may have had, and a subject that names no \
             context resolves only its own ids",
            state.losses
        );
        if state.losses.has_damage() {
            note += "; no version can be added or deleted until `highwater repair` has run";
        }
        let in_doubt = name_versions(state.versions_in_doubt());
        if !in_doubt.is_empty() {
            note += &format!(
                "; these versions and their referrers are not served until an import confirms \
                 them: {in_doubt}"
            );
        }
        Some(note)
    }

    fn set_note(&self, subject: &str, note: Option<String>) {
        match note {
            Some(note) => self.session.health().note(subject, note),
            None => self.session.health().forget(subject),
        }
    }

    pub(super) fn report_offline(&self, cause: &str) {
        self.session.health().set_offline(COMPONENT, cause);
        self.session.health().note(COMPONENT, "it is full");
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
        let mut schemas = BTreeMap::new();
        for version in
            state.versions_in(ALL_CONTEXTS).filter(|version| !version.definition.is_unusable)
        {
            schemas.insert((version.definition.context.clone(), version.id), version.clone());
        }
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

/// Names the first few.
fn name_versions<'a>(mut versions: impl Iterator<Item = &'a SchemaVersion>) -> String {
    let name = |SchemaVersion { subject, version, id, .. }: &SchemaVersion| {
        format!("version {version} of {subject:?} (id {id})")
    };
    let names = Vec::from_iter(versions.by_ref().take(LOST_SCHEMAS_MAX).map(name)).join(", ");
    if versions.next().is_some() { names + " and more" } else { names }
}

fn describe_topic_problem(problem: &str) -> String {
    format!("writes are refused, because {TOPIC} {problem}")
}
