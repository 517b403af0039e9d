//! Hidden aliases and forwarders for released items that were moved or renamed.
//!
//! They keep existing callers compiling. New code uses the current names.

use std::io;

use crate::metadata::journal::Journal;
use crate::metadata::{
    Image, ImageBuilder, MetadataError, MetadataStore, OpenMetadata, OpenMetadataError,
    ValidatedLog,
};
use crate::types::{BrokerId, Timestamp};

pub use crate::metadata::MetadataLocation as FoundMetadata;
pub use crate::metadata::NodeIdentity as Serving;
pub use crate::metadata::ValidatedLog as Understood;
/// The released path of the record field codec.
pub mod wire {
    pub use crate::types::wire::{
        StructReader as Reader, StructWriter as Writer, TEXT_BYTES_MAX, TagUse, Tags, WireError,
    };
}

pub(super) mod journal_aliases {
    pub use crate::metadata::journal::LoadedLog as Loaded;
}

impl ImageBuilder {
    #[doc(hidden)]
    pub fn image_but_topics(&self) -> &Image {
        self.image_without_topic_changes()
    }
}

impl Journal {
    #[doc(hidden)]
    pub fn reserve(&mut self) {
        self.preallocate()
    }

    #[doc(hidden)]
    pub fn release(&mut self) -> io::Result<()> {
        self.release_preallocated()
    }

    #[doc(hidden)]
    pub fn settle(&self, image: &Image, node_id: BrokerId) -> io::Result<()> {
        self.write_auxiliary_files(image, node_id)
    }

    #[doc(hidden)]
    pub fn misleads_kafka(&self) -> bool {
        self.needs_snapshot_for_kafka()
    }

    #[doc(hidden)]
    pub fn begin_after_snapshot(&mut self) -> io::Result<()> {
        self.roll_after_snapshot()
    }

    #[doc(hidden)]
    pub fn put_bootstrap_checkpoint(&self, image: &Image, now: Timestamp) -> io::Result<()> {
        self.write_bootstrap_checkpoint(image, now)
    }

    #[doc(hidden)]
    pub fn begins_at_zero(&self) -> bool {
        self.starts_at_zero()
    }
}

impl MetadataStore {
    #[doc(hidden)]
    pub fn lead(args: OpenMetadata, validated: ValidatedLog) -> Result<Self, OpenMetadataError> {
        Self::become_leader(args, validated)
    }

    #[doc(hidden)]
    pub fn settle(&self) -> Result<(), MetadataError> {
        self.write_auxiliary_files()
    }
}
