//! Requests and responses over an established TLS connection.

use highwater_metadata::Endpoint;
use kafka_protocol::messages::FetchResponse;
use rustls::version::{TLS12, TLS13};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::{ANONYMOUS, Client, ping};
use super::{metric, ssl_address, start, wait_for_metric};
use crate::calls::{FETCH, Session};
use crate::fetch::{fetch_partition, request};
use crate::peer::{self, api, encoded, framed};
use crate::records::{CRC, batch};

const TLS_MEMORY: &str = "highwater_memory_pool_used_bytes{pool=\"tls\"}";

#[tokio::test(flavor = "multi_thread")]
async fn records_of_every_size_come_back_unchanged_from_files_and_from_memory() {
    for version in [&TLS12, &TLS13] {
        // Small socket buffers make writes partial, and a small budget evicts the tail cache.
        let broker =
            start(&[("socket.send.buffer.bytes", "8192"), ("highwater.memory.bytes", "8MiB")])
                .await;
        let peer = Client { versions: &[version], ..ANONYMOUS }.tunnel(ssl_address(&broker)).await;
        let mut session = Session { broker, peer };
        session.create("t", 1, &[]).await;
        let sizes = [1, 16_300, 16_384, 70_000].into_iter().chain([900_000; 4]).chain([5, 5000]);
        let value = |len: usize| (0..len).map(|at| (at % 251) as u8).collect::<Vec<u8>>();
        let batches: Vec<_> = sizes.map(|len| batch(&[&value(len)])).collect();
        for batch in &batches {
            assert_eq!(session.produce("t", 0, batch.clone()).await.error_code, 0);
        }
        for (offset, sent) in batches.iter().enumerate() {
            let fetch = request("t", vec![fetch_partition(0, offset as i64)]);
            let response: FetchResponse = session.call(FETCH, 12, &fetch).await;
            let records = response.responses[0].partitions[0].records.as_ref().unwrap();
            assert!(records[CRC..sent.len()] == sent[CRC..], "the batch at offset {offset}");
        }
        session.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pipelined_requests_survive_key_updates_and_a_half_close() {
    const REQUESTS: i32 = 3000;
    let broker = start(&[]).await;
    let mut stream = ANONYMOUS.connect(ssl_address(&broker)).await.unwrap();
    for _ in 0..3 {
        stream.get_mut().1.refresh_traffic_keys().unwrap();
        ping(&mut stream).await.unwrap();
    }
    let (mut reader, mut writer) = tokio::io::split(stream);
    let send = async {
        let frame = |id| framed(&peer::request(api(18), 0, id, &[]));
        writer.write_all(&(0..REQUESTS).flat_map(frame).collect::<Vec<u8>>()).await.unwrap();
        writer.shutdown().await.unwrap();
    };
    let receive = async {
        for id in 0..REQUESTS {
            let mut response = vec![0; reader.read_u32().await.unwrap() as usize];
            reader.read_exact(&mut response).await.unwrap();
            assert_eq!(response[..4], id.to_be_bytes());
        }
        assert_eq!(reader.read(&mut [0]).await.expect("close_notify"), 0);
    };
    tokio::join!(send, receive);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn buffers_are_charged_while_a_client_does_not_read_and_freed_afterwards() {
    let mut session = Session::with(start(&[("socket.send.buffer.bytes", "8192")]).await).await;
    session.create("t", 1, &[]).await;
    session.produce("t", 0, batch(&[&vec![7; 900_000]])).await;
    let broker = session.broker;
    let mut stream = ANONYMOUS.connect(ssl_address(&broker)).await.unwrap();
    let idle = metric(&broker, TLS_MEMORY).await;
    assert!(idle > 0.0 && idle <= 8192.0, "{idle}");

    let fetch = encoded(&request("t", vec![fetch_partition(0, 0)]), 12);
    stream.write_all(&framed(&peer::request(api(FETCH), 12, 1, &fetch)).repeat(20)).await.unwrap();
    wait_for_metric(&broker, TLS_MEMORY, |used| used > idle && used <= idle + 66_000.0).await;
    for _ in 0..20 {
        let mut response = vec![0; stream.read_u32().await.unwrap() as usize];
        stream.read_exact(&mut response).await.unwrap();
    }
    wait_for_metric(&broker, TLS_MEMORY, |used| used == idle).await;
    drop(stream);
    wait_for_metric(&broker, TLS_MEMORY, |used| used == 0.0).await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forged_record_closes_the_connection_with_an_alert() {
    let broker = start(&[]).await;
    let mut stream = ANONYMOUS.connect(ssl_address(&broker)).await.unwrap();
    let record = [&[23, 3, 3, 0, 32][..], &[0; 32]].concat();
    stream.get_mut().0.write_all(&record).await.unwrap();
    let error = stream.read_u8().await.unwrap_err().to_string();
    assert!(error.contains("BadRecordMac"), "{error}");
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_registration_has_each_listeners_security_protocol() {
    let broker = start(&[]).await;
    let image = broker.broker().metadata.image();
    let endpoints = &image.brokers.values().next().unwrap().endpoints;
    let protocol = |endpoint: &Endpoint| (endpoint.name.clone(), endpoint.security_protocol);
    let protocols: Vec<_> = endpoints.iter().map(protocol).collect();
    assert_eq!(protocols, [("PLAINTEXT".to_owned(), 0), ("SSL".to_owned(), 1)]);
    broker.stop().await;
}
