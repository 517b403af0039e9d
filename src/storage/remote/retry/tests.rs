use std::collections::VecDeque;
use std::future::pending;

use futures_util::FutureExt;
use highwater_env::ManualClock;
use highwater_types::Timestamp;
use object_store::client::HttpRequestBody;
use parking_lot::Mutex;

use super::*;

#[derive(Clone, Copy, Debug)]
enum Reply {
    Status(u16, &'static str),
    Refused,
    Silent,
    StalledBody,
}

const OK: Reply = Reply::Status(200, "");
const SLOW_DOWN: Reply = Reply::Status(503, "<Code>SlowDown</Code>");
const NO_ROUTE: Reply = Reply::Status(404, "404 page not found");

/// Gives its replies in turn, and the last one for ever.
#[derive(Debug)]
struct Server(Mutex<VecDeque<Reply>>);

#[async_trait]
impl HttpService for Server {
    async fn call(&self, _: HttpRequest) -> Outcome {
        let reply = {
            let mut replies = self.0.lock();
            if replies.len() > 1 { replies.pop_front().unwrap() } else { replies[0] }
        };
        match reply {
            Reply::Status(status, body) => {
                let mut response = HttpResponse::new(body.to_owned().into());
                *response.status_mut() = status.try_into().unwrap();
                Ok(response)
            }
            Reply::Refused => Err(HttpError::new(HttpErrorKind::Connect, std::fmt::Error)),
            Reply::Silent => pending().await,
            Reply::StalledBody => Ok(HttpResponse::new(HttpResponseBody::new(Stalled))),
        }
    }
}

struct Stalled;

impl Body for Stalled {
    type Data = Bytes;
    type Error = HttpError;

    fn poll_frame(
        self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, HttpError>>> {
        Poll::Pending
    }
}

struct Fixture {
    client: Retrying,
    clock: Arc<ManualClock>,
}

impl Fixture {
    fn new(replies: &[Reply]) -> Self {
        let clock = Arc::new(ManualClock::with_timers(Timestamp::new(0)));
        let server = HttpClient::new(Server(Mutex::new(replies.iter().copied().collect())));
        Self { client: Retrying::new(server, Patience::new(Arc::clone(&clock) as _)), clock }
    }

    /// Returns the status of the whole response, if there is one, and the seconds that it took.
    fn send(&self, request: HttpRequest) -> (Option<u16>, u64) {
        let started = self.clock.monotonic();
        let mut exchange = Box::pin(async {
            let (head, body) = self.client.call(request).await.ok()?.into_parts();
            body.bytes().await.ok().map(|_| head.status.as_u16())
        });
        loop {
            let seconds = (self.clock.monotonic() - started).as_secs();
            if let Some(status) = exchange.as_mut().now_or_never() {
                return (status, seconds);
            }
            assert!(seconds < 1_000, "the request does not end");
            self.clock.advance_ms(50);
        }
    }
}

fn request(method: &str, body_bytes: usize) -> HttpRequest {
    let mut request = HttpRequest::new(HttpRequestBody::from(vec![0; body_bytes]));
    *request.method_mut() = method.parse().unwrap();
    request
}

#[test]
fn one_slow_request_of_any_kind_costs_seconds() {
    for slow in [Reply::Silent, Reply::StalledBody] {
        for method in ["GET", "PUT", "POST", "DELETE"] {
            assert_eq!(Fixture::new(&[slow, OK]).send(request(method, 0)), (Some(200), 2));
        }
        assert_eq!(Fixture::new(&[slow, OK]).send(request("PUT", 8 << 20)), (Some(200), 6));
        assert_eq!(Fixture::new(&[slow, SLOW_DOWN, OK]).send(request("GET", 0)), (Some(200), 4));
    }
}

#[test]
fn a_read_that_never_gets_a_response_ends_with_the_patience_of_a_broker() {
    let fixture = Fixture::new(&[OK, Reply::Silent]);
    fixture.client.patience.shorten();
    fixture.send(request("GET", 0));
    assert_eq!(fixture.send(request("GET", 0)), (None, 10));
}

#[test]
fn a_stalled_download_fails_in_time_to_be_resumed() {
    let mut download = request("GET", 0);
    download.headers_mut().insert("range", "bytes=0-9".parse().unwrap());
    assert_eq!(Fixture::new(&[Reply::StalledBody]).send(download), (None, 4));
}

#[test]
fn throttling_is_ridden_out_for_minutes_unless_the_caller_retries_itself() {
    let fixture = Fixture::new(&[SLOW_DOWN]);
    assert!(matches!(fixture.send(request("GET", 0)), (Some(503), 180..=182)));
    fixture.client.patience.shorten();
    assert!(matches!(fixture.send(request("GET", 0)), (Some(503), 10..=12)));
}

#[test]
fn a_failure_is_an_outage_only_once_the_settings_have_worked() {
    for (failure, status) in [
        (Reply::Refused, None),
        (NO_ROUTE, None),
        (Reply::Status(400, "<Code>RequestTimeout</Code>"), None),
        (Reply::Status(502, ""), Some(502)),
    ] {
        let fixture = Fixture::new(&[failure, OK, failure, failure, OK]);
        assert_eq!(fixture.send(request("DELETE", 0)), (status, 0));
        assert_eq!(fixture.send(request("DELETE", 0)).0, Some(200));
        assert_eq!(fixture.send(request("DELETE", 0)).0, Some(200));
    }
}

#[test]
fn an_error_of_the_store_itself_is_not_repeated() {
    for status in [403, 404] {
        let fixture = Fixture::new(&[OK, Reply::Status(status, "<Code>Some</Code>"), OK]);
        fixture.send(request("GET", 0));
        assert_eq!(fixture.send(request("GET", 0)), (Some(status), 0));
    }
}

#[test]
fn another_document_than_the_listing_is_an_error() {
    for (body, status) in [("<html>Sign in</html>", None), ("<ListBucketResult/>", Some(200))] {
        let mut listing = request("GET", 0);
        *listing.uri_mut() = "/bucket?list-type=2".parse().unwrap();
        assert_eq!(Fixture::new(&[Reply::Status(200, body)]).send(listing), (status, 0));
    }
}

/// S3 completes an upload with a POST, and Azure with a PUT.
#[test]
fn the_refusal_of_a_repeated_completion_does_not_count() {
    let refusal = Reply::Status(400, "<Code>InvalidBlockList</Code>");
    for method in ["POST", "PUT"] {
        let fixture = Fixture::new(&[Reply::Silent, refusal, OK]);
        assert_eq!(fixture.send(request(method, 0)), (Some(200), 4));
    }
}
