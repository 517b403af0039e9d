//! Completes the syncs that log objects carry. The order is what makes an acknowledgement safe: the
//! object and all before it are stored, and only then etcd is asked whether the log is still open.

use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::time::Duration;

use highwater_broker_partitions::partition::{Partition, TakenSync};
use highwater_env::Mistake;
use highwater_storage::remote::wal::{PendingPut, Place, PutOutcome};

use super::queue::Position;
use super::{StopOnDrop, Wal};

/// A broker that cannot store an object for this long steps down, since another broker may be able
/// to reach the store.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_secs(30);

/// An object that is being uploaded, and what its confirmation completes.
#[derive(Debug)]
pub(super) struct InFlight {
    /// `None` if there was nothing to write. The syncs then wait only for earlier objects.
    pub(super) put: Option<PendingPut>,
    /// The number of objects before it.
    pub(super) number: u64,
    pub(super) bytes: u64,
    /// Set once the WAL store has the object.
    pub(super) is_row: bool,
    pub(super) syncs: Vec<(Arc<Partition>, TakenSync)>,
    pub(super) groups: u64,
}

pub(super) fn run(wal: &Arc<Wal>, uploads: &Receiver<InFlight>) {
    let _stop = StopOnDrop(Arc::clone(wal));
    let mut next = None;
    while let Some(mut first) = next.take().or_else(|| uploads.recv().ok()) {
        if !is_stored(wal, &mut first, STALL_TIMEOUT) {
            let reason = format!("the object store has accepted nothing for {STALL_TIMEOUT:?}");
            return wal.incarnation.step_down(&reason);
        }
        let mut stored = vec![first];
        while next.is_none()
            && let Ok(mut upload) = uploads.try_recv()
        {
            let is_unchecked = Mistake::AcknowledgeOutOfOrder.is_planted();
            match is_unchecked || is_stored(wal, &mut upload, Duration::ZERO) {
                true => stored.push(upload),
                false => next = Some(upload),
            }
        }
        let last = stored.iter().rfind(|upload| upload.put.is_some());
        if last.is_some_and(|last| !confirm(wal, last.number + 1)) {
            return;
        }
        complete(wal, stored);
    }
}

/// An upload fails only when the incarnation has ended.
fn is_stored(wal: &Wal, upload: &mut InFlight, timeout: Duration) -> bool {
    let Some(put) = upload.put.as_ref() else { return true };
    if Mistake::AcknowledgeBeforePutEnds.is_planted() {
        return true;
    }
    let Some(Ok(PutOutcome { latency, place })) = put.wait(&wal.store, timeout) else {
        return false;
    };
    upload.is_row = matches!(place, Place::WalStore);
    if let Some(reason) = wal.attachment.judge(&place) {
        wal.detach(&reason);
    }
    wal.latencies.lock().record(latency);
    wal.store.metrics.wal.puts.observe(latency);
    true
}

fn confirm(wal: &Wal, end: u64) -> bool {
    if Mistake::AcknowledgeWithoutConfirmation.is_planted() {
        return true;
    }
    let clock = wal.incarnation.clock();
    let started = clock.monotonic();
    let confirmed = wal.incarnation.confirm_objects(end);
    wal.store.metrics.wal.confirmations.observe(clock.monotonic().saturating_sub(started));
    confirmed.is_ok()
}

fn complete(wal: &Wal, stored: Vec<InFlight>) {
    let mut amount = Position::default();
    let mut groups = 0;
    let confirmed = wal.queue.position().objects;
    for upload in stored {
        assert_eq!(upload.number, confirmed + amount.objects, "objects are confirmed in order");
        upload.syncs.iter().for_each(|(partition, sync)| partition.synced(sync));
        amount.objects += u64::from(upload.put.is_some());
        amount.rows += u64::from(upload.is_row);
        amount.bytes += upload.bytes;
        groups += upload.groups;
    }
    wal.store.metrics.wal.written_bytes.add(amount.bytes);
    wal.queue.advance(amount, groups);
    wal.incarnation.record_end(wal.queue.position().objects);
}
