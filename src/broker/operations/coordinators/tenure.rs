//! The time for which a broker of a cluster coordinates a shard: one leader epoch of its partition.
//!
//! A tenure begins when the metadata names this broker, which may be before it has adopted the log.
//! It ends when the metadata names another broker or a later epoch, which is after a hand-over has
//! begun. The shard is *served* in between.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::registry::PartitionRegistry;
use highwater_broker_peers::router::Router;
use highwater_env::Shutdown;
use highwater_metadata::{Image, MetadataStore, Topic};
use highwater_types::{LeaderEpoch, PartitionIndex, TopicId};
use parking_lot::Mutex;

/// How long requests wait for a shard that is not served. It is below the clients' request
/// timeouts. Later ones fail at once, because the log may be damaged.
pub(super) const UNSERVED_WAIT_MAX: Duration = Duration::from_secs(20);

#[derive(Debug)]
pub(super) struct Tenure {
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    router: Arc<Router>,
    shutdown: Shutdown,
    topic: TopicId,
    index: PartitionIndex,
    /// [`LeaderEpoch::NONE`] if this broker did not coordinate the shard.
    pub(super) epoch: LeaderEpoch,
    /// When the current wait ends, on the router's clock.
    deadline: Mutex<Option<Duration>>,
}

impl Tenure {
    /// Returns the tenure that the current metadata has. It has ended already if that is none.
    pub(super) fn of(context: &Context, topic: &str, index: PartitionIndex) -> Self {
        let image = context.metadata.image();
        let topic = image.topic(topic);
        let epoch = topic.and_then(|topic| own_epoch(&context.router, &image, topic, index));
        Self {
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            router: Arc::clone(&context.router),
            shutdown: context.shutdown.clone(),
            topic: topic.map_or(TopicId::ZERO, |topic| topic.id),
            index,
            epoch: epoch.unwrap_or(LeaderEpoch::NONE),
            deadline: Mutex::default(),
        }
    }

    pub(super) fn is_current(&self) -> bool {
        self.topic_if_current(&self.metadata.image()).is_some()
    }

    pub(super) fn is_served(&self) -> bool {
        let image = self.metadata.image();
        self.topic_if_current(&image).is_some_and(|topic| self.partitions.serves(topic, self.index))
    }

    /// Completes when the shard is served, the tenure has ended, or the wait has been too long.
    pub(super) async fn until_settled(&self) {
        let mut images = self.router.metadata_changes();
        let mut arrivals = self.partitions.shard_arrivals();
        let clock = self.router.clock();
        images.mark_unchanged();
        while self.is_current() && !self.is_served() {
            let deadline =
                *self.deadline.lock().get_or_insert_with(|| clock.monotonic() + UNSERVED_WAIT_MAX);
            tokio::select! {
                biased;
                () = self.shutdown.requested() => return,
                () = clock.sleep_until(deadline) => return,
                Ok(()) = images.changed() => {}
                Ok(()) = arrivals.changed() => {}
            }
        }
        *self.deadline.lock() = None;
    }

    fn topic_if_current<'a>(&self, image: &'a Image) -> Option<&'a Topic> {
        let topic = image.topic_by_id(self.topic)?;
        (own_epoch(&self.router, image, topic, self.index)? == self.epoch).then_some(topic.as_ref())
    }
}

/// The leader epoch in which this run of the broker coordinates a shard, if it does.
fn own_epoch(
    router: &Router,
    image: &Image,
    topic: &Topic,
    index: PartitionIndex,
) -> Option<LeaderEpoch> {
    let (broker, epoch) = image.coordinator_of(topic, index)?;
    router.is_this_run(image, broker).then_some(epoch)
}
