//! The commands for transactions.

use bytes::Bytes;
use highwater_types::error_code::ErrorCode;
use highwater_types::wire::wire_structs;
use highwater_types::{
    PartitionIndex, ProducerIdAndEpoch, TopicName, TopicPartition, TransactionResult,
    TransactionVersion,
};

use super::{Decoder, Encoder, Forwarded};
use crate::transactions::{
    End, InitProducer, Partitions, TransactionCommand, TransactionDescription, TransactionError,
    TransactionReply, TransactionShard, TransactionState, TwoPhase,
};

const INIT_PRODUCER: i8 = 0;
const ADD_PARTITIONS: i8 = 1;
const END: i8 = 2;
const DESCRIBE: i8 = 3;

wire_structs! {
    struct NamedPartition {
        topic: String,
        index: PartitionIndex,
    }
}

impl Forwarded for TransactionShard {
    fn encode_command(command: &TransactionCommand) -> Option<Bytes> {
        let encoder = match command {
            TransactionCommand::InitProducer(init) => Encoder::new(INIT_PRODUCER)
                .text(init.id.as_str())
                .put(&init.timeout_ms)
                .producer(init.current.unwrap_or(ProducerIdAndEpoch::NONE))
                .put(&init.version),
            TransactionCommand::AddPartitions(add) => Encoder::new(ADD_PARTITIONS)
                .text(add.id.as_str())
                .producer(add.producer)
                .partitions(&add.partitions)
                .put(&(add.version == TransactionVersion::V2)),
            TransactionCommand::End(end) => Encoder::new(END)
                .text(end.id.as_str())
                .producer(end.producer)
                .put(&(end.outcome == TransactionResult::Commit))
                .put(&(end.version == TransactionVersion::V2)),
            TransactionCommand::Describe(id) => Encoder::new(DESCRIBE).text(id.as_str()),
            _ => return None,
        };
        // Every command ends with these options.
        let two_phase = match command {
            TransactionCommand::InitProducer(init) => init.two_phase,
            _ => TwoPhase::default(),
        };
        Some(encoder.put(&two_phase.is_enabled).put(&two_phase.keeps_prepared).finish())
    }

    fn decode_command(bytes: &[u8]) -> Option<TransactionCommand> {
        use TransactionResult::{Abort, Commit};
        let mut fields = Decoder::new(bytes);
        let mut command = match fields.get()? {
            INIT_PRODUCER => TransactionCommand::InitProducer(InitProducer {
                id: fields.text()?,
                timeout_ms: fields.get()?,
                current: Some(fields.producer()?).filter(|id| *id != ProducerIdAndEpoch::NONE),
                version: fields.get()?,
                two_phase: TwoPhase::default(),
            }),
            ADD_PARTITIONS => TransactionCommand::AddPartitions(Partitions {
                id: fields.text()?,
                producer: fields.producer()?,
                partitions: fields.partitions()?,
                version: fields.transaction_version()?,
            }),
            END => TransactionCommand::End(End {
                id: fields.text()?,
                producer: fields.producer()?,
                outcome: if fields.get()? { Commit } else { Abort },
                version: fields.transaction_version()?,
            }),
            DESCRIBE => TransactionCommand::Describe(fields.text()?),
            _ => return None,
        };
        let two_phase = TwoPhase { is_enabled: fields.get()?, keeps_prepared: fields.get()? };
        if let TransactionCommand::InitProducer(init) = &mut command {
            init.two_phase = two_phase;
        }
        Some(command)
    }

    fn encode_reply(reply: &TransactionReply) -> Option<Bytes> {
        let producer = |encoder: Encoder, id: &ProducerIdAndEpoch| encoder.producer(*id);
        let encoder = match reply {
            TransactionReply::InitProducer(result) => {
                Encoder::new(INIT_PRODUCER).result(result, producer)
            }
            TransactionReply::AddPartitions(result) => {
                Encoder::new(ADD_PARTITIONS).result(result, |encoder, ()| encoder)
            }
            TransactionReply::End(result) => Encoder::new(END).result(result, producer),
            TransactionReply::Describe(result) => {
                Encoder::new(DESCRIBE).result(result, Encoder::description)
            }
            _ => return None,
        };
        Some(encoder.finish())
    }

    fn decode_reply(bytes: &[u8]) -> Option<TransactionReply> {
        let mut fields = Decoder::new(bytes);
        match fields.get()? {
            INIT_PRODUCER => fields.result(Decoder::producer).map(TransactionReply::InitProducer),
            ADD_PARTITIONS => fields.result(|_| Some(())).map(TransactionReply::AddPartitions),
            END => fields.result(Decoder::producer).map(TransactionReply::End),
            DESCRIBE => fields.result(Decoder::description).map(TransactionReply::Describe),
            _ => None,
        }
    }

    fn is_repeatable(command: &TransactionCommand) -> bool {
        !matches!(command, TransactionCommand::InitProducer(_))
    }
}

impl Encoder {
    pub(super) fn description(self, description: &TransactionDescription) -> Self {
        let TransactionDescription { state, timeout_ms, start, producer, partitions } = description;
        self.text(state.name())
            .put(timeout_ms)
            .put(start)
            .producer(*producer)
            .partitions(partitions)
    }

    fn producer(self, producer: ProducerIdAndEpoch) -> Self {
        self.put(&producer.id).put(&producer.epoch)
    }

    fn partitions(self, partitions: &[TopicPartition]) -> Self {
        self.put(&Vec::from_iter(partitions.iter().map(NamedPartition::from)))
    }

    fn result<T>(
        self,
        result: &Result<T, TransactionError>,
        value: impl FnOnce(Self, &T) -> Self,
    ) -> Self {
        match result {
            Ok(success) => value(self.put(&ErrorCode::None), success),
            Err(error) => self.put(&error.to_error_code()),
        }
    }
}

impl Decoder<'_> {
    pub(super) fn description(&mut self) -> Option<TransactionDescription> {
        Some(TransactionDescription {
            state: TransactionState::from_name(self.text()?)?,
            timeout_ms: self.get()?,
            start: self.get()?,
            producer: self.producer()?,
            partitions: self.partitions()?,
        })
    }

    fn producer(&mut self) -> Option<ProducerIdAndEpoch> {
        Some(ProducerIdAndEpoch { id: self.get()?, epoch: self.get()? })
    }

    fn partitions(&mut self) -> Option<Vec<TopicPartition>> {
        self.get::<Vec<NamedPartition>>()?.iter().map(NamedPartition::parse).collect()
    }

    fn transaction_version(&mut self) -> Option<TransactionVersion> {
        Some(if self.get()? { TransactionVersion::V2 } else { TransactionVersion::V1 })
    }

    fn result<T>(
        &mut self,
        value: impl FnOnce(&mut Self) -> Option<T>,
    ) -> Option<Result<T, TransactionError>> {
        match TransactionError::check_error_code(self.get()?) {
            Ok(()) => value(self).map(Ok),
            Err(error) => Some(Err(error)),
        }
    }
}

impl From<&TopicPartition> for NamedPartition {
    fn from(name: &TopicPartition) -> Self {
        Self { topic: name.topic.as_str().to_owned(), index: name.partition }
    }
}

impl NamedPartition {
    /// Returns `None` if the topic's name is invalid.
    pub fn parse(&self) -> Option<TopicPartition> {
        Some(TopicPartition { topic: TopicName::new(&self.topic).ok()?, partition: self.index })
    }
}
