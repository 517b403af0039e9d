//! The rules that hold for every front end, tested without one.

use std::iter::once;
use std::time::Duration;

use bytes::Bytes;
use highwater_config::{BrokerSettings, Listener};
use highwater_coordinator::groups::GroupCommand;
use highwater_coordinator::transactions::TransactionError;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp};
use tempfile::TempDir;

use super::*;
use crate::topics::{CreateTopics, Mode, TopicSpec};
use crate::{Acks, CONSUMER_OFFSETS, DeleteRecordsError, ProduceError, Step};

const TOPIC: &str = "orders";
const PARTITION: PartitionIndex = PartitionIndex::new(0);

/// A broker with [`TOPIC`] and `__consumer_offsets`, and the session of an HTTP caller.
struct Fixture {
    session: Session,
    _directory: TempDir,
}

impl Fixture {
    async fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let settings = BrokerSettings {
            listeners: vec![Listener {
                name: "PLAINTEXT".to_owned(),
                host: "127.0.0.1".to_owned(),
                port: 0,
                advertised_host: "broker.example".to_owned(),
                advertised_port: 19092,
            }],
            ..BrokerSettings::default()
        };
        let broker = crate::tests::open(directory.path(), settings);
        let caller = Caller::anonymous(([127, 0, 0, 1], 4000).into(), ListenerId::Http);
        let session = SessionFactory::new(broker).open(caller);
        let topics = vec![TopicSpec::with_defaults(TOPIC)];
        assert!(
            session
                .create_topics(CreateTopics { mode: Mode::Apply, topics }, super::OverQuota::Reject)
                .outcomes[0]
                .result
                .is_ok()
        );
        session.find_group_coordinator().finish().await.unwrap();
        Self { session, _directory: directory }
    }

    fn start_produce(
        &self,
        client_id: &str,
        topic: TopicRef<'_>,
        template: BatchTemplate,
    ) -> Result<Step<crate::Produced>, ProduceRequestError> {
        let mut builder = BatchBuilder::new(template);
        builder.append(Timestamp::new(1), Some(b"key"), Some(b"value"));
        let records = Bytes::from(builder.build().unwrap());
        let options = ProduceOptions {
            client_id,
            acks: Acks::Leader,
            timeout: Duration::from_secs(30),
            zstd_allowed: true,
            transaction: None,
            partition_count: 1,
        };
        self.session.produce(options, once((topic, once((PARTITION, records)))))
    }

    /// Produces one record and returns its offset.
    async fn produce(&self, client_id: &str, topic: TopicRef<'_>) -> Result<i64, ProduceError> {
        let step = self.start_produce(client_id, topic, BatchTemplate::default()).unwrap();
        step.finish().await.remove(0).map(|appended| appended.base_offset.get())
    }
}

#[tokio::test]
async fn only_the_admin_client_may_produce_to_an_internal_topic() {
    let fixture = Fixture::start().await;
    let by_name = TopicRef::Name(CONSUMER_OFFSETS);
    let by_id = TopicRef::Id(fixture.session.metadata().topic_for_describe(by_name).unwrap().id);
    for topic in [by_name, by_id] {
        for client_id in ["", "producer-1"] {
            let result = fixture.produce(client_id, topic).await;
            assert!(matches!(result, Err(ProduceError::InternalTopic)), "{topic:?}: {result:?}");
        }
    }
    assert_eq!(fixture.produce("", TopicRef::Name(TOPIC)).await.unwrap(), 0);
    let first_offset = fixture.produce("__admin_client", by_id).await.unwrap();
    assert_eq!(first_offset, 0, "the rejected batches were not appended");
}

#[tokio::test]
async fn records_of_an_internal_topic_cannot_be_deleted() {
    let fixture = Fixture::start().await;
    let deletion =
        RecordDeletion { topic: CONSUMER_OFFSETS, partition: PARTITION, before: Offset::new(0) };
    let step = fixture.session.delete_records(once(deletion), Duration::from_secs(30));
    assert_eq!(step.finish().await, [Err(LeaderError::Failed(DeleteRecordsError::InternalTopic))]);
}

#[tokio::test]
async fn only_a_broker_may_add_an_internal_topic_to_a_transaction() {
    let fixture = Fixture::start().await;
    let metadata = fixture.session.metadata();
    let error =
        |topic, requester| metadata.partition_for_transaction(topic, PARTITION, requester).err();
    assert_eq!(
        error(CONSUMER_OFFSETS, TxnRequester::Client),
        Some(TxnPartitionError::InternalTopic)
    );
    assert_eq!(error(CONSUMER_OFFSETS, TxnRequester::Broker), None);
    assert_eq!(error(TOPIC, TxnRequester::Client), None);
    assert_eq!(error("missing", TxnRequester::Client), Some(TxnPartitionError::UnknownPartition));
}

#[tokio::test]
async fn a_transactional_batch_requires_a_transactional_id() {
    let fixture = Fixture::start().await;
    let template = BatchTemplate {
        transactional: true,
        producer_id: ProducerId::new(7),
        producer_epoch: ProducerEpoch::new(0),
        base_sequence: 0,
        ..BatchTemplate::default()
    };
    let result = fixture.start_produce("", TopicRef::Name(TOPIC), template);
    assert!(matches!(result, Err(ProduceRequestError::MissingTransactionalId)), "{result:?}");
    assert_eq!(fixture.produce("", TopicRef::Name(TOPIC)).await.unwrap(), 0);
}

#[tokio::test]
async fn empty_ids_are_rejected_before_they_reach_a_coordinator() {
    let fixture = Fixture::start().await;
    let session = &fixture.session;
    let described = session.group_request("", GroupCommand::DescribeConsumer("".into()));
    assert_eq!(described.err(), Some(GroupRequestError::EmptyGroupId));
    assert!(session.group_request("", GroupCommand::DeleteGroup("".into())).is_ok());
    assert!(matches!(
        session.describe_transaction("").await,
        Err(TransactionRequestError::Rejected(TransactionError::InvalidRequest))
    ));
}

#[tokio::test]
async fn an_http_caller_is_anonymous_and_gets_the_address_of_the_first_listener() {
    let fixture = Fixture::start().await;
    assert_eq!(fixture.session.caller().to_string(), "User:ANONYMOUS@127.0.0.1:4000");
    let node = fixture.session.node();
    assert_eq!((node.host, node.port), ("broker.example", 19092));
}
