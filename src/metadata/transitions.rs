//! The records with which brokers join and leave a cluster, and partitions change their leaders
//! (`docs/internals/decisions/27-cluster.md`). These are pure functions of the image.

use std::sync::Arc;

use highwater_env::Mistake;
use highwater_storage::remote::wal::{LogId, WalId};
use highwater_types::{BrokerId, DirectoryId, LeaderEpoch, Offset, PartitionIndex};

use super::apply::ImageBuilder;
use super::cluster_version;
use super::image::{Image, PartitionState, Topic};
use super::leaders::NO_LEADER;
use super::lifecycle::{self, Node};
use super::rebalance::{give_share, spread_shards};
use super::records::{
    BrokerRegistrationChange, FencedChange, MetadataRecord, PartitionChange, RegisterBroker,
    UnregisterBroker, directories_supported,
};

#[cfg(test)]
mod tests;

/// Fences the brokers whose write-ahead logs are `closed`, and makes those their partitions' source
/// WALs.
pub(crate) fn fence(image: &Image, closed: &[WalId]) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for broker in
        image.brokers.values().filter(|broker| !broker.fenced && closed.contains(&broker.wal()))
    {
        records.push(fence_record(broker));
        let led =
            image.sorted_partitions().filter(|(_, _, state)| state.leader == broker.broker_id);
        records.extend(led.map(|partition| change(partition, NO_LEADER, broker.wal().into())));
    }
    records
}

/// Registers an incarnation. The write-ahead log of its predecessor must be closed. A node id that
/// is new to the cluster gets its share of the partitions. A cluster version at which this release
/// does not run is raised.
pub(super) fn register(image: &Image, node: &Node, wal: WalId) -> Vec<MetadataRecord> {
    let predecessor = image.broker(node.id).map(|broker| broker.wal());
    let to_fence = if Mistake::RegisterWithoutFencing.is_planted() { None } else { predecessor };
    let mut records = fence(image, to_fence.as_slice());
    let broker_id = node.id;
    let broker_epoch = image.end_offset.get();
    let mut registration = node.registration(image, wal.into(), broker_epoch);
    if let MetadataRecord::RegisterBroker(broker) = &mut registration {
        cluster_version::declare(broker);
    }
    records.push(registration);
    records.push(MetadataRecord::Fence(FencedChange { broker_id, broker_epoch, fenced: false }));
    if predecessor.is_none() {
        records.extend(give_share(&applied(image, &records), node.id));
    }
    if cluster_version::of(image) < cluster_version::OLDEST {
        // Until now, the replicas of the coordinators' partitions have named the controller.
        records.extend(spread_shards(&applied(image, &records)));
        records.push(cluster_version::record(cluster_version::OLDEST));
    }
    records
}

/// Makes the other brokers take the partitions of the owner of `wal`.
pub fn begin_shutdown(image: &Image, wal: WalId) -> Vec<MetadataRecord> {
    let change = |broker: &Arc<RegisterBroker>| {
        MetadataRecord::BrokerRegistrationChange(BrokerRegistrationChange {
            broker_id: broker.broker_id,
            broker_epoch: broker.broker_epoch,
            in_controlled_shutdown: true,
            ..BrokerRegistrationChange::default()
        })
    };
    Vec::from_iter(live_broker(image, wal).map(change))
}

/// Makes the owner of `wal` the leader of those `logs` that have not changed hands since they were
/// read in the given epoch. `wal` must hold them.
pub fn adopt(
    image: &Image,
    wal: WalId,
    logs: impl Iterator<Item = (LogId, LeaderEpoch)>,
) -> Vec<MetadataRecord> {
    let Some(broker) = live_broker(image, wal) else { return Vec::new() };
    let node = broker.broker_id;
    let is_checked = !Mistake::AdoptWithoutEpochCheck.is_planted();
    let unchanged = |(log, epoch)| {
        find(image, log).filter(|partition| partition.2.leader_epoch == epoch || !is_checked)
    };
    logs.filter_map(unchanged).map(|partition| change(partition, node, DirectoryId::ZERO)).collect()
}

pub fn empty_cluster() -> Image {
    applied(&Image::default(), &lifecycle::bootstrap(&Image::default()))
}

/// For the first entry of a cluster's metadata log.
pub fn with_cluster_version(image: Image) -> Image {
    applied(&image, &[cluster_version::record(cluster_version::NEWEST)])
}

