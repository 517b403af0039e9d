//! ACLs, SCRAM users and delegation tokens: their operations, their part of the ledger, and the
//! oracle that they exist exactly as acknowledged.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_env::SeededRandom;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::*;

use crate::client::{Reply, check};
use crate::node::Node;
use crate::operations::Operation;
use crate::support::group_requests::text;
use crate::support::raw::Connection;
use crate::support::simulated_disk::below;
use crate::trace;
use crate::world::World;

pub const AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// The ACLs restrict nobody, and no token expires during a test.
pub const SETTINGS: [(&str, &str); 7] = [
    ("authorizer.class.name", AUTHORIZER),
    ("super.users", "User:ANONYMOUS"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_owner=secret;",
    ),
    ("delegation.token.secret.key", "secret"),
    ("delegation.token.expiry.time.ms", "10000000000"),
    ("delegation.token.max.lifetime.ms", "20000000000"),
];
const TOKEN_PERIOD_MS: i64 = 10_000_000_000;

const NAMES: [&str; 3] = ["x", "y", "z"];

/// An ACL is named by its topic, and a token by its renewer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Entry {
    Acl(&'static str),
    User(&'static str),
    Token(&'static str),
}

#[derive(Clone, Copy, Debug)]
pub enum AccessChange {
    /// Creates the entry, or changes the user's password or the token's expiry.
    Put(Entry),
    Delete(Entry),
}

/// The value of an entry: 0 for an ACL, the iterations of a user, the expiry time of a token.
type Entries = BTreeMap<Entry, i64>;

#[derive(Clone, Debug, Default)]
pub struct AccessLedger {
    entries: Entries,
    /// The value that a change with an unknown outcome would have left. The entry is not used until
    /// a restart has resolved the outcome.
    in_doubt: BTreeMap<Entry, Option<i64>>,
    hmacs: BTreeMap<Entry, Bytes>,
    is_used: bool,
}

/// Inserts changes into generated operations, most often where a fault is about to strike.
pub fn interleave(seed: u64, operations: Vec<Operation>) -> Vec<Operation> {
    let random = SeededRandom::new(seed.rotate_left(32));
    let draw = || {
        let kind = [Entry::Acl, Entry::User, Entry::Token][below(&random, 3)];
        let entry = kind(NAMES[below(&random, NAMES.len())]);
        let is_deletion = below(&random, 5) < 2;
        if is_deletion { AccessChange::Delete(entry) } else { AccessChange::Put(entry) }
    };
    let with_change = |operation| {
        let one_in = if matches!(operation, Operation::Inject(_)) { 2 } else { 5 };
        [Some(operation), (below(&random, one_in) == 0).then(|| Operation::ChangeAccess(draw()))]
    };
    operations.into_iter().flat_map(with_change).flatten().collect()
}

pub fn change(world: &mut World, change: AccessChange) -> Option<()> {
    let (AccessChange::Put(entry) | AccessChange::Delete(entry)) = change;
    let value = match change {
        AccessChange::Put(Entry::Acl(_)) => Some(0),
        AccessChange::Put(Entry::User(_)) => Some(4096 + world.next_id() % 10_000),
        AccessChange::Put(Entry::Token(_)) => Some(world.node.now_ms() + TOKEN_PERIOD_MS),
        AccessChange::Delete(_) => None,
    };
    let ledger = &mut world.ledger.access;
    if ledger.in_doubt.contains_key(&entry) || ledger.entries.get(&entry).copied() == value {
        return None;
    }
    ledger.is_used = true;
    let reply = match entry {
        Entry::Acl(name) => change_acl(&mut world.node, name, value.is_some()),
        Entry::User(name) => change_user(&mut world.node, name, value),
        Entry::Token(name) => match ledger.hmacs.get(&entry) {
            Some(hmac) => change_token(&mut world.node, hmac, value.is_some()),
            None => {
                let created = create_token(&mut world.node, name);
                created.map(|hmac| drop(ledger.hmacs.insert(entry, hmac)))
            }
        },
    };
    if world.expect(change, reply).is_none() {
        world.ledger.access.in_doubt.insert(entry, value);
        world.ledger.restarted_since_doubt = false;
        return None;
    }
    trace::cover("changes of ACLs, users and tokens");
    world.ledger.access.set(entry, value);
    Some(())
}

pub fn check_access(world: &mut World) -> Option<()> {
    if !world.ledger.access.is_used {
        return None;
    }
    let (served, hmacs) =
        world.request("ACLs, users and tokens", |world| describe(&mut world.node))?;
    let ledger = &mut world.ledger.access;
    if world.ledger.restarted_since_doubt {
        for (entry, value) in std::mem::take(&mut ledger.in_doubt) {
            trace::cover("changes of ACLs, users and tokens in doubt");
            if served.get(&entry).copied() == value {
                ledger.set(entry, value);
            }
            if let Some(hmac) = hmacs.get(&entry) {
                ledger.hmacs.entry(entry).or_insert_with(|| hmac.clone());
            }
        }
    }
    let is_settled = |(entry, _): &(&Entry, &i64)| !ledger.in_doubt.contains_key(entry);
    let [served, expected] =
        [&served, &ledger.entries].map(|all| all.iter().filter(is_settled).collect::<Vec<_>>());
    assert_eq!(served, expected, "the ACLs, users or tokens are not as acknowledged");
    for (entry, _) in expected {
        assert_eq!(hmacs.get(entry), ledger.hmacs.get(entry), "the HMAC of {entry:?} has changed");
    }
    Some(())
}

impl AccessLedger {
    fn set(&mut self, entry: Entry, value: Option<i64>) {
        if let Some(value) = value {
            self.entries.insert(entry, value);
        } else {
            self.entries.remove(&entry);
            self.hmacs.remove(&entry);
        }
    }
}

/// Logs in as the owner of the tokens. PLAIN does not touch the disk, so no fault can fail it.
pub fn log_in(connection: &mut Connection) -> std::io::Result<()> {
    connection.call(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN")))?;
    let token = SaslAuthenticateRequest::default().with_auth_bytes("\0owner\0secret".into());
    assert_eq!(connection.call(1, &token)?.error_code, 0);
    Ok(())
}

fn change_acl(node: &mut Node, topic: &str, exists: bool) -> Reply<()> {
    if exists {
        let acl = AclCreation::default()
            .with_resource_type(2)
            .with_resource_name(text(topic))
            .with_principal(text("User:reader"))
            .with_host(text("*"))
            .with_operation(3)
            .with_permission_type(3);
        let request = CreateAclsRequest::default().with_creations(vec![acl]);
        return check(node.call(3, &request)?.results[0].error_code);
    }
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(2)
        .with_resource_name_filter(Some(text(topic)))
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let response = node.call(3, &DeleteAclsRequest::default().with_filters(vec![filter]))?;
    let result = &response.filter_results[0];
    check(result.error_code)?;
    result.matching_acls.iter().try_for_each(|acl| check(acl.error_code))
}

fn change_user(node: &mut Node, name: &str, iterations: Option<i64>) -> Reply<()> {
    let request = AlterUserScramCredentialsRequest::default();
    let request = match iterations {
        Some(iterations) => request.with_upsertions(vec![
            ScramCredentialUpsertion::default()
                .with_name(text(name))
                .with_mechanism(1)
                .with_iterations(iterations as i32)
                .with_salt("salt".into())
                .with_salted_password("salted".into()),
        ]),
        None => request.with_deletions(vec![
            ScramCredentialDeletion::default().with_name(text(name)).with_mechanism(1),
        ]),
    };
    check(node.call(0, &request)?.results[0].error_code)
}

fn create_token(node: &mut Node, renewer: &str) -> Reply<Bytes> {
    let user = CreatableRenewers::default().with_principal_type(text("User"));
    let renewers = vec![user.with_principal_name(text(renewer))];
    let request = CreateDelegationTokenRequest::default().with_renewers(renewers);
    let response = node.call_logged_in(3, &request)?;
    check(response.error_code).map(|()| response.hmac)
}

fn change_token(node: &mut Node, hmac: &Bytes, is_renewal: bool) -> Reply<()> {
    if is_renewal {
        let request = RenewDelegationTokenRequest::default().with_hmac(hmac.clone());
        return check(node.call_logged_in(2, &request)?.error_code);
    }
    let request = ExpireDelegationTokenRequest::default().with_hmac(hmac.clone());
    check(node.call_logged_in(2, &request.with_expiry_time_period_ms(-1))?.error_code)
}

/// Returns all entries, and the HMACs of the tokens.
fn describe(node: &mut Node) -> Reply<(Entries, BTreeMap<Entry, Bytes>)> {
    let any = DescribeAclsRequest::default()
        .with_resource_type_filter(1)
        .with_resource_name_filter(None)
        .with_principal_filter(None)
        .with_host_filter(None)
        .with_operation(1)
        .with_permission_type(1);
    let acls = node.call(3, &any)?;
    let users = node.call(0, &DescribeUserScramCredentialsRequest::default())?;
    let tokens =
        node.call_logged_in(3, &DescribeDelegationTokenRequest::default().with_owners(None))?;
    [acls.error_code, users.error_code, tokens.error_code].into_iter().try_for_each(check)?;
    let known =
        |name: &str| *NAMES.iter().find(|known| **known == name).expect("a name that was sent");
    let mut entries = Entries::new();
    let mut hmacs = BTreeMap::new();
    let mut add = |entry, value| assert_eq!(entries.insert(entry, value), None, "two {entry:?}");
    for resource in &acls.resources {
        resource.acls.iter().for_each(|_| add(Entry::Acl(known(&resource.resource_name)), 0));
    }
    for user in &users.results {
        add(Entry::User(known(&user.user)), user.credential_infos[0].iterations.into());
    }
    for token in tokens.tokens {
        let entry = Entry::Token(known(&token.renewers[0].principal_name));
        add(entry, token.expiry_timestamp);
        hmacs.insert(entry, token.hmac);
    }
    Ok((entries, hmacs))
}
