//! One incarnation of a broker: its start and end, its lease, confirmations and metadata changes.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::rc::Rc;

use crate::log::Log;
use crate::metadata::{EntryId, Image, Node, PartitionId, WalId};
use crate::mistakes::Mistake;
use crate::scheduler::{self, OUTSIDE, Signal, below, now, one_of, sleep, spawn};
use crate::wal::{Partition, WalQueue};
use crate::world::{DELAY_MAX, Etcd, LEASE, SegmentName, Store, World};

const ENTRIES_KEPT: usize = 16;

pub struct Broker {
    pub world: Rc<World>,
    pub node: Node,
    pub wal: WalId,
    image: RefCell<Rc<Image>>,
    /// A thread is changing the metadata.
    is_changing: Cell<bool>,
    pub is_stopping: Cell<bool>,
    pub has_ended: Cell<bool>,
    pub state: RefCell<State>,
    pub queue: WalQueue,
    /// Notified when records are confirmed, and when a change ends.
    pub confirmed: Signal,
}

#[derive(Default)]
pub struct State {
    pub open: BTreeMap<PartitionId, Rc<Partition>>,
    /// The rows of partitions that were released, or are being adopted.
    pub carried: BTreeMap<PartitionId, Log>,
    /// The partitions in the middle of a release or adoption.
    pub in_transit: BTreeSet<PartitionId>,
    /// The segments that may be deleted after the next summary.
    pub unused: Vec<SegmentName>,
    pub summaries_written: usize,
    pub committed_summary: Option<usize>,
    /// The newest link on which each coordinator has sent a marker.
    pub links: BTreeMap<WalId, usize>,
}

impl Broker {
    pub fn start(world: &Rc<World>, node: Node) {
        let (world, wal) = (Rc::clone(world), scheduler::new_process());
        world.trace(format_args!("node {node} starts with WAL {wal}"));
        let (image, is_changing, is_stopping, has_ended) = Default::default();
        let (state, queue, confirmed) = Default::default();
        let broker = Rc::new(Self {
            world,
            node,
            wal,
            image,
            is_changing,
            is_stopping,
            has_ended,
            state,
            queue,
            confirmed,
        });
        broker.world.brokers.borrow_mut().push(Rc::clone(&broker));
        broker.spawn(Self::join);
    }

    pub fn spawn(self: &Rc<Self>, thread: impl AsyncFnOnce(Rc<Self>) + 'static) {
        let broker = Rc::clone(self);
        spawn(self.wal, 0, async move { thread(broker).await });
    }

    async fn join(self: Rc<Self>) {
        let (node, wal) = (self.node, self.wal);
        self.world.etcd(move |etcd| etcd.live.insert(node, (wal, now() + LEASE))).await;
        self.spawn(Self::keep_lease);
        let create = move |world: &World| *world.etcd.borrow_mut().wals.entry(wal).or_default();
        if self.world.attempt(self.world.etcd_process.get(), create).await.is_none() {
            return self.end().await;
        }
        self.commit_unfinished().await;
        self.summarize().await;
        self.register().await;
        self.spawn(Self::watch);
        self.spawn(Self::write_wal);
        self.spawn(Self::confirm_wal);
        self.spawn(Self::tier);
        self.spawn(Self::collect_garbage);
        self.spawn(Self::coordinate);
        self.hand_over().await;
    }

    /// Commits an entry that directly follows the head, and whose writer has not got that far.
    async fn commit_unfinished(&self) {
        let entries = self.world.store(|store| Vec::from_iter(store.entries.values().cloned()));
        let mut entries = entries.await;
        self.lock().await;
        let head = self.image().id;
        entries.retain(|it| it.id.0 > head.0);
        if let [only] = &entries[..]
            && only.previous == head
        {
            self.advance_head(only).await;
        }
        self.unlock().await;
    }

    /// One entry fences the predecessor and registers this incarnation.
    async fn register(&self) {
        self.lock().await;
        let is_fencing = !Mistake::RegisterWithoutFencing.is_planted();
        let predecessor = self.image().live_wal(self.node).filter(|_| is_fencing);
        if let Some(wal) = predecessor {
            self.world.close(wal).await;
        }
        let mut image = self.next_image();
        predecessor.into_iter().for_each(|wal| image.fence(self.node, wal));
        image.register(self.node, self.wal);
        if self.world.has_faults() && below(100) < self.world.scenario.stalls_per_mille {
            scheduler::pause(self.wal, below(DELAY_MAX));
        }
        self.append(image).await;
        self.unlock().await;
    }

    /// The calling thread stops at once, and the others later.
    pub async fn end<T>(&self) -> T {
        self.has_ended.set(true);
        let (wal, delay) = (self.wal, below(self.world.scenario.shutdown_time));
        spawn(OUTSIDE, delay, async move { scheduler::kill(wal) });
        pending().await
    }

    pub fn image(&self) -> Rc<Image> {
        Rc::clone(&self.image.borrow())
    }

    pub fn is_live_in(&self, image: &Image) -> bool {
        image.live_wal(self.node) == Some(self.wal)
    }

