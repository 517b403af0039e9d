//! Copies the log directory of a stopped node, for a broker that must not change the original.

use std::io;
use std::path::Path;

use highwater_app::BrokerError;
use highwater_env::{Disk, EntryKind, FileSystem, OpenMode};
use highwater_storage::{LOCK_FILE, METADATA_DIRECTORY, UNFINISHED_COPY_FILE};

/// The name of the option in errors.
pub(super) const OPTION: &str = "from-dir";

/// The directory may be years old, and the settings of its node are unknown. Its ACLs are enforced
/// only if the test sets an authorizer.
pub(super) fn defaults(has_authorizer: bool) -> [(&'static str, &'static str); 3] {
    [
        ("log.retention.hours", "-1"),
        ("offsets.retention.minutes", "2147483647"),
        (highwater_config::ALLOW_UNENFORCED_ACLS, if has_authorizer { "false" } else { "true" }),
    ]
}

pub(super) fn copy(from: &Path, to: &Path) -> Result<(), BrokerError> {
    let refuse = |reason: &dyn std::fmt::Display| {
        BrokerError::setting(OPTION, format!("{}: {reason}", from.display()))
    };
    let stat = |name| Disk.stat(&from.join(name)).map_err(|error| refuse(&error));
    if stat(UNFINISHED_COPY_FILE)?.is_some() {
        return Err(refuse(&"`highwater mirror copy` has not finished; remove it, and copy again"));
    }
    if stat(METADATA_DIRECTORY)?.is_none() {
        return Err(refuse(
            &"it is not the data directory of a node, since it has no metadata log",
        ));
    }
    let check_stopped = || Disk.probe_lock(&from.join(LOCK_FILE)).map_err(|error| refuse(&error));
    check_stopped()?;
    copy_directory(from, to).map_err(|error| refuse(&format_args!("cannot copy it: {error}")))?;
    check_stopped()
}

fn copy_directory(from: &Path, to: &Path) -> io::Result<()> {
    Disk.create_dir_all(to)?;
    for entry in Disk.list(from)?.iter().filter(|entry| entry.name != LOCK_FILE) {
        let [from, to] = [from, to].map(|directory| directory.join(&entry.name));
        match entry.kind {
            EntryKind::Directory => copy_directory(&from, &to)?,
            EntryKind::File => copy_file(&from, &to)?,
        }
    }
    Ok(())
}

/// Preallocated space stays a hole.
fn copy_file(from: &Path, to: &Path) -> io::Result<()> {
    static ZEROS: [u8; 64 << 10] = [0; _];
    let original = Disk.open(from, OpenMode::ReadOnly)?;
    let copy = Disk.open(to, OpenMode::CreateNew)?;
    let mut buffer = ZEROS.to_vec();
    let mut position = 0;
    loop {
        let count = original.read_at(&mut buffer, position)?;
        if count == 0 {
            return copy.set_len(position);
        }
        if buffer[..count] != ZEROS[..count] {
            copy.write_all_at(&buffer[..count], position)?;
        }
        position += count as u64;
    }
}
