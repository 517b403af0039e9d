//! Reads the committed offsets of consumer groups and the start offsets of share groups.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use highwater_coordinator::groups::CopiedOffset;
use highwater_env::BytePermit;
use highwater_kafka_client::{ClientError, CommittedOffsets, Completeness, ShareOffset};
use highwater_types::error_code::ErrorCode;
use highwater_types::{Offset, TopicName, TopicPartition};

use super::GroupRefresher;
use super::leaders::topic_bytes;
use crate::context::Context;
use crate::problem::Problem;

/// The memory of one offset or group, besides its text.
const ENTRY_BYTES: usize = 96;

/// The offsets of the selected groups in the selected topics.
pub(crate) struct GroupOffsets {
    pub(super) consumers: Vec<(String, Vec<CopiedOffset>)>,
    pub(super) shares: Vec<(String, Vec<(TopicPartition, Offset)>)>,
    /// The topics that the source listed before the offsets were read.
    pub(super) topics: HashSet<TopicName>,
    /// A monotonic time.
    pub(super) read_at: Duration,
    /// Why a group is missing.
    pub(super) problem: Option<Problem>,
    /// Nothing shows that all coordinators were up.
    may_lack_coordinator: bool,
    memory: BytePermit,
    bytes_max: usize,
}

impl GroupRefresher<'_> {
    /// Like a refresh, but fails unless it has the offsets of all selected groups.
    pub(crate) async fn read_all_offsets(&mut self) -> Result<GroupOffsets, Problem> {
        self.forget_offsets();
        self.check_source().await?;
        let mut offsets = self.read_offsets().await?;
        offsets.problem.take().map_or(Ok(()), Err)?;
        if offsets.may_lack_coordinator {
            self.probe_coordinators().await?;
        }
        Ok(offsets)
    }

    /// Reads the offsets of all selected groups, and copies the configs of groups.
    pub(super) async fn read_offsets(&mut self) -> Result<GroupOffsets, Problem> {
        let context = self.context;
        let selection = &context.source_config().groups;
        let mut offsets = GroupOffsets::new(context);
        let listed = self.source.cluster().await?.list_available_groups().await;
        let (listed, completeness) = listed.map_err(listing_failed)?;
        let ids: Vec<_> = listed.iter().map(|listed| listed.group.clone()).collect();
        let unmatched = selection.note_unmatched("group", ids.iter().map(String::as_str));
        context.status.borrow_mut().set_note("group patterns", unmatched);
        let named = selection.include.names();
        let mut unlisted = Vec::new();
        // Asking for a coordinator would make a source without groups create their topic.
        if context.status.borrow().has_group_topic || !ids.is_empty() {
            // Only a response without its offsets shows that the source has deleted them.
            unlisted = context.destination.groups().await?;
            unlisted.extend(named.iter().cloned());
        } else if matches!(completeness, Completeness::Unknown) {
            unlisted.clone_from(&named);
        }
        unlisted.retain(|group| selection.contains(group) && ids.binary_search(group).is_err());
        let mut consumers = BTreeSet::from_iter(unlisted.iter().map(String::as_str));
        let mut shares = BTreeSet::new();
        for listed in listed.iter().filter(|listed| selection.contains(&listed.group)) {
            let is_share = listed.group_type.eq_ignore_ascii_case("share");
            let of_type = if is_share { &mut shares } else { &mut consumers };
            of_type.insert(listed.group.as_str());
        }
        let cluster = self.source.cluster().await?;
        let read = cluster.committed_of(consumers, |group, result| {
            let is_listed = ids.binary_search_by(|id| id.as_str().cmp(group)).is_ok();
            match result {
                Err(error) if !is_listed && is_absent(&error, group, &named) => {}
                result => offsets.add(group, result, GroupOffsets::add_consumers),
            }
        });
        read.await;
        let read = cluster.share_offsets_of(shares, |group, result| {
            offsets.add(group, result, GroupOffsets::add_share_group);
        });
        read.await;
        match completeness {
            // Each group has been read by its name.
            _ if selection.include.has_only_names() => {}
            Completeness::Complete => {}
            Completeness::Partial(error) => offsets.problem = Some(listing_failed(error)),
            Completeness::Unknown => offsets.may_lack_coordinator = true,
        }
        offsets.problem = offsets.problem.or(self.copy_group_configs(&ids).await.err());
        Ok(offsets)
    }

    /// Reads the offsets of groups that do not exist. Their ids have consecutive hash codes, so
    /// they belong to every partition of a `__consumer_offsets` that has up to 961.
    async fn probe_coordinators(&mut self) -> Result<(), Problem> {
        let mut ids = Vec::new();
        for high in 'A'..='_' {
            ids.extend(('A'..='_').map(|low| format!("highwater-mirror-probe-{high}{low}")));
        }
        let mut outcome = Ok(());
        let groups = ids.iter().map(String::as_str).collect();
        let probe = self.source.cluster().await?.committed_of(groups, |_, result| {
            if let Err(error) = result {
                outcome = Err(Problem::from(error));
            }
        });
        probe.await;
        let what = "cannot tell whether all groups are listed without Describe on the topic \
                    __consumer_offsets";
        outcome.map_err(|problem| problem.during(what))
    }
}

