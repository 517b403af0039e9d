//! The Linux forms of the system calls.

#![allow(unsafe_code, reason = "system calls")]

mod cgroup;
mod lost_writes;
mod page_cache;

use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

use rustix::fs::{Advice, FallocateFlags, MemfdFlags, OFlags};
use rustix::io::Errno;

use super::posix::{self, UNLOCK, WRITE_LOCK};
use super::{Cached, LockState, Platform};

/// The niceness of background threads, which gives them about a tenth of a normal thread's CPU time
/// under contention.
const BACKGROUND_PRIORITY: i32 = 10;

pub(super) struct Linux;

impl Platform for Linux {
    fn begin_sync(&self, file: &File) {
        // SAFETY: the descriptor is open and no memory is passed. The following sync reports any
        // failure.
        unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
    }

    fn write_back(&self, file: &File, position: u64, len_bytes: u64) -> io::Result<()> {
        let flags = libc::SYNC_FILE_RANGE_WAIT_BEFORE
            | libc::SYNC_FILE_RANGE_WRITE
            | libc::SYNC_FILE_RANGE_WAIT_AFTER;
        let from = position.cast_signed();
        let len = len_bytes.cast_signed();
        // SAFETY: the descriptor is open and no memory is passed.
        let result = unsafe { libc::sync_file_range(file.as_raw_fd(), from, len, flags) };
        if result == 0 {
            return Ok(());
        }
        match io::Error::last_os_error() {
            // The file system does not support the call.
            error if matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::ESPIPE)) => Ok(()),
            error => Err(error),
        }
    }

    fn reserve(&self, file: &File, position: u64, len_bytes: u64) -> io::Result<()> {
        match rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, position, len_bytes) {
            Ok(()) | Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            Err(e) => Err(e.into()),
        }
    }

    fn drop_cache(&self, file: &File) -> io::Result<()> {
        Ok(rustix::fs::fadvise(file, 0, None, Advice::DontNeed)?)
    }

    fn stop_reading_ahead(&self, file: &File) {
        let _ = rustix::fs::fadvise(file, 0, None, Advice::Random);
    }

    fn set_direct_io(&self, file: &File, is_direct: bool) {
        if let Ok(mut flags) = rustix::fs::fcntl_getfl(file) {
            flags.set(OFlags::DIRECT, is_direct);
            let _ = rustix::fs::fcntl_setfl(file, flags);
        }
    }

    fn cached(&self, file: &File, position: u64, len: usize) -> io::Result<Cached> {
        page_cache::cached(file, position, len)
    }

    fn read_resident_at(
        &self,
        file: &File,
        buffer: &mut [u8],
        position: u64,
    ) -> io::Result<Option<usize>> {
        page_cache::read_resident_at(file, buffer, position)
    }

    fn send_to(
        &self,
        file: &File,
        socket: BorrowedFd<'_>,
        mut position: u64,
        len: usize,
    ) -> io::Result<usize> {
        Ok(rustix::fs::sendfile(socket, file, Some(&mut position), len)?)
    }

    fn read_after_eio(&self, file: &File, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        lost_writes::read_again(file, buffer, position)
    }

    /// Takes an open-file-description lock, because `flock` does not conflict with record locks.
    fn try_lock(&self, file: &File) -> io::Result<LockState> {
        match posix::control_lock(file, libc::F_OFD_SETLK, WRITE_LOCK) {
            Ok(_) => Ok(LockState::Free),
            Err(e) if matches!(e.raw_os_error(), Some(libc::EAGAIN | libc::EACCES)) => {
                // The holder may have released the lock since.
                let holder = self.lock_state(file).ok().filter(|state| *state != LockState::Free);
                Ok(holder.unwrap_or(LockState::Held { pid: None }))
            }
            Err(e) => Err(e),
        }
    }

    /// Takes a read lock and then looks for another one, so that a probe needs no lock of its own.
    fn try_lock_directory(&self, directory: &File) -> io::Result<LockState> {
        posix::control_lock(directory, libc::F_OFD_SETLK, libc::F_RDLCK as libc::c_short)?;
        self.lock_state(directory)
    }

    fn lock_state(&self, file: &File) -> io::Result<LockState> {
        posix::query_lock(file, libc::F_OFD_GETLK)
    }

    fn unlock(&self, file: &File) -> io::Result<()> {
        posix::control_lock(file, libc::F_OFD_SETLK, UNLOCK).map(drop)
    }

    fn anonymous_file(&self) -> io::Result<File> {
        Ok(rustix::fs::memfd_create("highwater", MemfdFlags::CLOEXEC)?.into())
    }

    fn boot_id(&self) -> Option<String> {
        Some(fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?.trim().to_owned())
    }

    fn mappings_max(&self) -> Option<usize> {
        fs::read_to_string("/proc/sys/vm/max_map_count").ok()?.trim().parse().ok()
    }

    #[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
    fn open_descriptors(&self) -> Option<u64> {
        u64::try_from(fs::read_dir("/proc/self/fd").ok()?.count()).ok()
    }

    fn resident_bytes(&self) -> Option<u64> {
        let statm = fs::read_to_string("/proc/self/statm").ok()?;
        let pages = statm.split(' ').nth(1)?.parse::<u64>().ok()?;
        pages.checked_mul(u64::try_from(rustix::param::page_size()).ok()?)
    }

    fn memory_limit(&self) -> Option<u64> {
        let machine = rustix::system::sysinfo();
        let machine_bytes = (machine.totalram as u64).checked_mul(machine.mem_unit.into());
        let data_bytes = rustix::process::getrlimit(rustix::process::Resource::Data).current;
        [cgroup::memory_limit(), data_bytes, machine_bytes].into_iter().flatten().min()
    }

    fn prefer_huge_pages(&self, map: &memmap2::MmapMut) {
        let _ = map.advise(memmap2::Advice::HugePage);
    }

    /// By default glibc creates up to eight arenas per processor, and each retains up to twice the
    /// largest block ever freed. Instead, each keeps `free_bytes` at its top, and larger
    /// allocations use `mmap`, so that they are returned to the system when freed. Other allocators
    /// return free memory by themselves.
    #[cfg(target_env = "gnu")]
    fn limit_allocator(&self, arenas: i32, free_bytes: i32) {
        for (option, value) in [
            (libc::M_ARENA_MAX, arenas),
            (libc::M_MMAP_THRESHOLD, free_bytes),
            (libc::M_TRIM_THRESHOLD, free_bytes),
        ] {
            // SAFETY: `mallopt` may be called at any time, and leaves an unsupported option
            // unchanged.
            unsafe { libc::mallopt(option, value) };
        }
    }

    #[cfg(target_env = "gnu")]
    fn trim_heap(&self) {
        // SAFETY: `malloc_trim` may be called at any time from any thread.
        unsafe { libc::malloc_trim(0) };
    }

    fn voluntary_switches(&self) -> u64 {
        posix::voluntary_switches(libc::RUSAGE_THREAD)
    }

    fn lower_thread_priority(&self) {
        // On Linux the priority applies to the thread, not the process.
        let _ = rustix::process::setpriority_process(None, BACKGROUND_PRIORITY);
    }
}
