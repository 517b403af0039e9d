//! The changes that only a mirror makes. All of them are records that Kafka knows.

use std::collections::HashSet;

use highwater_config::mirror::MirroredTopic;
use highwater_security::acl::{Acl, Permission};
use highwater_types::{LeaderEpoch, PartitionIndex, TopicId, TopicName, Uuid};
use twox_hash::XxHash3_128;

use super::MetadataStore;
use crate::planner::Planner;
use crate::records::MetadataRecord;
use crate::{Addition, ChangeError, ConfigResource, Image, MetadataError};

/// The most records in one change.
const RECORDS_MAX: usize = 1_000;

impl MetadataStore {
    /// Blocks.
    pub fn raise_leader_epochs(
        &self,
        epochs: &[(TopicId, PartitionIndex, LeaderEpoch)],
    ) -> Result<(), MetadataError> {
        epochs.chunks(RECORDS_MAX).map(<[_]>::to_vec).try_for_each(|epochs| {
            let plan = move |planner: &mut Planner| {
                for (topic, partition, epoch) in epochs {
                    planner.raise_leader_epoch(topic, partition, epoch);
                }
            };
            self.change(plan).map_err(MetadataError::Log)
        })
    }

    /// Passes over `count` producer ids. Blocks.
    pub fn skip_producer_ids(&self, count: i64) -> Result<(), MetadataError> {
        let plan = move |planner: &mut Planner| planner.advance_producer_ids(count).map(drop);
        self.change(plan).map_err(MetadataError::Log)?
    }

    /// Makes all ACLs count as copied. Blocks.
    pub fn mark_acls_as_copied(&self) -> Result<(), MetadataError> {
        let image = self.image();
        let local = image.readable_acls().filter(|(id, acl)| *id != copy_id(acl));
        let replacements = local.flat_map(|(id, acl)| {
            [MetadataRecord::remove_acl(id), MetadataRecord::add_acl(copy_id(&acl), &acl)]
        });
        // The two records of an ACL are in the same change.
        let records: Vec<_> = replacements.collect();
        records.chunks(2 * RECORDS_MAX).try_for_each(|records| self.append(records.to_vec()))
    }

    /// Makes `acls` the ACLs that were copied from a source, and keeps all others. In no state on
    /// the way is anything allowed that is denied both before and afterwards. Blocks.
    pub fn replace_copied_acls(&self, acls: &[Acl]) -> Result<(), ChangeError> {
        let image = self.image();
        let stored: Vec<_> = image.readable_acls().collect();
        let wanted: HashSet<&Acl> = acls.iter().collect();
        let mut present: HashSet<&Acl> = stored.iter().map(|(_, acl)| acl).collect();
        let added: Vec<_> = acls.iter().filter(|acl| present.insert(acl)).collect();
        let removed =
            stored.iter().filter(|(id, acl)| !wanted.contains(acl) && *id == copy_id(acl));
        if !added.is_empty() {
            self.admit(Addition::Acls(&added)).map_err(ChangeError::OverLimit)?;
        }
        let additions = |permission| {
            let added = added.iter().filter(move |acl| acl.permission == permission);
            added.map(|acl| MetadataRecord::add_acl(copy_id(acl), acl))
        };
        let removals = |permission| {
            let removed = removed.clone().filter(move |(_, acl)| acl.permission == permission);
            removed.map(|(id, _)| MetadataRecord::remove_acl(*id))
        };
        // A resource without any ACL may be open to everybody, so removals come last.
        let records = additions(Permission::Deny).chain(additions(Permission::Allow));
        let records = records.chain(removals(Permission::Allow)).chain(removals(Permission::Deny));
        let records: Vec<_> = records.collect();
        Ok(records.chunks(RECORDS_MAX).try_for_each(|records| self.append(records.to_vec()))?)
    }
}

impl Image {
    /// Returns `None` for a topic that has never been mirrored.
    pub fn mirror_state(&self, topic: &TopicName) -> Option<MirroredTopic> {
        MirroredTopic::of(self.configs.get(&ConfigResource::Topic(topic.clone()))?)
    }

    /// True while only the mirror may change the topic.
    pub fn is_read_only(&self, topic: &str) -> bool {
        let state = self.topic(topic).and_then(|topic| self.mirror_state(&topic.name));
        state.is_some_and(|topic| topic.state.is_read_only())
    }

    pub fn is_copied_acl(&self, id: Uuid) -> bool {
        self.acl(id).is_some_and(|acl| copy_id(&acl) == id)
    }
}

/// A copied ACL is recognized by an id that follows from its content.
fn copy_id(acl: &Acl) -> Uuid {
    let fields = acl.fields();
    let codes = [fields.resource_type, fields.pattern_type, fields.operation, fields.permission];
    let mut bytes = codes.map(i8::cast_unsigned).to_vec();
    for text in [fields.name, fields.principal, fields.host] {
        bytes.extend((text.len() as u64).to_be_bytes());
        bytes.extend(text.as_bytes());
    }
    Uuid::from_bytes(XxHash3_128::oneshot(&bytes).to_be_bytes())
}