fn listing_failed(error: ClientError) -> Problem {
    Problem::from(error).during("cannot list the groups")
}

/// True if this error is to be expected for a group that exists only here.
fn is_absent(error: &ClientError, group: &str, named: &[String]) -> bool {
    match error.code() {
        Some(ErrorCode::GroupIdNotFound | ErrorCode::InvalidGroupId) => true,
        Some(ErrorCode::GroupAuthorizationFailed) => !named.iter().any(|name| name == group),
        _ => false,
    }
}

impl GroupOffsets {
    /// Half of the pool stays free for responses, without which no waiting offset is ever applied.
    fn new(context: &Context) -> Self {
        let status = context.status.borrow();
        let pool = context.destination.memory();
        let held = status.topics.values().map(|topic| topic_bytes(topic.partitions.len())).sum();
        Self {
            consumers: Vec::new(),
            shares: Vec::new(),
            topics: status.topics.keys().cloned().collect(),
            read_at: context.monotonic(),
            problem: None,
            may_lack_coordinator: false,
            memory: pool.empty_permit(),
            bytes_max: (pool.limit_bytes() / 2).saturating_sub(held),
        }
    }

    fn add<T>(
        &mut self,
        group: &str,
        result: Result<T, ClientError>,
        add: fn(&mut Self, &str, T) -> Result<(), Problem>,
    ) {
        let added = result.map_err(Problem::from).and_then(|offsets| add(self, group, offsets));
        if let Err(problem) = added {
            self.problem =
                Some(problem.during(format!("cannot read the offsets of group {group}")));
        }
    }

    fn add_consumers(&mut self, group: &str, committed: CommittedOffsets) -> Result<(), Problem> {
        let offsets = committed.into_iter().filter_map(|(committed, metadata)| {
            Some(CopiedOffset {
                topic: self.topics.get(committed.topic.as_str())?.clone(),
                partition: committed.partition,
                offset: Some(committed.offset).filter(|offset| *offset >= Offset::ZERO)?,
                leader_epoch: committed.leader_epoch,
                metadata,
            })
        });
        let offsets: Vec<_> = offsets.collect();
        self.charge(group, offsets.iter().map(|offset| ENTRY_BYTES + offset.metadata.len()).sum())?;
        self.consumers.push((group.to_owned(), offsets));
        Ok(())
    }

    fn add_share_group(&mut self, group: &str, described: Vec<ShareOffset>) -> Result<(), Problem> {
        let offsets = described.into_iter().filter_map(|described| {
            let (topic, partition) = described.partition;
            let topic = self.topics.get(topic.as_str())?.clone();
            Some((TopicPartition { topic, partition }, described.start_offset?))
        });
        let offsets: Vec<_> = offsets.collect();
        self.charge(group, offsets.len() * 2 * ENTRY_BYTES)?;
        self.shares.push((group.to_owned(), offsets));
        Ok(())
    }

    fn charge(&mut self, group: &str, bytes: usize) -> Result<(), Problem> {
        let total = self.memory.bytes() + ENTRY_BYTES + group.len() + bytes;
        if total <= self.bytes_max && self.memory.try_grow(total) {
            return Ok(());
        }
        Err(Problem::other("there are too many committed offsets; raise highwater.memory.bytes"))
    }
}
