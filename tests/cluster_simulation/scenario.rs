//! One run: its parameters, its faults, and the checks after they have ended.

use std::cell::{Cell, OnceCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;

use crate::broker::Broker;
use crate::log::{CLIENT, Record, Value};
use crate::metadata::{COMPACTED, COORDINATOR_LOG, Image, PLAIN, PartitionId, TRANSACTIONAL};
use crate::oracle::{Invariant, Violation};
use crate::scheduler::{self, OUTSIDE, Time, below, now, one_of, pick, sleep, spawn};
use crate::world::{DELAY_MAX, LEASE, World};

/// Each seed draws its own mix, since a fault that is always frequent hides the others.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    pub nodes: usize,
    pub faults_end: Time,
    pub late_per_mille: usize,
    pub slow_per_mille: usize,
    pub lost_per_mille: usize,
    pub stalls_per_mille: usize,
    pub late_markers_per_mille: usize,
    pub wal_interval: Time,
    pub deletion_delay: Time,
    /// The rest are the limits of random waits.
    pub fault_interval: Time,
    pub reassignment_interval: Time,
    pub command_interval: Time,
    pub chore_interval: Time,
    pub client_pause: Time,
    pub watch_lag: Time,
    pub shutdown_time: Time,
    pub audits_every_step: bool,
}

impl Scenario {
    pub fn random() -> Self {
        Self {
            nodes: one_of([2, 3, 3, 4]),
            faults_end: 1_500,
            late_per_mille: one_of([0, 3, 10, 30]),
            slow_per_mille: one_of([30, 60, 150]),
            lost_per_mille: one_of([0, 5, 25]),
            stalls_per_mille: one_of([0, 0, 5, 15]),
            late_markers_per_mille: one_of([0, 0, 200]),
            wal_interval: one_of([1, 6]),
            deletion_delay: one_of([0, 0, 60]),
            fault_interval: one_of([120, 300, 2_000]),
            reassignment_interval: one_of([40, 200, 2_000]),
            command_interval: one_of([60, 400]),
            chore_interval: one_of([60, 200]),
            client_pause: one_of([30, 150]),
            watch_lag: one_of([30, 300]),
            shutdown_time: one_of([60, 800]),
            audits_every_step: true,
        }
    }

    /// Only the faults of [`large_cluster`], and audits only of new records and at the end.
    pub fn large() -> Self {
        let (nodes, faults_end, chore_interval) = (100, 0, 3_000);
        let (watch_lag, audits_every_step) = (400, false);
        Self { nodes, faults_end, chore_interval, watch_lag, audits_every_step, ..Self::random() }
    }
}

/// Returns the first violation.
pub fn run(
    seed: u64,
    scenario: fn() -> Scenario,
    script: impl AsyncFnOnce(&Rc<World>) + 'static,
) -> Option<Violation> {
    let slot = Rc::new(OnceCell::new());
    let shared = Rc::clone(&slot);
    scheduler::run(seed, async move {
        let is_traced = std::env::var_os("SIMULATION_SEED").is_some();
        let world = shared.get_or_init(|| Rc::new(World::new(scenario(), is_traced)));
        world.trace(format_args!("{:?}", world.scenario));
        spawn(OUTSIDE, 0, restart_brokers(Rc::clone(world)));
        script(world).await;
        scheduler::stop();
    });
    let world = slot.get()?;
    // The brokers refer to the world.
    world.brokers.take();
    world.ledger.take().violation
}

/// A few brokers and partitions, with every kind of client and fault.
pub async fn small_cluster(world: &Rc<World>) {
    let limit = world.scenario.faults_end + 5_000;
    spawn(OUTSIDE, 0, inject_faults(Rc::clone(world)));
    let topics = [(COORDINATOR_LOG.0, 1), (TRANSACTIONAL, 2), (COMPACTED, 1), (PLAIN, 2)];
    let topics = topics
        .map(|(topic, count)| (topic, Vec::from_iter((0..count).map(|_| world.random_replicas()))));
    let this = || Rc::clone(world);
    let create =
        move |image: &mut Image| topics.iter().for_each(|(id, it)| image.create_topic(*id, it));
    let creator = this();
    let clients: [Pin<Box<dyn Future<Output = ()>>>; _] = [
        Box::pin(async move { creator.administer(create).await }),
        Box::pin(this().produce((PLAIN, 0))),
        Box::pin(this().produce((PLAIN, 1))),
        Box::pin(this().produce((COMPACTED, 0))),
        Box::pin(this().transact()),
        Box::pin(this().consume()),
        Box::pin(this().replace_topics()),
        Box::pin(this().reassign()),
        Box::pin(this().audit_recovery()),
        Box::pin(this().audit_exports()),
    ];
    let unfinished = Rc::new(Cell::new(clients.len()));
    for client in clients {
        let unfinished = Rc::clone(&unfinished);
        spawn(OUTSIDE, 0, async move {
            client.await;
            unfinished.update(|count| count - 1);
        });
    }
    sleep(world.scenario.faults_end + DELAY_MAX).await;
    let waiting = || (unfinished.get() > 0).then(|| format!("{} clients wait", unfinished.get()));
    await_absence(world, Invariant::Liveness, limit, waiting).await;
    settle(world, limit).await;
}

