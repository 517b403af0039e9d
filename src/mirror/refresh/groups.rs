//! Copies the committed offsets of consumer groups and the start offsets of share groups.
//!
//! A commit can depend on output in another topic. So the offsets of one refresh are applied only
//! when the logs have reached the high watermarks of the next. Otherwise a failover could skip
//! input whose output it has lost.
//! Only one set of offsets is held at a time.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt};
use highwater_broker::mirror::DestinationError;
use highwater_coordinator::groups::CopiedOffset;
use highwater_kafka_client::Topics;
use highwater_metadata::{Image, Topic};
use highwater_observe::MirrorErrorCause as Cause;
use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, Offset, TopicName, TopicPartition};

use super::group_offsets::GroupOffsets;
use super::{Source, broker_time_ms};
use crate::context::Context;
use crate::problem::{Problem, some_of};
use crate::status::Part;

/// How often committed offsets that wait for records are looked at.
const GATE_INTERVAL: Duration = Duration::from_millis(100);
/// The groups that are written at once, and so share a sync.
const CONCURRENT_GROUPS: usize = 256;
/// The subject of a note.
const WAITING: &str = "waiting offsets";

/// Has its own connections, so that a slow coordinator holds up nothing else.
pub(crate) struct GroupRefresher<'a> {
    pub(super) context: &'a Context,
    pub(crate) source: Source<'a>,
    /// The cluster that the offsets are from.
    source_id: Option<String>,
    /// The groups that had configs at the source in the previous refresh.
    pub(super) configured_groups: Vec<String>,
    /// The committed offsets of the previous refresh.
    last_offsets: Option<GroupOffsets>,
    gated: Option<GatedOffsets>,
}

struct GatedOffsets {
    offsets: GroupOffsets,
    /// The high watermarks that the logs have not been seen to reach.
    unreached: BTreeMap<TopicPartition, Offset>,
}

/// The outcome of copying the start offsets of a share group.
enum ShareOffsets {
    Copied,
    /// Local consumers have got further than the source's.
    Ahead,
    /// The group has members here, so it keeps its offsets.
    InUse,
}

impl<'a> GroupRefresher<'a> {
    pub(crate) fn new(context: &'a Context) -> Self {
        Self {
            context,
            source: Source::new(context),
            source_id: None,
            configured_groups: Vec::new(),
            last_offsets: None,
            gated: None,
        }
    }

    /// Drops the offsets that have not been applied yet.
    pub(crate) fn forget_offsets(&mut self) {
        self.last_offsets = None;
        self.gated = None;
        self.context.status.borrow_mut().set_note(WAITING, None);
    }

    /// Must follow a refresh of the topics that began after the last call.
    pub(super) async fn refresh(&mut self) {
        let refreshed = self.refresh_groups().await;
        let mut status = self.context.status.borrow_mut();
        if status.settle(Part::Groups, refreshed) && status.problems.is_empty() {
            self.context.shared.metrics.refreshed_at_ms.set(broker_time_ms(self.context));
        }
    }

    async fn refresh_groups(&mut self) -> Result<(), Problem> {
        self.check_source().await?;
        let topics = self.readable_topics();
        let watermarks = self.source.read_watermarks(&topics).await?;
        let unreached = watermarks.into_iter().map(|(name, result)| match result {
            Ok(offset) => Ok((name, offset)),
            Err(problem) => Err(problem.during(format!("committed offsets wait for {name}"))),
        });
        let unreached = unreached.collect::<Result<BTreeMap<_, _>, _>>();
        let is_overdue = self.gated.is_some();
        if let (Some(offsets), Ok(unreached)) = (self.last_offsets.take(), &unreached) {
            self.gated = Some(GatedOffsets { offsets, unreached: unreached.clone() });
        }
        let applied = self.await_gate().await;
        self.note_waiting(is_overdue);
        // The oldest set stays, or none would be applied while the mirror is behind.
        let read = if self.gated.is_some() {
            self.copy_group_configs(&[]).await
        } else {
            let offsets = self.read_offsets().await?;
            self.last_offsets.insert(offsets).problem.clone().map_or(Ok(()), Err)
        };
        self.source.note_missing_users_and_quotas().await;
        self.source.store_catch_up().await?;
        applied?;
        unreached.and(read)
    }

