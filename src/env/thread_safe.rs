//! Shortens the compiler's proofs that futures are `Send`.
//!
//! The compiler does not cache what it finds in a cyclic graph of types, so it walks the whole
//! broker again for each future that refers to it. An explicit implementation ends the walk.

/// Implements `Send` and `Sync` for a struct, and checks once that every field has both. The list
/// must name all fields, or it does not compile.
///
/// ```
/// struct Counter { name: String, value: std::sync::atomic::AtomicU64 }
/// highwater_env::thread_safe!(Counter { name, value });
/// ```
///
/// ```compile_fail,E0277
/// struct Counter { name: String, value: std::cell::Cell<u64> }
/// highwater_env::thread_safe!(Counter { name, value });
/// ```
///
/// ```compile_fail
/// struct Counter { name: String, value: std::cell::Cell<u64> }
/// highwater_env::thread_safe!(Counter { name });
/// ```
#[macro_export]
macro_rules! thread_safe {
    ($type:ident { $($field:ident),+ $(,)? }) => {
        #[allow(unsafe_code, reason = "the fields are checked")]
        const _: fn(&$type) = {
            // SAFETY: the closure below compiles only if every field is `Send` and `Sync`, which
            // is the condition under which the compiler would implement both itself.
            unsafe impl Send for $type {}
            // SAFETY: as above.
            unsafe impl Sync for $type {}

            fn check<T: Send + Sync>(_: &T) {}
            |$type { $($field),+ }| { $(check($field);)+ }
        };
    };
}
