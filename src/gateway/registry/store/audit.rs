//! What the records of a write to `_schemas` mean in the audit log.

use highwater_broker::session::Session;

use super::model::GLOBAL;
use super::record::Record;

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
        let change = |action, subject: &str, details| {
            Some(Self { action, subject: subject.to_owned(), details })
        };
        match record {
            Record::Schema(schema) => {
                let action = match schema.is_deleted {
                    true => "soft-deleted a schema version",
                    false => "registered a schema",
                };
                change(
                    action,
                    &schema.subject,
                    format!("version {}, id {}", schema.version, schema.id),
                )
            }
            Record::RemoveSchema { subject, version } => change(
                "permanently deleted a schema version",
                subject,
                format!("version {version}"),
            ),
            Record::DeleteSubject { subject, version: Some(version) } => {
                change("soft-deleted a subject", subject, format!("up to version {version}"))
            }
            Record::DeleteSubject { subject, version: None } | Record::ClearSubject { subject } => {
                change("permanently deleted a subject", subject, String::new())
            }
            Record::Config { subject, config: Some(config) } => {
                let level = config.level.map(|level| format!("compatibility {}", level.name()));
                let normalize = config.normalize.map(|is_on| format!("normalize {is_on}"));
                let settings: Vec<_> = level.into_iter().chain(normalize).collect();
                change("set a schema registry config", subject, settings.join(", "))
            }
            Record::Config { subject, config: None } => {
                change("deleted a schema registry config", subject, String::new())
            }
            Record::Mode { subject, mode: Some(mode) } => {
                change("set a schema registry mode", subject, format!("{mode:?}"))
            }
            Record::Mode { subject, mode: None } => {
                change("deleted a schema registry mode", subject, String::new())
            }
            Record::ReserveId { .. } | Record::Noop => None,
        }
    }

    pub(super) fn log(&self, caller: &Session) {
        let resource = match self.subject.as_str() {
            GLOBAL => "Registry".to_owned(),
            subject => format!("Subject:{subject}"),
        };
        caller.audit_with(self.action, resource, &self.details);
    }
}
