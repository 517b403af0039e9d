//! Responses that list the contents of all shards of a coordinator: ListGroups and
//! ListTransactions.
//!
//! There can be millions of rows, so the shards are visited twice. The first pass computes the
//! size, which is then reserved. The second encodes each row directly into the response. No other
//! copy of the list is made.

use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use highwater_broker::Coordinated;
use highwater_broker::session::Session;
use highwater_coordinator::runtime::ShardView;
use highwater_types::wire::Writer;
use kafka_protocol::protocol::Encodable;

use super::{coordinators, oversized};
use crate::handler::{Disconnect, Outcome, Response};
use crate::{ErrorCode, codec};

/// The longest encoding of an array length.
const LENGTH_BYTES_MAX: usize = 5;

/// A list request. The list must be the last field of its response.
pub(crate) trait Listing: Send + Sync + 'static {
    type Machine: Coordinated;
    type Row: Encodable;
    type Message: Encodable;

    /// The API name, for log messages.
    const API: &'static str;
    /// The first version with compact lengths and tagged fields.
    const FLEXIBLE_FROM: i16;

    /// Emits the rows of one shard. Runs on the blocking pool.
    fn rows(
        &self,
        shard: &ShardView<'_, Self::Machine>,
        emit: impl FnMut(Self::Row),
    ) -> Result<(), ErrorCode>;

    /// The response without rows.
    fn empty(&self, error: Option<ErrorCode>) -> Self::Message;
}

/// The rows of the shards visited so far. Without a buffer, the rows are only measured.
#[derive(Default)]
struct Rows {
    buffer: Option<BytesMut>,
    count: usize,
    bytes: usize,
    error: Option<ErrorCode>,
}

pub(crate) async fn respond<L: Listing>(session: Session, version: i16, listing: L) -> Outcome {
    let response = build(&session, version, Arc::new(listing)).await;
    Outcome::Later(Box::pin(std::future::ready(response)))
}

async fn build<L: Listing>(
    session: &Session,
    version: i16,
    listing: Arc<L>,
) -> Result<Response, Disconnect> {
    let failed = |code| codec::encode(&listing.empty(Some(code)), version);
    let measured = visit(session, version, &listing, None).await;
    if let Some(code) = measured.error {
        return failed(code);
    }
    if oversized::too_large(session, L::API, measured.bytes) {
        return failed(oversized::CODE);
    }
    let Some(memory) = session.response_memory().take(measured.bytes).await else {
        return failed(ErrorCode::CoordinatorNotAvailable);
    };
    let mut empty = BytesMut::new();
    let encoded = listing.empty(None).encode(&mut empty, version);
    encoded.map_err(|error| Disconnect(error.to_string()))?;
    let header_len = empty.len() + LENGTH_BYTES_MAX;
    // The slack leaves space for rows that were added after the first pass.
    let mut buffer = BytesMut::with_capacity(header_len + measured.bytes + measured.bytes / 64 + 1);
    buffer.resize(header_len, 0);
    let Rows { buffer, count, error, .. } = visit(session, version, &listing, Some(buffer)).await;
    if let Some(code) = error {
        return failed(code);
    }
    let is_flexible = version >= L::FLEXIBLE_FROM;
    let body = add_header_and_tags(buffer.unwrap_or_default(), count, &empty, is_flexible);
    Ok(Response::from(body).with_permit(memory))
}

/// Writes the fields of the `empty` response around the rows, using the space reserved before them.
fn add_header_and_tags(
    mut buffer: BytesMut,
    count: usize,
    empty: &[u8],
    is_flexible: bool,
) -> BytesMut {
    let (empty_list_bytes, tag_bytes) = if is_flexible { (1, 1) } else { (4, 0) };
    let (fields, tags) = empty.split_at(empty.len() - tag_bytes);
    let mut head = Writer::new(empty.len(), is_flexible);
    head.raw(&fields[..fields.len() - empty_list_bytes]);
    head.len(Some(count));
    let head = head.into_inner();
    buffer.advance(empty.len() + LENGTH_BYTES_MAX - head.len());
    buffer[..head.len()].copy_from_slice(&head);
    buffer.extend_from_slice(tags);
    buffer
}

async fn visit<L: Listing>(
    session: &Session,
    version: i16,
    listing: &Arc<L>,
    buffer: Option<BytesMut>,
) -> Rows {
    let listing = Arc::clone(listing);
    let add_shard = move |rows: &mut Rows, shard: &ShardView<'_, L::Machine>| {
        if rows.error.is_none() {
            let listed = listing.rows(shard, |row| rows.add(&row, version));
            rows.error = rows.error.or(listed.err());
        }
    };
    let (mut rows, shards) =
        session.fold_shards(Rows { buffer, ..Rows::default() }, add_shard).await;
    for shard in shards {
        let visited = match shard {
            Ok(inspected) if rows.buffer.is_some() => inspected.durable().await,
            other => other.map(drop),
        };
        let code = visited.err().map(|error| coordinators::code(&error.into()));
        rows.error = rows.error.or(code.and_then(request_error));
    }
    rows
}

/// A shard that this broker no longer coordinates contributes no rows. Any other error fails the
/// whole request.
fn request_error(code: ErrorCode) -> Option<ErrorCode> {
    (code != ErrorCode::NotCoordinator).then_some(code)
}

impl Rows {
    fn add(&mut self, row: &impl Encodable, version: i16) {
        self.count += 1;
        let added = match &mut self.buffer {
            Some(buffer) => row.encode(buffer, version),
            None => row.compute_size(version).map(|bytes| self.bytes += bytes),
        };
        if added.is_err() {
            self.error = Some(ErrorCode::UnknownServerError);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unavailable_shard_fails_the_request_and_a_moved_shard_is_skipped() {
        assert_eq!(request_error(ErrorCode::NotCoordinator), None);
        let code = ErrorCode::CoordinatorNotAvailable;
        assert_eq!(request_error(code), Some(code));
    }
}
