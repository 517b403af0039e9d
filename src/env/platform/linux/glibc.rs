//! Tuning of glibc's allocator. Other allocators return free memory by themselves.

/// By default glibc creates up to eight arenas per processor, and each retains up to twice the
/// largest block ever freed. Instead, each keeps `free_bytes` at its top, and larger allocations
/// use `mmap`, so that they are returned to the system when freed.
pub(super) fn limit_allocator(arenas: i32, free_bytes: i32) {
    for (option, value) in [
        (libc::M_ARENA_MAX, arenas),
        (libc::M_MMAP_THRESHOLD, free_bytes),
        (libc::M_TRIM_THRESHOLD, free_bytes),
    ] {
        // SAFETY: `mallopt` may be called at any time, and leaves an unsupported option unchanged.
        unsafe { libc::mallopt(option, value) };
    }
}

pub(super) fn trim_heap() {
    // SAFETY: `malloc_trim` may be called at any time from any thread.
    unsafe { libc::malloc_trim(0) };
}
