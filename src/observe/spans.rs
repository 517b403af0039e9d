//! Trace spans for OpenTelemetry: W3C trace context, sampling, and the queue of finished spans.
//!
//! Like logging, tracing is configured once for the process. Until a [`Tracer`] is installed,
//! starting a span costs one atomic load.

use std::sync::OnceLock;

use highwater_env::Env;
use highwater_types::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;

/// The header of HTTP requests and records that carries the trace context.
pub const TRACEPARENT: &str = "traceparent";

/// Further finished spans are dropped. The exporter is woken when a quarter of them are queued.
const QUEUED_SPANS_MAX: usize = 8_192;

static TRACER: OnceLock<Tracer> = OnceLock::new();

#[derive(Debug)]
pub struct Tracer {
    env: Env,
    sampler: Sampler,
    /// The finished spans, and how many were dropped.
    queue: Mutex<(Vec<Span>, u64)>,
    filling: Notify,
}

/// Decides which traces are recorded.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Sampler {
    /// A span with a parent follows the parent's decision instead of `ratio`.
    pub is_parent_based: bool,
    pub ratio: f64,
}

/// The values are those of OTLP.
#[derive(Clone, Copy, Debug)]
pub enum SpanKind {
    Server = 2,
    Producer = 4,
}

#[derive(Debug)]
pub struct Span {
    pub name: String,
    pub kind: SpanKind,
    pub trace_id: u128,
    pub id: u64,
    pub parent_id: Option<u64>,
    pub start: Timestamp,
    pub end: Timestamp,
    pub attributes: Vec<(&'static str, Attribute)>,
    pub is_error: bool,
}

#[derive(Debug)]
pub enum Attribute {
    Text(String),
    Integer(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TraceParent {
    trace_id: u128,
    span_id: u64,
    is_sampled: bool,
}

impl Tracer {
    /// Returns the existing tracer if there is one.
    pub fn install(env: Env, sampler: Sampler) -> &'static Self {
        TRACER.get_or_init(|| Self {
            env,
            sampler,
            queue: Mutex::default(),
            filling: Notify::new(),
        })
    }

    pub fn installed() -> Option<&'static Self> {
        TRACER.get()
    }

    /// Starts a span without a name, or returns `None` if it is not sampled. An invalid
    /// `traceparent` starts a new trace.
    pub fn start(&self, kind: SpanKind, traceparent: Option<&[u8]>) -> Option<Span> {
        let parent = traceparent.and_then(TraceParent::parse);
        let random = || self.env.random.next_u64();
        let trace_id = match parent {
            Some(parent) => parent.trace_id,
            None => u128::from(random()) << 64 | u128::from(random().max(1)),
        };
        self.sampler.samples(trace_id, parent).then(|| Span {
            name: String::new(),
            kind,
            trace_id,
            id: random().max(1),
            parent_id: parent.map(|parent| parent.span_id),
            start: self.env.clock.wall(),
            end: Timestamp::NONE,
            attributes: Vec::new(),
            is_error: false,
        })
    }

    pub fn finish(&self, span: Span) {
        let span = Span { end: self.env.clock.wall().max(span.start), ..span };
        let (spans, dropped) = &mut *self.queue.lock();
        if spans.len() >= QUEUED_SPANS_MAX {
            *dropped += 1;
            return;
        }
        spans.push(span);
        if spans.len() == QUEUED_SPANS_MAX / 4 {
            self.filling.notify_one();
        }
    }

    /// Takes the finished spans, and the number of those dropped since the last call.
    pub fn take(&self) -> (Vec<Span>, u64) {
        std::mem::take(&mut self.queue.lock())
    }

    /// Completes when the queue should be emptied before its usual time.
    pub async fn filling(&self) {
        self.filling.notified().await;
    }
}

impl Sampler {
    /// W3C Trace Context makes the low 56 bits of a trace id random.
    fn samples(self, trace_id: u128, parent: Option<TraceParent>) -> bool {
        const RANDOM_RANGE: u128 = 1 << 56;
        match parent {
            Some(parent) if self.is_parent_based => parent.is_sampled,
            _ => trace_id % RANDOM_RANGE < (self.ratio * RANDOM_RANGE as f64) as u128,
        }
    }
}

impl TraceParent {
    /// Parses `version-traceid-parentid-flags`. A version after 0 may have more fields.
    fn parse(header: &[u8]) -> Option<Self> {
        let mut fields = str::from_utf8(header).ok()?.split('-');
        let mut next = |digits: usize| {
            let is_hex =
                |field: &&str| field.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
            let field = fields.next().filter(|field| field.len() == digits).filter(is_hex)?;
            u128::from_str_radix(field, 16).ok()
        };
        let version = next(2)?;
        let trace_id = next(32)?;
        let span_id = next(16)?;
        let flags = next(2)?;
        let is_valid = version != 0xff && (version > 0 || fields.next().is_none());
        let parent =
            Self { trace_id, span_id: span_id.try_into().ok()?, is_sampled: flags & 1 == 1 };
        (is_valid && trace_id != 0 && span_id != 0).then_some(parent)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The example of W3C Trace Context.
    const EXAMPLE: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    fn parse(text: &str) -> Option<TraceParent> {
        TraceParent::parse(text.as_bytes())
    }

    #[test]
    fn traceparent_is_parsed_as_the_standard_says() {
        assert_eq!(
            parse(EXAMPLE),
            Some(TraceParent {
                trace_id: 0x0af7_6519_16cd_43dd_8448_eb21_1c80_319c,
                span_id: 0xb7ad_6b71_6920_3331,
                is_sampled: true
            })
        );
        assert_eq!(parse(&format!("01{}-more", &EXAMPLE[2..])), parse(EXAMPLE));
        let zero_span = EXAMPLE.replace("b7ad6b7169203331", "0000000000000000");
        let bad_version = format!("ff{}", &EXAMPLE[2..]);
        for invalid in [EXAMPLE.to_uppercase(), format!("{EXAMPLE}-more"), zero_span, bad_version] {
            assert_eq!(parse(&invalid), None, "{invalid}");
        }
    }

    #[test]
    fn a_parent_overrides_the_ratio_only_for_a_parent_based_sampler() {
        let never = Sampler { is_parent_based: false, ratio: 0.0 };
        assert!(!never.samples(0, parse(EXAMPLE)));
        assert!(Sampler { is_parent_based: true, ..never }.samples(0, parse(EXAMPLE)));
        assert!(Sampler { ratio: 1.0, ..never }.samples(u128::MAX, None));
        let half = Sampler { ratio: 0.5, ..never };
        assert!(half.samples((1 << 55) - 1, None) && !half.samples(1 << 55, None));
    }

    #[test]
    fn a_full_queue_drops_and_counts_spans() {
        let sampler = Sampler { is_parent_based: true, ratio: 1.0 };
        let tracer =
            Tracer { env: Env::system(), sampler, queue: Mutex::default(), filling: Notify::new() };
        for _ in 0..QUEUED_SPANS_MAX + 3 {
            tracer.finish(tracer.start(SpanKind::Server, None).unwrap());
        }
        let (spans, dropped) = tracer.take();
        assert_eq!((spans.len(), dropped), (QUEUED_SPANS_MAX, 3));
    }

    proptest! {
        #[test]
        fn a_mutated_traceparent_is_rejected_or_has_its_length(at in 0..55_usize, text in ".{0,2}") {
            let header = format!("{}{text}{}", &EXAMPLE[..at], &EXAMPLE[at + 1..]);
            prop_assert!(parse(&header).is_none() || header.len() == EXAMPLE.len());
        }
    }
}
