//! Fixed addresses for a broker that is killed and restarted, and librdkafka clients for it.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use highwater_env::SeededRandom;
use rdkafka::admin::{AdminClient, AdminOptions, NewTopic, TopicReplication};
use rdkafka::client::DefaultClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::producer::{BaseRecord, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, Offset, TopicPartitionList};
use socket2::{Domain, Socket, Type};

/// A test fails if it makes no progress for this long.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns a client configuration that reconnects quickly after a restart.
pub fn config(address: &str) -> ClientConfig {
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", address).set("broker.address.family", "v4");
    config.set("reconnect.backoff.ms", "10").set("reconnect.backoff.max.ms", "100");
    config.set("retry.backoff.ms", "10").set("retry.backoff.max.ms", "100");
    // Otherwise librdkafka may wait forever for a coordinator that it has replaced
    // (confluentinc/librdkafka#5511).
    config.set("metadata.recovery.strategy", "none");
    config.set("log_level", "0");
    config
}

/// Returns a generator seeded with `HIGHWATER_SEED`, or with a fixed seed, and prints the seed.
pub fn seeded() -> SeededRandom {
    let seed =
        std::env::var("HIGHWATER_SEED").map_or(20_261, |text| text.parse().expect("a number"));
    println!("HIGHWATER_SEED={seed}");
    SeededRandom::new(seed)
}

/// Queues a record; `flush` waits for its acknowledgement.
pub fn send<C: ProducerContext<DeliveryOpaque = ()>>(
    producer: &ThreadedProducer<C>,
    topic: &str,
    partition: i32,
    value: &str,
) {
    let record: BaseRecord<'_, str, str> =
        BaseRecord::to(topic).partition(partition).payload(value);
    producer.send(record).map_err(|(error, _)| error).expect("space in the producer's queue");
}

/// Returns a client that reads and commits a group's offsets without joining it.
pub fn group_client(address: &str, group: &str) -> BaseConsumer {
    config(address).set("group.id", group).create().expect("a consumer")
}

/// Returns a group's committed offset for partition 0 of a topic.
pub fn committed_offset(group: &BaseConsumer, topic: &str) -> Option<i64> {
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition(topic, 0);
    let found = group.committed_offsets(partitions, TIMEOUT).expect("the group's offset");
    match found.elements()[0].offset() {
        Offset::Offset(offset) => Some(offset),
        _ => None,
    }
}

pub fn create_topic(address: &str, name: &str, partitions: i32) {
    let admin: AdminClient<DefaultClientContext> =
        config(address).create().expect("an admin client");
    let topic = NewTopic::new(name, partitions, TopicReplication::Fixed(1));
    let options = AdminOptions::new().request_timeout(Some(TIMEOUT));
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let results = runtime.block_on(admin.create_topics([&topic], &options)).expect("a response");
    assert!(results.iter().all(Result::is_ok), "{results:?}");
}

/// A free loopback address that this process has not handed out before. Its port is below the
/// ephemeral range, so that no outgoing connection takes it while the broker is down.
pub fn free_address() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    // Concurrent test runs start at different ports.
    let first = 20_000 + std::process::id() % 100 * 100;
    let ports = (0..1_000).map(|_| first + NEXT.fetch_add(1, Ordering::Relaxed));
    let mut addresses = ports.map(|port| format!("127.0.0.1:{port}"));
    addresses.find(|address| is_free(address)).expect("a free port")
}

/// Binds without listening. A child that another test is spawning briefly inherits the socket, and
/// a listening one would keep the broker from binding.
fn is_free(address: &str) -> bool {
    let address: SocketAddr = address.parse().expect("a socket address");
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.set_reuse_address(true).expect("SO_REUSEADDR");
    socket.bind(&address.into()).is_ok()
}

/// Returns a time at or after everything so far, and before everything that follows.
pub fn between_milliseconds() -> String {
    let now = jiff::Timestamp::now().as_millisecond();
    while jiff::Timestamp::now().as_millisecond() == now {
        std::thread::yield_now();
    }
    jiff::Timestamp::from_millisecond(now).unwrap().to_string()
}
