//! Starts the coordinator requests of all connections in the order in which they were read.
//!
//! In a cluster these requests wait for etcd. A client that times out meanwhile sends another
//! request on a new connection. If the old one took effect last, an InitProducerId would fence its
//! own producer, and an OffsetCommit undo a newer one. A handler that waits again after its start
//! must keep that order itself.
//!
//! A later request's wait does not end before an earlier one's, so the order delays nothing.

use std::sync::Arc;

use tokio::sync::Mutex;

/// The lock is fair, and a request queues for it when it is first polled.
#[derive(Clone, Debug, Default)]
pub struct ArrivalOrder(Arc<Mutex<()>>);

impl ArrivalOrder {
    /// Calls `start` after `wait`, but not before all earlier requests have started. `start` cannot
    /// wait, so a request that lacks memory holds up no other.
    pub async fn start_after<T, R>(
        self,
        wait: impl Future<Output = T>,
        start: impl FnOnce(T) -> R,
    ) -> R {
        let (_turn, waited) = tokio::join!(biased; self.0.lock(), wait);
        start(waited)
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn waits_that_end_in_any_order_complete_in_the_order_of_arrival() {
        let mut cx = Context::from_waker(Waker::noop());
        let order = ArrivalOrder::default();
        let (ends, waits): (Vec<_>, Vec<_>) = (0..4).map(|_| oneshot::channel::<()>()).unzip();
        let requests =
            waits.into_iter().map(|wait| Box::pin(order.clone().start_after(wait, drop)));
        let mut requests = Vec::from_iter(requests.enumerate());
        assert!(requests.iter_mut().all(|(_, next)| next.as_mut().poll(&mut cx).is_pending()));
        // A request whose connection has closed holds up no other.
        drop(requests.remove(1));
        drop(ends);
        let mut completed = Vec::new();
        for _ in 0..requests.len() {
            for index in (0..requests.len()).rev() {
                if requests[index].1.as_mut().poll(&mut cx).is_ready() {
                    completed.push(requests.remove(index).0);
                }
            }
        }
        assert_eq!(completed, [0, 2, 3]);
    }
}
