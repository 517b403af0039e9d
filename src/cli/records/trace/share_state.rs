//! Reads what `__share_group_state` says about one record. No client API returns that.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_broker::SHARE_GROUP_STATE;
use highwater_broker::redrive::Location;
use highwater_cli_base::CommandError;
use highwater_cli_base::output::progress::note;
use highwater_coordinator::share_state::records::{ShareRecord, decode};
use highwater_coordinator::share_state::{StateBatch, StoredStates};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Cluster, Topics};
use highwater_types::TopicId;

use crate::consume::consumer::RangeReader;

/// The last batch that covered the record, by group.
type LastBatches = HashMap<Arc<str>, StateBatch>;

/// Returns `None` if the caller may not describe the topic.
pub(super) async fn read(
    cluster: &mut Cluster,
    at: &Location,
    topic_id: TopicId,
) -> Result<Option<LastBatches>, CommandError> {
    let described = match cluster.describe(Topics::Named(&[SHARE_GROUP_STATE])).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
            return Ok(Some(LastBatches::new()));
        }
        Err(error) if error.code() == Some(ErrorCode::TopicAuthorizationFailed) => {
            note(&format!("the state of unfinished records needs Read on {SHARE_GROUP_STATE}"));
            return Ok(None);
        }
        described => described?,
    };
    let mut states = StoredStates::default();
    let mut last = LastBatches::new();
    for partition in described.indexes() {
        let mut reader = RangeReader::open(cluster, SHARE_GROUP_STATE, partition).await?;
        while let Some(fetched) = reader.next(cluster).await? {
            let records = fetched.records.iter();
            let records = records
                .filter_map(|record| decode(record.key.as_ref()?, record.value.as_deref()).ok()?);
            for record in records {
                if record.key().topic_id == topic_id && record.key().partition == at.partition {
                    observe(&record, at, &mut states, &mut last);
                }
            }
        }
    }
    Ok(Some(last))
}

fn observe(record: &ShareRecord, at: &Location, states: &mut StoredStates, last: &mut LastBatches) {
    let key = record.key();
    let epoch = |states: &StoredStates| states.get(key).map(|stored| stored.state.state_epoch);
    let epoch_before = epoch(states);
    states.apply(record);
    if epoch(states) != epoch_before {
        last.remove(&key.group);
    }
    let stored = states.get(key);
    let mut batches = stored.iter().flat_map(|stored| &stored.state.batches);
    if let Some(batch) = batches.find(|batch| (batch.first..=batch.last).contains(&at.offset)) {
        last.insert(Arc::clone(&key.group), batch.clone());
    }
}
