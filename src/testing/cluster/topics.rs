//! Moves the leaders of partitions, and compacts topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_broker::session::SessionFactory;
use highwater_broker::{Broker, SealedLog};
use highwater_metadata::Topic;
use highwater_types::{BrokerId, PartitionIndex};

use super::{CONTROL_TIMEOUT, TestCluster, wait_for};
use crate::error::ControlError;
use crate::leaders;

impl TestCluster {
    /// Returns the id of the broker that leads a partition.
    ///
    /// # Errors
    ///
    /// Fails if there is no such partition, or no broker is running.
    pub fn leader(&self, topic: &str, partition: i32) -> Result<i32, ControlError> {
        let _changes = self.changes.lock();
        self.settle()?;
        let image = self.with_any_run(|run| run.broker().metadata.image())?;
        Ok(leaders::partition(&image, topic, partition)?.leader.get())
    }

    /// Makes a broker the leader of a partition, and its preferred leader. If that broker has no
    /// replica, it replaces the first one.
    ///
    /// # Errors
    ///
    /// Fails if there is no such partition or broker, or the broker is not running.
    pub fn move_leader(
        &self,
        topic: &str,
        partition: i32,
        broker: i32,
    ) -> Result<(), ControlError> {
        let _changes = self.changes.lock();
        self.with_run(broker, |_| ())?;
        self.settle()?;
        let topic = topic.to_owned();
        let leader = BrokerId::new(broker);
        let work = move |broker| leaders::move_to(broker, &topic, partition, leader);
        self.with_run(broker, |run| run.call_blocking(work))??;
        self.settle()
    }

    /// Compacts a topic now, including its active segments. As always, this stops at the first
    /// segment with an open transaction or a record within `min.compaction.lag.ms`.
    ///
    /// # Errors
    ///
    /// Fails if there is no such topic, or it is not compacted.
    pub fn compact(&self, topic: &str) -> Result<(), ControlError> {
        let _changes = self.changes.lock();
        self.settle()?;
        let found = self.topic(topic)?;
        if !self.is_compacted(topic)? {
            return Err(ControlError::NotCompacted(topic.to_owned()));
        }
        let failed = |error| ControlError::Failed(format!("cannot compact {topic:?}: {error}"));
        let mut sealed: Vec<(i32, SealedLog)> = Vec::new();
        for (index, state) in (0..).map(PartitionIndex::new).zip(&found.partitions) {
            let name = topic.to_owned();
            let seal = move |broker: Arc<Broker>| broker.seal_log(&name, index);
            let log = self.with_run(state.leader.get(), |run| run.call_blocking(seal))?;
            sealed.extend(log.map_err(failed)?.map(|log| (state.leader.get(), log)));
        }
        let leaders = BTreeSet::from_iter(sealed.iter().map(|(leader, _)| *leader));
        for (leader, log) in sealed {
            let unstored = || format!("the segments of {topic:?} are not stored yet");
            wait_for(CONTROL_TIMEOUT, || {
                Ok(log.is_cleanable().then_some(()).ok_or_else(unstored))
            })?;
            let compact = move |broker: Arc<Broker>| broker.compact(&log);
            self.with_run(leader, |run| run.call_blocking(compact))?.map_err(failed)?;
        }
        for leader in leaders {
            let persist = |broker: Arc<Broker>| broker.persist_compactions(CONTROL_TIMEOUT);
            self.with_run(leader, |run| run.call_blocking(persist))?.map_err(failed)?;
        }
        Ok(())
    }

    pub(super) fn topic(&self, name: &str) -> Result<Arc<Topic>, ControlError> {
        let topic = self.with_any_run(|run| run.broker().metadata.image().topic(name).cloned())?;
        topic.ok_or_else(|| ControlError::UnknownTopic(name.to_owned()))
    }

    pub(super) fn is_compacted(&self, topic: &str) -> Result<bool, ControlError> {
        let policy = self.with_any_run(|run| {
            SessionFactory::new(Arc::clone(run.broker())).open_internal().cleanup_policy(topic)
        })?;
        Ok(policy.is_some_and(|policy| policy.compact))
    }
}
