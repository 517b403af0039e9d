//! Whether log objects go to the WAL store (`docs/internals/decisions/29-wal-store.md`).
//!
//! A replay looks there only if its summary names that store. So the first object goes there after
//! such a summary is committed, and every summary names it until one has replaced the last object
//! that was sent there.

use highwater_env::Mistake;
use highwater_storage::remote::WalStoreSession;
use highwater_storage::remote::wal::Place;
use parking_lot::Mutex;

/// The bucket takes over after this many objects in a row that it has stored first.
const DELAYS_MAX: u32 = 3;

#[derive(Debug, Default)]
pub struct Attachment(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    phase: Phase,
    /// The number after the last object that was sent to the WAL store.
    inserted_end: u64,
    delays: u32,
    is_stopping: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Phase {
    #[default]
    Detached,
    /// It waits for a summary that names the store.
    Attaching(WalStoreSession),
    Attached(WalStoreSession),
    /// It waits for a summary that names none, at `end` or later.
    Detaching {
        id: u64,
        end: u64,
    },
}

impl Attachment {
    pub(super) fn phase(&self) -> Phase {
        self.0.lock().phase.clone()
    }

    pub(crate) fn is_attached(&self) -> bool {
        matches!(self.0.lock().phase, Phase::Attached(_))
    }

    /// False once a replay no longer reads the WAL store.
    pub(super) fn is_needed(&self) -> bool {
        self.0.lock().phase != Phase::Detached
    }

    pub fn attach(&self, session: WalStoreSession) {
        let mut state = self.0.lock();
        if state.phase == Phase::Detached && !state.is_stopping {
            state.phase = Phase::Attaching(session);
            state.delays = 0;
        }
    }

    /// Sends all further objects to the bucket. Returns false if that was so already.
    pub fn detach(&self) -> bool {
        let mut state = self.0.lock();
        let (Phase::Attaching(session) | Phase::Attached(session)) = &state.phase else {
            return false;
        };
        state.phase = Phase::Detaching { id: session.id, end: state.inserted_end };
        true
    }

    /// As [`Self::detach`], for good.
    pub fn stop(&self) {
        self.0.lock().is_stopping = true;
        self.detach();
    }

    /// Returns the session if the object `number` is to be sent to the WAL store.
    pub fn route(&self, number: u64) -> Option<WalStoreSession> {
        let mut state = self.0.lock();
        let session = match &state.phase {
            Phase::Attached(session) => session.clone(),
            Phase::Attaching(session) if Mistake::InsertBeforeAttaching.is_planted() => {
                session.clone()
            }
            Phase::Detached | Phase::Attaching(_) | Phase::Detaching { .. } => return None,
        };
        state.inserted_end = number + 1;
        Some(session)
    }

    /// Returns a reason to detach, if where an object has been stored gives one.
    pub(super) fn judge(&self, place: &Place) -> Option<String> {
        let mut state = self.0.lock();
        match place {
            Place::Bucket => {}
            Place::WalStore => state.delays = 0,
            Place::BucketAfterDelay => state.delays += 1,
            Place::BucketAfterError(error) => return Some(error.to_string()),
        }
        (state.delays >= DELAYS_MAX).then(|| "it is slower than the bucket".to_owned())
    }

    /// The id that a summary must name, if a replay continues with the object `next`.
    pub fn id_for_summary(&self, next: u64) -> Option<u64> {
        match self.0.lock().phase {
            Phase::Detached => None,
            Phase::Attaching(ref session) | Phase::Attached(ref session) => Some(session.id),
            Phase::Detaching { id, end } => (next < end).then_some(id),
        }
    }

    /// Records the commit of the summary for which [`Self::id_for_summary`] has returned `named`.
    pub fn summarized(&self, named: Option<u64>) {
        let mut state = self.0.lock();
        state.phase = match (std::mem::take(&mut state.phase), named) {
            (Phase::Attaching(session), Some(_)) => Phase::Attached(session),
            (Phase::Detaching { .. }, None) => Phase::Detached,
            (phase, _) => phase,
        };
    }
}
