//! The system calls that differ between operating systems (`docs/reference/platforms.md`).
//!
//! The provided methods of [`Platform`] are the portable forms, which work on any Unix. Linux
//! overrides nearly all of them, and macOS a few. Code outside this module uses only calls that
//! every supported system has.
//!
//! A debug build uses the portable forms on any system if [`PORTABLE_VARIABLE`] is `1`, so that
//! they can be tested on Linux (`.ci/portable`). A release build has no such switch.

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
mod posix;
#[cfg(test)]
mod tests;

use std::ffi::c_int;
use std::fs::File;
use std::io;
use std::os::fd::BorrowedFd;
use std::sync::LazyLock;

#[cfg(not(any(target_os = "linux", target_os = "macos")))]
use self::Portable as Native;
#[cfg(target_os = "linux")]
use self::linux::Linux as Native;
#[cfg(target_os = "macos")]
use self::macos::MacOs as Native;

/// It has no `HIGHWATER_` prefix, because such variables are broker settings.
const PORTABLE_VARIABLE: &str = "PORTABLE_SYSCALLS";

/// Returns the platform in use. In a release build this is a constant, so its calls are direct.
#[inline]
pub(super) fn platform() -> &'static dyn Platform {
    static IS_PORTABLE: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os(PORTABLE_VARIABLE).is_some_and(|value| value == "1"));
    if cfg!(debug_assertions) && *IS_PORTABLE { &Portable } else { &Native }
}

/// Whether a SIGBUS with this `si_code` reports a memory access. The codes of `kill` and `sigqueue`
/// are at most zero on Linux, and start at 0x10001 on FreeBSD and macOS. Async-signal-safe.
pub(super) const fn is_fault_code(code: c_int) -> bool {
    0 < code && code < 0x1_0000
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LockState {
    Free,
    /// The kernel reports the process only for classic record locks, such as Kafka's.
    Held {
        pid: Option<i32>,
    },
}

struct Portable;

impl Platform for Portable {}

/// The methods on files have the contracts of their namesakes in [`File`](super::File).
pub(super) trait Platform {
    /// Makes the file's data and length durable.
    fn sync_file(&self, file: &File) -> io::Result<()> {
        file.sync_data()
    }

    /// Makes the directory's entries durable.
    fn sync_directory(&self, directory: &File) -> io::Result<()> {
        directory.sync_all()
    }

    fn begin_sync(&self, _file: &File) {}

    fn write_back(&self, _file: &File, _position: u64, _len_bytes: u64) -> io::Result<()> {
        Ok(())
    }

    /// `posix_fallocate` is no substitute: it extends the file, and a log ends where its file ends.
    fn reserve(&self, _file: &File, _position: u64, _len_bytes: u64) -> io::Result<()> {
        Ok(())
    }

    /// Recovery relies on this after a failed sync, so every platform implements it.
    fn drop_cache(&self, file: &File) -> io::Result<()> {
        posix::invalidate_cache(file)
    }

    fn stop_reading_ahead(&self, _file: &File) {}

    fn set_direct_io(&self, _file: &File, _is_direct: bool) {}

    /// With `Unknown`, records are read on the blocking pool and copied to the socket.
    fn cached(&self, _file: &File, _position: u64, _len: usize) -> io::Result<Cached> {
        Ok(Cached::Unknown)
    }

    fn read_resident_at(
        &self,
        _file: &File,
        _buffer: &mut [u8],
        _position: u64,
    ) -> io::Result<Option<usize>> {
        Ok(None)
    }

    fn send_to(
        &self,
        _file: &File,
        _socket: BorrowedFd<'_>,
        _position: u64,
        _len: usize,
    ) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn read_after_eio(
        &self,
        _file: &File,
        _buffer: &mut [u8],
        _position: u64,
    ) -> io::Result<usize> {
        Err(io::Error::from_raw_os_error(libc::EIO))
    }

    /// Locks the whole file if it is free, and returns the state in which it was found. The lock
    /// conflicts with Kafka's classic record lock. Unlike that one, it also conflicts within a
    /// process, and survives the closing of another descriptor of the file.
    fn try_lock(&self, file: &File) -> io::Result<LockState> {
        posix::try_lock(file)
    }

    /// As [`Self::try_lock`], for a directory, which cannot be opened for writing. Of two callers
    /// at the same time, both may find it held. The caller unlocks it in any case.
    fn try_lock_directory(&self, directory: &File) -> io::Result<LockState> {
        posix::try_lock(directory)
    }

    /// Returns the state of the lock. The caller closes `file` afterwards.
    fn lock_state(&self, file: &File) -> io::Result<LockState> {
        posix::lock_state(file)
    }

    fn unlock(&self, file: &File) -> io::Result<()> {
        posix::unlock(file)
    }

    /// Creates an empty file without a name.
    fn anonymous_file(&self) -> io::Result<File> {
        tempfile::tempfile()
    }

    /// Identifies this boot. Without an id, recovery treats every crash as a power loss.
    fn boot_id(&self) -> Option<String> {
        None
    }

    /// The kernel's limit on the memory mappings of a process.
    fn mappings_max(&self) -> Option<usize> {
        None
    }

    /// A limit on the file descriptors of a process that applies besides `RLIMIT_NOFILE`.
    fn descriptors_max(&self) -> Option<u64> {
        None
    }

    fn open_descriptors(&self) -> Option<u64> {
        None
    }

    fn resident_bytes(&self) -> Option<u64> {
        None
    }

    /// The lowest hard limit on the memory of the process.
    fn memory_limit(&self) -> Option<u64> {
        None
    }

    /// Best effort.
    fn prefer_huge_pages(&self, _map: &memmap2::MmapMut) {}

    /// Limits the allocator's arenas, and the free memory that each retains.
    fn limit_allocator(&self, _arenas: i32, _free_bytes: i32) {}

    /// Returns the allocator's free pages to the system.
    fn trim_heap(&self) {}

    /// A count that grows whenever this thread blocks. The portable form counts for the whole
    /// process, so callers may suspect the disk when it was not the cause, but never miss it.
    fn voluntary_switches(&self) -> u64 {
        posix::voluntary_switches(libc::RUSAGE_SELF)
    }

    /// `setpriority` is no substitute: except on Linux it applies to the whole process.
    fn lower_thread_priority(&self) {}
}

/// How much of a range of a file is in the page cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cached {
    /// The whole range is cached, and stays so unless memory pressure evicts it.
    All,
    /// At least one page is not cached.
    Part,
    /// The kernel does not report it.
    Unknown,
}
