//! The subjects, schemas and settings that the records of `_schemas` produce. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::once;
use std::ops::Bound::{Included, Unbounded};
use std::ops::Range;
use std::sync::Arc;

use highwater_log::{Guid, SchemaId};
use highwater_types::Offset;

use super::doubts::{Confirmation, Losses};
use super::ids::{ENTRY_BYTES, Ids, SharedSkip};
use super::model::{Definition, Digest, SchemaVersion};
use super::names::{self, ALL_CONTEXTS, DEFAULT_CONTEXT};
use super::record::Record;
use super::settings::{Config, Settings};

/// Estimates of the memory for an item in the indexes, besides its texts.
const SUBJECT_BYTES: usize = 112;
const VERSION_BYTES: usize = 2 * size_of::<SchemaVersion>();
const CONTEXT_BYTES: usize = 1024;
const CONFIG_BYTES: usize = 2 * size_of::<Config>();

#[derive(Debug, Default)]
pub struct State {
    /// No subject is without versions. They are sorted, in a vector because most subjects have few.
    subjects: BTreeMap<Arc<str>, Vec<SchemaVersion>>,
    /// The subjects outside of the default context, sorted, by their names without the context.
    in_contexts: BTreeMap<Box<str>, Vec<Arc<str>>>,
    /// The aliases outside of the default context, by their names without the context, each with
    /// its full name and the subject that it stands for.
    aliases_in_contexts: BTreeMap<Box<str>, BTreeMap<String, String>>,
    /// A context stays, because it has the highest id.
    pub(super) contexts: BTreeMap<String, Ids>,
    pub(super) shared_skip: SharedSkip,
    /// A subject and a version, and the context and the id of a schema that refers to them.
    referrers: BTreeSet<(String, i32, Box<str>, i32)>,
    pub(crate) settings: Settings,
    /// What the next load would miss.
    pub(super) losses: Losses,
    /// The part of `losses` that was lost before it was applied.
    pub(super) missed: Losses,
    /// By subject and version.
    pub(super) confirmations: BTreeMap<(Arc<str>, i32), Confirmation>,
    /// Versions that a `CLEAR_SUBJECT` record removed without a tombstone. They would return if
    /// compaction removed the `DELETE_SUBJECT` record that had soft-deleted them.
    cleared: BTreeSet<(Arc<str>, i32)>,
    /// Our spelling of a key, and another that is in the topic. Both need a tombstone.
    key_spellings: BTreeSet<(Vec<u8>, Vec<u8>)>,
    /// The resource and the digest of the key of each association that was skipped.
    associations: BTreeSet<(Box<str>, Digest)>,
    bytes: usize,
}

impl State {
    /// The versions of a subject in ascending order, including soft-deleted ones.
    pub(crate) fn versions(
        &self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &SchemaVersion> + use<'_> {
        self.subjects.get(subject).into_iter().flatten()
    }

    pub(crate) fn live_versions(
        &self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &SchemaVersion> + use<'_> {
        self.versions(subject).filter(|version| !version.is_deleted)
    }

    pub(crate) fn version(&self, subject: &str, version: i32) -> Option<&SchemaVersion> {
        let versions = self.subjects.get(subject)?;
        position(versions, version).ok().map(|index| &versions[index])
    }

    /// The highest number in use. That of a lost version counts if a schema refers to it, because
    /// another schema under that number would change how the referrer decodes its data.
    pub(crate) fn last_version_number(&self, subject: &str) -> Option<i32> {
        let bound = |subject: String| (subject, i32::MIN, Box::<str>::from(DEFAULT_CONTEXT), 0);
        let mut entries =
            self.referrers.range(bound(subject.into())..bound(format!("{subject}\0")));
        let referenced = entries.next_back().map(|(_, version, ..)| *version);
        self.versions(subject).next_back().map(|last| last.version).max(referenced)
    }

