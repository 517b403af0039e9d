//! A broker's open partitions, the requests of clients, and the WAL that makes appends durable.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

use crate::broker::Broker;
use crate::log::{COORDINATOR, Log, Offset, Record, WalObject};
use crate::metadata::PartitionId;
use crate::mistakes::Mistake;
use crate::scheduler::{Signal, below, sleep};
use crate::world::Kind;

pub struct Partition {
    pub id: PartitionId,
    pub epoch: usize,
    pub log: RefCell<Log>,
    /// What the WAL's objects hold, and how much of that is confirmed.
    logged: Cell<Bounds>,
    pub confirmed: Cell<Bounds>,
    pub is_released: Cell<bool>,
    /// The id of the segment that is being uploaded.
    pub uploading: Cell<Option<usize>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Bounds {
    pub start: Offset,
    pub end: Offset,
}

#[derive(Default)]
pub struct WalQueue {
    changed: RefCell<BTreeMap<PartitionId, Rc<Partition>>>,
    uploads: RefCell<VecDeque<Rc<Upload>>>,
    /// The number of confirmed objects.
    pub position: Cell<usize>,
    signal: Signal,
}

struct Upload {
    syncs: Vec<(Rc<Partition>, Bounds)>,
    is_stored: Cell<bool>,
}

impl Partition {
    pub fn open(id: PartitionId, epoch: usize, log: Log) -> Rc<Self> {
        let bounds = Cell::new(Bounds { start: log.start, end: log.end() });
        let (log, (is_released, uploading)) = (RefCell::new(log), Default::default());
        let (logged, confirmed) = (bounds.clone(), bounds);
        Rc::new(Self { id, epoch, log, logged, confirmed, is_released, uploading })
    }

    pub fn bounds(&self) -> Bounds {
        let log = self.log.borrow();
        Bounds { start: log.start, end: log.end() }
    }

    /// How many records of a producer are confirmed. In the coordinators' log, this is the state
    /// of a transaction or a committed offset.
    pub fn confirmed_sequences(&self, producer: usize) -> usize {
        let (log, end) = (self.log.borrow(), self.confirmed.get().end);
        log.records_of(producer).find(|it| it.offset < end).map_or(0, |it| it.sequence + 1)
    }
}

impl Broker {
    /// A partition that this broker leads and has no log for was never written.
    pub fn find(&self, id: PartitionId) -> Option<Rc<Partition>> {
        let (image, mut state) = (self.image(), self.state.borrow_mut());
        let known = image.partition(id)?;
        if let Some(partition) = state.open.get(&id) {
            let is_served =
                !partition.is_released.get() || Mistake::ReleaseWithoutRefusing.is_planted();
            return is_served.then(|| Rc::clone(partition));
        }
        let is_in_transit =
            state.in_transit.contains(&id) && !Mistake::CreateLogInTransit.is_planted();
        if known.leader != Some(self.node) || !self.is_live_in(&image) || is_in_transit {
            return None;
        }
        let partition = Partition::open(id, known.epoch, Log::default());
        state.open.insert(id, Rc::clone(&partition));
        Some(partition)
    }

    /// Serves the pipelined requests of one connection. Returns false if one is out of order.
    pub async fn produce(&self, id: PartitionId, records: &[Record]) -> Option<bool> {
        let mut appended = Vec::new();
        for (index, record) in records.iter().enumerate() {
            if index > 0 {
                sleep(self.world.delay() / 2).await;
            }
            let partition = self.find(id)?;
            let Some(record) = self.append_to(&partition, *record) else {
                self.confirm().await;
                return Some(false);
            };
            appended.push((partition, record));
        }
        for (partition, record) in appended {
            self.acknowledge(&partition, record).await;
        }
        Some(true)
    }

    pub fn append_to(&self, partition: &Rc<Partition>, record: Record) -> Option<Record> {
        self.enqueue(partition);
        partition.log.borrow_mut().append(record)
    }

    pub async fn acknowledge(&self, partition: &Partition, record: Record) {
        self.confirmed.until(|| partition.confirmed.get().end > record.offset).await;
        self.world.observe(self.wal, partition, &[record]);
    }

