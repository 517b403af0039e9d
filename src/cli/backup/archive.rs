//! Writes an archive: tar, each member a zstd frame of its own with its checksum, so that an interrupted one can be cut back
//! to whole members and go on. `tar --zstd -xf` and `zstd -d | tar x` read it.

use std::io::{self, BufReader, Read, Write};
use std::path::Path;
use std::sync::Arc;

use tar::{Builder, Header};
use zstd::stream::write::Encoder;

use super::CHUNK_BYTES;
use super::manifest::{self, Manifest, Member};
use super::plan::Opened;
use crate::env::{File, FileSystem, OpenMode, create_private};
use crate::types::Timestamp;

/// The archive while it grows.
pub(super) struct ArchiveWriter<'a> {
    tar: Builder<Frames<'a>>,
    synced: u64,
}

impl<'a> ArchiveWriter<'a> {
    /// Continues after the first `bytes` of a file, which end with a whole member. Only its owner
    /// may read the file: it holds SCRAM keys and all records.
    pub fn open(files: &dyn FileSystem, path: &Path, bytes: u64, level: i32) -> io::Result<Self> {
        create_private(path)?;
        let file = files.open(path, OpenMode::Existing)?;
        if file.len()? < bytes {
            return Err(io::Error::other("it is shorter than what was written to it"));
        }
        file.set_len(bytes)?;
        Ok(Self::new(Output { sink: Sink::File(file), position: bytes }, level))
    }

    /// Writes to a pipe.
    pub fn stream(out: &'a mut dyn Write, level: i32) -> Self {
        Self::new(Output { sink: Sink::Stream(out), position: 0 }, level)
    }

    fn new(out: Output<'a>, level: i32) -> Self {
        let synced = out.position;
        Self { tar: Builder::new(Frames { out: Some(out), level, encoder: None }), synced }
    }

    /// Adds a file, and shows its bytes to `observe`.
    pub fn member(
        &mut self,
        path: &str,
        opened: &Opened,
        taken: Timestamp,
        mut observe: impl FnMut(&[u8]),
    ) -> io::Result<Member> {
        let bytes = opened.bytes();
        let reader = MemberReader { path, opened, at: 0, crc: 0, observe: &mut observe };
        let capacity = usize::try_from(bytes).map_or(CHUNK_BYTES, |bytes| bytes.min(CHUNK_BYTES));
        let mut reader = BufReader::with_capacity(capacity, reader);
        self.tar.append_data(&mut header(bytes, taken), path, &mut reader)?;
        self.tar.get_mut().end_frame()?;
        let MemberReader { at, crc, .. } = reader.into_inner();
        if at < bytes {
            return Err(io::Error::new(
                io::ErrorKind::UnexpectedEof,
                format!("{path} was truncated while it was copied"),
            ));
        }
        Ok(Member { path: path.to_owned(), bytes, crc })
    }

    /// Bytes that a power cut may still take.
    pub fn unsynced(&self) -> u64 {
        self.position() - self.synced
    }

    /// Makes all whole members durable; their length.
    pub fn sync(&mut self) -> io::Result<u64> {
        self.tar.get_mut().output()?.sync()?;
        self.synced = self.position();
        Ok(self.synced)
    }

    /// The manifest, and the end of the archive.
    pub fn finish(mut self, manifest: &Manifest) -> io::Result<()> {
        let bytes = manifest.encode();
        let mut header = header(bytes.len() as u64, manifest.taken);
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

fn header(bytes: u64, taken: Timestamp) -> Header {
    let mut header = Header::new_gnu();
    header.set_size(bytes);
    header.set_mode(0o644);
    header.set_mtime(u64::try_from(taken.get() / 1000).unwrap_or(0));
    header
}

/// Pulls the bytes of a member.
struct MemberReader<'a> {
    path: &'a str,
    opened: &'a Opened,
    at: u64,
    crc: u32,
    observe: &'a mut dyn FnMut(&[u8]),
}

impl Read for MemberReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = self.opened.bytes() - self.at;
        let wanted = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        let buffer = &mut buffer[..wanted];
        let read = match self.opened {
            Opened::Prefix(file, _) => file.read_at(buffer, self.at).map_err(|error| {
                io::Error::new(error.kind(), format!("reading {} failed: {error}", self.path))
            })?,
            Opened::Bytes(bytes) => {
                let from = usize::try_from(self.at).unwrap_or(bytes.len());
                buffer.copy_from_slice(&bytes[from..from + wanted]);
                wanted
            }
        };
        self.crc = crc32c::crc32c_append(self.crc, &buffer[..read]);
        self.at += read as u64;
        (self.observe)(&buffer[..read]);
        Ok(read)
    }
}

/// Compresses what is written, a frame for each member.
struct Frames<'a> {
    /// Where frames go; the encoder has it while one is open.
    out: Option<Output<'a>>,
    level: i32,
    encoder: Option<Encoder<'static, Output<'a>>>,
}

struct Output<'a> {
    sink: Sink<'a>,
    position: u64,
}

enum Sink<'a> {
    File(Arc<dyn File>),
    Stream(&'a mut dyn Write),
}

impl Output<'_> {
    fn sync(&mut self) -> io::Result<()> {
        match &mut self.sink {
            Sink::File(file) => file.sync(),
            Sink::Stream(out) => out.flush(),
        }
    }
}

impl<'a> Frames<'a> {
    fn end_frame(&mut self) -> io::Result<()> {
        if let Some(encoder) = self.encoder.take() {
            self.out = Some(encoder.finish()?);
        }
        Ok(())
    }

    fn output(&mut self) -> io::Result<&mut Output<'a>> {
        self.end_frame()?;
        self.out.as_mut().ok_or_else(failed_before)
    }

    fn encoder(&mut self) -> io::Result<&mut Encoder<'static, Output<'a>>> {
        if let Some(out) = self.out.take() {
            let mut encoder = Encoder::new(out, self.level)?;
            encoder.include_checksum(true)?;
            self.encoder = Some(encoder);
        }
        self.encoder.as_mut().ok_or_else(failed_before)
    }
}

fn failed_before() -> io::Error {
    io::Error::other("a write before this one has failed")
}

impl Write for Frames<'_> {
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
            Sink::File(file) => file.write_all_at(bytes, self.position)?,
            Sink::Stream(out) => out.write_all(bytes)?,
        }
        self.position += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
