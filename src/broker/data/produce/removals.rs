//! Replacing or cancelling a scheduled record needs Write on its target, so that users can share a
//! schedule topic. Only the partition's scheduler knows that target, so with ACLs it checks and
//! appends such a batch, while the connection's next request waits.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_log::schedule::headers::TARGET_DENIED;
use highwater_log::schedule::{RemovedTarget, ScheduleIndex};
use highwater_log::{AppendError, BatchRejection};
use highwater_records::scan::StoredBatch;
use highwater_types::TopicName;

use super::{AppendResult, Produce, ProduceBatch, ProduceError, Produced, append_blocking};
use crate::data::DataPlane;
use crate::partition::{Partition, PartitionAppendError, SyncNeed};
use crate::registry::Lookup;
use crate::step::{Step, off_thread};

/// A request's own timeout is for the sync, and may be zero.
const WAIT_MIN: Duration = Duration::from_secs(5);

/// Only an ACL for all topics allows writing to this name.
const ANY_TOPIC: &str = "*";

/// The source of the error of a batch that its scheduler has not checked.
#[derive(Debug, thiserror::Error)]
#[error("the scheduler has not looked up the records that the batch replaces or cancels")]
struct Unchecked;

/// If it is the last word, this is KAFKA_STORAGE_ERROR, which producers retry.
pub(super) fn unchecked() -> ProduceError {
    storage_error(io::Error::other(Unchecked))
}

impl DataPlane {
    /// Responds, after the schedulers have appended the batches that are [`unchecked`].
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
            let append_all = async {
                for (number, append) in appends.iter_mut().enumerate() {
                    if is_unchecked(append) {
                        *append = this.append_by_scheduler(&request, number).await;
                    }
                }
            };
            let _ = this.env.clock.timeout(request.timeout.max(WAIT_MIN), append_all).await;
            this.respond(&request, appends)
        })
    }

    async fn append_by_scheduler(
        self: &Arc<Self>,
        request: &Arc<Produce>,
        number: usize,
    ) -> AppendResult {
        let partition = match request.batches[number].partition.clone() {
            Lookup::Open(partition) => partition,
            Lookup::Closed(closed) => off_thread(move || closed.open()).await?,
            Lookup::Unknown => return Err(ProduceError::UnknownPartition),
        };
        let this = Arc::clone(self);
        let request = Arc::clone(request);
        let source = partition.downgrade();
        let appended = partition.query_schedule_index(move |index| {
            let batch = &request.batches[number];
            let source = source.upgrade().ok_or(ProduceError::UnknownPartition)?;
            check_rights(&source, index, batch)?;
            // The request may have timed out by now.
            append_blocking(&this, batch, &request, this.env.clock.wall()).inspect(|append| {
                if append.need > SyncNeed::None {
                    append.partition.queue_sync();
                }
            })
        });
        appended.await.unwrap_or_else(|_| Err(unchecked()))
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
    let targets =
        index.targets_removed_by(&source.offsets().view, &stored).map_err(storage_error)?;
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
    let reason = format!("{TARGET_DENIED} of a record that the batch would replace or cancel");
    Err(BatchRejection::InvalidRecord { reason, records: Vec::new() }.into())
}

fn storage_error(error: io::Error) -> ProduceError {
    PartitionAppendError::Log(AppendError::Io(error)).into()
}

fn is_unchecked(append: &AppendResult) -> bool {
    super::lookups::has_source::<Unchecked>(append)
}
