//! `highwater-backup.json`, the last member of an archive, which lists the other members with their
//! checksums. An archive without it is incomplete.
//!
//! The file is one JSON object:
//!
//! - `format`: "highwater-backup"; `version`: 2; `release`; `clusterId`; `nodeId`; `partitions`.
//! - `taken`: the snapshot time in milliseconds since the Unix epoch.
//! - `directories`: the number of log directories. Absent in version 1, where it is 1.
//! - `cleaned`: for each partition, the offset up to which it may be compacted. Absent in version
//!   1.
//! - `members`: an array of `[path, length, CRC-32C]`.
//! - `problems`: messages about missing or corrupt source files. It is omitted when empty, and
//!   older readers ignore it.
//! - `synced`: for each partition that is missing, or whose end is damaged or lost, an offset that
//!   it had reached. It is optional in the same way.
//!
//! The manifest itself is protected by the checksum of its zstd frame. With several log
//! directories, member paths start with `dir1/`, `dir2/` and so on, which are not valid partition
//! directory names.

use std::collections::BTreeMap;

use highwater_types::{Offset, Timestamp};
use serde_json::{Value, json};

pub(crate) const FILE_NAME: &str = "highwater-backup.json";

const FORMAT: &str = "highwater-backup";

const VERSION: u64 = 2;

/// A file in the archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    pub path: String,
    pub bytes: u64,
    pub crc: u32,
}

impl Member {
    /// A placeholder for a file that was deleted before it could be copied and that the backup can
    /// do without.
    pub fn absent(path: &str) -> Self {
        Self { path: path.to_owned(), bytes: u64::MAX, crc: 0 }
    }

    pub fn is_absent(&self) -> bool {
        self.bytes == u64::MAX
    }

    pub fn to_json(&self) -> Value {
        json!([self.path, self.bytes, self.crc])
    }

    fn from_json(value: &Value) -> Option<Self> {
        let [path, bytes, crc] = value.as_array()?.as_slice() else { return None };
        let crc = u32::try_from(crc.as_u64()?).ok()?;
        Some(Self { path: path.as_str()?.to_owned(), bytes: bytes.as_u64()?, crc })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub cluster_id: String,
    pub node_id: i32,
    pub snapshot_time: Timestamp,
    pub directories: usize,
    pub partitions: u64,
    /// The cleaner's offset of each compacted log, by partition directory name. Below it, records
    /// may have been removed in favour of later records that are also below it. `None` in version
    /// 1.
    pub cleaner_offsets: Option<BTreeMap<String, Offset>>,
    /// Missing or corrupt files found in the log directories.
    pub problems: Vec<String>,
    /// The offset that a log with a damaged end had reached, by partition directory name.
    pub synced_offsets: BTreeMap<String, Offset>,
    /// In archive order.
    pub members: Vec<Member>,
}

impl Manifest {
    pub fn encode(&self) -> Vec<u8> {
        let members: Vec<Value> = self.members.iter().map(Member::to_json).collect();
        let mut json = json!({
            "format": FORMAT,
            "version": VERSION,
            "release": env!("CARGO_PKG_VERSION"),
            "clusterId": self.cluster_id,
            "nodeId": self.node_id,
            "taken": self.snapshot_time.get(),
            "directories": self.directories,
            "partitions": self.partitions,
            "cleaned": self.cleaner_offsets.as_ref().map(offsets_to_json),
            "members": members,
        });
        if !self.problems.is_empty() {
            json["problems"] = json!(self.problems);
        }
        if !self.synced_offsets.is_empty() {
            json["synced"] = offsets_to_json(&self.synced_offsets);
        }
        json.to_string().into_bytes()
    }

    /// The error describes why the manifest is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Self, String> {
        let json: Value = serde_json::from_slice(bytes).map_err(|e| e.to_string())?;
        if json["format"] != FORMAT {
            return Err("not a backup manifest".to_owned());
        }
        if !matches!(json["version"].as_u64(), Some(1..=VERSION)) {
            return Err(format!("version {} is not supported by this release", json["version"]));
        }
        let read = || {
            Some(Self {
                cluster_id: json["clusterId"].as_str()?.to_owned(),
                node_id: i32::try_from(json["nodeId"].as_i64()?).ok()?,
                snapshot_time: Timestamp::new(json["taken"].as_i64()?),
                directories: match &json["directories"] {
                    Value::Null => 1,
                    count => usize::try_from(count.as_u64()?).ok()?,
                },
                partitions: json["partitions"].as_u64()?,
                cleaner_offsets: match &json["cleaned"] {
                    Value::Null => None,
                    cleaned => Some(offsets_from_json(cleaned)?),
                },
                problems: problems_from_json(&json["problems"]),
                synced_offsets: match &json["synced"] {
                    Value::Null => BTreeMap::new(),
                    synced => offsets_from_json(synced)?,
                },
                members: members_from_json(&json["members"])?,
            })
        };
        read().ok_or_else(|| "a field is missing or malformed".to_owned())
    }
}

pub(super) fn members_from_json(json: &Value) -> Option<Vec<Member>> {
    json.as_array()?.iter().map(Member::from_json).collect()
}

/// The strings in a JSON array; empty for any other value.
pub(super) fn problems_from_json(json: &Value) -> Vec<String> {
    json.as_array().into_iter().flatten().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn offsets_to_json(offsets: &BTreeMap<String, Offset>) -> Value {
    offsets.iter().map(|(name, offset)| (name.clone(), json!(offset.get()))).collect()
}

fn offsets_from_json(json: &Value) -> Option<BTreeMap<String, Offset>> {
    let entry =
        |(name, offset): (&String, &Value)| Some((name.clone(), Offset::new(offset.as_i64()?)));
    json.as_object()?.iter().map(entry).collect()
}

/// The archive path of a file in the log directory with index `root`, out of `directories`.
pub(crate) fn archived_path(directories: usize, root: usize, path: &str) -> String {
    match directories {
        1 => path.to_owned(),
        _ => format!("dir{}/{path}", root + 1),
    }
}

/// The log directory index encoded in the first component of an archive path; `None` if the archive
/// has a single log directory.
pub(crate) fn log_dir_index(first: &str) -> Option<usize> {
    first.strip_prefix("dir")?.parse::<usize>().ok()?.checked_sub(1)
}
