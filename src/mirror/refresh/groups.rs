//! Copies the committed offsets of consumer groups and the start offsets of share groups.
//!
//! A commit can depend on output in another topic. So the offsets of one refresh are applied only
//! when the logs have reached the high watermarks of the next. Otherwise a failover could skip
//! input whose output it has lost.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::mirror::DestinationError;
use highwater_coordinator::group_shard::CopiedOffset;
use highwater_env::BytePermit;
use highwater_kafka_client::{Client, Coordinated, Route};
use highwater_metadata::{Image, Topic};
use highwater_observe::MirrorErrorCause as Cause;
use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, Offset, TopicName, TopicPartition};

use super::Refresher;
use crate::problem::Problem;

/// The memory of one offset or group, besides its text.
const ENTRY_BYTES: usize = 96;

/// The offsets of the selected groups in the selected topics.
pub(crate) struct GroupOffsets {
    consumers: Vec<(String, Vec<CopiedOffset>)>,
    shares: Vec<(String, Vec<(TopicPartition, Offset)>)>,
    /// The topics that the source listed before the offsets were read.
    topics: HashSet<TopicName>,
    /// A monotonic time.
    read_at: Duration,
    /// Why a group is missing.
    problem: Option<Problem>,
    memory: BytePermit,
    bytes_max: usize,
}

pub(super) struct GatedOffsets {
    offsets: GroupOffsets,
    /// The high watermarks that the logs have not been seen to reach.
    unreached: BTreeMap<TopicPartition, Offset>,
}

