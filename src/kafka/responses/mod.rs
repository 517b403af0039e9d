//! Building responses within the memory budget and without stalling an async thread.
//!
//! A handler whose response can be large or slow to build goes through one of these modules. They
//! reserve memory before the response exists and move long work to the blocking pool.

pub(super) mod blocking;
pub(super) mod coordinators;
pub(super) mod describe_list;
pub(super) mod listing;
pub(super) mod oversized;

use highwater_broker::ResponsePermit;
use highwater_broker::session::Session;
use highwater_env::Pool;

use crate::handler::{Disconnect, Response};

/// A response with more bytes than this, excluding records, is charged to the budget until it is
/// sent.
const UNCOUNTED_BYTES_MAX: usize = 16 * 1024;

/// For the response of a fetch session or share session. A small request in a large session has no
/// admission permit that could cover its response.
pub(super) fn charge_if_large(session: &Session, response: Response) -> Response {
    if response.unaccounted_len() <= UNCOUNTED_BYTES_MAX {
        return response;
    }
    let permit = session.memory_pool(Pool::DecodedRequests).empty_permit();
    response.with_permit(ResponsePermit::of(permit))
}

/// Waits for response memory. A timeout closes the connection.
async fn reserve(session: &Session, bytes: usize) -> Result<ResponsePermit, Disconnect> {
    session.response_memory().take(bytes).await.ok_or_else(|| {
        Disconnect(format!(
            "timed out waiting for {bytes} bytes of memory for a response; raise \
             highwater.memory.bytes if this repeats"
        ))
    })
}
