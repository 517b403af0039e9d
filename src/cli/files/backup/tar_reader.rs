//! Reads the members of a tar archive with a limit on the length of their names. The `tar` crate's
//! own reader buffers a long name of whatever length its header claims.

use std::io::{self, Read};
use std::path::PathBuf;

use tar::{Entries, Entry};

/// Enough for three path components of 255 bytes.
const NAME_BYTES_MAX: u64 = 1024;

/// Returns the next file and its path. `entries` must be in raw mode.
pub(super) fn next_member<'a, R: Read>(
    entries: &mut Entries<'a, R>,
) -> io::Result<Option<(PathBuf, Entry<'a, R>)>> {
    let Some(mut entry) = entries.next().transpose()? else { return Ok(None) };
    let mut path = entry.path()?.into_owned();
    if entry.header().entry_type().is_gnu_longname() {
        if entry.size() > NAME_BYTES_MAX {
            let bytes = entry.size();
            return Err(invalid(format!(
                "a file name of {bytes} bytes exceeds the limit of {NAME_BYTES_MAX}"
            )));
        }
        let mut name = String::new();
        entry.read_to_string(&mut name)?;
        path = name.trim_end_matches('\0').into();
        entry = entries.next().ok_or(io::ErrorKind::UnexpectedEof)??;
    }
    if !entry.header().entry_type().is_file() {
        return Err(invalid(format!("{} is not a regular file", path.display())));
    }
    Ok(Some((path, entry)))
}

fn invalid(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}

#[cfg(test)]
mod tests {
    use highwater_env::{Random, SeededRandom};
    use tar::{Archive, Builder, EntryType, Header};

    use super::*;

    fn paths(archive: impl Read) -> io::Result<Vec<PathBuf>> {
        let mut archive = Archive::new(archive);
        let mut entries = archive.entries()?.raw(true);
        let next = || next_member(&mut entries).transpose().map(|member| Ok(member?.0));
        std::iter::from_fn(next).collect()
    }

    fn archive(paths: &[&str]) -> Vec<u8> {
        let mut builder = Builder::new(Vec::new());
        for path in paths {
            let mut header = Header::new_gnu();
            header.set_size(1);
            builder.append_data(&mut header, path, &b"x"[..]).unwrap();
        }
        builder.into_inner().unwrap()
    }

    #[test]
    fn the_longest_legal_path_is_read() {
        let long = format!("dir12/{}-10000/{:020}.snapshot", "t".repeat(249), 0);
        assert_eq!(paths(&archive(&[&long, "a"])[..]).unwrap(), [&long, "a"].map(PathBuf::from));
    }

    #[test]
    fn oversized_name_or_extension_is_rejected_before_it_is_read() {
        for kind in [EntryType::GNULongName, EntryType::GNULongLink, EntryType::XHeader] {
            let mut header = Header::new_gnu();
            header.set_entry_type(kind);
            header.set_size(1 << 40);
            header.set_cksum();
            let error = paths(header.as_bytes().chain(io::repeat(b'a'))).unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{kind:?}");
        }
    }

    #[test]
    fn corrupt_archive_yields_an_error_or_bounded_names() {
        let whole = archive(&[&"t".repeat(200), "a"]);
        let random = SeededRandom::new(19);
        for _ in 0..2000 {
            let mut bytes = whole.clone();
            bytes[random.next_u64() as usize % whole.len()] = random.next_u64() as u8;
            bytes.truncate(whole.len() - random.next_u64() as usize % 2500);
            for path in paths(&bytes[..]).unwrap_or_default() {
                assert!(path.as_os_str().len() as u64 <= NAME_BYTES_MAX);
            }
        }
    }
}
