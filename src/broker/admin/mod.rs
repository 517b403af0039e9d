//! Admin operations on topics, configs and log directories.

pub(super) mod alter_log_dirs;
pub mod cluster;
pub mod configs;
pub(super) mod describe_log_dirs;
pub mod topics;
