//! Decides which partitions a poll reads, in which order, and from which offsets.

use highwater_broker::OffsetQuery;
use highwater_broker::session::{Session, TopicRef};
use highwater_coordinator::groups::plain_member::FetchedOffset;
use highwater_types::{Offset, TopicId};

use super::gather::Source;
use crate::consumer::positions::{Assigned, Mode, Version};
use crate::consumer::{ILLEGAL_STATE, OffsetReset, Partition, Shared};
use crate::error::ApiError;
use crate::read::NextOffset;

impl Shared {
    /// Also returns whether a partition is missing because a transaction is committing its offset.
    pub(super) async fn sources(&self, session: &Session) -> Result<(Vec<Source>, bool), ApiError> {
        self.check_state()?;
        self.follow_recreated_topics(session);
        let has_unstable = self.find_positions(session).await?;
        let metadata = session.metadata();
        let positions = self.positions.lock();
        let is_manual = matches!(positions.mode, Mode::Manual);
        let active =
            positions.active().filter(|entry| is_manual || metadata.has_topic_id(entry.1.topic_id));
        let mut sources: Vec<_> =
            active.filter_map(|(at, cursor)| Source::of(at, cursor)).collect();
        let served = positions.served_first.as_ref();
        let first = sources.partition_point(|source| Some(&source.partition) <= served);
        sources.rotate_left(first);
        Ok((sources, has_unstable))
    }

    /// Whether a subscribed topic was deleted. The next heartbeat then revokes its partitions.
    pub(super) fn has_lost_topic(&self, session: &Session, id: TopicId) -> bool {
        self.positions.lock().subscription().is_some() && !session.metadata().has_topic_id(id)
    }

    fn check_state(&self) -> Result<(), ApiError> {
        let positions = self.positions.lock();
        match (&positions.failure, &positions.mode) {
            (Some(failure), _) => Err(failure.clone()),
            (None, Mode::Unsubscribed) if !self.stopping.is_requested() => {
                let message = "the consumer has no subscription and no assigned partitions";
                Err(ApiError::new(ILLEGAL_STATE, message))
            }
            (None, _) => Ok(()),
        }
    }

    /// A manual assignment names topics, so it starts over in a new topic with the same name.
    fn follow_recreated_topics(&self, session: &Session) {
        let metadata = session.metadata();
        let mut positions = self.positions.lock();
        if !matches!(positions.mode, Mode::Manual) {
            return;
        }
        let deleted = positions.active().filter(|entry| !metadata.has_topic_id(entry.1.topic_id));
        let recreated = deleted.filter_map(|(partition, _)| {
            let topic_id = metadata.topic_for_describe(TopicRef::Name(&partition.topic))?.id;
            Some((partition.clone(), Assigned { topic_id, initial_end: None }))
        });
        for (partition, assigned) in recreated.collect::<Vec<_>>() {
            positions.add(partition, &assigned);
        }
    }

    /// Starts each new partition at its committed offset, or else as `auto.offset.reset` says.
    /// Returns true if an offset is unstable.
    async fn find_positions(&self, session: &Session) -> Result<bool, ApiError> {
        let new: Vec<(Partition, Version, Option<Offset>)> = {
            let positions = self.positions.lock();
            let new = positions.active().filter(|(_, cursor)| cursor.position.is_none());
            new.map(|(at, cursor)| (at.clone(), cursor.version, cursor.initial_end)).collect()
        };
        if new.is_empty() {
            return Ok(false);
        }
        let partitions = new.iter().map(|entry| entry.0.clone()).collect();
        let mut fetched =
            self.group(session).stable_offsets(partitions).await?.into_iter().peekable();
        let mut has_unstable = false;
        for (partition, version, initial_end) in new {
            match fetched.next_if(|entry| entry.0 == partition).map(|entry| entry.1) {
                Some(FetchedOffset::Unstable) => has_unstable = true,
                Some(FetchedOffset::Committed { offset, epoch, .. }) => {
                    if let Some(cursor) = self.positions.lock().unchanged(&partition, version) {
                        cursor.resume_at(NextOffset { offset, epoch });
                    }
                }
                // The topic was deleted, or is hidden.
                None if self.positions.lock().subscription().is_some() => {}
                None => return Err(ApiError::unknown_topic(&partition.topic)),
                Some(FetchedOffset::Absent) => {
                    let offset = self.first_offset(session, &partition, initial_end).await?;
                    if let Some(cursor) = self.positions.lock().unchanged(&partition, version) {
                        cursor.position = Some(offset.into());
                    }
                }
            }
        }
        Ok(has_unstable)
    }

    async fn first_offset(
        &self,
        session: &Session,
        partition: &Partition,
        initial_end: Option<Offset>,
    ) -> Result<Offset, ApiError> {
        match (initial_end, self.options.offset_reset.query()) {
            (Some(end), _) => Ok(end),
            (None, Some(query)) => self.find(session, partition, query).await,
            (None, None) => {
                let message =
                    format!("{partition} has no committed offset, and auto.offset.reset is none");
                Err(ApiError::new(ILLEGAL_STATE, message))
            }
        }
    }
}

impl OffsetReset {
    pub(super) fn query(self) -> Option<OffsetQuery> {
        match self {
            Self::Earliest => Some(OffsetQuery::Earliest),
            Self::Latest => Some(OffsetQuery::Latest),
            Self::None => None,
        }
    }
}
