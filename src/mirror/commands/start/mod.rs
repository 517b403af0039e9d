//! `mirror start`: compares stopped and failed topics with the source, and mirrors them again.

mod compare;
mod plan;

use std::collections::HashMap;
use std::sync::Arc;

use highwater_broker::mirror::{ListedTransaction, LocalLog, MirrorResponse, ShareReset};
use highwater_config::mirror::{MirrorState, MirroredTopic, UNFINISHED_START};
use highwater_metadata::Topic;
use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_observe::{info, warn};
use highwater_types::{LeaderEpoch, Timestamp, TopicName, TopicPartition};

use self::plan::{Plan, Truncation, plan, removed, rewound, select};
use super::promote::{first_own_epoch, log_ends, logs_of, raise_epoch_min, skip_schema_ids};
use super::{REASONS_MAX, Refusal, abridged, describe, unless_cancelled};
use crate::context::Context;
use crate::identity::BatchIdentity;
use crate::patterns::Patterns;
use crate::problem::Problem;
use crate::refresh::{AclChanges, ConfigScope, Refresher, epoch_covering};

const REPLACED: &str = "the topic is replaced, and its committed offsets are deleted; wait for those \
                        of the source or reset them, and then restart its consumers";
const NOTES_MAX: usize = 1_000;
const REMOVING_ACL: &str = "removing an ACL that the source no longer has";
const ADDING_ACL: &str = "adding an ACL of the source";

pub(super) async fn run(
    refresher: &mut Refresher<'_>,
    patterns: &Patterns,
    may_truncate: bool,
    cancelled: impl Future<Output = ()>,
) -> Result<MirrorResponse, Refusal> {
    let context = refresher.context;
    let checks = async {
        refresher.refresh_leaders().await?;
        refresher.check_access().await?;
        let topics = select(context, patterns)?;
        let acls = refresher.compare_acls(&names_of(&topics)).await?;
        check(refresher, &topics, &acls, may_truncate).await?;
        Ok((topics, acls))
    };
    let (topics, acls) = unless_cancelled(cancelled, checks).await?;
    let names = names_of(&topics);
    let source_id = context.status.borrow().source_cluster_id.clone().unwrap_or_default();
    let previous = make_read_only(context, &names, &source_id)?;
    // Producers may have appended since the first comparison.
    let plans = match check(refresher, &topics, &acls, may_truncate).await {
        Ok(plans) => plans,
        Err(refusal) => {
            context.change_states(names, |name, _| previous[name].clone())?;
            return Err(refusal);
        }
    };
    let mut notes =
        if may_truncate { abort_transactions(context, &names).await? } else { Vec::new() };
    if acls.replaces_all {
        context.destination.mark_acls_as_copied()?;
    }
    // The refresh below makes these changes.
    for (acls, change) in [(&acls.removed, REMOVING_ACL), (&acls.added, ADDING_ACL)] {
        notes.extend(acls.iter().take(REASONS_MAX).map(|acl| format!("{change}: {acl}")));
    }
    for plan in &plans {
        remove_records(context, plan, &mut notes)
            .await
            .map_err(|problem| problem.during(&plan.topic.name))?;
    }
    let kept: Vec<_> =
        plans.into_iter().filter(|plan| !plan.is_replaced).map(|plan| plan.topic).collect();
    resume(context, &kept, &source_id).await?;
    context.set_stopped(false)?;
    let before = context.destination.image();
    refresher.restart();
    // The next refresh reports a failure, and tries again.
    let _ = refresher.refresh_topics(ConfigScope::Started(patterns)).await;
    let after = context.destination.image();
    let created = after.topics.keys().filter(|name| before.topic(name.as_str()).is_none());
    let mut started: Vec<_> = kept.iter().map(|topic| &topic.name).chain(created).collect();
    started.sort_unstable();
    let mut response = describe::of_topics(context, started.into_iter());
    let hint = "; the broker's log lists the removed records";
    response.notes.extend(abridged(notes, NOTES_MAX, hint));
    Ok(response)
}

/// Changes nothing.
async fn check(
    refresher: &mut Refresher<'_>,
    topics: &[Arc<Topic>],
    acls: &AclChanges,
    may_truncate: bool,
) -> Result<Vec<Plan>, Refusal> {
    let context = refresher.context;
    let mut refusal = Refusal::default();
    let plans = plan(refresher, topics, may_truncate, &mut refusal).await?;
    refuse_consumers(context, &plans, &mut refusal).await?;
    if !may_truncate {
        refuse_side_effects(context, topics, acls, &mut refusal).await?;
    }
    refusal.into_result().map(|()| plans)
}

/// A running consumer keeps its position, and so skips records, unless it checks leader epochs.
/// Those of queues do not, nor does librdkafka before 2.1.
async fn refuse_consumers(
    context: &Context,
    plans: &[Plan],
    refusal: &mut Refusal,
) -> Result<(), Problem> {
    let diverged =
        plans.iter().filter(|plan| plan.has_diverged).map(|plan| plan.topic.name.clone());
    for group in context.destination.consuming_groups(diverged.collect()).await? {
        let subject = Problem::other(format!("group {group}"));
        refusal.add(subject, "it would skip the source's records; stop its consumers first");
    }
    Ok(())
}

