//! The state of one record in each group that reads its partition.

use highwater_broker::redrive::{Cause, Letter, Location};
use highwater_cli_base::CommandError;
use highwater_coordinator::share_state::{DeliveryState, StateBatch};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Cluster, Topics};
use highwater_types::{Offset, TopicId};

use super::share_state;
use crate::consume::consumer::RangeReader;
use crate::dlq::topic_of;

#[derive(Debug, Default)]
pub(super) struct InGroup {
    pub group: String,
    /// `share` or `consumer`.
    pub kind: &'static str,
    pub state: &'static str,
    /// The deliveries that have ended, if known.
    pub delivery_count: Option<i16>,
    pub dead_letter: Option<Location>,
    /// The worker's, from the dead letter.
    pub reason: Option<String>,
}

/// Returns the groups in order of their ids.
pub(super) async fn find(
    cluster: &mut Cluster,
    at: &Location,
    topic_id: TopicId,
) -> Result<Vec<InGroup>, CommandError> {
    let stored = share_state::read(cluster, at, topic_id).await?;
    let mut found = Vec::new();
    for listed in cluster.list_groups(&[], &[]).await? {
        let group = listed.group;
        found.extend(if listed.group_type.eq_ignore_ascii_case("share") {
            let batch = stored.as_ref().map(|stored| stored.get(group.as_str()).cloned());
            in_share_group(cluster, group, at, topic_id, batch).await?
        } else {
            in_consumer_group(cluster, group, at).await?
        });
    }
    Ok(found)
}

async fn in_consumer_group(
    cluster: &mut Cluster,
    group: String,
    at: &Location,
) -> Result<Option<InGroup>, CommandError> {
    let committed = cluster.committed(&group).await?;
    let found = committed.iter().find(|one| one.topic == at.topic && one.partition == at.partition);
    let Some(found) = found else { return Ok(None) };
    let state = if at.offset < found.offset { "committed" } else { "not committed" };
    Ok(Some(InGroup { group, kind: "consumer", state, ..InGroup::default() }))
}

/// `stored` is `None` if the share state cannot be read, and `Some(None)` if it has never covered
/// the record.
async fn in_share_group(
    cluster: &mut Cluster,
    group: String,
    at: &Location,
    topic_id: TopicId,
    stored: Option<Option<StateBatch>>,
) -> Result<Option<InGroup>, CommandError> {
    let mut offsets = cluster.share_offsets(&group).await?.into_iter();
    let Some(position) = offsets
        .find(|position| position.partition.0 == at.topic && position.partition.1 == at.partition)
    else {
        return Ok(None);
    };
    let is_finished = at.offset < position.start_offset.unwrap_or(Offset::ZERO);
    let batch = stored.as_ref().and_then(Option::as_ref);
    let (mut state, mut delivery_count) =
        match (batch.map(|batch| (batch.state, batch.delivery_count)), is_finished) {
            (Some((DeliveryState::Acknowledged, count)), _) => ("acknowledged", Some(count)),
            (Some((DeliveryState::Archived, count)), _) => ("archived", Some(count)),
            // How a record ends is not stored if that moves the start offset past it.
            (_, true) => ("finished", None),
            (Some((DeliveryState::Archiving, count)), false) => {
                ("awaiting its dead letter", Some(count))
            }
            (Some((DeliveryState::Available, count)), false) => ("unfinished", Some(count)),
            (None, false) if stored.is_some() => ("unfinished", Some(0)),
            (None, false) => ("unknown", None),
        };
    let mut dead_letter = None;
    let mut reason = None;
    if matches!(state, "archived" | "finished" | "unknown")
        && let Some((location, letter)) = find_dead_letter(cluster, &group, at, topic_id).await?
    {
        state = match letter.cause {
            Cause::Rejected => "rejected",
            Cause::DeliveryLimit => "reached the delivery limit",
        };
        delivery_count = letter.delivery_count;
        dead_letter = Some(location);
        reason = letter.reason;
    }
    Ok(Some(InGroup { group, kind: "share", state, delivery_count, dead_letter, reason }))
}

/// Returns the last dead letter for the record. Every partition is searched, because the topic may
/// have had fewer when it was written.
async fn find_dead_letter(
    cluster: &mut Cluster,
    group: &str,
    at: &Location,
    topic_id: TopicId,
) -> Result<Option<(Location, Letter)>, CommandError> {
    let Some(topic) = topic_of(cluster, group).await? else { return Ok(None) };
    let described = match cluster.describe(Topics::Named(&[&topic])).await {
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => return Ok(None),
        described => described?,
    };
    let mut found = None;
    for partition in described.indexes() {
        let mut reader = RangeReader::open(cluster, &topic, partition).await?;
        while let Some(fetched) = reader.next(cluster).await? {
            let mut letters = fetched.records.into_iter().filter_map(Letter::parse);
            if let Some(letter) = letters.rfind(|letter| {
                letter.group == group && letter.source == *at && letter.may_be_from(topic_id)
            }) {
                let offset = letter.record.offset;
                found = Some((Location { topic: topic.clone(), partition, offset }, letter));
            }
        }
    }
    Ok(found)
}
