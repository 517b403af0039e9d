//! The log lines that tell an operator which setting to change when a client cannot work.

use std::io::{Read, Seek};
use std::sync::Arc;

use highwater_app::{StartArgs, start};
use highwater_env::{Env, ManualClock};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiVersionsRequest, ListOffsetsRequest, MetadataRequest};
use tempfile::NamedTempFile;

use crate::broker::TestBroker;
use crate::member::text;
use crate::peer::{Peer, api, encoded};
use crate::pipelining::topic_name;
use crate::support::data_directories::DataDirectories;
use crate::support::isolation::is_isolated;
use crate::support::settings::parse_settings;

const LIST_OFFSETS: i16 = 2;
const METADATA: i16 = 3;
const API_VERSIONS: i16 = 18;

/// The log of this process.
pub(crate) struct Log(NamedTempFile);

impl Log {
    pub(crate) fn capture() -> Self {
        let file = NamedTempFile::new().unwrap();
        let subscriber = tracing_subscriber::fmt().with_ansi(false);
        subscriber.with_writer(file.reopen().unwrap()).init();
        Self(file)
    }

    pub(crate) fn lines_with(&mut self, words: &str) -> Vec<String> {
        let mut text = String::new();
        self.0.rewind().and_then(|()| self.0.read_to_string(&mut text)).unwrap();
        text.lines().filter(|line| line.contains(words)).map(str::to_owned).collect()
    }
}

/// A client that connects once a second, sends `requests` and disconnects.
async fn run_client(advertised_port: u16, requests: &[(i16, i16, Vec<u8>)]) {
    let directory = DataDirectories::one();
    let path = directory.path().to_str().unwrap();
    let mut settings =
        parse_settings(&[("log.dirs", path), ("listeners", "PLAINTEXT://127.0.0.1:0")]);
    settings.listeners[0].advertised_port = advertised_port;
    let system = Env::system();
    let clock = Arc::new(ManualClock::with_timers(system.clock.wall()));
    let env = Env { clock: Arc::<ManualClock>::clone(&clock), ..system };
    let running = start(StartArgs { env, settings }).await.expect("a broker");
    for _ in 0..10 {
        let mut peer = Peer::connect(running.addresses()[0]).await;
        for (key, version, body) in requests {
            peer.round_trip(api(*key), *version, body).await.expect("a response");
        }
        clock.advance_ms(1000);
    }
    running.stop().await.expect("the logs close");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_client_that_is_stuck_in_bootstrap_is_reported() {
    if !is_isolated() {
        return;
    }
    let mut log = Log::capture();
    let metadata = |topics, allow_auto_creation| {
        let request = MetadataRequest::default().with_topics(topics);
        (METADATA, 4, encoded(&request.with_allow_auto_topic_creation(allow_auto_creation), 4))
    };
    let topic = || Some(vec![MetadataRequestTopic::default().with_name(Some(topic_name("t")))]);
    let producer = || metadata(topic(), true);
    let kcat = ApiVersionsRequest::default()
        .with_client_software_name(text("librdkafka"))
        .with_client_software_version(text("2.0.2"));
    let list_offsets = (LIST_OFFSETS, 1, encoded(&ListOffsetsRequest::default(), 1));
    // No test connects to the advertised port 1; port 0 advertises the bound one.
    run_client(0, &[producer()]).await;
    run_client(1, &[metadata(None, true), metadata(topic(), false)]).await;
    run_client(1, &[(API_VERSIONS, 3, encoded(&kcat, 3)), producer(), producer()]).await;
    run_client(1, &[producer(), list_offsets]).await;
    assert_eq!(log.lines_with("advertised.listeners"), [""; 0]);
    run_client(1, &[producer()]).await;
    let [line] = &log.lines_with("advertised.listeners")[..] else { panic!("expected one line") };
    for part in ["address 127.0.0.1:1;", "client=127.0.0.1", "client_id=\"test\""] {
        assert!(line.contains(part), "{line}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_refusal_of_a_removed_version_names_the_setting_if_it_would_help() {
    if !is_isolated() {
        return;
    }
    let mut log = Log::capture();
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    assert_eq!(peer.round_trip(api(LIST_OFFSETS), 0, &[0; 8]).await, None);
    broker.stop().await;
    let [line] = &log.lines_with("unsupported version 0 of ListOffsets")[..] else { panic!() };
    assert!(line.contains("highwater.legacy.api.versions=true"), "{line}");
}
