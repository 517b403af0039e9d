//! Reads the records that pointer dead letters refer to.

use super::letter::{Letter, Location};
use crate::cli::CommandError;
use crate::cli::consume::consumer::RangeReader;
use crate::cli::record::Record;
use crate::kafka::ErrorCode;
use crate::kafka::client::{Cluster, Topics};
use crate::types::PartitionIndex;

/// Keeps the last fetch, because consecutive dead letters tend to point to nearby records.
#[derive(Debug, Default)]
pub(super) struct Sources {
    partition: Option<(String, PartitionIndex)>,
    records: Vec<Record>,
}

impl Sources {
    /// Gives a pointer the key, value and headers of its record. Returns false if that is gone.
    pub(super) async fn resolve(
        &mut self,
        cluster: &mut Cluster,
        letter: &mut Letter,
    ) -> Result<bool, CommandError> {
        if !letter.is_pointer() {
            return Ok(true);
        }
        if self.find(&letter.source).is_none() {
            self.fetch(cluster, &letter.source).await?;
        }
        let Some(Record { key, value, headers, .. }) = self.find(&letter.source).cloned() else {
            return Ok(false);
        };
        letter.record = Record { key, value, headers, ..letter.record };
        Ok(true)
    }

    fn find(&self, at: &Location) -> Option<&Record> {
        self.partition.as_ref().filter(|it| it.0 == at.topic && it.1 == at.partition)?;
        let index = self.records.binary_search_by_key(&at.offset, |record| record.offset).ok()?;
        self.records.get(index)
    }

    async fn fetch(&mut self, cluster: &mut Cluster, at: &Location) -> Result<(), CommandError> {
        *self = Self { partition: Some((at.topic.clone(), at.partition)), records: Vec::new() };
        match cluster.describe(Topics::Named(&[&at.topic])).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                return Ok(());
            }
            described => drop(described?),
        }
        let mut reader = RangeReader::open(cluster, &at.topic, at.partition).await?;
        if reader.remaining.contains(&at.offset) {
            reader.skip_to(at.offset);
            self.records = reader.next(cluster).await?.map_or_else(Vec::new, |it| it.records);
        }
        Ok(())
    }
}
