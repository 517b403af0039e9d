//! `--follow`: one task and one connection per partition, so that no partition waits for another.
//! The tasks reconnect indefinitely if the broker goes away.

use std::collections::BTreeSet;

use tokio::sync::mpsc;

use super::{ConsumeArguments, DecodedFetch, FetchError, Printer, fetch};
use crate::cli::CommandError;
use crate::cli::output::progress::note;
use crate::cli::output::table::printable;
use crate::env;
use crate::kafka::client::{Backoff, Client};
use crate::types::{Offset, PartitionIndex};

/// The number of fetch responses queued for printing. A slow reader of the output slows down
/// fetching.
const QUEUED_FETCHES_MAX: usize = 4;

type PartitionFetch = (PartitionIndex, Result<DecodedFetch, FetchError>);

/// Prints new records from all partitions as they arrive.
pub(super) async fn follow(
    printer: &mut Printer<'_>,
    positions: Vec<(PartitionIndex, Offset)>,
) -> Result<(), CommandError> {
    let (sender, fetches) = mpsc::channel(QUEUED_FETCHES_MAX);
    let mut tasks = Vec::new();
    for (partition, next) in positions {
        let (arguments, sender) = (printer.arguments.clone(), sender.clone());
        tasks.push(env::spawn(follow_partition(arguments, partition, next, sender)));
    }
    drop(sender);
    let result = print_all(printer, fetches).await;
    tasks.iter().for_each(tokio::task::JoinHandle::abort);
    result
}

async fn print_all(
    printer: &mut Printer<'_>,
    mut fetches: mpsc::Receiver<PartitionFetch>,
) -> Result<(), CommandError> {
    let mut interrupted = BTreeSet::new();
    while printer.wants_more() {
        let Some((partition, fetched)) = fetches.recv().await else { break };
        match fetched {
            Ok(decoded) => {
                if interrupted.remove(&partition) && interrupted.is_empty() {
                    note("reconnected");
                }
                printer.print(partition, &decoded, Offset::new(i64::MAX))?;
                printer.out.flush()?;
            }
            Err(FetchError::Client(error)) if error.is_transient() => {
                if interrupted.is_empty() {
                    note(&format!("{}; reconnecting", printable(&error.to_string())));
                }
                interrupted.insert(partition);
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Fetches one partition until the receiver is dropped.
async fn follow_partition(
    arguments: ConsumeArguments,
    partition: PartitionIndex,
    mut next: Offset,
    sender: mpsc::Sender<PartitionFetch>,
) {
    let (mut client, mut backoff) = (None, Backoff::default());
    loop {
        let fetched = connect_and_fetch(&mut client, &arguments, partition, next).await;
        let has_failed = fetched.is_err();
        if let Ok(decoded) = &fetched {
            (next, backoff) = (decoded.next_offset, Backoff::default());
        }
        if sender.send((partition, fetched)).await.is_err() {
            return;
        }
        if has_failed {
            client = None;
            backoff.wait().await;
        }
    }
}

async fn connect_and_fetch(
    client: &mut Option<Client>,
    arguments: &ConsumeArguments,
    partition: PartitionIndex,
    offset: Offset,
) -> Result<DecodedFetch, FetchError> {
    let client = match client {
        Some(client) => client,
        None => client.insert(arguments.address.try_connect().await?),
    };
    fetch(client, arguments, partition, offset).await
}
