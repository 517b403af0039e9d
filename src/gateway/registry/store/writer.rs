//! Appends to `_schemas`, which the first write creates, and describes each write in the audit log.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::{OverQuota, Session};
use highwater_broker::topics::{ChangeError, CreateTopicError, CreateTopics, Mode, TopicSpec};
use highwater_broker::{Acks, off_thread};
use highwater_env as env;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::produce::{NewRecord, produce};
use highwater_types::PartitionIndex;
use tokio::sync::OwnedMutexGuard;

use super::model::{SchemaVersion, Text};
use super::names::DEFAULT_CONTEXT;
use super::record::Record;
use super::settings::Config;
use super::{Registry, TOPIC, TextError};

/// `flush.messages` makes writes durable in Kafka. The broker syncs this topic whatever its
/// `highwater.durability` is, but earlier releases need that config.
/// JSON's escapes can make a record several times as large as its schema.
const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("flush.messages", "1"),
    ("highwater.durability", "fsync"),
    ("max.message.bytes", "8388608"),
];

/// How long a write waits for earlier records to be synced or committed.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

/// The most missing reservations, and the most missing tombstones, that one write adds.
const MISSING_MAX: usize = 10_000;

struct Planned {
    records: Vec<NewRecord>,
    changes: Vec<Change>,
    has_deletion: bool,
}

