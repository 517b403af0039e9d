//! Partitions that an embedder adds through a session.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use highwater_broker::session::{Caller, ListenerId, OverQuota, Session};
use highwater_broker::topics::{CreatePartitions, Mode, NewPartitions};

use crate::support::broker::Node;

/// The search for pending ids must not need a runtime of its own.
#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_topic_grows_on_an_async_thread_and_outside_the_runtime() {
    let node = Node::new();
    let run = node.start();
    run.create("t", 1, &[("highwater.delivery.mode", "schedule")]);
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 9092));
    let caller = Caller::anonymous(address, ListenerId::Internal);
    let session = Session::new(Arc::clone(&run.broker), caller);
    let grow = |count| {
        let topics = vec![NewPartitions { name: "t".to_owned(), count, assignments: None }];
        let request = CreatePartitions { topics, mode: Mode::Apply };
        session.create_partitions(request, OverQuota::Throttle).outcomes.remove(0).result.unwrap();
    };
    grow(2);
    std::thread::scope(|scope| scope.spawn(|| grow(3)).join().unwrap());
    assert_eq!(run.broker.metadata.image().topic("t").unwrap().partitions.len(), 3);
    drop(session);
    run.stop().await;
}
