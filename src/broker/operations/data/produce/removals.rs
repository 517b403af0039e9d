//! Replacing or cancelling a scheduled record needs Write on its target, so that users can share a
//! schedule topic. Only the partition's scheduler knows that target, so with ACLs it checks and
//! appends such a batch, while the connection's next request waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_broker_partitions::partition::{Partition, SyncNeed};
use highwater_broker_partitions::registry::Lookup;
use highwater_env::{Step, off_thread};
use highwater_log::BatchRejection;
use highwater_log::schedule::{RemovedTarget, ScheduleIndex};
use highwater_records::scan::StoredBatch;
use highwater_types::TopicName;

use super::{
    AppendResult, Produce, ProduceBatch, ProduceError, Produced, Unchecked, UnknownOutcome,
    append_blocking,
};
use crate::data::DataPlane;

/// A request's own timeout is for the sync, and may be zero.
pub const WAIT_MIN: Duration = Duration::from_secs(5);

/// Only an ACL for all topics allows writing to this name.
const ANY_TOPIC: &str = "*";

/// Decides the race between a scheduler that is about to append a batch and the timeout of its
/// request: only the first to take it may append the batch, or report that it was not appended.
#[derive(Clone, Debug, Default)]
struct Claim(Arc<AtomicBool>);

impl Claim {
    fn take(&self) -> bool {
        !self.0.swap(true, Ordering::AcqRel)
    }
}

impl DataPlane {
    /// Responds, after the schedulers have appended the batches that have [`Unchecked::Removals`].
    pub(super) fn respond_after_removals(
        self: &Arc<Self>,
        mut request: Produce,
        mut appends: Vec<AppendResult>,
    ) -> Step<Produced> {
        if !appends.iter().any(is_unchecked) {
            return self.respond(&request, appends);
        }
        request.batches.iter_mut().for_each(|batch| batch.may_remove_schedules = true);
        let request = Arc::new(request);
        let this = Arc::clone(self);
        Step::serial(async move {
            let clock = &this.env.clock;
            let deadline = clock.monotonic() + request.timeout.max(WAIT_MIN);
            for (number, append) in appends.iter_mut().enumerate() {
                if !is_unchecked(append) {
                    continue;
                }
                let claim = Claim::default();
                let appended = this.append_by_scheduler(&request, number, claim.clone());
                let time_left = deadline.saturating_sub(clock.monotonic());
                let Ok(result) = clock.timeout(time_left, appended).await else {
                    if !claim.take() {
                        *append = Err(UnknownOutcome::AppendPending.into());
                    }
                    break;
                };
                *append = result;
            }
            this.respond(&request, appends)
        })
    }

    async fn append_by_scheduler(
        self: &Arc<Self>,
        request: &Arc<Produce>,
        number: usize,
        claim: Claim,
    ) -> AppendResult {
        let partition = match request.batches[number].partition.clone() {
            Lookup::Open(partition) => partition,
            Lookup::Closed(closed) => off_thread(move || closed.ensure_open()).await?,
            Lookup::Unknown => return Err(ProduceError::UnknownPartition),
        };
        let this = Arc::clone(self);
        let request = Arc::clone(request);
        let source = partition.downgrade();
        let appended = partition.query_schedule_index(move |index| {
            let batch = &request.batches[number];
            let source = source.upgrade().ok_or(ProduceError::UnknownPartition)?;
            check_rights(&source, index, batch)?;
            if !claim.take() {
                return Err(Unchecked::Removals.into());
            }
            // The request may time out meanwhile, and then requests no sync.
            append_blocking(&this, batch, &request, this.env.clock.wall()).inspect(|append| {
                if append.need > SyncNeed::None {
                    append.partition.queue_sync();
                }
            })
        });
        appended.await.unwrap_or_else(|_| Err(Unchecked::Removals.into()))
    }
}

/// Blocks.
fn check_rights(
    source: &Partition,
    index: &ScheduleIndex,
    batch: &ProduceBatch,
) -> Result<(), ProduceError> {
    let (Some(rights), Some(stored)) = (&batch.rights, StoredBatch::first(&batch.records)) else {
        return Ok(());
    };
    let targets = index
        .targets_removed_by(&source.offsets().view, &stored)
        .map_err(Unchecked::RemovedRecords)?;
    let policy = source.topic().policy();
    let default = policy.delivery.schedule().and_then(|settings| settings.target.as_ref());
    let is_allowed = |target: &RemovedTarget| match target {
        RemovedTarget::Default => {
            default.map(TopicName::as_str).is_none_or(|name| rights.may_write(name))
        }
        RemovedTarget::Named(name) => rights.may_write(name),
        RemovedTarget::Unknown => rights.may_write(ANY_TOPIC),
    };
    if targets.iter().all(is_allowed) {
        return Ok(());
    }
    let reason = "Not authorized to write to the target topic of a record that the batch would replace or cancel";
    Err(BatchRejection::TargetDenied { reason: reason.to_owned(), records: Vec::new() }.into())
}

fn is_unchecked(append: &AppendResult) -> bool {
    matches!(append, Err(ProduceError::Unchecked(Unchecked::Removals)))
}
