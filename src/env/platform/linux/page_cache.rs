//! Finds out what is in the page cache without waiting for the disk.
//!
//! `cachestat` and `RWF_NOWAIT` are the cheap ways. Older kernels and seccomp filters lack them,
//! and on overlayfs, where containers keep their files, neither reaches the underlying file. A
//! mapping does, so `mincore` is the fallback.

use std::fs;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::LazyLock;

use memmap2::{MmapOptions, MmapRaw};
use rustix::io::{Errno, ReadWriteFlags};

use crate::platform::Cached;

pub(super) fn cached(file: &fs::File, position: u64, len: usize) -> io::Result<Cached> {
    if len == 0 {
        return Ok(Cached::All);
    }
    let page = rustix::param::page_size() as u64;
    let pages = (position + len as u64 - 1) / page - position / page + 1;
    Ok(match cached_pages(file, position, len as u64)? {
        Some(cached) if cached >= pages => Cached::All,
        Some(1..) => Cached::Part,
        // On overlayfs the count is always zero.
        Some(0) if cached_by_mapping(file, position, len) == Cached::All => Cached::All,
        Some(0) => Cached::Part,
        None => cached_by_mapping(file, position, len),
    })
}

/// Maps the range without touching it, and asks `mincore`.
fn cached_by_mapping(file: &fs::File, position: u64, len: usize) -> Cached {
    /// Sandboxes such as gVisor report every page as resident, even an untouched anonymous one.
    static IS_TRUTHFUL: LazyLock<bool> = LazyLock::new(|| {
        MmapOptions::new().len(1).map_anon().is_ok_and(|map| residency(&map.into()) == Cached::Part)
    });
    if !*IS_TRUTHFUL {
        return Cached::Unknown;
    }
    let skipped = position % rustix::param::page_size() as u64;
    let mut options = MmapOptions::new();
    let mapped =
        options.offset(position - skipped).len(len + skipped as usize).map_raw_read_only(file);
    mapped.map_or(Cached::Unknown, |map| residency(&map))
}

fn residency(map: &MmapRaw) -> Cached {
    let mut pages = vec![0_u8; map.len().div_ceil(rustix::param::page_size())];
    // SAFETY: the range is mapped, and `pages` has one byte for each of its pages.
    match unsafe { libc::mincore(map.as_mut_ptr().cast(), map.len(), pages.as_mut_ptr()) } {
        0 if pages.iter().all(|page| page & 1 == 1) => Cached::All,
        0 => Cached::Part,
        _ => Cached::Unknown,
    }
}

/// Counts the cached pages of a range with `cachestat`; `None` if that is unavailable (before Linux
/// 6.5).
fn cached_pages(file: &fs::File, position: u64, len: u64) -> io::Result<Option<u64>> {
    /// The system call number, which is the same on all architectures.
    const CACHESTAT: libc::c_long = 451;
    #[repr(C)]
    struct Range {
        position: u64,
        len: u64,
    }
    #[repr(C)]
    #[derive(Default)]
    struct Found {
        cached: u64,
        /// Dirty, under writeback, evicted, recently evicted.
        others: [u64; 4],
    }
    let range = Range { position, len };
    let mut found = Found::default();
    // SAFETY: the descriptor is open, and `range` and `found` have the kernel's layout and outlive
    // the call.
    let result = unsafe {
        libc::syscall(CACHESTAT, file.as_raw_fd(), &raw const range, &raw mut found, 0_u32)
    };
    if result == 0 {
        return Ok(Some(found.cached));
    }
    match io::Error::last_os_error() {
        // Any other error means that the call is missing, forbidden, or unsupported for this file.
        error if matches!(error.raw_os_error(), Some(libc::EBADF | libc::EIO)) => Err(error),
        _ => Ok(None),
    }
}

pub(super) fn read_resident_at(
    file: &fs::File,
    buffer: &mut [u8],
    position: u64,
) -> io::Result<Option<usize>> {
    let wanted = buffer.len();
    let mut parts = [io::IoSliceMut::new(buffer)];
    let read = match rustix::io::preadv2(file, &mut parts, position, ReadWriteFlags::NOWAIT) {
        Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::PERM)
            if cached_by_mapping(file, position, wanted) == Cached::All =>
        {
            rustix::io::pread(file, buffer, position)
        }
        read => read,
    };
    resident(read, wanted)
}

/// Interprets the result of a non-blocking read; `None` sends the caller to the blocking pool.
fn resident(read: Result<usize, Errno>, wanted: usize) -> io::Result<Option<usize>> {
    match read {
        // Linux 5.9 and 5.10 may return 0 before the end of the file (readv(2), BUGS).
        Ok(0) if wanted > 0 => Ok(None),
        Ok(read) => Ok(Some(read)),
        // Not resident, not supported by the file system, or forbidden by a seccomp filter.
        Err(Errno::AGAIN | Errno::OPNOTSUPP | Errno::INTR | Errno::NOSYS | Errno::PERM) => Ok(None),
        Err(e) => Err(e.into()),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;

    use super::*;

    #[test]
    fn an_empty_or_forbidden_non_blocking_read_means_not_resident() {
        assert_eq!(resident(Ok(0), 10).unwrap(), None);
        assert_eq!(resident(Err(Errno::PERM), 10).unwrap(), None);
        assert_eq!(resident(Ok(4), 10).unwrap(), Some(4));
        assert_eq!(resident(Ok(0), 0).unwrap(), Some(0));
        assert!(resident(Err(Errno::IO), 10).is_err());
    }

    #[test]
    fn written_pages_are_cached_and_pages_past_the_end_are_not() {
        let file = tempfile::tempfile().expect("a file");
        file.write_all_at(&[7; 10_000], 0).expect("written");
        assert_eq!(cached(&file, 5_000, 0).expect("open"), Cached::All);
        for (position, len, expected) in
            [(0, 10_000, Cached::All), (4_095, 2, Cached::All), (9_999, 100_000, Cached::Part)]
        {
            assert_eq!(cached(&file, position, len).expect("open"), expected);
            assert_eq!(cached_by_mapping(&file, position, len), expected);
        }
    }

    #[test]
    fn a_mapping_shows_that_a_hole_was_never_read() {
        let file = tempfile::tempfile().expect("a file");
        file.set_len(1 << 20).expect("extended");
        assert_eq!(cached_by_mapping(&file, 12_345, 100), Cached::Part);
    }
}
