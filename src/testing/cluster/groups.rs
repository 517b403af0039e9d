//! Waits for consumers, so that a test need not sleep, and ends their sessions.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::{Broker, GroupLag};
use highwater_metadata::Topic;
use highwater_types::Offset;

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

    /// As [`wait_until_consumed_at_least`](Self::wait_until_consumed_at_least), for one record.
    ///
    /// # Errors
    ///
    /// Fails after `timeout`, or if there is no such topic.
    pub fn wait_until_consumed(
        &self,
        group: &str,
        topic: &str,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        self.wait_until_consumed_at_least(group, topic, 1, timeout)
    }

    /// Waits until at least `records` records have been written to a topic, and a group has
    /// committed every one, or as a share group has finished it. Transaction markers and aborted
    /// records do not count.
    ///
    /// # Errors
    ///
    /// Fails after `timeout` with what is missing, or if there is no such topic.
    pub fn wait_until_consumed_at_least(
        &self,
        group: &str,
        topic: &str,
        records: u64,
        timeout: Duration,
    ) -> Result<(), ControlError> {
        wait_for(timeout, || {
            let _changes = self.changes.lock();
            self.settle()?;
            self.consumption(group, &*self.topic(topic)?, records)
        })
    }

    /// Removes a member from a group of any type, as if its session had timed out. `member` is its
    /// member id, its `client.id` or its `group.instance.id`. If it is alive, it joins again.
    ///
    /// # Errors
    ///
    /// Fails unless exactly one member of the group has that id.
    pub fn expire_member(&self, group: &str, member: &str) -> Result<(), ControlError> {
        let _changes = self.changes.lock();
        self.settle()?;
        let ids = (group.to_owned(), member.to_owned());
        let expire =
            |broker: Arc<Broker>| async move { broker.expire_member(&ids.0, &ids.1).await };
        let matches = match self.coordinator(group)? {
            Some(id) => self.with_run(id, |run| run.call(expire))?,
            None => Ok(0),
        };
        let group = group.to_owned();
        let member = member.to_owned();
        match matches.map_err(|error| ControlError::Failed(error.to_string()))? {
            0 => Err(ControlError::UnknownMember { group, member }),
            1 => Ok(()),
            _ => Err(ControlError::AmbiguousMember { group, member }),
        }
    }

    /// The records are counted first. One that arrives later then shows as lag.
    fn consumption(&self, group: &str, topic: &Topic, wanted: u64) -> Progress<()> {
        let indexes = (0..).take(topic.partitions.len());
        let mut written = 0;
        for index in indexes.clone() {
            if written < wanted {
                written += self.count_records(topic, index)?;
            }
        }
        if written < wanted {
            return Ok(Err(format!("{:?} has {written} of {wanted} records", topic.name.as_str())));
        }
        let mut positions = self.find_group(group)?.map_or_else(Vec::new, |found| found.partitions);
        positions.retain(|position| position.partition.topic == topic.name);
        for index in indexes {
            let position = positions.iter().find(|found| found.partition.partition.get() == index);
            let from = position.map_or(Offset::ZERO, |position| position.committed);
            if self.has_records(topic, index, from)? {
                let lag = format!("the group {group:?} has lag in {}-{index}", topic.name);
                return Ok(Err(format!("{lag}, from offset {from} on")));
            }
        }
        // The records may all have been deleted.
        if wanted > 0 && positions.is_empty() {
            return Ok(Err(format!("the group {group:?} has no offset in {}", topic.name)));
        }
        Ok(Ok(()))
    }

    fn coordinator(&self, group: &str) -> Result<Option<i32>, ControlError> {
        Ok(self.with_any_run(|run| run.broker().group_coordinator(group))?.map(|id| id.get()))
    }

    pub(super) fn find_group(&self, group: &str) -> Result<Option<GroupLag>, ControlError> {
        let Some(coordinator) = self.coordinator(group)? else { return Ok(None) };
        let group = group.to_owned();
        let find = |broker: Arc<Broker>| async move { broker.find_group(&group).await };
        self.with_run(coordinator, |run| run.call(find))
    }
}
