//! Records that are preserved but not interpreted. Each is stored under the key by which a later
//! record replaces or removes it.

use std::sync::Arc;

use highwater_types::Uuid;
use highwater_types::wire::{StructReader, StructWriter, Wire, WireError, wire_structs};

use super::{Endpoint, SupportedFeature, start_frame};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum OpaqueKey {
    Controller(i32),
    /// A quota: its encoded entity, and its name.
    Quota(Vec<u8>, String),
    Acl(Uuid),
    /// A SCRAM credential: user and mechanism.
    Scram(String, i8),
    Token(String),
}

/// A record that adds or removes a preserved entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpaqueChange {
    /// The record type.
    pub kind: u32,
    /// `None` for a record without a lasting effect.
    pub key: Option<OpaqueKey>,
    pub removes: bool,
    /// The whole value, including the frame.
    pub value: Arc<[u8]>,
}

const UNREGISTER_CONTROLLER: u32 = 29;

impl OpaqueChange {
    /// Encodes a record of version 0 without tagged fields, whose fields `body` writes.
    pub(super) fn encode(
        kind: u32,
        key: OpaqueKey,
        removes: bool,
        body: impl FnOnce(&mut StructWriter),
    ) -> Self {
        let mut w = start_frame(kind, 0);
        body(&mut w);
        w.no_tags();
        Self { kind, key: Some(key), removes, value: w.into_bytes().into() }
    }

    pub(crate) fn unregister_controller(id: i32) -> Self {
        Self::encode(UNREGISTER_CONTROLLER, OpaqueKey::Controller(id), true, |w| w.i32(id))
    }

    /// Decodes the key and skips the rest of the body. `value` is the whole frame.
    pub(super) fn decode(
        kind: u32,
        value: &[u8],
        r: &mut StructReader<'_>,
    ) -> Result<Self, WireError> {
        let (key, removes) = match kind {
            10 => (Some(OpaqueKey::Token(super::tokens::decode_body(r)?.id)), false),
            26 => (Some(OpaqueKey::Token(r.string()?)), true),
            11 => (Some(scram(r)?), false),
            22 => (Some(OpaqueKey::Scram(r.string()?, r.i8()?)), true),
            14 => {
                let quota = super::quotas::Body::decode(r)?;
                (Some(super::quotas::image_key(quota.parts, quota.key)), quota.removes)
            }
            18 => (Some(OpaqueKey::Acl(super::acls::body(r)?.0)), false),
            19 => (Some(OpaqueKey::Acl(r.uuid()?)), true),
            27 => (Some(OpaqueKey::Controller(RegisterController::read(r, 0)?.id)), false),
            UNREGISTER_CONTROLLER => (Some(OpaqueKey::Controller(r.i32()?)), true),
            _ => (None, false),
        };
        match kind {
            // Its tagged fields have been read.
            27 => {}
            // Without a known schema, the remaining bytes are all body.
            _ if key.is_none() || kind == UNREGISTER_CONTROLLER => r.skip_rest(),
            _ => r.no_tags()?,
        }
        Ok(Self { kind, key, removes, value: value.into() })
    }
}

/// `UserScramCredentialRecord`: name, mechanism, salt, stored key, server key, iterations.
fn scram(r: &mut StructReader<'_>) -> Result<OpaqueKey, WireError> {
    let key = OpaqueKey::Scram(r.string()?, r.i8()?);
    for _ in 0..3 {
        r.bytes()?;
    }
    r.i32()?;
    Ok(key)
}

wire_structs! {
    struct RegisterController {
        id: i32,
        incarnation_id: Uuid,
        zk_migration_ready: bool,
        endpoints: Vec<Endpoint>,
        features: Vec<SupportedFeature>,
    }
}
