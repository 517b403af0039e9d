//! Read-only memory maps that survive SIGBUS.
//!
//! Reading a mapped page raises SIGBUS if the file was truncated or the disk cannot read it. Every
//! access therefore goes through [`MappedFile::read`], which copies a few bytes while a
//! thread-local pointer names the map. On a fault inside that map, the signal handler marks the map
//! as failed and replaces it with anonymous zero pages, so the copy completes and its result is
//! discarded. Any other SIGBUS goes to the handler that was installed before.
//!
//! No reference into a map is ever created, so concurrent changes to the file cannot violate Rust's
//! aliasing rules. See `docs/internals/decisions/19-mapped-indexes.md`.

#![allow(unsafe_code, reason = "system calls")]

use std::ffi::{c_int, c_void};
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicUsize, Ordering, compiler_fence, fence};
use std::sync::{LazyLock, OnceLock};
use std::{fs, mem, ptr};

use memmap2::{Advice, MmapOptions, MmapRaw};

use super::platform::{is_fault_code, platform};

/// Linux's default for `vm.max_map_count`, assumed if the system reports no limit.
const DEFAULT_MAX_MAP_COUNT: usize = 65_530;
/// Bounds the kernel memory for maps where `vm.max_map_count` has been raised.
const MAPS_MAX: usize = 16_384;

/// Files get at most a quarter of the process's mappings. The allocator and thread stacks need the
/// rest, and cannot fall back to anything else.
static SLOTS: LazyLock<Slots> = LazyLock::new(|| Slots::new((max_map_count() / 4).min(MAPS_MAX)));

/// The SIGBUS disposition that [`on_sigbus`] has replaced; `None` if it could not be installed.
static PREVIOUS_ACTION: OnceLock<Option<libc::sigaction>> = OnceLock::new();

thread_local! {
    /// The map that this thread is reading, or null. Its initializer is constant and it has no
    /// destructor, so the signal handler can access it.
    static READING: AtomicPtr<MappedFile> = const { AtomicPtr::new(ptr::null_mut()) };

    /// A fault on a thread that blocks SIGBUS ends the process without running any handler.
    static RECEIVES_SIGBUS: bool = !is_sigbus_blocked();
}

/// A read-only memory map of a file, from [`File::map`](super::File::map). It holds no descriptor.
#[derive(Debug)]
pub struct MappedFile {
    map: MmapRaw,
    /// Set by the signal handler before it replaces the pages.
    has_failed: AtomicBool,
    _slot: Slot,
}

impl MappedFile {
    /// Returns `None` if the file is shorter than `len_min`, the limit on maps is reached, SIGBUS
    /// would not be handled, or the kernel refuses.
    pub(super) fn new(file: &fs::File, len_min: u64) -> Option<Self> {
        let len = file.metadata().ok()?.len();
        if len < len_min.max(1) || !ensure_handler() {
            return None;
        }
        let slot = SLOTS.try_take()?;
        let map =
            MmapOptions::new().len(usize::try_from(len).ok()?).map_raw_read_only(file).ok()?;
        // Best effort: a binary search does not benefit from read-ahead.
        let _ = map.advise(Advice::Random);
        Some(Self { map, has_failed: AtomicBool::new(false), _slot: slot })
    }

    /// Copies `LEN` bytes from `position`. May block on a page fault, so it must not be called on
    /// an async thread.
    ///
    /// Returns `None` if the range is outside the map or any read of the map has faulted; reading
    /// the file then gives the bytes or the actual error. After a truncation, the bytes between the
    /// end of the file and the end of its last page read as zeros.
    pub fn read<const LEN: usize>(&self, position: usize) -> Option<[u8; LEN]> {
        if position.checked_add(LEN)? > self.map.len()
            || !RECEIVES_SIGBUS.with(|receives| *receives)
        {
            return None;
        }
        let bytes = READING.with(|reading| {
            reading.store(ptr::from_ref(self).cast_mut(), Ordering::Relaxed);
            compiler_fence(Ordering::SeqCst);
            // SAFETY: the range is inside the mapping, which lives as long as `self`, and a byte
            // array needs no alignment. If a page is inaccessible, `on_sigbus` maps zeros there
            // and the load is retried.
            let bytes =
                unsafe { self.map.as_ptr().add(position).cast::<[u8; LEN]>().read_volatile() };
            compiler_fence(Ordering::SeqCst);
            reading.store(ptr::null_mut(), Ordering::Relaxed);
            bytes
        });
        // The flag is checked after the copy: another thread may have faulted and replaced the
        // pages while this one was reading.
        fence(Ordering::Acquire);
        (!self.has_failed.load(Ordering::SeqCst)).then_some(bytes)
    }

