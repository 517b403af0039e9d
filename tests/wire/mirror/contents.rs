//! Everything that a client can learn about a single node's topics, groups and ACLs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_records::scan::scan;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_response::MetadataResponseTopic;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::*;

use crate::support::group_requests::text;
use crate::support::raw::Connection;
use crate::support::scheduling::fetch_at;

const READ_UNCOMMITTED: i8 = 0;
pub(super) const READ_COMMITTED: i8 = 1;
/// Each cluster has its own values of the configs with these prefixes.
const LOCAL_CONFIGS: [&str; 2] = ["highwater.mirror.", "min.insync.replicas"];

/// Facts by their subject, such as `orders-0: log start offset`.
#[derive(Debug, Default)]
pub(super) struct Contents(BTreeMap<String, String>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Commit {
    pub(super) offset: i64,
    pub(super) epoch: i32,
    pub(super) metadata: String,
}

impl Contents {
    pub(super) fn read(connection: &mut Connection) -> Self {
        let mut contents = Self::default();
        for topic in topics(connection) {
            let name = topic.name.as_ref().unwrap().as_str();
            contents.add(format!("{name}: id"), topic.topic_id);
            for (key, value) in configs(connection, name) {
                contents.add(format!("{name}: {key}"), value);
            }
            for partition in &topic.partitions {
                contents.add_partition(connection, name, partition.partition_index);
            }
        }
        for group in connection.call(5, &ListGroupsRequest::default()).unwrap().groups {
            let group = group.group_id.as_str();
            for (partition, commit) in commits(connection, group).unwrap_or_default() {
                contents.add(format!("group {group}: {partition:?}"), commit);
            }
        }
        acls(connection).iter().for_each(|acl| contents.add(format!("ACL {acl}"), ()));
        contents
    }

    /// Describes each fact that differs.
    pub(super) fn difference_from(&self, source: &Self) -> Option<Vec<String>> {
        let subjects: BTreeSet<_> = self.0.keys().chain(source.0.keys()).collect();
        let differences = subjects.into_iter().filter_map(|subject| {
            let [here, there] = [self, source].map(|contents| contents.0.get(subject));
            (here != there).then(|| format!("{subject}: {here:?}, at the source {there:?}"))
        });
        Some(Vec::from_iter(differences)).filter(|differences| !differences.is_empty())
    }

    pub(super) fn without(mut self, subject: &str) -> Self {
        self.0.retain(|key, _| !key.contains(subject));
        self
    }

    fn add(&mut self, subject: String, value: impl std::fmt::Debug) {
        self.0.insert(subject, format!("{value:?}"));
    }

    fn add_partition(&mut self, connection: &mut Connection, topic: &str, index: i32) {
        let name = format!("{topic}-{index}");
        let mut offset = list_offset(connection, topic, index, -2, READ_UNCOMMITTED);
        self.add(format!("{name}: log start offset"), offset);
        let end = list_offset(connection, topic, index, -1, READ_UNCOMMITTED);
        self.add(format!("{name}: high watermark"), end);
        let stable = list_offset(connection, topic, index, -1, READ_COMMITTED);
        self.add(format!("{name}: last stable offset"), stable);
        let mut epochs = BTreeSet::new();
        while offset < end {
            let mut request = fetch_at(topic, index, offset, Duration::ZERO);
            request.isolation_level =
                if offset < stable { READ_COMMITTED } else { READ_UNCOMMITTED };
            let fetched =
                connection.call(12, &request).unwrap().responses.remove(0).partitions.remove(0);
            let bytes = fetched.records.unwrap_or_default();
            let aborted = fetched.aborted_transactions.unwrap_or_default();
            let mut aborted: BTreeSet<_> = aborted
                .iter()
                .map(|aborted| (aborted.first_offset, aborted.producer_id.0))
                .collect();
            offset = end;
            for (_, batch) in scan(&bytes) {
                offset = batch.last_offset().get() + 1;
                epochs.insert(batch.leader_epoch().get());
                let facts = (crc32c::crc32c(batch.bytes()), is_aborted(&batch, &mut aborted));
                self.add(format!("{name}: batch to {offset}"), facts);
            }
        }
        for epoch in epochs.into_iter().filter(|epoch| *epoch >= 0) {
            self.add(
                format!("{name}: end of epoch {epoch}"),
                epoch_end(connection, topic, index, epoch),
            );
        }
    }
}

/// Decides as a consumer does. `aborted` has the first offsets and the producers of the aborted
/// transactions whose markers are still to come.
fn is_aborted(
    batch: &highwater_records::scan::StoredBatch<'_>,
    aborted: &mut BTreeSet<(i64, i64)>,
) -> bool {
    let Some(header) = batch.header().filter(|header| header.is_transactional()) else {
        return false;
    };
    let has_begun = |&(first, producer): &(i64, i64)| {
        producer == header.producer_id.get() && first <= batch.last_offset().get()
    };
    if header.is_control() {
        aborted.retain(|transaction| !has_begun(transaction));
    }
    header.records_count > 0 && aborted.iter().any(has_begun)
}

/// The topics that are not internal.
pub(super) fn topics(connection: &mut Connection) -> Vec<MetadataResponseTopic> {
    let all = connection.call(12, &MetadataRequest::default().with_topics(None)).unwrap().topics;
    all.into_iter().filter(|topic| !topic.is_internal).collect()
}

/// The effective configs of a topic that a mirror copies.
pub(super) fn configs(connection: &mut Connection, topic: &str) -> BTreeMap<String, String> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(2)
        .with_resource_name(text(topic))
        .with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let mut configs = connection.call(4, &request).unwrap().results.remove(0).configs;
    configs.retain(|config| !LOCAL_CONFIGS.iter().any(|prefix| config.name.starts_with(prefix)));
    let set = configs
        .into_iter()
        .filter_map(|config| Some((config.name.to_string(), config.value?.to_string())));
    set.collect()
}

