//! Accounts for the metadata image, and for the logs of its partitions, in the pool `metadata`.
//!
//! The image can neither wait nor be evicted, so a change that would grow it beyond a limit is
//! rejected. Changes that do not grow it always pass, and a metadata log that is already larger
//! still loads.

use std::sync::Arc;
use std::{array, iter};

use highwater_env::{ByteBudget, BytePermit, Pool, borrowing_limit};
use highwater_security::acl::Acl;

use super::change::{ConfigChange, NewTopic, SizeLimitExceeded};
use super::image::{ConfigResource, Image};
use super::records::{MetadataRecord, OpaqueKey};

/// Estimated heap bytes of a topic, including a name of the maximum length.
const TOPIC_BYTES: usize = 768;
/// Estimated heap bytes of a partition whose log has been written and read. An unused one takes a
/// tenth of that, but opening its log cannot be refused.
const PARTITION_BYTES: usize = 6 * 1024;
/// Estimated heap bytes of the config map of one resource, excluding all strings.
const RESOURCE_BYTES: usize = 768;
/// Estimated heap bytes of one config, excluding its key and value.
const CONFIG_BYTES: usize = 96;
/// Estimated heap bytes of one SCRAM credential, excluding its name and its record.
const CREDENTIAL_BYTES: usize = 160;
/// Estimated heap bytes of an ACL in the image, its spare maps and the index, excluding strings.
const ACL_BYTES: usize = 896;
/// Estimated heap bytes of a quota in the image, its spare maps and the table, excluding strings.
const QUOTA_BYTES: usize = 1024;
/// A resource name is also stored in the spare maps, and an ACL in its index.
const NAME_COPIES: usize = 4;
/// The image is counted again after a record for each this many of its entries.
const ENTRIES_PER_RECOUNT: usize = 8;
/// Each share can count on the pool's limit divided by this.
const RESERVE_DIVISOR: usize = 32;

/// The parts of the image, which borrow from the pool as pools do from the budget. Groups have
/// their own, so that their configs cannot keep an operator from changing a topic's retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Share {
    Topics,
    Configs,
    GroupConfigs,
    Acls,
    Quotas,
    ScramUsers,
}

impl Share {
    const ALL: [Self; 6] = [
        Self::Topics,
        Self::Configs,
        Self::GroupConfigs,
        Self::Acls,
        Self::Quotas,
        Self::ScramUsers,
    ];

    fn of(resource: &ConfigResource) -> Self {
        match resource {
            ConfigResource::Group(_) => Self::GroupConfigs,
            _ => Self::Configs,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Topics => "topics and partitions",
            Self::Configs => "topic and broker configs",
            Self::GroupConfigs => "group configs",
            Self::Acls => "ACLs",
            Self::Quotas => "client quotas",
            Self::ScramUsers => "SCRAM users",
        }
    }

    /// For configs and ACLs this visits all of them.
    fn used_bytes(self, image: &Image) -> usize {
        match self {
            Self::Topics => {
                image.topics.len() * TOPIC_BYTES + image.partition_count * PARTITION_BYTES
            }
            Self::Acls => image.acl_records().map(|(_, record)| acl_bytes(record.len())).sum(),
            Self::Quotas => image.quota_records().map(quota_bytes).sum(),
            Self::ScramUsers => {
                image.scram_records().map(|(name, value)| credential_bytes(name, value)).sum()
            }
            Self::Configs | Self::GroupConfigs => {
                let resources =
                    image.configs.iter().filter(|(resource, _)| Self::of(resource) == self);
                resources.map(|(resource, configs)| resource_bytes(resource, configs.iter())).sum()
            }
        }
    }
}

pub(super) type Sizes = [usize; Share::ALL.len()];

