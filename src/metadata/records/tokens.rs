//! The records of delegation tokens. The image keeps them encoded, like other [`OpaqueChange`]s.
//!
//! ```text
//! DelegationTokenRecord (10)        owner, requester, renewers[], issue, maximum and expiry
//!                                   timestamps i64, token id
//! RemoveDelegationTokenRecord (26)  token id
//! ```

use highwater_security::Principal;
use highwater_security::sasl::DelegationToken;
use highwater_types::Timestamp;
use highwater_types::wire::{StructReader, StructWriter, WireError};

use super::{OpaqueChange, OpaqueKey, skip_frame};

const UPSERT: u32 = 10;
const REMOVE: u32 = 26;

/// Creates a token, or replaces it with another expiry time.
pub(crate) fn upsert(token: &DelegationToken) -> OpaqueChange {
    record(UPSERT, &token.id, |w| {
        w.string(&token.owner.to_string());
        w.string(&token.requester.to_string());
        w.array_of(&token.renewers, |w, renewer| w.string(&renewer.to_string()));
        for time in [token.issued_at, token.lifetime_ends_at, token.expires_at] {
            w.i64(time.get());
        }
    })
}

pub(crate) fn remove(id: &str) -> OpaqueChange {
    record(REMOVE, id, |_| {})
}

/// Decodes the value of an [`upsert`] record.
pub(crate) fn decode(value: &[u8]) -> Result<DelegationToken, WireError> {
    decode_body(&mut skip_frame(value)?)
}

/// Reads the fields of an [`upsert`] record, without its tags.
pub(super) fn decode_body(r: &mut StructReader<'_>) -> Result<DelegationToken, WireError> {
    Ok(DelegationToken {
        owner: principal(r)?,
        requester: principal(r)?,
        renewers: r.array_of(principal)?,
        issued_at: Timestamp::new(r.i64()?),
        lifetime_ends_at: Timestamp::new(r.i64()?),
        expires_at: Timestamp::new(r.i64()?),
        id: r.string()?,
    })
}

fn principal(r: &mut StructReader<'_>) -> Result<Principal, WireError> {
    let text = r.text()?;
    let (principal_type, name) = text.split_once(':').unwrap_or(("", text));
    Ok(Principal::new(principal_type, name))
}

fn record(kind: u32, id: &str, before_id: impl FnOnce(&mut StructWriter)) -> OpaqueChange {
    OpaqueChange::encode(kind, OpaqueKey::Token(id.to_owned()), kind == REMOVE, |w| {
        before_id(w);
        w.string(id);
    })
}
