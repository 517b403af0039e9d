//! Blocks a thread of the broker in the middle of a disk operation until the test releases it.

use std::sync::mpsc;

use tokio::sync::oneshot;

use super::broker::LONG_TIMEOUT;

/// The test's side of a gate.
pub struct Gate {
    reached: oneshot::Receiver<()>,
    release: mpsc::Sender<()>,
}

impl Gate {
    /// Returns a closed gate and the hook that blocks on it, to be installed in `Faults`.
    pub fn closed() -> (Self, impl FnOnce() + Send + 'static) {
        let (notify, reached) = oneshot::channel();
        let (release, released) = mpsc::channel();
        let hook = move || {
            let _ = notify.send(());
            // The timeout turns a deadlock into a failure of `release`.
            let _ = released.recv_timeout(LONG_TIMEOUT / 10);
        };
        (Self { reached, release }, hook)
    }

    /// Waits until a thread is blocked in the hook.
    pub async fn reached(&mut self) {
        (&mut self.reached).await.expect("the hook is called");
    }

    /// Lets the blocked thread continue.
    pub fn release(self) {
        self.release.send(()).expect("the thread was still blocked");
    }
}
