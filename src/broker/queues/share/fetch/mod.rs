//! The fetch of a share request: passes over the partitions of the session, and the wait between
//! them. `read` serves one partition, and `registration` is the wait.
//!
//! A pass runs on the async thread, and is repeated on the blocking pool if it needs the disk. A
//! fetch without records waits in the purgatories of its logs, its share-partitions and its
//! session. It registers there, makes another pass, and only then waits.

mod read;
mod registration;

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_operations::data::fetch::{DOWNLOAD_WAIT_MAX, purgatory_of, unless_pressure};
use highwater_broker_partitions::registry::Lookup;
use highwater_env::off_thread;
use highwater_log::Isolation;

use self::read::{Allowance, Outcome, Reading, Source, Target};
use self::registration::Registration;
use super::group::GroupSettings;
use super::response::Reply;
use super::sessions::ShareSession;
use super::working_set::{Resolved, WorkingSet};
use super::{AcquireMode, MayRead, Resolver, SharePartitionError, TopicIdPartition};

/// How much a fetch may return, and how long it waits.
#[derive(Clone, Copy, Debug)]
pub struct ShareFetchLimits {
    pub wait: Duration,
    /// Until the wait is over, nothing is acquired while fewer bytes are available.
    pub bytes_min: usize,
    /// The first batch is returned even if it is larger.
    pub bytes_max: usize,
    pub records_max: i64,
    /// The preferred number of records in an acquired range.
    pub batch_size: i64,
    pub mode: AcquireMode,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Done,
    NeedsFiles,
    /// It got nothing but should be repeated: it skipped records, or others were faster.
    Again,
    /// It got nothing because a share-partition is being loaded.
    Loading,
    /// It got nothing because its records are being downloaded.
    Downloading,
    /// It needs this many more bytes.
    Waiting(usize),
}

pub(super) struct Fetcher {
    session: Arc<ShareSession>,
    settings: Arc<GroupSettings>,
    limits: ShareFetchLimits,
    /// It acquires nothing, and is done when a partition has records or has failed.
    only_watches: bool,
    may_read: MayRead,
    set: WorkingSet,
    /// In the order in which they are read.
    targets: Vec<Target>,
    unresolved: Vec<(TopicIdPartition, SharePartitionError)>,
}

impl Fetcher {
    /// Resolves the partitions of the session, and starts loading their share-partitions.
    pub(super) fn new(
        session: Arc<ShareSession>,
        settings: Arc<GroupSettings>,
        limits: ShareFetchLimits,
        session_epoch: i32,
        may_read: MayRead,
    ) -> Self {
        let mut set = session.take_working_set();
        let resolver = Resolver::new(&session.group.delivery, &*may_read);
        let resolved = set.begin_fetch(&session.group, &settings, &resolver);
        let mut this = Self {
            session,
            settings,
            limits,
            only_watches: false,
            may_read,
            set,
            targets: Vec::with_capacity(resolved.len()),
            unresolved: Vec::new(),
        };
        resolved.into_iter().for_each(|resolved| this.add(resolved));
        // Each partition is first in turn, so that a busy one cannot starve the others.
        let first = (session_epoch.unsigned_abs() as usize).checked_rem(this.targets.len());
        this.targets.rotate_left(first.unwrap_or(0));
        this
    }

    fn add(&mut self, resolved: Resolved) {
        match resolved {
            Ok((share, log)) => self.targets.push(Target::new(share, log)),
            Err(failed) => self.unresolved.push(failed),
        }
    }

    fn add_changed_partitions(&mut self) {
        for id in self.set.unpark_changed() {
            let group = &self.session.group;
            let resolver = Resolver::new(&group.delivery, &*self.may_read);
            let resolved = self.set.resolve(id, group, &resolver);
            self.add(resolved);
        }
    }

    pub(super) fn first_attempt(&mut self) -> Progress {
        if self.limits.wait.is_zero() {
            self.limits.bytes_min = 0;
        }
        self.pass(Source::Cached)
    }

