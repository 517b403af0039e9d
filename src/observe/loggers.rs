//! The log levels that can change at run time (KIP-412).
//!
//! A logger is a module path written with dots, such as `highwater.log.recovery`, because Kafka's
//! tools accept no colons in a name. As in Log4j, a logger without a level of its own inherits that
//! of its closest ancestor, and finally that of `root`. Levels are process-wide.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::EnvFilter;

use crate::warn;

/// The ancestor of all loggers.
pub const ROOT_LOGGER: &str = "root";

/// The loggers that exist in addition to those that the startup filter names.
const MODULES: [&str; 24] = [
    "highwater",
    "highwater.app",
    "highwater.broker",
    "highwater.broker.admin",
    "highwater.broker.background",
    "highwater.broker.coordinators",
    "highwater.broker.lifecycle",
    "highwater.broker.log_dir",
    "highwater.broker.partition",
    "highwater.broker.registry",
    "highwater.broker.session",
    "highwater.broker.sync",
    "highwater.coordinator",
    "highwater.coordinator.classic",
    "highwater.coordinator.consumer",
    "highwater.coordinator.transactions",
    "highwater.gateway",
    "highwater.kafka",
    "highwater.kafka.network",
    "highwater.log",
    "highwater.log.compaction",
    "highwater.log.recovery",
    "highwater.metadata",
    "highwater.storage",
];

static LOGGERS: Mutex<Loggers> = Mutex::new(Loggers::with_root(LevelFilter::INFO));

type Reload = Box<dyn Fn(EnvFilter) + Send>;

struct Loggers {
    root: LevelFilter,
    /// The loggers that have been given a level; `None` once it has been removed.
    levels: BTreeMap<String, Option<LevelFilter>>,
    /// The directives of the startup filter that select spans or fields.
    other_directives: Vec<String>,
    /// `None` if the process has a subscriber of its own.
    reload: Option<Reload>,
}

/// Takes the initial levels from `filter`. Each later change is passed to `reload`.
pub(super) fn install(filter: &str, reload: Reload) {
    *LOGGERS.lock() = Loggers { reload: Some(reload), ..Loggers::parse(filter) };
}

pub fn logger_levels() -> BTreeMap<String, LevelFilter> {
    let loggers = LOGGERS.lock();
    let configured = loggers.levels.keys().map(String::as_str);
    let names: BTreeSet<&str> = configured.chain(MODULES).chain([ROOT_LOGGER]).collect();
    names.into_iter().map(|name| (name.to_owned(), loggers.effective_level(name))).collect()
}

/// Sets the level of a logger until the process exits. With `None` it inherits its level again.
pub fn set_logger_level(logger: &str, level: Option<LevelFilter>) {
    let mut loggers = LOGGERS.lock();
    let from = loggers.effective_level(logger);
    loggers.set(logger, level);
    warn!(logger, %from, to = %loggers.effective_level(logger), "changing a log level");
    if let Some(reload) = &loggers.reload {
        reload(EnvFilter::builder().parse_lossy(loggers.filter()));
    }
}

impl Loggers {
    const fn with_root(root: LevelFilter) -> Self {
        Self { root, levels: BTreeMap::new(), other_directives: Vec::new(), reload: None }
    }

    fn parse(filter: &str) -> Self {
        let mut loggers = Self::with_root(LevelFilter::OFF);
        for directive in filter.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let (target, level) = directive.split_once('=').unwrap_or((ROOT_LOGGER, directive));
            match level.parse() {
                Ok(level) if !target.contains('[') => {
                    loggers.set(&target.replace("::", "."), Some(level));
                }
                _ => loggers.other_directives.push(directive.to_owned()),
            }
        }
        loggers
    }

    fn set(&mut self, logger: &str, level: Option<LevelFilter>) {
        if logger == ROOT_LOGGER {
            self.root = level.unwrap_or(self.root);
        } else {
            self.levels.insert(logger.to_owned(), level);
        }
    }

    fn effective_level(&self, logger: &str) -> LevelFilter {
        let mut ancestors =
            std::iter::successors(Some(logger), |name| Some(name.rsplit_once('.')?.0));
        ancestors.find_map(|name| *self.levels.get(name)?).unwrap_or(self.root)
    }

    fn filter(&self) -> String {
        let levels = self.levels.iter().filter_map(|(logger, level)| {
            level.map(|level| format!("{}={level}", logger.replace('.', "::")))
        });
        let directives = [self.root.to_string()].into_iter().chain(levels);
        directives.chain(self.other_directives.clone()).collect::<Vec<_>>().join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_logger_inherits_the_level_of_its_closest_ancestor() {
        let mut loggers = Loggers::parse("warn, highwater::log=debug,other[span]=trace");
        assert_eq!(loggers.effective_level("highwater.log.recovery"), LevelFilter::DEBUG);
        assert_eq!(loggers.effective_level("highwater.kafka"), LevelFilter::WARN);
        loggers.set("highwater", Some(LevelFilter::ERROR));
        loggers.set("highwater.log", None);
        assert_eq!(loggers.effective_level("highwater.log.recovery"), LevelFilter::ERROR);
        assert_eq!(loggers.filter(), "warn,highwater=error,other[span]=trace");
    }

    #[test]
    fn every_logger_is_a_module() {
        let root = std::path::Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        for logger in MODULES {
            let module = logger.replacen('.', "_", 1).replace('.', "::");
            let modules = crate::events::SHORTENED.map(|(long, short)| module.replace(short, long));
            let mut paths = modules.iter().chain([&module]).map(|module| {
                let (name, rest) = module.split_once("::").unwrap_or((module, "."));
                root.join(name.replace("highwater", "src").replace('_', "/"))
                    .join(rest.replace("::", "/"))
            });
            let exists = paths.any(|path| path.exists() || path.with_extension("rs").exists());
            assert!(exists, "{logger}");
        }
    }
}
