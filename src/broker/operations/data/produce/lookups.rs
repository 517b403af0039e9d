//! What the checks of a batch cannot decide alone in a cluster: a schema id that is not cached, or
//! a target of scheduled records that another broker may just have created.
//!
//! The checks never wait. They record what they lack, and the batch is checked again after the
//! lookup, while the connection's next request waits.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use highwater_env::{Step, off_thread};
use parking_lot::Mutex;

use super::schema_cache::SchemaKey;
use super::schemas::Registration;
use super::{
    AppendResult, ListedRecordErrors, Produce, ProduceError, Produced, Unchecked, append_blocking,
};
use crate::data::DataPlane;

/// The most schema ids that one request looks up. The producer's retry finds them in the cache.
const SCHEMAS_MAX: usize = 1_000;
/// The most lookups of one request: for the targets, for their schemas, and for expired entries.
const ROUNDS_MAX: usize = 3;

#[derive(Debug, Default)]
pub(super) struct Lookups(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    wanted_schemas: HashSet<SchemaKey>,
    schemas: HashMap<SchemaKey, Registration>,
    /// The image has everything that was committed before the request.
    is_image_current: bool,
    /// The batch that is being checked lacks something.
    is_lacking: bool,
}

impl Lookups {
    /// Returns `None`, and records the need, if the controller has not been asked.
    pub(super) fn schema(&self, key: SchemaKey) -> Option<Registration> {
        let mut state = self.0.lock();
        let known = state.schemas.get(&key).copied();
        state.is_lacking |= known.is_none();
        if known.is_none() && state.wanted_schemas.len() + state.schemas.len() < SCHEMAS_MAX {
            state.wanted_schemas.insert(key);
        }
        known
    }

    /// Records that a refusal holds only if the image is current.
    pub(super) fn need_current_image(&self) {
        let mut state = self.0.lock();
        state.is_lacking |= !state.is_image_current;
    }

    /// Replaces the result of a batch's checks if they have lacked something. After the last round
    /// the error is KAFKA_STORAGE_ERROR, which producers retry.
    pub(super) fn settle(&self, checked: Result<(), ProduceError>) -> Result<(), ProduceError> {
        if !std::mem::take(&mut self.0.lock().is_lacking) {
            return checked;
        }
        Err(Unchecked::Lookups.into())
    }
}

impl DataPlane {
    /// Responds, after checking again the batches that need a lookup.
    pub(super) fn respond_after_lookups(
        self: &Arc<Self>,
        request: Produce,
        appends: Vec<AppendResult>,
    ) -> Step<Produced> {
        if !self.persistence.can_be_deposed() || !appends.iter().any(needs_lookup) {
            return self.respond_after_removals(request, appends);
        }
        let this = Arc::clone(self);
        Step::serial(async move {
            let mut request = request;
            let mut appends = appends;
            let lookups = Arc::<Lookups>::default();
            request.batches.iter_mut().for_each(|batch| batch.lookups = Some(Arc::clone(&lookups)));
            // The first round only confirms the image, and collects the schema ids.
            for _ in 0..=ROUNDS_MAX {
                this.look_up(&lookups).await;
                let this = Arc::clone(&this);
                (request, appends) = off_thread(move || this.check_again(request, appends)).await;
                if !appends.iter().any(needs_lookup) {
                    break;
                }
            }
            this.respond_after_removals(request, appends)
        })
    }

    async fn look_up(&self, lookups: &Lookups) {
        let Some(cache) = &self.schema_cache else { return };
        let keys: Vec<_> = lookups.0.lock().wanted_schemas.drain().collect();
        if keys.is_empty() {
            let is_confirmed = match self.persistence.confirm_leadership() {
                Some(confirmed) => confirmed.await.is_ok(),
                None => true,
            };
            lookups.0.lock().is_image_current = is_confirmed;
        } else {
            let results = cache.look_up(keys).await;
            lookups.0.lock().schemas.extend(results);
        }
    }

    /// Blocks.
    fn check_again(
        &self,
        request: Produce,
        mut appends: Vec<AppendResult>,
    ) -> (Produce, Vec<AppendResult>) {
        let now = self.env.clock.wall();
        let mut listed = ListedRecordErrors::default();
        for (batch, append) in request.batches.iter().zip(&mut appends) {
            if needs_lookup(append) {
                *append = listed.limit(append_blocking(self, batch, &request, now));
            }
        }
        (request, appends)
    }
}

fn needs_lookup(append: &AppendResult) -> bool {
    matches!(append, Err(ProduceError::Unchecked(Unchecked::Lookups)))
}