    /// Learns the brokers, and makes sure that they are of the cluster whose topics are known.
    pub(super) async fn check_source(&mut self) -> Result<(), Problem> {
        let source_id = self.source.describe(Topics::None).await?.cluster_id;
        if source_id != self.context.status.borrow().source_cluster_id {
            return Err(Problem::other(
                "cannot list the groups: the source is another cluster now",
            ));
        }
        if source_id != self.source_id {
            self.source_id = source_id;
            self.forget_offsets();
        }
        Ok(())
    }

    /// Applies the gated offsets if the logs catch up within half of a refresh interval.
    async fn await_gate(&mut self) -> Result<(), Problem> {
        let context = self.context;
        let interval = context.destination.settings().mirror_refresh_interval();
        let deadline = context.monotonic() + interval / 2;
        loop {
            self.apply_gated_offsets().await?;
            if self.gated.is_none() || context.monotonic() >= deadline {
                return Ok(());
            }
            context.timers().sleep_until(deadline.min(context.monotonic() + GATE_INTERVAL)).await;
        }
    }

    fn note_waiting(&self, is_overdue: bool) {
        let note = match &self.gated {
            Some(gated) if is_overdue => some_of(gated.unreached.keys(), ", ")
                .map(|names| format!("committed offsets wait for the records of {names}")),
            _ => None,
        };
        self.context.status.borrow_mut().set_note(WAITING, note);
    }

    /// The followed topics, except those that a missing right keeps from being copied. They would
    /// hold up the offsets of all others for good.
    fn readable_topics(&self) -> Vec<TopicName> {
        let status = self.context.status.borrow();
        let followed = status.topics.iter().filter(|(_, topic)| {
            let mut problems = topic.partitions.iter().flat_map(|partition| &partition.problem);
            topic.following.is_some()
                && problems.all(|problem| problem.cause != Cause::Authorization)
        });
        followed.map(|(name, _)| name.clone()).collect()
    }

    async fn apply_gated_offsets(&mut self) -> Result<(), Problem> {
        let context = self.context;
        let topics = self.readable_topics();
        let Some(gated) = &mut self.gated else { return Ok(()) };
        let image = context.destination.image();
        gated.unreached.retain(|name, offset| {
            let is_reached = context.log_end(&image, name).is_some_and(|end| end >= *offset);
            topics.binary_search(&name.topic).is_ok() && !is_reached
        });
        match self.gated.take_if(|gated| gated.unreached.is_empty()) {
            Some(gated) => self.apply_offsets(&gated.offsets, &topics).await.map(drop),
            None => Ok(()),
        }
    }