impl Registry {
    /// Appends the records that `plan` derives from the whole topic, and returns its result once
    /// they are durable and applied. `plan` runs on the blocking pool.
    ///
    /// The audit log attributes the records to `caller`.
    pub(crate) async fn write<T: Send + 'static>(
        self: &Arc<Self>,
        caller: &Session,
        plan: impl FnOnce(&Self) -> Result<(Vec<Record>, T), ApiError> + Send + 'static,
    ) -> Result<T, ApiError> {
        if !self.sessions.is_controller() {
            return Err(ApiError::new(503, "only the controller changes the schema registry"));
        }
        let turn = Arc::clone(&self.writer).lock_owned().await;
        self.settle().await?;
        let planned = self.work(|this| {
            let (records, result) = plan(this)?;
            Ok::<_, ApiError>((this.prepare(records)?, result))
        });
        let (planned, result) = planned.await?;
        self.commit(caller, planned, turn).await?;
        Ok(result)
    }

    fn prepare(&self, records: Vec<Record>) -> Result<Planned, TextError> {
        let records = self.with_texts(records)?;
        let changes = records.iter().filter_map(Change::of).collect();
        let has_deletion = records.iter().any(|record| self.withdraws_id(record));
        Ok(Planned { records: self.encode(records), changes, has_deletion })
    }

    async fn commit(
        self: &Arc<Self>,
        caller: &Session,
        Planned { records, changes, has_deletion }: Planned,
        turn: OwnedMutexGuard<()>,
    ) -> Result<(), ApiError> {
        if records.is_empty() {
            return Ok(());
        }
        // If a cancelled request released the turn during its append, the next one could assign the
        // same id. So a task appends, which ends with the timeout of the produce at the latest.
        let this = Arc::clone(self);
        let caller = caller.clone();
        let appended = env::spawn(async move {
            this.append(records).await?;
            changes.iter().for_each(|change| change.log(&caller));
            this.settle().await?;
            drop(turn);
            if has_deletion {
                this.session.forget_schema_ids().await;
            }
            Ok(())
        });
        appended.await.map_err(|error| ApiError::new(503, error))?
    }

    /// Applies everything up to the log end offset. That includes the records of a write that timed
    /// out, which may still become durable.
    async fn settle(self: &Arc<Self>) -> Result<(), ApiError> {
        let clock = self.session.clock();
        let deadline = clock.monotonic() + SETTLE_TIMEOUT;
        loop {
            self.read_to_end(Arc::clone(&self.reader).lock_owned().await).await?;
            let offsets = self.session.log_end(TOPIC).and_then(|end| end.offsets);
            let next_offset = self.progress.lock().next_offset;
            if offsets.is_none_or(|(_, log_end)| log_end <= next_offset) {
                return Ok(());
            }
            let wait = deadline.saturating_sub(clock.monotonic());
            if wait.is_zero() || self.stopping.is_requested() {
                let cause = "is not synced or is in an open transaction";
                return Err(ApiError::new(503, format!("offset {next_offset} of {TOPIC} {cause}")));
            }
            // Only the waiting matters. The next round reads again, and handles any error.
            let _ = self.read_from(next_offset, 1, wait).await;
        }
    }

    /// True if some topic may no longer accept an id. A soft-deleted schema stays valid.
    fn withdraws_id(&self, record: &Record) -> bool {
        match record {
            Record::RemoveSchema { .. } | Record::ClearSubject { .. } => true,
            Record::Config { subject, config } => {
                let alias = config.as_ref().and_then(|config| config.alias.as_ref());
                let state = self.state();
                alias != state.settings.configs.get(subject).and_then(|old| old.alias.as_ref())
            }
            _ => false,
        }
    }

    /// A soft deletion stores the text again. If that is lost, the version is removed instead.
    fn with_texts(&self, planned: Vec<Record>) -> Result<Vec<Record>, TextError> {
        let mut records = Vec::new();
        for record in planned {
            let Record::Schema(mut version) = record else {
                records.push(record);
                continue;
            };
            match self.blocking_text(&version.definition) {
                Ok(text) => {
                    version.definition = Arc::new(version.definition.with(Text::Held(text)));
                    records.push(Record::Schema(version));
                }
                Err(TextError::Lost(_)) if version.is_deleted => {
                    records.extend([version.reservation(), version.tombstone()]);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(records)
    }

    fn encode(&self, records: Vec<Record>) -> Vec<NewRecord> {
        if records.is_empty() {
            return Vec::new();
        }
        let state = self.state();
        let new = |key: &[u8], value| NewRecord {
            partition: Some(PartitionIndex::new(0)),
            key: Some(key.to_vec()),
            value,
            ..NewRecord::default()
        };
        let mut encoded = Vec::new();
        let reservations = state.missing_reservations().take(MISSING_MAX);
        let tombstones = state.missing_tombstones().take(MISSING_MAX);
        let confirmations = state.confirmations_for(&records);
        for record in reservations.chain(tombstones).chain(confirmations).chain(records) {
            let key = record.key();
            let value = record.value();
            if value.is_none() {
                encoded.extend(state.other_spellings(&key).map(|other| new(other, None)));
            }
            encoded.push(new(&key, value));
        }
        encoded
    }

    async fn append(&self, records: Vec<NewRecord>) -> Result<(), ApiError> {
        self.create_topic().await?;
        if let Some(problem) = self.topic_problem() {
            return Err(ApiError::new(42205, format_args!("The topic {TOPIC} {problem}")));
        }
        let results = produce(&self.session, TOPIC, records, Acks::All, None).await;
        let failed = match results {
            Ok(results) => results.into_iter().find_map(Result::err).map(Arc::unwrap_or_clone),
            Err(error) => Some(error),
        };
        failed.map_or(Ok(()), |error| {
            let code = match error.error_code {
                413 => 42209,
                // The topic is mirrored. This is the code of a registry in read-only mode.
                403 => 42205,
                _ => 503,
            };
            Err(ApiError::new(code, format_args!("cannot write to {TOPIC}: {error}")))
        })
    }

    async fn create_topic(&self) -> Result<(), ApiError> {
        if self.session.log_end(TOPIC).is_some() {
            return Ok(());
        }
        let reserved = |error| ApiError::new(42205, format_args!("cannot create {TOPIC}: {error}"));
        self.session.check_not_reserved(TOPIC).map_err(reserved)?;
        let configs = CONFIGS.map(|(name, value)| (name.into(), Some(value.into()))).into();
        let topic = TopicSpec {
            partitions: 1,
            replication_factor: 1,
            configs,
            ..TopicSpec::with_defaults(TOPIC)
        };
        let request = CreateTopics { topics: vec![topic], mode: Mode::Apply };
        let permit = self.session.admin_permit().await;
        let session = self.session.clone();
        let created = off_thread(move || {
            let _permit = permit;
            session.create_topics(request, OverQuota::Throttle)
        });
        match created.await.outcomes.into_iter().find_map(|outcome| outcome.result.err()) {
            None | Some(ChangeError::Failed(CreateTopicError::Exists(_))) => Ok(()),
            Some(error) => Err(ApiError::new(503, format_args!("cannot create {TOPIC}: {error}"))),
        }
    }
}

/// One line of the audit log.
#[derive(Debug)]
struct Change {
    action: &'static str,
    subject: String,
    details: String,
}

impl Change {
    /// `None` for the registry's own bookkeeping.
    fn of(record: &Record) -> Option<Self> {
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

    fn log(&self, caller: &Session) {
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
