//! What the leader of a target does for the schedulers, on this broker or on others.
//!
//! Any request may arrive late, or from a broker that no longer leads the source. The partition's
//! fencing tokens make that harmless.
//!
//! An intent that has no outcome is decided by searching its target for the fired records. Nothing
//! else appends them, and the appends that are still under way are fenced first, so what the
//! target's log holds is final once it is synced.

use std::collections::HashSet;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use highwater_broker_partitions::partition::{Partition, SyncWaiter};
use highwater_broker_partitions::record_spans::RecordSpans;
use highwater_broker_partitions::registry::Lookup;
use highwater_broker_peers::Routes;
use highwater_broker_peers::router::{PartitionRef, is_plain_batch};
use highwater_env::{Clock, Step};
use highwater_log::schedule::firing_log::may_be_fired;
use highwater_log::schedule::headers::Provenance;
use highwater_log::schedule::reading::{for_each_record, read_batches, whole_batches};
use highwater_log::{LogView, Origin, ValidatedBatch};
use highwater_records::batch::BatchHeader;
use highwater_types::{BrokerId, Offset, PartitionIndex, Timestamp};

use super::messages::{
    AppendFirings, AppendedFiring, BeginFirings, BegunFiring, FiringBatches, FoundRecord,
    LeasedHold, ReleaseHolds, SearchFiring, SearchedFiring,
};
use super::pending_ids::find_pending_ids;
use super::progress::describe_schedules;
use super::unclaimed_holds::find_targets_in_doubt;
use super::{Schedules, open};

/// One request searches about this much of a log, so that it ends within its timeout.
const SEARCH_BYTES_MAX: usize = 8 << 20;

/// The longest that a round waits for its targets to sync. A slower target is then treated as
/// failing, so that it cannot hold back the others.
const SYNC_TIMEOUT: Duration = Duration::from_secs(2);
/// Shorter, because a search is repeated every second while its target is failing.
const SEARCH_SYNC_TIMEOUT: Duration = Duration::from_millis(250);

impl Schedules {
    pub fn add_routes(self: &Arc<Self>, routes: &mut Routes) {
        routes.add(self, begin_firings);
        routes.add(self, append_firings);
        routes.add(self, search_firing);
        routes.add(self, release_holds);
        routes.add(self, describe_schedules);
        routes.add(self, find_pending_ids);
        routes.add(self, find_targets_in_doubt);
    }
}

fn begin_firings(
    schedules: &Arc<Schedules>,
    _: BrokerId,
    BeginFirings { source, targets }: BeginFirings,
) -> Step<Vec<BegunFiring>> {
    let begin = move |schedules: &Schedules, target| {
        let partition = open_target(schedules, target)?;
        let token = partition.issue_firing_token(source);
        Ok(BegunFiring { error: None, token, log_end_offset: partition.offsets().view.log_end })
    };
    let schedules = Arc::clone(schedules);
    Step::later(async move {
        let failed = |error| BegunFiring { error: Some(error), ..BegunFiring::default() };
        let begun = for_each_blocking(&schedules, targets, begin).await;
        begun.into_iter().map(|begun| begun.unwrap_or_else(failed)).collect()
    })
}

fn append_firings(
    schedules: &Arc<Schedules>,
    sender: BrokerId,
    AppendFirings { source, firings }: AppendFirings,
) -> Step<Vec<AppendedFiring>> {
    let schedules = Arc::clone(schedules);
    let holder = local_source(&schedules, sender, source);
    let backpressure = schedules.persistence.backpressure();
    Step::later(async move {
        if let Some(backpressure) = backpressure {
            backpressure.await;
        }
        let append =
            move |schedules: &Schedules, firing| append(schedules, source, &holder, firing);
        let appended = for_each_blocking(&schedules, firings, append).await;
        let waiter = SyncWaiter::new();
        appended.iter().flatten().for_each(|appends| appends.request_sync(&waiter));
        let _ = schedules.router.clock().timeout(SYNC_TIMEOUT, waiter.completed()).await;
        let results = appended.into_iter().map(|appends| {
            match appends.and_then(|appends| appends.result()) {
                Ok(offsets) => AppendedFiring { error: None, offsets },
                Err(error) => AppendedFiring { error: Some(error), offsets: Vec::new() },
            }
        });
        results.collect()
    })
}

