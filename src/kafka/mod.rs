//! The Kafka front end: framing, versions, sessions, handlers, error codes.
//!
//! A frame goes listener → connection → header → API table row → guard and admission → handler. A
//! handler decodes, calls a use case of `broker` and encodes; it holds no state, does no I/O and takes no lock of the
//! engine's. Its effect has happened when it returns; its reply may come later ([`Outcome`]).

mod admission;
pub mod api_page;
pub mod api_table;
pub mod apis;
pub mod client;
pub mod codec;
pub mod errors;
pub mod guard;
mod handler;
pub mod network;
mod responses;
pub mod wire;

pub use self::apis as handlers;
pub use errors::ErrorCode;
pub use handler::{Disconnect, Effect, Outcome, Peer, Pending, Request, Response, ResponsePart};
