//! Released entry points that take the broker itself.

use std::sync::Arc;

use super::{BoundGateway, Gateway};
use crate::broker::Broker;
use crate::broker::session::SessionFactory;

impl BoundGateway {
    /// Starts serving the metrics and health of `broker`.
    pub fn serve(self, broker: Arc<Broker>) -> Gateway {
        self.serve_sessions(SessionFactory::new(broker))
    }
}