    /// The subjects that start with `prefix`, in order.
    pub(crate) fn subjects<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = &'a Arc<str>> {
        let following = self.subjects.range::<str, _>((Included(prefix), Unbounded));
        following.map(|(name, _)| name).take_while(move |name| name.starts_with(prefix))
    }

    pub fn ids(&self, context: &str) -> &Ids {
        static NONE: Ids = Ids::NONE;
        self.contexts.get(context).unwrap_or(&NONE)
    }

    /// The contexts other than the default one that have a record or a schema, in order.
    pub fn named_contexts(&self) -> impl Iterator<Item = &str> {
        let listed = self.contexts.iter().filter(|(_, ids)| ids.is_recorded || ids.has_schemas());
        listed.map(|(context, _)| context.as_str()).filter(|context| *context != DEFAULT_CONTEXT)
    }

    /// The number of contexts that have or had ids or a record, including the default one.
    pub(crate) fn context_count(&self) -> usize {
        self.contexts.len() + usize::from(!self.contexts.contains_key(DEFAULT_CONTEXT))
    }

    /// Returns `subject`, and unless it names a context, the subjects of that name in other ones.
    /// Clients need not know the context of their subjects.
    pub(crate) fn namesakes<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = &'a str> {
        let is_qualified = names::context_of(subject) != DEFAULT_CONTEXT;
        let others = if is_qualified { None } else { self.in_contexts.get(subject) };
        once(subject).chain(others.into_iter().flatten().map(|other| &**other))
    }

    /// The subjects for which the aliases named `subject` in other contexts stand, unless `subject`
    /// names a context.
    pub(crate) fn alias_targets(&self, subject: &str) -> impl Iterator<Item = &str> + use<'_> {
        let is_qualified = names::context_of(subject) != DEFAULT_CONTEXT;
        let aliases = if is_qualified { None } else { self.aliases_in_contexts.get(subject) };
        aliases.into_iter().flat_map(BTreeMap::values).map(String::as_str)
    }

    /// The versions with this id, ordered by subject.
    pub(crate) fn versions_with_id(
        &self,
        context: &str,
        id: i32,
    ) -> impl Iterator<Item = &SchemaVersion> + use<'_> {
        let versions = self.ids(context).users(id, Arc::default());
        versions.filter_map(|(subject, version)| self.version(subject, version))
    }

    /// The versions with this id in any context, starting with the default one.
    pub(crate) fn versions_anywhere(&self, id: SchemaId) -> impl Iterator<Item = &SchemaVersion> {
        self.contexts.iter().flat_map(move |(context, ids)| {
            numbers(ids, id).flat_map(|id| self.versions_with_id(context, id))
        })
    }

    /// What the id means in each context that has it.
    pub(crate) fn definitions_with_id(&self, id: i32) -> impl Iterator<Item = &Definition> {
        self.contexts.values().filter_map(move |ids| ids.definition(id)).map(Arc::as_ref)
    }

    /// What the id meant in each context that has removed its schema.
    pub(crate) fn reservations_of(&self, id: i32) -> impl Iterator<Item = Digest> {
        self.contexts.values().filter_map(move |ids| ids.reservation(id))
    }

    pub(crate) fn definitions_with_guid(&self, guid: Guid) -> impl Iterator<Item = &Definition> {
        let contexts = self.contexts.values();
        contexts
            .flat_map(move |ids| ids.with_guid(guid).filter_map(|id| ids.definition(id)))
            .map(Arc::as_ref)
    }

    /// Prefers a live version, and then a later one.
    pub fn version_with_id(&self, subject: &str, id: i32) -> Option<&SchemaVersion> {
        let (name, versions) = self.subjects.get_key_value(subject)?;
        let users = self.ids(names::context_of(subject)).users(id, Arc::clone(name));
        users
            .take_while(|(user, _)| *user == subject)
            .filter_map(|(_, version)| Some(&versions[position(versions, version).ok()?]))
            .max_by_key(|stored| !stored.is_deleted)
    }

    /// Finds a version with this id in the first of the [namesakes](Self::namesakes) that has one,
    /// or else in a subject for which an alias of that name stands in another context.
    pub(crate) fn version_in_namesakes(
        &self,
        subject: &str,
        id: SchemaId,
    ) -> Option<&SchemaVersion> {
        let targets = self.alias_targets(subject);
        self.namesakes(subject).chain(targets).find_map(|subject| {
            let mut ids = numbers(self.ids(names::context_of(subject)), id);
            ids.find_map(|id| self.version_with_id(subject, id))
        })
    }

    /// Finds a version with this id in a subject `TOPIC-RECORD`, starting with the default context.
    pub(crate) fn version_in_record_subjects(
        &self,
        topic: &str,
        id: i32,
    ) -> Option<&SchemaVersion> {
        let prefix = format!("{topic}-");
        let users = self.ids(DEFAULT_CONTEXT).users(id, prefix.as_str().into());
        let mut users = users.take_while(|(subject, _)| subject.starts_with(&prefix));
        if let Some((subject, version)) =
            users.find(|(subject, _)| names::is_of_record_in(topic, subject))
        {
            return self.version(subject, version);
        }
        // By name, so that the cost does not follow the number of contexts.
        let following = self.in_contexts.range::<str, _>((Included(prefix.as_str()), Unbounded));
        following
            .take_while(|(name, _)| name.starts_with(&prefix))
            .filter(|(name, _)| names::is_of_record_in(topic, name))
            .filter_map(|(_, subjects)| {
                subjects.iter().find_map(|subject| self.version_with_id(subject, id))
            })
            .min_by_key(|found| names::split(&found.subject))
    }

    /// The versions that refer to `target`, including soft-deleted ones, by context and id.
    pub(crate) fn referrers<'a>(
        &'a self,
        target: &'a SchemaVersion,
    ) -> impl Iterator<Item = &'a SchemaVersion> {
        let first = (target.subject.to_string(), target.version, DEFAULT_CONTEXT.into(), 0);
        let entries = self.referrers.range(first..);
        entries
            .take_while(|(subject, version, ..)| {
                **subject == *target.subject && *version == target.version
            })
            .flat_map(|(.., context, id)| self.versions_with_id(context, *id))
    }

    /// An estimate of the memory of the state.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The records for the reservations that have none, highest id first.
    pub fn missing_reservations(&self) -> impl Iterator<Item = Record> {
        self.contexts.iter().flat_map(|(context, ids)| {
            let record = |id| Record::ReserveId {
                context: context.clone(),
                id,
                digest: ids.reservation(id),
            };
            ids.unrecorded_reservations().map(record)
        })
    }

    pub(super) fn missing_tombstones(&self) -> impl Iterator<Item = Record> {
        self.cleared.iter().map(|(subject, version)| Record::RemoveSchema {
            subject: subject.to_string(),
            version: *version,
        })
    }

    pub(super) fn other_spellings<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
        let following = self.key_spellings.range((key.to_vec(), Vec::new())..);
        following.take_while(move |(ours, _)| ours == key).map(|(_, other)| other.as_slice())
    }

    /// Notes whether the topic has a value for `other`, which we would write as `ours`.
    pub(super) fn note_spelling(&mut self, ours: Vec<u8>, other: Vec<u8>, value: Option<&[u8]>) {
        let bytes = ENTRY_BYTES + ours.len() + other.len();
        let pair = (ours, other);
        if value.is_none() && self.key_spellings.remove(&pair) {
            self.bytes -= bytes;
        } else if value.is_some() && self.key_spellings.insert(pair) {
            self.bytes += bytes;
        }
    }

    pub(super) fn note_association(
        &mut self,
        association: (Box<str>, Digest),
        value: Option<&[u8]>,
    ) {
        let bytes = ENTRY_BYTES + association.0.len() + size_of::<Digest>();
        if value.is_none() && self.associations.remove(&association) {
            self.bytes -= bytes;
        } else if value.is_some() && self.associations.insert(association) {
            self.bytes += bytes;
        }
    }

    pub(crate) fn has_association(&self, resource: &str) -> bool {
        let mut following = self.associations.range((resource.into(), Digest::default())..);
        following.next().is_some_and(|(name, _)| **name == *resource)
    }

    /// Notes lost offsets in the place of their records.
    pub(super) fn miss(&mut self, offsets: Range<Offset>) {
        self.losses.add(offsets.clone());
        self.missed.add(offsets);
    }

    pub(super) fn note_id(&mut self, context: &str, id: i32) {
        self.change_ids(context, |ids| ids.note_id(id));
    }

    /// Keeps the ids that `earlier` knew from being assigned again.
    pub(super) fn note_ids_of(&mut self, earlier: &Self) {
        for (context, ids) in &earlier.contexts {
            self.note_id(context, ids.max_id());
        }
        self.shared_skip.last_id = self.shared_skip.last_id.max(earlier.shared_skip.last_id);
    }

    pub(super) fn pin_text(&mut self, context: &str, id: i32, text: Arc<str>) {
        self.change_ids(context, |ids| ids.pin(id, text));
    }

    pub(super) fn remove_id(&mut self, context: &str, id: i32) {
        for old in Vec::from_iter(self.versions_with_id(context, id).cloned()) {
            self.remove(&old.subject, old.version);
        }
    }

    /// An id that is in use keeps its definition.
    pub fn apply(&mut self, record: Record) {
        match record {
            Record::Schema(version) => {
                self.forget_cleared(Arc::clone(&version.subject), version.version);
                self.insert(version);
            }
            Record::RemoveSchema { subject, version } => {
                self.remove(&subject, version);
                self.forget_cleared(subject.into(), version);
            }
            Record::Config { subject, config } => {
                let size = |config: &Config| CONFIG_BYTES + subject.len() + config.content_bytes();
                self.bytes += config.as_ref().map_or(0, size);
                self.bytes -= self.settings.configs.remove(&subject).as_ref().map_or(0, size);
                self.settings.configs.extend(config.map(|config| (subject.clone(), config)));
                self.index_alias(subject);
            }
            Record::Mode { subject, mode } => {
                let size = |_| subject.len() + ENTRY_BYTES;
                self.bytes += mode.map_or(0, size);
                self.bytes -= self.settings.modes.remove(&subject).map_or(0, size);
                self.settings.modes.extend(mode.map(|mode| (subject, mode)));
            }
            Record::DeleteSubject { subject, version: Some(last) } => {
                let versions = self.subjects.get_mut(subject.as_str());
                let deleted = versions.into_iter().flatten().take_while(|old| old.version <= last);
                deleted.for_each(|version| version.is_deleted = true);
            }
            Record::ClearSubject { subject } => self.clear(&subject),
            Record::ReserveId { context, id, digest } => {
                self.change_ids(&context, |ids| ids.reserve(id, digest));
            }
            Record::SkipIds { context, last_id, gap, offset } if context == ALL_CONTEXTS => {
                self.shared_skip = SharedSkip { last_id, gap, offset: offset.get() };
            }
            Record::SkipIds { context, last_id, offset, .. } => {
                self.change_ids(&context, |ids| ids.skip_to(last_id, offset));
            }
            Record::ConfirmVersion { subject, version, confirmation } => {
                let size = |_| subject.len() + ENTRY_BYTES;
                let key = (Arc::from(subject.as_str()), version);
                self.bytes += confirmation.map_or(0, size);
                self.bytes -= self.confirmations.remove(&key).map_or(0, size);
                self.confirmations.extend(confirmation.map(|confirmation| (key, confirmation)));
            }
            Record::Context { context, exists } => {
                self.change_ids(&context, |ids| ids.is_recorded = exists);
            }
            Record::DeleteSubject { version: None, .. } | Record::Noop => {}
        }
    }

    /// The subjects of `scope`, in order.
    pub(crate) fn subjects_in<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = &'a Arc<str>> {
        let prefix = if scope == ALL_CONTEXTS { "" } else { scope };
        let count = if names::is_context(scope) { usize::MAX } else { 1 };
        self.subjects(prefix).take(count).filter(move |subject| names::contains(scope, subject))
    }

    pub fn versions_in<'a>(&'a self, scope: &'a str) -> impl Iterator<Item = &'a SchemaVersion> {
        self.subjects_in(scope).flat_map(|subject| self.versions(subject))
    }

    fn insert(&mut self, mut new: SchemaVersion) {
        let old = self.subjects.get_mut(&new.subject).and_then(|versions| {
            position(versions, new.version).ok().map(|index| &mut versions[index])
        });
        match old {
            Some(old) if old.id == new.id => {
                old.is_deleted = new.is_deleted;
                old.written_at = new.written_at;
                old.offset = new.offset;
                return;
            }
            Some(_) => self.remove(&new.subject, new.version),
            None => {}
        }
        match self.subjects.get_key_value(&new.subject) {
            Some((name, _)) => new.subject = Arc::clone(name),
            None => self.index_subject(&new.subject),
        }
        new.definition = self.change_ids(&new.definition.context, |ids| ids.add(&new));
        self.referrers.extend(references_of(&new));
        self.bytes += VERSION_BYTES;
        let versions = self.subjects.entry(Arc::clone(&new.subject)).or_default();
        let index = versions.partition_point(|old| old.version < new.version);
        insert_tightly(versions, index, new);
    }

    fn remove(&mut self, subject: &str, version: i32) {
        let Some(versions) = self.subjects.get_mut(subject) else { return };
        let Ok(index) = position(versions, version) else { return };
        let old = remove_tightly(versions, index);
        self.bytes -= VERSION_BYTES;
        if versions.is_empty() {
            self.remove_subject(subject);
        }
        let context = &old.definition.context;
        self.change_ids(context, |ids| ids.remove(&old));
        if self.ids(context).definition(old.id).is_none() {
            references_of(&old).for_each(|reference| _ = self.referrers.remove(&reference));
        }
    }

    fn index_subject(&mut self, subject: &Arc<str>) {
        self.bytes += subject_bytes(subject);
        let (context, name) = names::split(subject);
        if context != DEFAULT_CONTEXT {
            let namesakes = self.in_contexts.entry(name.into()).or_default();
            let index = namesakes.partition_point(|other| other < subject);
            insert_tightly(namesakes, index, Arc::clone(subject));
        }
    }

    /// Follows a change of the subject's config.
    fn index_alias(&mut self, subject: String) {
        let (context, name) = names::split(&subject);
        if context == DEFAULT_CONTEXT {
            return;
        }
        let size = |target: &String| 4 * ENTRY_BYTES + 2 * subject.len() + target.len();
        let target = self.settings.target_of(&subject);
        let aliases = self.aliases_in_contexts.entry(name.into()).or_default();
        self.bytes += target.as_ref().map_or(0, size);
        self.bytes -= aliases.remove(&subject).as_ref().map_or(0, size);
        aliases.extend(target.map(|target| (subject.clone(), target)));
        if aliases.is_empty() {
            self.aliases_in_contexts.remove(name);
        }
    }

    fn remove_subject(&mut self, subject: &str) {
        self.subjects.remove(subject);
        self.bytes -= subject_bytes(subject);
        let (_, name) = names::split(subject);
        if let Some(namesakes) = self.in_contexts.get_mut(name)
            && let Ok(index) = namesakes.binary_search_by_key(&subject, |other| other)
        {
            remove_tightly(namesakes, index);
            if namesakes.is_empty() {
                self.in_contexts.remove(name);
            }
        }
    }

    fn change_ids<T>(&mut self, context: &str, change: impl FnOnce(&mut Ids) -> T) -> T {
        let ids = self.contexts.entry(context.to_owned()).or_insert_with(|| {
            self.bytes += context_bytes(context);
            Ids::default()
        });
        self.bytes -= ids.bytes();
        let result = change(ids);
        self.bytes += ids.bytes();
        result
    }

    fn clear(&mut self, scope: &str) {
        let deleted = self.versions_in(scope).filter(|version| version.is_deleted);
        for SchemaVersion { subject, version, .. } in deleted.cloned().collect::<Vec<_>>() {
            self.remove(&subject, version);
            self.bytes += ENTRY_BYTES + subject.len();
            self.cleared.insert((subject, version));
        }
    }

    fn forget_cleared(&mut self, subject: Arc<str>, version: i32) {
        let bytes = ENTRY_BYTES + subject.len();
        if self.cleared.remove(&(subject, version)) {
            self.bytes -= bytes;
        }
    }

    /// What remains of [`Self::bytes`] once everything is deleted.
    pub fn bytes_of_contexts(&self) -> usize {
        self.contexts.keys().map(|context| context_bytes(context)).sum()
    }
}

