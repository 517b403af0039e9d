//! DescribeLogDirs and AlterReplicaLogDirs requests.

use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::messages::describe_log_dirs_response::DescribeLogDirsResult;
use kafka_protocol::messages::{AlterReplicaLogDirsRequest, DescribeLogDirsRequest};

use super::{Client, ClientError, Cluster};

const DESCRIBE_VERSION: i16 = 4;
const ALTER_VERSION: i16 = 2;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogDirDescription {
    /// The absolute path.
    pub path: String,
    /// Whether the directory has failed. If so, the other fields are empty.
    pub offline: bool,
    /// The size of the volume in bytes, if reported.
    pub total_bytes: Option<i64>,
    /// The free space on the volume in bytes, if reported.
    pub usable_bytes: Option<i64>,
    pub partitions: Vec<PlacedPartition>,
}

/// A replica in a log directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacedPartition {
    pub topic: String,
    pub index: i32,
    /// The total size of its segments.
    pub bytes: i64,
    /// How many offsets a future log is behind the current log.
    pub lag: i64,
    /// Whether this is a future log, the target of a move in progress.
    pub is_future: bool,
}

impl Cluster {
    /// The log directories of each broker, by node id.
    pub async fn describe_log_dirs(
        &mut self,
    ) -> Result<Vec<(i32, Vec<LogDirDescription>)>, ClientError> {
        self.on_every_broker(Client::describe_log_dirs).await
    }
}

impl Client {
    pub async fn describe_log_dirs(&mut self) -> Result<Vec<LogDirDescription>, ClientError> {
        let request = DescribeLogDirsRequest::default().with_topics(None);
        let response = self.connection.call(&request, DESCRIBE_VERSION).await?;
        ClientError::check(response.error_code, None, || "describing log directories".to_owned())?;
        Ok(response.results.iter().map(directory).collect())
    }

    /// Starts moving partitions of a topic to a log directory. Returns the first error; partitions
    /// without an error are still moved.
    pub async fn move_partitions(
        &mut self,
        topic: &str,
        partitions: &[i32],
        path: &str,
    ) -> Result<(), ClientError> {
        let moved = AlterReplicaLogDirTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.to_vec());
        let dir =
            AlterReplicaLogDir::default().with_path(codec::text(path)).with_topics(vec![moved]);
        let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
        let response = self.connection.call(&request, ALTER_VERSION).await?;
        for result in response.results.iter().flat_map(|topic| &topic.partitions) {
            let what = || format!("partition {topic}-{}", result.partition_index);
            ClientError::check(result.error_code, None, what)?;
        }
        Ok(())
    }
}

fn directory(result: &DescribeLogDirsResult) -> LogDirDescription {
    let mut partitions: Vec<_> = result
        .topics
        .iter()
        .flat_map(|topic| {
            topic.partitions.iter().map(|partition| PlacedPartition {
                topic: topic.name.to_string(),
                index: partition.partition_index,
                bytes: partition.partition_size,
                lag: partition.offset_lag,
                is_future: partition.is_future_key,
            })
        })
        .collect();
    partitions.sort_by(|a, b| (&a.topic, a.index).cmp(&(&b.topic, b.index)));
    LogDirDescription {
        path: result.log_dir.to_string(),
        offline: result.error_code != ErrorCode::None.number(),
        total_bytes: (result.total_bytes >= 0).then_some(result.total_bytes),
        usable_bytes: (result.usable_bytes >= 0).then_some(result.usable_bytes),
        partitions,
    }
}