/// Blocks.
fn append(
    schedules: &Schedules,
    source: PartitionRef,
    holder: &Weak<Partition>,
    firing: FiringBatches,
) -> Result<Appends, String> {
    let partition = open_target(schedules, firing.target)?;
    if !firing.batches.iter().all(|batch| is_plain_batch(batch)) {
        return Err(format!("a batch for {} is malformed", partition.name()));
    }
    let Some(_admitted) = partition.admit_firing(source, holder, &firing.token) else {
        return Err(format!("the firing was fenced by {}", partition.name()));
    };
    Ok(Appends::append(Arc::clone(&partition), firing.batches, schedules.env.clock.as_ref()))
}

fn search_firing(
    schedules: &Arc<Schedules>,
    sender: BrokerId,
    request: SearchFiring,
) -> Step<SearchedFiring> {
    let schedules = Arc::clone(schedules);
    let holder = local_source(&schedules, sender, request.source);
    let searched = async move {
        let this = Arc::clone(&schedules);
        let work = move || fence_and_search(&this, &request, &holder).map_err(io::Error::other);
        let (partition, searched) = schedules.run_blocking(&schedules.firing_threads, work).await?;
        if let Some(last) = searched.found.last() {
            let synced = partition.sync_to(last.target_offset.plus(1));
            if !schedules.router.clock().timeout(SEARCH_SYNC_TIMEOUT, synced).await.unwrap_or(false)
            {
                return Err(io::Error::other(format!("{} has not been synced", partition.name())));
            }
        }
        io::Result::Ok(searched)
    };
    Step::later(async move {
        searched.await.unwrap_or_else(|error| SearchedFiring {
            error: Some(error.to_string()),
            ..SearchedFiring::default()
        })
    })
}

/// Blocks.
fn fence_and_search(
    schedules: &Schedules,
    request: &SearchFiring,
    holder: &Weak<Partition>,
) -> Result<(Arc<Partition>, SearchedFiring), String> {
    let partition = open_target(schedules, request.target)?;
    let token = partition.fence_firings(request.source, holder, request.from);
    let token = token.ok_or_else(|| format!("{} is being appended to", partition.name()))?;
    // Taken after the fence, so it has every record that was admitted.
    let view = partition.offsets().view;
    let source = (request.source_topic.as_str(), request.source.index);
    let searched = search(&view, source, &request.records, request.from, SEARCH_BYTES_MAX);
    partition.files_were_read();
    let (found, next_offset) =
        searched.map_err(|error| format!("cannot read {}: {error}", partition.name()))?;
    if partition.is_released() {
        return Err(format!("{} is moving to another broker", partition.name()));
    }
    let searched = SearchedFiring {
        error: None,
        token,
        found,
        next_offset,
        log_start_offset: view.log_start,
        log_end_offset: view.log_end,
    };
    Ok((partition, searched))
}

fn release_holds(
    schedules: &Arc<Schedules>,
    _: BrokerId,
    request: ReleaseHolds,
) -> Step<Vec<bool>> {
    let released = request.holds.iter().map(|LeasedHold { target, token }| {
        let found = schedules.partitions.find_by_id(target.topic_id, target.index);
        let Lookup::Open(partition) = found else { return false };
        partition.release_firing_hold(request.source, token);
        true
    });
    Step::Now(released.collect())
}

/// The schedule partition, if its scheduler on this broker has sent the request.
fn local_source(schedules: &Schedules, sender: BrokerId, source: PartitionRef) -> Weak<Partition> {
    match schedules.partitions.find_by_id(source.topic_id, source.index) {
        Lookup::Open(partition) if sender == schedules.node_id => Arc::downgrade(&partition),
        _ => Weak::new(),
    }
}

/// Blocks.
fn open_target(schedules: &Schedules, target: PartitionRef) -> Result<Arc<Partition>, String> {
    match schedules.partitions.find_by_id(target.topic_id, target.index) {
        found if found.lacks_leader() => Err("the leader of the partition is changing".to_owned()),
        found => open(found).map_err(|error| error.to_string()),
    }
}