pub(super) fn list_offset(
    connection: &mut Connection,
    topic: &str,
    index: i32,
    timestamp: i64,
    isolation: i8,
) -> i64 {
    let partition =
        ListOffsetsPartition::default().with_partition_index(index).with_timestamp(timestamp);
    let topic =
        ListOffsetsTopic::default().with_name(text(topic).into()).with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_isolation_level(isolation)
        .with_topics(vec![topic]);
    connection.call(7, &request).unwrap().topics[0].partitions[0].offset
}

/// The largest epoch with records up to `epoch`, and its end offset.
pub(super) fn epoch_end(
    connection: &mut Connection,
    topic: &str,
    index: i32,
    epoch: i32,
) -> (i32, i64) {
    let partition =
        OffsetForLeaderPartition::default().with_partition(index).with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(text(topic).into())
        .with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![topic]);
    let end = connection.call(4, &request).unwrap().topics.remove(0).partitions.remove(0);
    (end.leader_epoch, end.end_offset)
}

/// `None` while the coordinator is loading, and for a share group.
pub(super) fn commits(
    connection: &mut Connection,
    group: &str,
) -> Option<BTreeMap<(String, i32), Commit>> {
    let request = OffsetFetchRequest::default().with_group_id(text(group).into()).with_topics(None);
    let response = connection.call(7, &request).unwrap();
    let commits = response.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|row| {
            let metadata = row.metadata.as_deref().unwrap_or_default().to_owned();
            let commit = Commit {
                offset: row.committed_offset,
                epoch: row.committed_leader_epoch,
                metadata,
            };
            ((topic.name.to_string(), row.partition_index), commit)
        })
    });
    (response.error_code == 0).then(|| commits.collect())
}

/// None without an authorizer.
pub(super) fn acls(connection: &mut Connection) -> BTreeSet<String> {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_pattern_type_filter(1)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let resources = connection.call(3, &request).unwrap().resources;
    let acls = resources.iter().flat_map(|on| {
        on.acls.iter().map(move |acl| {
            let codes = [on.resource_type, on.pattern_type, acl.operation, acl.permission_type];
            format!("{} {} {} {codes:?}", on.resource_name, acl.principal, acl.host)
        })
    });
    acls.collect()
}