impl Refresher<'_> {
    pub(super) async fn refresh_groups(&mut self) -> Result<(), Problem> {
        let topics = self.readable_topics();
        let watermarks = self.read_watermarks(&topics).await?;
        let unreached = watermarks.into_iter().map(|(name, result)| match result {
            Ok(offset) => Ok((name, offset)),
            Err(problem) => Err(problem.during(format!("committed offsets wait for {name}"))),
        });
        let unreached = unreached.collect::<Result<_, _>>();
        // The oldest set stays, or none would be applied while the mirror is behind.
        if let (Some(offsets), Ok(unreached), None) =
            (self.last_offsets.take(), &unreached, &self.gated)
        {
            self.gated = Some(GatedOffsets { offsets, unreached: BTreeMap::clone(unreached) });
        }
        let applied = self.apply_gated_offsets().await;
        let mut offsets = self.read_offsets().await?;
        let problem = offsets.problem.take();
        self.last_offsets = Some(offsets);
        self.note_missing_users().await;
        self.store_catch_up().await?;
        applied?;
        unreached.and(problem.map_or(Ok(()), Err))
    }

    /// The followed topics, except those that a missing right keeps from being copied. They would
    /// hold up the offsets of all others for good.
    fn readable_topics(&self) -> Vec<TopicName> {
        let is_denied = |problem: &Problem| problem.cause == Cause::Authorization;
        let status = self.context.status.borrow();
        let followed = status.topics.iter().filter(|(_, topic)| {
            topic.following.is_some()
                && !topic
                    .partitions
                    .iter()
                    .filter_map(|partition| partition.problem.as_ref())
                    .any(is_denied)
        });
        followed.map(|(name, _)| name.clone()).collect()
    }

    pub(super) async fn apply_gated_offsets(&mut self) -> Result<(), Problem> {
        let destination = &self.context.destination;
        let topics = self.readable_topics();
        let Some(gated) = &mut self.gated else { return Ok(()) };
        let image = destination.image();
        gated.unreached.retain(|name, offset| {
            let is_waited_for = topics.binary_search(&name.topic).is_ok();
            let log = image
                .topic(name.topic.as_str())
                .map(|topic| destination.log(topic.id, name.partition));
            is_waited_for
                && !log.is_some_and(|log| log.is_ok_and(|log| log.offsets().end >= *offset))
        });
        match self.gated.take_if(|gated| gated.unreached.is_empty()) {
            Some(gated) => self.apply_offsets(&gated.offsets, &topics).await,
            None => Ok(()),
        }
    }

    /// Reads the offsets of all selected groups, and copies the configs of groups.
    pub(crate) async fn read_offsets(&mut self) -> Result<GroupOffsets, Problem> {
        let context = self.context;
        let selection = &context.config().expect("there is a source").groups;
        let mut offsets = GroupOffsets {
            consumers: Vec::new(),
            shares: Vec::new(),
            topics: context.status.borrow().topics.keys().cloned().collect(),
            read_at: context.monotonic(),
            problem: None,
            memory: context.destination.memory().empty_permit(),
            bytes_max: self.free_state_bytes(),
        };
        let listed = self.cluster().await?.list_groups(&[], &[]).await;
        let listed =
            listed.map_err(|error| Problem::from(error).during("cannot list the groups"))?;
        let ids: Vec<_> = listed.iter().map(|listed| listed.group.clone()).collect();
        let unmatched = selection.note_unmatched("group", ids.iter().map(String::as_str));
        context.status.borrow_mut().set_note("group patterns", unmatched);
        for listed in listed.iter().filter(|listed| selection.contains(&listed.group)) {
            let read = match listed.group_type.eq_ignore_ascii_case("share") {
                true => self.read_share_group(&listed.group, &mut offsets).await,
                false => self.read_consumer_group(&listed.group, &mut offsets).await,
            };
            match read.map_err(|problem| {
                problem.during(format!("cannot read the offsets of group {}", listed.group))
            }) {
                Err(problem) if problem.cause == Cause::Unreachable => return Err(problem),
                Err(problem) => offsets.problem = Some(problem),
                Ok(()) => {}
            }
        }
        // Asking for a coordinator would make a source without groups create their topic.
        if self.has_group_topic || !ids.is_empty() {
            let mut unlisted = context.destination.groups().await?;
            unlisted.retain(|group| selection.contains(group) && ids.binary_search(group).is_err());
            for group in unlisted {
                // Only a response without its offsets shows that the source has deleted them.
                let _ = self.read_consumer_group(&group, &mut offsets).await;
            }
        }
        offsets.problem = offsets.problem.or(self.copy_group_configs(&ids).await.err());
        Ok(offsets)
    }

    /// Half of the pool stays free for responses, without which no waiting offset is ever applied.
    fn free_state_bytes(&self) -> usize {
        let sets = self.gated.iter().map(|gated| &gated.offsets).chain(&self.last_offsets);
        let held = self.memory.bytes() + sets.map(|set| set.memory.bytes()).sum::<usize>();
        (self.context.destination.memory().limit_bytes() / 2).saturating_sub(held)
    }

    async fn read_consumer_group(
        &mut self,
        group: &str,
        all: &mut GroupOffsets,
    ) -> Result<(), Problem> {
        let read = async |client: &mut Client| client.committed_with_metadata(group).await;
        let committed =
            self.cluster().await?.on(Route::Coordinator(Coordinated::Group(group)), read).await?;
        let offsets = committed.into_iter().filter_map(|(committed, metadata)| {
            Some(CopiedOffset {
                topic: all.topics.get(committed.topic.as_str())?.clone(),
                partition: committed.partition,
                offset: Some(committed.offset).filter(|offset| *offset >= Offset::ZERO)?,
                leader_epoch: committed.leader_epoch,
                metadata,
            })
        });
        let offsets: Vec<_> = offsets.collect();
        all.charge(group, offsets.iter().map(|offset| ENTRY_BYTES + offset.metadata.len()).sum())?;
        all.consumers.push((group.to_owned(), offsets));
        Ok(())
    }

    async fn read_share_group(
        &mut self,
        group: &str,
        all: &mut GroupOffsets,
    ) -> Result<(), Problem> {
        let described = self.cluster().await?.share_offsets(group).await?;
        let offsets = described.into_iter().filter_map(|described| {
            let (topic, partition) = described.partition;
            let topic = all.topics.get(topic.as_str())?.clone();
            Some((TopicPartition { topic, partition }, described.start_offset?))
        });
        let offsets: Vec<_> = offsets.collect();
        all.charge(group, offsets.len() * 2 * ENTRY_BYTES)?;
        all.shares.push((group.to_owned(), offsets));
        Ok(())
    }

    /// Applies the offsets in `topics`, once their logs are durable. A group that fails does not
    /// hold up the others.
    pub(crate) async fn apply_offsets(
        &mut self,
        all: &GroupOffsets,
        topics: &[TopicName],
    ) -> Result<(), Problem> {
        let destination = &self.context.destination;
        let image = destination.image();
        let local: Vec<Arc<Topic>> =
            topics.iter().filter_map(|name| image.topic(name.as_str()).cloned()).collect();
        destination.sync(&local).await?;
        let topics = topics.iter().filter(|name| all.topics.contains(*name)).cloned();
        let topics = Arc::new(topics.collect::<HashSet<_>>());
        let mut problem = all.problem.clone();
        let mut in_use = Vec::new();
        for (group, offsets) in all.consumers.iter().filter(|_| !topics.is_empty()) {
            let offsets = offsets.iter().filter(|offset| topics.contains(&offset.topic));
            let offsets = offsets.filter_map(|offset| self.clamp(&image, offset)).collect();
            match destination.copy_offsets(group, Arc::clone(&topics), offsets).await {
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
        for (group, offsets) in &all.shares {
            let offsets = offsets.iter().filter(|(name, _)| topics.contains(&name.topic));
            match self.copy_share_offsets(group, offsets).await {
                Ok(true) => {}
                Ok(false) => in_use.push(group),
                Err(error) => {
                    let what = format!("cannot copy the offsets of share group {group}");
                    problem = Some(error.during(what));
                }
            }
        }
        self.note_groups_in_use(&in_use);
        self.context.status.borrow_mut().offsets_read_at = Some(all.read_at);
        problem.map_or(Ok(()), Err)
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

    /// Returns false if the group keeps other offsets than the source's. A start offset does not
    /// move back after a local acknowledgement, since local consumers may have got further.
    async fn copy_share_offsets(
        &self,
        group: &str,
        offsets: impl Iterator<Item = &(TopicPartition, Offset)>,
    ) -> Result<bool, Problem> {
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
        Ok(destination.set_share_offsets(group, &changes).await? && !is_ahead)
    }
}

impl GroupOffsets {
    fn charge(&mut self, group: &str, bytes: usize) -> Result<(), Problem> {
        let total = self.memory.bytes() + ENTRY_BYTES + group.len() + bytes;
        let too_many =
            || Problem::other("there are too many committed offsets; raise highwater.memory.bytes");
        (total <= self.bytes_max && self.memory.try_grow(total)).then_some(()).ok_or_else(too_many)
    }
}
