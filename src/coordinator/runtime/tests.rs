//! Tests of the runtime with a toy state machine that stores a list of words.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use highwater_env::ByteBudget;
use highwater_types::{Offset, Timestamp};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, mpsc};

use super::*;
use crate::machine::{Entry, InvalidRecord, KeyValue, LogProducer, Now, Token, Turn};

const SHARD: PartitionIndex = PartitionIndex::new(3);

#[derive(Debug, Default)]
struct Words {
    waiting: Vec<Token>,
}

#[derive(Debug)]
enum Command {
    /// Writes a word and responds with all words.
    Write(String),
    /// Responds with all words.
    All,
    /// Responds when the next word is written.
    Wait,
    /// Responds when a timer of this many milliseconds expires.
    After(i64),
    /// Writes a word, emits it as an effect, and responds with all words.
    WriteAndEmit(String),
    /// A slow command that responds with the id of the thread that runs it.
    Thread,
    Panic,
}

impl Machine for Words {
    type Command = Command;
    type Reply = Vec<String>;
    type Record = String;
    type Hard = Vec<String>;
    type Timer = Token;
    type Effect = String;

    fn decide(&mut self, turn: &mut Turn<'_, Self>, command: Command, token: Token) {
        match command {
            Command::Write(word) => {
                turn.write(word);
                for waiting in self.waiting.drain(..) {
                    turn.respond(waiting, turn.hard().clone());
                }
                turn.respond(token, turn.hard().clone());
            }
            Command::All => turn.respond(token, turn.hard().clone()),
            Command::Thread => turn.respond(token, vec![thread_id()]),
            Command::Wait => self.waiting.push(token),
            Command::After(delay_ms) => turn.set_timer(token, delay_ms),
            Command::WriteAndEmit(word) => {
                turn.emit(word.clone());
                turn.write(word);
                turn.respond(token, turn.hard().clone());
            }
            Command::Panic => panic!("injected panic"),
        }
    }

    fn expired(&mut self, turn: &mut Turn<'_, Self>, token: Token) {
        turn.respond(token, vec!["late".to_owned()]);
    }

    fn loaded(&mut self, _turn: &mut Turn<'_, Self>) {}

    fn image_changed(&mut self, turn: &mut Turn<'_, Self>) {
        turn.write("image".to_owned());
    }

    fn apply(hard: &mut Vec<String>, entry: &Entry<String>) {
        if let Entry::Record(word) = entry {
            hard.push(word.clone());
        }
    }

    fn state_bytes(&self, hard: &Vec<String>) -> usize {
        hard.iter().map(String::len).sum()
    }

    fn is_slow(&self, _hard: &Vec<String>, command: &Command, _now: Now) -> bool {
        matches!(command, Command::Thread)
    }

    fn grows(&self, _hard: &Vec<String>, command: &Command) -> bool {
        matches!(command, Command::Write(_))
    }

    fn apply_loss(hard: &mut Vec<String>) {
        hard.push("loss".to_owned());
    }

    fn encode(word: &String) -> KeyValue {
        KeyValue { key: word.clone().into_bytes(), value: None }
    }

    fn decode(key: &[u8], _value: Option<&[u8]>) -> Result<Option<String>, InvalidRecord> {
        if key == b"unknown" {
            return Ok(None);
        }
        let word = str::from_utf8(key).map_err(|e| InvalidRecord(e.to_string()))?;
        Ok(Some(word.to_owned()))
    }
}

/// An in-memory log in which a test can delay syncs and inject failures.
#[derive(Debug)]
struct MemoryLog {
    batches: Mutex<Vec<Vec<KeyValue>>>,
    full: AtomicBool,
    unreadable: AtomicBool,
    reads: AtomicUsize,
    was_read: Notify,
    /// Each permit completes one wait for durability. Closing it fails them all.
    synced: Arc<Semaphore>,
    appended: Notify,
    must_sync: AtomicBool,
}

impl MemoryLog {
    fn new(must_sync: bool) -> Arc<Self> {
        Arc::new(Self {
            batches: Mutex::default(),
            full: AtomicBool::new(false),
            unreadable: AtomicBool::new(false),
            reads: AtomicUsize::new(0),
            was_read: Notify::new(),
            synced: Arc::new(Semaphore::new(0)),
            appended: Notify::new(),
            must_sync: AtomicBool::new(must_sync),
        })
    }

