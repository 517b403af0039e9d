//! Ties the root of an object store to one node, so that a wrong URL or a copied log directory
//! cannot delete what another node needs. This guards against mistakes; it is not a fence.
//!
//! | where | name | content, as JSON |
//! |---|---|---|
//! | store | `cluster` | see `marker` |
//! | store | `owner/GENERATION-ID` | nothing; the last in name order marks the owner |
//! | metadata directory | `highwater-store.0` and `.1` | `format`, `url`, `storeId`, the own `claims`, and optionally their `origin` |
//!
//! A node that changes the store renews its claim first, at most every ten seconds, and again
//! whenever a manifest has got new objects. A copy of its directory that lacks an object therefore
//! does not know the newest claim, and only reads. So does a copy with another [`Origin`], until a
//! command gives it the store.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use highwater_config::StoreUrl;
use highwater_env::{Env, FileSystem, LockError, Mistake, OpenMode};
use highwater_observe::warn;
use highwater_types::TopicId;
use parking_lot::Mutex;
use serde_json::json;

use super::check;
use super::marker::Marker;
use super::objects::{FORMAT, MARKER, Patience, StoreError, decode_object, text};
use super::origin::Origin;
use super::store::Store;
use super::wal::{self, Entry};
use crate::mirrored_file::MirroredFile;

const CLAIMS: &str = "owner";
/// Has a folder for each topic, which is named by its id.
const SEGMENTS: &str = "log";
const STATE_FILE: &str = "highwater-store";
/// A backup holds this lock while it reads remote segments.
const LOCK_FILE: &str = "highwater-store.lock";
const CLAIM_LIFETIME: Duration = Duration::from_secs(10);

/// What startup knows about a node before it changes anything.
#[derive(Clone, Copy, Debug)]
pub struct NodeFacts<'a> {
    /// The directory that holds the metadata log.
    pub directory: &'a Path,
    /// `None` for a directory that is about to be formatted.
    pub cluster_id: Option<&'a str>,
    pub has_tiered_topics: bool,
    pub topics: &'a [TopicId],
}

/// What a node has recorded about its store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct State {
    pub(super) url: String,
    pub(super) store_id: String,
    /// The newest claim that was seen in the store, and the one that replaces it. Empty until the
    /// store has its marker.
    pub(super) claims: Vec<String>,
    /// The directory that has made the claims.
    origin: Option<Origin>,
}

/// A store that this node may use.
#[derive(Debug)]
pub struct Admitted {
    store: Arc<Store>,
    directory: PathBuf,
    file: MirroredFile,
    state: State,
    lacks_marker: bool,
    is_copy: bool,
}

impl Admitted {
    /// Decides whether the node may use the store, and otherwise gives the cause and the remedy.
    /// Changes nothing in the node's directory. Blocks.
    pub fn inspect(env: &Env, url: &StoreUrl, node: NodeFacts<'_>) -> Result<Self, String> {
        Self::inspect_store(env, Store::open(url).map_err(|error| error.to_string())?, node)
    }

    pub(super) fn inspect_store(
        env: &Env,
        store: Arc<Store>,
        node: NodeFacts<'_>,
    ) -> Result<Self, String> {
        let found =
            State::read(env.files.as_ref(), node.directory).map_err(|error| error.to_string())?;
        let (file, known) = found.unzip();
        let url = store.url().to_string();
        let in_use = known.as_ref().filter(|known| !known.claims.is_empty());
        // Startup does not wait long for a store that the node can do without.
        let marker = Marker::read_within(&store, Patience::SHORT);
        let lacks_marker = matches!(marker, Ok(None));
        let state = match (marker, in_use) {
            (Ok(Some(marker)), _) => Some(marker.admit(node, known)?),
            (Ok(None), Some(known)) if known.proves_ownership_of(&store).map_err(unreadable)? => {
                warn!(%url, "the object store has this node's claim, but no `{MARKER}` object; writing it again");
                Some(known.clone())
            }
            (Ok(None), Some(known)) if node.has_tiered_topics => {
                return Err(format!(
                    "it does not hold the remote segments of this node, which were last at {}; \
                     correct the URL or the endpoint",
                    known.url
                ));
            }
            (Ok(None), _) => None,
            (Err(StoreError::Unavailable(error)), Some(known)) if known.url == url => {
                warn!(%url, error, "the object store is unavailable; serving local segments until it returns");
                Some(known.clone())
            }
            (Err(error), _) => return Err(unreadable(error)),
        };
        let state = match state {
            Some(state) => State { url, ..state },
            None => {
                check_unused(env, &store, node.topics)?;
                let store_id = env.random.uuid().to_string();
                State { url, store_id, claims: Vec::new(), origin: None }
            }
        };
        let is_copy = state.is_foreign_to(Origin::of(env.files.as_ref(), node.directory));
        Ok(Self {
            store,
            directory: node.directory.to_owned(),
            file: file.unwrap_or(MirroredFile::new(STATE_FILE)),
            state,
            lacks_marker,
            is_copy,
        })
    }

