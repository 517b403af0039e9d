//! The long polls with which a broker waits for records on the leaders.
//!
//! A request to another broker cannot be withdrawn, so a watch usually outlives the fetch that has
//! started it. All fetches of a group for the same partitions therefore share one.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{self as env, Shutdown};
use highwater_types::BrokerId;
use parking_lot::Mutex;

use super::Relay;
use super::messages::WatchRecords;
use crate::share::TopicIdPartition;

/// The wait of one watch. A fetch that waits longer starts another.
const WAIT_MS: i32 = 10_000;

/// Leaves most of a link's requests to other features. Further fetches poll instead.
const WATCHES_MAX: usize = 2_048;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A leader, a group and its partitions there.
type Key = (BrokerId, Arc<str>, Vec<TopicIdPartition>);

/// The watches in progress, each with the signal of its end.
#[derive(Debug, Default)]
pub(super) struct Watches(Mutex<HashMap<Key, Shutdown>>);

impl Relay {
    /// Returns a signal that is requested at the latest when one of the partitions has a record to
    /// acquire, or fails.
    pub(super) fn watch(
        self: &Arc<Self>,
        leader: BrokerId,
        group: &Arc<str>,
        partitions: Vec<TopicIdPartition>,
    ) -> Shutdown {
        let key = (leader, Arc::clone(group), partitions);
        let mut watches = self.watches.0.lock();
        if let Some(ended) = watches.get(&key) {
            return ended.clone();
        }
        let this = Arc::clone(self);
        let ended = Shutdown::default();
        let is_admitted = watches.len() < WATCHES_MAX;
        if is_admitted {
            watches.insert(key.clone(), ended.clone());
        }
        let signal = ended.clone();
        // Detached: it ends with the response, or with the timeout of the call.
        drop(env::spawn(async move {
            if is_admitted {
                this.run_watch(key).await;
            } else {
                this.router.clock().sleep(POLL_INTERVAL).await;
            }
            signal.request();
        }));
        ended
    }

    /// The result does not matter: the fetches try all their partitions again.
    async fn run_watch(&self, key: Key) {
        let (leader, group, partitions) = key.clone();
        let request = WatchRecords { group: group.to_string(), partitions, wait_ms: WAIT_MS };
        drop(self.router.call(leader, request).await);
        self.watches.0.lock().remove(&key);
    }
}
