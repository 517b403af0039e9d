//! What the parts of the mirror share, and the changes of a topic's durable state.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use highwater_broker::mirror::{Destination, DestinationError, LocalLog, MirrorRules};
use highwater_config::mirror::{
    MIRROR_STOPPED, MirrorState, MirroredTopic, is_read_only, is_stopped,
};
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::ClusterOptions;
use highwater_metadata::{ConfigResource, Image, Topic};
use highwater_observe::{MirrorMetrics, error};
use highwater_types::{Offset, Timestamp, TopicName, TopicPartition};
use tokio::sync::{Notify, watch};

use crate::config::MirrorConfig;
use crate::problem::Problem;
use crate::status::Status;

/// Both clusters count producer ids from 0, and a new producer with a mirrored id would have its
/// first batch dropped as a duplicate. So the local ids jump by at least this, and at most 256
/// times this. The step is random, because the source may have made one too.
pub(crate) const PRODUCER_ID_STEP_MIN: i64 = 1 << 40;

/// The part that the broker's threads read too.
#[derive(Debug)]
pub(crate) struct Shared {
    config: Option<MirrorConfig>,
    /// New topics and the ACLs of the source are copied.
    is_discovering: AtomicBool,
    pub(crate) metrics: Arc<MirrorMetrics>,
}

/// No borrow of `status` is held across an await.
#[derive(Debug)]
pub(crate) struct Context {
    pub(crate) destination: Destination,
    pub(crate) shared: Arc<Shared>,
    pub(crate) status: RefCell<Status>,
    /// Changes with the followed partitions and their leaders.
    pub(crate) assignment: watch::Sender<()>,
    /// A fetcher has found that a leader may have moved.
    pub(crate) leaders_stale: Notify,
    /// The source keeps real time, whatever clock the broker has.
    timers: SystemClock,
}

impl Shared {
    /// Blocks.
    pub(crate) fn prepare(
        destination: &Destination,
        mut config: Option<MirrorConfig>,
    ) -> Result<Arc<Self>, DestinationError> {
        let image = destination.image();
        if let Some(config) = &mut config {
            config.source.memory = Some(destination.memory());
            if image.next_producer_id.get() == 0 {
                step_producer_ids(destination)?;
            }
        }
        let is_discovering = AtomicBool::new(config.is_some() && !has_ended(destination));
        Ok(Arc::new(Self { config, is_discovering, metrics: Arc::default() }))
    }
}

impl MirrorRules for Shared {
    fn reserves_topic(&self, name: &str) -> bool {
        self.is_discovering.load(Ordering::Acquire)
            && self.config.as_ref().is_some_and(|config| config.selects_topic(name))
    }

    fn copies_acls(&self) -> bool {
        self.is_discovering.load(Ordering::Acquire)
            && self.config.as_ref().is_some_and(|config| config.copies_acls)
    }

    fn excludes_config(&self, name: &str) -> bool {
        self.config.as_ref().is_some_and(|config| config.excluded_configs.matches(name))
    }
}

impl Context {
    pub(crate) fn new(destination: Destination, shared: Arc<Shared>) -> Self {
        let mut status = Status::default();
        let unused = shared.config.iter().flat_map(|config| &config.unused_keys);
        let unused = unused.map(String::as_str).collect::<Vec<_>>().join(", ");
        let note = Problem::other(&unused).during("these keys of the mirror's file have no effect");
        status.set_note("file", (!unused.is_empty()).then(|| note.to_string()));
        status.set_note("excluded", shared.config.as_ref().and_then(note_excluded));
        Self {
            destination,
            shared,
            status: RefCell::new(status),
            assignment: watch::Sender::new(()),
            leaders_stale: Notify::new(),
            timers: SystemClock::default(),
        }
    }

    /// `None` if the broker runs without the file.
    pub(crate) fn config(&self) -> Option<&MirrorConfig> {
        self.shared.config.as_ref()
    }

    /// For the parts that run only after the source has responded.
    pub(crate) fn source_config(&self) -> &MirrorConfig {
        self.config().expect("there is a source")
    }

    pub(crate) fn source(&self) -> Result<&ClusterOptions, Problem> {
        let missing = || Problem::other("the broker runs without --mirror-config");
        self.config().map(|config| &config.source).ok_or_else(missing)
    }

    pub(crate) fn selects_topic(&self, name: &str) -> bool {
        self.config().is_some_and(|config| config.selects_topic(name))
    }

    pub(crate) fn is_discovering(&self) -> bool {
        self.shared.is_discovering.load(Ordering::Acquire)
    }

    /// Ends or resumes the discovery, after the state of topics has changed.
    pub(crate) fn update_discovery(&self) {
        let has_ended = has_ended(&self.destination);
        self.shared.is_discovering.store(self.config().is_some() && !has_ended, Ordering::Release);
    }

