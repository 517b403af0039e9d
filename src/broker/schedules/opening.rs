//! Opens the logs of the schedule partitions, and starts their schedulers.
//!
//! Only a schedule partition knows which copies it has in doubt, and a copy that is deleted before
//! its search fires again. So deletions wait for it, also while it cannot be opened.

use std::sync::Arc;

use highwater_broker_partitions::delivery_context::Recovering;
use highwater_broker_partitions::registry::{Lookup, OpenPartitionError};
use highwater_broker_peers::router::PartitionRef;
use highwater_config::{Delivery, mirror};
use highwater_env::{self as env, is_disk_full, off_thread};
use highwater_metadata::{ConfigResource, Image, Topic};
use highwater_types::PartitionIndex;

use super::{RETRY_INTERVAL, Schedules, SuspensionWarning, UnusableLog, open};

impl Schedules {
    /// Starts the schedulers of the schedule topics among `topics`. Their logs are opened in the
    /// background; a partition without a log gets its scheduler when the log is created.
    pub(super) fn open_topics(self: &Arc<Self>, topics: &[Arc<Topic>]) {
        for source in self.stored_partitions(topics) {
            let recovering = self.context.begin_recovery();
            // Detached: it ends when the log is open or gone, or at shutdown.
            drop(env::spawn(Arc::clone(self).start_once_open(source, recovering)));
        }
    }

    pub(super) fn stored_partitions(&self, topics: &[Arc<Topic>]) -> Vec<PartitionRef> {
        let image = self.metadata.image();
        let mut sources = Vec::new();
        for topic in topics.iter().filter(|topic| is_schedule_topic(&image, topic)) {
            let indexes = (0..).map(PartitionIndex::new).take(topic.partitions.len());
            let stored = indexes.filter(|index| self.partitions.holds(topic, *index));
            sources.extend(stored.map(|index| PartitionRef { topic_id: topic.id, index }));
        }
        sources
    }

    /// Returns `None` unless `source` is a schedule partition that this broker stores.
    pub(super) fn find_stored(&self, source: PartitionRef) -> Option<Lookup> {
        let image = self.metadata.image();
        let topic = image.topic_by_id(source.topic_id)?;
        let is_stored =
            is_schedule_topic(&image, topic) && self.partitions.holds(topic, source.index);
        is_stored.then(|| self.partitions.find(topic, source.index))
    }

    async fn start_once_open(self: Arc<Self>, source: PartitionRef, recovering: Recovering) {
        let Err(mut cause) = self.try_start(source, &recovering).await else { return };
        if !self.unopened.lock().insert(source) {
            return;
        }
        let warning = SuspensionWarning::default();
        let retry = async {
            loop {
                warning.log_if_due(self.env.clock.as_ref(), &cause);
                let Err(next_cause) = self.try_start(source, &recovering).await else { return };
                cause = next_cause;
                self.router.clock().sleep(RETRY_INTERVAL).await;
            }
        };
        tokio::select! {
            () = self.shutdown.requested() => {}
            () = retry => {}
        }
        self.unopened.lock().remove(&source);
    }

    /// Fails if deletions must go on waiting for the log.
    async fn try_start(
        self: &Arc<Self>,
        source: PartitionRef,
        recovering: &Recovering,
    ) -> Result<(), UnusableLog> {
        let _permit = self.firing_threads.acquire().await;
        let Some(lookup) = self.find_stored(source) else { return Ok(()) };
        match off_thread(move || open(lookup)).await {
            Ok(partition) => {
                self.start(&partition, |mailbox| {
                    *mailbox.recovering.lock() = Some(recovering.clone());
                });
                Ok(())
            }
            Err(UnusableLog::NotOpened(_, error)) if !suspends_deletions(&error) => Ok(()),
            Err(cause) => Err(cause),
        }
    }
}

fn suspends_deletions(error: &OpenPartitionError) -> bool {
    use OpenPartitionError::{NotLeader, Removed, Stopped};

    match error {
        NotLeader(_) | Removed | Stopped => false,
        // Only deletions make room on a full disk. The registry opens the log again.
        _ => !error.io_source().is_some_and(is_disk_full),
    }
}

fn is_schedule_topic(image: &Image, topic: &Topic) -> bool {
    let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
    Delivery::of(&overrides).schedule().is_some() && !mirror::is_read_only(&overrides)
}