    /// Fails unless this directory has made the store's newest claim. Changes nothing. Blocks.
    pub fn check_claim(&self) -> Result<(), String> {
        let listed = list_claims(&self.store).map_err(|error| error.to_string())?;
        if listed.is_empty() || Mistake::MigrateWithoutClaim.is_planted() {
            return Ok(());
        }
        if !self.state.is_newest_in(&listed) {
            let reason = "another copy of this log directory has changed it later; stop that node, \
                          and use its directory";
            return Err(reason.to_owned());
        }
        if self.is_copy {
            let reason = "it belongs to the log directory that this one was copied from; if that \
                          node is stopped for good, run `highwater tier claim`";
            return Err(reason.to_owned());
        }
        Ok(())
    }

    /// Gives the store to this directory, unless another one has changed it later. Every other
    /// copy then only reads. Blocks.
    pub fn take_over(mut self, env: &Env, cluster_id: &str) -> Result<(), String> {
        self.is_copy = false;
        self.check_claim()?;
        self.state.origin = None;
        let claimed = self.bind(env, cluster_id).and_then(|binding| binding.confirm());
        claimed.map_err(|error| error.to_string())
    }

    /// Marks the store as this node's, if it has no marker. Blocks.
    pub fn bind(mut self, env: &Env, cluster_id: &str) -> io::Result<Binding> {
        let origin = Origin::of(env.files.as_ref(), &self.directory);
        // A node that never renews its claim must be told from its copies too.
        if self.state.origin.is_none() && origin.is_some() {
            self.state.origin = origin;
            self.file.write(env.files.as_ref(), &self.directory, &self.state.encode())?;
        }
        if self.lacks_marker {
            env.files.open(&self.directory.join(LOCK_FILE), OpenMode::CreateOrKeep)?;
            // The directory comes first: a marker that it does not know would be refused.
            self.file.write(env.files.as_ref(), &self.directory, &self.state.encode())?;
            let store_id = self.state.store_id.clone();
            let marker =
                Marker { cluster_id: cluster_id.to_owned(), store_id, is_of_cluster: false };
            marker.write(&self.store)?;
        }
        let Self { store, directory, file, state, .. } = self;
        let claim = Mutex::new(Claim { file, state, renewed_at: None, last_renewal: 0 });
        Ok(Binding {
            env: env.clone(),
            store,
            directory,
            origin,
            claim,
            renewals_started: 0.into(),
            is_superseded: false.into(),
            was_confirmed: false.into(),
        })
    }
}

/// Fails unless a store without a marker works, and has nothing of another node. Blocks.
fn check_unused(env: &Env, store: &Store, own_topics: &[TopicId]) -> Result<(), String> {
    check::run(store, env.random.as_ref(), |_, _| ()).map_err(|failure| {
        let url = store.url();
        format!("{failure}; check that the bucket exists, and run `highwater store check {url}`")
    })?;
    find_other_owner(store, own_topics).map_err(unreadable)?.map_or(Ok(()), Err)
}

fn unreadable(error: StoreError) -> String {
    format!("{error}; check the endpoint and the credentials")
}

/// The link between a running node and its store.
#[derive(Debug)]
pub struct Binding {
    env: Env,
    store: Arc<Store>,
    directory: PathBuf,
    origin: Option<Origin>,
    claim: Mutex<Claim>,
    renewals_started: AtomicU64,
    is_superseded: AtomicBool,
    was_confirmed: AtomicBool,
}

#[derive(Debug)]
struct Claim {
    file: MirroredFile,
    state: State,
    renewed_at: Option<Duration>,
    last_renewal: u64,
}

