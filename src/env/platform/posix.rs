//! The portable forms that take more than a line, and `fcntl` record locks on a whole file.

#![allow(unsafe_code, reason = "system calls")]

use std::ffi::{c_int, c_short};
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::sync::Once;

use memmap2::MmapOptions;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::LockState;

/// The address space that [`invalidate_cache`] maps at a time.
const INVALIDATE_STEP_BYTES: u64 = 64 << 20;

/// Discards the cached pages of a file that differ from the disk, with `msync(MS_INVALIDATE)`.
pub(super) fn invalidate_cache(file: &File) -> io::Result<()> {
    let len = file.metadata()?.len();
    let invalidated = (0..len).step_by(INVALIDATE_STEP_BYTES as usize).try_for_each(|position| {
        invalidate_range(file, position, (len - position).min(INVALIDATE_STEP_BYTES) as usize)
    });
    match invalidated {
        Err(error) if is_unsupported(&error) => {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| tracing::warn!(target: "highwater::env::platform::posix", %error, "the file system cannot drop cached pages; after a failed sync, remount it before restarting the broker"));
            Ok(())
        }
        invalidated => invalidated,
    }
}

fn invalidate_range(file: &File, position: u64, len: usize) -> io::Result<()> {
    let map = MmapOptions::new().offset(position).len(len).map_raw_read_only(file)?;
    let flags = libc::MS_SYNC | libc::MS_INVALIDATE;
    // SAFETY: the range is the mapping, which is never dereferenced.
    let result = unsafe { libc::msync(map.as_mut_ptr().cast(), len, flags) };
    if result == -1 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Runs `full_sync`, or `plain_sync` if the file system does not implement it. Any other error is
/// returned: a second sync could succeed although the first has lost data.
#[cfg(any(target_os = "macos", test))]
pub(super) fn sync_with_fallback(
    full_sync: impl FnMut() -> Result<(), Errno>,
    plain_sync: impl FnMut() -> Result<(), Errno>,
) -> io::Result<()> {
    use rustix::io::retry_on_intr;
    match retry_on_intr(full_sync).map_err(io::Error::from) {
        Err(error) if is_unsupported(&error) => {
            static WARNING: Once = Once::new();
            WARNING.call_once(|| tracing::warn!(target: "highwater::env::platform::posix", %error, "the file system does not support F_FULLFSYNC; using fsync, so a power failure may lose acknowledged records"));
            Ok(retry_on_intr(plain_sync)?)
        }
        synced => synced,
    }
}

/// True for the errors with which file systems reject an operation that they do not implement.
fn is_unsupported(error: &io::Error) -> bool {
    // The first two are the same number on some systems only.
    let unsupported = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::INVAL, Errno::NOTTY, Errno::NODEV];
    Errno::from_io_error(error).is_some_and(|errno| unsupported.contains(&errno))
}

/// Takes a `flock` lock. On macOS and the BSDs, it and record locks exclude each other.
pub(super) fn try_lock(file: &File) -> io::Result<LockState> {
    try_flock(file, FlockOperation::NonBlockingLockExclusive)
}

pub(super) fn lock_state(file: &File) -> io::Result<LockState> {
    let state = try_flock(file, FlockOperation::NonBlockingLockShared)?;
    unlock(file)?;
    Ok(state)
}

pub(super) fn unlock(file: &File) -> io::Result<()> {
    Ok(flock(file, FlockOperation::Unlock)?)
}

fn try_flock(file: &File, operation: FlockOperation) -> io::Result<LockState> {
    // Only this query tells which process holds a record lock.
    if let held @ LockState::Held { .. } = query_lock(file, libc::F_GETLK)? {
        return Ok(held);
    }
    match flock(file, operation) {
        Ok(()) => Ok(LockState::Free),
        Err(Errno::WOULDBLOCK) => Ok(LockState::Held { pid: None }),
        Err(errno) => Err(errno.into()),
    }
}

/// Returns the voluntary context switches of `who`, a target of `getrusage`.
pub(super) fn voluntary_switches(who: c_int) -> u64 {
    // SAFETY: rusage is a plain C struct for which all zeros is a valid value.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: `usage` outlives the call, which fails only for an invalid pointer or target.
    unsafe { libc::getrusage(who, &raw mut usage) };
    u64::try_from(usage.ru_nvcsw).unwrap_or(0)
}

pub(super) const WRITE_LOCK: c_short = libc::F_WRLCK as c_short;
pub(super) const UNLOCK: c_short = libc::F_UNLCK as c_short;

/// Runs a locking `command` with a lock of type `kind`, and returns the lock as the kernel left it.
pub(super) fn control_lock(file: &File, command: c_int, kind: c_short) -> io::Result<libc::flock> {
    // SAFETY: flock is a plain C struct for which all zeros is a valid value.
    let mut lock: libc::flock = unsafe { std::mem::zeroed() };
    lock.l_type = kind;
    lock.l_whence = libc::SEEK_SET as c_short;
    // SAFETY: the descriptor is open and `lock` outlives the call.
    let result = unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut lock) };
    if result == -1 { Err(io::Error::last_os_error()) } else { Ok(lock) }
}

/// Asks with `command`, a form of `F_GETLK`, whether a write lock would conflict with another lock.
pub(super) fn query_lock(file: &File, command: c_int) -> io::Result<LockState> {
    let lock = control_lock(file, command, WRITE_LOCK)?;
    Ok(match lock.l_type {
        UNLOCK => LockState::Free,
        _ => LockState::Held { pid: Some(lock.l_pid).filter(|pid| *pid > 0) },
    })
}
