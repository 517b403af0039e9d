//! The transaction coordinator, and the markers that it sends to the leaders.
//!
//! The client's record `n` in the coordinators' log prepares transaction `n`, and the coordinator's
//! record `n` completes it. The producer epoch stays the same, as in transactions of version 1, so
//! a marker that arrives late would end the next transaction. Three checks prevent that: of the
//! coordinator epoch, of the leader epoch, and of the order of a sender's connections (links).

use std::rc::Rc;

use crate::broker::Broker;
use crate::log::{CLIENT, COORDINATOR, Record, Value};
use crate::metadata::{COORDINATOR_LOG, PartitionId, TRANSACTIONAL, WalId};
use crate::mistakes::Mistake;
use crate::scheduler::{OUTSIDE, below, kill, sleep, spawn};
use crate::world::DELAY_MAX;

pub const PARTICIPANTS: [PartitionId; 2] = [(TRANSACTIONAL, 0), (TRANSACTIONAL, 1)];

#[derive(Clone, Copy)]
struct MarkerRequest {
    partition: PartitionId,
    leader_epoch: usize,
    coordinator_epoch: usize,
    transaction: usize,
    sender: WalId,
    link: usize,
}

impl Broker {
    pub async fn coordinate(self: Rc<Self>) {
        let log = loop {
            match self.find(COORDINATOR_LOG) {
                Some(log) => break log,
                None => sleep(20).await,
            }
        };
        let mut link = 0;
        for transaction in log.confirmed_sequences(COORDINATOR).. {
            self.confirmed.until(|| log.confirmed_sequences(CLIENT) > transaction).await;
            for partition in PARTICIPANTS {
                self.step(5).await;
                while self.send_marker(partition, log.epoch, transaction, link).await.is_none() {
                    link += 1;
                    sleep(5).await;
                }
            }
            let completion = Record::new(COORDINATOR, transaction, Value::Data { key: 0 });
            if let Some(record) = self.append_to(&log, completion) {
                self.acknowledge(&log, record).await;
            }
        }
    }

    async fn send_marker(
        &self,
        partition: PartitionId,
        coordinator_epoch: usize,
        transaction: usize,
        link: usize,
    ) -> Option<()> {
        let (image, sender) = (self.image(), self.wal);
        let state = image.partition(partition)?;
        let (wal, leader_epoch) = (image.live_wal(state.leader?)?, state.epoch);
        let leader = self.world.brokers.borrow().iter().find(|it| it.wal == wal).cloned()?;
        let request =
            MarkerRequest { partition, leader_epoch, coordinator_epoch, transaction, sender, link };
        self.world.call(leader, async move |leader| leader.write_marker(request).await).await
    }

    /// Holds a marker back, sometimes until its sender has crashed, or its partition has moved away
    /// and returned.
    async fn delay_marker(&self, id: PartitionId, sender: WalId) {
        let world = &self.world;
        match below(3) {
            0 => kill(sender),
            1 => {
                Rc::clone(world).move_all_to((self.node + 1) % world.scenario.nodes).await;
                sleep(DELAY_MAX / 2).await;
                spawn(OUTSIDE, 0, Rc::clone(world).move_all_to(self.node));
                while world.has_faults() && self.find(id).is_none() {
                    sleep(2).await;
                }
                return;
            }
            _ => {}
        }
        sleep(below(DELAY_MAX)).await;
    }

    async fn write_marker(&self, request: MarkerRequest) -> Option<()> {
        let MarkerRequest { coordinator_epoch, link, .. } = request;
        if self.world.has_faults() && below(1_000) < self.world.scenario.late_markers_per_mille {
            self.delay_marker(request.partition, request.sender).await;
        }
        let partition = self.find(request.partition)?;
        let last = partition.log.borrow().records_of(COORDINATOR).next().map(|it| it.value);
        let is_deposed =
            matches!(last, Some(Value::Marker { coordinator_epoch: it }) if it > coordinator_epoch);
        let newest_link = self.state.borrow().links.get(&request.sender).copied();
        if (is_deposed && !Mistake::MarkerWithoutCoordinatorEpoch.is_planted())
            || (newest_link > Some(link) && !Mistake::MarkerWithoutLink.is_planted())
            || (request.leader_epoch != partition.epoch
                && !Mistake::MarkerWithoutLeaderEpoch.is_planted())
        {
            return None;
        }
        self.state.borrow_mut().links.insert(request.sender, link);
        let marker = Value::Marker { coordinator_epoch };
        let record =
            self.append_to(&partition, Record::new(COORDINATOR, request.transaction, marker))?;
        self.acknowledge(&partition, record).await;
        Some(())
    }
}
