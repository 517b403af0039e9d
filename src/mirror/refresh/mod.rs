//! Copies what fetches do not bring. It runs at intervals, between the commands.
//!
//! - `leaders`: the source's topics and leaders, and which of them are followed.
//! - `security`: whether this source may be mirrored at all; ACLs and users.
//! - `topics`, `configs`: new topics, and the configs of topics and groups.
//! - `tombstones`: changes of configs that would hide a missed tombstone.
//! - `watermarks`, `groups`: high watermarks, and the committed offsets that wait for them.
//!
//! Every step is cancel safe: what it changes locally, it changes between two awaits or in one
//! command to a coordinator.

mod configs;
mod groups;
mod leaders;
mod security;
mod tombstones;
mod topics;
mod watermarks;

use std::time::Duration;

use highwater_env::BytePermit;
use highwater_kafka_client::Cluster;
use highwater_types::{LeaderEpoch, TopicName};

use self::groups::{GatedOffsets, GroupOffsets};
pub(crate) use self::leaders::is_copy_of;
pub(crate) use self::security::AclChanges;
pub(crate) use self::topics::ConfigScope;
pub(crate) use self::watermarks::Listed;
use crate::context::Context;
use crate::problem::Problem;
use crate::status::Part;

/// The least time between two listings that fetchers ask for.
const LEADER_REFRESH_MIN: Duration = Duration::from_millis(200);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(1);
/// How often committed offsets that wait for records are looked at.
const GATE_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Refresher<'a> {
    pub(crate) context: &'a Context,
    cluster: Option<Cluster>,
    /// The checks of `security` have passed.
    is_admitted: bool,
    /// `mirror copy`: only partitions with bounds are followed.
    pub(crate) is_copy: bool,
    next_refresh_at: Duration,
    generations: u64,
    has_group_topic: bool,
    /// The monotonic time since which the source has listed no topic.
    lists_nothing_since: Option<Duration>,
    /// The last topic whose configs were copied in turn.
    configured_to: Option<TopicName>,
    /// The groups that had configs at the source in the previous refresh.
    configured_groups: Vec<String>,
    /// The committed offsets of the previous refresh.
    last_offsets: Option<GroupOffsets>,
    gated: Option<GatedOffsets>,
    /// For the state of the partitions, here and in the fetchers.
    memory: BytePermit,
}

/// The local leader epoch for a source's epoch. It leaves room, so that few elections at the source
/// need a change of the local metadata.
pub(crate) fn epoch_covering(source: LeaderEpoch) -> LeaderEpoch {
    const STEP: i32 = 10;
    LeaderEpoch::new((source.get() / STEP + 1) * STEP)
}

impl<'a> Refresher<'a> {
    pub(crate) fn new(context: &'a Context) -> Self {
        Self {
            context,
            cluster: None,
            is_admitted: false,
            is_copy: false,
            next_refresh_at: Duration::ZERO,
            generations: 0,
            has_group_topic: false,
            lists_nothing_since: None,
            configured_to: None,
            configured_groups: Vec::new(),
            last_offsets: None,
            gated: None,
            memory: context.destination.memory().empty_permit(),
        }
    }

    /// Waits for the next work and does it.
    pub(crate) async fn step(&mut self) {
        let context = self.context;
        let timers = context.timers();
        tokio::select! {
            biased;
            () = timers.sleep_until(self.next_refresh_at) => {
                let interval = context.destination.settings().mirror_refresh_interval();
                let has_reached_source = self.refresh().await;
                let delay = if has_reached_source { interval } else { interval.min(RETRY_INTERVAL_MAX) };
                self.next_refresh_at = context.monotonic() + delay;
            }
            () = context.leaders_stale.notified(), if self.is_admitted => {
                let refreshed = self.refresh_leaders().await;
                context.status.borrow_mut().settle(Part::Source, refreshed);
                timers.sleep(LEADER_REFRESH_MIN).await;
            }
            () = timers.sleep(GATE_INTERVAL), if self.gated.is_some() => {
                if let Err(problem) = self.apply_gated_offsets().await {
                    context.status.borrow_mut().settle(Part::Groups, Err(problem));
                }
            }
        }
    }

    /// Forgets the offsets that were read before a command, and makes a refresh due.
    pub(crate) fn restart(&mut self) {
        self.last_offsets = None;
        self.gated = None;
        self.next_refresh_at = Duration::ZERO;
    }

    /// Returns false if it should be tried again soon.
    async fn refresh(&mut self) -> bool {
        let context = self.context;
        if !context.is_discovering() {
            self.cluster = None;
            context.status.borrow_mut().problems.retain(|part, _| *part == Part::Promotion);
            context.shared.metrics.refreshed_at_ms.set(-1);
            return true;
        }
        self.start_refresh_age();
        let refreshed = self.refresh_topics(ConfigScope::InTurn).await;
        if !context.status.borrow_mut().settle(Part::Source, refreshed) {
            return false;
        }
        let refreshed = self.refresh_groups().await;
        let mut status = context.status.borrow_mut();
        if status.settle(Part::Groups, refreshed) && status.problems.is_empty() {
            context.shared.metrics.refreshed_at_ms.set(self.broker_time_ms());
        }
        true
    }

    fn start_refresh_age(&self) {
        let refreshed_at_ms = &self.context.shared.metrics.refreshed_at_ms;
        if refreshed_at_ms.get() <= 0 {
            refreshed_at_ms.set(self.broker_time_ms());
        }
    }

    fn broker_time_ms(&self) -> i64 {
        let now = self.context.destination.env().clock.monotonic();
        i64::try_from(now.as_millis()).unwrap_or(i64::MAX).max(1)
    }

    /// Copies everything except the offsets of groups. An error holds up the whole mirror.
    pub(crate) async fn refresh_topics(&mut self, scope: ConfigScope<'_>) -> Result<(), Problem> {
        self.refresh_leaders().await?;
        // ACLs come after the listing and before the creation, so that no new topic lacks its own.
        let has_acls = self.admit().await?;
        self.copy_topics(scope, has_acls).await?;
        self.follow();
        Ok(())
    }

    /// The client for everything but fetches.
    pub(crate) async fn cluster(&mut self) -> Result<&mut Cluster, Problem> {
        Ok(match self.cluster.take() {
            Some(cluster) => self.cluster.insert(cluster),
            None => self.cluster.insert(Cluster::connect(self.context.source()?.clone()).await?),
        })
    }
}
