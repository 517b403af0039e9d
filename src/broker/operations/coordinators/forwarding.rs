//! Lets the gateway use the shards of any broker. A Kafka client finds its coordinator itself.
//!
//! The sender has checked the caller's rights. It sends a request again while the shard is between
//! two brokers, and after an unknown outcome if that is safe. Each attempt names the shard's leader
//! epoch, so that a late one cannot follow its successor.

use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use highwater_broker_peers::router::Reach;
use highwater_broker_peers::{PeerError, peer_requests};
use highwater_coordinator::forwarding::listings::{ListGroups, ListTransactions, Listing};
use highwater_coordinator::forwarding::{Forwarded, VERSION};
use highwater_coordinator::groups::{GroupCommand, GroupShard};
use highwater_coordinator::machine::Machine;
use highwater_coordinator::runtime::{CallError, ShardRef, ShardView};
use highwater_coordinator::transactions::TransactionShard;
use highwater_env::{Backoff, BoxFuture, Step, off_thread};
use highwater_observe::debug;
use highwater_types::wire::{decode, encode, wire_structs};
use highwater_types::{BrokerId, PartitionIndex};

use super::Coordinators;
use super::placement::{UNSERVED_WAIT_MAX, all_shards};
use super::shards::{Coordinated, CoordinatorError};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(250));

/// The receiver may wait for the shard before it starts.
const RESPONSE_TIMEOUT: Duration = UNSERVED_WAIT_MAX.saturating_add(Duration::from_secs(5));

/// A listing holds the rows of this many shards at a time.
const SHARDS_IN_FLIGHT_MAX: usize = 4;

/// The values of `CallShard::subject`.
const GROUP_COMMAND: i8 = 0;
const TRANSACTION_COMMAND: i8 = 1;
const GROUP_LISTING: i8 = 2;
const TRANSACTION_LISTING: i8 = 3;

/// The index is the code on the wire.
const STATUSES: [Result<(), Failure>; 6] = [
    Ok(()),
    Err(Failure::NotStarted),
    Err(Failure::Call(CallError::GivenUp)),
    Err(Failure::Call(CallError::NotAvailable)),
    Err(Failure::Call(CallError::Overloaded)),
    Err(Failure::Call(CallError::NoMemory)),
];

wire_structs! {
    struct CallShard {
        subject: i8,
        shard: ShardRef,
        /// The group or the transactional id of a command.
        key: String,
        body: Bytes,
    }

    struct CalledShard {
        status: i8,
        body: Bytes,
    }
}

peer_requests! { 320 CallShard -> CalledShard, RESPONSE_TIMEOUT; }

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    /// The receiver does not have the shard, or was not reached.
    NotStarted,
    /// After [`CallError::GivenUp`], the request may have taken effect.
    Call(CallError),
}

type Reply<M> = BoxFuture<Result<<M as Machine>::Reply, CoordinatorError>>;

/// The attempts to reach a shard that is moving.
#[derive(Debug)]
pub struct ShardRetries {
    backoff: Backoff,
    /// Set by the first retry.
    deadline: Option<Duration>,
}

impl Default for ShardRetries {
    fn default() -> Self {
        Self { backoff: BACKOFF, deadline: None }
    }
}

/// A coordinator that serves the gateway.
pub trait Reachable: Coordinated + Forwarded {
    const SUBJECT: i8;

    /// Calls the shard of `key` on this broker.
    fn call(coordinators: &Arc<Coordinators>, key: &str, command: Self::Command) -> Reply<Self>;
}

pub trait ReachableListing: Listing<Machine: Coordinated> {
    const SUBJECT: i8;
}

/// The sending side.
impl Coordinators {
    /// Sends a command to the shard of `key`. With [`Reach::Local`], and on a single node, the
    /// command is queued before this returns, unless the internal topic must be created first.
    pub fn call_with<M: Reachable>(
        self: &Arc<Self>,
        reach: Reach,
        key: &str,
        command: M::Command,
    ) -> Reply<M> {
        let may_be_remote =
            reach == Reach::Cluster && self.partitions.deployment.leaders_can_move();
        let Some(body) = may_be_remote.then(|| M::encode_command(&command)).flatten() else {
            return M::call(self, key, command);
        };
        let is_repeatable = M::is_repeatable(&command);
        let key = key.to_owned();
        let request =
            CallShard { subject: M::SUBJECT, key, body: body.clone(), ..CallShard::default() };
        let this = Arc::clone(self);
        Box::pin(async move {
            this.ensure_topic_of::<M>().finish().await?;
            let index = this.shard_of::<M>(&request.key).ok_or(CallError::NotAvailable)?;
            let reply = this.send_to_shard::<M>(index, request, is_repeatable).await?;
            let reply = off_thread(move || M::decode_reply_to(&body, &reply)).await;
            Ok(reply.ok_or(CallError::NotAvailable)?)
        })
    }

