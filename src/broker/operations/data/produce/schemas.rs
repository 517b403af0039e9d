//! The checks of records for a topic that requires schema ids. A key or value must have a
//! registered id, as its prefix or in a header. The data is not examined.

use std::fmt::Debug;

use bytes::Bytes;
use highwater_config::{SchemaRequirement, SchemaValidation};
use highwater_env::BoxFuture;
use highwater_log::{BatchRejection, ValidatedBatch};
use highwater_records::batch::HEADER_LEN;
use highwater_records::reader::RecordReader;
use highwater_records::record::Record;
use highwater_records::schema_id::{RecordPart, SchemaId};

use super::lookups::Lookups;
use super::schema_cache::SchemaKey;
use super::{ProduceError, Unchecked};
use crate::data::DataPlane;

const LISTED_MAX: usize = 100;

/// The most ids that a check remembers.
const ACCEPTED_MAX: usize = 32;

/// The schema registry, as the produce path and the other brokers see it.
pub trait SchemaIds: Debug + Send + Sync {
    /// Whether `id` is registered, under `subject` if one is given. Returns `None` if that is not
    /// known yet. Must not block.
    fn is_registered(&self, id: SchemaId, subject: Option<&str>) -> Option<bool>;

    /// Serves a request from the registry of another broker. Returns `None` if it is malformed.
    fn serve(&self, request: Bytes) -> BoxFuture<Option<Bytes>>;
}

/// What the registry knows of an id. The numbers are sent between brokers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Registration {
    Registered = 0,
    Unregistered = 1,
    /// The registry is starting or behind, or its broker cannot be reached.
    NotLoaded = 2,
    Disabled = 3,
}

/// Checks the records of one batch that are meant for one topic.
pub(super) struct SchemaCheck<'a> {
    key: Option<FieldCheck<'a>>,
    value: Option<FieldCheck<'a>>,
}

struct FieldCheck<'a> {
    data_plane: &'a DataPlane,
    lookups: &'a Lookups,
    part: RecordPart,
    subject: Option<String>,
    /// The records of a batch usually have few ids.
    accepted: Vec<SchemaId>,
}

pub(super) fn check_batch(
    data_plane: &DataPlane,
    lookups: &Lookups,
    topic: &str,
    rules: SchemaValidation,
    batch: &ValidatedBatch<'_>,
) -> Result<(), ProduceError> {
    let reader = RecordReader::new(&batch.header, &batch.bytes[HEADER_LEN..], usize::MAX);
    let mut reader = reader.map_err(BatchRejection::from)?.with_budget(Some(&data_plane.budget));
    let mut check = SchemaCheck::new(data_plane, lookups, topic, rules);
    let mut records = Vec::new();
    while records.len() < LISTED_MAX
        && let Some(record) = reader.next()
    {
        let record = record.map_err(BatchRejection::from)?;
        records.extend(check.violation(&record)?.map(|reason| (record.offset_delta, reason)));
    }
    match records.first().map(|(_, reason)| reason.clone()) {
        None => Ok(()),
        Some(reason) => Err(BatchRejection::InvalidRecord { reason, records }.into()),
    }
}

impl<'a> SchemaCheck<'a> {
    pub(super) fn new(
        data_plane: &'a DataPlane,
        lookups: &'a Lookups,
        topic: &str,
        rules: SchemaValidation,
    ) -> Self {
        let check_of = |part: RecordPart, requirement| {
            let is_of_topic = requirement == SchemaRequirement::Subject;
            let subject = is_of_topic.then(|| part.subject_of(topic));
            FieldCheck { data_plane, lookups, part, subject, accepted: Vec::new() }
        };
        Self {
            key: rules.key.map(|requirement| check_of(RecordPart::Key, requirement)),
            value: rules.value.map(|requirement| check_of(RecordPart::Value, requirement)),
        }
    }

    /// Returns why `record` is rejected, if it is.
    pub(super) fn violation(
        &mut self,
        record: &Record<'_>,
    ) -> Result<Option<String>, ProduceError> {
        for (check, bytes) in [(&mut self.key, record.key), (&mut self.value, record.value)] {
            if let (Some(check), Some(bytes)) = (check, bytes)
                && let Some(reason) = check.violation(record, bytes)?
            {
                return Ok(Some(reason));
            }
        }
        Ok(None)
    }
}

impl FieldCheck<'_> {
    fn violation(
        &mut self,
        record: &Record<'_>,
        bytes: &[u8],
    ) -> Result<Option<String>, ProduceError> {
        let field = self.part.name();
        let config = || format!("highwater.schema.validation.{field}");
        let Some(id) = self.part.unframe(record.headers.iter(), bytes).map(|framed| framed.id)
        else {
            return Ok(Some(format!("The {field} has no schema id, which {} requires", config())));
        };
        if self.accepted.contains(&id) {
            return Ok(None);
        }
        match self.registration(id) {
            // Without a result, the batch is checked again after the lookup.
            Some(Registration::Registered) | None => {
                self.accepted.truncate(ACCEPTED_MAX - 1);
                self.accepted.push(id);
                return Ok(None);
            }
            Some(Registration::NotLoaded) => return Err(Unchecked::SchemaRegistry.into()),
            Some(Registration::Disabled) => {
                let cause = "the gateway and its schema registry are disabled";
                return Ok(Some(format!("{} cannot be checked, because {cause}", config())));
            }
            Some(Registration::Unregistered) => {}
        }
        let place = self.subject.as_ref().map(|subject| format!(" under the subject {subject}"));
        let place = place.unwrap_or_default();
        Ok(Some(format!("The schema id {id} of the {field} is not registered{place}")))
    }

    /// Returns `None` if the controller must be asked first.
    fn registration(&self, id: SchemaId) -> Option<Registration> {
        let data_plane = self.data_plane;
        let cache = match data_plane.schema_cache.as_ref() {
            Some(cache) if !data_plane.partitions.is_controller() => cache,
            _ => return Some(Registration::of(data_plane, id, self.subject.as_deref())),
        };
        let key = SchemaKey { id, subject: self.subject.clone() };
        if cache.contains(&key) { Some(Registration::Registered) } else { self.lookups.schema(key) }
    }
}

impl Registration {
    /// Asks the registry of this broker.
    pub(super) fn of(data_plane: &DataPlane, id: SchemaId, subject: Option<&str>) -> Self {
        match data_plane.schema_ids.get().map(|registry| registry.is_registered(id, subject)) {
            Some(Some(true)) => Self::Registered,
            Some(Some(false)) => Self::Unregistered,
            None if data_plane.settings.gateway_listen().is_none() => Self::Disabled,
            Some(None) | None => Self::NotLoaded,
        }
    }

    pub(super) fn from_code(code: i8) -> Self {
        let known = [Self::Registered, Self::Unregistered, Self::Disabled];
        known.into_iter().find(|error| *error as i8 == code).unwrap_or(Self::NotLoaded)
    }
}
