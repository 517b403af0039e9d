//! What producers have written: the acknowledged offsets, repeats, and where each key went.

use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Range;
use std::sync::Arc;

use highwater_config::{TimestampType, TopicSettings};
use highwater_env::{Clock, SystemClock};
use highwater_metadata::ConfigResource;
use highwater_records::batch::BatchHeader;
use highwater_records::reader::{STORED_BYTES_MAX, for_each_record};
use highwater_types::{TopicId, TopicName};

use super::exchange::{Exchange, Fate, Partition, batch_of};
use super::ranges::Ranges;

/// Only the first keys of all topics together are followed.
const KEYS_MAX: usize = 200_000;

/// The default of `log.retention.hours`.
const DEFAULT_RETENTION_MS: i64 = 168 * 3_600_000;

/// A batch that the log has accepted.
#[derive(Debug)]
pub(super) struct Batch {
    pub(super) partition: Partition,
    pub(super) offsets: Range<i64>,
    pub(super) producer: (i64, i64),
    pub(super) is_transactional: bool,
    /// The hashes of its keys.
    keys: Vec<u64>,
    /// The hash of each record with its timestamp. Empty for an idempotent producer.
    fingerprints: Vec<u64>,
    is_saved_backfill: bool,
}

#[derive(Debug, Default)]
pub(super) struct Writes {
    partitions: BTreeMap<Partition, PartitionWrites>,
    pub(super) topics: BTreeMap<(TopicName, TopicId), TopicWrites>,
    keys: usize,
}

#[derive(Debug, Default)]
struct PartitionWrites {
    acknowledged: Ranges,
    /// The records that their producer may send again, by fingerprint.
    unanswered: HashMap<u64, Unanswered>,
}

#[derive(Debug)]
struct Unanswered {
    base_offset: i64,
    count: u64,
}

#[derive(Debug, Default)]
pub(super) struct TopicWrites {
    /// The first partition of each key, or `None` once it has been in another one too.
    keys: HashMap<u64, Option<i32>>,
    pub(super) split_keys: u64,
    /// Two partitions that have a key in common.
    pub(super) split_example: Option<[i32; 2]>,
    /// The records that were written again, by client id.
    pub(super) repeats: BTreeMap<Arc<str>, u64>,
    /// Old records that Kafka's default retention would delete at once.
    pub(super) saved_backfill: u64,
}

