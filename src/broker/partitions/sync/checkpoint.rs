//! Checkpoints the journal: syncs the segments of journaled batches, so that the journal's space
//! can be reused. It runs beside the sync threads, whose commits continue meanwhile.

use std::io;
use std::sync::Arc;

use highwater_env::is_resource_exhausted;
use highwater_storage::journal::CheckpointScope;

use super::group::sync_logs;
use super::pace::Pace;
use super::pool::SyncPool;
use crate::log_dir::LogDir;
use crate::partition::Partition;

/// The commits that producers wait for share the disk with this many fsyncs.
const PARALLEL_MAX: usize = 4;

/// `open_partitions` lists the partitions in `directory`. After an error the journal keeps its
/// batches; unless disk space or file descriptors ran out, the directory is then offline. Blocks.
pub(crate) fn checkpoint_journal(
    directory: &Arc<LogDir>,
    scope: CheckpointScope,
    open_partitions: impl Fn() -> Vec<Arc<Partition>>,
) -> io::Result<()> {
    let sync_journaled_logs = || {
        let mut partitions = open_partitions();
        partitions.retain(|partition| partition.lock().relies_on_journal());
        let deferred = sync_in_steps(directory, &partitions);
        if directory.is_offline() {
            return Err(io::Error::other("the log directory is offline"));
        }
        if deferred > 0 {
            let text = "a log could not be synced: disk full or out of file descriptors";
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        Ok(())
    };
    directory.journal().checkpoint(scope, sync_journaled_logs).inspect_err(|error| {
        if !is_resource_exhausted(error) {
            directory.fail(&format!("checkpointing the journal failed: {error}"));
        }
    })
}

/// Syncs those of `partitions` that are in `directory`, beside its sync threads. Blocks.
pub(crate) fn sync_now(directory: &LogDir, partitions: &[Arc<Partition>]) {
    let mut pool = SyncPool::new(Arc::clone(&directory.env().files), PARALLEL_MAX);
    sync_step(&mut pool, directory, partitions);
}

/// Returns the number of logs whose sync was deferred. Their sync threads retry it.
fn sync_in_steps(directory: &LogDir, partitions: &[Arc<Partition>]) -> usize {
    let env = directory.env();
    let journal = directory.journal();
    let mut pool = SyncPool::new(Arc::clone(&env.files), PARALLEL_MAX);
    let pace = Pace {
        logs: partitions.len(),
        started_at: env.clock.monotonic(),
        written_bytes: journal.stats().written_bytes,
        free_bytes: journal.file_bytes_max(),
    };
    let mut done = 0;
    let mut deferred = 0;
    while done < partitions.len() {
        let step = pace.step(done, &journal.stats(), env.clock.monotonic());
        deferred += sync_step(&mut pool, directory, &partitions[done..][..step]);
        done += step;
    }
    deferred
}

fn sync_step(pool: &mut SyncPool, directory: &LogDir, partitions: &[Arc<Partition>]) -> usize {
    let mut partitions: Vec<_> = partitions.iter().collect();
    let _locks = Partition::lock_syncs(&mut partitions);
    let take = |partition| Some((partition, Partition::take_for_checkpoint(partition, directory)?));
    let taken: Vec<_> = partitions.iter().copied().filter_map(take).collect();
    taken.iter().flat_map(|(_, taken)| &taken.work.files).for_each(|file| file.begin_sync());
    sync_logs(pool, taken);
    let deferred = partitions.iter().filter(|partition| partition.sync_retries() > 0);
    deferred.inspect(|partition| partition.queue_log_sync()).count()
}
