//! Records as a search, a tail and a queue show them.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::Session;
use highwater_env::{BytePermit, Pool};
use highwater_gateway_registry::Registry;
use highwater_gateway_schema::Labels;
use highwater_gateway_schema::payload::{Payload, PayloadFormat};
use highwater_gateway_service::read::Skipped;
use highwater_log::{OwnedHeader, OwnedRecord, RecordPart};
use highwater_types::PartitionIndex;
use serde::Serialize;
use utoipa::ToSchema;

use super::renderer::{Failure, Part, Renderer, Rendering, ViewQuery};

/// Decoding stops once it has added this much to the records of one response or read, or this
/// fraction (1/n) of its memory pool, or has taken this long.
const GROWTH_BYTES_MAX: usize = 16 << 20;
const POOL_SHARE: usize = 8;
const DECODE_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct View {
    pub(super) session: Session,
    pub(super) renderer: Renderer,
    /// A longer key, value or header is truncated.
    pub(super) bytes_max: usize,
    /// Its subjects select the contexts of schema ids.
    pub(super) topic: Arc<str>,
}

/// A record in a search or a tail.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ShownRecord {
    partition: i32,
    offset: i64,
    /// Milliseconds since the Unix epoch.
    timestamp: i64,
    key: Option<Payload>,
    value: Option<Payload>,
    headers: Vec<ShownHeader>,
}

#[derive(Debug, Serialize, ToSchema)]
struct ShownHeader {
    key: String,
    value: Option<Payload>,
}

/// Offsets whose records cannot be read, or were deleted.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct SkippedOffsets {
    partition: i32,
    offset: i64,
    next_offset: i64,
    message: String,
}

/// Shows the records of one response or read. It must run off the async threads.
pub(super) struct Presenter {
    view: View,
    /// What decoding has added to the records.
    growth: BytePermit,
    growth_bytes_max: usize,
    decode_time: Duration,
}

impl View {
    /// Records can be shown without the registry.
    pub(super) async fn new(
        registry: &Arc<Registry>,
        session: &Session,
        topic: &str,
        query: ViewQuery,
    ) -> Self {
        let formats = query.formats();
        let decoder =
            if formats.use_schemas() { registry.decoder(session).await.ok() } else { None };
        Self {
            session: session.clone(),
            renderer: Renderer { formats, labels: Labels::Plain, decoder },
            bytes_max: query.bytes_max(),
            topic: topic.into(),
        }
    }
}

impl Presenter {
    pub(super) fn new(view: View) -> Self {
        let pool = view.session.memory_pool(Pool::DecodedRequests);
        let growth_bytes_max = GROWTH_BYTES_MAX.min(pool.limit_bytes() / POOL_SHARE);
        Self { view, growth: pool.empty_permit(), growth_bytes_max, decode_time: Duration::ZERO }
    }

    /// The approximate size of `record` once it is shown, unless it is decoded by schema.
    pub(super) fn estimate(record: &OwnedRecord) -> usize {
        2 * record.memory_bytes()
    }

    pub(super) fn show(&mut self, partition: PartitionIndex, record: OwnedRecord) -> ShownRecord {
        self.show_of(&Arc::clone(&self.view.topic), partition, record)
    }

    /// Shows a record that was written for `topic`.
    pub(super) fn show_of(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        record: OwnedRecord,
    ) -> ShownRecord {
        let OwnedRecord { offset, timestamp, key, value, headers } = record;
        let mut show_part = |part: RecordPart, bytes: &[u8]| {
            let framed = part.unframe_owned(&headers, bytes);
            self.payload(Part { topic, part, key: key.as_deref(), bytes, framed }, &headers)
        };
        let shown_key = key.as_ref().map(|bytes| show_part(RecordPart::Key, bytes));
        let value = value.map(|bytes| show_part(RecordPart::Value, &bytes));
        let format = self.view.renderer.formats.headers;
        let show = |(key, value): OwnedHeader| ShownHeader {
            key,
            value: value.map(|bytes| self.plain(&bytes, format)),
        };
        ShownRecord {
            partition: partition.get(),
            offset: offset.get(),
            timestamp: timestamp.get(),
            key: shown_key,
            value,
            headers: headers.into_iter().map(show).collect(),
        }
    }

    fn payload(&mut self, part: Part<'_>, headers: &[OwnedHeader]) -> Payload {
        let format = self.view.renderer.formats.of(part.part);
        if !self.view.renderer.may_render(part) {
            return self.plain(part.bytes, format);
        }
        if self.is_exhausted() {
            let cause =
                "decoding all these records would take too much memory or time; request fewer";
            return Payload { deferred: true, ..self.plain(part.bytes, format).with_error(cause) };
        }
        let clock = self.view.session.clock();
        let start = clock.monotonic();
        let rendered = self.view.renderer.render(part).map(|rendering| {
            let Rendering { rendered, schema } = rendering?;
            let payload = Payload::rendered(part.bytes, rendered, self.view.bytes_max);
            let schema = schema.as_ref().map(|schema| schema.registered(part.part, headers));
            Ok::<_, Failure>(payload.reproducing(part.bytes, schema))
        });
        self.decode_time += clock.monotonic().saturating_sub(start);
        match rendered {
            Some(Ok(payload)) if self.charge(&payload) => payload,
            Some(Ok(_)) => {
                let cause = "there is not enough memory for the decoded form";
                Payload { deferred: true, ..self.plain(part.bytes, format).with_error(cause) }
            }
            Some(Err(cause)) => self.plain(part.bytes, format).with_error(cause),
            None => self.plain(part.bytes, format),
        }
    }

    /// Returns whether there is memory for what `payload` adds to its stored size.
    fn charge(&mut self, payload: &Payload) -> bool {
        // An envelope's schema is part of the stored bytes.
        let schema_bytes = payload.envelope.as_ref().map_or(0, |_| payload.size);
        let stored_bytes = payload.stored.as_ref().map_or(0, String::len);
        let shown_bytes = payload.data.get().len() + schema_bytes + stored_bytes;
        self.growth.try_grow(self.growth.bytes() + shown_bytes.saturating_sub(payload.size))
    }

    fn is_exhausted(&self) -> bool {
        self.growth.bytes() > self.growth_bytes_max || self.decode_time > DECODE_TIME_MAX
    }

    fn plain(&self, bytes: &[u8], format: PayloadFormat) -> Payload {
        Payload::plain(bytes, format, self.view.bytes_max)
    }
}

impl From<Skipped> for SkippedOffsets {
    fn from(Skipped { partition, offsets, cause }: Skipped) -> Self {
        Self {
            partition: partition.get(),
            offset: offsets.start.get(),
            next_offset: offsets.end.get(),
            message: cause,
        }
    }
}
