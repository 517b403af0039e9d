//! Encodes and writes records, each of which can fail alone.

use std::sync::Arc;

use highwater_broker::session::{Session, TopicRef};
use highwater_broker::{Acks, off_thread};
use highwater_env::{BytePermit, Pool};
use highwater_gateway_registry::Registry;
use highwater_gateway_service::admin::topics;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::produce::{NewRecord, Written, produce};
use highwater_log::{RecordPart, Route};
use highwater_security::acl::Operation;
use serde::Serialize;
use utoipa::ToSchema;

use super::record::{
    Descriptions, ProduceRequestHeader, ProduceResponseData, RecordToProduce, ResolvedRecord,
};
use super::schemas::Schemas;
use crate::v3::request::Failure;
use crate::v3::resource::Cluster;

pub(super) struct Producer {
    cluster: Cluster,
    registry: Arc<Registry>,
    topic: String,
}

/// Where a record was written.
#[derive(Debug, Serialize, ToSchema)]
#[schema(as = v3::Delivery)]
pub(super) struct Delivery {
    cluster_id: String,
    topic_name: String,
    partition_id: i32,
    offset: i64,
    #[schema(format = DateTime)]
    timestamp: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<ProduceResponseData>,
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<ProduceResponseData>,
}

/// The result of one record of a stream.
#[derive(Debug, Serialize, ToSchema)]
#[serde(untagged)]
pub(super) enum ProduceReport {
    Written(WrittenReport),
    Failed(ApiError),
}

#[derive(Debug, Serialize, ToSchema)]
pub(super) struct WrittenReport {
    /// Always 200.
    error_code: u32,
    #[serde(flatten)]
    delivery: Delivery,
}

type Encoded = Result<(NewRecord, Descriptions), ApiError>;

impl Producer {
    /// Checks the right to write first, so that a caller without it registers no schema.
    pub(super) fn new(
        cluster: Cluster,
        registry: Arc<Registry>,
        topic: String,
    ) -> Result<Self, ApiError> {
        cluster.session.authorize_topic(Operation::Write, TopicRef::Name(&topic))?;
        Ok(Self { cluster, registry, topic })
    }

    pub(super) fn session(&self) -> &Session {
        &self.cluster.session
    }

    /// Returns one result for each record, in order. The caller has charged twice the size of their
    /// text to the memory budget.
    pub(super) async fn produce(
        &self,
        records: Vec<Result<RecordToProduce, ApiError>>,
    ) -> Vec<Result<Delivery, ApiError>> {
        let mut schemas = Schemas::new(self.session(), &self.registry, &self.topic);
        let mut resolved = Vec::with_capacity(records.len());
        for record in records {
            resolved.push(async { resolve(&mut schemas, record?).await }.await);
        }
        let mut memory = self.session().memory_pool(Pool::DecodedRequests).empty_permit();
        let (mut encoded, _memory) = off_thread(move || {
            let encoded = resolved.into_iter().map(|record| encode(record?, &mut memory));
            (encoded.collect::<Vec<_>>(), memory)
        })
        .await;
        self.reject_unknown_partitions(&mut encoded).await;
        self.write(encoded).await
    }

    /// [`produce`] would fail all records because of one.
    async fn reject_unknown_partitions(&self, encoded: &mut [Encoded]) {
        if encoded.iter().flatten().all(|(record, _)| record.partition.is_none()) {
            return;
        }
        // This creates the topic if that is automatic. A failure recurs in `write`.
        drop(produce(self.session(), &self.topic, Vec::new(), Acks::All, None).await);
        let Ok(topic) = topics::summarize(self.session(), &self.topic) else { return };
        for result in encoded {
            if let Ok((NewRecord { partition: Some(partition), .. }, _)) = *result
                && !usize::try_from(partition.get()).is_ok_and(|index| index < topic.partitions)
            {
                *result = Err(ApiError::unknown_partition(&self.topic, partition));
            }
        }
    }

    async fn write(&self, encoded: Vec<Encoded>) -> Vec<Result<Delivery, ApiError>> {
        let mut records = Vec::new();
        let mut take_record = |(record, descriptions)| {
            records.push(record);
            descriptions
        };
        let pending: Vec<_> =
            encoded.into_iter().map(|result| result.map(&mut take_record)).collect();
        let written = match records.len() {
            0 => Vec::new(),
            count => produce(self.session(), &self.topic, records, Acks::All, None)
                .await
                .unwrap_or_else(|error| vec![Err(Arc::new(error)); count]),
        };
        let mut written = written.into_iter();
        let complete = |descriptions: Result<Descriptions, ApiError>| {
            let descriptions = descriptions?;
            match written.next().expect("one result for each record") {
                Ok(written) => Ok(self.delivery(written, descriptions)),
                Err(error) => Err(Failure::from(Arc::unwrap_or_clone(error)).0),
            }
        };
        pending.into_iter().map(complete).collect()
    }

    fn delivery(&self, written: Written, [key, value]: Descriptions) -> Delivery {
        let time = jiff::Timestamp::from_millisecond(written.timestamp.get());
        Delivery {
            cluster_id: self.cluster.id().to_owned(),
            topic_name: self.topic.clone(),
            partition_id: written.partition.get(),
            offset: written.offset.get(),
            timestamp: time.ok().map(|time| time.to_string()),
            key,
            value,
        }
    }
}

async fn resolve(
    schemas: &mut Schemas<'_>,
    mut record: RecordToProduce,
) -> Result<ResolvedRecord, ApiError> {
    let mut encodings = [None, None];
    let route = Route::of(record.headers.iter().flatten().map(ProduceRequestHeader::parts));
    let parts = [(RecordPart::Key, &mut record.key), (RecordPart::Value, &mut record.value)];
    for (encoding, (role, part)) in encodings.iter_mut().zip(parts) {
        if let Some(part) = part {
            *encoding = Some(schemas.encoding(role, &route, part).await?);
        }
    }
    Ok(ResolvedRecord { record, encodings })
}

/// The defaults of a schema can make a record larger than its text. `memory` grows by the excess.
fn encode(resolved: ResolvedRecord, memory: &mut BytePermit) -> Encoded {
    let text_bytes = resolved.record.data_bytes();
    let (record, descriptions) = resolved.encode()?;
    let bytes: usize = record.key.iter().chain(&record.value).map(Vec::len).sum();
    if !memory.try_grow(memory.bytes() + 2 * bytes.saturating_sub(text_bytes)) {
        return Err(ApiError::no_memory());
    }
    Ok((record, descriptions))
}

impl ProduceReport {
    pub(super) fn of(result: Result<Delivery, ApiError>) -> Self {
        match result {
            Ok(delivery) => Self::Written(WrittenReport { error_code: 200, delivery }),
            Err(error) => Self::Failed(error),
        }
    }
}
