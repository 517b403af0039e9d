//! The archive: a tar stream in which each member is a separate zstd frame with a checksum. An
//! interrupted archive can therefore be truncated to its last complete member and continued. `tar
//! --zstd -xf` and `zstd -d | tar x` can read it.

use std::io::{self, BufReader, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_env::{File, FileSystem, OpenMode, create_private};
use highwater_storage::checksum;
use highwater_types::Timestamp;
use tar::{Builder, Entries, Entry, Header};
use zstd::stream::write::Encoder;

use super::CHUNK_BYTES;
use super::manifest::{self, Manifest, Member};
use super::plan::Contents;

pub(super) struct ArchiveWriter<'a> {
    tar: Builder<FrameWriter<'a>>,
    synced: u64,
}

impl<'a> ArchiveWriter<'a> {
    /// Opens the file and continues after its first `bytes`, which must end at a member boundary.
    /// The file is readable by its owner only, because it holds SCRAM keys and all records.
    pub fn open(
        files: &dyn FileSystem,
        path: &Path,
        bytes: u64,
        level: i32,
        volume: Option<&'a SharedVolume<'a>>,
    ) -> io::Result<Self> {
        create_private(path)?;
        let file = files.open(path, OpenMode::Existing)?;
        if file.len()? < bytes {
            return Err(io::Error::other(
                "the partial archive is shorter than its progress file records",
            ));
        }
        file.set_len(bytes)?;
        Ok(Self::new(Output { sink: Sink::File(file, volume), position: bytes }, level))
    }

    /// Writes to a pipe.
    pub fn stream(out: &'a mut dyn Write, level: i32) -> Self {
        Self::new(Output { sink: Sink::Stream(out), position: 0 }, level)
    }

    fn new(out: Output<'a>, level: i32) -> Self {
        let synced = out.position;
        Self { tar: Builder::new(FrameWriter { out: Some(out), level, encoder: None }), synced }
    }

    /// Appends a file and passes its bytes to `observe`.
    pub fn append_member(
        &mut self,
        path: &str,
        contents: &Contents,
        snapshot_time: Timestamp,
        mut observe: impl FnMut(&[u8]),
    ) -> io::Result<Member> {
        let bytes = contents.bytes();
        let reader = MemberReader { path, contents, position: 0, crc: 0, observe: &mut observe };
        let capacity = usize::try_from(bytes).map_or(CHUNK_BYTES, |bytes| bytes.min(CHUNK_BYTES));
        let mut reader = BufReader::with_capacity(capacity, reader);
        self.tar.append_data(&mut header(bytes, snapshot_time), path, &mut reader)?;
        self.tar.get_mut().end_frame()?;
        let MemberReader { position: at, crc, .. } = reader.into_inner();
        if at < bytes {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                format!("{path} was truncated while it was copied"),
            ));
        }
        Ok(Member { path: path.to_owned(), bytes, crc })
    }

    pub fn unsynced(&self) -> u64 {
        self.position() - self.synced
    }

    /// Syncs all complete members and returns the length of the archive.
    pub fn sync(&mut self) -> io::Result<u64> {
        self.tar.get_mut().output()?.sync()?;
        self.synced = self.position();
        Ok(self.synced)
    }

    /// Appends the manifest and the tar trailer, and syncs.
    pub fn finish(mut self, manifest: &Manifest) -> io::Result<()> {
        let bytes = manifest.encode();
        let mut header = header(bytes.len() as u64, manifest.snapshot_time);
        self.tar.append_data(&mut header, manifest::FILE_NAME, bytes.as_slice())?;
        self.tar.get_mut().end_frame()?;
        self.tar.finish()?;
        self.tar.get_mut().end_frame()?;
        self.tar.get_mut().output()?.sync()
    }

    fn position(&self) -> u64 {
        self.tar.get_ref().out.as_ref().map_or(self.synced, |out| out.position)
    }
}

fn header(bytes: u64, snapshot_time: Timestamp) -> Header {
    let mut header = Header::new_gnu();
    header.set_size(bytes);
    header.set_mode(0o640);
    header.set_mtime(u64::try_from(snapshot_time.get() / 1000).unwrap_or(0));
    header
}

/// Reads the contents of a member and computes their checksum.
struct MemberReader<'a> {
    path: &'a str,
    contents: &'a Contents,
    position: u64,
    crc: u32,
    observe: &'a mut dyn FnMut(&[u8]),
}