fn position(versions: &[SchemaVersion], version: i32) -> Result<usize, usize> {
    versions.binary_search_by_key(&version, |stored| stored.version)
}

/// Grows by an eighth, where [`Vec::insert`] would start at four items and then double.
fn insert_tightly<T>(items: &mut Vec<T>, index: usize, item: T) {
    if items.len() == items.capacity() {
        items.reserve_exact(1 + items.len() / 8);
    }
    items.insert(index, item);
}

fn remove_tightly<T>(items: &mut Vec<T>, index: usize) -> T {
    let item = items.remove(index);
    if items.capacity() > items.len() + items.len() / 4 {
        items.shrink_to_fit();
    }
    item
}

/// A subject in a context is in two indexes.
fn subject_bytes(subject: &str) -> usize {
    let indexes = if names::context_of(subject) == DEFAULT_CONTEXT { 1 } else { 2 };
    indexes * (SUBJECT_BYTES + subject.len())
}

fn context_bytes(context: &str) -> usize {
    CONTEXT_BYTES + context.len()
}

/// The numbers that `id` stands for in a context.
fn numbers(ids: &Ids, id: SchemaId) -> impl Iterator<Item = i32> {
    let (number, guid) = match id {
        SchemaId::Number(number) => (Some(number), None),
        SchemaId::Guid(guid) => (None, Some(guid)),
    };
    number.into_iter().chain(guid.into_iter().flat_map(|guid| ids.with_guid(guid)))
}

fn references_of(version: &SchemaVersion) -> impl Iterator<Item = (String, i32, Box<str>, i32)> {
    let definition = &version.definition;
    definition.references.iter().map(|reference| {
        let subject = definition.subject_of(reference);
        (subject, reference.version, definition.context.clone(), version.id)
    })
}
