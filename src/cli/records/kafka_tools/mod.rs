//! Those of Kafka's command-line tools that produce or consume.

pub mod console_consumer;
pub mod console_producer;
pub mod producer_perf_test;