    /// Applies the offsets in `topics`, once their logs are durable. A group that fails does not
    /// hold up the others. Returns the groups that lack offsets because they are in use here.
    pub(crate) async fn apply_offsets<'o>(
        &self,
        all: &'o GroupOffsets,
        topics: &[TopicName],
    ) -> Result<Vec<&'o str>, Problem> {
        let destination = &self.context.destination;
        let image = destination.image();
        let local: Vec<Arc<Topic>> =
            topics.iter().filter_map(|name| image.topic(name.as_str()).cloned()).collect();
        destination.sync(&local).await?;
        let topics = topics.iter().filter(|name| all.topics.contains(*name)).cloned();
        let topics = Arc::new(topics.collect::<HashSet<_>>());
        let mut problem = all.problem.clone();
        let mut in_use = Vec::new();
        let consumers = if topics.is_empty() { &[][..] } else { &all.consumers };
        let copies = consumers.iter().map(|(group, offsets)| {
            let offsets = offsets.iter().filter(|offset| topics.contains(&offset.topic));
            let offsets = offsets.filter_map(|offset| self.clamp(&image, offset)).collect();
            let copied = destination.copy_offsets(group, Arc::clone(&topics), offsets);
            async move { (group, copied.await) }
        });
        let mut copies = stream::iter(copies).buffered(CONCURRENT_GROUPS);
        while let Some((group, copied)) = copies.next().await {
            match copied {
                Ok(()) => {}
                Err(DestinationError::Offsets(ErrorCode::NonEmptyGroup)) => {
                    in_use.push(group.as_str())
                }
                Err(error) => {
                    let what = format!("cannot copy the offsets of group {group}");
                    problem = Some(Problem::from(error).during(what));
                }
            }
        }
        let mut ahead = Vec::new();
        for (group, offsets) in &all.shares {
            let offsets = offsets.iter().filter(|(name, _)| topics.contains(&name.topic));
            match self.copy_share_offsets(group, offsets).await {
                Ok(ShareOffsets::Copied) => {}
                Ok(ShareOffsets::Ahead) => ahead.push(group.as_str()),
                Ok(ShareOffsets::InUse) => in_use.push(group),
                Err(error) => {
                    let what = format!("cannot copy the offsets of share group {group}");
                    problem = Some(error.during(what));
                }
            }
        }
        self.note_groups_in_use(&[&in_use[..], &ahead].concat());
        self.context.status.borrow_mut().offsets_read_at = Some(all.read_at);
        problem.map_or(Ok(in_use), Err)
    }

    fn note_groups_in_use(&self, groups: &[&str]) {
        let what =
            "these groups have members or commits here, so the source's offsets are not copied";
        let note = Problem::other(groups.join(", ")).during(what).to_string();
        self.context.status.borrow_mut().set_note("members", (!groups.is_empty()).then_some(note));
    }

    /// Keeps an offset within the local log, and its epoch within the partition's.
    fn clamp(&self, image: &Image, copied: &CopiedOffset) -> Option<CopiedOffset> {
        let topic = image.topic(copied.topic.as_str())?;
        let local_epoch = topic.partition(copied.partition)?.leader_epoch;
        // A log that is offline may have any end.
        let end = self.context.destination.high_watermark(topic, copied.partition).ok();
        let offset = copied.offset.min(end.unwrap_or(copied.offset));
        let is_valid = offset == copied.offset && copied.leader_epoch <= local_epoch;
        let leader_epoch = if is_valid { copied.leader_epoch } else { LeaderEpoch::NONE };
        Some(CopiedOffset { offset, leader_epoch, ..copied.clone() })
    }

    /// A start offset does not move back after a local acknowledgement, since local consumers may
    /// have got further.
    async fn copy_share_offsets(
        &self,
        group: &str,
        offsets: impl Iterator<Item = &(TopicPartition, Offset)>,
    ) -> Result<ShareOffsets, Problem> {
        let destination = &self.context.destination;
        let image = destination.image();
        let local = destination.share_offsets(group).await?;
        let mut changes = Vec::new();
        let mut is_ahead = false;
        for (name, offset) in offsets {
            let Some(topic) = image.topic(name.topic.as_str()) else { continue };
            let Ok(end) = destination.high_watermark(topic, name.partition) else { continue };
            let offset = end.min(*offset);
            let id = (topic.id, name.partition);
            match local.get(name) {
                Some(at) if *at == offset => {}
                Some(at) if *at > offset && destination.has_consumed(group, id).await? => {
                    is_ahead = true;
                }
                _ => changes.push((name.clone(), offset)),
            }
        }
        if !destination.set_share_offsets(group, &changes).await? {
            return Ok(ShareOffsets::InUse);
        }
        Ok(if is_ahead { ShareOffsets::Ahead } else { ShareOffsets::Copied })
    }
}
