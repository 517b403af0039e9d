//! The commands for classic, consumer and streams groups.

use bytes::Bytes;
use highwater_types::TopicId;
use highwater_types::wire::wire_structs;
use kafka_protocol::messages::OffsetCommitRequest;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;

use super::{Decoder, Encoder, Forwarded, share_groups};
use crate::groups::share::ShareGroupCommand;
use crate::groups::streams::{StreamsCommand, StreamsReply};
use crate::groups::{Call, GroupCommand, GroupReply, GroupShard};

const HEARTBEAT: i8 = 0;
const COMMIT_OFFSETS: i8 = 1;
const FETCH_OFFSETS: i8 = 2;
const DELETE_OFFSETS: i8 = 3;
const DELETE_GROUP: i8 = 4;
const DESCRIBE_CLASSIC: i8 = 5;
const DESCRIBE_CONSUMER: i8 = 6;
const COMMIT_IN_TRANSACTION: i8 = 7;
const DESCRIBE_STREAMS: i8 = 20;

const HEARTBEAT_VERSION: i16 = 1;
/// It names topics, so their ids follow the message.
const OFFSETS_VERSION: i16 = 9;
const TXN_OFFSETS_VERSION: i16 = 5;
const DELETE_OFFSETS_VERSION: i16 = 0;
const DELETE_GROUP_VERSION: i16 = 2;
const DESCRIBE_CLASSIC_VERSION: i16 = 6;
const DESCRIBE_CONSUMER_VERSION: i16 = 1;
const DESCRIBE_STREAMS_VERSION: i16 = 1;

wire_structs! {
    struct TopicIds {
        ids: Vec<TopicId>,
    }
}

impl Forwarded for GroupShard {
    fn encode_command(command: &GroupCommand) -> Option<Bytes> {
        let encoder = match command {
            GroupCommand::Share(command) => share_groups::encode_command(command)?,
            GroupCommand::Streams(StreamsCommand::Describe(group)) => {
                Encoder::new(DESCRIBE_STREAMS).text(group.as_str())
            }
            // Each of the others ends with a caller.
            GroupCommand::ConsumerHeartbeat(call) => encode_command(command)?.put(&call.caller),
            _ => encode_command(command)?.put(&Bytes::new()),
        };
        Some(encoder.finish())
    }

    fn decode_command(bytes: &[u8]) -> Option<GroupCommand> {
        let mut fields = Decoder::new(bytes);
        match fields.get()? {
            DESCRIBE_STREAMS => {
                Some(GroupCommand::Streams(StreamsCommand::Describe(fields.text()?)))
            }
            kind if share_groups::KINDS.contains(&kind) => {
                share_groups::decode_command(kind, &mut fields).map(GroupCommand::Share)
            }
            kind => {
                let mut command = decode_command(kind, &mut fields)?;
                let caller = fields.get()?;
                if let Some(field) = command.caller_mut() {
                    *field = caller;
                }
                Some(command)
            }
        }
    }

    fn encode_reply(reply: &GroupReply) -> Option<Bytes> {
        encode_reply(reply).map(Encoder::finish)
    }

    fn decode_reply(bytes: &[u8]) -> Option<GroupReply> {
        let mut fields = Decoder::new(bytes);
        decode_reply(fields.get()?, &mut fields)
    }

    fn is_repeatable(command: &GroupCommand) -> bool {
        match command {
            // A member that may have missed a response must report all its partitions.
            GroupCommand::ConsumerHeartbeat(call) => {
                call.request.topic_partitions.is_some() || call.request.member_epoch < 0
            }
            GroupCommand::DeleteGroup(_)
            | GroupCommand::Share(ShareGroupCommand::DeleteOffsets { .. }) => false,
            _ => true,
        }
    }
}

fn encode_command(command: &GroupCommand) -> Option<Encoder> {
    Some(match command {
        GroupCommand::ConsumerHeartbeat(call) => {
            Encoder::new(HEARTBEAT).call(call, HEARTBEAT_VERSION)?
        }
        GroupCommand::CommitOffsets(call) => {
            let ids = TopicIds::of(call.request.topics.iter().map(|topic| topic.topic_id));
            Encoder::new(COMMIT_OFFSETS).call(call, OFFSETS_VERSION)?.put(&ids)
        }
        GroupCommand::CommitInTransaction(call) => {
            Encoder::new(COMMIT_IN_TRANSACTION).call(call, TXN_OFFSETS_VERSION)?
        }
        GroupCommand::FetchOffsets { version, group, require_stable } => {
            let ids = TopicIds::of(group.topics.iter().flatten().map(|topic| topic.topic_id));
            let encoder = Encoder::new(FETCH_OFFSETS).message(group, OFFSETS_VERSION)?;
            encoder.put(&ids).put(version).put(require_stable)
        }
        GroupCommand::DeleteOffsets(request) => {
            Encoder::new(DELETE_OFFSETS).message(request, DELETE_OFFSETS_VERSION)?
        }
        GroupCommand::DeleteGroup(group) => Encoder::new(DELETE_GROUP).text(group.as_str()),
        GroupCommand::DescribeClassic { version, group } => {
            Encoder::new(DESCRIBE_CLASSIC).put(version).text(group.as_str())
        }
        GroupCommand::DescribeConsumer(group) => {
            Encoder::new(DESCRIBE_CONSUMER).text(group.as_str())
        }
        _ => return None,
    })
}

