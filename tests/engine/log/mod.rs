//! The partition log, tested against models, against files written by Apache Kafka, and under power
//! cuts.

mod append;
mod compaction;
mod compaction_limits;
mod crash;
mod damage;
mod directory;
mod failed_rolls;
mod future_log;
mod golden_batches;
mod golden_compaction;
mod golden_logs;
mod index_damage;
mod lost_checkpoints;
mod lost_transaction_index;
mod model;
mod read_only_recovery;
mod recovery_point;
mod transaction_model;
mod transactions;
mod verification;
