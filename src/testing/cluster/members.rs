//! Stops, isolates and restarts brokers, and waits until the others have reacted.

use std::collections::BTreeSet;

use highwater_app::BrokerError;

use super::{CONTROL_TIMEOUT, Progress, TestCluster, wait_for};
use crate::error::ControlError;
use crate::node::{BrokerState, ClusterBroker};
use crate::run::Run;

impl TestCluster {
    /// Shuts a broker down cleanly. Its connections are refused until it is restarted, and the
    /// other brokers lead its partitions. Does nothing if it is stopped.
    ///
    /// # Errors
    ///
    /// Fails if there is no such broker, or it cannot close its logs.
    pub fn stop(&self, id: i32) -> Result<(), ControlError> {
        let _changes = self.changes.lock();
        self.end(self.broker(id)?, Run::stop)
    }

    /// Like [`stop`](Self::stop), but as a killed process: requests in flight get no response.
    /// Acknowledged records are kept.
    ///
    /// # Errors
    ///
    /// Fails if there is no such broker.
    pub fn crash(&self, id: i32) -> Result<(), ControlError> {
        let _changes = self.changes.lock();
        self.end(self.broker(id)?, Run::crash)
    }

    /// Starts a broker again on its ports, after stopping it if necessary. It takes back the
    /// partitions of which it is the preferred leader.
    ///
    /// # Errors
    ///
    /// Fails if there is no such broker, or it cannot be stopped or started.
    pub fn restart(&self, id: i32) -> Result<(), ControlError> {
        let _changes = self.changes.lock();
        self.start_again(self.broker(id)?)
    }

    /// Cuts a broker off from the rest of the cluster, which takes over its partitions. Clients can
    /// still connect to it, but their requests get no response. Does nothing if it is isolated.
    ///
    /// # Errors
    ///
    /// Fails if there is no such broker, or it is stopped.
    pub fn isolate(&self, id: i32) -> Result<(), ControlError> {
        let _changes = self.changes.lock();
        let broker = self.broker(id)?;
        self.services.as_ref().ok_or(ControlError::SingleNode)?;
        if broker.state() == BrokerState::Stopped {
            return Err(ControlError::Stopped(id));
        }
        broker.isolate();
        self.settle()
    }

    /// Ends the isolation of a broker. It closes its connections and joins the cluster again. Does
    /// nothing if it is running.
    ///
    /// # Errors
    ///
    /// Fails if there is no such broker, or it is stopped.
    pub fn heal(&self, id: i32) -> Result<(), ControlError> {
        let _changes = self.changes.lock();
        let broker = self.broker(id)?;
        match broker.state() {
            BrokerState::Running => Ok(()),
            BrokerState::Isolated => self.start_again(broker),
            BrokerState::Stopped => Err(ControlError::Stopped(id)),
        }
    }

    fn end(
        &self,
        broker: &ClusterBroker,
        end: fn(Run) -> Result<(), BrokerError>,
    ) -> Result<(), ControlError> {
        let ended = broker.end(end);
        let settled = self.settle();
        ended?;
        settled
    }

    fn start_again(&self, broker: &ClusterBroker) -> Result<(), ControlError> {
        self.end(broker, Run::stop)?;
        broker.start_again()?;
        self.settle()?;
        if !self.clock.offset().is_zero() {
            self.catch_up();
        }
        Ok(())
    }

    /// Waits until the running brokers agree on the metadata, and serve all partitions.
    pub(super) fn settle(&self) -> Result<(), ControlError> {
        let Some(services) = &self.services else { return Ok(()) };
        services.expire_leases();
        wait_for(CONTROL_TIMEOUT, || self.settling())
    }

    fn settling(&self) -> Progress<()> {
        let is_running = |broker: &&ClusterBroker| broker.state() == BrokerState::Running;
        let running = Vec::from_iter(self.brokers.iter().filter(is_running).map(ClusterBroker::id));
        let image_of = |id: &i32| self.with_run(*id, |run| run.broker().metadata.image());
        let mut ends = BTreeSet::new();
        for id in &running {
            let image = image_of(id)?;
            let live = image.brokers.values().filter(|broker| !broker.fenced);
            if !live.map(|broker| broker.broker_id.get()).eq(running.iter().copied()) {
                return Ok(Err(format!("broker {id} does not know which brokers are running")));
            }
            if !self.with_run(*id, |run| run.broker().is_settled())? {
                return Ok(Err(format!("broker {id} does not serve its partitions")));
            }
            ends.extend([image.end_offset, image_of(id)?.end_offset]);
        }
        Ok((ends.len() <= 1).then_some(()).ok_or_else(|| "the metadata is changing".to_owned()))
    }
}
