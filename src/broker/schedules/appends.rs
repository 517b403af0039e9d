//! The appends of one firing, on the broker that leads its target.

use std::io;
use std::sync::Arc;

use highwater_broker_partitions::partition::{Partition, SyncWaiter};
use highwater_broker_partitions::record_spans::RecordSpans;
use highwater_env::Clock;
use highwater_log::{Origin, ValidatedBatch};
use highwater_records::batch::BatchHeader;
use highwater_types::{Offset, Timestamp};

#[derive(Debug)]
pub(super) struct Appends {
    pub(super) partition: Arc<Partition>,
    /// The offset of each appended record.
    offsets: Vec<Offset>,
    failure: Option<String>,
}

impl Appends {
    pub(super) fn to(partition: Arc<Partition>) -> Self {
        Self { partition, offsets: Vec::new(), failure: None }
    }

    /// The first failure ends the appends. Blocks.
    pub(super) fn append(
        &mut self,
        mut batches: impl Iterator<Item = io::Result<Vec<u8>>>,
        clock: &dyn Clock,
    ) {
        self.partition.wait_for_descriptors();
        let appended = batches.try_for_each(|batch| self.append_batch(batch?, clock.wall()));
        self.failure = appended.err().map(|error| error.to_string());
    }

    /// Keeps `waiter` pending until the records are durable, whatever the durability of the topic.
    pub(super) fn request_sync(&self, waiter: &Arc<SyncWaiter>) {
        if let Some(last) = self.offsets.last() {
            self.partition.queue_sync();
            self.partition.add_sync_waiter(last.plus(1), waiter);
        }
    }

    /// Returns the offsets of the records, if all are durable.
    pub(super) fn result(&self) -> Result<Vec<Offset>, String> {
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
