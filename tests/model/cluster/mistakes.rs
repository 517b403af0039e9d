//! Plants each [`Mistake`] in the brokers, and requires that some case fails.

use highwater_env::Mistake;

use crate::runner::Case;

/// Threads race, so no one seed is certain to find a mistake.
const SEEDS_MAX: u64 = 50;

const ALL: [Mistake; 12] = [
    Mistake::AcknowledgeWithoutConfirmation,
    Mistake::AcknowledgeBeforePutEnds,
    Mistake::ReadWithoutConfirmation,
    Mistake::DeleteRecordsWithoutWaiting,
    Mistake::FenceWithoutClosing,
    Mistake::ReleaseWithoutSummary,
    Mistake::DropReleasedLogEarly,
    Mistake::AdoptWithoutSummary,
    Mistake::AdoptWithoutEpochCheck,
    Mistake::CreateLogInTransit,
    Mistake::SweepSourceWals,
    Mistake::TakeAny404ForTheEnd,
];

/// Returns the names of those that no case has found. `only` is a part of the names to try.
pub fn undetected(only: &str) -> Vec<String> {
    let mut undetected = Vec::new();
    for mistake in ALL {
        let name = format!("{mistake:?}");
        if !name.contains(only) {
            continue;
        }
        Mistake::plant(Some(mistake));
        match (0..SEEDS_MAX).find_map(|seed| Some((seed, Case::of_cluster(seed).violation()?))) {
            Some((seed, violation)) => println!("seed {seed} finds {name}: {violation:.300}"),
            None => undetected.push(name),
        }
        Mistake::plant(None);
    }
    undetected
}
