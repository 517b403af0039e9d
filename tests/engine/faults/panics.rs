//! Detects panics on broker threads, which end only that thread and would otherwise go unnoticed.

use std::sync::Once;
use std::sync::atomic::{AtomicUsize, Ordering};

static PANICS: AtomicUsize = AtomicUsize::new(0);
static HOOK: Once = Once::new();

/// Starts counting panics.
pub fn watch() -> Watch {
    HOOK.call_once(|| {
        let before = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            // Ignore test threads, which are named after their test.
            let is_test = std::thread::current().name().is_some_and(|name| name.contains("::"));
            PANICS.fetch_add(usize::from(!is_test), Ordering::SeqCst);
            before(panic);
        }));
    });
    Watch(PANICS.load(Ordering::SeqCst))
}

/// The panic count when watching began.
pub struct Watch(usize);

impl Watch {
    /// Asserts that no thread has panicked since watching began.
    pub fn assert_quiet(&self, when: &str) {
        assert_eq!(PANICS.load(Ordering::SeqCst), self.0, "a thread panicked: {when}");
    }
}
