//! OffsetFetch, OffsetCommit and OffsetDelete requests.

use std::collections::BTreeSet;

use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};

use super::groups::{group_id, group_label};
use super::{Call, Client, ClientError, Cluster, Route};

/// The last version that identifies topics by name.
const OFFSET_FETCH_VERSION: i16 = 9;
/// The first version that can ask for all topics.
const OFFSET_FETCH_VERSION_MIN: i16 = 2;
/// The first version that takes a list of groups.
const GROUP_LIST_FROM: i16 = 8;
/// The last version that identifies topics by name.
const OFFSET_COMMIT_VERSION: i16 = 9;
/// The first OffsetCommit version with leader epochs.
const LEADER_EPOCH_FROM: i16 = 6;
const OFFSET_DELETE_VERSION: i16 = 0;

/// The generation id of a commit from outside the group.
const NO_GENERATION: i32 = -1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedOffset {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The next offset to consume.
    pub offset: Offset,
    /// The leader epoch of the last consumed record, or -1 if the consumer did not provide it.
    pub leader_epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionOutcome {
    pub topic: String,
    pub partition: PartitionIndex,
    /// The error code, or `None` on success.
    pub refused: Option<ErrorCode>,
}

/// The committed offsets of a group with their metadata, sorted by topic and partition.
pub type CommittedOffsets = Vec<(CommittedOffset, String)>;

/// Converts the topics of an OffsetFetch response, whose type depends on the version.
macro_rules! committed_offsets {
    ($topics:expr) => {
        $topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(move |row| {
                let offset = CommittedOffset {
                    topic: topic.name.to_string(),
                    partition: PartitionIndex::new(row.partition_index),
                    offset: Offset::new(row.committed_offset),
                    leader_epoch: LeaderEpoch::new(row.committed_leader_epoch),
                };
                let what = || format!("{}-{}", offset.topic, offset.partition);
                ClientError::check(row.error_code, None, what)?;
                Ok((offset, row.metadata.as_deref().unwrap_or_default().to_owned()))
            })
        })
    };
}

impl Cluster {
    /// Commits offsets from outside the group. Every partition fails while the group has members.
    pub async fn commit(
        &mut self,
        group: &str,
        offsets: &[CommittedOffset],
    ) -> Result<Vec<PartitionOutcome>, ClientError> {
        const MOVING: [ErrorCode; 3] = [
            ErrorCode::NotCoordinator,
            ErrorCode::CoordinatorLoadInProgress,
            ErrorCode::CoordinatorNotAvailable,
        ];
        self.on(Route::group(group), async |client| {
            let outcomes = client.commit_as(group, "", NO_GENERATION, offsets).await?;
            // The response has no error code for the group as a whole.
            let mut codes = outcomes.iter().filter_map(|outcome| outcome.refused);
            match codes.find(|code| MOVING.contains(code)) {
                Some(code) => Err(ClientError::refused(group_label(group), code)),
                None => Ok(outcomes),
            }
        })
        .await
    }

    /// All committed offsets of a group, sorted by topic and partition.
    pub fn committed<'a>(&'a mut self, group: &'a str) -> Call<'a, Vec<CommittedOffset>> {
        Box::pin(self.on(Route::group(group), async move |client| {
            let mut committed = Ok(Vec::new());
            client.committed_of(&[group], 1, |_, result| committed = result).await?;
            Ok(committed?.into_iter().map(|(offset, _)| offset).collect())
        }))
    }

    /// Passes the committed offsets of each group to `visit` once, or why they cannot be read.
    pub async fn committed_of<'a>(
        &mut self,
        groups: BTreeSet<&'a str>,
        mut visit: impl FnMut(&'a str, Result<CommittedOffsets, ClientError>),
    ) {
        self.on_coordinators(groups, &mut visit, async |client, groups, batch_size, visit| {
            client.committed_of(groups, batch_size, visit).await
        })
        .await;
    }

    /// Deletes committed offsets. A partition fails if a member subscribes to its topic.
    pub async fn delete_offsets(
        &mut self,
        group: &str,
        partitions: &[(String, PartitionIndex)],
    ) -> Result<Vec<PartitionOutcome>, ClientError> {
        let topics = partitions.chunk_by(|a, b| a.0 == b.0).map(|entries| {
            let partitions = entries.iter().map(|(_, index)| {
                OffsetDeleteRequestPartition::default().with_partition_index(index.get())
            });
            OffsetDeleteRequestTopic::default()
                .with_name(topic_name(&entries[0].0))
                .with_partitions(partitions.collect())
        });
        let request = OffsetDeleteRequest::default()
            .with_group_id(group_id(group))
            .with_topics(topics.collect());
        self.on(Route::group(group), async |client| {
            let response = client.connection.call(&request, OFFSET_DELETE_VERSION).await?;
            ClientError::check(response.error_code, None, || group_label(group))?;
            let results = response.topics.iter().flat_map(|topic| {
                let rows = topic.partitions.iter();
                rows.map(|row| outcome(&topic.name, row.partition_index, row.error_code))
            });
            Ok(sorted_outcomes(results.collect()))
        })
        .await
    }
}

