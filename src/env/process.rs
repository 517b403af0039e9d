//! The process's environment, host name, limits and resource usage.

#![allow(unsafe_code, reason = "system calls")]

use std::io;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

/// Returns the environment variables. Invalid UTF-8 becomes U+FFFD, so that a setting with such a
/// value is rejected rather than skipped.
pub fn variables() -> Vec<(String, String)> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
}

/// Whether SIGHUP is ignored, as it is under `nohup`. Call it before installing a handler.
#[doc(hidden)]
pub fn is_hangup_ignored() -> bool {
    // SAFETY: sigaction is a plain C struct for which all zeros is a valid value.
    let mut current: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: without a new action the call only fills `current`, which outlives it.
    let status = unsafe { libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut current) };
    status == 0 && current.sa_sigaction == libc::SIG_IGN
}

/// Returns the host name, as `uname -n` prints it.
pub fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// The resource usage of the process. Values that the system does not report are `None`.
#[derive(Clone, Copy, Debug)]
pub struct ProcessUsage {
    /// CPU time, user and system.
    pub cpu: Duration,
    /// The resident set size.
    pub resident_bytes: Option<u64>,
    /// The number of open file descriptors.
    pub open_descriptors: Option<u64>,
    /// The limit on open file descriptors.
    pub descriptors_max: Option<u64>,
}

/// Returns the current resource usage. Reads `/proc`, which never blocks on a disk.
pub fn process_usage() -> ProcessUsage {
    ProcessUsage {
        cpu: Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default(),
        resident_bytes: resident_bytes(),
        open_descriptors: open_descriptors(),
        descriptors_max: getrlimit(Resource::Nofile).current,
    }
}

#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
fn resident_bytes() -> Option<u64> {
    let statm = std::fs::read("/proc/self/statm").ok()?;
    let pages = std::str::from_utf8(&statm).ok()?.split(' ').nth(1)?.parse::<u64>().ok()?;
    let page_bytes = u64::try_from(rustix::param::page_size()).ok()?;
    pages.checked_mul(page_bytes)
}

#[expect(clippy::disallowed_methods, reason = "env is the only module allowed to call this")]
fn open_descriptors() -> Option<u64> {
    u64::try_from(std::fs::read_dir("/proc/self/fd").ok()?.count()).ok()
}

/// Returns the limit on open file descriptors, or `None` if there is none.
pub fn descriptor_limit() -> Option<usize> {
    getrlimit(Resource::Nofile).current.and_then(|limit| usize::try_from(limit).ok())
}

/// Returns the number of voluntary context switches of this thread.
pub fn voluntary_switches() -> u64 {
    // SAFETY: rusage is a plain C struct for which all zeros is a valid value.
    let mut usage: libc::rusage = unsafe { std::mem::zeroed() };
    // SAFETY: `usage` outlives the call, which fails only for an invalid pointer or target.
    unsafe { libc::getrusage(libc::RUSAGE_THREAD, &raw mut usage) };
    u64::try_from(usage.ru_nvcsw).unwrap_or(0)
}

/// Raises the soft limit on open file descriptors to the hard limit, and returns it (`None` if
/// unlimited).
pub fn raise_descriptor_limit() -> io::Result<Option<u64>> {
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    Ok(maximum)
}
