//! What macOS needs or offers beyond the portable forms.

#![allow(unsafe_code, reason = "system calls")]

use std::ffi::{CStr, c_int};
use std::fs::{self, File};
use std::mem::MaybeUninit;
use std::{io, ptr};

use rustix::fs::{fcntl_fullfsync, fsync};

use super::{Platform, posix};

/// `OPEN_MAX`, which setrlimit(2) names as the highest soft limit that is always accepted.
const OPEN_MAX: u64 = 10_240;

pub(super) struct MacOs;

impl Platform for MacOs {
    /// `fsync` leaves the data in the drive's volatile cache. The standard library also uses
    /// `F_FULLFSYNC`, but fails on file systems without it, such as network shares.
    fn sync_file(&self, file: &File) -> io::Result<()> {
        posix::sync_with_fallback(|| fcntl_fullfsync(file), || fsync(file))
    }

    fn sync_directory(&self, directory: &File) -> io::Result<()> {
        self.sync_file(directory)
    }

    fn boot_id(&self) -> Option<String> {
        let mut buffer = [0; 64];
        let value = sysctl(c"kern.bootsessionuuid", &mut buffer)?;
        let id = CStr::from_bytes_until_nul(value).ok()?.to_str().ok()?;
        (!id.is_empty()).then(|| id.to_owned())
    }

    /// The hard limit is usually infinite, but the kernel opens no more files than this.
    fn descriptors_max(&self) -> Option<u64> {
        let mut buffer = [0; size_of::<c_int>()];
        let limit = sysctl(c"kern.maxfilesperproc", &mut buffer)
            .and_then(|value| u64::try_from(c_int::from_ne_bytes(value.try_into().ok()?)).ok());
        Some(limit.unwrap_or(OPEN_MAX))
    }

    #[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
    fn open_descriptors(&self) -> Option<u64> {
        u64::try_from(fs::read_dir("/dev/fd").ok()?.count()).ok()
    }

    fn resident_bytes(&self) -> Option<u64> {
        let mut task = MaybeUninit::<libc::proc_taskinfo>::uninit();
        let size = c_int::try_from(size_of_val(&task)).ok()?;
        let pid = std::process::id().cast_signed();
        // SAFETY: `task` has room for `size` bytes and outlives the call.
        let filled = unsafe {
            libc::proc_pidinfo(pid, libc::PROC_PIDTASKINFO, 0, task.as_mut_ptr().cast(), size)
        };
        // SAFETY: the kernel has filled the whole struct.
        (filled == size).then(|| unsafe { task.assume_init() }.pti_resident_size)
    }

    fn lower_thread_priority(&self) {
        // SAFETY: no memory is passed.
        unsafe { libc::pthread_set_qos_class_self_np(libc::qos_class_t::QOS_CLASS_UTILITY, 0) };
    }
}

/// Reads a kernel variable into `buffer`, and returns the part that was filled.
fn sysctl<'b>(name: &CStr, buffer: &'b mut [u8]) -> Option<&'b [u8]> {
    let value = buffer.as_mut_ptr().cast();
    let mut len = buffer.len();
    // SAFETY: the kernel writes at most `len` bytes, and all pointers outlive the call.
    let result =
        unsafe { libc::sysctlbyname(name.as_ptr(), value, &raw mut len, ptr::null_mut(), 0) };
    if result == 0 { buffer.get(..len) } else { None }
}
