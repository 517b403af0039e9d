//! The metadata log: what Apache Kafka wrote, opening it in every state, changes and their durability.

mod damage;
mod golden;
mod opening;
mod store;
