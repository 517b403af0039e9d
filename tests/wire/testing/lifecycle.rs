//! Starting, stopping, crashing and dropping a broker.

use std::io::ErrorKind;
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use highwater::app::EmbeddedBroker;
use highwater::testing::{TestBroker, Topic};
use highwater_app::StartArgs;
use highwater_env::Env;
use kafka_protocol::messages::MetadataRequest;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::{TIMEOUT, producer, send, values, with_orders};
use crate::support::faulty_files::{Faults, FaultyFiles};
use crate::support::isolation::is_isolated;
use crate::support::raw::Connection;
use crate::support::settings::parse_settings;

/// The name and partition count of every topic.
fn topics(bootstrap_servers: &str) -> Vec<(String, usize)> {
    let mut connection = Connection::open(bootstrap_servers, TIMEOUT).unwrap();
    let response = connection.call(12, &MetadataRequest::default().with_topics(None)).unwrap();
    let topics = response.topics.into_iter();
    topics.map(|topic| (topic.name.unwrap().to_string(), topic.partitions.len())).collect()
}

fn exercise_every_call() {
    let broker =
        TestBroker::builder().set("num.partitions", 3).topic("orders", -1).start().unwrap();
    broker.advance_clock(TIMEOUT);
    broker.crash().unwrap();
    broker.restart().unwrap();
    assert_eq!(topics(broker.bootstrap_servers()), [("orders".to_owned(), 3)]);
    let directory = broker.data_dir().to_owned();
    assert!(directory.join("meta.properties").exists());
    drop(broker);
    assert!(!directory.exists());
}

#[test]
fn a_broker_works_outside_a_runtime() {
    exercise_every_call();
}

#[tokio::test]
async fn a_broker_works_inside_a_current_thread_runtime() {
    exercise_every_call();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_works_inside_a_multi_thread_runtime() {
    exercise_every_call();
}

#[test]
fn invalid_settings_and_topics_are_named_in_the_error() {
    let builder = TestBroker::builder;
    for (builder, expected) in [
        (
            builder().set("num.partition", 3),
            "num.partition: unknown setting; did you mean num.partitions?",
        ),
        (builder().set("num.partitions", "many"), "num.partitions: "),
        (builder().set("log.dirs", "data"), "log.dirs: a throwaway broker keeps its data in"),
        (builder().topic("a b", 1), "cannot create topic \"a b\": Topic name is invalid"),
        (
            builder().topic_with(Topic::new("t", 1).set("retention", 1)),
            "cannot create topic \"t\": ",
        ),
    ] {
        let error = builder.start().unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}

#[tokio::test]
async fn a_crash_keeps_acknowledged_records_and_the_port() {
    let broker = with_orders();
    let address = broker.bootstrap_servers();
    let marker = broker.data_dir().join(".kafka_cleanshutdown");
    let producer = producer(address);
    assert_eq!(send(&producer, "orders", "first").await, Ok(0));

    broker.crash().unwrap();
    assert!(!broker.is_running() && !marker.exists());
    assert_eq!(TcpStream::connect(address).unwrap_err().kind(), ErrorKind::ConnectionRefused);
    broker.restart().unwrap();
    assert_eq!(send(&producer, "orders", "second").await, Ok(1));

    broker.stop().unwrap();
    assert!(marker.exists());
    broker.restart().unwrap();
    assert_eq!(values(address, "orders"), ["first", "second"]);
}

#[tokio::test]
async fn an_embedded_broker_keeps_its_data_and_topics() {
    let directory = tempfile::tempdir().unwrap();
    for (offset, value) in [(0, "first"), (1, "second")] {
        let broker = EmbeddedBroker::builder(&directory).topic("orders", 2).start().unwrap();
        assert_eq!(send(&producer(broker.bootstrap_servers()), "orders", value).await, Ok(offset));
        for _ in ["with the lock file", "after an operator has removed it"] {
            let error = EmbeddedBroker::builder(&directory).start().unwrap_err().to_string();
            assert!(error.contains("holds the lock"), "{error}");
            std::fs::remove_file(directory.path().join(".lock")).unwrap();
        }
        drop(broker);
        assert!(directory.path().join(".kafka_cleanshutdown").exists());
    }
}

#[tokio::test]
async fn nothing_is_synced_even_with_fsync_durability() {
    let directory = tempfile::tempdir().unwrap();
    let disk = Arc::new(Faults::default());
    disk.no_descriptor_for_directory_sync.store(true, Ordering::SeqCst);
    let env = Env { files: Arc::new(FaultyFiles(Arc::clone(&disk))), ..Env::system() };
    let log_dirs = ("log.dirs", directory.path().to_str().unwrap());
    let settings = parse_settings(&[("listeners", "PLAINTEXT://127.0.0.1:0"), log_dirs]);
    let broker = TestBroker::start_with(StartArgs { env, settings }).unwrap();
    assert_eq!(send(&producer(broker.bootstrap_servers()), "orders", "v").await, Ok(0));
    broker.stop().unwrap();
    assert_eq!(disk.syncs.load(Ordering::SeqCst), 0);
}

#[test]
fn two_hundred_brokers_fit_a_process_with_the_usual_descriptor_limit() {
    if !is_isolated() {
        return;
    }
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: Some(1024), ..limit }).unwrap();
    let start = |number| TestBroker::builder().topic(&format!("t{number}"), 1).start().unwrap();
    let brokers: Vec<_> = (0..200).map(start).collect();
    for (number, broker) in brokers.iter().enumerate() {
        assert_eq!(topics(broker.bootstrap_servers()), [(format!("t{number}"), 1)]);
    }
}
