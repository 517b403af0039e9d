//! Copies what fetches do not bring. It runs at intervals, between the commands.
//!
//! - `source`: the connections, and the high watermarks.
//! - `leaders`: the source's topics and leaders, and which of them are followed.
//! - `security`: whether this source may be mirrored at all; ACLs, users and quotas.
//! - `topics`, `configs`: new topics, and the configs of topics.
//! - `groups`: the committed offsets, which wait for the high watermarks.
//! - `group_offsets`, `group_configs`: what is read about each group.
//!
//! Every step is cancel safe: what it changes locally, it changes between two awaits or in one
//! command to a coordinator. The round trips of a step do not depend on the number of topics,
//! partitions or groups.

mod configs;
mod group_configs;
mod group_offsets;
mod groups;
mod leaders;
mod security;
mod source;
mod topics;

use std::time::Duration;

use highwater_env::BytePermit;
use highwater_types::{LeaderEpoch, TopicName};

pub use self::configs::translate_timestamp_difference;
pub(crate) use self::groups::GroupRefresher;
pub(crate) use self::leaders::is_copy_of;
pub(crate) use self::security::AclChanges;
pub(crate) use self::source::{Listed, Source};
pub(crate) use self::topics::ConfigScope;
use crate::context::Context;
use crate::problem::Problem;
use crate::status::Part;

/// The least time between two listings that fetchers ask for.
const LEADER_REFRESH_MIN: Duration = Duration::from_millis(200);
const RETRY_INTERVAL_MAX: Duration = Duration::from_secs(1);

/// Copies everything except what concerns groups.
pub(crate) struct Refresher<'a> {
    pub(crate) context: &'a Context,
    pub(crate) source: Source<'a>,
    /// The checks of `security` have passed.
    is_admitted: bool,
    /// `mirror copy`: only partitions with bounds are followed.
    pub(crate) is_copy: bool,
    next_refresh_at: Duration,
    generations: u64,
    /// The monotonic time since which the source has listed no topic.
    lists_nothing_since: Option<Duration>,
    /// The last topic whose configs were copied in turn.
    configured_to: Option<TopicName>,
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
            source: Source::new(context),
            is_admitted: false,
            is_copy: false,
            next_refresh_at: Duration::ZERO,
            generations: 0,
            lists_nothing_since: None,
            configured_to: None,
            memory: context.destination.memory().empty_permit(),
        }
    }

    /// Waits for the next work and does it. A refresh of the topics is followed by one of the
    /// groups, for which topics and leaders do not wait.
    pub(crate) async fn step(&mut self, groups: &mut GroupRefresher<'_>) {
        if !self.step_topics().await {
            return;
        }
        let topics = async {
            loop {
                self.step_topics().await;
            }
        };
        tokio::select! {
            biased;
            () = groups.refresh() => {}
            () = topics => {}
        }
    }

    /// Returns true if it has refreshed all topics.
    async fn step_topics(&mut self) -> bool {
        let context = self.context;
        let timers = context.timers();
        tokio::select! {
            biased;
            () = timers.sleep_until(self.next_refresh_at) => self.refresh().await,
            () = context.leaders_stale.notified(), if self.is_admitted => {
                // The notification must not be lost if this is cancelled.
                let next_refresh_at = std::mem::take(&mut self.next_refresh_at);
                let refreshed = self.refresh_leaders().await;
                if self.is_admitted {
                    self.next_refresh_at = next_refresh_at;
                }
                context.status.borrow_mut().settle(Part::Source, refreshed);
                timers.sleep(LEADER_REFRESH_MIN).await;
                false
            }
        }
    }

    /// Makes a refresh due.
    pub(crate) fn restart(&mut self) {
        self.next_refresh_at = Duration::ZERO;
    }

    /// Returns true if it has refreshed all topics.
    async fn refresh(&mut self) -> bool {
        let context = self.context;
        let interval = context.destination.settings().mirror_refresh_interval();
        let refreshed_at_ms = &context.shared.metrics.refreshed_at_ms;
        if !context.is_discovering() {
            self.source.disconnect();
            context.status.borrow_mut().problems.retain(|part, _| *part == Part::Promotion);
            refreshed_at_ms.set(-1);
            self.next_refresh_at = context.monotonic() + interval;
            return false;
        }
        if refreshed_at_ms.get() <= 0 {
            refreshed_at_ms.set(broker_time_ms(context));
        }
        let refreshed = self.refresh_topics(ConfigScope::InTurn).await;
        let has_succeeded = context.status.borrow_mut().settle(Part::Source, refreshed);
        let delay = if has_succeeded { interval } else { interval.min(RETRY_INTERVAL_MAX) };
        self.next_refresh_at = context.monotonic() + delay;
        has_succeeded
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
}

fn broker_time_ms(context: &Context) -> i64 {
    let now = context.destination.env().clock.monotonic();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX).max(1)
}
