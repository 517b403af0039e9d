//! DescribeAcls, CreateAcls and DeleteAcls, and ACLs in the metadata log.

use highwater_metadata::OpaqueKey;
use kafka_protocol::messages::DescribeAclsResponse;

use super::requests::Request;
use super::*;
use crate::support::golden::Golden;
use crate::support::serving::serve_with;

const PREFIXED: i8 = 4;
const ENFORCED: (&str, &str) = ("highwater.allow.unenforced.acls", "false");
const SUPER_USER: (&str, &str) = ("super.users", "User:ANONYMOUS");

/// The pattern type and name of each ACL that the filter `values` selects.
async fn described(peer: &mut Peer, values: &str) -> Vec<String> {
    let response: DescribeAclsResponse = decoded(3, &Request::new(29, 3, values).send(peer).await);
    assert_eq!(response.error_code, 0);
    let resources = response.resources.iter();
    let each = resources.flat_map(|resource| resource.acls.iter().map(move |_| resource));
    each.map(|acl| format!("{}:{}", acl.pattern_type, acl.resource_name)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_select_by_name_by_pattern_type_or_by_what_applies() {
    let mut cluster = Cluster::start().await;
    let literal = |name| acl("10.0.0.1", (READ, TOPIC), name);
    let prefixed = |name| literal(name).with_resource_pattern_type(PREFIXED);
    let acls = vec![literal("ab"), literal("*"), prefixed("a"), prefixed("ab"), prefixed("abc")];
    assert_eq!(cluster.create(acls).await, [0; 5]);
    for (pattern_type, expected) in [
        (1, &["3:ab", "4:ab"][..]),
        (2, &["3:*", "4:a", "3:ab", "4:ab"]),
        (3, &["3:ab"]),
        (4, &["4:ab"]),
    ] {
        let filter = format!("2 ab {pattern_type} User:ANONYMOUS 10.0.0.1 1 1");
        assert_eq!(described(&mut cluster.admin, &filter).await, expected);
    }
    // Version 0 knows only literal patterns.
    let old = Request::new(29, 0, "2 ab _ ~ ~ 1 1").send(&mut cluster.admin).await;
    assert!(
        old.ends_with(
            b"\0\0\0\x01\x02\0\x02ab\0\0\0\x01\0\x0eUser:ANONYMOUS\0\x0810.0.0.1\x03\x03"
        )
    );
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_acls_fail_one_by_one() {
    let mut cluster = Cluster::start().await;
    let valid = || acl("10.0.0.1", (READ, TOPIC), "t");
    let invalid = [
        valid().with_resource_type(1),
        valid().with_resource_type(CLUSTER),
        valid().with_resource_name(text("")),
        valid().with_resource_pattern_type(2),
        valid().with_principal(text("alice")),
        valid().with_host(text("")),
        valid().with_host(text("10.0.0.0/33")),
        valid().with_operation(1),
        valid().with_permission_type(0),
    ];
    let acls = invalid.into_iter().chain([valid().with_host(text("10.0.0.0/8")), valid()]);
    assert_eq!(cluster.create(acls.collect()).await, [&[42; 9][..], &[35, 0]].concat());
    assert_eq!(cluster.create(vec![valid(); 10_001]).await, [44; 10_001]);
    assert_eq!(described(&mut cluster.admin, "2 t 1 ~ ~ 1 1").await, ["3:t"]);
    cluster.broker.stop().await;
}

/// Kafka 4.4 formats a directory with a `metadata.version` that has ranges.
#[tokio::test(flavor = "multi_thread")]
async fn a_range_of_hosts_is_enforced() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let running = serve_with(golden.root(), &[AUTHORIZER, ENFORCED, SUPER_USER]).await;
    let mut peer = Peer::connect(running.addresses()[0]).await;
    for values in ["_ 2 near 3 User:* 127.0.0.0/31 8 3", "_ 2 far 3 User:* 127.0.0.2/31 8 3"] {
        assert_eq!(Request::new(30, 3, values).codes(&mut peer).await, [0; 0]);
    }
    running.stop().await.unwrap();
    let running = serve_with(golden.root(), &[AUTHORIZER, ENFORCED]).await;
    let mut peer = Peer::connect(running.addresses()[0]).await;
    for (name, code) in [("near", 3), ("far", 29)] {
        assert_eq!(Request { name, ..Request::new(3, 9, "") }.codes(&mut peer).await, [code]);
    }
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn each_acl_is_written_once_and_removed_once() {
    let mut cluster = Cluster::start().await;
    let metadata = std::sync::Arc::clone(&cluster.broker.broker().metadata);
    let start = metadata.image().end_offset.get();
    let records = || metadata.image().end_offset.get() - start;
    for _ in 0..2 {
        assert_eq!(cluster.create(vec![acl("10.0.0.1", (READ, TOPIC), "t"); 2]).await, [0, 0]);
        assert_eq!(records(), 1);
    }
    let filter = any().with_resource_name_filter(Some(text("t")));
    let request = DeleteAclsRequest::default().with_filters(vec![filter; 2]);
    for matches in [1, 0] {
        let response: DeleteAclsResponse = call(&mut cluster.admin, 31, 3, &request).await;
        assert!(response.filter_results.iter().all(|result| result.matching_acls.len() == matches));
        assert_eq!(records(), 2);
    }
    cluster.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_authorizer_security_is_disabled() {
    let broker = TestBroker::start().await;
    let mut peer = Peer::connect(broker.address).await;
    for key in 29..=31 {
        assert_eq!(Request::new(key, 3, "").codes(&mut peer).await, [54]);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_beyond_the_memory_limit_are_rejected() {
    let settings = [AUTHORIZER, SUPER_USER];
    let broker =
        TestBroker::start_from(crate::support::settings::parse_settings(&settings), |settings| {
            settings.memory_bytes = 16 << 20;
        });
    let broker = broker.await;
    let admin = Peer::connect(broker.address).await;
    let tenant = tenant(broker.address).await;
    let mut cluster = Cluster { broker, admin, tenant };
    let mut codes = Vec::new();
    for batch in 0..50 {
        let long = |number| acl(TENANT_HOST, (READ, TOPIC), &format!("{batch:30000}{number}"));
        codes.push(cluster.create((0..4).map(long).collect()).await[0]);
    }
    codes.dedup();
    assert_eq!(codes, [0, 44]);
    cluster.grant(&[(READ, TOPIC)]).await;
    cluster.broker.stop().await;
}

/// The directory denies everyone Read on every group, and has ACLs for `User:alice` on the cluster,
/// on the topic `plain` and on the prefix `t`.
#[tokio::test(flavor = "multi_thread")]
async fn the_acls_that_kafka_wrote_are_enforced_and_ours_are_encoded_alike() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let serve = async |setting| {
        let settings = [AUTHORIZER, ENFORCED, setting];
        let running = serve_with(golden.root(), &settings).await;
        (Peer::connect(running.addresses()[0]).await, running)
    };
    let (mut peer, running) = serve(SUPER_USER).await;
    // The records without their random id.
    let records = || {
        let image = running.broker().metadata.image();
        let acls = image.opaque.iter().filter(|(key, _)| matches!(key, OpaqueKey::Acl(_)));
        acls.map(|(_, value)| [&value[..3], &value[19..]].concat())
            .collect::<std::collections::BTreeSet<_>>()
    };
    let kafkas = records();
    for (key, count) in [(31, 3), (30, 4)] {
        let codes = Request::new(key, 3, "_ 2 t 4 User:alice * 2 3").codes(&mut peer).await;
        assert_eq!((codes.len(), records().len()), (0, count));
    }
    assert_eq!(records(), kafkas);
    running.stop().await.unwrap();

    let (mut peer, running) = serve(("allow.everyone.if.no.acl.found", "true")).await;
    assert_eq!(Request::new(12, 4, "").codes(&mut peer).await, [30]);
    for (name, code) in [("plain", 29), ("t-absent", 29), ("absent", 3)] {
        assert_eq!(Request { name, ..Request::new(3, 9, "") }.codes(&mut peer).await, [code]);
    }
    running.stop().await.unwrap();
}
