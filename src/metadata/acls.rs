//! The ACLs of an image, and the index of them that an authorizer reads (Kafka's `AclPublisher`).

use highwater_security::acl::{Acl, AclIndex};
use highwater_types::Uuid;

use super::image::Image;
use super::records::{OpaqueKey, acls};

impl Image {
    /// The id and the encoded record of every ACL.
    pub fn acl_records(&self) -> impl Iterator<Item = (Uuid, &[u8])> {
        self.opaque.iter().filter_map(|(key, value)| match key {
            OpaqueKey::Acl(id) => Some((*id, &**value)),
            _ => None,
        })
    }

    /// Every ACL that this release can interpret, with its id.
    pub(super) fn readable_acls(&self) -> impl Iterator<Item = (Uuid, Acl)> {
        self.acl_records().filter_map(|(id, value)| Some((id, acls::decode(value)?)))
    }

    /// The ids of the ACLs that have a code which this release does not know.
    pub fn unreadable_acls(&self) -> impl Iterator<Item = Uuid> {
        self.acl_records().filter(|(_, value)| acls::decode(value).is_none()).map(|(id, _)| id)
    }

    pub fn acl(&self, id: Uuid) -> Option<Acl> {
        acls::decode(self.opaque.get(&OpaqueKey::Acl(id))?)
    }
}

pub(super) fn index(image: &Image) -> AclIndex {
    let mut index = AclIndex::default();
    image.readable_acls().for_each(|(id, acl)| index.insert(id, acl));
    index
}

/// Turns the index of `old` into that of `new`, which differ only in the ACLs `changed`.
pub(super) fn updated(
    mut index: AclIndex,
    [old, new]: [&Image; 2],
    changed: impl IntoIterator<Item = Uuid>,
) -> AclIndex {
    for id in changed {
        if let Some(acl) = old.acl(id) {
            index.remove(id, &acl);
        }
        if let Some(acl) = new.acl(id) {
            index.insert(id, acl);
        }
    }
    index
}
