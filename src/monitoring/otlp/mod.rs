//! Exports the broker's metrics and spans over OTLP/HTTP, as the `OTEL_*` variables configure it.
//!
//! Each signal has one task, which sends one request at a time. A request is repeated only within
//! its timeout: metrics are cumulative, so the next export repairs a gap, and spans are dropped.

mod metrics;
mod proto;
mod settings;
#[cfg(test)]
mod tests;

use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use flate2::write::GzEncoder;
use highwater_broker::off_thread;
use highwater_broker::session::{Caller, ListenerId, Session, SessionFactory};
use highwater_env::{self as env, Clock, Env, Random, Shutdown};
use highwater_observe::spans::Tracer;
use highwater_observe::{LogInterval, warn};
use highwater_security::http_client::Received;
use highwater_security::tls::ClientTls;
use prost::Message;
use tokio::task::JoinHandle;

use self::metrics::OtlpEncoder;
use self::proto::{KeyValue, Resource};
pub use self::settings::OtlpSettings;
use self::settings::Signal;
use super::exposition::{self, CoordinatorStats, ScrapeState};

/// The name under which users select the events of this module.
const LOG_TARGET: &str = "highwater::gateway::otlp";

/// How long the last export may delay shutdown.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(1);
const SPANS_PER_REQUEST: usize = 512;
const RESPONSE_BYTES_MAX: usize = 64 << 10;

/// The export tasks; none unless an endpoint is configured.
#[derive(Debug)]
pub struct OtlpExport {
    clock: Arc<dyn Clock>,
    stopping: Shutdown,
    tasks: Vec<JoinHandle<()>>,
}

struct Exporter {
    signal: Signal,
    resource: Resource,
    clock: Arc<dyn Clock>,
    random: Arc<dyn Random>,
    stopping: Shutdown,
    warnings: LogInterval<60>,
}

impl OtlpExport {
    pub fn start(settings: OtlpSettings, env: &Env, sessions: &SessionFactory) -> Self {
        let OtlpSettings { metrics, traces, sampler, mut attributes } = settings;
        let session =
            sessions.open(Caller::anonymous(([127, 0, 0, 1], 0).into(), ListenerId::Http));
        let instance = || format!("{}-{}", session.metadata().cluster_id(), session.node_id());
        attributes.entry("service.instance.id".to_owned()).or_insert_with(instance);
        let attributes = attributes.into_iter().map(|(key, text)| KeyValue::text(key, text));
        let resource = Resource { attributes: attributes.collect() };
        let stopping = Shutdown::default();
        let exporter = |signal| Exporter {
            signal,
            resource: resource.clone(),
            clock: Arc::clone(&env.clock),
            random: Arc::clone(&env.random),
            stopping: stopping.clone(),
            warnings: LogInterval::new(),
        };
        let metrics = metrics.map(|signal| env::spawn(exporter(signal).export_metrics(session)));
        let traces = traces.map(|signal| {
            env::spawn(exporter(signal).export_spans(Tracer::install(env.clone(), sampler)))
        });
        let tasks = metrics.into_iter().chain(traces).collect();
        Self { clock: Arc::clone(&env.clock), stopping, tasks }
    }

    /// Exports one last time, and ends the tasks.
    pub async fn stop(mut self) {
        self.stopping.request();
        let flushed = futures_util::future::join_all(&mut self.tasks);
        if self.clock.timeout(FLUSH_TIMEOUT, flushed).await.is_err() {
            warn!(target: LOG_TARGET, "the last OTLP export did not complete in time; abandoning it");
        }
        self.tasks.iter().for_each(JoinHandle::abort);
    }
}

impl Exporter {
    async fn export_metrics(self, session: Session) {
        let state = Arc::new(ScrapeState::new(&*self.clock));
        let started_at = self.clock.wall();
        let mut is_running = true;
        while is_running {
            is_running = self.wait(std::future::pending()).await;
            let stats = CoordinatorStats::collect(&session).await;
            let session = session.clone();
            let state = Arc::clone(&state);
            let resource = self.resource.clone();
            let requests = off_thread(move || {
                let mut encoder = OtlpEncoder::new(started_at, session.clock().wall());
                exposition::write(&mut encoder, &session, &state, &stats);
                let batches = encoder.into_batches();
                batches.map(|batch| proto::export(&resource, batch).encode_to_vec()).collect()
            });
            self.send_all(requests.await).await;
        }
    }