/// Reads the batches of a Produce request, so that the ledger need not be locked meanwhile.
pub(super) fn written_batches(exchange: &Exchange) -> Vec<Batch> {
    if exchange.call.api().name != "Produce" {
        return Vec::new();
    }
    let mut batches = Vec::new();
    for (partition, request, response) in exchange.accepted() {
        let Some((header, records)) = batch_of(request) else { continue };
        let Some(base) = response.number("base_offset").filter(|base| *base >= 0) else { continue };
        let mut batch = Batch {
            offsets: base..base + i64::from(header.records_count),
            producer: (header.producer_id.get(), header.producer_epoch.get().into()),
            is_transactional: header.is_transactional(),
            keys: Vec::new(),
            fingerprints: Vec::new(),
            is_saved_backfill: is_saved_backfill(exchange, &partition, &header),
            partition,
        };
        // The log has read the same records, so this cannot fail.
        let _ = for_each_record(&header, records, STORED_BYTES_MAX, |record| {
            batch.keys.extend(record.key.map(hash));
            if !header.has_producer_id() {
                let timestamp = header.base_timestamp.get().wrapping_add(record.timestamp_delta);
                batch.fingerprints.push(hash((timestamp, record.key, record.value)));
            }
        });
        batches.push(batch);
    }
    batches
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

/// The age counts in real time, because an advance of the test clock makes every record look old.
fn is_saved_backfill(exchange: &Exchange, partition: &Partition, header: &BatchHeader) -> bool {
    let oldest_kept = SystemClock::default().wall().get() - DEFAULT_RETENTION_MS;
    if !(0..oldest_kept).contains(&header.max_timestamp.get()) {
        return false;
    }
    let image = exchange.image;
    let of_cluster = image.overrides(&ConfigResource::ClusterDefault);
    let of_broker = image.overrides(&ConfigResource::Broker(exchange.broker.settings.node_id));
    let layers = exchange.broker.settings.layers(&of_broker, &of_cluster);
    let of_topic = image.overrides(&ConfigResource::Topic(partition.topic.clone()));
    let topic = TopicSettings::resolve(layers, &of_topic);
    topic.retention_counts_from_append
        && topic.cleanup_policy.delete
        && topic.message_timestamp_type == TimestampType::CreateTime
        && !layers.is_set("highwater.retention.start")
}

impl Writes {
    pub(super) fn acknowledge(&mut self, partition: Partition, offsets: Range<i64>) {
        self.partitions.entry(partition).or_default().acknowledged.insert(offsets);
    }

    pub(super) fn acknowledged(&self, partition: &Partition) -> &Ranges {
        self.partitions.get(partition).map_or(Ranges::EMPTY, |writes| &writes.acknowledged)
    }

    pub(super) fn acknowledged_in(&self, topic: &TopicName, topic_id: TopicId) -> u64 {
        let [first, last] =
            [0, i32::MAX].map(|index| Partition { topic: topic.clone(), topic_id, index });
        self.partitions.range(first..=last).map(|(_, writes)| writes.acknowledged.count()).sum()
    }

    /// Looks for repeated records, and for keys that another partition has.
    pub(super) fn inspect(&mut self, batch: &Batch, exchange: &Exchange) {
        let Partition { topic, topic_id, index } = &batch.partition;
        let topic = self.topics.entry((topic.clone(), *topic_id)).or_default();
        for key in &batch.keys {
            match topic.keys.get_mut(key) {
                Some(first) => {
                    if let Some(other) = first.take_if(|first| first != index) {
                        topic.split_keys += 1;
                        topic.split_example.get_or_insert([other, *index]);
                    }
                }
                None if self.keys < KEYS_MAX => {
                    self.keys += 1;
                    topic.keys.insert(*key, Some(*index));
                }
                None => {}
            }
        }
        if batch.is_saved_backfill && exchange.fate == Fate::Sent {
            topic.saved_backfill += batch.offsets.end.abs_diff(batch.offsets.start);
        }
        let partition = self.partitions.entry(batch.partition.clone()).or_default();
        let repeats = partition.count_repeats(batch, exchange.fate);
        if repeats > 0 {
            *topic.repeats.entry(Arc::clone(exchange.call.client_id())).or_default() += repeats;
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let partitions = self.partitions.values().map(|writes| {
            let unanswered = writes.unanswered.capacity() * size_of::<(u64, Unanswered)>();
            size_of::<(Partition, PartitionWrites)>() + writes.acknowledged.bytes() + unanswered
        });
        let repeaters = self.topics.values().flat_map(|topic| topic.repeats.keys());
        partitions.sum::<usize>()
            + self.topics.len() * 2 * size_of::<TopicWrites>()
            + self.keys * 2 * size_of::<(u64, Option<i32>)>()
            + repeaters.map(|client_id| client_id.len()).sum::<usize>()
    }
}

impl PartitionWrites {
    /// Equal records may be meant, so one counts as a repeat only if its producer has had no
    /// response for the earlier one.
    fn count_repeats(&mut self, batch: &Batch, fate: Fate) -> u64 {
        let base_offset = batch.offsets.start;
        let mut repeats = 0;
        for fingerprint in &batch.fingerprints {
            if let Some(earlier) = self.unanswered.get_mut(fingerprint) {
                // The same batch is seen again if its response was only delayed.
                repeats += u64::from(earlier.base_offset != base_offset);
                earlier.count -= 1;
                if earlier.count == 0 {
                    self.unanswered.remove(fingerprint);
                }
            }
        }
        if fate == Fate::Withheld {
            for fingerprint in &batch.fingerprints {
                let fresh = Unanswered { base_offset, count: 0 };
                self.unanswered.entry(*fingerprint).or_insert(fresh).count += 1;
            }
        }
        repeats
    }
}
