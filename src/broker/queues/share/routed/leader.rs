//! Serves the routed members of other brokers, and of this one, on the leader of their partitions.
//!
//! Each request runs in a session of its own. The holder of a lock is the member together with the
//! epoch of its broker, by which the locks of a fenced broker are found.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use highwater_broker_peers::Routes;
use highwater_env::{ByteBudget, Step, off_thread};
use highwater_metadata::Image;
use highwater_metadata::leaders::LiveBrokers;
use highwater_observe::warn;
use highwater_types::BrokerId;

use super::messages::{
    CountRecords, CountedRecords, Failure, PartitionRequest, PartitionResponse, ReleaseRecords,
    ServeFailures, ServedMember, WatchRecords, WatchedRecords,
};
use crate::share::driver::stored_record_states;
use crate::share::fetch::Fetcher;
use crate::share::request::MEMBER_ID_CHARS_MAX;
use crate::share::sessions::ShareSession;
use crate::share::{
    AcquireMode, ShareDelivery, ShareFetch, ShareFetchLimits, SharePartitionError, ShareRequest,
    ShareResponse, TopicIdPartition,
};

/// The most stored states that one request reads at a time.
const READS_MAX: usize = 64;

/// The limits of a watch, apart from its wait. One byte is the least that a fetch waits for.
const ANY_RECORD: ShareFetchLimits = ShareFetchLimits {
    wait: Duration::ZERO,
    bytes_min: 1,
    bytes_max: 1,
    records_max: 1,
    batch_size: i64::MAX,
    mode: AcquireMode::RecordLimit,
};

impl ShareDelivery {
    pub fn add_routes(self: &Arc<Self>, routes: &mut Routes) {
        self.states.add_routes(routes);
        routes.add(self, |this, sender, request| {
            this.serve_member(sender, ServeFailures { request, failures: Vec::new() })
        });
        routes.add(self, Self::serve_member);
        routes.add(self, |this, sender, request| this.serve_release(sender, request));
        routes.add(self, |this, _, request| this.serve_watch(request));
        routes.add(self, |this, _, request| this.serve_count(request));
    }

    /// Applies the acknowledgements before it returns. The sender has checked the rights.
    fn serve_member(
        self: &Arc<Self>,
        sender: BrokerId,
        ServeFailures { request, failures }: ServeFailures,
    ) -> Step<ServedMember> {
        let ids: Vec<_> = request.partitions.iter().map(|partition| partition.id).collect();
        let holder = self.holder(sender, &request.member).ok_or(SharePartitionError::NotLeader);
        let session = holder.and_then(|holder| self.session_for(&request.group, &holder, &ids));
        let (session, relay) = match (session, self.relay.clone()) {
            (Ok(session), Some(relay)) => (session, relay),
            (Err(error), _) => return Step::Now(ServedMember::failed(&ids, error)),
            (_, None) => unreachable!("only a relay sends this request"),
        };
        let bytes_max = request.bytes_max.try_into().unwrap_or(0);
        let limits = ShareFetchLimits { bytes_max, records_max: request.records_max, ..ANY_RECORD };
        let mut failures = failures.into_iter();
        let mut decode = |partition: &PartitionRequest| {
            let mut acknowledgements = partition.acknowledgements()?;
            for (acknowledgement, failure) in acknowledgements.iter_mut().zip(&mut failures) {
                failure.add_to(acknowledgement);
            }
            Ok(acknowledgements)
        };
        let request = ShareRequest {
            group: &request.group,
            member: &request.member,
            // It selects the partition that is read first.
            session_epoch: (self.env.random.next_u64() as u16).into(),
            partitions: request.partitions.iter().map(|at| (at.id, decode(at))).collect(),
            fetch: Some(ShareFetch { limits, forgotten: Vec::new() }),
        };
        let step = self.serve_in(session, &request, Arc::new(|_| true));
        Step::later(async move {
            match step.finish().await {
                Ok(response) => copy_records(response, &relay.memory).await,
                Err(_) => ServedMember::failed(&ids, SharePartitionError::StateUnavailable),
            }
        })
    }

