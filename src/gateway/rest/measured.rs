//! Responses whose size is hard to estimate.

use std::io;

use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::reply;
use serde::Serialize;

/// Responds with `value`, which is serialized twice: first only to learn how much memory it needs.
pub async fn json<T: Serialize + Send + 'static>(
    session: &Session,
    value: T,
) -> Result<Response, ApiError> {
    let bytes_max = session.response_memory().response_bytes_max();
    let (bytes, value) = off_thread(move || {
        let mut counter = Counter { bytes: 0, bytes_max };
        (serde_json::to_writer(&mut counter, &value).map(|()| counter.bytes), value)
    })
    .await;
    let bytes = bytes.map_err(|_| {
        let message =
            format!("the response exceeds {bytes_max} bytes, half of highwater.memory.bytes");
        ApiError::new(413, message)
    })?;
    reply::large_json(session, reply::JSON, bytes, move || value).await
}

struct Counter {
    bytes: usize,
    bytes_max: usize,
}

impl io::Write for Counter {
    fn write(&mut self, text: &[u8]) -> io::Result<usize> {
        self.bytes += text.len();
        if self.bytes > self.bytes_max {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(text.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