/// Handles all items in one piece of work on the blocking pool.
async fn for_each_blocking<I: Send + 'static, T: Send + 'static>(
    schedules: &Arc<Schedules>,
    items: Vec<I>,
    handle: impl Fn(&Schedules, I) -> Result<T, String> + Send + 'static,
) -> Vec<Result<T, String>> {
    let this = Arc::clone(schedules);
    let count = items.len();
    let work = move || Ok(items.into_iter().map(|item| handle(&this, item)).collect());
    let stopped = |_| Err("the broker is shutting down".to_owned());
    let handled = schedules.run_blocking(&schedules.firing_threads, work).await;
    handled.unwrap_or_else(|_| (0..count).map(stopped).collect())
}

#[derive(Debug)]
struct Appends {
    partition: Arc<Partition>,
    offsets: Vec<Offset>,
    failure: Option<String>,
}

impl Appends {
    /// The first failure ends the appends. Blocks.
    fn append(partition: Arc<Partition>, batches: Vec<Bytes>, clock: &dyn Clock) -> Self {
        partition.wait_for_descriptors();
        let mut appends = Self { partition, offsets: Vec::new(), failure: None };
        let mut batches = batches.into_iter();
        let appended =
            batches.try_for_each(|batch| appends.append_batch(batch.into(), clock.wall()));
        appends.failure = appended.err().map(|error| error.to_string());
        appends
    }

    /// Keeps `waiter` pending until the records are durable, whatever the durability of the topic.
    fn request_sync(&self, waiter: &Arc<SyncWaiter>) {
        if let Some(last) = self.offsets.last() {
            self.partition.queue_sync();
            self.partition.add_sync_waiter(last.plus(1), waiter);
        }
    }

    /// Returns the offsets of the records, if all are durable.
    fn result(&self) -> Result<Vec<Offset>, String> {
        let name = self.partition.name();
        if let Some(failure) = &self.failure {
            return Err(format!("cannot append to {name}: {failure}"));
        }
        if self.offsets.last().is_some_and(|last| *last >= self.partition.synced_offset()) {
            return Err(format!("{name} has not been synced"));
        }
        Ok(self.offsets.clone())
    }

    /// The batch gets LogAppendTime in any topic. Its time is later than its intent's, which lets a
    /// backup cut both logs consistently.
    fn append_batch(&mut self, bytes: Vec<u8>, now: Timestamp) -> io::Result<()> {
        let header = BatchHeader::parse(&bytes).expect("the batch was just built or checked");
        let spans = RecordSpans::start(&bytes);
        let batch = ValidatedBatch {
            header,
            bytes: bytes.into(),
            log_append_time: None,
            origin: Origin::Coordinator,
        };
        let appended = self.partition.append_batch(&batch.with_log_append_time(now), now);
        let (appended, _) = appended.map_err(io::Error::other)?;
        spans.finish("fire", &self.partition.name(), appended.base_offset);
        self.offsets
            .extend((appended.base_offset.get()..appended.end_offset.get()).map(Offset::new));
        Ok(())
    }
}

/// Reads about `bytes_max` of a target from `from` on. Returns those of the source's `records` that
/// are there, each with its offset in the target, and the offset after what was read. Blocks.
pub(super) fn search(
    view: &LogView,
    source: (&str, PartitionIndex),
    records: &[Offset],
    from: Offset,
    mut bytes_max: usize,
) -> io::Result<(Vec<FoundRecord>, Offset)> {
    let mut missing: HashSet<Offset> = records.iter().copied().collect();
    let mut fired = Vec::new();
    let mut next = from.max(view.log_start);
    while next < view.log_end && !missing.is_empty() && bytes_max > 0 {
        let bytes = read_batches(view, next..view.log_end)?;
        next = view.log_end;
        bytes_max = bytes_max.saturating_sub(bytes.len());
        for (_, batch) in whole_batches(&bytes)? {
            next = batch.last_offset().plus(1);
            if !batch.header().is_some_and(|header| may_be_fired(&header)) {
                continue;
            }
            for_each_record(&batch, |header, record| {
                if let Some(origin) = Provenance::of(record)
                    && (origin.topic, origin.partition) == source
                    && missing.remove(&origin.offset)
                {
                    let target_offset = record.offset(header);
                    fired.push(FoundRecord { source_offset: origin.offset, target_offset });
                }
                Ok(())
            })?;
        }
    }
    Ok((fired, next))
}
