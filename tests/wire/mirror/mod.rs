//! The mirror, between two brokers in this process. `contents` is the comparison that most tests
//! end with. The suite `compat/run mirror` has Apache Kafka as the source.

mod commands;
mod contents;
mod copy;
mod deliveries;
mod distance;
mod divergence;
mod groups;
mod link;
mod metadata;
mod node;
mod omissions;
mod records;
mod requests;
mod rules;
#[cfg(feature = "gateway")]
mod schemas;
mod security;
mod sources;
mod stored;
mod untrusted;
