//! The released paths below `highwater::broker`.

pub use highwater_broker::compat::errors::{
    OpenPartitionError, PartitionAppendError, ProduceError, Produced, WriteMarkerError,
    WriteMarkerError as MarkError,
};
pub use highwater_broker::compat::fetch::{Fetch, Fetched, Reader};
pub use highwater_broker::compat::read_errors::{
    DeleteRecordsError, DeletedRecords, DescribeProducersError, FetchError, FetchedPartitions,
    ListedOffsets,
};
pub use highwater_broker::{
    Acks, BoxFuture, Broker, CONSUMER_OFFSETS, CloseError, ClosedPartition, CoordinatorError,
    DeleteRecords, DirectoryUsage, DynamicConfig, DynamicConfig as SettingsInForce, EpochEnd,
    FailedDirectory, FetchPartition, GROUP_VERSION, GroupLag, GroupLags, ListOffsetsPartition,
    ListOffsetsPartition as OffsetQuestion, ListedOffset, Lookup, Move, MoveRequestError, Moves,
    OffsetQuery, OffsetSnapshot, OffsetSnapshot as Ends, OpenBroker, OpenTransactions, Partition,
    PartitionLag, PartitionRegistry, PartitionUsage, Produce, ProduceBatch, ProduceTransaction,
    ResponseMemory, ResponseMemory as AnswerMemory, ResponsePermit, ResponsePermit as AnswerPermit,
    Step, TRANSACTION_STATE, TRANSACTION_VERSION, WriteMarker, off_thread,
};

pub mod cluster {
    pub use highwater_broker::cluster::{
        CLUSTER_OPERATIONS, Endpoint, GROUP_OPERATIONS, LeaderState, OPERATIONS_NOT_REQUESTED,
        OPERATIONS_NOT_REQUESTED as OPERATIONS_NOT_ASKED, PartitionLeadership, TOPIC_OPERATIONS,
    };
}

pub mod configs {
    pub use highwater_broker::compat::admin::AlterConfigOutcome;
    pub use highwater_broker::configs::{
        AlterConfigError, AlterConfigs, BrokerConfigs, ConfigOperation, DescribeConfigError,
        KeyChange, ResourceChange, ResourceName, ResourceToDescribe, ResourceType,
    };
}

pub mod fetch_sessions {
    pub use highwater_broker::fetch_sessions::{
        FetchSessions, Included, MustSend, NO_SESSION, PartitionFetchParams,
        PartitionFetchParams as SessionAsk, ReadSummary, ReadSummary as Answer, SessionError,
        SessionFetch, SessionPartition, SessionRequest, SessionResponse,
        SessionResponse as SessionReply, SessionTopic,
    };
}

pub mod topics {
    pub use highwater_broker::compat::admin::{
        CreatePartitionsOutcome, CreatePartitionsOutcome as GrowTopicOutcome, CreateTopicOutcome,
        DeleteTopicOutcome, NotCreated,
    };
    pub use highwater_broker::topics::{
        Assignment, BATCH_RECORDS_MAX, CreatePartitions, CreatePartitionsError,
        CreatePartitionsError as GrowTopicError, CreateTopicError, CreateTopics, CreatedTopic,
        DeleteTopicError, InvalidAssignment, Mode, NewPartitions, NewPartitions as TopicGrowth,
        TopicSpec, TopicToDelete, is_internal,
    };
}
