//! The schema ids that the controller has confirmed, on the other brokers of a cluster.
//!
//! Only registered ids are cached, so a new schema is accepted at once. A deletion is acknowledged
//! when each cache has been emptied or has expired. A cache in use is refreshed in the background,
//! and its entries outlast a failover of the controller.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use highwater_broker_partitions::context::Context;
use highwater_broker_peers::router::Router;
use highwater_broker_peers::{Routes, peer_requests};
use highwater_env::{self as env, BytePermit, Clock, Pool, Step};
use highwater_metadata::Image;
use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_records::schema_id::{Guid, SchemaId};
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, Uuid};
use parking_lot::Mutex;

use super::schemas::Registration;
use crate::data::DataPlane;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// The longest that a deletion waits for a broker that is cut off from the controller.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Further ids are looked up for each request, until entries have expired.
const ENTRIES_MAX: usize = 10_000;
/// An upper bound, with the longest topic name.
const ENTRY_BYTES: usize = 400;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct SchemaKey {
    pub(super) id: SchemaId,
    pub(super) subject: Option<String>,
}

wire_structs! {
    struct NumberKey {
        id: i32,
        subject: Option<String>,
    }

    /// To the controller. The response has a [`Registration`] for each key.
    struct LookUpSchemas {
        keys: Vec<NumberKey>,
    }

    struct GuidKey {
        guid: Uuid,
        subject: Option<String>,
    }

    struct LookUpGuids {
        keys: Vec<GuidKey>,
    }

    /// From the controller, after a deletion.
    struct ForgetSchemas {}

    /// To the controller. Only the registries understand it.
    struct CallRegistry {
        body: Bytes,
    }
}

peer_requests! {
    220 LookUpSchemas -> Vec<i8>;
    223 LookUpGuids -> Vec<i8>;
    221 ForgetSchemas -> bool;
    222 CallRegistry -> Option<Bytes>;
}

impl DataPlane {
    pub fn add_routes(self: &Arc<Self>, routes: &mut Routes) {
        routes.add(self, |this, _, CallRegistry { body }| match this.schema_ids.get() {
            Some(registry) if this.partitions.is_controller() => Step::Later(registry.serve(body)),
            _ => Step::Now(None),
        });
        routes.add(self, |this, _, LookUpSchemas { keys }| {
            let keys = keys.into_iter().map(|key| (SchemaId::Number(key.id), key.subject));
            Step::Now(this.registration_codes(keys))
        });
        routes.add(self, |this, _, LookUpGuids { keys }| {
            let keys = keys
                .into_iter()
                .map(|key| (SchemaId::Guid(Guid(key.guid.to_bytes())), key.subject));
            Step::Now(this.registration_codes(keys))
        });
        routes.add(self, |this, _, ForgetSchemas {}| {
            this.schema_cache.iter().for_each(|cache| cache.state.lock().clear());
            Step::Now(true)
        });
    }

    /// Returns once no broker can accept an id that it has cached before.
    pub async fn forget_schemas(&self) {
        let Some(cache) = &self.schema_cache else { return };
        let brokers = Vec::from_iter(self.metadata.image().brokers.keys().copied());
        let emptied = join_all(brokers.into_iter().map(|id| self.empty_cache_of(id, cache)));
        let _ = cache.clock.timeout(AGE_MAX, emptied).await;
    }

    async fn empty_cache_of(&self, id: BrokerId, cache: &SchemaCache) {
        while self.metadata.image().broker(id).is_some_and(|broker| !broker.fenced)
            && cache.router.call(id, ForgetSchemas {}).await.is_err()
        {
            cache.clock.sleep(RETRY_BACKOFF).await;
        }
    }

    fn registration_codes(
        &self,
        keys: impl Iterator<Item = (SchemaId, Option<String>)>,
    ) -> Vec<i8> {
        keys.map(|(id, subject)| match self.partitions.is_controller() {
            true => Registration::of(self, id, subject.as_deref()) as i8,
            false => Registration::NotLoaded as i8,
        })
        .collect()
    }
}

#[derive(Debug)]
pub(crate) struct SchemaCache {
    router: Arc<Router>,
    clock: Arc<dyn Clock>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    /// The monotonic time at which each id was requested.
    confirmed: HashMap<SchemaKey, Duration>,
    next_refresh: Duration,
    /// Counts the deletions. A response that crosses one is not cached.
    generation: u64,
    memory: BytePermit,
}

