//! Runs cases one after the other and reports those that fail.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Instant;

use crate::cluster::races::{self, Race};
use crate::generator::{self, Choices};
use crate::mixed_durability::{self, Modes};
use crate::node::Node;
use crate::operations::{self, Operation};
use crate::settings::Profile;
use crate::world::World;
use crate::{
    REGRESSION_SEEDS, REGRESSION_SEEDS_WITH_FEATURES, access, clocks, cluster, gateway, jobs,
    mirror, oracles, scheduling, streams, tiering, trace,
};

/// Operations generated for the main case of a seed. The other cases start from a part of them.
const OPERATIONS: usize = 150;

pub struct Case {
    name: String,
    /// Also determines the broker's other settings and which writes survive a power cut.
    seed: u64,
    profile: Profile,
    operations: Vec<Operation>,
    topology: Topology,
}

#[derive(Clone, Copy)]
enum Topology {
    Node,
    /// With the settings that are not drawn.
    Cluster(&'static [(&'static str, &'static str)]),
    /// A primary and its standby, which draw their own steps.
    Mirror,
}

/// What a case adds to the generated operations.
#[derive(Clone, Copy, Debug)]
enum Feature {
    Deliveries,
    Gateway,
    Tiering,
    Cluster,
    Jobs,
    MixedDurability,
    Mirror,
    Clocks,
}

/// Which features a seed below 100 has.
#[derive(Clone, Copy, PartialEq)]
pub enum Breadth {
    All,
    /// Two, such that four consecutive seeds have each feature once.
    Sample,
}

impl Feature {
    /// Small seeds get all features if that is requested, and the others take turns.
    fn of_seed(seed: u64, breadth: Breadth) -> Vec<Self> {
        let first = [Self::Deliveries, Self::Gateway, Self::Tiering, Self::Cluster];
        let second = [Self::Jobs, Self::MixedDurability, Self::Mirror, Self::Clocks];
        let turn = (seed % 4) as usize;
        let mut features = match seed {
            0..100 if breadth == Breadth::Sample => vec![first[turn], second[turn]],
            0..100 => [&first[..], &second].concat(),
            _ if REGRESSION_SEEDS_WITH_FEATURES.contains(&seed) => vec![first[turn]],
            _ if REGRESSION_SEEDS.contains(&seed) => Vec::new(),
            _ => vec![first[turn], second[(seed / 4 % 4) as usize]],
        };
        let needs_store = |feature: &Self| matches!(feature, Self::Tiering | Self::Cluster);
        features.retain(|feature| cfg!(feature = "store") || !needs_store(feature));
        features
    }
}

impl Case {
    /// The main case, and a shorter one for each feature of the seed.
    pub fn of_seed(seed: u64, breadth: Breadth) -> impl Iterator<Item = Self> {
        let mut main = Self::generated(seed, OPERATIONS);
        if !REGRESSION_SEEDS.contains(&seed) {
            main.operations = streams::interleave(seed, access::interleave(seed, main.operations));
        }
        main.name += " (Main)";
        let features = Feature::of_seed(seed, breadth);
        let has_cluster = features.iter().any(|feature| matches!(feature, Feature::Cluster));
        // Only every fourth of the larger seeds has a cluster.
        let turn = if seed < 100 { seed } else { seed / 4 };
        let races = has_cluster.then(|| Self::of_races(seed, &Race::of_turn(turn)));
        let features = features.into_iter().map(move |feature| Self::of_feature(seed, feature));
        std::iter::once(main).chain(features).chain(races)
    }

    fn of_feature(seed: u64, feature: Feature) -> Self {
        let parts = if matches!(feature, Feature::Cluster) { 4 } else { 2 };
        Self::generated(seed, OPERATIONS / parts).with(feature)
    }

    pub fn of_cluster(seed: u64) -> Self {
        Self::of_feature(seed, Feature::Cluster)
    }

    pub fn of_races(seed: u64, races: &[Race]) -> Self {
        Self {
            name: format!("MODEL_SEED={seed} (Cluster races {races:?})"),
            seed,
            profile: Profile::DEFAULT,
            operations: races::operations(seed, races),
            topology: Topology::Cluster(&races::SETTINGS),
        }
    }

