//! Mistakes that the simulation of a cluster plants in the real code, one at a time, to show that
//! it finds them (`tests/model/cluster/mistakes.rs`). A release build contains none of them.

use std::sync::atomic::{AtomicU8, Ordering};

static PLANTED: AtomicU8 = AtomicU8::new(0);

/// Each omits one step of the protocol in `docs/internals/decisions/27-cluster.md`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the place where each is planted shows what it omits")]
pub enum Mistake {
    // Writing and reading.
    AcknowledgeWithoutConfirmation = 1,
    AcknowledgeBeforePutEnds,
    AcknowledgeOutOfOrder,
    ShowUnconfirmedRecords,
    ReadWithoutConfirmation,
    DeleteRecordsWithoutWaiting,

    // Summaries.
    SnapshotOneBatch,
    CommitSummaryWhenClosed,
    DeleteBeforeCommit,
    DeleteBesideCommit,
    DeleteBeyondSummary,
    DeleteObjectsBeforeSummary,
    DeleteOnSummaryThread,

    // Metadata, joining and fencing.
    TrustTheLock,
    ServeUnderOutdatedMetadata,
    FenceWithoutClosing,
    RegisterWithoutFencing,
    ExitWhenJoiningAgain,
    TakeStoreWithoutMarker,

    // Hand-over.
    ReleaseWithoutRefusing,
    DropReleasedLogEarly,
    ChangeReleasedLog,
    ResumeOldEpoch,

    // Adoption.
    AdoptWithoutStoring,
    CommitUnconfirmedAdoption,
    AdoptBesideEarlierCopy,
    AdoptWithoutEpochCheck,
    OpenLostLog,
    CreateLogInTransit,
    TakeAny404ForTheEnd,
    ExpireProducersAtAdoption,
    KeepFailedDelayLookup,

    // Transaction markers.
    MarkerWithoutCoordinatorEpoch,
    MarkerWithoutLeaderEpoch,
    MarkerWithNewestEpoch,
    KeepReplacedLink,

    // Compaction and sweeps.
    CompactNewestFirst,
    SweepUploads,
    SweepTopicsWithOldImage,
    SweepSourceWals,
    SweepWalsWithOldImage,
    SweepWalsWithoutEntry,
    LeaveUnregisteredWalsOpen,

    // The WAL store (decision 29).
    ReplayOnlyTheBucket,
    InsertBeforeAttaching,

    // Commands.
    RecoverByName,
    ExportWithoutSecondRead,
    CutAfterConfirmation,
    ExportFromNewestSummary,
    DeleteDuringExport,

    // The ownership of a single node's store (decision 26).
    KeepClaimAfterUpload,
    MigrateWithoutClaim,
}

impl Mistake {
    /// Affects every broker of the process.
    pub fn plant(mistake: Option<Self>) {
        PLANTED.store(mistake.map_or(0, |mistake| mistake as u8), Ordering::Relaxed);
    }

    /// Always false without debug assertions.
    #[inline]
    pub fn is_planted(self) -> bool {
        cfg!(debug_assertions) && PLANTED.load(Ordering::Relaxed) == self as u8
    }
}
