//! The tasks that run on etcd's runtime for as long as an incarnation lasts.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_env::Mistake;
use highwater_observe::info;
use highwater_storage::remote::wal::EntryId;

use super::{FENCED, Shared, head_of};
use crate::etcd::export::{self, CutState, ExportState};
use crate::etcd::state::{self, WalState};
use crate::etcd::view::decode;

const RENEWALS_PER_LEASE: u32 = 4;
/// The end of the log is recorded this long after it has grown.
const END_DELAY: Duration = Duration::from_secs(1);
/// Each record of the end adds a revision to etcd, and wakes every broker.
const END_INTERVAL_MIN: Duration = Duration::from_secs(30);
/// Requests wait for the image once it has lacked a known change for this long.
const METADATA_LAG_MAX: Duration = Duration::from_secs(1);

/// A task that returns only with the reason why the incarnation must end.
type Endless = Result<Infallible, String>;

impl Shared {
    /// `revision` is that of the first view.
    pub(super) async fn run(&self, revision: i64) {
        let Err(reason) = tokio::select! {
            () = self.ended.requested() => return,
            ended = self.keep_lease() => ended,
            ended = self.serve_confirmations() => ended,
            ended = self.follow(revision) => ended,
            ended = self.record_ends() => ended,
            ended = self.report_cuts() => ended,
            ended = self.watch_metadata_lag() => ended,
        };
        self.end(&reason);
    }

    async fn serve_confirmations(&self) -> Endless {
        let key = self.member.wal.to_string();
        let read_keys = || async {
            let [wal, state, export] = self.etcd.get_each([&key, state::KEY, export::KEY]).await?;
            Ok((decode::<WalState>(&key, wal)?, decode(state::KEY, state)?, export))
        };
        let mut confirmed_end = 0;
        loop {
            self.read_requested.notified().await;
            let read = self.reads_started.fetch_add(1, Ordering::SeqCst) + 1;
            let stored_end = self.stored_end.load(Ordering::SeqCst);
            let (wal, state, export) = self.retry_transient(read_keys).await?;
            if !wal.is_some_and(|wal| wal.value.is_open) {
                return Err(FENCED.to_owned());
            }
            self.saw(state.as_ref());
            if Mistake::CutAfterConfirmation.is_planted() {
                confirmed_end = stored_end;
            }
            if let Some(export) = self.new_export(export) {
                self.cut.send_replace(Some(CutState { export, end: confirmed_end }));
            }
            confirmed_end = stored_end;
            self.reads_confirmed.send_replace(read);
        }
    }

    /// The id of the export with this value, unless it has its cut.
    fn new_export(&self, value: Option<Vec<u8>>) -> Option<i64> {
        let id = ExportState::decode(value?)?.id;
        self.cut.borrow().is_none_or(|cut| cut.export != id).then_some(id)
    }

    async fn report_cuts(&self) -> Endless {
        let mut changes = self.cut.subscribe();
        let mut reported = None;
        loop {
            // This struct has the sender, so waiting cannot fail.
            drop(changes.wait_for(|cut| *cut != reported).await);
            reported = *changes.borrow();
            let Some(cut) = reported else { continue };
            self.retry_transient(|| self.etcd.report_cut(self.member.wal, cut, self.member.lease))
                .await?;
        }
    }

    /// A lease that has lapsed while the log is still open is just taken again.
    async fn keep_lease(&self) -> Endless {
        loop {
            self.etcd.clock.sleep(self.etcd.settings.lease / RENEWALS_PER_LEASE).await;
            if !self.retry_transient(|| self.member.take_key(&self.etcd, self.node)).await? {
                return Err(FENCED.to_owned());
            }
        }
    }

    async fn follow(&self, mut revision: i64) -> Endless {
        loop {
            self.etcd.watch(revision).await;
            let view = self.retry_transient(|| self.etcd.view()).await?;
            if !view.wal(self.member.wal).is_open {
                return Err(FENCED.to_owned());
            }
            self.saw(view.state.as_ref());
            // An idle broker would make no confirmation.
            if self.new_export(view.export.clone()).is_some() {
                self.read_requested.notify_one();
            }
            // A broker may have come and gone between two reads.
            if **self.members.borrow() != view.members || view.abandoned_wals().next().is_some() {
                self.members.send_replace(Arc::new(view.members));
            }
            revision = view.revision;
            self.pace().await;
        }
    }

    async fn record_ends(&self) -> Endless {
        let mut confirmed_end = self.confirmed_end.subscribe();
        let mut recorded = 0;
        loop {
            // This struct has the sender, so waiting cannot fail.
            drop(confirmed_end.wait_for(|end| *end > recorded).await);
            self.etcd.clock.sleep(END_DELAY).await;
            recorded = *confirmed_end.borrow();
            self.retry_transient(|| self.etcd.raise_end(self.member.wal, recorded)).await?;
            self.etcd.clock.sleep(END_INTERVAL_MIN - END_DELAY).await;
        }
    }

    async fn watch_metadata_lag(&self) -> Endless {
        let mut state = self.state.subscribe();
        let mut published = self.published.subscribe();
        // This struct has the senders, so waiting cannot fail.
        drop(published.wait_for(|published| *published != EntryId::default()).await);
        loop {
            let known = *published.borrow();
            drop(state.wait_for(|state| head_of(state.as_ref()) > known).await);
            let head = self.head();
            let caught_up =
                async { drop(published.wait_for(|published| *published >= head).await) };
            tokio::pin!(caught_up);
            if self.etcd.clock.timeout(METADATA_LAG_MAX, &mut caught_up).await.is_err() {
                info!(entry = %head, "the metadata is behind the cluster's; requests wait until it has been read from the store");
                self.is_outdated.store(true, Ordering::Release);
                caught_up.await;
                self.is_outdated.store(false, Ordering::Release);
            }
        }
    }
}