    /// Handles a fault at `address`; false if it is not in this map. Runs in the signal handler.
    fn recover_from_fault(&self, address: usize) -> bool {
        let start = self.map.as_ptr();
        let len = self.map.len();
        if !(start.addr()..start.addr() + len).contains(&address) {
            return false;
        }
        self.has_failed.store(true, Ordering::SeqCst);
        let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED;
        // SAFETY: the range is owned by `self.map`, which unmaps it when dropped, and nothing holds
        // a reference into it. `mmap` is a plain system call, and so is async-signal-safe.
        // Replacing the whole map, not one page, keeps the number of mappings constant.
        let replaced =
            unsafe { libc::mmap(start.cast_mut().cast(), len, libc::PROT_READ, flags, -1, 0) };
        replaced != libc::MAP_FAILED
    }
}

/// Counts maps against a limit.
#[derive(Debug)]
struct Slots {
    free: AtomicUsize,
}

/// The right to hold one map; returned on drop.
#[derive(Debug)]
struct Slot(&'static Slots);

impl Slots {
    const fn new(limit: usize) -> Self {
        Self { free: AtomicUsize::new(limit) }
    }

    fn try_take(&'static self) -> Option<Slot> {
        let take = |free: usize| free.checked_sub(1);
        self.free.try_update(Ordering::Relaxed, Ordering::Relaxed, take).ok().map(|_| Slot(self))
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.0.free.fetch_add(1, Ordering::Relaxed);
    }
}

/// The limit on the memory mappings of the process.
pub(super) fn max_map_count() -> usize {
    platform().mappings_max().unwrap_or(DEFAULT_MAX_MAP_COUNT)
}

/// Installs the handler on the first call. False if it is not the current one, for example because
/// an embedding application has installed its own since.
fn ensure_handler() -> bool {
    PREVIOUS_ACTION.get_or_init(|| sigbus_action(Some(&our_action())));
    sigbus_action(None).is_some_and(|current| current.sa_sigaction == our_action().sa_sigaction)
}

type Handler = extern "C" fn(c_int, *mut libc::siginfo_t, *mut c_void);

fn our_action() -> libc::sigaction {
    // A static, because two casts of one function need not give the same address.
    static HANDLER: Handler = on_sigbus;
    // The standard library's stack overflow handler, to which signals are passed on, needs the
    // alternate stack.
    let sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK;
    libc::sigaction { sa_sigaction: HANDLER as usize, sa_flags, ..default_action() }
}

fn default_action() -> libc::sigaction {
    // SAFETY: sigaction is a plain C struct; all zeros means SIG_DFL with an empty mask.
    unsafe { mem::zeroed() }
}

/// Returns the disposition of SIGBUS, and replaces it if `new` is given. Async-signal-safe.
fn sigbus_action(new: Option<&libc::sigaction>) -> Option<libc::sigaction> {
    let new = new.map_or(ptr::null(), ptr::from_ref);
    let mut old = default_action();
    // SAFETY: `new` is null or valid, and `old` outlives the call.
    let status = unsafe { libc::sigaction(libc::SIGBUS, new, &raw mut old) };
    (status == 0).then_some(old)
}

fn is_sigbus_blocked() -> bool {
    let mut mask = default_action().sa_mask;
    // SAFETY: without a new set the call only writes the current mask into `mask`.
    unsafe {
        libc::pthread_sigmask(libc::SIG_BLOCK, ptr::null(), &raw mut mask) != 0
            || libc::sigismember(&raw const mask, libc::SIGBUS) != 0
    }
}

/// Must stay async-signal-safe: no locks, no allocation, no panics.
extern "C" fn on_sigbus(signal: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    // SAFETY: with SA_SIGINFO the kernel passes a valid siginfo_t.
    let (code, address) = unsafe { ((*info).si_code, (*info).si_addr().addr()) };
    // A signal from `kill` has no address.
    let is_fault = is_fault_code(code);
    let reading = READING.with(|reading| reading.load(Ordering::Relaxed));
    // SAFETY: the pointer is non-null only while this thread is inside `MappedFile::read`, which
    // borrows the map.
    let reading = unsafe { reading.as_ref() };
    if is_fault && reading.is_some_and(|map| map.recover_from_fault(address)) {
        return;
    }
    let previous = PREVIOUS_ACTION.get().copied().flatten().unwrap_or_else(default_action);
    match previous.sa_sigaction {
        libc::SIG_IGN if !is_fault => {}
        libc::SIG_DFL | libc::SIG_IGN => {
            sigbus_action(Some(&default_action()));
            // SAFETY: `raise` is async-signal-safe. The signal ends the process once this handler
            // has returned.
            unsafe { libc::raise(signal) };
        }
        handler => {
            // SAFETY: `handler` was registered with `sigaction`, and the flags give its signature.
            unsafe {
                if previous.sa_flags & libc::SA_SIGINFO == 0 {
                    mem::transmute::<usize, extern "C" fn(c_int)>(handler)(signal);
                } else {
                    mem::transmute::<usize, Handler>(handler)(signal, info, context);
                }
            }
            // The standard library's handler restores the default action and returns. A fault then
            // repeats and ends the process, but after a `kill` the process continues and its maps
            // still need this handler.
            if !is_fault {
                sigbus_action(Some(&our_action()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt;
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;
    use std::sync::Barrier;
    use std::thread;

    use super::*;

    const LEN: usize = 1 << 20;

    fn mapped_file() -> (fs::File, MappedFile) {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(&vec![7; LEN], 0).unwrap();
        let map = MappedFile::new(&file, 0).unwrap();
        (file, map)
    }

    #[test]
    fn reads_are_limited_to_the_mapped_length() {
        let (file, map) = mapped_file();
        assert_eq!(map.read(LEN - 8), Some([7; 8]));
        assert_eq!(map.read::<8>(LEN - 7), None);
        assert_eq!(map.read::<8>(usize::MAX), None);
        assert!(MappedFile::new(&file, LEN as u64 + 1).is_none());
        assert!(MappedFile::new(&tempfile::tempfile().unwrap(), 0).is_none());
    }

    #[test]
    fn truncation_fails_only_the_map_of_that_file() {
        let (file, map) = mapped_file();
        let (_other_file, other) = mapped_file();
        assert_eq!(map.read(LEN - 8), Some([7; 8]));
        file.set_len(100).unwrap();
        assert_eq!(map.read::<8>(LEN - 8), None);
        assert_eq!(map.read::<8>(0), None, "the replacement pages are never returned");
        assert_eq!(other.read(LEN - 8), Some([7; 8]));
    }

    #[test]
    fn concurrent_readers_of_a_truncated_file_never_see_wrong_bytes() {
        for _ in 0..20 {
            let (file, map) = mapped_file();
            let started = Barrier::new(4);
            thread::scope(|scope| {
                for reader in 1..4 {
                    let map = &map;
                    let started = &started;
                    scope.spawn(move || {
                        started.wait();
                        while let Some(bytes) = map.read(reader * LEN / 4) {
                            assert_eq!(bytes, [7; 12]);
                        }
                    });
                }
                started.wait();
                file.set_len(0).unwrap();
            });
        }
    }

    #[test]
    fn a_thread_that_blocks_sigbus_does_not_read_the_map() {
        let (_file, map) = mapped_file();
        let read = || {
            let mut mask = default_action().sa_mask;
            // SAFETY: `mask` is a valid signal set, and only this thread's mask changes.
            unsafe {
                libc::sigaddset(&raw mut mask, libc::SIGBUS);
                libc::pthread_sigmask(libc::SIG_BLOCK, &raw const mask, ptr::null_mut());
            }
            map.read::<8>(0)
        };
        assert_eq!(thread::scope(|scope| scope.spawn(read).join().unwrap()), None);
    }

    #[test]
    fn the_number_of_maps_is_bounded() {
        static TWO: Slots = Slots::new(2);
        let first = TWO.try_take().unwrap();
        let _second = TWO.try_take().unwrap();
        assert!(TWO.try_take().is_none());
        drop(first);
        assert!(TWO.try_take().is_some());
    }

    /// Runs itself again in a child process, which is expected to die.
    #[test]
    fn an_unguarded_fault_still_ends_the_process() {
        const CHILD: &str = "HIGHWATER_TEST_UNGUARDED_FAULT";
        if std::env::var_os(CHILD).is_some() {
            let no_core = rustix::process::Rlimit { current: Some(0), maximum: Some(0) };
            rustix::process::setrlimit(rustix::process::Resource::Core, no_core).unwrap();
            let (file, map) = mapped_file();
            file.set_len(0).unwrap();
            // SAFETY: the address is mapped; the fault is the purpose of the test.
            unsafe { map.map.as_ptr().read_volatile() };
            return;
        }
        let mut child = Command::new(std::env::current_exe().unwrap());
        let output = child.arg("an_unguarded_fault_still_ends").env(CHILD, "1").output().unwrap();
        assert_eq!(output.status.signal(), Some(libc::SIGBUS));
    }
}
