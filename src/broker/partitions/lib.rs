//! The partitions of a broker (Kafka's `LogManager` and `Partition`), and the work on them that no
//! request waits for.
//!
//! Nothing here blocks an async thread on the disk: logs are opened and files are read on the
//! blocking pool, and syncs run on dedicated threads for each log directory.
//!
//! The modules form layers; each uses only those listed before it:
//!
//! - `deployment`, `dynamic_config`, `internal_topics`: what a topic's policy depends on.
//! - `delivery_context`, `traffic`, `record_spans`: what all partitions share.
//! - `log_dir`: the state of a log directory.
//! - `partition`: an open partition, its offsets, and its purgatory of delayed fetches.
//! - `sync`, `scheduler`: the sync threads, and the queue of timed jobs.
//! - `registry`: looks up, opens and removes partitions.
//! - `persistence`: syncs on a single node and the write-ahead log in a cluster, as one interface.
//! - `events`: turns the events of partitions and log directories into syncs and jobs.
//! - `context`: the services from which the broker's components are built.
//! - `background`: checkpoints, retention, compaction, moves and tiering.

#![deny(unsafe_code)]

pub mod background;
pub mod context;
pub mod delivery_context;
pub mod deployment;
pub mod dynamic_config;
pub mod events;
pub mod internal_topics;
pub mod log_dir;
pub mod partition;
pub mod persistence;
pub mod record_spans;
pub mod registry;
pub mod scheduler;
pub mod sync;
pub mod traffic;
