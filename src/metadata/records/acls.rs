//! `AccessControlEntryRecord` and `RemoveAccessControlEntryRecord`, both of version 0.
//!
//! The image keeps ACLs in their encoded form, like other preserved records. They are decoded only
//! for an authorizer.

use highwater_security::acl::{Acl, AclFields};
use highwater_types::Uuid;
use highwater_types::wire::{StructReader, StructWriter, WireError};

use super::{MetadataRecord, OpaqueChange, OpaqueKey, skip_frame};

const ADD: u32 = 18;
const REMOVE: u32 = 19;

impl MetadataRecord {
    pub(crate) fn add_acl(id: Uuid, acl: &Acl) -> Self {
        let fields = acl.fields();
        record(ADD, id, |w| {
            w.i8(fields.resource_type);
            w.string(fields.name);
            w.i8(fields.pattern_type);
            w.string(fields.principal);
            w.string(fields.host);
            w.i8(fields.operation);
            w.i8(fields.permission);
        })
    }

    /// The ACL must exist: Kafka's controller fails on replaying the removal of an unknown one.
    pub(crate) fn remove_acl(id: Uuid) -> Self {
        record(REMOVE, id, |_| {})
    }
}

fn record(kind: u32, id: Uuid, rest: impl FnOnce(&mut StructWriter)) -> MetadataRecord {
    MetadataRecord::Opaque(OpaqueChange::encode(kind, OpaqueKey::Acl(id), kind == REMOVE, |w| {
        w.uuid(id);
        rest(w);
    }))
}

/// Interprets a whole record, including its frame. `None` if it has a code that is unknown.
pub(crate) fn decode(value: &[u8]) -> Option<Acl> {
    let mut r = skip_frame(value).ok()?;
    Acl::from_fields(body(&mut r).ok()?.1).ok()
}

pub(super) fn body<'a>(r: &mut StructReader<'a>) -> Result<(Uuid, AclFields<&'a str>), WireError> {
    let id = r.uuid()?;
    let fields = AclFields {
        resource_type: r.i8()?,
        name: r.text()?,
        pattern_type: r.i8()?,
        principal: r.text()?,
        host: r.text()?,
        operation: r.i8()?,
        permission: r.i8()?,
    };
    Ok((id, fields))
}
