//! Allocates producer ids from blocks that are reserved in the metadata log (Kafka's
//! `RPCProducerIdManager`).
//!
//! The unused ids of a block are discarded on restart, so no id is ever issued twice.

use std::sync::{Arc, Weak};

use highwater_coordinator::transactions::ProducerIdSource;
use highwater_env::{self as env, Step, off_thread};
use highwater_metadata::{MetadataError, MetadataStore, ProducerIdBlock};
use highwater_observe::error;
use highwater_types::ProducerId;
use parking_lot::Mutex;

use super::Coordinators;

/// Issues ids from the current block.
#[derive(Debug)]
pub(super) struct ProducerIds {
    /// Never held across I/O.
    block: Mutex<Option<ProducerIdBlock>>,
    /// Held while a new block is written, so that concurrent callers reserve only one block.
    refilling: Mutex<()>,
    store: Arc<MetadataStore>,
    this: Weak<Self>,
}

impl ProducerIdSource for ProducerIds {
    fn try_next(&self) -> Option<ProducerId> {
        let id = self.take();
        if id.is_none()
            && let Some(this) = self.this.upgrade()
        {
            // Detached: the next caller finds the new block, or triggers another attempt.
            drop(env::spawn_blocking(move || {
                if let Err(error) = this.refill() {
                    error!(%error, "failed to reserve a block of producer ids; InitProducerId fails until a retry succeeds");
                }
            }));
        }
        id
    }
}

impl ProducerIds {
    /// The first block is reserved when the first id is needed.
    pub(super) fn new(store: Arc<MetadataStore>) -> Arc<Self> {
        Arc::new_cyclic(|this| Self {
            block: Mutex::default(),
            refilling: Mutex::default(),
            store,
            this: Weak::clone(this),
        })
    }

    fn take(&self) -> Option<ProducerId> {
        take_first(&mut self.block.lock())
    }

    fn has_id(&self) -> bool {
        self.block.lock().as_ref().is_some_and(|block| block.count > 0)
    }

    /// Reserves a new block if the current one is exhausted. Blocks on the metadata log.
    fn refill(&self) -> Result<(), MetadataError> {
        let _refilling = self.refilling.lock();
        if !self.has_id() {
            let fresh = self.store.allocate_producer_ids()?;
            *self.block.lock() = Some(fresh);
        }
        Ok(())
    }

    /// Returns the next id, reserving a new block if necessary. Blocks on the metadata log.
    fn next(&self) -> Result<ProducerId, MetadataError> {
        loop {
            if let Some(id) = self.take() {
                return Ok(id);
            }
            self.refill()?;
        }
    }
}

fn take_first(block: &mut Option<ProducerIdBlock>) -> Option<ProducerId> {
    let left = block.as_mut().filter(|block| block.count > 0)?;
    let id = left.first;
    left.first = ProducerId::new(id.get() + 1);
    left.count -= 1;
    Some(id)
}

impl Coordinators {
    /// Returns true if the next producer id needs no new block.
    pub fn has_producer_id(&self) -> bool {
        self.producer_ids.has_id()
    }

    /// Passes over `count` ids and the rest of the current block. Blocks.
    pub fn skip_producer_ids(&self, count: i64) -> Result<(), MetadataError> {
        let ids = &self.producer_ids;
        let _refilling = ids.refilling.lock();
        ids.store.skip_producer_ids(count)?;
        *ids.block.lock() = None;
        Ok(())
    }

    /// Ensures that a producer id is available for the transaction coordinator, which cannot wait
    /// for an allocation.
    pub fn ensure_producer_ids(self: &Arc<Self>) -> Step<Result<(), MetadataError>> {
        if self.has_producer_id() {
            return Step::Now(Ok(()));
        }
        let ids = Arc::clone(&self.producer_ids);
        Step::later(off_thread(move || ids.refill()))
    }

    /// Returns a producer id that has never been issued.
    pub fn next_producer_id(self: &Arc<Self>) -> Step<Result<ProducerId, MetadataError>> {
        if let Some(id) = self.producer_ids.take() {
            return Step::Now(Ok(id));
        }
        let ids = Arc::clone(&self.producer_ids);
        Step::later(off_thread(move || ids.next()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_id_of_a_block_is_issued_once() {
        let mut block = Some(ProducerIdBlock { first: ProducerId::new(7), count: 2 });
        assert_eq!(take_first(&mut block), Some(ProducerId::new(7)));
        assert_eq!(take_first(&mut block), Some(ProducerId::new(8)));
        assert_eq!(take_first(&mut block), None);
    }
}
