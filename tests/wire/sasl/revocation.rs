//! The connections and tokens of a user that is deleted.

use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialDeletion;
use kafka_protocol::messages::*;

use super::client::*;
use super::tokens::{KEY, TOKENAUTH, Token, describe, expire};
use super::users::{alter, upsertion};
use super::{INITIAL_USERS, sasl_address, start};
use crate::broker::TestBroker;
use crate::calls::call;
use crate::fetch;
use crate::member::text;
use crate::operator::{metrics, value};
use crate::peer::Peer;

const ALICE: Scram<'static> = Scram { mechanism: SHA_256, user: "alice", password: "secret" };
const BOB: Scram<'static> = Scram { user: "bob", ..ALICE };
const USERS: (&str, &str) = (
    INITIAL_USERS,
    "SCRAM-SHA-256=[name=alice,password=secret];SCRAM-SHA-256=[name=bob,password=secret]",
);

async fn log_in(broker: &TestBroker, login: Scram<'_>, extensions: &str) -> Peer {
    let mut peer = Peer::connect(sasl_address(broker)).await;
    login.session_lifetime(&mut peer, extensions).await.unwrap();
    peer
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deleted_user_loses_its_connections_and_tokens_and_a_changed_one_keeps_them() {
    let broker = start(&[USERS, KEY]).await;
    let mut alice = log_in(&broker, ALICE, "").await;
    let mut bob = log_in(&broker, BOB, "").await;
    let token = Token::create(&mut alice).await;
    let other_token = Token::create(&mut bob).await;
    let mut by_token = log_in(&broker, token.scram(), TOKENAUTH).await;

    let changed = upsertion(Scram { password: "changed", ..BOB });
    assert_eq!(alter(broker.addresses(), &["alice"], vec![changed]).await, [0, 0]);
    alice.closed().await;
    by_token.closed().await;
    assert_eq!(token.logs_in(sasl_address(&broker)).await, None);
    assert_eq!(describe(&mut bob).await.tokens.len(), 1);

    let mut by_token = log_in(&broker, other_token.scram(), TOKENAUTH).await;
    assert_eq!(expire(&mut bob, &other_token.hmac, -1).await, 0);
    by_token.closed().await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_that_keeps_a_password_stays_connected() {
    let broker = start(&[USERS, KEY]).await;
    let mut alice = log_in(&broker, ALICE, "").await;
    Token::create(&mut alice).await;
    let second = upsertion(Scram { mechanism: SHA_512, ..ALICE });
    assert_eq!(alter(broker.addresses(), &[], vec![second]).await, [0]);
    assert_eq!(alter(broker.addresses(), &["alice"], vec![]).await, [0]);
    assert_eq!(describe(&mut alice).await.tokens.len(), 1);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delayed_fetch_does_not_outlive_its_user() {
    let broker = start(&[USERS]).await;
    let mut alice = log_in(&broker, ALICE, "").await;
    let topic = metadata_request::MetadataRequestTopic::default();
    let topic = topic.with_name(Some(TopicName(text("t"))));
    let create = MetadataRequest::default().with_topics(Some(vec![topic]));
    call::<MetadataResponse>(&mut alice, METADATA, 12, &create).await;
    let request = fetch::request("t", vec![fetch::fetch_partition(0, 0)]);
    alice.send(&frame(1, 12, &request.with_max_wait_ms(i32::MAX))).await;
    let mut is_waiting = false;
    for _ in 0..20_000 {
        is_waiting = value(&metrics(&broker).await, "highwater_fetches_waiting") == Some(1.0);
        if is_waiting {
            break;
        }
    }
    assert!(is_waiting, "the fetch did not start");
    assert_eq!(alter(broker.addresses(), &["alice"], vec![]).await, [0]);
    alice.closed().await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_that_deletes_itself_gets_the_response() {
    let broker = start(&[USERS]).await;
    let mut alice = log_in(&broker, ALICE, "").await;
    let deletion = ScramCredentialDeletion::default().with_name(text("alice")).with_mechanism(1);
    let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
    let response: AlterUserScramCredentialsResponse = call(&mut alice, 51, 0, &request).await;
    assert_eq!(response.results[0].error_code, 0);
    alice.closed().await;
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_the_defaults_of_kafka_a_deleted_user_keeps_both() {
    let broker = start(&[USERS, KEY, ("highwater.defaults", "kafka")]).await;
    let mut alice = log_in(&broker, ALICE, "").await;
    Token::create(&mut alice).await;
    assert_eq!(alter(broker.addresses(), &["alice"], vec![]).await, [0]);
    assert_eq!(describe(&mut alice).await.tokens.len(), 1);
    broker.stop().await;
}
