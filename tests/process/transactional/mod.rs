//! Transactional producers of both protocol versions, and a `read_committed` consumer.

pub mod producers;
pub mod reader;
pub mod version2;