impl Binding {
    pub(super) fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// Succeeds if this node may change the store. Blocks.
    pub(crate) fn confirm(&self) -> io::Result<()> {
        let mut claim = self.claim.lock();
        let now = self.env.clock.monotonic();
        match claim.renewed_at.is_some_and(|at| now < at + CLAIM_LIFETIME) {
            true => Ok(()),
            false => self.check_and_renew(&mut claim),
        }
    }

    /// As [`Self::confirm`], with a renewal that starts after this call. Concurrent calls share
    /// one. After a failure, the node is not known to be the owner. Blocks.
    pub(crate) fn confirm_now(&self) -> io::Result<()> {
        let started_before = self.renewals_started.load(Ordering::SeqCst);
        let mut claim = self.claim.lock();
        if claim.last_renewal > started_before || Mistake::KeepClaimAfterUpload.is_planted() {
            return Ok(());
        }
        let renewed = self.check_and_renew(&mut claim);
        renewed.inspect_err(|_| self.was_confirmed.store(false, Ordering::Release))
    }

    fn check_and_renew(&self, claim: &mut Claim) -> io::Result<()> {
        let number = self.renewals_started.fetch_add(1, Ordering::SeqCst) + 1;
        let now = self.env.clock.monotonic();
        claim.renewed_at = None;
        let marker = Marker::read(&self.store)?;
        if marker.is_none() {
            self.store.count_failed_probe();
        }
        if marker.is_none_or(|marker| marker.store_id != claim.state.store_id) {
            self.was_confirmed.store(false, Ordering::Release);
            let text = format!("{} does not hold this node's `{MARKER}` object", self.store.url());
            return Err(StoreError::Rejected(text).into());
        }
        let listed = list_claims(&self.store)?;
        let is_own = claim.state.is_newest_in(&listed) && !claim.state.is_foreign_to(self.origin);
        let is_superseded = !listed.is_empty() && !is_own;
        self.is_superseded.store(is_superseded, Ordering::Release);
        if is_superseded {
            return Err(StoreError::Superseded.into());
        }
        let known_before = claim.state.claims.clone();
        let renewed = self.renew(claim, &listed)?;
        // That completed an earlier attempt, which a copy of the directory may know.
        if known_before.contains(&renewed) {
            self.renew(claim, &[renewed])?;
        }
        claim.renewed_at = Some(now);
        claim.last_renewal = number;
        self.was_confirmed.store(true, Ordering::Release);
        Ok(())
    }

    /// A claim is recorded before it is written, so that a crash cannot make it look foreign.
    /// Returns its name.
    fn renew(&self, claim: &mut Claim, listed: &[String]) -> io::Result<String> {
        let newest = listed.last();
        // An earlier attempt may still arrive, so it is repeated rather than replaced.
        let pending = claim.state.claims.last().filter(|own| Some(*own) > newest).cloned();
        let next = pending.unwrap_or_else(|| {
            let generation = newest.and_then(|name| generation_of(name)).unwrap_or(0);
            let random = self.env.random.next_u64();
            format!("{CLAIMS}/{:016x}-{random:016x}", generation.saturating_add(1))
        });
        claim.state.claims = newest.into_iter().chain([&next]).cloned().collect();
        claim.state.origin = self.origin;
        claim.file.write(self.env.files.as_ref(), &self.directory, &claim.state.encode())?;
        self.store.put(&next, Bytes::from_static(b"\n"))?;
        if !listed.is_empty() {
            self.store.delete(listed)?;
        }
        Ok(next)
    }

    /// True if this run has found the store to be its own, and has not been superseded since.
    /// Blocks only until that has succeeded once.
    pub(crate) fn is_owner(&self) -> bool {
        (self.was_confirmed.load(Ordering::Acquire) || self.confirm().is_ok())
            && !self.is_superseded()
    }

    /// True if the last confirmation found the claim of another directory.
    pub(crate) fn is_superseded(&self) -> bool {
        self.is_superseded.load(Ordering::Acquire)
    }

    pub(super) fn are_deletions_suspended(&self) -> bool {
        let probed = self.env.files.probe_lock(&self.directory.join(LOCK_FILE));
        matches!(probed, Err(LockError::Held { .. }))
    }
}

/// The store that the node with this metadata directory has used last. Blocks.
pub fn bound_url(files: &dyn FileSystem, directory: &Path) -> io::Result<Option<StoreUrl>> {
    Ok(State::read(files, directory)?.and_then(|(_, state)| state.url.parse().ok()))
}

