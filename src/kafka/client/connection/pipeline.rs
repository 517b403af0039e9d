//! Several requests in flight on one connection, so that all of them cost one round trip. A broker
//! responds in order, and only one response is in memory at a time.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::protocol::{HeaderVersion, Request};

use super::Connection;
use crate::ClientError;

impl Connection {
    /// Queues requests of a version that has been negotiated. They are written while the responses
    /// are received. Until all of those are, the connection takes no other request.
    pub(crate) async fn pipeline<R: Request>(
        &mut self,
        requests: impl IntoIterator<Item = R>,
        version: i16,
    ) -> Result<(), ClientError> {
        self.renew_session().await?;
        let mut frames = BytesMut::new();
        self.in_flight = 0;
        for request in requests {
            frames.extend_from_slice(&self.frame(&request, version)?);
            self.in_flight += 1;
        }
        self.unsent = frames.freeze();
        Ok(())
    }

    /// Returns the next response of the pipeline.
    pub(crate) async fn receive<R: Request>(
        &mut self,
        version: i16,
    ) -> Result<R::Response, ClientError> {
        let body = self.receive_undecoded::<R>(version).await?;
        self.decode::<R>(body, version)
    }

    /// Returns the body of the next response of the pipeline.
    pub(crate) async fn receive_undecoded<R: Request>(
        &mut self,
        version: i16,
    ) -> Result<Bytes, ClientError> {
        self.read_body(R::Response::header_version(version), Duration::ZERO).await
    }
}
