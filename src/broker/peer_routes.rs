//! The dispatch table for requests from other brokers.
//!
//! | keys | subject |
//! |---|---|
//! | 0 to 99 | transactions and lag |
//! | 100 to 199 | share groups |
//! | 200 to 299 | schedules, dead letters and schemas |
//! | 300 to 399 | the gateway |
//! | 400 to 499 | administration |

use super::peers::Routes;
use super::session::add_gateway_routes;

pub(super) fn routes() -> Routes {
    let mut routes = Routes::default();
    routes.add(|broker, _, request| broker.coordinators.serve_markers(request));
    routes.add(|broker, _, request| broker.coordinators.serve_verification(request));
    routes.add(|broker, _, request| broker.coordinators.serve_backlogs(request));
    add_gateway_routes(&mut routes);
    routes
}