/// Besides the removal of records, these need `--truncate`.
async fn refuse_side_effects(
    context: &Context,
    topics: &[Arc<Topic>],
    acls: &AclChanges,
    refusal: &mut Refusal,
) -> Result<(), Problem> {
    for acl in &acls.removed {
        refusal.add(acl, "the source no longer has this ACL; --truncate removes it");
    }
    for acl in &acls.added {
        refusal.add(acl, "the source has this ACL, and this broker does not; --truncate adds it");
    }
    for ListedTransaction { id, .. } in
        context.destination.open_transactions(&names_of(topics)).await?
    {
        let subject = Problem::other(format!("transaction {id}"));
        refusal.add(subject, "it is open in these topics; --truncate aborts it");
    }
    Ok(())
}

fn names_of(topics: &[Arc<Topic>]) -> Vec<TopicName> {
    topics.iter().map(|topic| topic.name.clone()).collect()
}

/// Returns the previous states. A crash from here on leaves the topics FAILED.
fn make_read_only(
    context: &Context,
    topics: &[TopicName],
    source_id: &str,
) -> Result<HashMap<TopicName, Option<MirroredTopic>>, Problem> {
    let mut previous = HashMap::new();
    let starting = MirroredTopic::starting(source_id, context.wall());
    context.change_states(topics.iter().cloned(), |name, state| {
        previous.insert(name.clone(), state.clone());
        let source_topic_id = state.as_ref().and_then(|state| state.source_topic_id);
        let failed = state.filter(|state| state.state == MirrorState::Failed);
        let state = failed.unwrap_or_else(|| MirroredTopic { source_topic_id, ..starting.clone() });
        let error = Some(UNFINISHED_START.to_owned());
        Some(MirroredTopic { state: MirrorState::Failed, error, ..state })
    })?;
    Ok(previous)
}

/// A commit could not write its markers, and would make only a part of the transaction visible.
async fn abort_transactions(
    context: &Context,
    topics: &[TopicName],
) -> Result<Vec<String>, Problem> {
    let mut notes = Vec::new();
    for transaction in context.destination.open_transactions(topics).await? {
        context.destination.abort_transaction(&transaction).await?;
        let id = transaction.id;
        warn!(transactional_id = id, "aborted a transaction in a topic that is mirrored again");
        notes.push(Problem::other(format!("aborted the open transaction {id}")).to_string());
    }
    notes.truncate(REASONS_MAX);
    Ok(notes)
}

async fn remove_records(
    context: &Context,
    plan: &Plan,
    notes: &mut Vec<String>,
) -> Result<(), Problem> {
    let destination = &context.destination;
    let Plan { topic, is_replaced, truncations, .. } = plan;
    if topic.name.as_str() == SCHEMAS_TOPIC && (*is_replaced || !truncations.is_empty()) {
        skip_schema_ids(destination)?;
    }
    let mut epochs = Vec::new();
    for Truncation { index, kept, common, cause } in truncations {
        // A truncation blocks, and `describe` and the other topics share the thread.
        tokio::task::yield_now().await;
        let log = destination.log(topic.id, *index)?;
        let name = TopicPartition { topic: topic.name.clone(), partition: *index };
        let offsets = log.offsets();
        let records = (!offsets.is_empty()).then(|| removed(&log, *kept));
        let source = context.status.borrow().partition(&name).map(|source| source.leader_epoch);
        destination.mark_divergence(&log, *common, first_own_epoch(source.unwrap_or_default()))?;
        let epoch = topic.partition(*index).map_or(LeaderEpoch::NONE, |state| state.leader_epoch);
        let epoch = epoch_covering(epoch);
        destination.truncate(log, *kept, epoch)?;
        epochs.push((topic.id, *index, epoch_covering(epoch)));
        if let Some(records) = records {
            warn!(partition = %name, records, "removed records to follow the source again; they are saved in highwater-cut.* files");
            notes.push(format!("{name}: removed {records}{cause}; they are saved as highwater-cut.{name}.* in the log directory"));
        }
        if *common < offsets.start && !is_replaced {
            notes.push(format!("{name}: {}", rewound(*common)));
        }
    }
    // Readers inside the broker watch the metadata, which has changed before the logs.
    destination.raise_leader_epochs(&epochs)?;
    if *is_replaced {
        raise_epoch_min(destination, topic.partitions.iter().map(|state| state.leader_epoch))?;
        destination.delete_topic(topic)?;
        notes.push(format!("{}: {REPLACED}", topic.name));
    }
    Ok(())
}

/// From here on, the source's offsets replace those that local groups have committed.
async fn resume(context: &Context, topics: &[Arc<Topic>], source_id: &str) -> Result<(), Problem> {
    let destination = &context.destination;
    let starting = MirroredTopic::starting(source_id, context.wall());
    let ends = log_ends(destination, topics);
    destination.restamp_offsets(starting.inherited_at(), ends).await?;
    destination.lower_share_offsets(topics, ShareReset::All).await?;
    let mut last_written = HashMap::new();
    for topic in topics {
        let last_batch =
            |log: LocalLog| log.with_batch(log.offsets().end.plus(-1), BatchIdentity::of).ok()?;
        let batches = logs_of(destination, topic).flatten().filter_map(last_batch);
        last_written.insert(topic.name.clone(), batches.map(|batch| batch.max_timestamp).max());
    }
    context.change_states(last_written.keys().cloned(), |name, failed| {
        info!(topic = %name, "mirroring the topic again");
        let failed = failed?;
        // The source may have compacted anything that it got after the last local record.
        let caught_up_at = match last_written[name] {
            Some(time) => time.max(Timestamp::new(0)).min(failed.caught_up_at),
            None => starting.caught_up_at,
        };
        let source_topic_id = failed.source_topic_id;
        Some(MirroredTopic { caught_up_at, source_topic_id, ..starting.clone() })
    })?;
    Ok(())
}
