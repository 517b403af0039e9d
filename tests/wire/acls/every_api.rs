//! Every version of every API without any right, with exactly the rights that Kafka requires, and
//! with each of them missing.

use std::ops::RangeInclusive;

use highwater_kafka::api_table::APIS;

use super::requests::Request;
use super::*;
use crate::peer::api;

const DENIALS: [i16; 4] = [29, 30, 31, 53];

/// An API key, its versions, the values of a request, and the rights in the order of checking.
type Case = (i16, RangeInclusive<i16>, &'static str, &'static [Right]);

const ANY: RangeInclusive<i16> = 0..=i16::MAX;
const ALTER_CLUSTER: &[Right] = &[(ALTER, CLUSTER)];
const DESCRIBE_CLUSTER: &[Right] = &[(DESCRIBE, CLUSTER)];

#[rustfmt::skip] // One case per line.
const CASES: &[Case] = &[
    (0, ANY, "~ -1 30000", &[(WRITE, TOPIC)]),
    (0, ANY, "_ -1 30000 _ _ _ _ 0 transactional", &[(WRITE, TXN_ID), (WRITE, TOPIC)]),
    (1, ANY, "-1 0 0 9999 0 0 -1 _ _ _ _ 0 -1 0 -1 -1 9999 []", &[(READ, TOPIC)]),
    (1, 0..=14, "5 0 0 9999 0 0 -1 _ _ _ _ 0 -1 0 -1 -1 9999 []", &[(CLUSTER_ACTION, CLUSTER)]),
    (2, ANY, "-1 0 _ _ _ 0 -1 -1 1", &[(DESCRIBE, TOPIC)]),
    (3, ANY, "_ 0", &[(DESCRIBE, TOPIC)]),
    (3, 12..=13, "_ _ ~", &[(DESCRIBE, TOPIC)]),
    (8, ANY, "_ -1 '' ~ -1", &[(READ, GROUP), (READ, TOPIC)]),
    (9, ANY, "_ _ _ _ 0 _ _ ~ -1", &[(DESCRIBE, GROUP), (DESCRIBE, TOPIC)]),
    (10, ANY, "", &[(DESCRIBE, GROUP)]),
    (10, 1..=6, "_ 1", &[(DESCRIBE, TXN_ID)]),
    (10, 6..=6, "_ 2", &[(CLUSTER_ACTION, CLUSTER)]),
    (11, ANY, "", &[(READ, GROUP)]),
    (12, ANY, "", &[(READ, GROUP)]),
    (13, ANY, "", &[(READ, GROUP)]),
    (14, ANY, "", &[(READ, GROUP)]),
    (15, ANY, "", &[(DESCRIBE, GROUP)]),
    (16, ANY, "[] []", &[]),
    (17, ANY, "", &[]),
    (18, ANY, "a 1 ~ -1", &[]),
    (19, ANY, "_ _ 1 1 [] [] 30000", &[(CREATE, TOPIC)]),
    (20, ANY, "_ _ 0 _ _ 30000", &[(DELETE, TOPIC)]),
    (20, 6..=6, "_ ~ _ _ _ 30000", &[(DELETE, TOPIC)]),
    (21, ANY, "_ _ _ 0 -1 30000", &[(DELETE, TOPIC)]),
    (22, ANY, "_ 60000 -1 -1", &[(WRITE, TXN_ID)]),
    (22, ANY, "~ 60000 -1 -1", &[(IDEMPOTENT_WRITE, CLUSTER)]),
    (23, ANY, "-1", &[(DESCRIBE, TOPIC)]),
    (24, 0..=3, "", &[(WRITE, TXN_ID), (WRITE, TOPIC)]),
    (24, 4..=5, "", &[(CLUSTER_ACTION, CLUSTER)]),
    (25, ANY, "", &[(WRITE, TXN_ID), (READ, GROUP)]),
    (26, ANY, "", &[(WRITE, TXN_ID)]),
    (27, ANY, "_ 7", &[(CLUSTER_ACTION, CLUSTER)]),
    (28, ANY, "_ _ 0 0 -1 '' ~", &[(WRITE, TXN_ID), (READ, GROUP), (READ, TOPIC)]),
    (29, ANY, "1 ~ 1 ~ ~ 1 1", DESCRIBE_CLUSTER),
    (30, ANY, "_ 2 _ 3 User:other * 3 3", ALTER_CLUSTER),
    (31, ANY, "_ 1 ~ 1 User:other ~ 1 1", ALTER_CLUSTER),
    (32, ANY, "_ 2 _ ~", &[(DESCRIBE_CONFIGS, TOPIC)]),
    (32, ANY, "_ 32 _ ~", &[(DESCRIBE_CONFIGS, GROUP)]),
    (32, ANY, "_ 4 '' ~", &[(DESCRIBE_CONFIGS, CLUSTER)]),
    (33, ANY, "_ 2 _ _ retention.ms -1", &[(ALTER_CONFIGS, TOPIC)]),
    (33, ANY, "_ 4 '' _ log.retention.ms -1", &[(ALTER_CONFIGS, CLUSTER)]),
    (34, ANY, "", ALTER_CLUSTER),
    (35, ANY, "~", DESCRIBE_CLUSTER),
    (36, ANY, "", &[]),
    (37, ANY, "_ _ 2 ~ 30000", &[(ALTER, TOPIC)]),
    (38, ANY, "", &[]),
    (39, ANY, "", &[]),
    (40, ANY, "", &[]),
    (41, ANY, "~", &[]),
    (42, ANY, "", &[(DELETE, GROUP)]),
    (43, ANY, "0 _ _ _ 0 30000", ALTER_CLUSTER),
    (44, ANY, "_ 2 _ _ retention.ms 0 invalid", &[(ALTER_CONFIGS, TOPIC)]),
    (44, ANY, "_ 32 _ _ consumer.session.timeout.ms 0 50000", &[(ALTER_CONFIGS, GROUP)]),
    (44, ANY, "_ 4 '' _ log.retention.ms 0 -1", &[(ALTER_CONFIGS, CLUSTER)]),
    (45, ANY, "30000 1", ALTER_CLUSTER),
    (46, ANY, "30000 ~", DESCRIBE_CLUSTER),
    (47, ANY, "", &[(DELETE, GROUP), (READ, TOPIC)]),
    (48, ANY, "[]", &[(DESCRIBE_CONFIGS, CLUSTER)]),
    (49, ANY, "_ _ user _ _ producer_byte_rate 0 1", &[(ALTER_CONFIGS, CLUSTER)]),
    (50, ANY, "", DESCRIBE_CLUSTER),
    (50, ANY, "~", DESCRIBE_CLUSTER),
    (51, ANY, "[] _ _ 1 4096", ALTER_CLUSTER),
    (55, ANY, "_ __cluster_metadata", DESCRIBE_CLUSTER),
    (57, ANY, "30000 _ share.version 1 0 1", ALTER_CLUSTER),
    (60, ANY, "1 1", &[]),
    (61, ANY, "", &[(READ, TOPIC)]),
    (64, ANY, "9", ALTER_CLUSTER),
    (65, ANY, "", &[(DESCRIBE, TXN_ID)]),
    (66, ANY, "[] [] -1 ~", &[]),
    (68, ANY, "_ _ 7 ~ ~ -1 _ _ ~ ~ ~", &[(READ, GROUP), (DESCRIBE, TOPIC)]),
    (69, ANY, "", &[(DESCRIBE, GROUP)]),
    (71, ANY, "", &[]),
    (72, ANY, "", &[]),
    (74, ANY, "[]", &[(DESCRIBE_CONFIGS, CLUSTER)]),
    (75, ANY, "_ _ 100", &[(DESCRIBE, TOPIC)]),
    (76, ANY, "_ _ 7 ~", &[(READ, GROUP), (DESCRIBE, TOPIC)]),
    (77, ANY, "", &[(DESCRIBE, GROUP)]),
    (78, ANY, "_ m 0 0 1 9999 1 1 0 0 _ _ _ 0 [] []", &[(READ, GROUP), (READ, TOPIC)]),
    (79, ANY, "_ sessionless 1", &[(READ, GROUP)]),
    (80, ANY, "~ 30000 9", ALTER_CLUSTER),
    (81, ANY, "~ 9", ALTER_CLUSTER),
    (88, ANY, "_ _ 7 0 ~ ~ -1 + 0 _ _ _ _ [] [] [] [] [] ~ ~ ~", &[(READ, GROUP), (DESCRIBE, TOPIC)]),
    (89, ANY, "", &[(DESCRIBE, GROUP)]),
    (90, ANY, "", &[(DESCRIBE, GROUP), (DESCRIBE, TOPIC)]),
    (91, ANY, "", &[(READ, GROUP), (READ, TOPIC)]),
    (92, ANY, "", &[(DELETE, GROUP), (READ, TOPIC)]),
    (93, ANY, "", &[(READ, GROUP)]),
    (94, ANY, "9", ALTER_CLUSTER),
];