impl Client {
    /// Passes the offsets of each group to `visit`, in one round trip.
    async fn committed_of<'a>(
        &mut self,
        groups: &[&'a str],
        groups_per_request: usize,
        mut visit: impl FnMut(&'a str, Result<CommittedOffsets, ClientError>),
    ) -> Result<(), ClientError> {
        let version =
            self.connection.negotiate_version::<OffsetFetchRequest>(OFFSET_FETCH_VERSION)?;
        if version < OFFSET_FETCH_VERSION_MIN {
            return Err(ClientError::Unsupported { api: "OffsetFetch" });
        }
        let batch_size = if version >= GROUP_LIST_FROM { groups_per_request } else { 1 };
        let requests = groups.chunks(batch_size).map(|groups| fetch_request(groups, version));
        self.connection.pipeline(requests, version).await?;
        for groups in groups.chunks(batch_size) {
            let response = self.connection.receive::<OffsetFetchRequest>(version).await?;
            for &group in groups {
                if version < GROUP_LIST_FROM {
                    let offsets = committed_offsets!(response.topics);
                    visit(group, sorted_offsets(group, response.error_code, offsets));
                    continue;
                }
                let mut all = response.groups.iter();
                let Some(found) = all.find(|found| found.group_id.as_str() == group) else {
                    return Err(self.connection.malformed("the response lacks a group"));
                };
                let offsets = committed_offsets!(found.topics);
                visit(group, sorted_offsets(group, found.error_code, offsets));
            }
        }
        Ok(())
    }

    /// Commits offsets as a member of a classic group.
    pub(super) async fn commit_as(
        &mut self,
        group: &str,
        member_id: &str,
        generation: i32,
        offsets: &[CommittedOffset],
    ) -> Result<Vec<PartitionOutcome>, ClientError> {
        let version =
            self.connection.negotiate_version::<OffsetCommitRequest>(OFFSET_COMMIT_VERSION)?;
        let topics = offsets.chunk_by(|a, b| a.topic == b.topic).map(|entries| {
            let partitions = entries.iter().map(|entry| {
                let epoch =
                    if version >= LEADER_EPOCH_FROM { entry.leader_epoch.get() } else { -1 };
                OffsetCommitRequestPartition::default()
                    .with_partition_index(entry.partition.get())
                    .with_committed_offset(entry.offset.get())
                    .with_committed_leader_epoch(epoch)
                    .with_committed_metadata(Some(Default::default()))
            });
            OffsetCommitRequestTopic::default()
                .with_name(topic_name(&entries[0].topic))
                .with_partitions(partitions.collect())
        });
        let request = OffsetCommitRequest::default()
            .with_group_id(group_id(group))
            .with_member_id(codec::text(member_id))
            .with_generation_id_or_member_epoch(generation)
            .with_topics(topics.collect());
        let response = self.connection.call(&request, version).await?;
        let results = response.topics.iter().flat_map(|topic| {
            let rows = topic.partitions.iter();
            rows.map(|row| outcome(&topic.name, row.partition_index, row.error_code))
        });
        Ok(sorted_outcomes(results.collect()))
    }
}

fn fetch_request(groups: &[&str], version: i16) -> OffsetFetchRequest {
    if version < GROUP_LIST_FROM {
        return OffsetFetchRequest::default().with_group_id(group_id(groups[0])).with_topics(None);
    }
    let requested = groups.iter().map(|group| {
        OffsetFetchRequestGroup::default()
            .with_group_id(group_id(group))
            .with_member_id(None)
            .with_member_epoch(-1)
            .with_topics(None)
    });
    OffsetFetchRequest::default().with_groups(requested.collect())
}

fn sorted_offsets(
    group: &str,
    error_code: i16,
    offsets: impl Iterator<Item = Result<(CommittedOffset, String), ClientError>>,
) -> Result<CommittedOffsets, ClientError> {
    ClientError::check(error_code, None, || group_label(group))?;
    let mut committed = offsets.collect::<Result<Vec<_>, _>>()?;
    committed.retain(|(entry, _)| entry.offset > Offset::NONE);
    committed.sort_by(|(a, _), (b, _)| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(committed)
}

/// Sorts the results by topic and partition, whatever their order in the response.
fn sorted_outcomes(mut outcomes: Vec<PartitionOutcome>) -> Vec<PartitionOutcome> {
    outcomes.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    outcomes
}

fn outcome(topic: &str, partition: i32, code: i16) -> PartitionOutcome {
    // An unknown code is still an error.
    let code = ErrorCode::from_number(code).unwrap_or(ErrorCode::UnknownServerError);
    let refused = code.is_error().then_some(code);
    PartitionOutcome { topic: topic.to_owned(), partition: PartitionIndex::new(partition), refused }
}
