//! What a broker of a cluster does before a planned stop, while it still serves its clients.

use std::sync::Arc;
use std::time::Duration;

use highwater_env::off_thread;
use highwater_metadata::leaders::is_led_by_controller;
use highwater_metadata::{Image, transitions};
use highwater_observe::{info, warn};

use super::Member;
use super::wal::Wal;

/// What has not been handed over by then is adopted from the write-ahead log.
const HAND_OVER_TIMEOUT: Duration = Duration::from_secs(30);
/// The same if no partition moves for this long. A large log is first tiered for up to 10 s.
const STALL_TIMEOUT: Duration = Duration::from_secs(15);
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(10);

impl Member {
    /// Lets the other brokers take the partitions, and then replaces the write-ahead
    /// log with a summary. Those who adopt the rest then have less to replay, and need no object
    /// that has been damaged while this broker had the only good copy of its records.
    pub async fn prepare_handover(&self) {
        let wal = self.wal();
        let image = self.metadata.image();
        if self.settings.has_controlled_shutdown() && self.count_movable(&image) > 0 {
            let clock = wal.incarnation.clock();
            tokio::select! {
                biased;
                () = wal.incarnation.ended().requested() => return,
                _ = clock.timeout(HAND_OVER_TIMEOUT, self.hand_over_partitions(wal)) => {}
            }
            if let partitions @ 1.. = self.count_movable(&self.metadata.image()) {
                warn!(
                    partitions,
                    "stopping before all partitions are handed over; they pause until they are adopted"
                );
            }
        }
        let wal = Arc::clone(wal);
        off_thread(move || wal.summarize_finally(SUMMARY_TIMEOUT)).await;
    }

    /// Returns `None` if that stalls or fails.
    async fn hand_over_partitions(&self, wal: &Wal) -> Option<()> {
        let clock = wal.incarnation.clock();
        let id = wal.incarnation.wal();
        let metadata = Arc::clone(&self.metadata);
        let announce =
            move || metadata.change_leaders(|image| transitions::begin_shutdown(image, id));
        clock.timeout(STALL_TIMEOUT, off_thread(announce)).await.ok()?.ok()?;
        let mut changes = self.router.metadata_changes();
        let count = || self.count_movable(&self.metadata.image());
        info!(partitions = count(), "handing partitions over before stopping");
        while let remaining @ 1.. = count() {
            let moved = changes.wait_for(|()| count() < remaining);
            drop(clock.timeout(STALL_TIMEOUT, moved).await.ok()?.ok()?);
        }
        Some(())
    }

    /// Counts the partitions that this broker leads and another one could take.
    fn count_movable(&self, image: &Image) -> usize {
        let node = self.settings.node_id;
        let mut others = image.brokers.values().filter(|broker| broker.broker_id != node);
        if !others.any(|broker| !broker.fenced && !broker.in_controlled_shutdown) {
            return 0;
        }
        let topics = image.topics.values();
        let topics = topics.filter(|topic| !is_led_by_controller(topic.name.as_str()));
        let partitions = topics.flat_map(|topic| &topic.partitions);
        partitions.filter(|state| self.router.leads(image, state)).count()
    }
}