impl Read for MemberReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.contents.bytes() - self.position;
        let wanted = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let buffer = &mut buffer[..wanted];
        let read = match self.contents {
            Contents::Prefix(file, _) => file.read_at(buffer, self.position).map_err(|error| {
                io::Error::new(error.kind(), format!("reading {} failed: {error}", self.path))
            })?,
            Contents::Bytes(bytes) => {
                let from = usize::try_from(self.position).unwrap_or(bytes.len());
                buffer.copy_from_slice(&bytes[from..from + wanted]);
                wanted
            }
        };
        self.crc = checksum::crc32c_append(self.crc, &buffer[..read]);
        self.position += read as u64;
        (self.observe)(&buffer[..read]);
        Ok(read)
    }
}

/// Compresses its input into one zstd frame per member.
struct FrameWriter<'a> {
    /// `None` while a frame is open and the encoder owns the output.
    out: Option<Output<'a>>,
    level: i32,
    encoder: Option<Encoder<'static, Output<'a>>>,
}

struct Output<'a> {
    sink: Sink<'a>,
    position: u64,
}

enum Sink<'a> {
    File(Arc<dyn File>, Option<&'a SharedVolume<'a>>),
    Stream(&'a mut dyn Write),
}

impl Output<'_> {
    fn sync(&mut self) -> io::Result<()> {
        match &mut self.sink {
            Sink::File(file, _) => file.sync(),
            Sink::Stream(out) => out.flush(),
        }
    }
}

impl<'a> FrameWriter<'a> {
    fn end_frame(&mut self) -> io::Result<()> {
        if let Some(encoder) = self.encoder.take() {
            self.out = Some(encoder.finish()?);
        }
        Ok(())
    }

    fn output(&mut self) -> io::Result<&mut Output<'a>> {
        self.end_frame()?;
        self.out.as_mut().ok_or_else(earlier_write_error)
    }

    fn encoder(&mut self) -> io::Result<&mut Encoder<'static, Output<'a>>> {
        if let Some(out) = self.out.take() {
            let mut encoder = Encoder::new(out, self.level)?;
            encoder.include_checksum(true)?;
            self.encoder = Some(encoder);
        }
        self.encoder.as_mut().ok_or_else(earlier_write_error)
    }
}

fn earlier_write_error() -> io::Error {
    io::Error::other("an earlier write to the archive failed")
}

impl Write for FrameWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.encoder()?.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Write for Output<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match &mut self.sink {
            Sink::File(file, volume) => {
                volume.map_or(Ok(()), |volume| volume.admit(bytes.len()))?;
                file.write_all_at(bytes, self.position)?;
            }
            Sink::Stream(out) => out.write_all(bytes)?,
        }
        self.position += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// A volume that has both the archive and a log directory, and that the archive must not fill.
#[derive(Debug)]
pub(super) struct SharedVolume<'a> {
    files: &'a dyn FileSystem,
    log_dir: &'a Path,
    /// `highwater.disk.floor.bytes`.
    configured_floor_bytes: u64,
}

impl<'a> SharedVolume<'a> {
    /// Returns `None` if `directory` is on another volume than each of the log directories.
    pub(super) fn find(
        files: &'a dyn FileSystem,
        directory: &Path,
        log_dirs: &'a [PathBuf],
        configured_floor_bytes: u64,
    ) -> Option<Self> {
        let (device, _) = files.file_id(directory)?;
        let log_dir =
            log_dirs.iter().find(|path| files.file_id(path).is_some_and(|id| id.0 == device))?;
        Some(Self { files, log_dir, configured_floor_bytes })
    }

    /// Leaves half as much again as the floor, so that producers are not refused meanwhile.
    fn admit(&self, bytes: usize) -> io::Result<()> {
        let space = self.files.space(self.log_dir)?;
        let floor_bytes = space.floor_bytes(self.configured_floor_bytes);
        if space.usable_bytes >= floor_bytes + floor_bytes / 2 + bytes as u64 {
            return Ok(());
        }
        let cause = format!(
            "the archive would take the free space that the broker needs in {}; write it to \
             another volume",
            self.log_dir.display()
        );
        Err(io::Error::new(io::ErrorKind::StorageFull, cause))
    }
}

/// Enough for three path components of 255 bytes.
const NAME_BYTES_MAX: u64 = 1024;

/// Returns the next file and its path. `entries` must be in raw mode, because the `tar` crate's own
/// reader buffers a long name of whatever length its header claims.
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
