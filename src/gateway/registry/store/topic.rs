//! Follows the metadata of `_schemas`.

use std::sync::atomic::Ordering;

use highwater_broker::session::TopicRef;
use highwater_types::{LeaderEpoch, TopicId};

use super::{Registry, TOPIC};

/// The metadata whose change may come with one of the log that leaves its end where it is.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Observed {
    id: TopicId,
    leader_epoch: LeaderEpoch,
    problem: Option<&'static str>,
}

impl Registry {
    /// Keeps the note on the topic's settings up to date, and has the log read after a change.
    pub(super) async fn watch_topic(&self) {
        let changes = self.sessions.metadata_changes();
        let mut old = self.observe_topic();
        loop {
            self.report_topic(old.and_then(|topic| topic.problem));
            changes.notified().await;
            let new = self.observe_topic();
            if old.zip(new).is_some_and(|(old, new)| old.id == new.id && old != new) {
                self.topic_changes.fetch_add(1, Ordering::SeqCst);
            }
            if old.is_some() && old != new {
                self.is_behind.notify_one();
            }
            old = new;
        }
    }

    pub(super) fn topic_id(&self) -> Option<TopicId> {
        self.session.log_end(TOPIC).map(|end| end.topic_id)
    }

    /// Retention would delete schemas, and other registries refuse several partitions.
    pub(super) fn topic_problem(&self) -> Option<&'static str> {
        let metadata = self.session.metadata();
        if metadata.topic_for_describe(TopicRef::Name(TOPIC))?.partitions.len() > 1 {
            return Some(
                "has more than one partition; copy its records elsewhere, delete it with \
                 highwater.schema.topic.deletable=true, and copy them back into one partition",
            );
        }
        let deletes = self.session.cleanup_policy(TOPIC)?.delete;
        deletes.then_some("would lose schemas to retention; set its cleanup.policy to compact")
    }

    fn observe_topic(&self) -> Option<Observed> {
        let metadata = self.session.metadata();
        let topic = metadata.topic_for_describe(TopicRef::Name(TOPIC))?;
        let leader_epoch = topic.partitions.first()?.leader_epoch;
        Some(Observed { id: topic.id, leader_epoch, problem: self.topic_problem() })
    }
}
