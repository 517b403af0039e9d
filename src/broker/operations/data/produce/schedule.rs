//! The checks of a batch for a schedule topic. Whatever could keep a record from firing is rejected
//! now, while the producer can still learn the reason.

use std::collections::HashMap;
use std::fmt::Debug;
use std::sync::Arc;

use highwater_broker_partitions::partition::TopicPolicy;
use highwater_config::ScheduleSettings;
use highwater_log::schedule::headers::{Deliver, Instruction, provenance_bytes, record_bytes};
use highwater_log::{BatchRejection, ValidatedBatch};
use highwater_records::batch::HEADER_LEN;
use highwater_records::reader::RecordReader;
use highwater_records::record::Record;
use highwater_types::{Timestamp, TopicName};

use super::ProduceError;
use super::lookups::Lookups;
use super::schemas::SchemaCheck;
use crate::data::DataPlane;

const LISTED_MAX: usize = 100;

/// The scheduler decompresses records outside the memory budget. The size of all others is limited
/// by their target.
const CANCELLATION_BYTES_MAX: usize = 1 << 20;

/// The rights of a producer on a broker that enforces ACLs.
pub trait WriteRights: Debug + Send + Sync {
    /// Audits a denial.
    fn may_write(&self, topic: &str) -> bool;
}

pub(super) struct ScheduleCheck<'a> {
    pub(super) data_plane: &'a DataPlane,
    pub(super) lookups: &'a Lookups,
    pub(super) topic: &'a TopicName,
    pub(super) settings: &'a ScheduleSettings,
    pub(super) rights: Option<&'a dyn WriteRights>,
    pub(super) now: Timestamp,
}

/// Why a record is rejected.
#[derive(Clone, Debug)]
enum Refusal {
    Invalid(String),
    TooLate(String),
    Denied(String),
}

/// A target's config and partition count, by its name.
type Targets = HashMap<String, Result<(Arc<TopicPolicy>, usize), Refusal>>;

fn check_cancellation(record: &Record<'_>) -> Result<(), Refusal> {
    match record_bytes(record) {
        ..=CANCELLATION_BYTES_MAX => Ok(()),
        bytes => Err(Refusal::Invalid(format!(
            "The cancellation has {bytes} bytes, which exceeds the limit of {CANCELLATION_BYTES_MAX}"
        ))),
    }
}

