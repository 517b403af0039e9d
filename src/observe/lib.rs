//! Metrics, logging and health.
//!
//! [`Metrics`] is one shared struct of atomics, so the hot path only adds to a field. A scrape
//! iterates over the table of metrics. [`Health`] holds the state for liveness and readiness
//! probes.

#![deny(unsafe_code)]

mod api_names;
pub mod events;
mod feature_metrics;
mod health;
mod loggers;
mod logging;
mod metric;
mod metrics;
mod sink;
pub mod spans;
#[cfg(test)]
mod tests;
mod text_encoder;

pub use api_names::api_name;
pub use feature_metrics::{
    DeliveryMetrics, GatewayApi, GatewayMetrics, MirrorErrorCause, MirrorMetrics, MirroredAs,
    RackBytes, StatusClass, StoreMetrics, StoreOperation,
};
pub use health::{Health, OfflineDirectory, Phase, Warning};
pub use loggers::{ROOT_LOGGER, logger_levels, set_logger_level};
pub use logging::{
    InvalidLogFilter, LogInterval, Logging, check_log_filter, log_panics, start_logging,
    start_logging_to,
};
pub use metric::{Counter, DurationHistogram, Gauge, Label, PerApi, PerLabel, PerVersion};
pub use metrics::{AbortCause, CleaningFailure, CloseCause, CoordinatorOf, Metrics, ReadFrom};
pub use sink::{HistogramSample, MetricKind, MetricSink, SampleLabel, SampleValue};
pub use text_encoder::{TextEncoder, write_header};
pub use tracing;