    /// Folds `visit` over the rows of all shards of all brokers, on the blocking pool. The rows are
    /// durable, and a missing shard is an error.
    pub async fn fold_rows<L: ReachableListing, A: Send + 'static>(
        self: &Arc<Self>,
        listing: L,
        initial: A,
        visit: impl Fn(&mut A, L::Row) + Send + Sync + 'static,
    ) -> Result<A, CallError> {
        let body = encode(&listing, VERSION).into();
        let request = CallShard { subject: L::SUBJECT, body, ..CallShard::default() };
        let calls = all_shards::<L::Machine>(&self.metadata.image()).map(|index| {
            let this = Arc::clone(self);
            let request = request.clone();
            async move { this.send_to_shard::<L::Machine>(index, request, true).await }
        });
        let mut responses = stream::iter(Vec::from_iter(calls)).buffered(SHARDS_IN_FLIGHT_MAX);
        let visit = Arc::new(visit);
        let mut folded = initial;
        while let Some(rows) = responses.next().await.transpose()? {
            let visit = Arc::clone(&visit);
            let add =
                move || L::decode_rows(&rows, &mut |row| visit(&mut folded, row)).map(|()| folded);
            folded = off_thread(add).await.ok_or(CallError::NotAvailable)?;
        }
        Ok(folded)
    }

    async fn send_to_shard<M: Coordinated>(
        &self,
        index: PartitionIndex,
        request: CallShard,
        is_repeatable: bool,
    ) -> Result<Bytes, CallError> {
        let mut retries = ShardRetries::default();
        loop {
            let result = match self.locate_shard::<M>(&self.metadata.image(), index) {
                Some((broker, shard)) => {
                    self.send_once(broker, CallShard { shard, ..request.clone() }).await
                }
                None => Err(Failure::NotStarted),
            };
            match result {
                Ok(body) => return Ok(body),
                Err(Failure::NotStarted) => {}
                Err(Failure::Call(CallError::GivenUp)) if is_repeatable => {}
                Err(Failure::Call(error)) => return Err(error),
            }
            self.pause_before_retry(&mut retries).await?;
        }
    }

    /// Fails if the shard will not appear on another broker, or has not for too long.
    pub async fn pause_before_retry(&self, retries: &mut ShardRetries) -> Result<(), CallError> {
        if !self.partitions.deployment.leaders_can_move() || self.shutdown.is_requested() {
            return Err(CallError::GivenUp);
        }
        let clock = self.router.clock();
        let now = clock.monotonic();
        if now >= *retries.deadline.get_or_insert(now + UNSERVED_WAIT_MAX) {
            return Err(CallError::NotAvailable);
        }
        retries.backoff.wait(&**clock).await;
        Ok(())
    }

    async fn send_once(&self, broker: BrokerId, request: CallShard) -> Result<Bytes, Failure> {
        let response = self.router.call(broker, request).await.map_err(|error| {
            debug!(%error, %broker, "a request to a coordinator failed");
            match error {
                // Another attempt would fail in the same way.
                PeerError::Unsupported | PeerError::TooLarge | PeerError::Malformed => {
                    CallError::NotAvailable.into()
                }
                _ if error.may_have_run() => CallError::GivenUp.into(),
                _ => Failure::NotStarted,
            }
        })?;
        let status = usize::try_from(response.status).ok().and_then(|code| STATUSES.get(code));
        status.copied().unwrap_or(Err(CallError::NotAvailable.into())).map(|()| response.body)
    }
}

