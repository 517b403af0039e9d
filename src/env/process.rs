//! The process: its environment, host name, limits, resource usage, allocator, signals and standard
//! output.

#![allow(unsafe_code, reason = "system calls")]

use std::io::{self, IsTerminal};
use std::time::Duration;

use rustix::fs::{FileType, fstat};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use super::platform::platform;

/// Returns the environment variables. Invalid UTF-8 becomes U+FFFD, so that a setting with such a
/// value is rejected rather than skipped.
pub fn variables() -> Vec<(String, String)> {
    let text = |text: std::ffi::OsString| text.to_string_lossy().into_owned();
    std::env::vars_os().map(|(name, value)| (text(name), text(value))).collect()
}

/// Returns an environment variable, unless it is unset or empty.
pub fn variable(name: &str) -> Option<String> {
    let (_, value) = variables().into_iter().find(|(key, _)| key == name)?;
    (!value.is_empty()).then_some(value)
}

/// Whether SIGHUP is ignored, as it is under `nohup`. Call it before installing a handler.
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
    pub resident_bytes: Option<u64>,
    pub open_descriptors: Option<u64>,
    pub descriptors_max: Option<u64>,
}

/// Returns the current resource usage. Never blocks on a disk.
pub fn process_usage() -> ProcessUsage {
    ProcessUsage {
        cpu: Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default(),
        resident_bytes: platform().resident_bytes(),
        open_descriptors: platform().open_descriptors(),
        descriptors_max: effective_descriptor_limit(),
    }
}

/// Returns the limit on open file descriptors, or `None` if there is none.
pub fn descriptor_limit() -> Option<usize> {
    effective_descriptor_limit().and_then(|limit| usize::try_from(limit).ok())
}

fn effective_descriptor_limit() -> Option<u64> {
    lower_limit(getrlimit(Resource::Nofile).current, platform().descriptors_max())
}

/// Returns the number of voluntary context switches of this thread, or of the process on systems
/// that do not count them per thread.
pub fn voluntary_switches() -> u64 {
    platform().voluntary_switches()
}

/// Raises the soft limit on open file descriptors as far as the system allows, and returns it
/// (`None` if unlimited).
pub fn raise_descriptor_limit() -> io::Result<Option<u64>> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let highest = lower_limit(maximum, platform().descriptors_max());
    if lower_limit(current, highest) != highest {
        setrlimit(Resource::Nofile, Rlimit { current: highest, maximum })?;
    }
    Ok(highest)
}

/// Returns the lower of two limits, where `None` is unlimited.
fn lower_limit(first: Option<u64>, second: Option<u64>) -> Option<u64> {
    first.into_iter().chain(second).min()
}

/// The allocator gets one arena for each this many bytes of the budget.
const BUDGET_BYTES_PER_ARENA: usize = 64 << 20;
/// An arena keeps the budget divided by this in free memory, so that all keep at most an eighth.
const ARENA_FREE_DIVISOR: usize = 128;

/// Returns the lowest of the limits on this process's memory in bytes: those of its cgroups, its
/// data segment and the machine. They are known only on Linux.
pub fn memory_limit() -> Option<u64> {
    platform().memory_limit()
}

/// Makes the free memory that the allocator retains follow the size of the budget.
pub fn tune_allocator(budget_bytes: usize) {
    let arenas = (budget_bytes / BUDGET_BYTES_PER_ARENA).clamp(2, 16);
    let free_bytes = (budget_bytes / ARENA_FREE_DIVISOR).clamp(256 << 10, 32 << 20);
    platform().limit_allocator(arenas as i32, free_bytes as i32);
}

/// Calls [`trim_heap`] if more than `bytes` are resident. Blocks.
pub fn trim_heap_above(bytes: usize) {
    if platform().resident_bytes() > Some(bytes as u64) {
        trim_heap();
    }
}

/// Returns free pages in a fragmented heap to the system. Takes milliseconds, and may block
/// allocations for that long.
pub fn trim_heap() {
    platform().trim_heap();
}

/// Ends the process as an unhandled SIGINT does, whatever its threads are blocked on.
pub fn raise_default_interrupt() {
    // SAFETY: both calls take only constants, and restoring the default action installs no handler.
    unsafe {
        libc::signal(libc::SIGINT, libc::SIG_DFL);
        libc::raise(libc::SIGINT);
    }
}

/// True if standard output is a file or a non-terminal device. A pipe may lead to a terminal, so it
/// does not count.
pub fn is_standard_output_redirected_to_file() -> bool {
    let kind = fstat(io::stdout()).map(|stat| FileType::from_raw_mode(stat.st_mode));
    matches!(kind, Ok(FileType::RegularFile | FileType::CharacterDevice))
        && !io::stdout().is_terminal()
}
