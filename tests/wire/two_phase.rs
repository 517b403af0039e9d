//! Two-phase commit (KIP-939). What Apache Kafka 4.4 implements was checked against it;
//! `KeepPreparedTxn`, which it rejects, follows the KIP.

use highwater_env::Clock;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::*;

use crate::broker::TestBroker;
use crate::calls::{FETCH, INIT_PRODUCER_ID, PRODUCE, Session};
use crate::member::text;
use crate::peer::{api, encoded};
use crate::recording::decoded;
use crate::transactional::{END_TXN, Producer};
use crate::{fetch, operator};

const UNSUPPORTED_VERSION: i16 = 35;
const INVALID_TXN_STATE: i16 = 48;
const TRANSACTIONAL_ID_AUTHORIZATION_FAILED: i16 = 53;
const PRODUCER_FENCED: i16 = 90;

const UNSTABLE: (&str, &str) = ("unstable.api.versions.enable", "true");
const TWO_PHASE: (&str, &str) = ("transaction.two.phase.commit.enable", "true");

/// `Enable2Pc` and `KeepPreparedTxn`.
const ENABLE: [u8; 2] = [1, 0];
const KEEP: [u8; 2] = [0, 1];
const BOTH: [u8; 2] = [1, 1];

async fn init(session: &mut Session, flags: [u8; 2]) -> InitProducerIdResponse {
    let request = InitProducerIdRequest::default()
        .with_transactional_id(Some(TransactionalId(text("t"))))
        .with_transaction_timeout_ms(1_000);
    // The flags precede the tagged fields, which end the body.
    let mut body = encoded(&request, 5);
    body.splice(body.len() - 1.., flags.into_iter().chain([0]));
    decoded(6, &session.peer.round_trip(api(INIT_PRODUCER_ID), 6, &body).await.unwrap())
}

fn producer(response: &InitProducerIdResponse) -> Producer {
    assert_eq!(response.error_code, 0);
    let transactional_id = TransactionalId(text("t"));
    Producer { transactional_id, id: response.producer_id.0, epoch: response.producer_epoch }
}

async fn produce(session: &mut Session, request: ProduceRequest) -> i16 {
    let response: ProduceResponse = session.call(PRODUCE, 12, &request).await;
    response.responses[0].partition_responses[0].error_code
}

/// The last stable offset and the number of aborted transactions. Waits for markers.
async fn read_committed(session: &mut Session, wait_ms: i32) -> (i64, usize) {
    let request = fetch::request("t", vec![fetch::fetch_partition(0, 0)]).with_isolation_level(1);
    let request = request.with_min_bytes(1).with_max_wait_ms(wait_ms);
    let response: FetchResponse = session.call(FETCH, 12, &request).await;
    let partition = &response.responses[0].partitions[0];
    (partition.last_stable_offset, partition.aborted_transactions.as_ref().map_or(0, Vec::len))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_switch_is_needed() {
    for (settings, newest) in [(&[][..], 5), (&[TWO_PHASE], 5), (&[UNSTABLE], 6)] {
        let mut session = Session::with(TestBroker::start_with_flags(settings).await).await;
        let versions: ApiVersionsResponse =
            session.call(18, 0, &ApiVersionsRequest::default()).await;
        let advertised = versions.api_keys.iter().find(|api| api.api_key == INIT_PRODUCER_ID);
        assert_eq!(advertised.unwrap().max_version, newest);
        if newest == 6 {
            Producer::init(&mut session, "t", 1_000).await;
            let denied = TRANSACTIONAL_ID_AUTHORIZATION_FAILED;
            for (flags, code) in
                [([0, 0], 0), (ENABLE, denied), (BOTH, denied), (KEEP, UNSUPPORTED_VERSION)]
            {
                assert_eq!(init(&mut session, flags).await.error_code, code, "{flags:?}");
            }
        }
        session.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn enabling_needs_the_two_phase_commit_right_besides_write() {
    const WRITE: i8 = 4;
    const TWO_PHASE_COMMIT: i8 = 15;
    let settings = [
        UNSTABLE,
        TWO_PHASE,
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("allow.everyone.if.no.acl.found", "true"),
    ];
    for operations in [[WRITE, TWO_PHASE_COMMIT], [TWO_PHASE_COMMIT, WRITE]] {
        let mut session = Session::with(TestBroker::start_with_flags(&settings).await).await;
        Producer::init(&mut session, "t", 1_000).await;
        for (operation, code) in
            operations.into_iter().zip([TRANSACTIONAL_ID_AUTHORIZATION_FAILED, 0])
        {
            let acl = AclCreation::default()
                .with_resource_type(5)
                .with_resource_name(text("t"))
                .with_resource_pattern_type(3)
                .with_principal(text("User:ANONYMOUS"))
                .with_host(text("*"))
                .with_permission_type(3);
            let request =
                CreateAclsRequest::default().with_creations(vec![acl.with_operation(operation)]);
            assert_eq!(
                session.call::<CreateAclsResponse>(30, 3, &request).await.results[0].error_code,
                0
            );
            assert_eq!(init(&mut session, ENABLE).await.error_code, code);
        }
        session.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_successor_decides_a_prepared_transaction_unless_it_is_terminated() {
    for (outcome, aborted) in [("commit", 0), ("abort", 1), ("terminate", 1), ("console", 1)] {
        let settings = [UNSTABLE, TWO_PHASE, ("highwater.gateway.listen", "127.0.0.1:0")];
        let (broker, clock) = TestBroker::start_on_manual_clock(&settings).await;
        let mut session = Session::with(broker).await;
        session.create("t", 2, &[]).await;
        Producer::init(&mut session, "t", 1_000).await;
        let first = init(&mut session, BOTH).await;
        assert_eq!((first.ongoing_txn_producer_id.0, first.ongoing_txn_producer_epoch), (-1, -1));
        let writer = producer(&first);
        let now = [clock.wall()];
        assert_eq!(produce(&mut session, writer.produce(("t", 0), 0, &now)).await, 0);
        clock.advance_ms(60_000);

        let kept = init(&mut session, BOTH).await;
        let ongoing = (kept.ongoing_txn_producer_id.0, kept.ongoing_txn_producer_epoch);
        assert_eq!(ongoing, (writer.id, writer.epoch));
        let successor = producer(&kept);
        for partition in [0, 1] {
            let request = successor.produce(("t", partition), 0, &now);
            assert_eq!(produce(&mut session, request).await, INVALID_TXN_STATE);
        }
        let fenced: EndTxnResponse = session.call(END_TXN, 5, &writer.end(true)).await;
        assert_eq!(fenced.error_code, PRODUCER_FENCED);
        assert_eq!(read_committed(&mut session, 0).await, (0, 0));

        match outcome {
            // This is what `kafka-transactions.sh forceTerminateTransaction` sends.
            "terminate" => drop(Producer::init(&mut session, "t", 1_000).await),
            "console" => {
                let gateway = session.broker.gateway_address().unwrap();
                let abort =
                    move || operator::exchange(gateway, "POST", "/api/v1/transactions/t/abort");
                let response = tokio::task::spawn_blocking(abort).await.unwrap();
                assert!(response.starts_with("HTTP/1.1 200"), "{response}");
            }
            _ => {
                let request = successor.end(outcome == "commit");
                let ended: EndTxnResponse = session.call(END_TXN, 5, &request).await;
                assert_eq!((ended.error_code, ended.producer_epoch), (0, successor.epoch + 1));
            }
        }
        assert_eq!(read_committed(&mut session, 30_000).await, (2, aborted));
        session.broker.stop().await;
    }
}
