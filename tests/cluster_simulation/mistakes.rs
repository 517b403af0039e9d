//! Mistakes that are planted in the model, one at a time, to show that the simulation finds them.
//!
//! Each is a test. It names the invariant that must break, and the seed at which the short form
//! begins its search. The long form begins at 0, and prints the seed for this table.
//!
//! Three mistakes of similar designs have another form here:
//!
//! - A summary cannot omit a partition under adoption, because one thread does both. The nearest
//!   is `AdoptWithoutSummary`.
//! - Rows are only in summaries, so a replay never chooses between two. A summary does:
//!   `KeepOldRow`.
//! - A sweep ignores leader epochs, so it does find the segments of a later leader.
//!   `CommitSummaryWhenClosed`, `DeleteBeforeCommit` and `SweepAfterRelease` would delete them.

use std::cell::Cell;

use crate::oracle::Invariant;
use crate::scenario::{Scenario, run, small_cluster};
use crate::tier::short_or_long;

const SEEDS_MAX: usize = 10_000;

thread_local!(static PLANTED: Cell<Option<Mistake>> = const { Cell::new(None) });

macro_rules! mistakes {
    ($($(#[$doc:meta])* $name:ident => $invariant:ident from $seed:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq)]
        pub enum Mistake {
            $($(#[$doc])* $name,)*
        }

        #[allow(non_snake_case, reason = "each test has the name of its mistake")]
        mod finds {
            $(#[test]
            fn $name() {
                super::Mistake::$name.expect_found(super::Invariant::$invariant, $seed);
            })*
        }
    };
}

mistakes! {
    // Writing and reading.
    AcknowledgeWithoutConfirmation => Durability from 6,
    ConfirmBeforePutEnds => Durability from 127,
    AcknowledgeOutOfOrder => Durability from 0,
    ShowUnconfirmedRecords => Durability from 4,
    ReadWithoutConfirmation => Freshness from 51,
    DeleteRecordsWithoutWaiting => Freshness from 3,

    // Summaries.
    FixPositionLast => Durability from 0,
    /// A producer snapshot has only the last batch, as on a single node.
    SnapshotOneBatch => Idempotence from 7,
    CommitSummaryWhenClosed => Reachability from 17,
    DeleteBeforeCommit => Reachability from 10,
    /// Segments that became unused while a summary was written are deleted after that summary.
    DeleteBesideCommit => Reachability from 3,
    DeleteObjectsBeforeSummary => Export from 12,

    // Metadata and fencing.
    /// The head is replaced although another broker has appended.
    TrustTheLock => Durability from 13,
    /// After a lost response, a retry that finds a later head concludes that the swap has failed.
    TakeConflictForFailure => Durability from 59,
    /// The adopter closes the WAL, after it has read it.
    SeekEndBeforeClosing => Durability from 7,
    /// The entry fences whichever incarnation is registered by then.
    FenceByNodeId => Durability from 34,
    RegisterWithoutFencing => Durability from 1,
    /// A fenced broker's last summary, which is never committed, lacks its logs.
    DropLogsWhenFenced => Durability from 2,

    // Release.
    ReleaseWithoutRefusing => Durability from 0,
    /// The row has only the confirmed records.
    ReleaseWithoutFlush => Durability from 0,
    ReleaseWithoutSummary => Durability from 3,
    /// The partition's leader is a successor with the same node id.
    ReleaseWhenFenced => Durability from 123,
    DropCarriedRowEarly => Durability from 0,

    // Adoption.
    AdoptWithoutSummary => Durability from 0,
    AdoptWithoutEpochCheck => Durability from 0,
    AdoptWhenFenced => Durability from 97,
    OpenBeforeLeaderEntry => Durability from 0,
    /// A partition whose log is not open during a release or adoption is taken for a new one.
    CreateLogInTransit => Idempotence from 0,
    /// The row of an earlier release or adoption stays, and is preferred to the adopted one.
    KeepOldRow => Durability from 0,

    // Compaction and sweeps.
    CompactNewestFirst => Compaction from 161,
    CompactAfterRelease => Reachability from 16,
    SweepAfterRelease => Reachability from 4,
    SweepUploads => Reachability from 7,
    SweepTopicsWithOldImage => Reachability from 6,
    SweepWalsWithOldImage => Reachability from 1,
    /// A WAL is deleted while the entry that registers its broker is in flight.
    SweepWalsWithoutEntry => Reachability from 2669,
    LeaveUnregisteredWalsOpen => NoGarbage from 0,

    // Transactions.
    MarkerWithoutCoordinatorEpoch => Atomicity from 433,
    MarkerWithoutLeaderEpoch => Atomicity from 1424,
    MarkerWithoutLink => Atomicity from 23,

    // Commands.
    /// Of two entries with the same sequence number, `recover` takes the last in the listing.
    RecoverByName => Recovery from 61,
    /// `export` does not check that the metadata has stayed the same.
    ExportWithoutSecondRead => Export from 5,
}

impl Mistake {
    pub fn is_planted(self) -> bool {
        PLANTED.get() == Some(self)
    }

    fn expect_found(self, invariant: Invariant, first_seed: u64) {
        let violation = |mistake, seed| {
            PLANTED.set(mistake);
            run(seed, Scenario::random, small_cluster)
        };
        let mut seeds = (short_or_long(first_seed, 0)..).take(SEEDS_MAX);
        let found =
            seeds.find(|seed| violation(Some(self), *seed).is_some_and(|it| it.0 == invariant));
        let seed = found.unwrap_or_else(|| panic!("{SEEDS_MAX} seeds keep {invariant:?}"));
        println!("{self:?} => {invariant:?} from {seed},");
        assert_eq!(violation(None, seed), None, "seed {seed} fails without the mistake too");
    }
}
