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
use highwater_env::{self as env, BytePermit, Clock, Pool};
use highwater_metadata::Image;
use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_types::BrokerId;
use highwater_types::wire::wire_structs;
use parking_lot::Mutex;

use super::schemas::Registration;
use crate::Broker;
use crate::context::Context;
use crate::peers::{PeerRequest, Routes};
use crate::router::Router;
use crate::step::Step;

const REFRESH_INTERVAL: Duration = Duration::from_secs(5);
const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// The longest that a deletion waits for a broker that is cut off from the controller.
const AGE_MAX: Duration = Duration::from_secs(60);
/// Further ids are looked up for each request, until entries have expired.
const ENTRIES_MAX: usize = 10_000;
/// An upper bound, with the longest topic name.
const ENTRY_BYTES: usize = 400;

wire_structs! {
    #[derive(Hash)]
    struct SchemaKey {
        id: i32,
        subject: Option<String>,
    }

    /// To the controller. The response has a [`Registration`] for each key.
    struct LookUpSchemas {
        keys: Vec<SchemaKey>,
    }

    /// From the controller, after a deletion.
    struct ForgetSchemas {}

    /// To the controller. Only the registries understand it.
    struct CallRegistry {
        body: Bytes,
    }
}

impl PeerRequest for LookUpSchemas {
    const KEY: i16 = 220;
    type Response = Vec<i8>;
}

impl PeerRequest for ForgetSchemas {
    const KEY: i16 = 221;
    type Response = bool;
}

impl PeerRequest for CallRegistry {
    const KEY: i16 = 222;
    type Response = Option<Bytes>;
}

pub(crate) fn add_schema_routes(routes: &mut Routes) {
    routes.add(|broker, _, CallRegistry { body }| {
        let registry = broker.data_plane.schema_ids.get();
        let registry = registry.filter(|_| broker.partitions.is_controller());
        registry.map_or(Step::Now(None), |registry| Step::Later(registry.serve(body)))
    });
    routes.add(look_up_schemas);
    routes.add(|broker, _, ForgetSchemas {}| {
        broker.data_plane.schema_cache.iter().for_each(|cache| cache.state.lock().clear());
        Step::Now(true)
    });
}

/// Returns once no broker can accept an id that it has cached before.
pub(crate) async fn forget_schemas(broker: &Broker) {
    let Some(cache) = &broker.data_plane.schema_cache else { return };
    let is_live = |id| broker.metadata.image().broker(id).is_some_and(|found| !found.fenced);
    let empty_cache_of = |id| async move {
        while is_live(id) && broker.router.call(id, ForgetSchemas {}).await.is_err() {
            cache.clock.sleep(RETRY_BACKOFF).await;
        }
    };
    let brokers = Vec::from_iter(broker.metadata.image().brokers.keys().copied());
    let _ = cache.clock.timeout(AGE_MAX, join_all(brokers.into_iter().map(empty_cache_of))).await;
}

fn look_up_schemas(broker: &Arc<Broker>, _: BrokerId, request: LookUpSchemas) -> Step<Vec<i8>> {
    let look_up = |key: &SchemaKey| match broker.partitions.is_controller() {
        true => Registration::of(&broker.data_plane, key.id, key.subject.as_deref()),
        false => Registration::NotLoaded,
    };
    Step::Now(request.keys.iter().map(|key| look_up(key) as i8).collect())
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
    pub(crate) fn new(context: &Context) -> Option<Arc<Self>> {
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
            if let Some(cache) = subscribed.upgrade().filter(|_| id(old) != id(new)) {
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
        let response = self.router.call_controller(LookUpSchemas { keys: keys.clone() }).await;
        let mut codes = response.unwrap_or_default().into_iter();
        let mut next = || codes.next().map_or(Registration::NotLoaded, Registration::from_code);
        let results: Vec<_> = keys.into_iter().map(|key| (key, next())).collect();
        let mut state = self.state.lock();
        if state.generation == generation {
            state.update(&results, requested);
        }
        results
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
