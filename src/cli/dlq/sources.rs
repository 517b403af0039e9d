//! Reads the records that pointer dead letters refer to.

use highwater_broker::redrive::{Content, Letter, Location, SourceRange, SourceRanges};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Cluster, Topics};
use highwater_log::Isolation;
use highwater_types::TopicId;

use crate::CommandError;
use crate::consume::consumer::RangeReader;

const CACHED_BYTES_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(super) struct Sources(SourceRanges<()>);

impl Default for Sources {
    fn default() -> Self {
        Self(SourceRanges::new(CACHED_BYTES_MAX))
    }
}

impl Sources {
    /// Gives a pointer the key, value and headers of its record.
    pub(super) async fn resolve(
        &mut self,
        cluster: &mut Cluster,
        letter: &mut Letter,
    ) -> Result<Content, CommandError> {
        if !letter.is_pointer() {
            return Ok(Content::Present);
        }
        if let Some(content) = self.0.resolve(letter) {
            return Ok(content);
        }
        let range = read(cluster, &letter.source).await?;
        Ok(self.0.add(range, (), letter))
    }
}

async fn read(cluster: &mut Cluster, at: &Location) -> Result<SourceRange, CommandError> {
    if topic_id(cluster, &at.topic).await?.is_none() {
        return Ok(SourceRange::outside_log(at));
    }
    let mut reader = RangeReader::open(cluster, &at.topic, at.partition).await?;
    if !reader.remaining.contains(&at.offset) {
        return Ok(SourceRange::outside_log(at));
    }
    reader.skip_to(at.offset);
    reader.isolation = Isolation::ReadCommitted;
    let records = reader.next(cluster).await?.map_or_else(Vec::new, |fetched| fetched.records);
    Ok(match topic_id(cluster, &at.topic).await? {
        Some(id) => SourceRange::read(at, id, reader.remaining.start, records),
        None => SourceRange::outside_log(at),
    })
}

/// Returns `None` if the topic does not exist.
async fn topic_id(cluster: &mut Cluster, name: &str) -> Result<Option<TopicId>, CommandError> {
    match cluster.describe(Topics::Named(&[name])).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(None),
        described => Ok(described?.topics.first().map(|topic| topic.id)),
    }
}
