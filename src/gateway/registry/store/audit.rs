//! What the records of a write to `_schemas` mean in the audit log.

use highwater_broker::session::Session;

use super::model::SchemaVersion;
use super::names::DEFAULT_CONTEXT;
use super::record::Record;
use super::settings::Config;

/// One line of the audit log.
#[derive(Debug)]
pub(super) struct Change {
    action: &'static str,
    subject: String,
    details: String,
}

impl Change {
    /// `None` for the registry's own bookkeeping.
    pub(super) fn of(record: &Record) -> Option<Self> {
        let (action, subject, details): (_, &str, _) = match record {
            Record::Schema(SchemaVersion { subject, version, id, is_deleted, .. }) => {
                let action = if *is_deleted {
                    "soft-deleted a schema version"
                } else {
                    "registered a schema"
                };
                (action, subject, format!("version {version}, id {id}"))
            }
            Record::RemoveSchema { subject, version } => {
                ("permanently deleted a schema version", subject, format!("version {version}"))
            }
            Record::DeleteSubject { subject, version: Some(version) } => {
                ("soft-deleted a subject", subject, format!("up to version {version}"))
            }
            Record::DeleteSubject { subject, version: None } | Record::ClearSubject { subject } => {
                ("permanently deleted a subject", subject, String::new())
            }
            Record::Config { subject, config: Some(config) } => {
                ("set a schema registry config", subject, describe(config))
            }
            Record::Config { subject, config: None } => {
                ("deleted a schema registry config", subject, String::new())
            }
            Record::Mode { subject, mode: Some(mode) } => {
                ("set a schema registry mode", subject, format!("{mode:?}"))
            }
            Record::Mode { subject, mode: None } => {
                ("deleted a schema registry mode", subject, String::new())
            }
            Record::Context { context, exists: false } => {
                ("deleted a schema registry context", context, String::new())
            }
            Record::Context { exists: true, .. }
            | Record::ReserveId { .. }
            | Record::SkipIds { .. }
            | Record::ConfirmVersion { .. }
            | Record::Noop => return None,
        };
        Some(Self { action, subject: subject.to_owned(), details })
    }

    pub(super) fn log(&self, caller: &Session) {
        let resource = match self.subject.as_str() {
            DEFAULT_CONTEXT => "Registry".to_owned(),
            subject => format!("Subject:{subject}"),
        };
        caller.audit_with(self.action, resource, &self.details);
    }
}

/// Contracts may be long or sensitive, so only their presence is logged.
fn describe(config: &Config) -> String {
    let flag = |name, value: Option<bool>| value.map(|is_on| format!("{name} {is_on}"));
    let settings = [
        config.level.map(|level| format!("compatibility {}", level.name())),
        flag("normalize", config.normalize),
        config.alias.as_ref().map(|alias| format!("alias {alias}")),
        flag("validateFields", config.validate_fields),
        flag("validateNewSchemas", config.validate_new_schemas),
        flag("validateRules", config.validate_rules),
        config.compatibility_group.as_ref().map(|group| format!("compatibilityGroup {group}")),
        config.has_contracts().then(|| "metadata or rules".to_owned()),
    ];
    settings.into_iter().flatten().collect::<Vec<_>>().join(", ")
}