    /// Lets the other threads run. Sometimes this one stalls while the broker is replaced, which
    /// random pauses would rarely do at this place. A rarer place has a higher `weight`.
    pub async fn step(&self, weight: usize) {
        let world = &self.world;
        let is_live = world.has_faults() && self.is_live_in(&world.committed_image());
        if is_live && below(1_000) < weight * world.scenario.stalls_per_mille {
            Self::start(world, self.node);
            if below(3) == 0 {
                spawn(OUTSIDE, 0, Rc::clone(world).move_all_to(self.node));
            }
            let is_replaced = || world.committed_image().live_wal(self.node) > Some(self.wal);
            while world.has_faults() && !is_replaced() {
                sleep(2).await;
            }
            sleep(below(one_of([1, DELAY_MAX]))).await;
            self.catch_up(world.committed_image().id).await;
        }
        sleep(self.world.delay().saturating_sub(1)).await;
    }

    /// A lease that has lapsed is taken again, unless another incarnation has the key.
    async fn keep_lease(self: Rc<Self>) {
        let (node, wal) = (self.node, self.wal);
        let renew = move |etcd: &mut Etcd| {
            let is_free = etcd.holder(node).is_none_or(|holder| holder == wal);
            is_free.then(|| etcd.live.insert(node, (wal, now() + LEASE))).is_some()
        };
        while !self.has_ended.get() && self.world.etcd(renew).await {
            sleep(LEASE / 3).await;
        }
        self.end().await
    }

    async fn watch(self: Rc<Self>) {
        loop {
            sleep(below(self.world.scenario.watch_lag)).await;
            self.catch_up(self.world.etcd(|etcd| etcd.state).await).await;
        }
    }

    /// Returns only if the WAL was open after the call began. Returns the head at that time.
    pub async fn confirm_open(&self) -> EntryId {
        let wal = self.wal;
        let (is_open, head) = self.world.etcd(move |etcd| (etcd.is_open(wal), etcd.state)).await;
        if is_open { head } else { self.end().await }
    }

    /// Also brings the image up to date.
    pub async fn confirm(&self) {
        self.catch_up(self.confirm_open().await).await;
    }

    async fn catch_up(&self, head: EntryId) {
        if head.0 <= self.image().id.0 {
            return;
        }
        let Some(image) = self.world.store(move |store| store.entries.get(&head).cloned()).await
        else {
            return self.end().await;
        };
        if Mistake::DropLogsWhenFenced.is_planted() && !self.is_live_in(&image) {
            self.state.borrow_mut().open.clear();
        }
        if head.0 > self.image().id.0 {
            self.image.replace(image);
        }
    }

    /// Commits a change that is planned on the newest image, unless `plan` returns `None`.
    pub async fn change<T>(&self, plan: impl Fn(&mut Image) -> Option<T>) -> Option<T> {
        self.lock().await;
        self.step(5).await;
        let mut image = self.next_image();
        let outcome = plan(&mut image);
        let is_committed = outcome.is_some() && self.append(image).await;
        self.unlock().await;
        outcome.filter(|_| is_committed)
    }

    async fn lock(&self) {
        self.confirmed.until(|| !self.is_changing.replace(true)).await;
        let wal = self.wal;
        let acquire = move |etcd: &mut Etcd| {
            let (holder, overdue) = etcd.lock;
            let is_leased = etcd.live.values().any(|it| it.0 == holder && it.1 > now());
            let is_free = holder == wal || overdue <= now() || !is_leased;
            is_free.then(|| etcd.lock = (wal, now() + 2 * LEASE))
        };
        while self.world.etcd(acquire).await.is_none() {
            sleep(below(self.world.scenario.nodes * 3)).await;
        }
        self.confirm().await;
    }

    async fn unlock(&self) {
        let wal = self.wal;
        self.world.etcd(move |etcd| (etcd.lock.0 == wal).then(|| etcd.lock.1 = 0)).await;
        self.is_changing.set(false);
        self.confirmed.notify();
    }

    fn next_image(&self) -> Image {
        let mut image = Image::clone(&self.image());
        (image.previous, image.id) = (image.id, (image.id.0 + 1, below(1 << 30)));
        image
    }

    async fn append(&self, image: Image) -> bool {
        let (image, first_kept) = (Rc::new(image), self.image().id.0.saturating_sub(ENTRIES_KEPT));
        let entry = Rc::clone(&image);
        let put = move |store: &mut Store| {
            store.entries.insert(entry.id, Rc::clone(&entry));
            store.entries.retain(|id, _| id.0 >= first_kept);
        };
        self.world.store(put).await;
        self.advance_head(&image).await
    }

    /// A conflict ends the incarnation, because an attempt whose response was lost may have
    /// succeeded. So this returns false only with a planted mistake.
    async fn advance_head(&self, entry: &Image) -> bool {
        let (id, previous, wal) = (entry.id, entry.previous, self.wal);
        let swap = move |world: &World| {
            let state = world.etcd.borrow().state;
            if state == previous || (Mistake::TrustTheLock.is_planted() && state.0 == id.0) {
                let before = world.committed_image();
                world.etcd.borrow_mut().state = id;
                world.audit_entry(wal, &before);
            }
            world.etcd.borrow().state
        };
        let head = self.world.persist(self.world.etcd_process.get(), swap).await;
        if head != id && !Mistake::TakeConflictForFailure.is_planted() {
            return self.end().await;
        }
        self.catch_up(head).await;
        head == id
    }
}
