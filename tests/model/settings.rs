//! The broker's settings, which a seed draws. Those that the ledger or the oracles depend on are in
//! the [`Profile`].

use highwater_config::{BrokerSettings, Sources, load};
use highwater_env::SeededRandom;
use tempfile::TempDir;

use crate::mixed_durability::Modes;
use crate::node::LOG_DIRS;
use crate::support::simulated_disk::below;
use crate::{access, trace};

#[derive(Clone, Copy, Debug)]
pub struct Profile {
    pub memory_mib: usize,
    /// The default of all share groups.
    pub delivery_limit: usize,
    /// The second transactional producer takes part in two-phase commits.
    pub has_two_phase: bool,
    pub has_gateway: bool,
    pub modes: Modes,
}

impl Profile {
    /// The broker's defaults.
    pub const DEFAULT: Self = Self {
        memory_mib: 256,
        delivery_limit: 5,
        has_two_phase: false,
        has_gateway: false,
        modes: Modes::FSYNC,
    };

    pub fn draw(seed: u64) -> Self {
        let random = SeededRandom::new(seed.rotate_left(23));
        Self {
            memory_mib: [8, 32, 256][below(&random, 3)],
            delivery_limit: [2, 3, 5][below(&random, 3)],
            has_two_phase: below(&random, 2) == 0,
            ..Self::DEFAULT
        }
    }
}

/// Of two with the same key, the later counts.
pub type Flags = Vec<(String, String)>;

pub fn of_broker(
    seed: u64,
    random: &SeededRandom,
    profile: Profile,
    store: Option<&TempDir>,
) -> Flags {
    let pick = |choices: &[&'static str]| choices[below(random, choices.len())];
    // A separate stream, so that the regression seeds keep their other choices.
    let for_journal = SeededRandom::new(!seed);
    let pick_for_journal = |choices: &[&'static str]| choices[below(&for_journal, choices.len())];
    let has_gateway = profile.has_gateway;
    let memory_bytes = format!("{}MiB", profile.memory_mib);
    let delivery_limit = profile.delivery_limit.to_string();
    let has_two_phase = profile.has_two_phase.to_string();
    let log_dirs = LOG_DIRS.join(",");
    let store = store.map(|store| format!("file://{}", store.path().display())).unwrap_or_default();
    let flags = [
        ("highwater.store", &*store),
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
        ("highwater.gateway.listen", if has_gateway { "127.0.0.1:0" } else { "" }),
        ("highwater.gateway.security.listener", if has_gateway { "PLAINTEXT" } else { "" }),
        ("log.dirs", &log_dirs),
        ("auto.create.topics.enable", "false"),
        ("highwater.memory.bytes", &memory_bytes),
        ("highwater.durability", profile.modes.transactions.name()),
        ("group.share.delivery.count.limit", &delivery_limit),
        ("unstable.api.versions.enable", &has_two_phase),
        ("transaction.two.phase.commit.enable", &has_two_phase),
        // The ledger does not model the expiry of producers and offsets.
        ("producer.id.expiration.ms", "2147483647"),
        ("offsets.retention.minutes", "1000000"),
        ("offsets.topic.num.partitions", "2"),
        ("share.coordinator.state.topic.num.partitions", "2"),
        ("transaction.state.log.num.partitions", "2"),
        ("log.cleaner.min.cleanable.ratio", "0.01"),
        ("log.cleaner.delete.retention.ms", "10000"),
        ("metadata.log.max.record.bytes.between.snapshots", pick(&["1500", "20971520"])),
        ("log.index.interval.bytes", pick(&["1", "300", "4096"])),
        ("log.retention.check.interval.ms", pick(&["10000", "300000"])),
        ("log.flush.offset.checkpoint.interval.ms", pick(&["1000", "60000", "60000"])),
        ("log.segment.delete.delay.ms", pick(&["0", "60000"])),
        // The smallest journal wraps every eight commits.
        ("highwater.journal.bytes", pick_for_journal(&["128KiB", "128KiB", "256MiB", "0"])),
        ("highwater.journal.batch.max.bytes", pick_for_journal(&["200", "32KiB", "32KiB"])),
    ];
    trace::line(format!("settings: {flags:?}"));
    owned(flags.into_iter().chain(access::SETTINGS).chain(crate::streams::SETTINGS))
}

pub fn owned<'a>(flags: impl IntoIterator<Item = (&'a str, &'a str)>) -> Flags {
    flags.into_iter().map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
}

pub fn parse(flags: Flags) -> BrokerSettings {
    load(Sources { flags, ..Sources::default() }).expect("valid settings").settings
}