/// The requests of a case, including the versions that Kafka 4 removed.
fn requests((key, versions, values, _): &Case) -> impl Iterator<Item = Request<'static>> {
    let supported = &api(*key).versions;
    let first = if *key > 1 && !(76..=79).contains(key) { 0 } else { *supported.start() };
    let all = (first..=*supported.end()).filter(|version| versions.contains(version));
    all.map(|version| Request::new(*key, version, values))
}

/// Checks that `response` reports the lack of `right`, and no other error.
#[track_caller]
fn assert_denied(request: Request<'_>, response: bytes::Bytes, (_, resource_type): Right) {
    let code: i16 = match (request.key, resource_type) {
        (1, _) | (_, TOPIC) => 29,
        (_, GROUP) => 30,
        (_, CLUSTER) => 31,
        _ => 53,
    };
    if request.key == 35 && request.version < 3 {
        assert!(response.len() <= 8, "{request:?}: this version has no code, only no directories");
    } else if api(request.key).versions.contains(&request.version) {
        assert_eq!(request.codes_in(response), [code], "{request:?}");
    } else {
        assert!(contains(&response, code.to_be_bytes()), "{request:?}: {response:?}");
    }
}

#[test]
fn every_version_of_every_api_has_a_case() {
    let tested: Vec<_> =
        CASES.iter().flat_map(requests).map(|request| (request.key, request.version)).collect();
    for api in APIS {
        for version in api.versions.clone() {
            assert!(tested.contains(&(api.key, version)), "{} v{version}", api.name);
        }
    }
}

