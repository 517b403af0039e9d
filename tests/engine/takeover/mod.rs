//! Starting in place on a directory of Apache Kafka: what is found, served, mended and refused.

mod check;
mod golden;
mod incomplete_directories;
mod refusals;
mod repair;
