//! FindCoordinator requests for groups and transactional ids (KIP-98, KIP-699).

use std::fmt;

use highwater_kafka::codec;
use kafka_protocol::messages::FindCoordinatorRequest;

use super::{Client, ClientError};

const FIND_COORDINATOR_VERSION: i16 = 5;
/// The first version that takes a list of keys.
const BATCHED_FROM: i16 = 4;
const KEYS_MAX: usize = 100;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coordinated<'a> {
    Group(&'a str),
    Transactions(&'a str),
}

impl Coordinated<'_> {
    /// The key type on the wire (Kafka's `CoordinatorType`).
    pub(super) fn key_type(self) -> i8 {
        match self {
            Self::Group(_) => 0,
            Self::Transactions(_) => 1,
        }
    }

    pub(super) fn key(&self) -> &str {
        match self {
            Self::Group(key) | Self::Transactions(key) => key,
        }
    }
}

impl fmt::Display for Coordinated<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Group(group) => write!(f, "group {group}"),
            Self::Transactions(id) => write!(f, "transactional id {id}"),
        }
    }
}

impl Client {
    /// Returns the node id and address of the coordinator. The request makes the broker create the
    /// coordinator's internal topic if it does not exist yet.
    pub async fn coordinator(&mut self, of: Coordinated<'_>) -> Result<(i32, String), ClientError> {
        self.coordinators(&[of]).await?.pop().expect("there is a result for each key")
    }

    /// Returns a result for each key, in one round trip. The keys must be of one type.
    pub(super) async fn coordinators(
        &mut self,
        keys: &[Coordinated<'_>],
    ) -> Result<Vec<Result<(i32, String), ClientError>>, ClientError> {
        let version = self
            .connection
            .negotiate_version::<FindCoordinatorRequest>(FIND_COORDINATOR_VERSION)?;
        let batches = keys.chunks(if version >= BATCHED_FROM { KEYS_MAX } else { 1 });
        let requests = batches.clone().map(|keys| request(keys, version));
        self.connection.pipeline(requests, version).await?;
        let mut results = Vec::new();
        for keys in batches {
            let response = self.connection.receive::<FindCoordinatorRequest>(version).await?;
            for of in keys {
                let what = || format!("coordinator of {of}");
                if version < BATCHED_FROM {
                    let found = (response.node_id.0, address(&response.host, response.port));
                    results
                        .push(ClientError::check(response.error_code, None, what).map(|()| found));
                    continue;
                }
                let mut all = response.coordinators.iter();
                let Some(found) = all.find(|found| found.key.as_str() == of.key()) else {
                    return Err(self.connection.malformed("the response lacks a coordinator"));
                };
                let checked =
                    ClientError::check(found.error_code, found.error_message.as_deref(), what);
                results.push(checked.map(|()| (found.node_id.0, address(&found.host, found.port))));
            }
        }
        Ok(results)
    }
}

fn request(keys: &[Coordinated<'_>], version: i16) -> FindCoordinatorRequest {
    let request = FindCoordinatorRequest::default().with_key_type(keys[0].key_type());
    if version >= BATCHED_FROM {
        request.with_coordinator_keys(keys.iter().map(|of| codec::text(of.key())).collect())
    } else {
        request.with_key(codec::text(keys[0].key()))
    }
}

fn address(host: &str, port: i32) -> String {
    format!("{host}:{port}")
}