    /// Shows the untiered records to a consumer, without a confirmation.
    pub fn fetch(&self, id: PartitionId) -> Option<()> {
        let partition = self.find(id)?;
        let is_early = Mistake::ShowUnconfirmedRecords.is_planted();
        let end = if is_early { partition.bounds().end } else { partition.confirmed.get().end };
        self.world.observe(self.wal, &partition, partition.log.borrow().between(0, end));
        Some(())
    }

    /// Stands for ListOffsets and OffsetFetch: the bounds, and what the coordinator has written.
    pub async fn list_offsets(&self, id: PartitionId) -> Option<(Bounds, usize)> {
        let partition = self.find(id)?;
        let bounds = Bounds { start: partition.bounds().start, ..partition.confirmed.get() };
        let response = (bounds, partition.confirmed_sequences(COORDINATOR));
        if !Mistake::ReadWithoutConfirmation.is_planted() {
            self.confirm().await;
        }
        Some(response)
    }

    /// Returns the new log start offset.
    pub async fn delete_records(&self, id: PartitionId) -> Option<Offset> {
        let partition = self.find(id)?;
        let start = self.raise_start(&partition);
        if !Mistake::DeleteRecordsWithoutWaiting.is_planted() {
            self.confirmed.until(|| partition.confirmed.get().start >= start).await;
        }
        Some(start)
    }

    pub fn raise_start(&self, partition: &Rc<Partition>) -> Offset {
        let mut log = partition.log.borrow_mut();
        log.start = log.start.max(partition.confirmed.get().end.saturating_sub(below(12)));
        self.world.allow_start(partition.id, log.start);
        self.enqueue(partition);
        log.start
    }

    fn enqueue(&self, partition: &Rc<Partition>) {
        self.queue.changed.borrow_mut().insert(partition.id, Rc::clone(partition));
        self.queue.signal.notify();
    }

    pub async fn write_wal(self: Rc<Self>) {
        for number in 0.. {
            self.queue.signal.until(|| !self.queue.changed.borrow().is_empty()).await;
            let (mut logs, mut syncs) = (BTreeMap::new(), Vec::new());
            for (id, partition) in self.queue.changed.take() {
                let bounds = partition.bounds();
                let (start, base) = (bounds.start, partition.logged.replace(bounds).end);
                let untiered = partition.log.borrow().between(base, bounds.end).to_vec();
                logs.insert(id, Log { start, base, untiered, ..Log::default() });
                syncs.push((partition, bounds));
            }
            let object = Rc::new(WalObject { next: number + 1, logs });
            let upload = Rc::new(Upload { syncs, is_stored: Cell::new(false) });
            self.queue.uploads.borrow_mut().push_back(Rc::clone(&upload));
            self.queue.signal.notify();
            self.spawn(async move |this| {
                let name = (this.wal, Kind::Object, number);
                this.step(1).await;
                this.world.store(move |store| store.wals.insert(name, Rc::clone(&object))).await;
                upload.is_stored.set(true);
                this.queue.signal.notify();
            });
            sleep(self.world.scenario.wal_interval).await;
        }
    }

    pub async fn confirm_wal(self: Rc<Self>) {
        let (queue, is_early) = (&self.queue, Mistake::ConfirmBeforePutEnds.is_planted());
        let ready = || {
            let uploads = queue.uploads.borrow();
            match Mistake::AcknowledgeOutOfOrder.is_planted() {
                true => {
                    uploads.iter().rposition(|it| it.is_stored.get()).map_or(0, |last| last + 1)
                }
                false => uploads.iter().take_while(|it| is_early || it.is_stored.get()).count(),
            }
        };
        loop {
            queue.signal.until(|| ready() > 0).await;
            let count = ready();
            let uploads: Vec<_> = queue.uploads.borrow_mut().drain(..count).collect();
            if !Mistake::AcknowledgeWithoutConfirmation.is_planted() {
                self.confirm_open().await;
            }
            queue.signal.until(|| !is_early || uploads.iter().all(|it| it.is_stored.get())).await;
            for (partition, bounds) in uploads.iter().flat_map(|it| &it.syncs) {
                partition.confirmed.set(*bounds);
            }
            queue.position.set(queue.position.get() + count);
            self.confirmed.notify();
        }
    }
}