    /// Runs the case, whose trace then remains.
    pub fn violation(&self) -> Option<String> {
        trace::clear();
        let _ = catch_unwind(AssertUnwindSafe(|| self.run()));
        trace::first_panic()
    }

    pub fn scripted(name: &str, profile: Profile, operations: &[Operation]) -> Self {
        let operations = operations.to_vec();
        Self {
            name: format!("scenario: {name}"),
            seed: 0,
            profile,
            operations,
            topology: Topology::Node,
        }
    }

    fn generated(seed: u64, count: usize) -> Self {
        let is_pinned = REGRESSION_SEEDS.contains(&seed);
        let choices = if is_pinned { Choices::Pinned } else { Choices::All };
        Self {
            name: format!("MODEL_SEED={seed}"),
            seed,
            profile: if is_pinned { Profile::DEFAULT } else { Profile::draw(seed) },
            operations: generator::generate(seed, count, choices),
            topology: Topology::Node,
        }
    }

    fn with(self, feature: Feature) -> Self {
        let Self { name, seed, mut profile, operations, .. } = self;
        let operations = match feature {
            Feature::Deliveries => scheduling::interleave(seed, operations),
            Feature::Gateway => gateway::interleave(seed, operations),
            Feature::Tiering => tiering::interleave(seed, operations),
            Feature::Cluster => cluster::interleave(seed, operations),
            Feature::Jobs => {
                profile.memory_mib = jobs::MEMORY_MIB;
                jobs::generate(seed)
            }
            Feature::Mirror => Vec::new(),
            Feature::Clocks => clocks::interleave(seed, operations),
            Feature::MixedDurability => {
                profile.modes = Modes::draw(seed);
                mixed_durability::interleave(seed, profile.modes, operations)
            }
        };
        let topology = match feature {
            Feature::Cluster => Topology::Cluster(&[]),
            Feature::Mirror => Topology::Mirror,
            _ => Topology::Node,
        };
        Self { name: format!("{name} ({feature:?})"), seed, profile, operations, topology }
    }

    fn run(&self) {
        let has_gateway = self
            .operations
            .iter()
            .any(|operation| matches!(operation, Operation::Gateway(_) | Operation::Job(_)));
        let profile = Profile { has_gateway, ..self.profile };
        let has_store =
            self.operations.iter().any(|operation| matches!(operation, Operation::AwaitTiering));
        let node = || Node::new(self.seed, profile, has_store.then(tiering::empty_store));
        let node = match self.topology {
            Topology::Node => node(),
            Topology::Cluster(more) => node().into_cluster(self.seed, more),
            Topology::Mirror => return mirror::run(self.seed, profile),
        };
        let mut world = World::new(self.seed, node);
        for (index, &operation) in self.operations.iter().enumerate() {
            trace::line(format!("{index}: {operation:?}"));
            operations::apply(&mut world, operation);
            operations::supervise(&mut world);
            assert!(trace::first_panic().is_none(), "a thread of the broker panicked");
        }
        trace::line("faults end".to_owned());
        operations::finish(&mut world);
        oracles::check_no_hanging_transaction(&mut world);
    }
}

/// Continues after a failing case; panics at the end if there was one. Then plants the mistakes
/// whose name contains `mistakes`.
pub fn run_all(cases: impl Iterator<Item = Case>, mistakes: Option<&str>) {
    trace::install();
    let mut count = 0;
    let mut failures = Vec::new();
    let only = std::env::var("MODEL_ONLY").unwrap_or_default();
    for case in cases.filter(|case| only.split(',').any(|text| case.name.contains(text))) {
        count += 1;
        let started = Instant::now();
        let violation = case.violation();
        println!("{:.1?} {}", started.elapsed(), case.name);
        if let Some(violation) = violation {
            let failure = format!("{} failed: {violation}", case.name);
            println!("==== {}\n{}\n==== {failure}\n", case.name, trace::text());
            failures.push(failure);
        }
    }
    println!("{count} cases, {} failed; coverage: {:#?}", failures.len(), trace::coverage());
    let undetected = mistakes.map(cluster::mistakes::undetected).unwrap_or_default();
    failures.extend(undetected.iter().map(|name| format!("no case finds the mistake {name}")));
    trace::uninstall();
    assert!(failures.is_empty(), "\n{}", failures.join("\n"));
}
