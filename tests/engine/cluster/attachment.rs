//! The order in which a write-ahead log attaches to the WAL store and detaches from it.

use highwater_broker_cluster::Attachment;
use highwater_storage::remote::WalStoreSession;
use proptest::prelude::*;

#[derive(Clone, Copy, Debug)]
enum Step {
    Attach,
    Detach,
    Send,
    Confirm,
    BeginSummary,
    Commit,
}

/// Where its replay continues, and the WAL store that it names.
type Summary = (u64, Option<u64>);

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: proptest::test_runner::RngSeed::Fixed(28),
        ..ProptestConfig::default()
    })]

    /// A replay takes the committed summary, or one that is stored and not committed.
    #[test]
    fn no_replay_misses_an_object_in_the_wal_store(steps in prop::collection::vec(
        prop::sample::select(&[
            Step::Attach, Step::Detach, Step::Send, Step::Confirm, Step::BeginSummary, Step::Commit,
        ][..]),
        0..200,
    )) {
        let attachment = Attachment::default();
        let mut is_row = Vec::new();
        let mut confirmed = 0;
        let mut committed: Summary = (0, None);
        let mut begun: Option<Summary> = None;
        for step in steps {
            match step {
                Step::Attach => attachment.attach(WalStoreSession::default()),
                Step::Detach => _ = attachment.detach(),
                Step::Send => is_row.push(attachment.route(is_row.len() as u64).is_some()),
                Step::Confirm => confirmed = (confirmed + 1).min(is_row.len() as u64),
                Step::BeginSummary => begun = Some((confirmed, attachment.id_for_summary(confirmed))),
                Step::Commit => {
                    begun.inspect(|(_, named)| attachment.summarized(*named));
                    committed = begun.take().unwrap_or(committed);
                }
            }
            for (next, named) in begun.into_iter().chain([committed]) {
                prop_assert!(named.is_some() || !is_row[next as usize..].contains(&true));
            }
        }
    }
}
