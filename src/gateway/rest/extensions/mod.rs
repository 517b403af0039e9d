//! The routes that Confluent's REST proxy does not have.

mod read;

use std::sync::Arc;

use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use crate::gateway::http::{Context, Routes};

pub(in crate::gateway) fn routes(context: &Arc<Context>) -> Routes {
    OpenApiRouter::new().routes(routes!(read::read_partition)).with_state(Arc::clone(context))
}
