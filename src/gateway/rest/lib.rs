//! The REST APIs: Confluent's, and our extensions.

#![deny(unsafe_code)]

pub mod admin;
mod compact;
mod conventions;
pub mod extensions;
mod measured;
pub mod queues;
mod records;
mod renderer;
mod shown;
mod submitted;
pub mod transactions;
pub mod v2;
pub mod v3;