/// 100 brokers and 1,000,000 partitions, of which every `stride`th has records. The oldest broker
/// crashes and returns between two rounds of writes.
pub async fn large_cluster(world: &Rc<World>, stride: usize) {
    const LIMIT: Time = 100_000;
    await_absence(world, Invariant::Liveness, LIMIT, || find_unsettled(world)).await;
    let replicas = Rc::new(Vec::from_iter((0..1_000_000).map(|_| world.random_replicas())));
    let create = move |image: &mut Image| {
        (PLAIN..).zip(replicas.chunks(100)).for_each(|(topic, it)| image.create_topic(topic, it));
    };
    world.administer(create).await;
    let image = world.committed_image();
    assert_eq!((image.live.len(), image.partitions().count()), (100, 1_000_000));
    let written = Vec::from_iter(image.partitions().map(|(id, _)| id).step_by(stride));
    for sequence in 0..2 {
        let record = Record::new(CLIENT, sequence, Value::Data { key: 0 });
        let unwritten = || write_to_all(world, &written, record);
        await_absence(world, Invariant::Liveness, LIMIT, unwritten).await;
        if sequence == 0 {
            scheduler::kill(image.brokers[&image.live[0]].wal);
        }
    }
    settle(world, LIMIT).await;
}

/// Sends `record` to the partitions that have not acknowledged it, and describes one of them.
fn write_to_all(world: &Rc<World>, ids: &[PartitionId], record: Record) -> Option<String> {
    let (image, mut by_wal) = (world.committed_image(), BTreeMap::<_, Vec<_>>::new());
    for id in ids.iter().filter(|id| world.history(**id, |it| it.bounds().end) <= record.sequence) {
        by_wal.entry(image.wal_of(&image.partition(*id)?)).or_default().push(*id);
    }
    let pending = by_wal.values().next().map(|ids| format!("{:?} is not written", ids[0]));
    for broker in world.running() {
        let ids = by_wal.remove(&Some(broker.wal)).unwrap_or_default();
        broker.spawn(async move |broker| {
            let partitions = ids.into_iter().filter_map(|id| broker.find(id));
            let appended = partitions.filter_map(|it| Some((broker.append_to(&it, record)?, it)));
            for (record, partition) in appended.collect::<Vec<_>>() {
                broker.acknowledge(&partition, record).await;
            }
        });
    }
    pending
}

async fn settle(world: &World, limit: Time) {
    await_absence(world, Invariant::Liveness, limit, || find_unsettled(world)).await;
    // Summaries go on replacing each other, so there is always some new garbage.
    let garbage = world.garbage();
    let remaining = || world.garbage().intersection(&garbage).next().cloned();
    await_absence(world, Invariant::NoGarbage, limit, remaining).await;
    world.audit(world.committed_image().partitions().map(|(id, _)| id));
}

fn find_unsettled(world: &World) -> Option<String> {
    let image = world.committed_image();
    let live = world.running().iter().filter(|it| it.is_live_in(&image)).count();
    let is_settled = live == world.scenario.nodes && image.unsettled.is_empty();
    (!is_settled).then(|| format!("{live} brokers, unsettled: {:?}", image.unsettled.first()))
}

/// Waits until `find` finds no defect, which must happen by the time `limit`.
async fn await_absence(
    world: &World,
    invariant: Invariant,
    limit: Time,
    find: impl Fn() -> Option<String>,
) {
    while let Some(defect) = find() {
        if now() > limit {
            return world.violate(invariant, defect);
        }
        sleep(world.scenario.nodes * 10).await;
    }
}

async fn restart_brokers(world: Rc<World>) {
    loop {
        let running = world.running();
        let is_down =
            |node: &usize| running.iter().all(|it| it.node != *node || it.has_ended.get());
        let down = (0..world.scenario.nodes).filter(is_down);
        down.filter(|_| now() == 0 || below(2) == 0).for_each(|node| Broker::start(&world, node));
        sleep(1 + below(2 * LEASE)).await;
    }
}

async fn restart(world: Rc<World>, node: usize) {
    Broker::start(&world, node);
}

async fn inject_faults(world: Rc<World>) {
    loop {
        sleep(below(world.scenario.fault_interval)).await;
        let Some(left) = world.scenario.faults_end.checked_sub(now()) else { return };
        let Some(broker) = pick(&world.running()) else { continue };
        let (wal, duration) = (broker.wal, below(one_of([2, 10]) * LEASE).min(left));
        let service = one_of([world.etcd_process.get(), world.store_process]);
        let (from, to) = one_of([(wal, service), (service, wal)]);
        let faults: [(usize, &str, &dyn Fn()); _] = [
            (5, "crash", &|| scheduler::kill(wal)),
            (8, "pause", &|| scheduler::pause(wal, duration)),
            (2, "planned stop", &|| broker.is_stopping.set(true)),
            (4, "second incarnation", &|| Broker::start(&world, broker.node)),
            (5, "early lease expiry", &|| {
                let etcd = &mut *world.etcd.borrow_mut();
                (_, etcd.lock.1) = (etcd.live.remove(&broker.node), 0);
            }),
            (4, "one-way cut", &|| world.cuts.borrow_mut().push((from, to, now() + duration))),
            (3, "replacement of a broker without a store", &|| {
                world.cuts.borrow_mut().push((wal, world.store_process, now() + duration));
                spawn(OUTSIDE, LEASE / 2, restart(Rc::clone(&world), broker.node));
            }),
            (2, "outage", &|| scheduler::pause(service, duration / 3)),
            (1, "loss of etcd", &|| world.lose_etcd()),
        ];
        let weighted = faults.iter().flat_map(|it| std::iter::repeat_n(it, it.0));
        let Some((_, name, inject)) = pick(&Vec::from_iter(weighted)) else { continue };
        world.trace(format_args!("fault: {name}; WAL {wal}, {duration} ticks, {from} to {to}"));
        inject();
    }
}
