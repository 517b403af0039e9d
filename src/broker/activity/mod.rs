//! What the console shows of a broker's load: its connections, and a history of its counters with
//! the busiest topics and clients of each interval. It exists only if there is a gateway.
//!
//! A request adds only to counters of its own connection. The traffic of topics comes from counters
//! that partitions have anyway. `Session` takes the samples, on the blocking pool.

mod connections;
mod history;

use std::sync::Arc;

use highwater_broker_partitions::context::Context;
pub use highwater_broker_partitions::traffic::{Load, Traffic};
use highwater_env::Pool;
use parking_lot::Mutex;

pub(crate) use self::connections::Connections;
pub use self::connections::{
    ClientConnection, ClientName, ConnectionStats, Protocol, TrackedConnection,
};
pub use self::history::{Busiest, Counters, Gauges, SAMPLE_INTERVAL, SPAN, Sample};
pub(crate) use self::history::{BusiestList, History, until_next_sample};

#[derive(Debug)]
pub(crate) struct Activity {
    pub(crate) connections: Arc<Connections>,
    /// Locked on blocking threads only.
    pub(crate) history: Mutex<History>,
}

impl Activity {
    pub(crate) fn configured(context: &Context) -> Option<Self> {
        context.settings.gateway_listen()?;
        let pool = context.budget.pool(Pool::Telemetry);
        let history = History::new(&pool, &*context.env.clock, Counters::read(&context.metrics));
        Some(Self { connections: Arc::default(), history: Mutex::new(history) })
    }
}
