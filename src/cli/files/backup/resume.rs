//! `ARCHIVE.progress`, stored next to `ARCHIVE.partial`: the plan of a backup and how much of it is
//! done.
//!
//! The file consists of JSON lines. The first is the plan: `version` 5, the manifest without its
//! members, and `sources`, an array with one of these entries per file (`root` is the index of the
//! log directory):
//!
//! - `[root, path, "prefix", length, CRC-32C of its last 4096 bytes, may expire, end offset,
//!   offset below which compaction explains a gap or null, has next segment]`. The end offset is
//!   the base offset of the next segment, or else the recovery point.
//! - `[root, path, "whole", topic id or null]`
//! - `[root, path, "held", base64]`
//!
//! Each later line has `archive`, the synced length of the archive, and the `members` and
//! `problems` added since the previous line. An incomplete line is ignored. Version 4 lacks the
//! last field of a prefix, which is true if the one before it is not null. Version 3 lacks the last
//! two. Version 2 lacks the last four, `problems` and the topic id.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_env::{File, FileSystem, OpenMode, PinBudget, PinnedFile, create_private};
use highwater_types::Offset;
use serde_json::{Value, json};

use super::log_dirs::LogDirs;
use super::manifest::{Manifest, Member, members_from_json, problems_from_json};
use super::plan::{Origin, Plan, Prefix, Source};
use super::verify::ExpectedEnd;
use super::{BackupError, sync_parent, with_suffix};

const VERSION: u64 = 5;

/// How many archive bytes are written between two progress lines.
pub(super) const SYNC_BYTES: u64 = 64 * 1024 * 1024;

#[derive(Debug)]
pub(super) struct ProgressFile {
    file: Arc<dyn File>,
    /// The end of the last complete line.
    position: u64,
    /// The synced length of the partial archive.
    pub archive_bytes: u64,
    /// The members in the synced part of the archive, including absent ones.
    pub done: Vec<Member>,
    recorded: usize,
    /// The planned files; set only when an interrupted backup was loaded.
    pub sources: Vec<Source>,
    /// The planned manifest with the problems recorded so far.
    pub manifest: Manifest,
}

/// The path of the archive while it is incomplete.
pub(super) fn partial_path(archive: &Path) -> PathBuf {
    with_suffix(archive, ".partial")
}

fn progress_path(archive: &Path) -> PathBuf {
    with_suffix(archive, ".progress")
}

impl ProgressFile {
    /// Loads an interrupted backup. Returns `None` if there is no complete plan, in which case
    /// nothing was archived yet.
    pub fn open(files: &dyn FileSystem, archive: &Path) -> io::Result<Option<Self>> {
        let path = progress_path(archive);
        let Some(bytes) = files.read(&path)? else { return Ok(None) };
        let mut lines = bytes.split_inclusive(|byte| *byte == b'\n');
        let Some((sources, manifest, len)) = lines.next().and_then(|line| {
            let (sources, manifest) = plan_from_json(&parse_whole_line(line)?)?;
            Some((sources, manifest, line.len()))
        }) else {
            return Ok(None);
        };
        let file = files.open(&path, OpenMode::Existing)?;
        let mut resume = Self { position: len as u64, sources, ..Self::new(file, manifest) };
        for line in lines {
            let Some(json) = parse_whole_line(line) else { break };
            let Some(bytes) = json["archive"].as_u64() else { break };
            let Some(members) = members_from_json(&json["members"]) else { break };
            resume.manifest.problems.extend(problems_from_json(&json["problems"]));
            resume.archive_bytes = bytes;
            resume.done.extend(members);
            resume.position += line.len() as u64;
        }
        resume.recorded = resume.done.len();
        Ok(Some(resume))
    }

    /// Rebuilds the plan of an interrupted backup and pins the files that are not archived yet.
    pub fn restore_plan(&mut self, log_dirs: &LogDirs) -> Result<Plan, BackupError> {
        if self.manifest.directories != log_dirs.paths.len() {
            return Err(BackupError::Refused(format!(
                "the interrupted backup has {} log directories; specify the same directories, or \
                 use --restart to start over",
                self.manifest.directories
            )));
        }
        let mut sources = std::mem::take(&mut self.sources);
        let mut pins = PinBudget::within_limits();
        for source in sources.iter_mut().skip(self.done.len()) {
            let Origin::Prefix(prefix) = &mut source.origin else { continue };
            let path = log_dirs.paths[source.root].join(&source.path);
            let file = pins.open(&path, 0).ok().filter(PinnedFile::is_pinned);
            let file = file.filter(|file| prefix.matches(file));
            prefix.file = file.map(|file| Arc::new(file) as Arc<dyn File>);
        }
        Ok(Plan { sources, manifest: self.manifest.clone() })
    }

    /// Creates the progress file and syncs the plan to it, before anything is archived.
    pub fn create(files: &dyn FileSystem, archive: &Path, plan: &Plan) -> io::Result<Self> {
        let path = progress_path(archive);
        create_private(&path)?;
        let file = files.open(&path, OpenMode::CreateOrTruncate)?;
        let mut resume = Self::new(file, plan.manifest.clone());
        resume.write(&plan_to_json(plan))?;
        sync_parent(files, &path)?;
        Ok(resume)
    }

    /// Records that the first `bytes` of the archive hold the members of `manifest`.
    pub fn record(&mut self, manifest: &Manifest, bytes: u64) -> io::Result<()> {
        let members = manifest.members[self.recorded..].iter().map(Member::to_json);
        let members: Vec<Value> = members.collect();
        let problems = &manifest.problems[self.manifest.problems.len()..];
        self.write(&json!({ "archive": bytes, "members": members, "problems": problems }))?;
        self.manifest.problems.extend_from_slice(problems);
        self.recorded = manifest.members.len();
        Ok(())
    }

