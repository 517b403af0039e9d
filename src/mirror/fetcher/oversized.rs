//! Finds the partitions whose next batch exceeds the memory for a response. A broker returns such a
//! batch whatever the limits of the fetch, so it would hold up all partitions of the session.

use std::time::Duration;

use highwater_kafka_client::mirroring::{FetchLimits, Position};

use super::Fetcher;
use crate::problem::Problem;

/// Only a restart with more memory or the source's retention helps.
const RETRY_INTERVAL: Duration = Duration::from_secs(60);

impl Fetcher<'_> {
    /// Fetches the next batch of each suspect that has joined the session, alone. One that is too
    /// large leaves the session again.
    pub(super) async fn probe_suspects(&mut self) -> Result<(), Problem> {
        self.suspects.retain(|name| self.cursors.contains_key(name));
        let mut connection = None;
        for name in self.suspects.clone() {
            let Some(position) = self.session.position(&name) else { continue };
            let next = self.cursors[&name].expected.map(|last| last.origin.last_offset.plus(1));
            let position = Position { offset: next.unwrap_or(position.offset), ..position };
            let probe = [(name.clone(), position)];
            let limits = FetchLimits::one_batch(self.includes_delayed);
            let mut client = match connection.take() {
                Some(client) => client,
                None => self.connect().await?,
            };
            match client.fetch_each(probe.chunks(1), limits, |_, _| ()).await {
                Ok(()) => {
                    self.suspects.remove(&name);
                    connection = Some(client);
                }
                Err(error) if error.is_oversized() => {
                    self.session.remove(&name);
                    self.waiting.insert(name.clone(), self.context.monotonic() + RETRY_INTERVAL);
                    let problem = Problem::other(error).during("its next batch is too large");
                    self.with_status(&name, |partition| partition.fail(problem));
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}
