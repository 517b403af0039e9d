//! The group metrics of one scrape: complete totals, and per-group series for as many groups as
//! `highwater.metrics.group.series.max` allows.
//!
//! Groups with members come first, then those that have committed recently, then the rest. A group
//! gets all of its series or none. Only the selected groups are copied out of their shards.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_config::Layers;
use highwater_coordinator::groups::{GroupOverview, GroupShard, GroupSummary};
use highwater_coordinator::runtime::ShardView;
use highwater_coordinator::share::TopicIdPartition;
use highwater_coordinator::{GroupId, REDRIVE_GROUP_PREFIX};
use highwater_types::TopicName;
use highwater_types::lag::TotalLag;

use super::Coordinators;
use super::group_lag::{GroupLags, ShareGroupLag};

/// The number of series per group, per committed offset, and per topic of a group.
const SERIES_PER_GROUP: usize = 2;
const SERIES_PER_OFFSET: usize = 3;
const SERIES_PER_TOPIC: usize = 3;

/// A series counts once more for every this many bytes of its group id, so that the limit also
/// bounds memory.
const ID_BYTES_PER_SERIES: usize = 128;

/// A group without members counts as in use if it has committed within this time.
const RECENT_COMMIT_MS: i64 = 3_600_000;

#[derive(Debug, Default)]
pub struct GroupScrape {
    /// The groups that get series of their own.
    pub shown: GroupLags,
    /// The number of groups by type and state.
    pub counts: BTreeMap<(&'static str, &'static str), usize>,
    /// The number of committed offsets of all groups.
    pub offsets: usize,
    /// The lag of the share groups in `shown`.
    pub share_lags: Vec<ShareGroupLag>,
    /// The consumer groups and topics whose lag leaves out partitions without a committed offset.
    pub partial_lags: BTreeSet<(String, TopicName)>,
    /// By share group and topic, the lag in the partitions that `share_lags` does not list yet.
    pub added_partition_lags: BTreeMap<(String, TopicName), TotalLag>,
    /// The epoch bumps of all streams groups since startup.
    pub streams_rebalances: u64,
}

impl GroupScrape {
    /// Returns the number of groups without series of their own.
    pub fn omitted(&self) -> usize {
        self.counts.values().sum::<usize>().saturating_sub(self.shown.groups.len())
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Priority {
    #[default]
    HasMembers,
    CommittedRecently,
    Idle,
}

/// The groups selected so far. The shards are visited once per priority.
#[derive(Debug, Default)]
struct Selection {
    scrape: GroupScrape,
    pass: Priority,
    series_left: usize,
    selected: BTreeMap<String, GroupOverview>,
    share_partitions: BTreeMap<GroupId, Vec<TopicIdPartition>>,
}

impl Coordinators {
    pub async fn scrape_groups(self: &Arc<Self>) -> GroupScrape {
        let layers = Layers::from_statics(&self.settings.statics);
        let series_left = layers.size("highwater.metrics.group.series.max");
        let first = Selection { series_left, ..Selection::default() };
        let (mut selection, shards) = self.fold_shards(first, Selection::add_shard).await;
        let shown = &mut selection.scrape.shown;
        shown.shards_active = shards.iter().flatten().count();
        shown.shards_failed = shards.len() - shown.shards_active;
        let groups = selection.scrape.omitted();
        for pass in [Priority::CommittedRecently, Priority::Idle] {
            if selection.selected.len() < groups && selection.series_left >= SERIES_PER_GROUP {
                selection.pass = pass;
                (selection, _) = self.fold_shards(selection, Selection::add_shard).await;
            }
        }
        let Selection { mut scrape, selected, share_partitions, .. } = selection;
        scrape.streams_rebalances = self.streams_rebalances.get();
        let positions = self.share_positions(share_partitions).await;
        let groups = selected.into_values().collect();
        (scrape.shown.groups, scrape.share_lags) = self.compute_lags(groups, positions).await;
        scrape
    }
}

impl Selection {
    fn add_shard(&mut self, shard: &ShardView<'_, GroupShard>) {
        let is_first_pass = self.pass == Priority::HasMembers;
        for group in shard.machine.summaries(shard.hard) {
            if !is_first_pass && self.series_left < SERIES_PER_GROUP {
                return;
            }
            if group.id.starts_with(REDRIVE_GROUP_PREFIX) {
                continue;
            }
            let (priority, offsets, series) = priority_and_cost(shard, &group);
            if is_first_pass {
                *self.scrape.counts.entry((group.group_type, group.state)).or_default() += 1;
                self.scrape.offsets += offsets;
            }
            // A group can change its priority between two passes.
            if priority == self.pass
                && series <= self.series_left
                && !self.selected.contains_key(group.id)
            {
                self.series_left -= series;
                self.selected.insert(group.id.to_owned(), group.to_overview(shard.hard));
                let partitions: Vec<_> =
                    shard.hard.share.initialized_partitions(group.id).collect();
                if !partitions.is_empty() {
                    self.share_partitions.insert(group.id.into(), partitions);
                }
            }
        }
    }
}

/// Returns a group's priority, its number of offsets, and its cost in series.
fn priority_and_cost(
    shard: &ShardView<'_, GroupShard>,
    group: &GroupSummary<'_>,
) -> (Priority, usize, usize) {
    let mut offsets = 0;
    let mut topics = 0;
    let mut last_topic = None;
    let mut newest_ms = i64::MIN;
    for committed in shard.hard.offsets.of_group(group.id) {
        offsets += 1;
        topics += usize::from(last_topic.replace(committed.topic) != Some(committed.topic));
        newest_ms = newest_ms.max(committed.commit_timestamp.get());
    }
    let share_partitions = shard.hard.share.initialized_partitions(group.id).count();
    let priority = match group.members {
        // The lag of a share group without members is what starts its workers.
        0 if share_partitions > 0 => Priority::CommittedRecently,
        0 if newest_ms > shard.now.wall.get() - RECENT_COMMIT_MS => Priority::CommittedRecently,
        0 => Priority::Idle,
        _ => Priority::HasMembers,
    };
    let positions = offsets + share_partitions;
    let series = SERIES_PER_GROUP + positions * SERIES_PER_OFFSET + topics * SERIES_PER_TOPIC;
    (priority, offsets, series * (1 + group.id.len() / ID_BYTES_PER_SERIES))
}
