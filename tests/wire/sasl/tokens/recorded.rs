//! Responses and metadata records compared with those of Apache Kafka 4.4.0
//! (`tests/golden/sasl/capture_tokens.py`).

use std::sync::Arc;

use highwater_app::StartArgs;
use highwater_env::{Clock, Env, ManualClock};
use highwater_types::Timestamp;

use super::*;
use crate::messages;
use crate::peer::api;
use crate::recording::{self, Step, assert_no_step_differs, decoded, difference};
use crate::sasl::{FLAGS, PLAIN_JAAS};
use crate::support::golden;
use crate::support::settings::parse_settings;

const STEPS: &[u8] = include_bytes!("../../../golden/sasl/tokens.jsonl.gz");
const SETTINGS: [(&str, &str); 4] = [
    KEY,
    AUTHORIZER,
    ("super.users", "User:ANONYMOUS"),
    (
        PLAIN_JAAS,
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_testuser=testpass \
         user_plain-user1=otherpass user_plain-admin=otherpass;",
    ),
];

/// The tokens that one broker has created, and when it created the first.
#[derive(Default)]
struct Created {
    tokens: Vec<Token>,
    start_ms: Option<i64>,
}

impl Created {
    /// Replaces what is random with the token's number, and rounds times to ten minutes.
    fn comparable(&mut self, step: &Step, body: &Bytes) -> String {
        match step.key {
            CREATE => {
                let mut response: CreateDelegationTokenResponse = decoded(step.version, body);
                if response.error_code == 0 {
                    self.tokens.push(Token::new(&response.token_id, &response.hmac));
                    self.start_ms.get_or_insert(response.issue_timestamp_ms);
                    (response.token_id, response.hmac) =
                        self.numbered(&response.token_id, &response.hmac);
                }
                self.round([&mut response.issue_timestamp_ms, &mut response.expiry_timestamp_ms]);
                self.round([&mut response.max_timestamp_ms]);
                format!("{response:#?}")
            }
            RENEW | EXPIRE => {
                let mut response: RenewDelegationTokenResponse = decoded(step.version, body);
                self.round([&mut response.expiry_timestamp_ms]);
                format!("{response:#?}")
            }
            DESCRIBE => {
                let mut response: DescribeDelegationTokenResponse = decoded(step.version, body);
                for token in &mut response.tokens {
                    (token.token_id, token.hmac) = self.numbered(&token.token_id, &token.hmac);
                    self.round([&mut token.issue_timestamp, &mut token.expiry_timestamp]);
                    self.round([&mut token.max_timestamp]);
                }
                response.tokens.sort_by_key(|token| token.token_id.to_string());
                format!("{response:#?}")
            }
            _ => messages::response(step.key, step.version, body.clone()).unwrap().text,
        }
    }

    fn numbered(&self, id: &str, hmac: &Bytes) -> (kafka_protocol::protocol::StrBytes, Bytes) {
        let number =
            self.tokens.iter().position(|token| token.id == id && token.hmac == hmac).unwrap();
        (text(&number.to_string()), format!("{} and {} bytes", id.len(), hmac.len()).into())
    }

    fn round<const N: usize>(&self, times: [&mut i64; N]) {
        for time in times.into_iter().filter(|time| **time > 0) {
            *time = (*time - self.start_ms.unwrap() + HOUR / 12) / (HOUR / 6);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_match_kafka() {
    let (broker, _clock) = start_on_manual_clock(&SETTINGS).await;
    let mut theirs = Created::default();
    let mut ours = Created::default();
    let mut differences = vec![];
    for step in recording::steps(STEPS) {
        let mut request = step.request.to_vec();
        for (recorded, own) in theirs.tokens.iter().zip(&ours.tokens) {
            if let Some(at) = request.windows(64).position(|window| window == recorded.hmac) {
                request[at..at + 64].copy_from_slice(&own.hmac);
            }
        }
        let mut peer = match step.line["user"].as_str() {
            Some(user) => connect_as(sasl_address(&broker), user).await,
            None => Peer::connect(broker.address).await,
        };
        let response = peer.round_trip(api(step.key), step.version, &request).await;
        let actual = ours.comparable(&step, &response.expect(&step.name));
        let expected = theirs.comparable(&step, step.kafka_response());
        if actual != expected {
            differences.push(difference(&step, &expected, &actual));
        }
    }
    broker.stop().await;
    assert_no_step_differs(&differences);
}

#[tokio::test(flavor = "multi_thread")]
async fn kafkas_tokens_log_in_and_are_written_back_as_kafka_wrote_them() {
    let last = recording::steps(STEPS).pop().unwrap();
    let mut expected: DescribeDelegationTokenResponse = decoded(3, last.kafka_response());
    expected.tokens.sort_by_key(|token| token.token_id.to_string());
    let own = expected.tokens.iter().find(|token| !token.renewers.is_empty()).unwrap();
    let clock = Arc::new(ManualClock::with_timers(Timestamp::new(own.issue_timestamp + HOUR)));
    let directory = golden::unpack("sasl", "tokens.tar.gz");
    let data = [("log.dirs", directory.path().to_str().unwrap())];
    let settings = parse_settings(&[&FLAGS[..], &SETTINGS, &data].concat());
    let env = Env { clock: Arc::<ManualClock>::clone(&clock), ..Env::system() };
    let broker = highwater_app::start(StartArgs { env, settings }).await.unwrap();
    let mut owner = connect(broker.addresses()[1]).await;
    assert_eq!(describe(&mut owner).await, expected);
    let left_ms = own.expiry_timestamp - clock.wall().get();
    let token = Token::new(&own.token_id, &own.hmac);
    assert_eq!(token.logs_in(broker.addresses()[1]).await, Some(left_ms));

    let records = || broker.broker().metadata.image().opaque.as_ref().clone();
    let kafkas = records();
    assert_eq!(renew(&mut owner, &token.hmac, 1).await, 0);
    assert_ne!(records(), kafkas);
    assert_eq!(renew(&mut owner, &token.hmac, left_ms).await, 0);
    assert_eq!(records(), kafkas);
    broker.stop().await.unwrap();
}
