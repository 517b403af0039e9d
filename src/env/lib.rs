//! The broker's interface to the operating system: clock and timers, randomness, files, memory and
//! threads.
//!
//! No other module reads a clock, generates random bytes, uses `std::fs` or spawns; `tests/tidy`
//! and clippy enforce this. A test can therefore run a whole broker on a [`ManualClock`] and a
//! simulated [`FileSystem`].

#![deny(unsafe_code)]

mod aligned_buffer;
mod budget;
mod clock;
mod disk;
mod files;
mod inputs;
mod listening_socket;
mod mapped;
mod mistakes;
mod overlay;
mod pinned;
mod platform;
mod process;
mod random;
mod shutdown;
mod step;
mod tasks;
mod thread_safe;
mod thread_time;
mod unsynced;

use std::sync::Arc;

pub use aligned_buffer::AlignedBuffer;
pub use budget::{ByteBudget, BytePermit, GrowError, GrowingPermit, Pool, borrowing_limit};
pub use clock::{
    Backoff, Clock, ClockReading, Elapsed, ManualClock, STEP_MS_MIN, Sleep, SteadyTime, StepFilter,
    SystemClock, Timeout,
};
pub use disk::{Disk, create_private, create_public_directory, restrict_directory, write_public};
pub use files::{
    DIRECTORY_LOCK_FILE, DirEntry, DiskSpace, EntryKind, File, FileLock, FileStat, FileSystem,
    LockError, MemoryFile, OpenMode, SEGMENT_FILE_BYTES_MAX, SMALL_FILE_BYTES_MAX, is_disk_full,
    is_out_of_descriptors, is_path_error, is_resource_exhausted, write_atomically,
};
pub use inputs::{canonical_host_name, read_regular_file, read_to_end, real_path, resolve_host};
pub use listening_socket::ListeningSocket;
pub use mapped::MappedFile;
pub use mistakes::Mistake;
pub use overlay::{Change, Overlay};
pub use pinned::{PinBudget, PinnedFile};
pub use platform::Cached;
pub use process::{
    ProcessUsage, descriptor_limit, host_name, is_hangup_ignored,
    is_standard_output_redirected_to_file, memory_limit, process_usage, raise_default_interrupt,
    raise_descriptor_limit, trim_heap, trim_heap_above, tune_allocator, variable, variables,
    voluntary_switches,
};
pub use random::{Random, SeededRandom, SystemRandom};
pub use shutdown::Shutdown;
pub use step::{BoxFuture, Step, off_thread, poll_off_thread};
pub use tasks::{
    IoRuntime, block_on, lower_thread_priority, map_parallel, shut_down_in_background, spawn,
    spawn_blocking, spawn_thread, yield_now,
};
pub use thread_time::ThreadTime;
pub use unsynced::Unsynced;

/// The clock, random source and file system that a broker runs on. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Env {
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Random>,
    pub files: Arc<dyn FileSystem>,
}

impl Env {
    pub fn system() -> Self {
        Self {
            clock: Arc::new(SystemClock::default()),
            random: Arc::new(SystemRandom),
            files: Arc::new(Disk),
        }
    }
}