    /// Continues until the fetch is done. The wait counts from this call.
    pub(super) fn wait(mut self, mut progress: Progress) -> impl Future<Output = Self> + Send {
        let deadline = self.deadline();
        async move {
            tokio::pin!(deadline);
            let mut registration: Option<Registration> = None;
            let mut download_deadline = None;
            let mut downloads = self.session.group.delivery.partitions.watch_downloads();
            loop {
                if progress == Progress::Downloading && download_deadline.is_none() {
                    let clock = &self.session.group.delivery.env.clock;
                    download_deadline = Some(Box::pin(clock.sleep(DOWNLOAD_WAIT_MAX)));
                }
                // It ends after the next pass, so that it passes on only the records that remain.
                let previous = registration.take();
                match (progress, &previous) {
                    (Progress::Done, _) => return self,
                    (Progress::NeedsFiles, _) => {
                        (self, progress) = self.pass_on_blocking_pool().await;
                        registration = previous;
                        continue;
                    }
                    (Progress::Waiting(_), Some(_)) if self.is_outdated() => return self,
                    (Progress::Again, _) => tokio::task::yield_now().await,
                    (_, Some(registered)) if registered.progress == progress => tokio::select! {
                        biased;
                        // From here on, any pass that is not waiting for a load is the last.
                        () = &mut deadline, if self.limits.bytes_min > 0 => {
                            self.limits.bytes_min = 0;
                        }
                        () = registered.waiter.satisfied() => {}
                        () = downloads.ended(), if progress == Progress::Downloading => {}
                        () = async { download_deadline.as_mut().expect("it is set").await },
                            if progress == Progress::Downloading => return self,
                    },
                    _ => registration = Some(Registration::new(&self, progress)),
                }
                progress = self.pass(Source::Cached);
            }
        }
    }

    /// True if a later request has changed the partitions of the session.
    fn is_outdated(&self) -> bool {
        self.session.lock().version != self.set.version
    }

    /// Waits as a fetch does, but acquires nothing. Returns whether records are available, and the
    /// partitions that have failed.
    pub(super) async fn watch(mut self) -> (bool, Vec<(TopicIdPartition, SharePartitionError)>) {
        self.only_watches = true;
        let progress = self.first_attempt();
        let Self { targets, unresolved: mut failed, .. } = self.wait(progress).await;
        failed.extend(targets.iter().filter_map(|target| Some((target.share.id, target.error?))));
        (targets.iter().any(|target| target.has_records), failed)
    }

    pub(super) fn finish(mut self, reply: &mut Reply) {
        if self.set.is_wide() && !self.session.is_detached() {
            self.park_drained();
        }
        let metrics = &self.session.group.delivery.metrics;
        let mut state = self.session.lock();
        state.keep_working_set(self.set);
        let mut must_report = |id, has_error| {
            let entry = state.partitions.get_mut(&id);
            entry.is_some_and(|entry| std::mem::replace(&mut entry.must_report, has_error))
                || has_error
        };
        for (id, error) in self.unresolved {
            must_report(id, true);
            reply.response.partitions.entry(id).or_default().fetch_error = Some(error);
        }
        for Target { share, log, error, records, acquired, start_write, .. } in self.targets {
            if must_report(share.id, error.is_some()) || !acquired.is_empty() {
                metrics.bytes_out.add(records.len as u64);
                if let Lookup::Open(partition) = log {
                    partition.count_read(records.len);
                }
                let response = reply.response.partitions.entry(share.id).or_default();
                response.fetch_error = error;
                response.records = records;
                response.acquired = acquired;
                reply.fetched.extend(start_write.map(|write| (share, write)));
            }
        }
    }

    fn park_drained(&mut self) {
        let Self { session, settings, limits, set, targets, .. } = self;
        let reading = Reading { session, settings, limits: *limits, source: Source::Cached };
        for target in targets.iter_mut().filter(|target| target.is_drained()) {
            let Some(log) = purgatory_of(&target.log) else { continue };
            let watched = set.watch(&target.share, log);
            // The watches miss what has changed since the last pass.
            target.check_for_records(reading);
            if target.awaits_records {
                set.park(watched);
            }
        }
        session.group.delivery.repay_overdraft();
    }

    fn pass(&mut self, source: Source) -> Progress {
        if self.session.has_ended() {
            return Progress::Done;
        }
        if self.set.has_parked() {
            self.add_changed_partitions();
        }
        match self.visit_targets(source) {
            Progress::Loading | Progress::Downloading | Progress::Waiting(_)
                if self.must_report_error() =>
            {
                Progress::Done
            }
            progress => progress,
        }
    }

