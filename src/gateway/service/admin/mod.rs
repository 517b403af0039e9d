//! Administration with the caller's rights, for REST and gRPC.
//!
//! A topic or group that the caller may not describe is reported as missing. What the broker
//! rejects as invalid has the code [`INVALID`], as in Confluent's REST proxy.

pub mod acls;
pub mod configs;
pub mod groups;
pub mod lag;
pub mod offsets;
pub mod page;
pub mod quotas;
pub mod reset;
pub mod topics;
pub mod users;

use highwater_broker::off_thread;
use highwater_broker::session::{Denied, Node, Session, TopicRef};
use highwater_broker::topics::Mode;
use highwater_security::acl::ResourceType;

use super::error::ApiError;

pub const INVALID: u32 = 40002;

/// The longest string of the Kafka protocol, whose clients must be able to read what is stored.
const STRING_BYTES_MAX: usize = i16::MAX as usize;

/// Runs `work` on the blocking pool, as one of the broker's few concurrent admin requests.
pub async fn blocking<T: Send + 'static>(
    session: &Session,
    work: impl FnOnce(&Session) -> T + Send + 'static,
) -> T {
    let permit = session.admin_permit().await;
    let owned = session.clone();
    let request = async move {
        off_thread(move || {
            let _permit = permit;
            work(&owned)
        })
        .await
    };
    session.with_propagation(request).await
}

pub fn mode(dry_run: bool) -> Mode {
    if dry_run { Mode::ValidateOnly } else { Mode::Apply }
}

/// The error for an operation on `topic` that was denied.
fn topic_denied(session: &Session, topic: &str) -> ApiError {
    match session.metadata().topic_for_describe(TopicRef::Name(topic)) {
        Some(_) => Denied(ResourceType::Topic).into(),
        None => ApiError::unknown_topic(topic),
    }
}

fn check_length(what: &str, text: &str) -> Result<(), ApiError> {
    if text.len() > STRING_BYTES_MAX {
        return Err(ApiError::new(INVALID, format!("{what} exceeds {STRING_BYTES_MAX} bytes")));
    }
    Ok(())
}

#[derive(Clone, Debug)]
pub struct Cluster {
    pub id: String,
    pub controller: i32,
    pub brokers: Vec<BrokerNode>,
}

/// A live broker, with its advertised address on the listener whose security the gateway shares.
#[derive(Clone, Debug)]
pub struct BrokerNode {
    pub id: i32,
    pub host: String,
    pub port: u16,
    pub rack: Option<String>,
}

/// Needs no right, as in Kafka.
pub fn describe_cluster(session: &Session) -> Cluster {
    let metadata = session.metadata();
    let topology = session.topology(&metadata);
    let broker = |Node { id, host, port, rack }: Node<'_>| BrokerNode {
        id: id.get(),
        host: host.to_owned(),
        port,
        rack: rack.map(str::to_owned),
    };
    Cluster {
        id: metadata.cluster_id().to_owned(),
        controller: topology.controller().get(),
        brokers: topology.nodes().into_iter().map(broker).collect(),
    }
}
