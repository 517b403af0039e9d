//! DescribeClientQuotas and AlterClientQuotas, and the metadata records behind them.

use highwater_env::Env;
use highwater_metadata::OpaqueKey;
use kafka_protocol::messages::{
    CreatePartitionsResponse, CreateTopicsResponse, DeleteTopicsResponse,
    DescribeClientQuotasRequest, DescribeClientQuotasResponse,
};

use super::*;
use crate::recording::{self, Step, assert_no_step_differs, difference};
use crate::support::golden;
use crate::support::settings::parse_settings;

/// Recorded from Kafka 4.4.0 by `tests/golden/quotas/capture.py`.
const RECORDED: &[u8] = include_bytes!("../../golden/quotas/responses.jsonl.gz");

/// Kafka's messages for these steps have a typo, name a Java class, or name the wrong cause.
const OWN_MESSAGES: [&str; 3] = ["user and address", "entity twice", "key twice"];

#[tokio::test(flavor = "multi_thread")]
async fn responses_match_kafka() {
    let (admin, _) = start(&[]).await;
    let mut differences = Vec::new();
    for step in recording::steps(RECORDED) {
        let mut peer = Peer::connect(admin.broker.address).await;
        let ours = peer.round_trip(api(step.key), step.version, &step.request).await;
        let ours = comparable(&step, &ours.expect(&step.name));
        let theirs = comparable(&step, step.kafka_response());
        if theirs != ours {
            differences.push(difference(&step, &theirs, &ours));
        }
    }
    admin.broker.stop().await;
    assert_no_step_differs(&differences);
}

/// Kafka uses hash order, and its throttle times fell by up to two seconds during the recording.
fn comparable(step: &Step, body: &Bytes) -> String {
    let mut lines: Vec<String> = match step.key {
        48 => {
            let mut response: DescribeClientQuotasResponse = decoded(1, body);
            let entries = response.entries.iter_mut().flat_map(std::mem::take).map(|mut entry| {
                entry.entity.sort_by_key(|part| part.entity_type.to_string());
                entry.values.sort_by_key(|value| value.key.to_string());
                format!("{entry:?}")
            });
            let entries: Vec<_> = entries.collect();
            [vec![format!("{response:?}")], entries].concat()
        }
        49 => {
            let entries = decoded::<AlterClientQuotasResponse>(1, body).entries.into_iter();
            let line =
                |mut entry: kafka_protocol::messages::alter_client_quotas_response::EntryData| {
                    entry.entity.sort_by_key(|part| part.entity_type.to_string());
                    entry.error_message.take_if(|_| OWN_MESSAGES.contains(&step.name.as_str()));
                    format!("{entry:?}")
                };
            entries.map(line).collect()
        }
        19 => {
            let topics = decoded::<CreateTopicsResponse>(step.version, body).topics;
            topics
                .iter()
                .map(|topic| format!("{:?}", (&topic.name, topic.error_code, &topic.error_message)))
                .collect()
        }
        20 => {
            let topics = decoded::<DeleteTopicsResponse>(step.version, body).responses;
            let line = topics.iter().map(|topic| {
                (&topic.name, topic.topic_id.is_nil(), topic.error_code, &topic.error_message)
            });
            line.map(|fields| format!("{fields:?}")).collect()
        }
        _ => vec![format!("{:?}", decoded::<CreatePartitionsResponse>(step.version, body).results)],
    };
    lines.sort();
    let throttle_ms = u32::from_be_bytes(*body.first_chunk().unwrap());
    format!("throttled for about {} s\n{}", throttle_ms.div_ceil(10_000) * 10, lines.join("\n"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_stored_record_is_that_of_kafka() {
    /// What Kafka wrote to its metadata log for this quota during the recording.
    const RECORD: &[u8] = b"\x01\x0e\x00\x03\x0aclient-id\x00\x00\x05user\x04bob\x00\
        \x19controller_mutation_rate\x3f\xe0\0\0\0\0\0\0\x00\x00";
    let (mut admin, _) = start(&[]).await;
    let entity = [("user", Some("bob")), ("client-id", None)];
    set(&mut admin, &entity, "controller_mutation_rate", Some(0.5)).await;
    let image = admin.broker.broker().metadata.image();
    let quotas = image.opaque.iter().filter(|(key, _)| matches!(key, OpaqueKey::Quota(..)));
    assert_eq!(quotas.map(|(_, record)| &**record).collect::<Vec<_>>(), [RECORD]);
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_quotas_in_a_directory_of_kafka_are_in_force_from_the_start() {
    let directory = golden::unpack("clean-4.4", "data.tar.gz");
    let settings = parse_settings(&[("highwater.allow.unenforced.acls", "true")]);
    let clock = Arc::new(ManualClock::with_timers(Env::system().clock.wall()));
    let broker = TestBroker::start_in(Env { clock, ..Env::system() }, settings, |settings| {
        settings.log_dirs = vec![directory.path().to_owned()];
        directory.path().clone_into(&mut settings.metadata_log_dir);
    });
    let mut admin = Session::with(broker.await).await;
    let all: DescribeClientQuotasResponse =
        admin.call(48, 0, &DescribeClientQuotasRequest::default()).await;
    assert_eq!(all.entries.unwrap().len(), 3);
    // The default user has controller_mutation_rate=10, and so a burst of 110.
    admin.create("large", 111, &[]).await;
    let deletion = kafka_protocol::messages::DeleteTopicsRequest::default()
        .with_topic_names(vec![crate::pipelining::topic_name("large")]);
    let response: DeleteTopicsResponse = admin.call(20, 5, &deletion).await;
    assert_eq!((response.responses[0].error_code, response.throttle_time_ms), (89, 100));
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn quotas_that_cannot_be_enforced_or_stored_are_rejected() {
    let (mut admin, _) = start(&[("highwater.memory.bytes", "32MiB")]).await;
    let mut alter = async |entries| {
        let request = AlterClientQuotasRequest::default().with_entries(entries);
        let first =
            admin.call::<AlterClientQuotasResponse>(49, 0, &request).await.entries.remove(0);
        (first.error_code, first.error_message.unwrap_or_default().to_string())
    };
    let user: Entity<'_> = &[("user", Some("a"))];
    for (entity, key, value, cause) in [
        (&[("ip", Some("localhost"))][..], "connection_creation_rate", 1.0, "use an address"),
        (user, "request_percentage", f64::NAN, "greater than 0"),
        (user, "request_percentage", f64::INFINITY, "too large"),
    ] {
        let (code, message) = alter(vec![entry(entity, key, Some(value))]).await;
        assert!(code == 42 && message.contains(cause), "{code}: {message}");
    }
    for number in 0.. {
        let name = format!("{number:030000}");
        let (code, message) =
            alter(vec![entry(&[("user", Some(&name))], FETCH_RATE, Some(1.0))]).await;
        if code != 0 {
            assert!(code == 44 && message.contains("client quotas would use more"), "{message}");
            break;
        }
        assert!(number < 140, "the quotas take more than half of the budget");
    }
    admin.broker.stop().await;
}