    fn serve_watch(self: &Arc<Self>, request: WatchRecords) -> Step<WatchedRecords> {
        let failure = |(id, error)| Failure { id, error: Some(error) };
        let session = match self.session_for(&request.group, "", &request.partitions) {
            Ok(session) => session,
            Err(error) => {
                let failures = request.partitions.iter().map(|id| failure((*id, error))).collect();
                return Step::Now(WatchedRecords { has_records: false, failures });
            }
        };
        let settings = session.group.settings();
        let limits = ShareFetchLimits { wait: request.wait(), ..ANY_RECORD };
        let fetcher = Fetcher::new(session, settings, limits, 0, Arc::new(|_| true));
        Step::later(async move {
            let (has_records, failures) = fetcher.watch().await;
            WatchedRecords { has_records, failures: failures.into_iter().map(failure).collect() }
        })
    }

    fn serve_release(&self, sender: BrokerId, request: ReleaseRecords) -> Step<bool> {
        let found = self.find_group(&request.group).zip(self.holder(sender, &request.member));
        Step::Now(found.map(|(group, holder)| group.release_member(&holder)).is_some())
    }

    fn serve_count(self: &Arc<Self>, request: CountRecords) -> Step<Vec<CountedRecords>> {
        let group = self.find_or_add_group(&request.group);
        let count = move |id| {
            let group = Arc::clone(&group);
            async move {
                let states = match group.find(id).and_then(|loaded| loaded.record_states()) {
                    Some(states) => states,
                    None => stored_record_states(&group, id).await?,
                };
                Some(CountedRecords::new(id, states))
            }
        };
        let counted = stream::iter(request.partitions).map(count).buffer_unordered(READS_MAX);
        Step::later(counted.filter_map(ready).collect())
    }

    /// As after a restart of a single node, these deliveries do not count as attempts.
    pub(super) fn revoke_locks_of_fenced_brokers(&self, image: &Image) {
        let live = LiveBrokers::of(image);
        let prefixes: Vec<_> =
            live.iter().map(|broker| holder_prefix(broker.broker_epoch)).collect();
        let is_gone = |holder: &str| {
            let is_routed = holder.chars().count() > MEMBER_ID_CHARS_MAX;
            is_routed && !prefixes.iter().any(|prefix| holder.starts_with(prefix))
        };
        for group in self.all_groups() {
            let settings = group.settings();
            for partition in group.loaded_partitions() {
                // A share-partition that is not active has no locks.
                let _ = partition.change(&settings.policy, |records, _, _| records.revoke(is_gone));
            }
        }
    }

    /// Returns `None` if `broker` has been fenced.
    fn holder(&self, broker: BrokerId, member: &str) -> Option<String> {
        let image = self.metadata.image();
        let registration = image.brokers.get(&broker).filter(|broker| !broker.fenced)?;
        Some(holder_prefix(registration.broker_epoch) + member)
    }

    fn session_for(
        self: &Arc<Self>,
        group: &str,
        holder: &str,
        partitions: &[TopicIdPartition],
    ) -> Result<Arc<ShareSession>, SharePartitionError> {
        let session = ShareSession::detached(&self.find_or_add_group(group), holder);
        // The sender's session has had the same limit on partitions.
        let updated = session.update(partitions.iter().copied(), &[]);
        updated.map(|()| session).map_err(|_| SharePartitionError::NoMemory)
    }
}

/// It is longer than the id of any member that connects itself.
fn holder_prefix(broker_epoch: i64) -> String {
    format!("broker epoch {broker_epoch:019}, member ")
}

/// Records that cannot be read are still reported as acquired, so that the sender releases them.
async fn copy_records(response: ShareResponse, memory: &Arc<ByteBudget>) -> ServedMember {
    let bytes = response.record_bytes();
    let copy = move || {
        let partitions = response.partitions.into_iter().filter_map(|(id, mut partition)| {
            let records = partition.records.load().map(Bytes::from).unwrap_or_else(|error| {
                warn!(topic_id = %id.topic_id, partition = %id.partition, %error, "failed to read acquired records; they are released");
                partition.fetch_error = Some(SharePartitionError::Storage);
                Bytes::new()
            });
            PartitionResponse::new(id, &partition, records)
        });
        ServedMember {
            lock_duration_ms: response.lock_duration_ms,
            partitions: partitions.collect(),
        }
    };
    if bytes == 0 {
        return copy();
    }
    // The transport charges the response from here on.
    let _memory = memory.take(bytes.min(memory.limit_bytes())).await;
    off_thread(copy).await
}
