//! Keeps the `highwater.*` configs of topics and groups across a stay on Kafka, which leaves them
//! out of its next metadata snapshot.
//!
//! A clean shutdown writes them to `highwater-configs`: a version byte, the entries in Kafka's
//! flexible encoding, and a CRC-32C of both. The next startup sets those that are missing if Kafka
//! ran in between, and deletes the file.

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, write_atomically};
use highwater_observe::{error, warn};
use highwater_storage::checksum::crc32c;
use highwater_types::Uuid;
use highwater_types::wire::{self, StructReader, Wire, wire_structs};

use crate::{ConfigChange, ConfigResource, Image};

const VERSION: u8 = 1;
const PREFIX: &str = "highwater.";

wire_structs! {
    struct Entry {
        /// Zero for a group.
        topic_id: Uuid,
        group: String,
        key: String,
        value: String,
    }
}

/// The files in the directory that holds the metadata log. Everything here blocks.
pub(crate) struct OwnConfigs<'a> {
    files: &'a dyn FileSystem,
    directory: &'a Path,
}

impl<'a> OwnConfigs<'a> {
    pub(crate) fn new(files: &'a dyn FileSystem, directory: &'a Path) -> Self {
        Self { files, directory }
    }

    /// A failure does not make the shutdown unclean.
    pub(crate) fn save(&self, image: &Image) {
        let entries = entries_of(image);
        if !entries.is_empty()
            && let Err(error) = write_atomically(self.files, &self.saved(), &encode(&entries))
        {
            warn!(%error, "cannot save the highwater.* configs; after a stay on Kafka, set them again");
        }
    }

    /// Must precede this broker's registration, which hides that Kafka ran last.
    pub(crate) fn claim(&self, was_kafka_last: bool) -> io::Result<()> {
        let saved = self.saved();
        if self.files.stat(&saved)?.is_none() {
            return Ok(());
        }
        if was_kafka_last {
            self.files.rename(&saved, &self.claimed())?;
            return self.files.sync_dir(self.directory);
        }
        let removed = self.files.remove_file(&saved);
        if let Err(error) = removed.and_then(|()| self.files.sync_dir(self.directory)) {
            warn!(file = %saved.display(), %error, "cannot remove an outdated file");
        }
        Ok(())
    }

    /// Passes the claimed configs that `image` lacks to `set`.
    pub(crate) fn restore(
        &self,
        image: &Image,
        set: impl FnOnce(Vec<ConfigChange>) -> io::Result<()>,
    ) -> io::Result<()> {
        let path = self.claimed();
        let Some(bytes) = self.files.read(&path)? else { return Ok(()) };
        let entries = decode(&bytes).unwrap_or_else(|| {
            error!(file = %self.saved().display(), "ignoring a damaged file; set the highwater.* configs of topics and groups again");
            Vec::new()
        });
        let missing: Vec<_> = entries.into_iter().filter_map(|entry| entry.change(image)).collect();
        if !missing.is_empty() {
            warn!(configs = missing.len(), "restoring highwater.* configs that Kafka has dropped");
            set(missing)?;
        }
        self.files.remove_file(&path)?;
        self.files.sync_dir(self.directory)
    }

    fn saved(&self) -> PathBuf {
        self.directory.join("highwater-configs")
    }

    fn claimed(&self) -> PathBuf {
        self.directory.join("highwater-configs.restoring")
    }
}

impl Entry {
    /// Returns `None` if the config is set, or its topic has been deleted.
    fn change(self, image: &Image) -> Option<ConfigChange> {
        let resource = match self.topic_id {
            Uuid::ZERO => ConfigResource::Group(self.group),
            id => ConfigResource::Topic(image.topic_by_id(id)?.name.clone()),
        };
        let is_set = image.configs.get(&resource).is_some_and(|set| set.contains_key(&self.key));
        (!is_set).then_some(ConfigChange { resource, key: self.key, value: Some(self.value) })
    }
}

fn entries_of(image: &Image) -> Vec<Entry> {
    let mut entries = Vec::new();
    for (resource, configs) in image.configs.iter() {
        let (topic_id, group) = match resource {
            ConfigResource::Topic(name) => match image.topic(name.as_str()) {
                Some(topic) => (topic.id, ""),
                None => continue,
            },
            ConfigResource::Group(group) => (Uuid::ZERO, group.as_str()),
            _ => continue,
        };
        let own = configs.iter().filter(|(key, _)| key.starts_with(PREFIX));
        entries.extend(own.map(|(key, value)| Entry {
            topic_id,
            group: group.to_owned(),
            key: key.clone(),
            value: value.clone(),
        }));
    }
    entries
}

fn encode(entries: &Vec<Entry>) -> Vec<u8> {
    let mut bytes = [&[VERSION][..], &wire::encode(entries, 0)].concat();
    bytes.extend(crc32c(&bytes).to_be_bytes());
    bytes
}

fn decode(bytes: &[u8]) -> Option<Vec<Entry>> {
    let (content, checksum) = bytes.split_last_chunk()?;
    let (&VERSION, entries) = content.split_first()? else { return None };
    let is_intact = crc32c(content) == u32::from_be_bytes(*checksum);
    is_intact.then(|| Wire::read(&mut StructReader::new(entries), 0).ok())?
}

#[cfg(test)]
mod tests {
    use highwater_env::Disk;

    use super::*;

    /// Written by an independent encoder.
    const FIXTURE: &[u8] = include_bytes!("../../tests/golden/configs-v1");
    const KEY: &str = "highwater.share.redelivery.backoff.ms";

    #[test]
    fn the_fixture_is_read_and_written_and_any_damage_is_detected() {
        let entries = decode(FIXTURE).unwrap();
        assert_eq!((entries[0].group.as_str(), entries[1].value.as_str()), ("jobs", "schedule"));
        assert_eq!(encode(&entries), FIXTURE);
        for bit in 0..8 * FIXTURE.len() {
            let mut damaged = FIXTURE.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!((decode(&damaged), decode(&FIXTURE[..bit / 8])), (None, None));
        }
    }

    #[test]
    fn configs_are_restored_only_after_kafka_and_also_by_a_later_startup() {
        for was_kafka_last in [true, false] {
            let directory = tempfile::tempdir().unwrap();
            let configs = OwnConfigs::new(&Disk, directory.path());
            write_atomically(&Disk, &configs.saved(), FIXTURE).unwrap();
            configs.claim(was_kafka_last).unwrap();
            configs.claim(false).unwrap();
            let mut restored = Vec::new();
            let set = |changes: Vec<ConfigChange>| {
                restored.extend(changes.into_iter().map(|change| change.key));
                Ok(())
            };
            // The topic of the second entry does not exist.
            configs.restore(&Image::default(), set).unwrap();
            assert_eq!(restored, [KEY][..usize::from(was_kafka_last)]);
            assert!(Disk.list(directory.path()).unwrap().is_empty());
        }
    }
}