/// Keeps the broker on this metadata directory from deleting objects until the lock is dropped.
pub fn suspend_deletions(
    files: &dyn FileSystem,
    directory: &Path,
) -> Result<Box<dyn highwater_env::FileLock>, LockError> {
    files.lock(&directory.join(LOCK_FILE))
}

/// Oldest first.
fn list_claims(store: &Store) -> Result<Vec<String>, StoreError> {
    let mut listed = store.list(CLAIMS)?.objects;
    listed.retain(|name| generation_of(name).is_some());
    listed.sort_unstable();
    Ok(listed)
}

/// For a store without a marker, says what shows that it is in use all the same. An interrupted
/// migration may have left segments of `own_topics`. Blocks.
pub fn find_other_owner(
    store: &Store,
    own_topics: &[TopicId],
) -> Result<Option<String>, StoreError> {
    let is_foreign = |folder: &String| {
        let id = folder.rsplit('/').next().and_then(|name| name.parse().ok());
        id.is_some_and(|id| !own_topics.contains(&id))
    };
    let claims = list_claims(store)?.into_iter();
    let entries = Entry::list(store)?.into_iter().map(|entry| entry.to_string());
    let topics = store.list(SEGMENTS)?.folders.into_iter().filter(is_foreign);
    Ok(claims.chain(entries).chain(topics).next().map(|name| {
        format!(
            "it has no `{MARKER}` object, but {} of another node or cluster; use an empty prefix",
            name.escape_debug()
        )
    }))
}

fn generation_of(claim: &str) -> Option<u64> {
    let (generation, _) = claim.strip_prefix(CLAIMS)?.strip_prefix('/')?.split_once('-')?;
    if generation.len() == 16 { u64::from_str_radix(generation, 16).ok() } else { None }
}

impl State {
    /// A node that was migrated keeps the newest claim, although the store is then a cluster's.
    fn proves_ownership_of(&self, store: &Store) -> Result<bool, StoreError> {
        Ok(self.is_newest_in(&list_claims(store)?)
            && wal::list(store)?.is_empty()
            && Entry::list(store)?.is_empty())
    }

    /// True if the claims were made by another directory than the one with `origin`.
    fn is_foreign_to(&self, origin: Option<Origin>) -> bool {
        self.origin.zip(origin).is_some_and(|(recorded, own)| !recorded.is_same_as(own))
    }

    fn is_newest_in(&self, listed: &[String]) -> bool {
        listed.last().is_some_and(|last| self.claims.contains(last))
    }

    fn read(files: &dyn FileSystem, directory: &Path) -> io::Result<Option<(MirroredFile, Self)>> {
        let Some((file, bytes)) = MirroredFile::read(files, directory, STATE_FILE)? else {
            return Ok(None);
        };
        let state = Self::decode(&bytes).ok_or_else(|| {
            let text = format!("{STATE_FILE} in {} is from a newer release", directory.display());
            io::Error::new(io::ErrorKind::InvalidData, text)
        })?;
        Ok(Some((file, state)))
    }

    fn encode(&self) -> Vec<u8> {
        let Self { url, store_id, claims, origin } = self;
        let mut object =
            json!({ "format": FORMAT, "url": url, "storeId": store_id, "claims": claims });
        if let Some(origin) = origin {
            object["origin"] = origin.encode();
        }
        object.to_string().into()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let object = decode_object(bytes)?;
        let claims = object["claims"].as_array()?.iter().map(text).collect::<Option<_>>()?;
        Some(Self {
            url: text(&object["url"])?,
            store_id: text(&object["storeId"])?,
            claims,
            origin: Origin::decode(&object["origin"]),
        })
    }
}

impl Marker {
    fn admit(&self, node: NodeFacts<'_>, known: Option<State>) -> Result<State, String> {
        if self.is_of_cluster {
            let reason = "it belongs to a cluster; set highwater.etcd and choose an empty log \
                          directory, or use an empty prefix";
            return Err(reason.to_owned());
        }
        if node.cluster_id != Some(&self.cluster_id) {
            let cluster = self.cluster_id.escape_debug();
            return Err(format!("it belongs to the cluster {cluster}; use an empty prefix"));
        }
        known.filter(|known| known.store_id == self.store_id).ok_or_else(|| {
            "it belongs to another log directory of this cluster, such as the one that this was \
             restored from; use an empty prefix"
                .to_owned()
        })
    }
}
