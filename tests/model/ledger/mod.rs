//! What clients sent, and what the broker acknowledged or served. It also holds the clients' own
//! state, so that a copy of the ledger belongs to a copy of the disk.

mod partition;
mod share;
mod topic;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

pub use self::partition::{Commit, IdempotentBatch, Partition, Position, Sent};
pub use self::share::{Acquired, ShareLedger};
pub use self::topic::{CleanupPolicy, Topic, TopicChange, TopicConfig};
pub use self::transactions::{Outcome, TransactionNumber, TransactionalClient, Transactions};
use crate::access::AccessLedger;
use crate::client::coordinators::SHARE_GROUP;
use crate::client::quotas::Quota;
use crate::client::{Producer, TopicPartition};

pub const GROUPS: [&str; 3] = ["g0", "g1", SHARE_GROUP];
const SHARE_GROUP_INDEX: usize = 2;
/// The transactional client that uses two-phase commit if the broker allows it.
pub const TWO_PHASE_CLIENT: usize = 1;

#[derive(Clone, Debug, Default)]
pub struct Ledger {
    pub topics: BTreeMap<&'static str, Topic>,
    /// Changes with an unknown outcome. A change that failed may still be in the metadata log, so
    /// the topic is not used until a restart has resolved the outcome.
    pub in_doubt: BTreeMap<&'static str, TopicChange>,
    /// `None` if it was removed.
    pub quotas: BTreeMap<Quota, Option<u32>>,
    pub quotas_in_doubt: BTreeMap<Quota, Option<u32>>,
    /// The broker has restarted since the changes that are in doubt were sent.
    pub restarted_since_doubt: bool,
    pub transactions: Transactions,
    pub idempotent_producers: [Option<Producer>; 2],
    /// Their ids so far. A producer may outlive a restore, so these include the discarded ones.
    pub idempotent_ids: BTreeSet<i64>,
    pub transactional_clients: [TransactionalClient; 2],
    pub access: AccessLedger,
    pub deliveries: crate::scheduling::Deliveries,
    pub gateway: crate::gateway::GatewayLedger,
    pub jobs: crate::jobs::Queue,
    pub streams: crate::streams::StreamsLedger,
    /// The topics that were deleted after the share group had sent a reset for them.
    pub awaited_by_share_group: BTreeSet<&'static str>,
    topic_ids: BTreeSet<Uuid>,
    producers: BTreeSet<Producer>,
}

impl Ledger {
    /// A topic that exists and is not in doubt.
    pub fn settled_topic(&self, name: &str) -> Option<&Topic> {
        self.topics.get(name).filter(|_| !self.in_doubt.contains_key(name))
    }

    pub fn settled_partitions(&self) -> Vec<TopicPartition> {
        let settled = self.topics.iter().filter(|(name, _)| !self.in_doubt.contains_key(*name));
        let partitions = settled.flat_map(|(name, topic)| {
            (0..topic.partitions.len() as i32).map(|index| TopicPartition { topic: name, index })
        });
        partitions.collect()
    }

    pub fn partition(&mut self, at: TopicPartition) -> &mut Partition {
        &mut self.topics.get_mut(at.topic).unwrap().partitions[at.index as usize]
    }

    pub fn all_partitions(&mut self) -> impl Iterator<Item = &mut Partition> {
        self.topics.values_mut().flat_map(|topic| &mut topic.partitions)
    }

    /// Applies a change that has taken effect. `id` is required for a creation.
    pub fn change_topic(&mut self, name: &'static str, change: TopicChange, id: Option<Uuid>) {
        // Markers are addressed by topic name, as in Kafka, so they may reach a re-created topic.
        let in_transaction = |client: &TransactionalClient| client.topics.contains(name);
        let new = Partition::new(self.transactional_clients.iter().any(in_transaction));
        match change {
            TopicChange::Create(count, config) => {
                let id = id.unwrap();
                assert!(self.topic_ids.insert(id), "topic {name} has the id of a deleted topic");
                self.topics.insert(name, Topic::new(id, config, vec![new; count]));
            }
            TopicChange::Delete => {
                let partitions =
                    self.topics.remove(name).into_iter().flat_map(|topic| topic.partitions);
                let mut resets =
                    partitions.map(|partition| partition.commits[SHARE_GROUP_INDEX].len());
                if resets.any(|count| count > 0) {
                    self.awaited_by_share_group.insert(name);
                }
            }
            TopicChange::Grow(count) => {
                let partitions = &mut self.topics.get_mut(name).unwrap().partitions;
                let earlier_commits = std::array::from_fn(|group| {
                    partitions
                        .iter()
                        .flat_map(|partition| &partition.commits[group])
                        .copied()
                        .collect()
                });
                partitions.resize(count, Partition { earlier_commits, ..new });
            }
            TopicChange::Configure(config) => self.topics.get_mut(name).unwrap().config = config,
        }
    }

    /// Marks what retention and compaction may remove from now on.
    pub fn apply_retention(&mut self, now_ms: i64) {
        for (name, topic) in &mut self.topics {
            topic.apply_retention(topic.config, now_ms);
            if let Some(TopicChange::Configure(config)) = self.in_doubt.get(name) {
                topic.apply_retention(*config, now_ms);
            }
        }
    }

    pub fn register_producer(&mut self, producer: Producer) {
        assert!(self.producers.insert(producer), "{producer:?} was handed out twice");
    }

    /// The coordinator may have lost epochs that no transaction has used yet.
    pub fn forget_producers(&mut self) {
        self.producers.clear();
        self.all_partitions().for_each(|partition| partition.next_sequences.clear());
    }

    /// All producers crash. Their open transactions can only be aborted from now on, unless they
    /// are prepared.
    pub fn end_producers(&mut self) {
        self.idempotent_producers = [None; 2];
        for client in &mut self.transactional_clients {
            client.crash(&mut self.transactions);
        }
    }
}
