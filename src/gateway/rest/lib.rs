//! Confluent's REST APIs and our extensions, except for the routes in `gateway/admin`.

#![deny(unsafe_code)]

pub mod extensions;
pub mod json_text;
pub mod queues;
mod records;
mod renderer;
mod shown;
mod submitted;
pub mod transactions;
pub mod v2;
pub mod v3;
