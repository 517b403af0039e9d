//! The retry policy for every HTTP request to a store, in brokers and in commands.
//!
//! | the request | what happens |
//! |---|---|
//! | has no response after 2 s, or more for an upload | it is sent again, and the first response counts |
//! | is a read, and has none when the store's [`Patience`] ends | it fails |
//! | gets 429 or 503 | it is repeated with backoff, until that patience ends |
//! | fails in another transient way | likewise, once any request has worked. Before that the settings may be wrong |
//! | stalls in a download for 4 s | the download fails, and `object_store` resumes it |
//!
//! Any request may be repeated, because a name has one content.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_env::{Backoff, Clock, Mistake, Random, Sleep, SystemRandom};
use http_body::{Body, Frame, SizeHint};
use object_store::client::{
    HttpClient, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpResponseBody, HttpService,
};
use tokio::sync::Semaphore;

use super::listing_check::ListingCheck;
use super::objects::Patience;

#[cfg(test)]
mod tests;

/// S3's guidelines advise a retry after this time.
const HEDGE_AFTER: Duration = Duration::from_secs(2);
/// An upload gets one more second for each this many bytes.
const UPLOAD_BYTES_PER_SECOND_MIN: usize = 2 << 20;
/// When all requests are slow, repeating them would only add to the congestion.
const HEDGES_MAX: usize = 4;
const BODY_IDLE_MAX: Duration = Duration::from_secs(4);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// Limits what an error quotes of a response.
const QUOTED_BYTES_MAX: usize = 200;

type Outcome = Result<HttpResponse, HttpError>;

#[derive(Debug)]
pub(super) struct Retrying {
    client: HttpClient,
    patience: Patience,
    clock: Arc<dyn Clock>,
    has_worked: AtomicBool,
    hedges: Semaphore,
    listings: ListingCheck,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Final,
    Throttled,
    Failed,
}

#[derive(Debug, thiserror::Error)]
enum Fault {
    /// A proxy without a route responds like this, so it must not pass for a missing object.
    #[error("HTTP 404 without an error code of the store, as from a proxy: {0}")]
    ForeignNotFound(String),
    /// The crate would take any other document for an empty listing.
    #[error("a response that is not the requested listing, as from a proxy: {0}")]
    ForeignListing(String),
    /// S3 reports this with the status 400.
    #[error("the store has timed out while it received the request")]
    RequestTimeout,
    #[error("no response within {0:?}")]
    Silent(Duration),
    #[error("the response has stalled for {BODY_IDLE_MAX:?}")]
    Stalled,
}

#[async_trait]
impl HttpService for Retrying {
    async fn call(&self, request: HttpRequest) -> Outcome {
        let started = self.clock.monotonic();
        let mut backoff = BACKOFF;
        loop {
            let outcome = self.send_hedged(&request).await;
            let is_repeated = match Verdict::of(&outcome) {
                Verdict::Final => {
                    self.has_worked.store(true, Ordering::Relaxed);
                    false
                }
                Verdict::Throttled => true,
                Verdict::Failed => self.has_worked.load(Ordering::Relaxed),
            };
            if !is_repeated || self.clock.monotonic() >= started + self.patience.get() {
                return outcome;
            }
            let percent = 50 + (SystemRandom.next_u64() % 51) as u32;
            self.clock.sleep(backoff.delay() * percent / 100).await;
            backoff.double();
        }
    }
}

impl Retrying {
    pub(super) fn new(client: HttpClient, patience: Patience) -> Self {
        let clock = Arc::clone(&patience.clock);
        let hedges = Semaphore::new(HEDGES_MAX);
        let listings = ListingCheck::default();
        Self { client, patience, clock, has_worked: AtomicBool::new(false), hedges, listings }
    }

    async fn send_hedged(&self, request: &HttpRequest) -> Outcome {
        let upload_seconds = request.body().content_length() / UPLOAD_BYTES_PER_SECOND_MIN;
        let delay = HEDGE_AFTER + Duration::from_secs(upload_seconds as u64);
        // The repeated completion of an upload fails if the first one has succeeded.
        let counts = |outcome: &Outcome| match outcome {
            Ok(response) if matches!(request.method().as_str(), "POST" | "PUT") => {
                response.status().is_success()
            }
            _ => Verdict::of(outcome) == Verdict::Final,
        };
        let hedges = async {
            loop {
                self.clock.sleep(delay).await;
                let _permit = self.hedges.acquire().await;
                let outcome = self.send(request).await;
                if counts(&outcome) {
                    return outcome;
                }
            }
        };
        let patience = self.patience.get();
        tokio::select! {
            biased;
            outcome = self.send(request) => outcome,
            outcome = hedges => outcome,
            // Only an upload may need longer until its response begins.
            () = self.clock.sleep(patience), if request.method() == "GET" => {
                Err(HttpError::new(HttpErrorKind::Timeout, Fault::Silent(patience)))
            }
        }
    }

    /// Only a download is streamed. Any other response is small, and is read to its end here.
    async fn send(&self, request: &HttpRequest) -> Outcome {
        let (head, body) = self.client.execute(request.clone()).await?.into_parts();
        if head.status.is_success() && request.headers().contains_key("range") {
            let idle = Box::pin(self.clock.sleep(BODY_IDLE_MAX));
            let body = HttpResponseBody::new(Watched { body, idle });
            return Ok(HttpResponse::from_parts(head, body));
        }
        let body = body.bytes().await?;
        if head.status == 404 && Mistake::TakeAny404ForTheEnd.is_planted() {
            let body = Bytes::from("<Code>NoSuchKey</Code>");
            return Ok(HttpResponse::from_parts(head, body.into()));
        }
        match self.fault_in(request, head.status.as_u16(), &body) {
            Some(fault) => Err(HttpError::new(HttpErrorKind::Unknown, fault)),
            None => Ok(HttpResponse::from_parts(head, body.into())),
        }
    }

    /// Finds a transient failure that has the status of a final response.
    fn fault_in(&self, request: &HttpRequest, status: u16, body: &[u8]) -> Option<Fault> {
        let has = |text: &str| String::from_utf8_lossy(body).contains(text);
        let quote =
            || String::from_utf8_lossy(&body[..body.len().min(QUOTED_BYTES_MAX)]).trim().to_owned();
        let query = request.uri().query().unwrap_or_default();
        match status {
            200..300 if self.listings.rejects(query, body) => Some(Fault::ForeignListing(quote())),
            400 if has("<Code>RequestTimeout</Code>") => Some(Fault::RequestTimeout),
            404 if !has("<Code>") => Some(Fault::ForeignNotFound(quote())),
            _ => None,
        }
    }
}

impl Verdict {
    fn of(outcome: &Outcome) -> Self {
        match outcome.as_ref().map(|response| response.status().as_u16()) {
            Ok(429 | 503) => Self::Throttled,
            Ok(408 | 500 | 502 | 504) | Err(_) => Self::Failed,
            Ok(_) => Self::Final,
        }
    }
}

/// A body that fails when its next bytes are overdue.
struct Watched {
    body: HttpResponseBody,
    idle: Pin<Box<Sleep>>,
}

impl Body for Watched {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        let frame = Pin::new(&mut self.body).poll_frame(cx);
        if frame.is_ready() {
            self.idle.as_mut().reset(BODY_IDLE_MAX);
            return frame;
        }
        ready!(self.idle.as_mut().poll(cx));
        Poll::Ready(Some(Err(HttpError::new(HttpErrorKind::Timeout, Fault::Stalled))))
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
