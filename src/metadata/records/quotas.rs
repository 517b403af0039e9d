//! The record of a client quota. The image keeps it encoded, like other [`OpaqueChange`]s.
//!
//! ```text
//! ClientQuotaRecord (14)  entity[] (type, name or null for the default), key, value f64, remove
//! ```

use highwater_security::quota::{Entity, Quota};
use highwater_types::wire::{StructReader, StructWriter, WireError};

use super::{MetadataRecord, OpaqueChange, OpaqueKey, skip_frame};

const KIND: u32 = 14;

/// The record that sets a quota, or removes it if `value` is `None`.
pub(crate) fn change(entity: &Entity, key: &str, value: Option<f64>) -> MetadataRecord {
    let mut parts: Vec<_> = entity.parts().collect();
    parts.sort_unstable();
    let removes = value.is_none();
    MetadataRecord::Opaque(OpaqueChange::encode(
        KIND,
        image_key(parts.clone(), key),
        removes,
        |w| {
            w.array_of(&parts, |w, (entity_type, name)| {
                w.string(entity_type);
                w.nullable_string(*name);
                w.no_tags();
            });
            w.string(key);
            w.raw(&value.unwrap_or(0.0).to_be_bytes());
            w.bool(removes);
        },
    ))
}

/// Decodes a record that sets a quota. Returns `None` if this release does not know its entity.
pub(crate) fn decode(record: &[u8]) -> Option<Quota> {
    let mut r = skip_frame(record).ok()?;
    let Body { parts, key, value, .. } = Body::decode(&mut r).ok()?;
    Some(Quota { entity: Entity::parse(parts).ok()?, key: key.to_owned(), value })
}

/// The key of a quota in the image. The parts are sorted, because their order in records varies.
pub(crate) fn image_key(mut parts: Vec<(&str, Option<&str>)>, key: &str) -> OpaqueKey {
    parts.sort_unstable();
    let mut encoded = StructWriter::default();
    encoded.array_of(&parts, |w, (entity_type, name)| {
        w.string(entity_type);
        w.nullable_string(*name);
    });
    OpaqueKey::Quota(encoded.into_bytes(), key.to_owned())
}

/// The fields of a record, without its tags.
pub(super) struct Body<'a> {
    pub(super) parts: Vec<(&'a str, Option<&'a str>)>,
    pub(super) key: &'a str,
    value: f64,
    pub(super) removes: bool,
}

impl<'a> Body<'a> {
    pub(super) fn decode(r: &mut StructReader<'a>) -> Result<Self, WireError> {
        let parts = r.array_of(|r| {
            let part = (r.text()?, r.nullable_text()?);
            r.no_tags()?;
            Ok(part)
        })?;
        let key = r.text()?;
        let value = f64::from_bits(r.i64()?.cast_unsigned());
        Ok(Self { parts, key, value, removes: r.bool()? })
    }
}
