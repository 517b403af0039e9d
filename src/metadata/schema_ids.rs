//! Makes the schema registry skip ids where the metadata continues from an earlier state. Clients
//! may still have the ids that were issued after that state.

use std::sync::Arc;

use highwater_config::schema_registry::{ID_GAP, new_id_gap};
use highwater_env::Random;

use crate::image::{ConfigResource, Image};
use crate::records::MetadataRecord;

/// For an image that becomes a snapshot.
pub fn set_gap(image: &mut Image, random: &dyn Random) {
    let overrides = Arc::make_mut(&mut image.configs).entry(ConfigResource::ClusterDefault);
    Arc::make_mut(overrides.or_default()).insert(ID_GAP.to_owned(), new_id_gap(random));
}

/// The record that does the same in a log.
pub(crate) fn gap_record(random: &dyn Random) -> MetadataRecord {
    ConfigResource::ClusterDefault.config_record(ID_GAP.to_owned(), Some(new_id_gap(random)))
}
