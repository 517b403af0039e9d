//! Appends dead letters to a partition that another broker leads.

use std::sync::Arc;

use bytes::Bytes;
use highwater_broker_partitions::partition::PartitionAppendError;
use highwater_broker_peers::PeerRequest;
use highwater_broker_peers::router::{PartitionRef, is_plain_batch};
use highwater_env::{Step, off_thread};
use highwater_types::BrokerId;
use highwater_types::wire::wire_structs;

use super::{Appended, DeadLetters, WriteError, append, open_target};

wire_structs! {
    struct AppendDeadLetters {
        target: PartitionRef,
        batch: Bytes,
    }

    struct AppendedDeadLetters {
        error: Option<String>,
        /// The number of dead letters. They are durable.
        letters: i64,
    }
}

impl PeerRequest for AppendDeadLetters {
    const KEY: i16 = 210;
    type Response = AppendedDeadLetters;
}

/// The append is serial, so that the batches of one broker keep their order.
pub(super) fn append_dead_letters(
    writer: &Arc<DeadLetters>,
    _: BrokerId,
    request: AppendDeadLetters,
) -> Step<AppendedDeadLetters> {
    let writer = Arc::clone(writer);
    let backpressure = writer.persistence.backpressure();
    Step::serial(async move {
        let appended = append_when_current(writer, request).await;
        Step::later(async move {
            // The sender limits its requests in flight, so a late response slows it down.
            if let Some(backpressure) = backpressure {
                backpressure.await;
            }
            match async { appended?.until_durable().await }.await {
                Ok(letters) => AppendedDeadLetters { error: None, letters: letters.cast_signed() },
                Err(error) => AppendedDeadLetters { error: Some(error.to_string()), letters: 0 },
            }
        })
    })
}

/// The sender may just have restricted the readers of the topic, which this broker must know first.
async fn append_when_current(
    writer: Arc<DeadLetters>,
    AppendDeadLetters { target, batch }: AppendDeadLetters,
) -> Result<Appended, WriteError> {
    if let Some(caught_up) = writer.persistence.confirm_leadership() {
        caught_up.await.map_err(|_| PartitionAppendError::Retired)?;
    }
    off_thread(move || {
        if !is_plain_batch(&batch) {
            return Err(WriteError::Malformed);
        }
        append(open_target(&writer, target)?, batch.into(), writer.env.clock.wall())
    })
    .await
}
