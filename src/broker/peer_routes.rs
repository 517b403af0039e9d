//! The dispatch table for the requests that `router` sends, to this broker or to another.
//!
//! | keys | subject |
//! |---|---|
//! | 0 to 99 | transactions and lag |
//! | 100 to 199 | share groups |
//! | 200 to 299 | schedules, dead letters and schemas |
//! | 300 to 399 | the gateway |
//! | 400 to 499 | administration |
//! | 500 to 599 | hand-overs, stand-ins and balancing, whose routes `broker/cluster` adds |

use std::sync::Arc;

use highwater_broker_peers::Routes;

use super::Broker;
use super::session::add_gateway_routes;

pub(super) fn routes(broker: &Arc<Broker>) -> Routes {
    let mut routes = Routes::default();
    broker.coordinators.add_routes(&mut routes);
    broker.share_delivery.add_routes(&mut routes);
    broker.schedules.add_routes(&mut routes);
    broker.dead_letters.add_routes(&mut routes);
    broker.data_plane.add_routes(&mut routes);
    add_gateway_routes(&mut routes, broker);
    routes
}
