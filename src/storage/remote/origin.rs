//! Tells a log directory from its copies, by what copying files does not preserve. A snapshot of a
//! whole volume does preserve it.

use std::path::Path;

use highwater_env::FileSystem;
use serde_json::{Value, json};

use crate::METADATA_DIRECTORY;

/// The identity of the folder that holds the metadata log. Renaming does not change it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Origin {
    inode: u64,
    created_ns: Option<u64>,
}

impl Origin {
    /// `None` where the file system does not tell. Blocks.
    pub(super) fn of(files: &dyn FileSystem, directory: &Path) -> Option<Self> {
        let path = directory.join(METADATA_DIRECTORY);
        let (_device, inode) = files.file_id(&path)?;
        Some(Self { inode, created_ns: files.created_ns(&path) })
    }

    /// The inode is the weaker evidence: two new volumes assign the same numbers, and some shared
    /// folders assign others after each mount.
    pub(super) fn is_same_as(self, other: Self) -> bool {
        match (self.created_ns, other.created_ns) {
            (Some(own), Some(other)) => own == other,
            _ => self.inode == other.inode,
        }
    }

    pub(super) fn encode(self) -> Value {
        json!({ "inode": self.inode, "createdNs": self.created_ns })
    }

    pub(super) fn decode(object: &Value) -> Option<Self> {
        Some(Self { inode: object["inode"].as_u64()?, created_ns: object["createdNs"].as_u64() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn origin(text: &str) -> Origin {
        let origin = Origin::decode(&text.parse().unwrap()).unwrap();
        assert_eq!(origin.encode(), text.parse::<Value>().unwrap());
        origin
    }

    #[test]
    fn the_creation_time_decides_if_both_have_one_and_otherwise_the_inode() {
        let original = origin(r#"{"createdNs":1800000000000000001,"inode":12}"#);
        assert!(original.is_same_as(origin(r#"{"createdNs":1800000000000000001,"inode":13}"#)));
        assert!(!original.is_same_as(origin(r#"{"createdNs":1800000000000000002,"inode":12}"#)));
        assert!(original.is_same_as(origin(r#"{"createdNs":null,"inode":12}"#)));
        assert!(!original.is_same_as(origin(r#"{"createdNs":null,"inode":13}"#)));
    }
}