    fn with_keys(keys: &[&[u8]]) -> Arc<Self> {
        let log = Self::new(false);
        let record = |key: &&[u8]| KeyValue { key: key.to_vec(), value: None };
        log.batches.lock().push(keys.iter().map(record).collect());
        log
    }

    fn batches(&self) -> Vec<usize> {
        self.batches.lock().iter().map(Vec::len).collect()
    }
}

/// The [`ShardLog`] view of a [`MemoryLog`].
#[derive(Debug)]
struct LogView(Arc<MemoryLog>);

impl ShardLog for LogView {
    fn exists(&self) -> bool {
        !self.0.batches.lock().is_empty()
    }

    fn read(&self, each: &mut dyn FnMut(LoggedEntry<'_>)) -> Result<(), ShardLogError> {
        self.0.reads.fetch_add(1, Ordering::SeqCst);
        self.0.was_read.notify_one();
        if self.0.unreadable.load(Ordering::SeqCst) {
            return Err(ShardLogError("broken".to_owned()));
        }
        for record in self.0.batches.lock().iter().flatten() {
            let value = record.value.as_deref();
            let entry = Logged::Record { key: &record.key, value, transaction: None };
            each(LoggedEntry { offset: Offset::ZERO, entry });
        }
        Ok(())
    }

    fn producers(&self) -> Result<Vec<LogProducer>, ShardLogError> {
        Ok(Vec::new())
    }

    fn append(&self, appended: Vec<LogBatch>, _now: Timestamp) -> Append {
        if self.0.full.load(Ordering::SeqCst) {
            return Append::Done(Err(ShardLogError("full".to_owned())));
        }
        let mut batches = self.0.batches.lock();
        batches.extend(appended.into_iter().map(|batch| match batch {
            LogBatch::Records(_, records) => records,
            LogBatch::Marker(_) => Vec::new(),
        }));
        self.0.appended.notify_one();
        let end = Offset::new(i64::try_from(batches.len()).unwrap());
        Append::Done(Ok(Written { end, must_sync: self.0.must_sync.load(Ordering::SeqCst) }))
    }

    fn durable(&self, written: Written) -> Option<LogFuture<Result<(), ShardLogError>>> {
        let synced = Arc::clone(&self.0.synced);
        written.must_sync.then(|| -> LogFuture<_> {
            Box::pin(async move {
                let permit = synced.acquire().await;
                permit.map(|permit| permit.forget()).map_err(|_| ShardLogError("failed".to_owned()))
            })
        })
    }
}

fn coordinator(log: &Arc<MemoryLog>) -> Arc<Coordinator<Words>> {
    within(log, &Arc::default(), &StateMemory::new(ByteBudget::new(usize::MAX)))
}

fn counted(log: &Arc<MemoryLog>, metrics: &Arc<Metrics>) -> Arc<Coordinator<Words>> {
    within(log, metrics, &StateMemory::new(ByteBudget::new(usize::MAX)))
}

fn within(
    log: &Arc<MemoryLog>,
    metrics: &Arc<Metrics>,
    memory: &Arc<StateMemory>,
) -> Arc<Coordinator<Words>> {
    let log = Arc::clone(log);
    Coordinator::start(Host {
        env: Env::system(),
        metrics: Arc::clone(metrics),
        coordinates: CoordinatorOf::Groups,
        memory: Arc::clone(memory),
        image: Box::new(Arc::default),
        machine: Box::new(Words::default),
        log: Box::new(move |_| Arc::new(LogView(Arc::clone(&log)))),
        effects: Box::new(|_, _| ()),
    })
}

/// A coordinator and the receiver of its effects.
fn with_effects(
    log: &Arc<MemoryLog>,
) -> (Arc<Coordinator<Words>>, mpsc::UnboundedReceiver<String>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let log = Arc::clone(log);
    let coordinator = Coordinator::start(Host {
        env: Env::system(),
        metrics: Arc::default(),
        coordinates: CoordinatorOf::Groups,
        memory: StateMemory::new(ByteBudget::new(usize::MAX)),
        image: Box::new(Arc::default),
        machine: Box::new(Words::default),
        log: Box::new(move |_| Arc::new(LogView(Arc::clone(&log)))),
        effects: Box::new(move |_, word| sender.send(word).unwrap()),
    });
    (coordinator, receiver)
}

fn write(word: &str) -> Command {
    Command::Write(word.to_owned())
}

#[tokio::test]
async fn queued_commands_execute_in_order_and_share_one_batch() {
    let log = MemoryLog::new(false);
    let coordinator = coordinator(&log);
    let first = coordinator.call(SHARD, write("a"));
    let second = coordinator.call(SHARD, write("b"));
    let third = coordinator.call(SHARD, Command::All);
    assert_eq!(first.await.unwrap(), ["a"]);
    assert_eq!(second.await.unwrap(), ["a", "b"]);
    assert_eq!(third.await.unwrap(), ["a", "b"]);
    assert_eq!(log.batches(), [2]);
}

#[tokio::test]
async fn runtime_metrics_count_commands_batches_and_failures() {
    let log = MemoryLog::with_keys(&[b"a"]);
    let metrics = Arc::default();
    let coordinator = counted(&log, &metrics);
    let calls = [write("b"), Command::All, write("c")].map(|write| coordinator.call(SHARD, write));
    for call in calls {
        call.await.unwrap();
    }
    coordinator.call(SHARD, Command::All).await.unwrap();
    log.full.store(true, Ordering::SeqCst);
    coordinator.call(SHARD, write("lost")).await.unwrap_err();
    let kind = CoordinatorOf::Groups;
    assert_eq!(metrics.coordinator_commands.of(kind).get(), 5);
    assert_eq!(metrics.coordinator_bursts.of(kind).get(), 3);
    assert_eq!(metrics.coordinator_batches.of(kind).get(), 1);
    assert_eq!(metrics.coordinator_records.of(kind).get(), 2);
    assert_eq!(metrics.coordinator_append_failures.of(kind).get(), 1);
    assert_eq!(metrics.coordinator_load_seconds.of(kind).count(), 1);
}

#[tokio::test]
async fn response_waits_for_the_sync_of_records_written_by_other_commands() {
    let log = MemoryLog::new(true);
    let coordinator = coordinator(&log);
    let written = env::spawn(coordinator.call(SHARD, write("a")));
    let observed = env::spawn(coordinator.call(SHARD, Command::All));
    log.appended.notified().await;
    assert!(!written.is_finished() && !observed.is_finished());
    log.synced.add_permits(2);
    assert_eq!(written.await.unwrap().unwrap(), ["a"]);
    assert_eq!(observed.await.unwrap().unwrap(), ["a"]);
}

#[tokio::test]
async fn a_write_that_needs_no_sync_does_not_end_the_wait_for_an_earlier_one() {
    let log = MemoryLog::new(true);
    let coordinator = coordinator(&log);
    log.synced.close();
    assert_eq!(coordinator.call(SHARD, write("a")).await, Err(CallError::NotAvailable));
    log.must_sync.store(false, Ordering::SeqCst);
    assert_eq!(coordinator.call(SHARD, write("b")).await, Err(CallError::NotAvailable));
    assert_eq!(coordinator.call(SHARD, Command::All).await, Err(CallError::NotAvailable));
}

#[tokio::test]
async fn failed_append_rolls_back_the_state() {
    let log = MemoryLog::new(false);
    let coordinator = coordinator(&log);
    coordinator.call(SHARD, write("a")).await.unwrap();
    let waiting_for_write = coordinator.call(SHARD, Command::Wait);
    let waiting_for_more = coordinator.call(SHARD, Command::After(i64::MAX));
    coordinator.call(SHARD, Command::All).await.unwrap();
    log.full.store(true, Ordering::SeqCst);
    assert_eq!(coordinator.call(SHARD, write("lost")).await, Err(CallError::NotAvailable));
    assert_eq!(waiting_for_write.await, Err(CallError::NotAvailable));
    assert_eq!(waiting_for_more.await, Err(CallError::GivenUp));
    log.full.store(false, Ordering::SeqCst);
    assert_eq!(coordinator.call(SHARD, write("b")).await.unwrap(), ["a", "b"]);
}

#[tokio::test]
async fn shard_is_reloaded_after_a_failed_append_without_a_new_command() {
    let log = MemoryLog::with_keys(&[b"a"]);
    let coordinator = coordinator(&log);
    coordinator.call(SHARD, Command::All).await.unwrap();
    log.was_read.notified().await;
    log.full.store(true, Ordering::SeqCst);
    assert_eq!(coordinator.call(SHARD, write("lost")).await, Err(CallError::NotAvailable));
    log.was_read.notified().await;
    assert_eq!(log.reads.load(Ordering::SeqCst), 2);
}

#[tokio::test]
async fn load_skips_unknown_records_and_takes_invalid_ones_for_a_loss() {
    let log = MemoryLog::with_keys(&[b"a", b"unknown", b"\xff", b"\xff", b"b", b"\xff"]);
    let words = coordinator(&log).call(SHARD, Command::All).await.unwrap();
    assert_eq!(words, ["a", "loss", "b", "loss"]);
}

#[tokio::test]
async fn failed_load_is_not_retried_for_every_command() {
    let log = MemoryLog::with_keys(&[b"a"]);
    log.unreadable.store(true, Ordering::SeqCst);
    let coordinator = coordinator(&log);
    for _ in 0..10 {
        assert_eq!(coordinator.call(SHARD, Command::All).await, Err(CallError::NotAvailable));
    }
    assert_eq!(log.reads.load(Ordering::SeqCst), 1);
}

#[tokio::test]
async fn deferred_response_is_sent_by_a_later_command() {
    let log = MemoryLog::new(false);
    let coordinator = coordinator(&log);
    let waiting = coordinator.call(SHARD, Command::Wait);
    coordinator.call(SHARD, write("a")).await.unwrap();
    assert_eq!(waiting.await.unwrap(), ["a"]);
}

#[tokio::test]
async fn timers_fire_without_a_command() {
    let log = MemoryLog::new(false);
    let coordinator = coordinator(&log);
    let late = coordinator.call(SHARD, Command::After(20));
    let soon = coordinator.call(SHARD, Command::After(1));
    assert_eq!(soon.await.unwrap(), ["late"]);
    assert_eq!(late.await.unwrap(), ["late"]);
}

#[tokio::test]
async fn metadata_changes_reach_only_loaded_shards() {
    let log = MemoryLog::new(false);
    let coordinator = coordinator(&log);
    coordinator.image_changed();
    coordinator.call(SHARD, write("a")).await.unwrap();
    coordinator.image_changed();
    assert_eq!(coordinator.call(SHARD, Command::All).await.unwrap(), ["a", "image"]);
}

#[tokio::test]
async fn panic_fails_pending_callers_and_reloads_the_shard() {
    let log = MemoryLog::new(false);
    let coordinator = coordinator(&log);
    coordinator.call(SHARD, write("a")).await.unwrap();
    let waiting = coordinator.call(SHARD, Command::Wait);
    assert_eq!(coordinator.call(SHARD, Command::Panic).await, Err(CallError::GivenUp));
    assert_eq!(waiting.await, Err(CallError::GivenUp));
    assert_eq!(coordinator.call(SHARD, Command::All).await.unwrap(), ["a"]);
}

#[tokio::test]
async fn full_mailbox_rejects_commands_and_recovers() {
    let log = MemoryLog::new(false);
    let coordinator = coordinator(&log);
    let calls: Vec<_> = (0..20_000).map(|_| coordinator.call(SHARD, Command::All)).collect();
    let mut refused = 0;
    for call in calls {
        refused += usize::from(call.await == Err(CallError::Overloaded));
    }
    assert_eq!(refused, 20_000 - 16_384);
    assert!(coordinator.call(SHARD, Command::All).await.is_ok());
}

#[tokio::test]
async fn close_fails_pending_and_new_commands() {
    let log = MemoryLog::new(false);
    let coordinator = coordinator(&log);
    let waiting = coordinator.call(SHARD, Command::Wait);
    coordinator.call(SHARD, Command::All).await.unwrap();
    coordinator.close();
    let within = tokio::time::timeout(Duration::from_secs(10), waiting).await;
    assert_eq!(within.unwrap(), Err(CallError::GivenUp));
    assert_eq!(coordinator.call(SHARD, Command::All).await, Err(CallError::GivenUp));
}

#[tokio::test]
async fn full_memory_pool_rejects_only_commands_that_grow_the_state() {
    let budget = ByteBudget::new(16);
    let memory = StateMemory::new(Arc::clone(&budget));
    let log = MemoryLog::new(false);
    let metrics = Arc::default();
    let coordinator = within(&log, &metrics, &memory);
    coordinator.call(SHARD, write("1234567")).await.unwrap();
    assert_eq!(memory.bytes(), 7);
    // Both commands are in one burst, and the first fills the pool.
    let calls = ["890", "lost"].map(|word| coordinator.call(SHARD, write(word)));
    let [fits, refused] = calls;
    assert_eq!(fits.await.unwrap(), ["1234567", "890"]);
    assert_eq!(refused.await, Err(CallError::NoMemory));
    assert_eq!(coordinator.call(SHARD, Command::All).await.unwrap(), ["1234567", "890"]);
    assert_eq!(metrics.coordinator_refusals.of(CoordinatorOf::Groups).get(), 1);
    assert_eq!(budget.used_bytes(), 9);
}

#[tokio::test]
async fn unloading_releases_memory_and_reloading_charges_it() {
    let budget = ByteBudget::new(1_000);
    let memory = StateMemory::new(Arc::clone(&budget));
    let log = MemoryLog::with_keys(&[b"12345"]);
    let coordinator = within(&log, &Arc::default(), &memory);
    coordinator.call(SHARD, write("678")).await.unwrap();
    assert_eq!((memory.bytes(), budget.used_bytes()), (8, 8));
    log.full.store(true, Ordering::SeqCst);
    coordinator.call(SHARD, write("lost")).await.unwrap_err();
    assert_eq!((memory.bytes(), budget.used_bytes()), (0, 0));
    coordinator.call(SHARD, Command::All).await.unwrap();
    assert_eq!((memory.bytes(), budget.used_bytes()), (8, 8));
}

#[tokio::test]
async fn effects_are_emitted_once_earlier_writes_are_durable() {
    let log = MemoryLog::new(true);
    let (coordinator, mut observed) = with_effects(&log);
    let response = coordinator.call(SHARD, Command::WriteAndEmit("a".to_owned()));
    log.appended.notified().await;
    assert!(observed.try_recv().is_err(), "the write is not durable yet");
    // One permit for the effect and one for the response.
    log.synced.add_permits(2);
    assert_eq!(observed.recv().await.unwrap(), "a");
    assert_eq!(response.await.unwrap(), ["a"]);
}

#[tokio::test]
async fn effects_of_a_failed_append_are_dropped() {
    let log = MemoryLog::new(false);
    let (coordinator, mut observed) = with_effects(&log);
    log.full.store(true, Ordering::SeqCst);
    coordinator.call(SHARD, Command::WriteAndEmit("lost".to_owned())).await.unwrap_err();
    log.full.store(false, Ordering::SeqCst);
    assert!(observed.try_recv().is_err());
}

fn thread_id() -> String {
    format!("{:?}", std::thread::current().id())
}

#[tokio::test]
async fn slow_turns_and_inspections_run_in_order_but_not_on_the_async_thread() {
    let coordinator = coordinator(&MemoryLog::new(false));
    let first = coordinator.call(SHARD, write("a"));
    let slow = coordinator.call(SHARD, Command::Thread);
    let last = coordinator.call(SHARD, write("b"));
    let inspected = coordinator.inspect(SHARD, |shard| (shard.hard.len(), thread_id()));
    assert_eq!((first.await.unwrap().len(), last.await.unwrap().len()), (1, 2));
    assert_ne!(slow.await.unwrap(), [thread_id()]);
    let (words, thread) = inspected.await.unwrap().durable().await.unwrap();
    assert!(words == 2 && thread != thread_id());
}

#[tokio::test]
async fn a_burst_is_appended_in_batches_within_the_default_message_size() {
    let log = MemoryLog::new(false);
    let coordinator = coordinator(&log);
    let calls = [300_000, 300_000, 400_000, 900_000, 2_000_000, 1]
        .map(|bytes| coordinator.call(SHARD, write(&"w".repeat(bytes))));
    for call in calls {
        call.await.unwrap();
    }
    assert_eq!(log.batches(), [2, 1, 1, 1, 1]);
}
