//! The commands for share groups.

use std::ops::Range;

use highwater_types::wire::wire_structs;
use highwater_types::{Offset, PartitionIndex, TopicId};

use super::{Decoder, Encoder};
use crate::GroupId;
use crate::groups::share::{ShareGroupCommand, ShareGroupError, ShareGroupReply, TopicIdPartition};

pub(super) const KINDS: Range<i8> = 10..20;
const HEARTBEAT: i8 = 10;
const DESCRIBE: i8 = 11;
const LIST_PARTITIONS: i8 = 12;
const RESET_OFFSETS: i8 = 13;
const DELETE_OFFSETS: i8 = 14;

/// Of ShareGroupHeartbeat and ShareGroupDescribe.
const API_VERSION: i16 = 1;

/// The results of an administrator's request. Any other code means that it may be retried.
const SUCCESS: i8 = 0;
const UNKNOWN_GROUP: i8 = 1;
const OTHER_GROUP_TYPE: i8 = 2;
const NOT_EMPTY: i8 = 3;
const DEAD_LETTERS_WAITING: i8 = 4;
const UNAVAILABLE: i8 = 5;

wire_structs! {
    struct Position {
        topic: TopicId,
        partition: PartitionIndex,
        offset: Offset = Offset::NONE,
    }

    struct Outcome {
        code: i8,
        /// Set if the error names it.
        group: String,
    }
}

pub(super) fn encode_command(command: &ShareGroupCommand) -> Option<Encoder> {
    let of_group = |kind| Encoder::new(kind).text(command.group_id());
    Some(match command {
        ShareGroupCommand::Heartbeat(call) => Encoder::new(HEARTBEAT).call(call, API_VERSION)?,
        ShareGroupCommand::Describe(_) => of_group(DESCRIBE),
        ShareGroupCommand::ListPartitions(_) => of_group(LIST_PARTITIONS),
        ShareGroupCommand::ResetOffsets { offsets, .. } => {
            let positions = offsets.iter().map(|(at, offset)| Position::new(*at, *offset));
            of_group(RESET_OFFSETS).put(&Vec::from_iter(positions))
        }
        ShareGroupCommand::DeleteOffsets { topics, .. } => of_group(DELETE_OFFSETS).put(topics),
        ShareGroupCommand::StateChanged { .. } => return None,
    })
}

pub(super) fn decode_command(kind: i8, fields: &mut Decoder<'_>) -> Option<ShareGroupCommand> {
    Some(match kind {
        HEARTBEAT => ShareGroupCommand::Heartbeat(fields.call(API_VERSION)?),
        DESCRIBE => ShareGroupCommand::Describe(fields.text()?),
        LIST_PARTITIONS => ShareGroupCommand::ListPartitions(fields.text()?),
        RESET_OFFSETS => {
            let group = fields.text()?;
            let positions: Vec<Position> = fields.get()?;
            let offsets = positions.iter().map(|position| (position.at(), position.offset()));
            ShareGroupCommand::ResetOffsets { group, offsets: offsets.collect() }
        }
        DELETE_OFFSETS => {
            ShareGroupCommand::DeleteOffsets { group: fields.text()?, topics: fields.get()? }
        }
        _ => return None,
    })
}

pub(super) fn encode_reply(reply: &ShareGroupReply) -> Option<Encoder> {
    Some(match reply {
        ShareGroupReply::Heartbeat(response) => {
            Encoder::new(HEARTBEAT).message(response, API_VERSION)?
        }
        ShareGroupReply::Describe(group) => Encoder::new(DESCRIBE).message(group, API_VERSION)?,
        ShareGroupReply::ListPartitions(partitions) => {
            let positions = partitions.iter().map(|at| Position::new(*at, None));
            Encoder::new(LIST_PARTITIONS).put(&Vec::from_iter(positions))
        }
        ShareGroupReply::ResetOffsets(result) => {
            Encoder::new(RESET_OFFSETS).put(&Outcome::of(result))
        }
        ShareGroupReply::DeleteOffsets(result) => {
            let topics = result.clone().unwrap_or_default();
            Encoder::new(DELETE_OFFSETS).put(&Outcome::of(result)).put(&topics)
        }
        ShareGroupReply::StateChanged => return None,
    })
}

pub(super) fn decode_reply(kind: i8, fields: &mut Decoder<'_>) -> Option<ShareGroupReply> {
    Some(match kind {
        HEARTBEAT => ShareGroupReply::Heartbeat(fields.message(API_VERSION)?),
        DESCRIBE => ShareGroupReply::Describe(fields.message(API_VERSION)?),
        LIST_PARTITIONS => {
            let positions: Vec<Position> = fields.get()?;
            ShareGroupReply::ListPartitions(positions.iter().map(Position::at).collect())
        }
        RESET_OFFSETS => ShareGroupReply::ResetOffsets(fields.get::<Outcome>()?.into_result()),
        DELETE_OFFSETS => {
            let result = fields.get::<Outcome>()?.into_result();
            let topics = fields.get()?;
            ShareGroupReply::DeleteOffsets(result.map(|()| topics))
        }
        _ => return None,
    })
}

impl Position {
    fn new(at: TopicIdPartition, offset: Option<Offset>) -> Self {
        Self { topic: at.topic, partition: at.partition, offset: offset.unwrap_or(Offset::NONE) }
    }

    fn at(&self) -> TopicIdPartition {
        TopicIdPartition { topic: self.topic, partition: self.partition }
    }

    fn offset(&self) -> Option<Offset> {
        (self.offset != Offset::NONE).then_some(self.offset)
    }
}

impl Outcome {
    fn of<T>(result: &Result<T, ShareGroupError>) -> Self {
        let (code, group) = match result {
            Ok(_) => (SUCCESS, None),
            Err(ShareGroupError::UnknownGroup(group)) => (UNKNOWN_GROUP, Some(group)),
            Err(ShareGroupError::OtherGroupType(group)) => (OTHER_GROUP_TYPE, Some(group)),
            Err(ShareGroupError::NotEmpty) => (NOT_EMPTY, None),
            Err(ShareGroupError::DeadLettersWaiting) => (DEAD_LETTERS_WAITING, None),
            // The other errors are those of heartbeats.
            Err(_) => (UNAVAILABLE, None),
        };
        Self { code, group: group.map_or_else(String::new, GroupId::to_string) }
    }

    fn into_result(self) -> Result<(), ShareGroupError> {
        Err(match self.code {
            SUCCESS => return Ok(()),
            UNKNOWN_GROUP => ShareGroupError::UnknownGroup(GroupId::new(&self.group)),
            OTHER_GROUP_TYPE => ShareGroupError::OtherGroupType(GroupId::new(&self.group)),
            NOT_EMPTY => ShareGroupError::NotEmpty,
            DEAD_LETTERS_WAITING => ShareGroupError::DeadLettersWaiting,
            _ => ShareGroupError::StateUnavailable,
        })
    }
}