    pub fn remove(files: &dyn FileSystem, archive: &Path) -> io::Result<()> {
        for path in [progress_path(archive), partial_path(archive)] {
            files.remove_if_there(&path)?;
        }
        Ok(())
    }

    fn new(file: Arc<dyn File>, manifest: Manifest) -> Self {
        let done = Vec::new();
        let sources = Vec::new();
        Self { file, position: 0, archive_bytes: 0, done, recorded: 0, sources, manifest }
    }

    fn write(&mut self, line: &Value) -> io::Result<()> {
        let line = format!("{line}\n");
        self.file.set_len(self.position)?;
        self.file.write_all_at(line.as_bytes(), self.position)?;
        self.file.sync()?;
        self.position += line.len() as u64;
        Ok(())
    }
}

fn parse_whole_line(line: &[u8]) -> Option<Value> {
    serde_json::from_slice(line.strip_suffix(b"\n")?).ok()
}

fn plan_to_json(plan: &Plan) -> Value {
    let manifest = String::from_utf8(plan.manifest.encode()).unwrap_or_default();
    json!({
        "version": VERSION,
        "manifest": manifest,
        "sources": plan.sources.iter().map(source_json).collect::<Vec<_>>(),
    })
}

fn source_json(source: &Source) -> Value {
    match &source.origin {
        Origin::Prefix(Prefix { bytes, tail_crc, may_expire, end, .. }) => {
            json!([
                source.root,
                source.path,
                "prefix",
                bytes,
                tail_crc,
                may_expire,
                end.offset.get(),
                end.gaps_below.map(Offset::get),
                end.has_next
            ])
        }
        Origin::SmallFile(id) => {
            json!([source.root, source.path, "whole", id.map(|id| id.to_string())])
        }
        Origin::Captured(held) => json!([source.root, source.path, "held", STANDARD.encode(held)]),
    }
}

fn plan_from_json(json: &Value) -> Option<(Vec<Source>, Manifest)> {
    if !matches!(json["version"].as_u64(), Some(2..=VERSION)) {
        return None;
    }
    let manifest = Manifest::decode(json["manifest"].as_str()?.as_bytes()).ok()?;
    let sources =
        json["sources"].as_array()?.iter().map(source_from_json).collect::<Option<_>>()?;
    Some((sources, manifest))
}

fn source_from_json(json: &Value) -> Option<Source> {
    let fields = json.as_array()?;
    let root = usize::try_from(fields.first()?.as_u64()?).ok()?;
    let path = fields.get(1)?.as_str()?.to_owned();
    let from = match (fields.get(2)?.as_str()?, &fields[3..]) {
        ("prefix", [bytes, crc, more @ ..]) => {
            let offset_at = |index: usize| more.get(index)?.as_i64().map(Offset::new);
            let may_expire = more.first().and_then(Value::as_bool).unwrap_or(false);
            let offset = offset_at(1).unwrap_or(Offset::ZERO);
            let gaps_below = offset_at(2).or(may_expire.then_some(Offset::ZERO));
            let has_next = more.get(3).and_then(Value::as_bool).unwrap_or(gaps_below.is_some());
            let end = ExpectedEnd { offset, has_next, gaps_below };
            let tail_crc = u32::try_from(crc.as_u64()?).ok()?;
            let bytes = bytes.as_u64()?;
            Origin::Prefix(Prefix { bytes, tail_crc, may_expire, end, file: None, remote: None })
        }
        ("whole", more) => Origin::SmallFile(more.first().and_then(|id| id.as_str()?.parse().ok())),
        ("held", [held]) => Origin::Captured(STANDARD.decode(held.as_str()?).ok()?),
        _ => return None,
    };
    Some(Source { root, path, origin: from })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MANIFEST: &str = r#"{"format":"highwater-backup","version":2,"clusterId":"c","nodeId":1,
        "taken":5,"directories":1,"partitions":1,"cleaned":null,"members":[]}"#;

    fn round_trip(version: u64, sources: &str) -> Value {
        let sources: Value = serde_json::from_str(sources).unwrap();
        let json = json!({ "version": version, "manifest": MANIFEST, "sources": sources });
        let (sources, manifest) = plan_from_json(&json).unwrap();
        plan_to_json(&Plan { sources, manifest })["sources"].clone()
    }

    #[test]
    fn plans_of_all_versions_are_read() {
        let old = r#"[[0,"t-0/0.log","prefix",70,9],[0,"t-0/e","whole"],[0,"m","held","AAE="]]"#;
        let expected = json!([
            [0, "t-0/0.log", "prefix", 70, 9, false, 0, null, false],
            [0, "t-0/e", "whole", null],
            [0, "m", "held", "AAE="]
        ]);
        assert_eq!(round_trip(2, old), expected);
        let third =
            r#"[[1,"t-0/0.log","prefix",70,9,true,12],[0,"e","whole","AAAAAAAAAAAAAAAAAAAAZg"]]"#;
        assert_eq!(round_trip(3, third).to_string(), third.replace("12]", "12,0,true]"));
        let fourth = r#"[[1,"t-0/0.log","prefix",70,9,false,12,8]]"#;
        assert_eq!(round_trip(4, fourth).to_string(), fourth.replace("8]", "8,true]"));
        let fifth = r#"[[1,"t-0/0.log","prefix",70,9,false,12,8,false]]"#;
        assert_eq!(round_trip(5, fifth).to_string(), fifth);
    }
}