/// Turns the metadata of a single node into that of a cluster, in which `source_wal` holds all
/// logs.
pub fn into_cluster(image: &Image, source_wal: WalId) -> Result<Image, String> {
    check_level(image)?;
    let fenced = image.brokers.values().map(|broker| fence_record(broker));
    let released =
        image.sorted_partitions().map(|partition| change(partition, NO_LEADER, source_wal.into()));
    let records: Vec<_> = fenced.chain(released).collect();
    Ok(Image { quorum: Default::default(), ..applied(image, &records) })
}

/// Fails if partition records cannot name a source WAL.
pub fn check_level(image: &Image) -> Result<(), String> {
    let remedy =
        "a cluster needs metadata.version 3.7-IV2 or later; raise it with kafka-features.sh";
    directories_supported(image.metadata_version()).then_some(()).ok_or_else(|| remedy.to_owned())
}

/// The reverse of [`into_cluster`]: the broker with the lowest id has all replicas, and its
/// directory is the only voter. Returns that id too.
pub fn into_single_node(image: &Image, directory: DirectoryId) -> (BrokerId, Image) {
    let id = image.brokers.keys().next().copied().unwrap_or(BrokerId::new(1));
    let node = Node {
        id,
        metadata_directory: directory,
        log_directories: Default::default(),
        rack: Default::default(),
        endpoints: Default::default(),
    };
    let unregistered = image.brokers.values().map(|broker| {
        MetadataRecord::UnregisterBroker(UnregisterBroker {
            broker_id: broker.broker_id,
            broker_epoch: broker.broker_epoch,
        })
    });
    let moved = image.sorted_partitions().map(|(topic, partition, _)| {
        MetadataRecord::PartitionChange(PartitionChange {
            partition,
            topic_id: topic.id,
            replicas: Some(vec![id]),
            isr: Some(vec![id]),
            leader: Some(NO_LEADER),
            directories: Some(vec![directory]),
            ..PartitionChange::default()
        })
    });
    let image = &applied(image, &[cluster_version::record(0)]);
    let registration = node.registration(image, directory, image.end_offset.get());
    let records: Vec<_> = unregistered.chain([registration]).chain(moved).collect();
    let image = applied(image, &records);
    let end = image.end_offset;
    let mut builder = ImageBuilder::new(image);
    let quorum = node.new_quorum(&Default::default(), lifecycle::FormattedBy::Highwater);
    quorum.into_iter().for_each(|record| builder.apply_control(record));
    (id, builder.finish(end).expect("no topic has changed"))
}

/// The registration of the incarnation `wal`, unless it has been fenced.
pub fn live_broker(image: &Image, wal: WalId) -> Option<&Arc<RegisterBroker>> {
    image.brokers.values().find(|broker| !broker.fenced && broker.wal() == wal)
}

/// The write-ahead log that holds a partition's log.
pub fn wal_of(image: &Image, state: &PartitionState) -> Option<WalId> {
    state.source_wal().or_else(|| Some(image.broker(state.leader)?.wal()))
}

type Found<'a> = (&'a Topic, PartitionIndex, &'a PartitionState);

fn find(image: &Image, (topic, index): LogId) -> Option<Found<'_>> {
    let topic = image.topic_by_id(topic)?;
    Some((topic, index, topic.partition(index)?))
}

fn change(
    (topic, partition, state): Found<'_>,
    leader: BrokerId,
    source_wal: DirectoryId,
) -> MetadataRecord {
    MetadataRecord::PartitionChange(PartitionChange {
        partition,
        topic_id: topic.id,
        leader: Some(leader),
        directories: Some(vec![source_wal; state.replicas.len()]),
        ..PartitionChange::default()
    })
}

fn fence_record(broker: &RegisterBroker) -> MetadataRecord {
    let RegisterBroker { broker_id, broker_epoch, .. } = *broker;
    MetadataRecord::Fence(FencedChange { broker_id, broker_epoch, fenced: true })
}

fn applied(image: &Image, records: &[MetadataRecord]) -> Image {
    let mut builder = ImageBuilder::new(image.clone());
    let end = Offset::new(image.end_offset.get() + records.len() as i64);
    let built = records
        .iter()
        .try_for_each(|record| builder.apply(record))
        .and_then(|()| builder.finish(end));
    built.expect("the records were derived from this image")
}
