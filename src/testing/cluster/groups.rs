//! Waits for consumers, so that a test need not sleep.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, GroupLag};
use highwater_metadata::Topic;
use highwater_types::{Offset, PartitionIndex};

use super::{Progress, TestCluster, wait_for};
use crate::error::ControlError;

impl TestCluster {
    /// Waits until a group of any type is stable with exactly `members` members. With 0, the group
    /// need not exist.
    ///
    /// # Errors
    ///
    /// Fails after `timeout` with the group's state, or if no broker is running.
    pub fn wait_until_stable(
        &self,
        group: &str,
        members: usize,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        wait_for(timeout, || {
            let _changes = self.changes.lock();
            self.settle()?;
            Ok(match self.find_group(group)? {
                None if members == 0 => Ok(()),
                None => Err(format!("there is no group {group:?}")),
                Some(GroupLag { state: "Stable" | "Empty", members: found, .. })
                    if found == members =>
                {
                    Ok(())
                }
                Some(GroupLag { state, members, .. }) => {
                    Err(format!("the group {group:?} is {state} with {members} member(s)"))
                }
            })
        })
    }

    /// Waits until a group has committed every record of a topic, or as a share group has finished
    /// it. Transaction markers and aborted records do not count.
    ///
    /// # Errors
    ///
    /// Fails after `timeout` with a partition that has lag, or if there is no such topic.
    pub fn wait_until_consumed(
        &self,
        group: &str,
        topic: &str,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        wait_for(timeout, || {
            let _changes = self.changes.lock();
            self.settle()?;
            self.consumption(group, &*self.topic(topic)?)
        })
    }

    fn consumption(&self, group: &str, topic: &Topic) -> Progress<()> {
        let mut positions = self.find_group(group)?.map_or_else(Vec::new, |found| found.partitions);
        positions.retain(|position| position.partition.topic == topic.name);
        for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
            let position = positions.iter().find(|position| position.partition.partition == index);
            let from = position.map_or(Offset::ZERO, |position| position.committed);
            let name = topic.name.clone();
            let check = move |broker: Arc<Broker>| broker.has_records(name.as_str(), index, from);
            let lag = format!("the group {group:?} has lag in {}-{index}", topic.name);
            match self.with_run(state.leader.get(), |run| run.call_blocking(check))? {
                Ok(false) => {}
                Ok(true) => return Ok(Err(format!("{lag}, from offset {from} on"))),
                Err(error) => return Ok(Err(format!("{lag}, which cannot be read: {error}"))),
            }
        }
        Ok(Ok(()))
    }

    fn find_group(&self, group: &str) -> Result<Option<GroupLag>, ControlError> {
        let coordinator = self.with_any_run(|run| run.broker().group_coordinator(group))?;
        let Some(coordinator) = coordinator else { return Ok(None) };
        let group = group.to_owned();
        let find = |broker: Arc<Broker>| async move { broker.find_group(&group).await };
        self.with_run(coordinator.get(), |run| run.call(find))
    }
}
