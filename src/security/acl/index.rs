//! All ACLs, indexed so that a decision visits only those of one principal and resource.
//!
//! An ACL's key is its principal, its resource type and the prefix that its resources share, so the
//! wildcard, prefixed and literal ACLs of a resource lie on one path of the tree. Keys are
//! truncated, which bounds the depth; the tree therefore yields candidates that are then compared
//! in full.

use std::sync::Arc;

use highwater_types::Uuid;
use smallvec::SmallVec;

use super::model::{Acl, AclFilter, Resource, ResourcePattern, ResourceType};
use super::prefix_tree::PrefixTree;

/// How much of a principal or a name is part of a key. Every topic name fits.
const KEY_PART_BYTES_MAX: usize = 256;

/// Ends the principal in a key. It does not occur in UTF-8.
const SEPARATOR: u8 = 0xff;

type Key = SmallVec<[u8; 128]>;

#[derive(Debug)]
pub struct StoredAcl {
    pub id: Uuid,
    pub acl: Acl,
}

/// A set of ACLs. Cloning it is cheap, and changing the clone copies only a few nodes.
#[derive(Clone, Debug, Default)]
pub struct AclIndex {
    by_principal: PrefixTree<Arc<StoredAcl>>,
    /// The number of ACLs with each pattern, regardless of their principal.
    patterns: PrefixTree<(ResourcePattern, usize)>,
    len: usize,
    text_len: usize,
    version: u64,
}

impl AclIndex {
    pub fn insert(&mut self, id: Uuid, acl: Acl) {
        self.patterns.update(&key(None, start_of(&acl.pattern)), |counts| {
            match counts.iter_mut().find(|(pattern, _)| *pattern == acl.pattern) {
                Some((_, count)) => *count += 1,
                None => counts.push((acl.pattern.clone(), 1)),
            }
        });
        self.len += 1;
        self.text_len += acl.text_len();
        self.version += 1;
        self.by_principal.update(&key_of(&acl), |acls| acls.push(Arc::new(StoredAcl { id, acl })));
    }

    /// Removes an ACL that was inserted with this id.
    pub fn remove(&mut self, id: Uuid, acl: &Acl) {
        self.patterns.update(&key(None, start_of(&acl.pattern)), |counts| {
            counts.retain_mut(|(pattern, count)| {
                *count -= usize::from(*pattern == acl.pattern);
                *count > 0
            });
        });
        self.len -= 1;
        self.text_len -= acl.text_len();
        self.version += 1;
        self.by_principal.update(&key_of(acl), |acls| acls.retain(|stored| stored.id != id));
    }

    pub fn contains(&self, acl: &Acl) -> bool {
        self.by_principal.along(&key_of(acl)).any(|stored| stored.acl == *acl)
    }

    pub fn select(&self, filter: AclFilter<'_>) -> impl Iterator<Item = &Arc<StoredAcl>> {
        let prefix = filter.principal.map(principal_key).unwrap_or_default();
        self.by_principal.below(&prefix).filter(move |stored| filter.matches(&stored.acl))
    }

    /// The memory for all ACLs, if each takes `fixed_bytes` plus its strings.
    pub fn bytes(&self, fixed_bytes: usize) -> usize {
        self.len * fixed_bytes + self.text_len
    }

    /// Changes with every insertion and removal.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Visits the ACLs that name exactly `principal` and apply to `resource`.
    pub(super) fn for_each_on<'a>(
        &'a self,
        principal: &str,
        resource: Resource<'_>,
        visit: impl FnMut(&'a Acl),
    ) {
        let key = key(Some(principal), resource);
        let candidates = self.by_principal.along(&key).map(|stored| &stored.acl);
        candidates
            .filter(|acl| *acl.principal == *principal && acl.pattern.matches(resource))
            .for_each(visit);
    }

    /// The patterns in the ACLs of `principal` for one type of resource, and possibly others.
    pub(super) fn patterns_of(
        &self,
        principal: &str,
        resource_type: ResourceType,
    ) -> impl Iterator<Item = &ResourcePattern> {
        let prefix = key(Some(principal), Resource { resource_type, name: "" });
        self.by_principal.below(&prefix).map(|stored| &stored.acl.pattern)
    }

    /// Whether an ACL of any principal applies to `resource`.
    pub(super) fn has_acl_on(&self, resource: Resource<'_>) -> bool {
        self.patterns.along(&key(None, resource)).any(|(pattern, _)| pattern.matches(resource))
    }
}

fn key_of(acl: &Acl) -> Key {
    key(Some(&acl.principal), start_of(&acl.pattern))
}

/// The resource with the shortest name that `pattern` matches.
fn start_of(pattern: &ResourcePattern) -> Resource<'_> {
    let name = pattern.prefix().unwrap_or(&pattern.name);
    Resource { resource_type: pattern.resource_type, name }
}

fn key(principal: Option<&str>, resource: Resource<'_>) -> Key {
    let mut key = principal.map(principal_key).unwrap_or_default();
    key.push(resource.resource_type.code().cast_unsigned());
    key.extend_from_slice(truncated(resource.name));
    key
}

fn principal_key(principal: &str) -> Key {
    let mut key = Key::from_slice(truncated(principal));
    key.push(SEPARATOR);
    key
}

fn truncated(text: &str) -> &[u8] {
    &text.as_bytes()[..text.len().min(KEY_PART_BYTES_MAX)]
}
