//! Holds a request back while one of its partitions is moving to or from this broker. It is then
//! served, or told the new leader (KIP-951), instead of backing off after an error that names none.

use std::sync::Arc;

use highwater_broker_partitions::persistence::Moves;
use highwater_broker_partitions::registry::Lookup;
use highwater_env::Step;

use super::{DataPlane, Produce, ProduceBatch, Produced};

/// What a request does if one of its partitions is moving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WhileMoving {
    /// Its batch may then go to another log than the one that was looked up.
    Wait,
    Fail,
}

impl ProduceBatch {
    pub(super) fn is_moving(&self) -> bool {
        match &self.partition {
            Lookup::Open(partition) => partition.is_released(),
            Lookup::Closed(closed) => closed.is_moving(),
            Lookup::Unknown => false,
        }
    }
}

impl DataPlane {
    pub(super) fn produce_after_move(self: &Arc<Self>, mut request: Produce) -> Step<Produced> {
        let Some(Moves { mut progress, mut timeout }) = self.persistence.watch_moves() else {
            return self.produce_now(request);
        };
        let this = Arc::clone(self);
        Step::serial(async move {
            this.look_up_again(&mut request);
            // Waiting for the partitions of later rounds too would hold up the others for long.
            let mut awaited = Vec::from_iter(0..request.batches.len());
            loop {
                awaited.retain(|index| request.batches[*index].is_moving());
                if awaited.is_empty() {
                    break;
                }
                tokio::select! {
                    Ok(()) = progress.changed() => this.look_up_again(&mut request),
                    () = &mut timeout => break,
                }
            }
            this.produce_now(request)
        })
    }

    fn look_up_again(&self, request: &mut Produce) {
        for batch in &mut request.batches {
            let Some((topic, index)) = batch.partition.log_id() else { continue };
            batch.partition = self.partitions.find_by_id(topic, index);
        }
    }
}
