//! Fault injection: chooses the requests to disturb, and how. `tap` carries that out.
//!
//! - `fault` describes a rule, and `rules` holds the list and counts how often each has fired.
//! - `chaos` invents rules from a seed.
//! - `plan` applies a rule to one request.
//! - `templates` describes the error response of each API, and `error_response` writes it.

mod chaos;
mod error_response;
mod fault;
mod plan;
mod rules;
#[rustfmt::skip] // One API per entry, with the field names in a comment.
mod templates;

pub(crate) use self::chaos::Chaos;
pub use self::chaos::ChaosReport;
pub(crate) use self::error_response::merge;
pub use self::fault::{Action, Fault, InvalidFault, Timing};
pub(crate) use self::plan::Plan;
pub(crate) use self::rules::{Choice, Disturbance, Faults};
pub use self::rules::{FaultId, FaultStatus};
