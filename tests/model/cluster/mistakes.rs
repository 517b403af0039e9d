//! Plants each [`Mistake`] in the brokers, and requires that some case fails.

use highwater_env::Mistake;
#[allow(clippy::enum_glob_use, reason = "the tables name every variant")]
use highwater_env::Mistake::*;

use super::races::Race;
use crate::runner::Case;
use crate::scenarios::copies;
use crate::trace;

/// Threads race, so no one seed is certain to find a mistake.
const SEEDS_MAX: u64 = 50;
const SEEDS_OF_A_RACE_MAX: u64 = 8;

/// Random faults find these.
const COMMON: &[Mistake] = &[
    AcknowledgeWithoutConfirmation,
    ReadWithoutConfirmation,
    FenceWithoutClosing,
    CreateLogInTransit,
    TakeAny404ForTheEnd,
];

/// Each race with the mistakes that it finds.
const RARE: &[(&str, &[Mistake])] = &[
    (
        "slow_summaries",
        &[DeleteBeforeCommit, DeleteBesideCommit, DeleteBeyondSummary, DeleteObjectsBeforeSummary],
    ),
    (
        "overtaken_object",
        &[
            AcknowledgeBeforePutEnds,
            AcknowledgeOutOfOrder,
            ShowUnconfirmedRecords,
            DeleteRecordsWithoutWaiting,
        ],
    ),
    ("summary_of_a_fenced_broker", &[CommitSummaryWhenClosed]),
    ("slow_release", &[ReleaseWithoutRefusing, AdoptWithoutStoring, SnapshotOneBatch]),
    ("late_adopter", &[DropReleasedLogEarly, ResumeOldEpoch]),
    ("slow_reference", &[CommitUnconfirmedAdoption]),
    ("return_before_a_summary", &[AdoptBesideEarlierCopy]),
    ("two_adopters", &[AdoptWithoutEpochCheck, OpenLostLog]),
    ("restart_before_fencing", &[RegisterWithoutFencing]),
    ("retry_of_a_backfill", &[ExpireProducersAtAdoption]),
    ("late_registration", &[TrustTheLock, SweepWalsWithoutEntry, LeaveUnregisteredWalsOpen]),
    ("registration_during_a_sweep", &[SweepWalsWithOldImage]),
    ("sweep_during_an_adoption", &[SweepSourceWals]),
    ("sweep_of_a_released_log", &[ChangeReleasedLog]),
    ("sweep_during_compaction", &[SweepUploads]),
    ("sweep_of_an_unknown_topic", &[SweepTopicsWithOldImage]),
    ("unreadable_metadata", &[ServeUnderOutdatedMetadata]),
    ("unanswered_deletions", &[DeleteOnSummaryThread]),
    ("expired_credentials", &[ExitWhenJoiningAgain]),
    ("unreadable_delay_topic", &[KeepFailedDelayLookup]),
    ("marker_on_a_replaced_link", &[KeepReplacedLink]),
    ("marker_for_an_earlier_leader_epoch", &[MarkerWithoutLeaderEpoch]),
    ("marker_of_a_dead_coordinator", &[MarkerWithoutCoordinatorEpoch]),
    ("marker_of_a_former_coordinator", &[MarkerWithNewestEpoch]),
    ("release_during_compaction", &[CompactNewestFirst]),
    ("lost_etcd", &[RecoverByName]),
    ("export_during_a_summary", &[ExportWithoutSecondRead]),
    (
        "export_of_running_brokers",
        &[CutAfterConfirmation, ExportFromNewestSummary, DeleteDuringExport],
    ),
    ("stalled_wal_store", &[ReplayOnlyTheBucket, InsertBeforeAttaching]),
    ("newcomer_without_the_marker", &[TakeStoreWithoutMarker]),
];

/// Scenarios of a tiered node find these.
const SCRIPTED: &[(Mistake, Scenario)] =
    &[(KeepClaimAfterUpload, copies::start), (MigrateWithoutClaim, copies::migrate)];

type Scenario = fn() -> Case;
/// The cases to try for one mistake, each with its seed.
type Cases = Box<dyn Iterator<Item = (u64, Case)>>;

/// Returns the names of those that no case has found. `only` is a part of the names to try.
pub fn undetected(only: &str) -> Vec<String> {
    let common = COMMON.iter().map(|mistake| (*mistake, cases(SEEDS_MAX, Case::of_cluster)));
    let rare = RARE.iter().flat_map(|(race, mistakes)| {
        let case = move |seed| Case::of_races(seed, &[Race::named(race)]);
        mistakes.iter().map(move |mistake| (*mistake, cases(SEEDS_OF_A_RACE_MAX, case)))
    });
    let scripted = SCRIPTED.iter().map(|(mistake, case)| (*mistake, cases(1, move |_| case())));
    let mut undetected = Vec::new();
    for (mistake, mut cases) in scripted.chain(rare).chain(common) {
        let name = format!("{mistake:?}");
        if !only.split(',').any(|part| name.contains(part)) {
            continue;
        }
        Mistake::plant(Some(mistake));
        match cases.find_map(|(seed, case)| Some((seed, case.violation()?))) {
            Some((seed, violation)) => {
                // A timeout does not show its cause, which may be another fault.
                if violation.contains("timed out") {
                    println!("==== {name}\n{}\n====", trace::text());
                }
                println!("seed {seed} finds {name}: {violation:.300}");
            }
            None => {
                println!("==== the last search for {name}\n{}\n====", trace::text());
                undetected.push(name);
            }
        }
        Mistake::plant(None);
    }
    undetected
}

fn cases(seeds: u64, case: impl Fn(u64) -> Case + 'static) -> Cases {
    Box::new((0..seeds).map(move |seed| (seed, case(seed))))
}
