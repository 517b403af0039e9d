//! The mirror, between two brokers in this process. `contents` is the comparison that most tests
//! end with. The suite `compat/run mirror` has Apache Kafka as the source.

mod commands;
mod contents;
mod copy;
mod deliveries;
mod divergence;
mod groups;
mod metadata;
mod node;
mod records;
mod requests;
#[cfg(feature = "gateway")]
mod schemas;
mod security;
mod stored;
mod untrusted;