/// The receiving side.
impl Coordinators {
    pub(super) fn serve_shard_call(self: &Arc<Self>, request: CallShard) -> Step<CalledShard> {
        let this = Arc::clone(self);
        let result = match request.subject {
            GROUP_COMMAND => this.start_command::<GroupShard>(request),
            TRANSACTION_COMMAND => this.start_command::<TransactionShard>(request),
            GROUP_LISTING => Box::pin(this.serve_listing::<ListGroups>(request)),
            TRANSACTION_LISTING => Box::pin(this.serve_listing::<ListTransactions>(request)),
            _ => Box::pin(ready(Err(CallError::NotAvailable.into()))),
        };
        Step::later(async move {
            let result = result.await;
            let status = result.as_ref().map(drop).map_err(|failure| *failure);
            let code = (0..).zip(STATUSES).find(|(_, known)| *known == status);
            let (status, _) = code.expect("every status has a code");
            CalledShard { status, body: result.unwrap_or_default() }
        })
    }

    /// Queues a repeatable command before it returns, so that those of one sender stay in order.
    fn start_command<M: Reachable>(
        self: Arc<Self>,
        CallShard { shard, key, body, .. }: CallShard,
    ) -> BoxFuture<Result<Bytes, Failure>> {
        let Some(command) = M::decode_command(&body) else {
            return Box::pin(ready(Err(CallError::NotAvailable.into())));
        };
        if let Err(failure) = self.check_owner::<M>(shard) {
            return Box::pin(ready(Err(failure)));
        }
        if M::is_repeatable(&command) {
            return Box::pin(encode_reply::<M>(M::call(&self, &key, command)));
        }
        Box::pin(async move {
            self.until_served::<M>(shard).await?;
            encode_reply::<M>(M::call(&self, &key, command)).await
        })
    }

    async fn serve_listing<L: ReachableListing>(
        self: Arc<Self>,
        CallShard { shard, body, .. }: CallShard,
    ) -> Result<Bytes, Failure> {
        let listing: L = decode(&body, VERSION).ok_or(CallError::NotAvailable)?;
        self.until_served::<L::Machine>(shard).await?;
        if self.without_empty::<L::Machine>(&[shard.index]).await.is_empty() {
            return Ok(Bytes::new());
        }
        let encode = move |view: &ShardView<'_, L::Machine>| listing.encode_rows(view);
        let inspected = L::Machine::coordinator(&self).inspect(shard.index, encode).await?;
        // A sync fails if the shard leaves meanwhile.
        Ok(inspected.durable().await.map_err(|_| CallError::GivenUp)?)
    }

    /// A command that the shard rejects later may have had an effect, for all its sender knows.
    async fn until_served<M: Coordinated>(&self, shard: ShardRef) -> Result<(), Failure> {
        if !self.partitions.deployment.leaders_can_move() {
            return Ok(());
        }
        M::coordinator(self).until_settled(shard.index).ok_or(Failure::NotStarted)?.await;
        self.check_owner::<M>(shard)
    }

    fn check_owner<M: Coordinated>(&self, shard: ShardRef) -> Result<(), Failure> {
        let located = self.locate_shard::<M>(&self.metadata.image(), shard.index);
        (located == Some((self.settings.node_id, shard))).then_some(()).ok_or(Failure::NotStarted)
    }
}

async fn encode_reply<M: Reachable>(reply: Reply<M>) -> Result<Bytes, Failure> {
    let reply = reply.await.map_err(|error| match error {
        CoordinatorError::Call(error) => error,
        CoordinatorError::NoTopic { .. } => CallError::NotAvailable,
    })?;
    Ok(off_thread(move || M::encode_reply(&reply)).await.ok_or(CallError::NotAvailable)?)
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

impl Reachable for GroupShard {
    const SUBJECT: i8 = GROUP_COMMAND;

    fn call(coordinators: &Arc<Coordinators>, group: &str, command: GroupCommand) -> Reply<Self> {
        coordinators.call_group_shard(group, command)
    }
}

impl Reachable for TransactionShard {
    const SUBJECT: i8 = TRANSACTION_COMMAND;

    fn call(coordinators: &Arc<Coordinators>, id: &str, command: Self::Command) -> Reply<Self> {
        coordinators.transaction_call(id, command)
    }
}

impl ReachableListing for ListGroups {
    const SUBJECT: i8 = GROUP_LISTING;
}

impl ReachableListing for ListTransactions {
    const SUBJECT: i8 = TRANSACTION_LISTING;
}