/// A change that can grow the image.
#[derive(Clone, Copy, Debug)]
pub enum Addition<'a> {
    Topics(&'a [NewTopic]),
    /// This many partitions of existing topics.
    Partitions(usize),
    Configs(&'a [ConfigChange]),
    Acls(&'a [&'a Acl]),
    Quotas(&'a [MetadataRecord]),
    ScramUsers(&'a [MetadataRecord]),
}

/// The limits, and how much of them is in use.
#[derive(Debug)]
pub(super) struct SizeLimit {
    pool: Arc<ByteBudget>,
    permit: BytePermit,
    /// Topics that the broker itself needs, and that are therefore never rejected.
    is_exempt: fn(&str) -> bool,
    /// The last count, and what has been admitted since.
    used: Sizes,
    /// The end offset of the image at the last count.
    counted_at: i64,
}

impl SizeLimit {
    pub(super) fn new(image: &Image, budget: &ByteBudget, is_exempt: fn(&str) -> bool) -> Self {
        let pool = budget.pool(Pool::Metadata);
        let permit = pool.empty_permit();
        let mut limit = Self { pool, permit, is_exempt, used: Sizes::default(), counted_at: 0 };
        limit.count(image);
        limit
    }

    /// Follows a published change, which may be a deletion or come from another broker.
    pub(super) fn follow(&mut self, image: &Image) {
        let records = image.end_offset.get().abs_diff(self.counted_at) as usize;
        if records.saturating_mul(ENTRIES_PER_RECOUNT) >= image.configs.len() + image.opaque.len() {
            return self.count(image);
        }
        self.used[Share::Topics as usize] = Share::Topics.used_bytes(image);
        self.permit.cover(self.used.iter().sum());
    }

    fn count(&mut self, image: &Image) {
        self.used = Share::ALL.map(|share| share.used_bytes(image));
        self.counted_at = image.end_offset.get();
        self.permit.cover(self.used.iter().sum());
    }

    /// Counts `addition` against the limits, unless it exceeds one.
    pub(super) fn admit(
        &mut self,
        image: &Image,
        addition: Addition<'_>,
    ) -> Result<(), SizeLimitExceeded> {
        let growth = addition.growth(image);
        if !self.exempts(addition) {
            self.check(image, growth).inspect_err(|_| self.pool.report_refusal())?;
        }
        self.used = sum(self.used, growth);
        Ok(())
    }

    /// Decides like [`Self::admit`] would after the image has grown by `earlier`, but counts and
    /// reports nothing. Returns the total growth.
    pub(super) fn simulate(
        &mut self,
        image: &Image,
        earlier: Sizes,
        addition: Addition<'_>,
    ) -> Result<Sizes, SizeLimitExceeded> {
        let total = sum(earlier, addition.growth(image));
        if !self.exempts(addition) {
            self.check(image, total)?;
        }
        Ok(total)
    }

    fn exempts(&self, addition: Addition<'_>) -> bool {
        let Addition::Topics(topics) = addition else { return false };
        topics.iter().all(|topic| (self.is_exempt)(topic.name.as_str()))
    }

    fn check(&mut self, image: &Image, growth: Sizes) -> Result<(), SizeLimitExceeded> {
        if self.check_as_counted(growth).is_err() {
            self.count(image);
        }
        self.check_as_counted(growth)
    }

    fn check_as_counted(&self, growth: Sizes) -> Result<(), SizeLimitExceeded> {
        let grown = sum(self.used, growth);
        let total: usize = grown.iter().sum();
        let pool_bytes = self.pool.limit_bytes();
        for share in Share::ALL.into_iter().filter(|share| growth[*share as usize] > 0) {
            let bytes = grown[share as usize];
            // Stored metadata may exceed the pool, and must not block every change of a config.
            let others_bytes = (total - bytes).min(pool_bytes - pool_bytes / RESERVE_DIVISOR);
            let limit_bytes = borrowing_limit(pool_bytes, others_bytes);
            if bytes > limit_bytes {
                return Err(SizeLimitExceeded { what: share.name(), bytes, limit_bytes });
            }
        }
        Ok(())
    }
}

impl Addition<'_> {
    /// What it adds to each share, less what it removes there.
    fn growth(self, image: &Image) -> Sizes {
        /// The bytes of an ACL's record apart from its strings, at most.
        const ACL_RECORD_BYTES: usize = 33;
        match self {
            Self::Topics(topics) => topics.iter().map(topic_growth).fold(Sizes::default(), sum),
            Self::Partitions(count) => only(Share::Topics, count * PARTITION_BYTES),
            Self::Configs(changes) => config_growth(image, changes),
            Self::Acls(acls) => {
                let sizes = acls.iter().map(|acl| acl_bytes(ACL_RECORD_BYTES + acl.text_len()));
                only(Share::Acls, sizes.sum())
            }
            Self::Quotas(records) => {
                only(Share::Quotas, opaque_growth(image, records, |_, record| quota_bytes(record)))
            }
            Self::ScramUsers(records) => {
                let growth = opaque_growth(image, records, |key, record| match key {
                    OpaqueKey::Scram(name, _) => credential_bytes(name, record),
                    _ => 0,
                });
                only(Share::ScramUsers, growth)
            }
        }
    }
}

fn topic_growth(topic: &NewTopic) -> Sizes {
    let mut growth = only(Share::Topics, TOPIC_BYTES + topic.partitions.len() * PARTITION_BYTES);
    if !topic.configs.is_empty() {
        let configs = topic.configs.iter().map(|(key, value)| (key, value));
        growth[Share::Configs as usize] =
            resource_bytes(&ConfigResource::Topic(topic.name.clone()), configs);
    }
    growth
}

fn config_growth(image: &Image, changes: &[ConfigChange]) -> Sizes {
    let mut added = Sizes::default();
    let mut removed = Sizes::default();
    for changes in changes.chunk_by(|a, b| a.resource == b.resource) {
        let resource = &changes[0].resource;
        let share = Share::of(resource) as usize;
        let current = image.configs.get(resource);
        for ConfigChange { key, value, .. } in changes {
            let bytes = |value: Option<&String>| value.map_or(0, |value| entry_bytes(key, value));
            added[share] += bytes(value.as_ref());
            removed[share] += bytes(current.and_then(|configs| configs.get(key)));
        }
        if current.is_none() && changes.iter().any(|change| change.value.is_some()) {
            added[share] += resource_bytes(resource, iter::empty());
        }
    }
    array::from_fn(|share| added[share].saturating_sub(removed[share]))
}

/// For records that add, replace or remove entries of one share.
fn opaque_growth(
    image: &Image,
    records: &[MetadataRecord],
    bytes: fn(&OpaqueKey, &[u8]) -> usize,
) -> usize {
    let mut added = 0_usize;
    let mut removed = 0;
    for record in records {
        let MetadataRecord::Opaque(change) = record else { continue };
        let Some(key) = &change.key else { continue };
        added += if change.removes { 0 } else { bytes(key, &change.value) };
        removed += image.opaque.get(key).map_or(0, |value| bytes(key, value));
    }
    added.saturating_sub(removed)
}

fn only(share: Share, bytes: usize) -> Sizes {
    Share::ALL.map(|other| if other == share { bytes } else { 0 })
}

fn sum(first: Sizes, second: Sizes) -> Sizes {
    array::from_fn(|share| first[share] + second[share])
}

fn resource_bytes<'a>(
    resource: &ConfigResource,
    configs: impl Iterator<Item = (&'a String, &'a String)>,
) -> usize {
    let name = match resource {
        ConfigResource::Topic(name) => name.as_str(),
        ConfigResource::ClientMetrics(name)
        | ConfigResource::Group(name)
        | ConfigResource::Other { name, .. } => name,
        ConfigResource::Broker(_) | ConfigResource::ClusterDefault => "",
    };
    let entries: usize = configs.map(|(key, value)| entry_bytes(key, value)).sum();
    RESOURCE_BYTES + NAME_COPIES * name.len() + entries
}

fn acl_bytes(record_len: usize) -> usize {
    ACL_BYTES + NAME_COPIES * record_len
}

fn quota_bytes(record: &[u8]) -> usize {
    QUOTA_BYTES + NAME_COPIES * record.len()
}

fn entry_bytes(key: &str, value: &str) -> usize {
    CONFIG_BYTES + key.len() + value.len()
}

fn credential_bytes(name: &str, record: &[u8]) -> usize {
    CREDENTIAL_BYTES + name.len() + record.len()
}