/// The end of the metadata log, and the first and last offset of every topic.
async fn state(cluster: &mut Cluster) -> (i64, Vec<bytes::Bytes>) {
    let mut offsets = Vec::new();
    for name in [NAME, "__consumer_offsets", "__transaction_state"] {
        for values in ["-1 0 _ _ _ 0 -1 -1", "-1 0 _ _ _ 0 -1 -2"] {
            offsets.push(
                Request { name, ..Request::new(2, 5, values) }.send(&mut cluster.admin).await,
            );
        }
    }
    (cluster.broker.broker().metadata.image().end_offset.get(), offsets)
}

#[tokio::test(flavor = "multi_thread")]
async fn without_rights_every_request_is_denied_changes_nothing_and_reveals_nothing() {
    let mut cluster = Cluster::start().await;
    let topic_id = cluster.topic(NAME).await;
    let before = state(&mut cluster).await;
    for case in CASES {
        for request in requests(case).map(|request| Request { topic_id, ..request }) {
            let body = request.body();
            let response = request.send(&mut cluster.tenant).await;
            for secret in [NAME.as_bytes(), &topic_id, b"payload"] {
                let is_revealed = contains(&response, secret) && !contains(&body, secret);
                assert!(!is_revealed, "{request:?}: {response:?}");
            }
            if !contains(&body, topic_id) {
                let other = Request { name: "absent", ..request }.send(&mut cluster.tenant).await;
                let [hidden, missing] =
                    [&response, &other].map(|bytes| bytes.escape_ascii().to_string());
                assert_eq!(hidden.replace(NAME, "absent"), missing, "{request:?}");
            }
            match case.3.first() {
                Some(right) => assert_denied(request, response, *right),
                // SASL is out of place on this listener.
                None if matches!(case.0, 17 | 36) => assert_eq!(request.codes_in(response), [34]),
                // So are tokens, whose rights `sasl::tokens` tests.
                None if matches!(case.0, 38..=41) => assert_eq!(response[..2], [0, 64]),
                // Telemetry needs no right, and `telemetry` tests its errors.
                None if matches!(case.0, 71 | 72) => {
                    assert!(
                        !request.codes_in(response).iter().any(|code| matches!(code, 29..=31 | 53))
                    );
                }
                None => assert_eq!(request.codes_in(response), [0; 0], "{request:?}"),
            }
        }
    }
    assert_eq!(state(&mut cluster).await, before);
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_required_rights_suffice_and_each_of_them_is_necessary() {
    let mut cluster = Cluster::start().await;
    for case @ (.., rights) in CASES {
        // Recreate what an earlier case has deleted.
        cluster.topic(NAME).await;
        Request::new(8, 8, "_ -1 '' ~").send(&mut cluster.admin).await;
        if matches!(case.0, 91 | 92) {
            // These need a share group in place of the classic one.
            Request::new(42, 2, "").send(&mut cluster.admin).await;
            Request::new(91, 0, "").send(&mut cluster.admin).await;
        }
        // The lack of a single right is the subject of the test above.
        let partial = rights.iter().filter(|_| rights.len() > 1).map(Some);
        for missing in partial.chain([None]) {
            let granted: Vec<_> =
                rights.iter().copied().filter(|right| Some(right) != missing).collect();
            cluster.grant(&granted).await;
            for request in requests(case) {
                let request = Request { topic_id: cluster.topic(NAME).await, ..request };
                let response = request.send(&mut cluster.tenant).await;
                if let Some(right) = missing {
                    assert_denied(request, response, *right);
                } else if api(request.key).versions.contains(&request.version) {
                    let codes = request.codes_in(response);
                    assert!(
                        !codes.iter().any(|code| DENIALS.contains(code)),
                        "{request:?}: {codes:?}"
                    );
                }
            }
        }
    }
    cluster.broker.stop().await;
}
