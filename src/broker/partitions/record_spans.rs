//! Trace spans for the records that the broker copies on its own, such as dead letters. Each
//! continues the trace in its record's `traceparent` header, which is copied unchanged.

use highwater_log::schedule::reading::{for_each_record, whole_batches};
use highwater_observe::spans::{Attribute, Span, SpanKind, TRACEPARENT, Tracer};
use highwater_types::{Offset, TopicPartition};

/// The spans of the sampled records of a batch, each with the record's position in the batch.
#[derive(Debug, Default)]
pub struct RecordSpans(Vec<(i64, Span)>);

impl RecordSpans {
    /// Starts the spans of a batch that the broker has built. Reads it only if tracing is on.
    pub fn start(batch: &[u8]) -> Self {
        let mut spans = Self::default();
        let Some(tracer) = Tracer::installed() else { return spans };
        let Ok(Some((_, batch))) = whole_batches(batch).map(|mut all| all.next()) else {
            return spans;
        };
        let mut positions = 0..;
        // Tracing must not fail a write, so a batch that cannot be read only gets fewer spans.
        let _ = for_each_record(&batch, |_, record| {
            let parent = record.headers.iter().filter(|(key, _)| *key == TRACEPARENT.as_bytes());
            let span = tracer.start(SpanKind::Producer, parent.last().and_then(|(_, value)| value));
            spans.0.extend(positions.next().zip(span));
            Ok(())
        });
        spans
    }

    /// Finishes the spans once the batch has been appended at `base_offset`. The attributes follow
    /// OpenTelemetry's conventions for messaging.
    pub fn finish(self, operation: &str, target: &TopicPartition, base_offset: Offset) {
        let Some(tracer) = Tracer::installed() else { return };
        for (position, span) in self.0 {
            let attributes = vec![
                ("messaging.system", Attribute::Text("kafka".to_owned())),
                ("messaging.operation.name", Attribute::Text(operation.to_owned())),
                ("messaging.destination.name", Attribute::Text(target.topic.to_string())),
                (
                    "messaging.destination.partition.id",
                    Attribute::Text(target.partition.to_string()),
                ),
                ("messaging.kafka.offset", Attribute::Integer(base_offset.plus(position).get())),
            ];
            tracer.finish(Span {
                name: format!("{operation} {}", target.topic),
                attributes,
                ..span
            });
        }
    }
}
