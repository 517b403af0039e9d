//! The Kafka protocol front end.
//!
//! A request passes through these modules in order:
//!
//! 1. `network` reads the frame, parses the header and finds the API in `api_table`.
//! 2. `admission` validates the body with `guard` and reserves the memory to decode it.
//! 3. The API's handler in `apis` decodes the body with `codec` and calls the connection's
//!    `broker::Session`.
//! 4. The handler encodes the response, through `responses` if it can be large, and returns an
//!    [`Outcome`]. `network` sends the responses of a connection in request order.
//!
//! `intercept` lets a test broker see and disturb requests between steps 1 and 2.

#![deny(unsafe_code)]

mod admission;
pub mod api_table;
mod apis;
pub mod codec;
pub mod guard;
mod handler;
pub mod intercept;
pub mod network;
mod removed_versions;
mod request;
mod responses;

pub use self::handler::{Disconnect, Effect, Outcome, Peer, Pending, Response, ResponsePart};
pub use highwater_types::error_code::ErrorCode;
