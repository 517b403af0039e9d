//! The dispatch table for the requests that `router` sends, to this broker or to another.
//!
//! | keys | subject |
//! |---|---|
//! | 0 to 99 | transactions and lag |
//! | 100 to 199 | share groups |
//! | 200 to 299 | schedules, dead letters and schemas |
//! | 300 to 399 | the gateway |
//! | 400 to 499 | administration |
//! | 500 to 599 | hand-overs, stand-ins and balancing, whose routes `clustering` adds |

use super::peers::Routes;
use super::session::add_gateway_routes;

pub(super) fn routes() -> Routes {
    let mut routes = Routes::default();
    routes.add(|broker, _, request| broker.coordinators.serve_markers(request));
    routes.add(|broker, _, request| broker.coordinators.serve_verification(request));
    routes.add(|broker, _, request| broker.coordinators.serve_backlogs(request));
    routes.add(|broker, _, request| broker.coordinators.serve_outcomes(request));
    routes.add(|broker, _, request| broker.coordinators.serve_shard_call(request));
    add_gateway_routes(&mut routes);
    add_share_routes(&mut routes);
    super::background::schedules::add_routes(&mut routes);
    routes.add(super::dead_letters::append_dead_letters);
    routes.add(super::dead_letters::find_written_dead_letters);
    super::data::produce::add_schema_routes(&mut routes);
    routes
}

fn add_share_routes(routes: &mut Routes) {
    routes.add(|broker, _, request| broker.coordinators.serve_share_state(request));
    routes.add(|broker, _, request| broker.coordinators.serve_reload(request));
    routes.add(|broker, _, request| broker.coordinators.serve_dead_letter_search(request));
    routes.add(|broker, sender, request| broker.share_delivery.serve_member(sender, request));
    routes.add(|broker, sender, request| broker.share_delivery.serve_failures(sender, request));
    routes.add(|broker, sender, request| broker.share_delivery.serve_release(sender, request));
    routes.add(|broker, _, request| broker.share_delivery.serve_watch(request));
    routes.add(|broker, _, request| broker.share_delivery.serve_count(request));
}