    /// In a cluster, the client must learn of a new leader at once, as after a Fetch.
    fn must_report_error(&self) -> bool {
        let errors = self.targets.iter().filter_map(|target| target.error);
        let mut errors = errors.chain(self.unresolved.iter().map(|(_, error)| *error));
        self.session.group.delivery.persistence.can_be_deposed()
            && errors.any(|error| self.only_watches || error == SharePartitionError::NotLeader)
    }

    fn visit_targets(&mut self, source: Source) -> Progress {
        let Self { session, settings, limits, only_watches, targets, set, .. } = self;
        let reading = Reading { session, settings, limits: *limits, source };
        if *only_watches {
            return check_for_records(reading, targets);
        }
        if limits.bytes_min > 1
            && let Some(progress) = check_bytes_min(reading, targets, set.has_parked())
        {
            return progress;
        }
        let mut allowance = Allowance::new(*limits);
        let mut is_loading = false;
        let mut is_downloading = false;
        let mut has_more = false;
        for target in targets.iter_mut() {
            match target.acquire(reading, &mut allowance) {
                Outcome::NeedsFiles if !allowance.has_delivered => return Progress::NeedsFiles,
                Outcome::Loading => is_loading = true,
                Outcome::Downloading => is_downloading = true,
                Outcome::Unfinished => has_more = true,
                Outcome::NeedsFiles | Outcome::Finished => {}
            }
        }
        // An error alone ends no fetch that has other partitions, or the client would spin.
        let all_failed = !set.has_parked() && targets.iter().all(|target| target.error.is_some());
        if allowance.has_delivered || all_failed {
            Progress::Done
        } else if has_more {
            Progress::Again
        } else if is_downloading {
            Progress::Downloading
        } else if is_loading {
            Progress::Loading
        } else if limits.bytes_min == 0 {
            Progress::Done
        } else {
            Progress::Waiting(1)
        }
    }

    async fn pass_on_blocking_pool(mut self) -> (Self, Progress) {
        let logs: Vec<_> = self.targets.iter().map(|target| target.log.clone()).collect();
        self.session.group.delivery.partitions.open_parallel(logs.iter()).await;
        off_thread(move || {
            let progress = self.pass(Source::Files);
            (self, progress)
        })
        .await
    }

    fn deadline(&self) -> impl Future<Output = ()> + Send + use<> {
        let delivery = Arc::clone(&self.session.group.delivery);
        let wait = self.limits.wait;
        let deadline = delivery.env.clock.sleep(wait);
        async move { unless_pressure(deadline, wait, &*delivery.env.clock, &delivery.memory).await }
    }
}

impl GroupSettings {
    fn isolation(&self) -> Isolation {
        match self.configured.read_committed {
            true => Isolation::ReadCommitted,
            false => Isolation::ReadUncommitted,
        }
    }
}

/// Returns what a fetch must do first if fewer than `bytes_min` bytes could be acquired.
fn check_bytes_min(
    reading: Reading<'_>,
    targets: &mut [Target],
    has_parked: bool,
) -> Option<Progress> {
    let mut missing = reading.limits.bytes_min;
    for target in targets.iter_mut() {
        let Some(available) = target.available_bytes(reading, missing) else {
            return Some(Progress::NeedsFiles);
        };
        missing = missing.checked_sub(available).filter(|missing| *missing > 0)?;
    }
    let can_wait = has_parked || targets.iter().any(|target| target.error.is_none());
    can_wait.then_some(Progress::Waiting(missing))
}

/// The pass of a fetch that acquires nothing.
fn check_for_records(reading: Reading<'_>, targets: &mut [Target]) -> Progress {
    let is_last = reading.limits.bytes_min == 0;
    let mut progress = if is_last { Progress::Done } else { Progress::Waiting(1) };
    for target in targets {
        match target.check_for_records(reading) {
            _ if target.has_records => return Progress::Done,
            Outcome::NeedsFiles => return Progress::NeedsFiles,
            Outcome::Loading => progress = Progress::Loading,
            Outcome::Finished | Outcome::Unfinished | Outcome::Downloading => {}
        }
    }
    progress
}