    /// Stores whether the discovery ends once no topic is read-only.
    pub(crate) fn set_stopped(&self, is_stopped: bool) -> Result<(), DestinationError> {
        let changed =
            self.destination.change_configs(&[ConfigResource::ClusterDefault], |_, all| {
                all.remove(MIRROR_STOPPED);
                all.extend(is_stopped.then(|| (MIRROR_STOPPED.to_owned(), true.to_string())));
            });
        self.update_discovery();
        changed
    }

    pub(crate) fn timers(&self) -> &(dyn Clock + 'static) {
        &self.timers
    }

    pub(crate) fn monotonic(&self) -> Duration {
        self.timers.monotonic()
    }

    /// The broker's time.
    pub(crate) fn wall(&self) -> Timestamp {
        self.destination.env().clock.wall()
    }

    /// The problem names the partition.
    pub(crate) fn log(&self, topic: &Topic, name: &TopicPartition) -> Result<LocalLog, Problem> {
        let log = self.destination.log(topic.id, name.partition);
        log.map_err(|error| Problem::from(error).during(name))
    }

    /// `None` if the log is missing or offline.
    pub(crate) fn log_end(&self, image: &Image, name: &TopicPartition) -> Option<Offset> {
        let topic = image.topic(name.topic.as_str())?;
        Some(self.destination.log(topic.id, name.partition).ok()?.offsets().end)
    }

    /// Stores the state that `change` makes of each topic's. `None` is that of an ordinary topic.
    pub(crate) fn change_states(
        &self,
        topics: impl IntoIterator<Item = TopicName>,
        mut change: impl FnMut(&TopicName, Option<MirroredTopic>) -> Option<MirroredTopic>,
    ) -> Result<(), DestinationError> {
        let resources: Vec<_> = topics.into_iter().map(ConfigResource::Topic).collect();
        let changed = self.destination.change_configs(&resources, |resource, overrides| {
            let ConfigResource::Topic(name) = resource else { return };
            let state = change(name, MirroredTopic::of(overrides));
            if state.as_ref().is_none_or(|state| state.state != MirrorState::Mirroring) {
                self.stop_following(name);
            }
            MirroredTopic::store(state.as_ref(), overrides);
        });
        self.update_discovery();
        changed
    }

    /// No batch is appended to the topic after this.
    pub(crate) fn stop_following(&self, name: &TopicName) {
        let mut status = self.status.borrow_mut();
        if status.topics.get_mut(name).and_then(|topic| topic.following.take()).is_some() {
            self.assignment.send_replace(());
        }
    }

    /// Leaves a topic to the operator, with all its records.
    pub(crate) fn fail_topic(&self, name: &TopicName, failure: &Failure) -> Result<(), Problem> {
        error!(topic = %name, reason = failure.reason, "mirroring of the topic has failed; its records are kept; see `highwater mirror describe`");
        let fail = |_: &_, state: Option<MirroredTopic>| {
            let state = state?;
            let caught_up_at =
                if failure.needs_new_copy { Timestamp::NONE } else { state.caught_up_at };
            let error = Some(Problem::other(&failure.reason).to_string());
            Some(MirroredTopic { state: MirrorState::Failed, error, caught_up_at, ..state })
        };
        Ok(self.change_states([name.clone()], fail)?)
    }
}

fn note_excluded(config: &MirrorConfig) -> Option<String> {
    let mut names = config.topics.include.names();
    names.retain(|name| !config.selects_topic(name));
    let what = "these topics of topics.include are internal or match topics.exclude";
    (!names.is_empty()).then(|| Problem::other(names.join(", ")).during(what).to_string())
}

/// Why a topic cannot be mirrored without a decision.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) reason: String,
    /// No comparison with the source can show which records to keep.
    pub(crate) needs_new_copy: bool,
}

impl Failure {
    pub(crate) fn new(reason: String) -> Self {
        Self { reason, needs_new_copy: false }
    }
}

pub(crate) fn step_producer_ids(destination: &Destination) -> Result<(), DestinationError> {
    let spread = (255 * PRODUCER_ID_STEP_MIN).cast_unsigned();
    let step = (destination.env().random.next_u64() % spread).cast_signed();
    destination.skip_producer_ids(PRODUCER_ID_STEP_MIN + step)
}

/// The topics that are or were mirrored, sorted by name.
pub(crate) fn mirrored_topics(image: &Image) -> Vec<(Arc<Topic>, MirroredTopic)> {
    let topics = image.topics.values();
    let topics =
        topics.filter_map(|topic| Some((Arc::clone(topic), image.mirror_state(&topic.name)?)));
    let mut topics: Vec<_> = topics.collect();
    topics.sort_unstable_by(|a, b| a.0.name.cmp(&b.0.name));
    topics
}

fn has_ended(destination: &Destination) -> bool {
    is_stopped(destination.configs().layers())
        && !destination.image().configs.values().any(|overrides| is_read_only(overrides))
}