impl ScheduleCheck<'_> {
    /// Returns true if the batch may replace or cancel records.
    pub(super) fn run(&self, batch: &ValidatedBatch<'_>) -> Result<bool, ProduceError> {
        let mut reader = RecordReader::new(&batch.header, &batch.bytes[HEADER_LEN..], usize::MAX)
            .map_err(BatchRejection::from)?
            .with_budget(Some(&self.data_plane.budget));
        let mut targets = Targets::new();
        let mut first = None;
        let mut may_remove = false;
        let mut records = Vec::new();
        let memory = &self.data_plane.partitions.delivery_context.memory;
        let is_full = memory.is_overdrawn();
        while records.len() < LISTED_MAX
            && let Some(record) = reader.next()
        {
            let record = record.map_err(BatchRejection::from)?;
            let instruction = Instruction::of(&record, self.now);
            may_remove |=
                !matches!(instruction, Ok(Instruction::Deliver(Deliver { id: None, .. })));
            let checked = match instruction {
                Ok(Instruction::Deliver(_)) if is_full => {
                    memory.report_refusal();
                    return Err(BatchRejection::NoMemory.into());
                }
                Ok(Instruction::Deliver(deliver)) => {
                    match self.check(&record, &deliver, &mut targets) {
                        Ok(()) => self.check_schemas(&record, &deliver, &targets)?,
                        refused => refused,
                    }
                }
                Ok(Instruction::CancelId(_) | Instruction::CancelOffset(_)) => {
                    check_cancellation(&record)
                }
                Err(invalid) => Err(Refusal::Invalid(invalid.to_string())),
            };
            if let Err(refusal) = checked {
                let (Refusal::Invalid(reason) | Refusal::TooLate(reason) | Refusal::Denied(reason)) =
                    &refusal;
                records.push((record.offset_delta, reason.clone()));
                first.get_or_insert(refusal);
            }
        }
        let rejection = match first {
            None => return Ok(may_remove),
            Some(Refusal::Invalid(reason)) => BatchRejection::InvalidRecord { reason, records },
            Some(Refusal::TooLate(reason)) => BatchRejection::InvalidTimestamp { reason, records },
            Some(Refusal::Denied(reason)) => BatchRejection::TargetDenied { reason, records },
        };
        Err(rejection.into())
    }

    fn check(
        &self,
        record: &Record<'_>,
        deliver: &Deliver<'_>,
        targets: &mut Targets,
    ) -> Result<(), Refusal> {
        let invalid = |reason: String| Err(Refusal::Invalid(reason));
        let mut times = [deliver.due].into_iter().chain(deliver.expires);
        if let Some(time) = times.find(|time| time.is_implausible_at(self.now)) {
            return invalid(format!(
                "The time {time} is before 1974; x-deliver-at and x-expires-at take Unix milliseconds, not seconds"
            ));
        }
        let delay_ms = deliver.due.get().saturating_sub(self.now.get());
        let delay_ms_max = self.settings.delay_ms_max;
        if delay_ms > delay_ms_max {
            return Err(Refusal::TooLate(format!(
                "The record is due in {delay_ms} ms, which exceeds highwater.delivery.max.delay.ms ({delay_ms_max})"
            )));
        }
        let Some(name) = self.target_of(deliver) else {
            return invalid("The record has no header x-deliver-topic, and the topic has no highwater.delivery.target.topic".to_owned());
        };
        if !targets.contains_key(name) {
            targets.insert(name.to_owned(), self.find_target(name));
        }
        let (policy, partitions) = targets[name].as_ref().map_err(Refusal::clone)?;
        if let Some(index) =
            deliver.partition.filter(|index| index.get().unsigned_abs() as usize >= *partitions)
        {
            self.doubt_image();
            return invalid(format!("The target topic {name} has no partition {index}"));
        }
        if policy.rules.keys_required && record.key.is_none() {
            return invalid(format!(
                "The target topic {name} is compacted, so the record needs a key"
            ));
        }
        let bytes = HEADER_LEN + record_bytes(record) + provenance_bytes(self.topic.as_str());
        let bytes_max = policy.rules.max_message_bytes;
        if bytes > usize::try_from(bytes_max).unwrap_or(0) {
            return invalid(format!(
                "The record needs up to {bytes} bytes in the target topic {name}, which exceeds its max.message.bytes ({bytes_max})"
            ));
        }
        Ok(())
    }

    /// Applies the schema validation of the target, which [`Self::check`] has found.
    fn check_schemas(
        &self,
        record: &Record<'_>,
        deliver: &Deliver<'_>,
        targets: &Targets,
    ) -> Result<Result<(), Refusal>, ProduceError> {
        let name = self.target_of(deliver).unwrap_or_default();
        let rules = targets.get(name).and_then(|target| target.as_ref().ok()?.0.schemas);
        let Some(rules) = rules else { return Ok(Ok(())) };
        let violation =
            SchemaCheck::new(self.data_plane, self.lookups, name, rules).violation(record)?;
        let Some(reason) = violation else { return Ok(Ok(())) };
        Ok(Err(Refusal::Invalid(format!("Cannot deliver to {name}: {reason}"))))
    }

    /// Another broker of a cluster may just have created what is missing.
    fn doubt_image(&self) {
        if self.data_plane.persistence.can_be_deposed() {
            self.lookups.need_current_image();
        }
    }

    fn target_of<'a>(&'a self, deliver: &Deliver<'a>) -> Option<&'a str> {
        deliver.topic.or(self.settings.target.as_ref().map(TopicName::as_str))
    }

    /// Rights come first, so that a producer cannot learn which topics exist.
    fn find_target(&self, name: &str) -> Result<(Arc<TopicPolicy>, usize), Refusal> {
        if self.rights.is_some_and(|rights| !rights.may_write(name)) {
            return Err(Refusal::Denied(format!(
                "Not authorized to write to the target topic {name}"
            )));
        }
        let image = self.data_plane.metadata.image();
        if image.topic(name).is_none() {
            self.doubt_image();
        }
        let found = image.topic(name).ok_or("the topic does not exist").and_then(|topic| {
            Ok((self.data_plane.partitions.target_policy(topic)?, topic.partitions.len()))
        });
        found.map_err(|reason| Refusal::Invalid(format!("Cannot deliver to {name}: {reason}")))
    }
}
