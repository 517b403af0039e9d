//! Sends a list of schemas in chunks, because their texts need not fit into memory together.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::vec;

use axum::body::Body;
use axum::response::Response;
use bytes::Bytes;
use futures_util::stream::{self, StreamExt as _};
use highwater_broker::ResponsePermit;
use highwater_broker::session::Session;
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::reply::memory_for;
use highwater_observe::warn;

use super::shapes::{ITEM_BYTES, RegisteredSchema, without_text};
use crate::store::model::SchemaVersion;
use crate::store::{Registry, TextError};

/// A chunk ends with the item that reaches this size.
const CHUNK_BYTES: usize = 256 << 10;

/// The texts of a chunk, its JSON, and the chunk that is being sent.
const CHUNKS_IN_MEMORY: usize = 3;

/// The aliases of each subject.
pub(super) type Aliases = BTreeMap<String, Vec<String>>;

struct Listing {
    registry: Arc<Registry>,
    versions: vec::IntoIter<SchemaVersion>,
    aliases: Arc<Aliases>,
    has_items: bool,
    is_finished: bool,
    memory: Arc<Option<ResponsePermit>>,
}

struct Chunk {
    json: Vec<u8>,
    _memory: Arc<Option<ResponsePermit>>,
}

/// A version that is deleted permanently before its turn may be left out.
pub(super) async fn reply(
    registry: Arc<Registry>,
    session: &Session,
    versions: Vec<SchemaVersion>,
    aliases: Aliases,
) -> Result<Response, ApiError> {
    let memory = memory_for(session, memory_bytes(&versions, &aliases)).await?;
    let mut listing = Listing {
        registry,
        versions: versions.into_iter(),
        aliases: Arc::new(aliases),
        has_items: false,
        is_finished: false,
        memory: Arc::new(memory),
    };
    let first = listing.next_chunk().await?;
    if listing.is_finished {
        return Ok(Response::new(first.into()));
    }
    let rest = stream::try_unfold(listing, async |mut listing| {
        if listing.is_finished {
            return Ok(None);
        }
        let chunk = listing.next_chunk().await.inspect_err(|error| {
            warn!(%error, "cannot finish a list of schemas; aborting the response");
        });
        chunk.map(|chunk| Some((chunk, listing)))
    });
    Ok(Response::new(Body::from_stream(stream::iter([Ok(first)]).chain(rest))))
}

impl Listing {
    async fn next_chunk(&mut self) -> Result<Bytes, ApiError> {
        let is_first = !self.has_items;
        let mut items = Vec::new();
        let mut bytes = 0;
        while bytes < CHUNK_BYTES
            && let Some(version) = self.versions.next()
        {
            let text = match self.registry.listed_text(&version.definition).await {
                Err(TextError::Deleted) => continue,
                Err(TextError::Unusable(_)) => None,
                text => Some(text?),
            };
            bytes += item_bytes(&version, &self.aliases);
            items.push((version, text));
            self.has_items = true;
        }
        let is_last = self.versions.as_slice().is_empty();
        self.is_finished = is_last;
        let aliases = Arc::clone(&self.aliases);
        let write = move || {
            let mut json = Vec::with_capacity(bytes + bytes / 4);
            json.extend(is_first.then_some(b'['));
            for (index, (version, text)) in items.iter().enumerate() {
                json.extend((index > 0 || !is_first).then_some(b','));
                let Some(text) = text else {
                    serde_json::to_writer(&mut json, &without_text(version))?;
                    continue;
                };
                let mut schema = RegisteredSchema::of(version, text);
                schema.aliases = aliases.get(&*version.subject).cloned().unwrap_or_default();
                serde_json::to_writer(&mut json, &schema)?;
            }
            json.extend(is_last.then_some(b']'));
            Ok::<_, serde_json::Error>(json)
        };
        let json = compute(bytes, write).await.map_err(|error| ApiError::new(500, error))?;
        Ok(Bytes::from_owner(Chunk { json, _memory: Arc::clone(&self.memory) }))
    }
}

impl AsRef<[u8]> for Chunk {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

/// All memory is taken at the start, or lists could wait for each other.
fn memory_bytes(versions: &[SchemaVersion], aliases: &Aliases) -> usize {
    let sizes = || versions.iter().map(|version| item_bytes(version, aliases));
    let chunk_bytes = sizes().sum::<usize>().min(CHUNK_BYTES + sizes().max().unwrap_or_default());
    let alias_bytes: usize = aliases.values().map(|names| names_bytes(names)).sum();
    size_of_val(versions) + alias_bytes + CHUNKS_IN_MEMORY * chunk_bytes
}

fn item_bytes(version: &SchemaVersion, aliases: &Aliases) -> usize {
    let alias_bytes = aliases.get(&*version.subject).map_or(0, |names| names_bytes(names));
    ITEM_BYTES + version.subject.len() + version.definition.content_bytes() + alias_bytes
}

fn names_bytes(names: &[String]) -> usize {
    names.iter().map(|name| size_of::<String>() + name.len()).sum()
}
