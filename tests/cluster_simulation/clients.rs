//! The clients, and the operator's changes of topics. Each runs until the faults have ended and a
//! request has succeeded after that.

use std::cell::Cell;
use std::rc::Rc;

use crate::broker::Broker;
use crate::coordinator::PARTICIPANTS;
use crate::log::{CLIENT, IN_FLIGHT_MAX, KEYS, Record, Value};
use crate::metadata::{COMPACTED, COORDINATOR_LOG, Image, Node, PLAIN, PartitionId, TopicId};
use crate::oracle::Invariant;
use crate::scheduler::{OUTSIDE, below, is_alive, now, pick, sleep, spawn};
use crate::world::World;

impl World {
    pub fn running(&self) -> Vec<Rc<Broker>> {
        self.brokers.borrow_mut().retain(|it| is_alive(it.wal));
        self.brokers.borrow().clone()
    }

    pub fn has_faults(&self) -> bool {
        now() < self.scenario.faults_end
    }

    /// Repeats a request until it succeeds, at any broker that believes that it leads. Returns
    /// `None` once the topic is being deleted.
    async fn at_leader<T: 'static>(
        self: &Rc<Self>,
        id: PartitionId,
        request: impl AsyncFnOnce(Rc<Broker>) -> Option<T> + Clone + 'static,
    ) -> Option<T> {
        while !self.ledger.borrow().deleted.contains(&id.0) {
            let mut leaders = self.running();
            leaders.retain(|it| it.find(id).is_some());
            if let Some(leader) = pick(&leaders)
                && let Some(response) = self.call(leader, request.clone()).await
            {
                return Some(response);
            }
            sleep(1 + below(20)).await;
        }
        None
    }

    /// Repeats a change, at any broker, until it is committed.
    pub async fn administer(self: &Rc<Self>, change: impl Fn(&mut Image) + Clone + 'static) {
        let is_done = Rc::new(Cell::new(false));
        let mut backoff = 20;
        while !is_done.get() {
            let (change, is_done, mut brokers) =
                (change.clone(), Rc::clone(&is_done), self.running());
            brokers.retain(|it| it.is_live_in(&it.image()));
            let request = async move |broker: Rc<Broker>| {
                let is_due = |image: &Image| broker.is_live_in(image) && !is_done.get();
                let changed = broker.change(|image| is_due(image).then(|| change(image))).await;
                changed.map(|()| is_done.set(true))
            };
            if let Some(broker) = pick(&brokers) {
                self.call(broker, request).await;
            }
            sleep(below(backoff)).await;
            backoff = (2 * backoff).min(200);
        }
    }

    pub fn random_replicas(&self) -> [Node; 2] {
        [below(self.scenario.nodes), below(self.scenario.nodes)]
    }

    pub async fn create_topic(self: &Rc<Self>, topic: TopicId, partitions: usize) {
        let replicas = Vec::from_iter((0..partitions).map(|_| self.random_replicas()));
        self.administer(move |image| image.create_topic(topic, &replicas)).await;
    }

    pub async fn send_records(
        self: &Rc<Self>,
        id: PartitionId,
        records: Vec<Record>,
    ) -> Option<()> {
        let first = records[0];
        if !self.at_leader(id, async move |it| it.produce(id, &records).await).await? {
            self.violate(Invariant::Idempotence, format!("{id:?}: refused from {first:?} on"));
        }
        Some(())
    }

    /// An idempotent producer with up to five requests in flight.
    pub async fn produce(self: Rc<Self>, id: PartitionId) {
        let (mut sequences, mut is_last) = (0.., false);
        let record = |sequence| match below(KEYS) {
            key if id.0 == COMPACTED && below(3) == 0 => {
                Record::new(CLIENT, sequence, Value::Tombstone { key })
            }
            key => Record::new(CLIENT, sequence, Value::Data { key }),
        };
        while !is_last {
            is_last = !self.has_faults();
            let records = sequences.by_ref().take(1 + below(IN_FLIGHT_MAX)).map(record).collect();
            is_last |= self.send_records(id, records).await.is_none();
            sleep(below(self.scenario.client_pause)).await;
        }
    }

    pub async fn transact(self: Rc<Self>) {
        for transaction in 0.. {
            let record = Record::new(CLIENT, transaction, Value::Data { key: 0 });
            for id in PARTICIPANTS.into_iter().chain([COORDINATOR_LOG]) {
                self.send_records(id, vec![record]).await;
            }
            while self.list_offsets(COORDINATOR_LOG).await <= Some(transaction) {
                sleep(10).await;
            }
            if !self.has_faults() {
                return;
            }
        }
    }

    /// Fetches, lists offsets and deletes records.
    pub async fn consume(self: Rc<Self>) {
        while self.has_faults() {
            sleep(below(self.scenario.client_pause)).await;
            let ids = Vec::from_iter(self.ledger.borrow().histories.keys().copied());
            let Some(id) = pick(&ids) else { continue };
            match below(4) {
                0 if id.0 >= PLAIN => {
                    let start = self.at_leader(id, async move |it| it.delete_records(id).await);
                    let start = start.await.unwrap_or_default();
                    self.history(id, |it| it.start_acknowledged = it.start_acknowledged.max(start));
                    self.audit([id]);
                }
                1 => drop(self.at_leader(id, async move |it| it.fetch(id)).await),
                _ => drop(self.list_offsets(id).await),
            }
        }
    }

    /// Returns how many records the coordinator has written.
    async fn list_offsets(self: &Rc<Self>, id: PartitionId) -> Option<usize> {
        let request = async move |broker: Rc<Broker>| {
            let known = broker.world.history(id, |it| it.bounds());
            let (told, completed) = broker.list_offsets(id).await?;
            if told.start < known.start || told.end < known.end {
                broker
                    .world
                    .violate(Invariant::Freshness, format!("{id:?}: {told:?} after {known:?}"));
            }
            Some(completed)
        };
        self.at_leader(id, request).await
    }

    /// Creates, writes and deletes one topic after another.
    pub async fn replace_topics(self: Rc<Self>) {
        for topic in (PLAIN + 1..).take_while(|_| self.has_faults()) {
            self.create_topic(topic, 1).await;
            spawn(OUTSIDE, 0, Rc::clone(&self).produce((topic, 0)));
            sleep(below(600)).await;
            self.ledger.borrow_mut().deleted.insert(topic);
            self.administer(move |image| image.delete_topic(topic)).await;
        }
    }

    pub async fn move_all_to(self: Rc<Self>, node: Node) {
        let ids = Vec::from_iter(self.committed_image().partitions().map(|(id, _)| id));
        let change = move |image: &mut Image| {
            ids.iter().for_each(|id| image.update(*id, |it| it.replicas = [node; 2]));
        };
        self.administer(change).await;
    }

    pub async fn reassign(self: Rc<Self>) {
        while self.has_faults() {
            sleep(below(self.scenario.reassignment_interval)).await;
            let ids = Vec::from_iter(self.committed_image().partitions().map(|(id, _)| id));
            let moved = ids.into_iter().filter(|_| below(2) == 0);
            let moves = Vec::from_iter(moved.map(|id| (id, self.random_replicas())));
            let change = move |image: &mut Image| {
                moves.iter().for_each(|&(id, to)| image.update(id, |it| it.replicas = to));
            };
            self.administer(change).await;
        }
    }
}
