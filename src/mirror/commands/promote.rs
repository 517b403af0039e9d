//! Makes read-only topics writable. The intent is recorded first, and every later step can be
//! repeated, so a promotion that a crash or an error has interrupted is resumed.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_broker::mirror::{AbortedTransaction, Destination, LocalLog, ShareReset};
use highwater_config::mirror::{EPOCH_MIN, MirrorState, MirroredTopic, epoch_min};
use highwater_config::schema_registry::{ID_GAP, new_id_gap};
use highwater_log::FOLLOWED_EPOCH_MAX;
use highwater_metadata::{ConfigResource, Topic};
use highwater_observe::{info, warn};
use highwater_types::{LeaderEpoch, Offset, TopicName};

use crate::context::{Context, mirrored_topics};
use crate::problem::Problem;
use crate::status::{Part, indexes};

/// An old primary that is restarted must not reach the same leader epoch with other records.
const EPOCH_STEP: i32 = 1_000;

/// Separates the leader epochs that a source may reach from those after a promotion.
pub(super) fn first_own_epoch(source: LeaderEpoch) -> LeaderEpoch {
    LeaderEpoch::new(source.get().saturating_add(EPOCH_STEP / 2))
}

pub(super) async fn promote(
    context: &Context,
    topics: &[TopicName],
) -> Result<Vec<AbortedTransaction>, Problem> {
    let stopping = |_: &_, state: Option<_>| {
        let state: MirroredTopic = state?;
        let error = if state.has_unfinished_start() { state.error.clone() } else { None };
        Some(MirroredTopic { state: MirrorState::Stopping, error, ..state })
    };
    context.change_states(topics.iter().cloned(), stopping)?;
    let what = "the promotion has not finished, and is retried";
    let finished = finish(context).await.map_err(|problem| problem.during(what));
    let outcome = finished.as_ref().map(drop).map_err(Clone::clone);
    context.status.borrow_mut().settle(Part::Promotion, outcome);
    finished
}

/// Finishes the promotions that have begun. Cancel safe.
pub(super) async fn resume(context: &Context) {
    let is_stopping =
        |overrides: &Arc<_>| MirrorState::of(overrides) == Some(MirrorState::Stopping);
    if context.destination.image().configs.values().any(is_stopping) {
        // The problem is recorded.
        let _ = promote(context, &[]).await;
    }
}

async fn finish(context: &Context) -> Result<Vec<AbortedTransaction>, Problem> {
    let destination = &context.destination;
    let topics = mirrored_topics(&destination.image()).into_iter();
    let topics = topics.filter(|(_, stored)| stored.state == MirrorState::Stopping);
    let interrupted = topics.clone().filter(|(_, stored)| stored.has_unfinished_start());
    let interrupted = interrupted.map(|(topic, _)| topic.name.clone()).collect();
    let topics: Vec<_> = topics.map(|(topic, _)| topic).collect();
    raise_epochs(destination, &topics)?;
    // After an interrupted `start`, the logs may have local transactions. A coordinator that has
    // failed must not hold up a failover.
    let pending = destination.pending_markers(interrupted).await.unwrap_or_default();
    let mut aborted = Vec::new();
    for log in topics.iter().flat_map(|topic| logs_of(destination, topic)).flatten() {
        destination.skip_empty_start(&log);
        destination.end_refill(&log)?;
        aborted.extend(destination.abort_transactions(&log, &pending)?);
    }
    destination.sync(&topics).await?;
    for log in topics.iter().flat_map(|topic| logs_of(destination, topic)).flatten() {
        destination.settle_firings(&log)?;
    }
    destination.sync(&topics).await?;
    destination.persist_log_start_offsets()?;
    // Kafka, should it start on the directory, would expire the offsets by their old timestamp.
    let now = context.wall();
    let ends = log_ends(destination, &topics);
    if let Err(error) = destination.restamp_offsets(now, ends).await {
        warn!(%error, "cannot renew the committed offsets of promoted topics; they are kept all the same");
    }
    if let Err(error) = destination.lower_share_offsets(&topics, ShareReset::BeyondEnd).await {
        warn!(%error, "cannot check the start offsets of queues; each is checked when it is next used");
    }
    let stopped = |_: &_, state: Option<_>| {
        Some(MirroredTopic { state: MirrorState::Stopped, changed_at: now, error: None, ..state? })
    };
    context.change_states(topics.iter().map(|topic| topic.name.clone()), stopped)?;
    for AbortedTransaction { partition, producer, first_offset } in &aborted {
        warn!(%partition, %producer, %first_offset, "aborted a transaction that was open at the promotion");
    }
    info!(topics = topics.len(), "stopped mirroring; the topics are writable");
    Ok(aborted)
}

fn raise_epochs(destination: &Destination, topics: &[Arc<Topic>]) -> Result<(), Problem> {
    let epochs = topics.iter().flat_map(|topic| {
        indexes(topic.partitions.len()).zip(&topic.partitions).map(|(index, state)| {
            (topic.id, index, LeaderEpoch::new(state.leader_epoch.get().saturating_add(EPOCH_STEP)))
        })
    });
    let epochs: Vec<_> = epochs.collect();
    raise_epoch_min(destination, epochs.iter().map(|(_, _, epoch)| *epoch))?;
    Ok(destination.raise_leader_epochs(&epochs)?)
}

/// Makes a topic that returns with its id start above `epochs`, which restarts may raise further.
pub(super) fn raise_epoch_min(
    destination: &Destination,
    epochs: impl Iterator<Item = LeaderEpoch>,
) -> Result<(), Problem> {
    let Some(highest) = epochs.max() else { return Ok(()) };
    // The other half is left for promotions, after which another node must be able to follow.
    let most = FOLLOWED_EPOCH_MAX.get() / 2;
    let above = LeaderEpoch::new(highest.get().saturating_add(EPOCH_STEP).min(most));
    let least = epoch_min(destination.configs().layers()).max(above);
    Ok(destination.change_configs(&[ConfigResource::ClusterDefault], |_, overrides| {
        overrides.insert(EPOCH_MIN.to_owned(), least.to_string());
    })?)
}

/// Keeps the schema registry from issuing the ids that clients have and `_schemas` lacks.
pub(super) fn skip_schema_ids(destination: &Destination) -> Result<(), Problem> {
    let gap = new_id_gap(destination.env().random.as_ref());
    Ok(destination.change_configs(&[ConfigResource::ClusterDefault], |_, overrides| {
        overrides.insert(ID_GAP.to_owned(), gap.clone());
    })?)
}

/// An offline log is `None`. It does not hold up a failover, and its open transactions are ended
/// like any others when it is opened again.
pub(super) fn logs_of<'a>(
    destination: &'a Destination,
    topic: &'a Topic,
) -> impl Iterator<Item = Option<LocalLog>> + 'a {
    indexes(topic.partitions.len()).map(|index| destination.log(topic.id, index).ok())
}

pub(super) fn log_ends(
    destination: &Destination,
    topics: &[Arc<Topic>],
) -> HashMap<TopicName, Vec<Offset>> {
    let end = |log: Option<LocalLog>| log.map_or(Offset::new(i64::MAX), |log| log.known_end());
    topics
        .iter()
        .map(|topic| (topic.name.clone(), logs_of(destination, topic).map(end).collect()))
        .collect()
}