    async fn export_spans(self, tracer: &'static Tracer) {
        let mut is_running = true;
        while is_running {
            is_running = self.wait(tracer.filling()).await;
            let (spans, dropped) = tracer.take();
            let resource = self.resource.clone();
            if dropped > 0 {
                self.warn(&format!("{dropped} spans did not fit into the queue"));
            }
            let requests = off_thread(move || {
                let encode = |spans: &[_]| {
                    let spans = spans.iter().map(|span| proto::Span::of(span).encode_to_vec());
                    proto::export(&resource, spans.collect()).encode_to_vec()
                };
                spans.chunks(SPANS_PER_REQUEST).map(encode).collect()
            });
            self.send_all(requests.await).await;
        }
    }

    /// Waits for the next export. Returns false if it is the last one.
    async fn wait(&self, early: impl Future<Output = ()>) -> bool {
        tokio::select! {
            biased;
            () = self.stopping.requested() => false,
            _ = self.clock.timeout(self.signal.interval, early) => true,
        }
    }

    /// Gives up at the first failure.
    async fn send_all(&self, requests: Vec<Vec<u8>>) {
        for request in requests {
            match self.clock.timeout(self.signal.timeout, self.send(request)).await {
                Ok(Ok(())) => {}
                Ok(Err(cause)) => return self.warn(&cause),
                Err(_) => return self.warn("the request timed out"),
            }
        }
    }

    async fn send(&self, mut body: Vec<u8>) -> Result<(), String> {
        let Signal { endpoint, headers, uses_gzip, .. } = &self.signal;
        if *uses_gzip {
            let compressed = off_thread(move || gzip(&body));
            body = compressed.await.map_err(|error| error.to_string())?;
        }
        let body = Bytes::from(body);
        let deadline = self.clock.monotonic().saturating_add(self.signal.timeout);
        let mut backoff = FIRST_RETRY_DELAY;
        loop {
            // The jitter keeps many brokers from retrying together.
            let delay = backoff / 100 * (50 + (self.random.next_u64() % 51) as u32);
            let sent = endpoint.post_bytes(headers, body.clone(), RESPONSE_BYTES_MAX).await;
            let (cause, wait) = match sent {
                Ok(Received { status, body, .. }) if status.is_success() => {
                    proto::rejection(&body).inspect(|cause| self.warn(cause));
                    return Ok(());
                }
                Ok(Received { status, retry_after, .. }) => {
                    let wait = retry_after.map_or(delay, |asked| asked.max(FIRST_RETRY_DELAY));
                    let may_retry = matches!(status.as_u16(), 429 | 502..=504);
                    (format!("the response has the status {status}"), may_retry.then_some(wait))
                }
                Err(error) => {
                    let has_no_response = error.is::<io::Error>() || error.is::<hyper::Error>();
                    // Hyper reports an alert of the collector only as a "connection error".
                    let cause = ClientTls::root_cause(error.as_ref());
                    let cause = cause.map(|cause| format!(": {cause}")).unwrap_or_default();
                    (format!("{error}{cause}"), has_no_response.then_some(delay))
                }
            };
            let is_in_time =
                |wait: &Duration| *wait < deadline.saturating_sub(self.clock.monotonic());
            let wait = wait.filter(|wait| is_in_time(wait) && !self.stopping.is_requested());
            let Some(wait) = wait else { return Err(cause) };
            // A shutdown ends the wait, and leaves one more attempt.
            let _ = self.clock.timeout(wait, self.stopping.requested()).await;
            backoff = backoff.saturating_mul(2);
        }
    }

    fn warn(&self, cause: &str) {
        if self.warnings.is_due(self.clock.monotonic().as_secs()) {
            warn!(target: LOG_TARGET, endpoint = %self.signal.endpoint, cause, "OTLP export failed; dropping its data");
        }
    }
}

fn gzip(body: &[u8]) -> io::Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(body)?;
    encoder.finish()
}