fn decode_command(kind: i8, fields: &mut Decoder<'_>) -> Option<GroupCommand> {
    Some(match kind {
        HEARTBEAT => GroupCommand::ConsumerHeartbeat(fields.call(HEARTBEAT_VERSION)?),
        COMMIT_OFFSETS => {
            let mut call: Call<OffsetCommitRequest> = fields.call(OFFSETS_VERSION)?;
            let topics = call.request.topics.iter_mut();
            fields.get::<TopicIds>()?.restore(topics.map(|topic| &mut topic.topic_id));
            GroupCommand::CommitOffsets(call)
        }
        COMMIT_IN_TRANSACTION => {
            GroupCommand::CommitInTransaction(fields.call(TXN_OFFSETS_VERSION)?)
        }
        FETCH_OFFSETS => {
            let mut group: OffsetFetchRequestGroup = fields.message(OFFSETS_VERSION)?;
            let topics = group.topics.iter_mut().flatten();
            fields.get::<TopicIds>()?.restore(topics.map(|topic| &mut topic.topic_id));
            GroupCommand::FetchOffsets {
                group,
                version: fields.get()?,
                require_stable: fields.get()?,
            }
        }
        DELETE_OFFSETS => GroupCommand::DeleteOffsets(fields.message(DELETE_OFFSETS_VERSION)?),
        DELETE_GROUP => GroupCommand::DeleteGroup(fields.text()?),
        DESCRIBE_CLASSIC => {
            GroupCommand::DescribeClassic { version: fields.get()?, group: fields.text()? }
        }
        DESCRIBE_CONSUMER => GroupCommand::DescribeConsumer(fields.text()?),
        _ => return None,
    })
}

fn encode_reply(reply: &GroupReply) -> Option<Encoder> {
    match reply {
        GroupReply::ConsumerHeartbeat(response) => {
            Encoder::new(HEARTBEAT).message(response, HEARTBEAT_VERSION)
        }
        GroupReply::CommitOffsets(response) => {
            Encoder::new(COMMIT_OFFSETS).message(response, OFFSETS_VERSION)
        }
        GroupReply::CommitInTransaction(response) => {
            Encoder::new(COMMIT_IN_TRANSACTION).message(response, TXN_OFFSETS_VERSION)
        }
        GroupReply::FetchOffsets(group) => {
            Encoder::new(FETCH_OFFSETS).message(group, OFFSETS_VERSION)
        }
        GroupReply::DeleteOffsets(response) => {
            Encoder::new(DELETE_OFFSETS).message(response, DELETE_OFFSETS_VERSION)
        }
        GroupReply::DeleteGroup(result) => {
            Encoder::new(DELETE_GROUP).message(result, DELETE_GROUP_VERSION)
        }
        GroupReply::DescribeClassic(group) => {
            Encoder::new(DESCRIBE_CLASSIC).message(group, DESCRIBE_CLASSIC_VERSION)
        }
        GroupReply::DescribeConsumer(group) => {
            Encoder::new(DESCRIBE_CONSUMER).message(group, DESCRIBE_CONSUMER_VERSION)
        }
        GroupReply::Share(reply) => share_groups::encode_reply(reply),
        GroupReply::Streams(reply) => {
            let StreamsReply::Describe(group) = &**reply else { return None };
            Some(Encoder::new(DESCRIBE_STREAMS).put_in(group, DESCRIBE_STREAMS_VERSION))
        }
        _ => None,
    }
}

fn decode_reply(kind: i8, fields: &mut Decoder<'_>) -> Option<GroupReply> {
    match kind {
        HEARTBEAT => fields.message(HEARTBEAT_VERSION).map(GroupReply::ConsumerHeartbeat),
        COMMIT_OFFSETS => fields.message(OFFSETS_VERSION).map(GroupReply::CommitOffsets),
        COMMIT_IN_TRANSACTION => {
            fields.message(TXN_OFFSETS_VERSION).map(GroupReply::CommitInTransaction)
        }
        FETCH_OFFSETS => fields.message(OFFSETS_VERSION).map(GroupReply::FetchOffsets),
        DELETE_OFFSETS => fields.message(DELETE_OFFSETS_VERSION).map(GroupReply::DeleteOffsets),
        DELETE_GROUP => fields.message(DELETE_GROUP_VERSION).map(GroupReply::DeleteGroup),
        DESCRIBE_CLASSIC => {
            fields.message(DESCRIBE_CLASSIC_VERSION).map(GroupReply::DescribeClassic)
        }
        DESCRIBE_CONSUMER => {
            fields.message(DESCRIBE_CONSUMER_VERSION).map(GroupReply::DescribeConsumer)
        }
        DESCRIBE_STREAMS => {
            let group = fields.get_in(DESCRIBE_STREAMS_VERSION)?;
            Some(GroupReply::Streams(Box::new(StreamsReply::Describe(group))))
        }
        _ => share_groups::decode_reply(kind, fields).map(GroupReply::Share),
    }
}

impl TopicIds {
    fn of(ids: impl Iterator<Item = uuid::Uuid>) -> Self {
        Self { ids: ids.map(|id| TopicId::from_bytes(id.into_bytes())).collect() }
    }

    fn restore<'a>(self, fields: impl Iterator<Item = &'a mut uuid::Uuid>) {
        for (field, id) in fields.zip(self.ids) {
            *field = uuid::Uuid::from_bytes(id.to_bytes());
        }
    }
}
