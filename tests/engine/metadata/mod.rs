//! The metadata log: compatibility with Apache Kafka's files, opening, changes and their
//! durability.

mod damage;
mod golden;
mod opening;
mod store;
