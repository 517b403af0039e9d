//! A whole broker, called in process without the network layer.

mod added_partitions;
mod cleaning;
mod consumer_lag;
mod coordinator_limits;
mod descriptor_exhaustion;
mod directory_moves;
mod disk_full;
mod file_descriptors;
mod golden_groups;
mod golden_transactions;
mod group_transactions;
mod letter_case;
mod log_dirs;
mod missing_logs;
pub mod moved_by_hand;
mod produce_fetch;
mod producer_memory;
mod reconciliation;
mod recovery;
mod recreated_topics;
mod restore_point;
mod retention;
mod shutdown;
mod topic_deletion;
mod topic_scaling;
mod transaction_cleaning;
mod transactions;