impl SchemaCache {
    /// Returns `None` on a single node.
    pub fn new(context: &Context) -> Option<Arc<Self>> {
        let can_move = context.partitions.deployment.leaders_can_move();
        let router = can_move.then(|| Arc::clone(&context.router))?;
        let clock = Arc::clone(&context.env.clock);
        let memory = context.budget.pool(Pool::Schemas).empty_permit();
        let state = State {
            confirmed: HashMap::new(),
            next_refresh: Duration::ZERO,
            generation: 0,
            memory,
        };
        let cache = Arc::new(Self { router, clock, state: Mutex::new(state) });
        let subscribed = Arc::downgrade(&cache);
        context.metadata.subscribe(Box::new(move |old, new| {
            let id = |image: &Image| image.topic(SCHEMAS_TOPIC).map(|topic| topic.id);
            if let Some(cache) = subscribed.upgrade()
                && id(old) != id(new)
            {
                cache.state.lock().clear();
            }
        }));
        Some(cache)
    }

    /// True if `key` was registered recently. Never waits.
    pub(super) fn contains(self: &Arc<Self>, key: &SchemaKey) -> bool {
        let now = self.clock.monotonic();
        let mut state = self.state.lock();
        let Some(age) = state.confirmed.get(key).map(|at| now.saturating_sub(*at)) else {
            return false;
        };
        if age >= REFRESH_INTERVAL && now >= state.next_refresh {
            state.next_refresh = now + REFRESH_INTERVAL;
            let this = Arc::clone(self);
            let keys = state.confirmed.keys().cloned().collect();
            // Detached: it ends with the timeout of its call.
            drop(env::spawn(async move { drop(this.look_up(keys).await) }));
        }
        age < AGE_MAX
    }

    /// Asks the controller, and updates the cache.
    pub(super) async fn look_up(&self, keys: Vec<SchemaKey>) -> Vec<(SchemaKey, Registration)> {
        let requested = self.clock.monotonic();
        let generation = self.state.lock().generation;
        let results = self.call_controller(keys).await;
        let mut state = self.state.lock();
        if state.generation == generation {
            state.update(&results, requested);
        }
        results
    }

    async fn call_controller(&self, keys: Vec<SchemaKey>) -> Vec<(SchemaKey, Registration)> {
        let mut numbers = LookUpSchemas::default();
        let mut guids = LookUpGuids::default();
        for SchemaKey { id, subject } in keys.iter().cloned() {
            match id {
                SchemaId::Number(id) => numbers.keys.push(NumberKey { id, subject }),
                SchemaId::Guid(Guid(bytes)) => {
                    guids.keys.push(GuidKey { guid: Uuid::from_bytes(bytes), subject });
                }
            }
        }
        let mut of_numbers = Vec::new().into_iter();
        let mut of_guids = Vec::new().into_iter();
        if !numbers.keys.is_empty() {
            of_numbers = self.router.call_controller(numbers).await.unwrap_or_default().into_iter();
        }
        if !guids.keys.is_empty() {
            of_guids = self.router.call_controller(guids).await.unwrap_or_default().into_iter();
        }
        let results = keys.into_iter().map(|key| {
            let code = match key.id {
                SchemaId::Number(_) => of_numbers.next(),
                SchemaId::Guid(_) => of_guids.next(),
            };
            (key, code.map_or(Registration::NotLoaded, Registration::from_code))
        });
        results.collect()
    }
}

impl State {
    fn clear(&mut self) {
        self.generation += 1;
        self.confirmed = HashMap::new();
        self.memory.resize(0);
    }

    fn update(&mut self, results: &[(SchemaKey, Registration)], requested: Duration) {
        self.confirmed.retain(|_, at| requested.saturating_sub(*at) < AGE_MAX);
        for (key, registration) in results {
            let has_room = self.confirmed.len() < ENTRIES_MAX || self.confirmed.contains_key(key);
            match registration {
                Registration::Registered if has_room => {
                    self.confirmed.insert(key.clone(), requested);
                }
                Registration::Registered | Registration::NotLoaded => {}
                Registration::Unregistered | Registration::Disabled => {
                    self.confirmed.remove(key);
                }
            }
        }
        self.memory.resize(self.confirmed.len() * ENTRY_BYTES);
    }
}
