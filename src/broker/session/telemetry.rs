//! Client telemetry (KIP-714). As in Kafka, pushing metrics needs no right.

use std::sync::Arc;

use highwater_broker_operations::telemetry::{
    Assignment, ClientIdentity, Push, Subscriptions, Telemetry, TelemetryError, TelemetryStats,
};
use highwater_observe::debug;
use highwater_security::acl::{Operation, Resource};
use highwater_types::Uuid;

use super::Session;
use crate::session::Denied;
use crate::{Step, off_thread};

impl Session {
    pub fn has_telemetry_subscriptions(&self) -> bool {
        !self.broker().telemetry.subscriptions().is_empty()
    }

    /// Returns what the caller should push.
    pub fn subscribe_telemetry(
        &self,
        client_id: &str,
        instance_id: Uuid,
    ) -> Step<Result<Assignment, TelemetryError>> {
        self.run_telemetry(client_id, move |telemetry, client| {
            telemetry.subscribe(instance_id, client)
        })
    }

    pub fn push_telemetry(&self, client_id: &str, push: Push) -> Step<Result<(), TelemetryError>> {
        self.run_telemetry(client_id, move |telemetry, client| telemetry.push(&push, client))
    }

    /// For `/metrics`, where ACLs hide nothing. Blocks briefly.
    pub fn telemetry_stats(&self) -> TelemetryStats {
        self.broker().telemetry.stats()
    }

    /// The subscriptions and what clients have pushed. Blocks briefly.
    pub fn describe_telemetry(&self) -> Result<(Arc<Subscriptions>, TelemetryStats), Denied> {
        self.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;
        Ok((self.broker().telemetry.subscriptions(), self.telemetry_stats()))
    }

    /// Runs `operation` on the blocking pool.
    fn run_telemetry<T: Send + 'static>(
        &self,
        client_id: &str,
        operation: impl FnOnce(&Telemetry, &ClientIdentity) -> Result<T, TelemetryError>
        + Send
        + 'static,
    ) -> Step<Result<T, TelemetryError>> {
        let (software_name, software_version) = self.inner.hints.software();
        let client = ClientIdentity {
            principal: self.caller().principal.to_string(),
            client_id: client_id.to_owned(),
            software_name,
            software_version,
            address: self.caller().address,
        };
        let broker = Arc::clone(self.broker());
        Step::serial(off_thread(move || {
            Step::Now(operation(&broker.telemetry, &client).inspect_err(|error| {
                debug!(client = %client.address, %error, "rejecting telemetry request");
            }))
        }))
    }
}
