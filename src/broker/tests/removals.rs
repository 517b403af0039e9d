//! A request that times out at each stage of the scheduler's work on its batch.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, mpsc};

use highwater_broker_operations::data::produce::WriteRights;
use highwater_broker_operations::data::produce::removals::WAIT_MIN;
use highwater_config::BrokerSettings;
use highwater_env::{Env, ManualClock};
use highwater_log::{DELIVER_AFTER, DELIVER_TOPIC, SCHEDULE_ID};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{PartitionIndex, Timestamp};
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::{Acks, Broker, Lookup, Produce, ProduceBatch, ProduceError, Produced, Step, Unchecked};

const NOW: Timestamp = Timestamp::new(1_800_000_000_000);

/// The rights on a batch that replaces a record are checked three times: on arrival, for the
/// replaced record, and within the append.
const CHECK_OF_REPLACED_RECORD: usize = 1;
const CHECK_WITHIN_APPEND: usize = 2;

/// Allows everything, but blocks in one check until the sender of `resume` is dropped.
#[derive(Debug)]
struct PausingRights {
    pause_at: usize,
    checks: AtomicUsize,
    paused: Notify,
    resume: Mutex<mpsc::Receiver<()>>,
}

impl WriteRights for PausingRights {
    fn may_write(&self, _: &str) -> bool {
        if self.checks.fetch_add(1, Ordering::Relaxed) == self.pause_at {
            self.paused.notify_one();
            self.resume.lock().recv().unwrap_err();
        }
        true
    }
}

fn timers(broker: &Broker) -> Lookup {
    broker.partitions.find_by_name("timers", PartitionIndex::new(0))
}

/// Schedules a record that replaces the previous one.
fn schedule(broker: &Broker, rights: Option<Arc<dyn WriteRights>>) -> Step<Produced> {
    let headers = [(DELIVER_AFTER, "1h"), (DELIVER_TOPIC, "out"), (SCHEDULE_ID, "id")];
    let headers = headers.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
    let mut builder = BatchBuilder::new(BatchTemplate::default());
    builder.append_with_headers(NOW, None, Some(b"value"), headers);
    let mut batch = ProduceBatch::new(timers(broker), builder.build().unwrap().into());
    batch.rights = rights;
    broker.data_plane.produce(Produce {
        acks: Acks::Leader,
        timeout: WAIT_MIN,
        zstd_allowed: true,
        transaction: None,
        batches: vec![batch],
    })
}

/// Returns the producer's error, and whether the batch is in the log in the end.
async fn time_out_during(check: usize) -> (ProduceError, bool) {
    let directory = tempfile::tempdir().unwrap();
    let clock = Arc::new(ManualClock::with_timers(NOW));
    let env = Env { clock: clock.clone(), ..Env::system() };
    let broker = super::open_in(env, directory.path(), BrokerSettings::default());
    let admin = broker.admin();
    admin.create_missing_topic("out", &[]).unwrap();
    admin.create_missing_topic("timers", &[("highwater.delivery.mode", "schedule")]).unwrap();
    let first = schedule(&broker, None).finish().await.remove(0).unwrap();

    let (resume, receiver) = mpsc::channel();
    let rights = Arc::new(PausingRights {
        pause_at: check,
        checks: AtomicUsize::new(0),
        paused: Notify::new(),
        resume: Mutex::new(receiver),
    });
    let step = schedule(&broker, Some(rights.clone()));
    let time_out = async {
        rights.paused.notified().await;
        clock.advance_ms(WAIT_MIN.as_millis().try_into().unwrap());
    };
    let error = tokio::join!(step.finish(), time_out).0.remove(0).unwrap_err();
    drop(resume);

    // The scheduler runs its queries in order.
    let Lookup::Open(partition) = timers(&broker) else { panic!("the log is closed") };
    partition.query_schedule_index(|_| ()).await.unwrap();
    (error, partition.offsets().view.log_end > first.end_offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_batch_that_was_reported_as_not_written_is_never_appended() {
    let outcome = time_out_during(CHECK_OF_REPLACED_RECORD).await;
    assert!(
        matches!(outcome, (ProduceError::Unchecked(Unchecked::Removals), false)),
        "{outcome:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_outcome_of_an_append_that_has_begun_is_unknown() {
    let outcome = time_out_during(CHECK_WITHIN_APPEND).await;
    assert!(matches!(outcome, (ProduceError::OutcomeUnknown(_), true)), "{outcome:?}");
}
