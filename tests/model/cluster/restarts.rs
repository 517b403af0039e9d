//! Gives a cluster the restarts and the disk faults that the operations have for a single node.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_env::SeededRandom;

use super::brokers::{Brokers, Recipient};
use super::process::{Ending, Incarnation};
use crate::node::Shutdown;
use crate::support::simulated_disk::{SimulatedDisk, below};

pub struct Cluster {
    pub brokers: Brokers,
    /// The node id whose disk gets the injected faults.
    exposed: i32,
}

impl Cluster {
    pub fn new(brokers: Brokers) -> Self {
        Self { brokers, exposed: 1 }
    }

    /// Starts the absent brokers, one of them on `disk`, and waits until the cluster has settled.
    pub fn start(&mut self, disk: SimulatedDisk) {
        let mut disk = Some(disk);
        for id in self.brokers.absent() {
            let own = disk.take_if(|_| id == self.exposed);
            self.brokers.start(id, own.unwrap_or_else(SimulatedDisk::new));
        }
        self.brokers.settle();
    }

    /// Ends one broker, or all after a power cut. With `has_disk_fault`, that broker ends too.
    pub fn shut_down(&mut self, shutdown: Shutdown, has_disk_fault: bool, random: &SeededRandom) {
        if has_disk_fault {
            self.brokers.end(self.exposed, Ending::Kill);
        }
        self.exposed = 1 + below(random, self.brokers.count as usize) as i32;
        let ending = if shutdown.is_clean() { Ending::Stop } else { Ending::Kill };
        for id in 1..=self.brokers.count {
            if id == self.exposed || shutdown.loses_page_cache() {
                self.brokers.end(id, ending);
            }
        }
    }

    pub fn expect_disk_faults(&self) {
        self.brokers.disturb();
        if let Some(process) = self.brokers.processes.get(&self.exposed) {
            process.status.has_faulty_disk.store(true, Ordering::Release);
        }
    }

    pub fn run_due_jobs(&self) {
        for incarnation in self.brokers.directory.serving() {
            let _context = incarnation.runtime.enter();
            incarnation.broker.background.run_due_jobs();
        }
    }

    /// Fails as a connection would if no broker serves.
    pub fn choose(&self, recipient: Recipient) -> io::Result<Arc<Incarnation>> {
        self.brokers.choose(recipient).ok_or_else(|| {
            self.brokers.outside.gates.wait(1_000, Duration::from_millis(100));
            io::ErrorKind::ConnectionRefused.into()
        })
    }
}
