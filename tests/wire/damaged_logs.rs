//! What clients and `/readyz` report for damaged files and for batches that exceed a Highwater
//! limit.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::PathBuf;

use highwater_config::Codec;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::compress::Compression;
use highwater_types::Timestamp;
use kafka_protocol::messages::FetchResponse;

use crate::broker::TestBroker;
use crate::calls::{FETCH, Session};
use crate::fetch::{fetch_partition, request};
use crate::records::batch;
use crate::support::settings::parse_settings;

const CHECKPOINT: &str = "cleaner-offset-checkpoint";
const CORRUPT_MESSAGE: i16 = 2;
const MESSAGE_TOO_LARGE: i16 = 10;

/// Starts a broker with three records in `t-0`, two of them in the first segment. Also returns that
/// segment's file with the extension `kind`.
async fn with_a_sealed_segment(kind: &str) -> (Session, PathBuf) {
    let broker = TestBroker::start_with_flags(&[("highwater.http.listen", "127.0.0.1:0")]).await;
    let mut session = Session::with(broker).await;
    session.create("t", 1, &[("segment.bytes", "1048576")]).await;
    for _ in 0..3 {
        assert_eq!(session.produce("t", 0, batch(&[&vec![0; 400_000]])).await.error_code, 0);
    }
    let directory = &session.broker.running.broker().settings.log_dirs[0];
    let file = directory.join(format!("t-0/00000000000000000000.{kind}"));
    (session, file)
}

async fn fetch_error(session: &mut Session, offset: i64) -> i16 {
    let response: FetchResponse =
        session.call(FETCH, 12, &request("t", vec![fetch_partition(0, offset)])).await;
    response.responses[0].partitions[0].error_code
}

fn readyz(session: &Session) -> String {
    let mut stream = TcpStream::connect(session.broker.running.http_address().unwrap()).unwrap();
    stream.write_all(b"GET /readyz HTTP/1.1\r\nhost: test\r\nconnection: close\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flipped_bit_is_a_corrupt_message_and_is_listed_by_readyz() {
    // In the base offset, the leader epoch and the value.
    for position in [5, 15, 300_000] {
        assert_first_batch_is_refused(position).await;
    }
}

async fn assert_first_batch_is_refused(position: usize) {
    let (mut session, file) = with_a_sealed_segment("log").await;
    let original = std::fs::read(&file).unwrap();
    let mut flipped = original.clone();
    flipped[position] ^= 1;
    std::fs::write(&file, flipped).unwrap();
    assert_eq!(fetch_error(&mut session, 0).await, CORRUPT_MESSAGE);
    assert_eq!(fetch_error(&mut session, 1).await, 0);
    assert!(readyz(&session).contains("t-0/00000000000000000000.log: corrupt batch at position 0"));
    std::fs::write(&file, original).unwrap();
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_overwritten_index_is_listed_by_readyz_and_rebuilt_by_shutdown() {
    let (mut session, file) = with_a_sealed_segment("index").await;
    std::fs::write(&file, [0, 0, 0, 1, 0, 0, 0, 9]).unwrap();
    assert_eq!(fetch_error(&mut session, 1).await, 0);
    let ready = readyz(&session);
    assert!(
        ready.contains(" 200 ") && ready.contains("t-0/00000000000000000000.index: "),
        "{ready}"
    );
    // Stopping a test broker verifies every index against its log.
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_segment_that_was_lost_with_all_its_files_is_listed_by_readyz_once_it_is_read() {
    for cleaned_to in [0, 2] {
        let (error, readiness) = read_a_gap(CHECKPOINT, &format!("0\n1\nt 0 {cleaned_to}\n")).await;
        assert_eq!(error, CORRUPT_MESSAGE);
        assert!(readiness.contains("offset 2 is expected: the batches up to"), "{readiness}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_that_an_earlier_compaction_explains_is_not_listed_by_readyz() {
    // A restore leaves the mark of a round instead of a checkpoint.
    for (file, text) in [(CHECKPOINT, "0\n1\nt 0 4\n"), ("t-0/highwater-cleaning.v1.4", "")] {
        let (error, readiness) = read_a_gap(file, text).await;
        assert_eq!(error, 0);
        assert!(!readiness.contains("are missing"), "{readiness}");
    }
}

/// The gap has the offsets 2 and 3. The log directory also gets a `file` with this `text`, and
/// has no manifest, as after Kafka. Returns the error code of a fetch there, and then `/readyz`.
async fn read_a_gap(file: &str, text: &str) -> (i16, String) {
    let data = tempfile::tempdir().unwrap();
    let start = async || {
        let settings = parse_settings(&[("highwater.http.listen", "127.0.0.1:0")]);
        let broker = TestBroker::start_from(settings, |settings| {
            settings.log_dirs = vec![data.path().to_owned()];
            settings.metadata_log_dir = data.path().to_owned();
        });
        Session::with(broker.await).await
    };
    let mut session = start().await;
    session.create("t", 1, &[("segment.bytes", "1048576")]).await;
    for _ in 0..5 {
        assert_eq!(session.produce("t", 0, batch(&[&vec![0; 400_000]])).await.error_code, 0);
    }
    session.broker.stop().await;
    for kind in ["log", "index", "timeindex"] {
        std::fs::remove_file(data.path().join(format!("t-0/00000000000000000002.{kind}"))).unwrap();
    }
    std::fs::remove_file(data.path().join("highwater-partition-manifest")).unwrap();
    std::fs::write(data.path().join(file), text).unwrap();
    let mut session = start().await;
    let error = fetch_error(&mut session, 2).await;
    let readiness = readyz(&session);
    session.broker.stop().await;
    (error, readiness)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_error_for_a_batch_too_large_to_recompress_names_the_limit() {
    let broker = TestBroker::start_with_flags(&[("highwater.memory.bytes", "16MiB")]).await;
    let mut session = Session::with(broker).await;
    session.create("t", 1, &[("compression.type", "lz4")]).await;
    let compression = Compression::default_of(Codec::Zstd);
    let mut builder = BatchBuilder::new(BatchTemplate { compression, ..BatchTemplate::default() });
    builder.append(Timestamp::new(1), None, Some(&vec![0; 5 << 20]));
    let refused = session.produce("t", 0, builder.build().unwrap().into()).await;
    assert_eq!(refused.error_code, MESSAGE_TOO_LARGE);
    assert!(refused.error_message.is_some_and(|text| text.contains("highwater.memory.bytes")));
    session.broker.stop().await;
}
