//! The receiving end of the streams on which the other brokers forward requests.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::peers::PeerStream;
use highwater_monitoring::connections::Connections;
use highwater_observe::debug;
use highwater_types::BrokerId;

use super::connection::{Remote, Server};
use crate::forwarding::preface::{self, Origin, Verdict};
use crate::tasks::Tasks;

const PREFACE_TIMEOUT: Duration = Duration::from_secs(5);

impl Server {
    /// Serves a stream that the broker `sender` has opened to this one.
    pub(super) async fn receive(
        self: Arc<Self>,
        sender: BrokerId,
        mut stream: PeerStream,
        connections: Arc<Connections>,
        tasks: Tasks,
    ) {
        let clock = self.context.sessions.clock();
        let negotiated = clock.timeout(PREFACE_TIMEOUT, self.negotiate(&mut stream)).await;
        let origin = match negotiated.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(Some(origin)) => origin,
            Ok(None) => return,
            Err(error) => return debug!(%error, %sender, "forwarded connection closed"),
        };
        let peer = connections.admit(origin.client);
        let tasks = Tasks { close: peer.close.clone(), ..tasks };
        tasks.clone().spawn(async move {
            let served =
                self.exchange(Box::new(stream), origin, &peer, tasks, Remote::Broker).await;
            Self::close(&peer, served);
        });
    }

    /// Returns `None` if there is no connection to serve.
    async fn negotiate(&self, stream: &mut PeerStream) -> io::Result<Option<Origin>> {
        let origin = preface::receive(stream).await?;
        // Otherwise a client could choose the weaker of two ways to authenticate.
        if origin.security != self.security {
            return preface::respond(stream, Verdict::OtherSecurity).await.map(|()| None);
        }
        preface::respond(stream, Verdict::Accepted).await.map(|()| Some(origin))
    }
}
