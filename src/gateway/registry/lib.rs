//! The schema registry, with the API and the stored format of Confluent's.
//!
//! - `store`: the topic `_schemas`, and the state that its records produce.
//! - `rights`, `errors`: who may do what, and Confluent's error codes.
//! - `queries`, `candidate`, `compatibility`, `register`, `changes`: the operations, each with the
//!   session of its caller.
//! - `codec`: converts records from and to JSON for the other APIs.
//! - `remote`: registers through the controller of a cluster.
//! - `api`: the routes.

#![deny(unsafe_code)]

mod api;
mod candidate;
mod changes;
mod codec;
mod compatibility;
mod errors;
mod queries;
mod register;
mod remote;
mod resolve;
mod rights;
pub mod store;

pub use self::api::routes;
pub use self::codec::{DecodeError, Decoder, Encoder, KnownSchema, RecordsFor, SchemaSelector};
pub use self::errors::states_doubt;
pub use self::store::{Inspection, Registry};
