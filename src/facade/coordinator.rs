//! The released paths below `highwater::coordinator`.

pub use highwater_coordinator::{Footprint, GroupId, InstanceId, MemberId, TransactionalId};

pub mod groups {
    pub use highwater_coordinator::groups::{
        Call, Client, GroupCommand, GroupEffect, GroupEffect as GroupErrand, GroupOverview,
        GroupReply, GroupSettings, GroupTimer, GroupTurn, Groups, GroupsHard, HardGroup,
        MarkerError, Migration, VerifyTransaction,
    };
}

pub mod machine {
    pub use highwater_coordinator::machine::{
        Effects, Entry, InvalidRecord, KeyValue, LogProducer, Machine, Now, Timers, Token,
        TransactionResult, TransactionResult as Outcome, Turn, TurnParts, Write,
    };
}

pub mod pattern {
    pub use highwater_coordinator::pattern::Pattern;
}

pub mod records {
    pub use highwater_coordinator::records::{
        AssignedTopic, ClassicGroupMember, ClassicGroupValue, ClassicMemberMetadata,
        ConsumerGroupValue, ConsumerMemberValue, CurrentAssignmentValue, GroupRecord,
        OffsetCommitValue, RegularExpressionValue, TargetAssignmentValue, TargetMemberValue,
        decode, encode,
    };
}

pub mod runtime {
    pub use highwater_coordinator::NewCoordinator;
    pub use highwater_coordinator::runtime::{
        Append, CallError, Coordinator, LogBatch, LogFuture, Logged, LoggedEntry, ShardLog,
        ShardLogError, StateMemory, Written,
    };
}

pub mod transactions {
    pub use highwater_coordinator::transactions::{
        End, InitProducer, ListFilter, Partitions, ProducerIdSource, TRANSACTION_VERSION,
        Transaction, TransactionCommand, TransactionDescription, TransactionEffect,
        TransactionEffect as TransactionErrand, TransactionError, TransactionListing,
        TransactionOverview, TransactionRecord, TransactionReply, TransactionSettings,
        TransactionState, TransactionTimer, TransactionTurn, Transactions, TransactionsHard,
        ValueFormat, WriteMarkers, decode, encode,
    };
}
