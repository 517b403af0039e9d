//! The requests for delegation tokens.

use bytes::Bytes;
use highwater_kafka::codec;
use highwater_security::sasl::DelegationToken;
use highwater_security::{Principal, Secret};
use highwater_types::Timestamp;
use kafka_protocol::messages::create_delegation_token_request::CreatableRenewers;
use kafka_protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use kafka_protocol::messages::describe_delegation_token_response::DescribedDelegationToken;
use kafka_protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};

use super::{ClientError, Cluster, Route};

/// The first version of creations and descriptions in which owner and requester may differ.
const WITH_REQUESTER: i16 = 3;
const CHANGE_VERSION: i16 = 2;

impl Cluster {
    /// Returns the token and its HMAC. Without `owner`, it belongs to the caller.
    pub async fn create_token(
        &mut self,
        owner: Option<&Principal>,
        renewers: &[Principal],
        lifetime_ms: i64,
    ) -> Result<(DelegationToken, Secret), ClientError> {
        let renewer = |renewer: &Principal| {
            CreatableRenewers::default()
                .with_principal_type(codec::text(renewer.principal_type()))
                .with_principal_name(codec::text(renewer.name()))
        };
        let mut request = CreateDelegationTokenRequest::default()
            .with_renewers(renewers.iter().map(renewer).collect())
            .with_max_lifetime_ms(lifetime_ms);
        if let Some(owner) = owner {
            request.owner_principal_type = Some(codec::text(owner.principal_type()));
            request.owner_principal_name = Some(codec::text(owner.name()));
        }
        self.on(Route::Any, async |client| {
            let response = client.connection.call(&request, WITH_REQUESTER).await?;
            check(response.error_code, "creating a delegation token")?;
            let owner = Principal::new(&response.principal_type, &response.principal_name);
            let token = DelegationToken {
                id: response.token_id.to_string(),
                requester: requester(
                    &response.token_requester_principal_type,
                    &response.token_requester_principal_name,
                    &owner,
                ),
                owner,
                renewers: renewers.to_vec(),
                issued_at: Timestamp::new(response.issue_timestamp_ms),
                lifetime_ends_at: Timestamp::new(response.max_timestamp_ms),
                expires_at: Timestamp::new(response.expiry_timestamp_ms),
            };
            Ok((token, response.hmac.to_vec().into()))
        })
        .await
    }

    /// The visible tokens of `owners` with their HMACs; all visible ones if `owners` is empty.
    pub async fn describe_tokens(
        &mut self,
        owners: &[Principal],
    ) -> Result<Vec<(DelegationToken, Secret)>, ClientError> {
        let owner = |owner: &Principal| {
            DescribeDelegationTokenOwner::default()
                .with_principal_type(codec::text(owner.principal_type()))
                .with_principal_name(codec::text(owner.name()))
        };
        let owners = (!owners.is_empty()).then(|| owners.iter().map(owner).collect());
        let request = DescribeDelegationTokenRequest::default().with_owners(owners);
        self.on(Route::Any, async |client| {
            let response = client.connection.call(&request, WITH_REQUESTER).await?;
            check(response.error_code, "listing delegation tokens")?;
            Ok(response
                .tokens
                .iter()
                .map(|described| (token(described), described.hmac.to_vec().into()))
                .collect())
        })
        .await
    }

    /// Returns the new expiry time.
    pub async fn renew_token(
        &mut self,
        hmac: &Secret,
        period_ms: i64,
    ) -> Result<Timestamp, ClientError> {
        let request = RenewDelegationTokenRequest::default()
            .with_hmac(Bytes::copy_from_slice(hmac.expose()))
            .with_renew_period_ms(period_ms);
        self.on(Route::Any, async |client| {
            let response = client.connection.call(&request, CHANGE_VERSION).await?;
            check(response.error_code, "renewing the delegation token")?;
            Ok(Timestamp::new(response.expiry_timestamp_ms))
        })
        .await
    }

    /// Returns the new expiry time.
    pub async fn expire_token(
        &mut self,
        hmac: &Secret,
        period_ms: i64,
    ) -> Result<Timestamp, ClientError> {
        let request = ExpireDelegationTokenRequest::default()
            .with_hmac(Bytes::copy_from_slice(hmac.expose()))
            .with_expiry_time_period_ms(period_ms);
        self.on(Route::Any, async |client| {
            let response = client.connection.call(&request, CHANGE_VERSION).await?;
            check(response.error_code, "expiring the delegation token")?;
            Ok(Timestamp::new(response.expiry_timestamp_ms))
        })
        .await
    }
}

fn token(described: &DescribedDelegationToken) -> DelegationToken {
    let owner = Principal::new(&described.principal_type, &described.principal_name);
    let renewers = described.renewers.iter();
    DelegationToken {
        id: described.token_id.to_string(),
        requester: requester(
            &described.token_requester_principal_type,
            &described.token_requester_principal_name,
            &owner,
        ),
        owner,
        renewers: renewers
            .map(|renewer| Principal::new(&renewer.principal_type, &renewer.principal_name))
            .collect(),
        issued_at: Timestamp::new(described.issue_timestamp),
        lifetime_ends_at: Timestamp::new(described.max_timestamp),
        expires_at: Timestamp::new(described.expiry_timestamp),
    }
}

/// Older versions name no requester, because it is always the owner.
fn requester(principal_type: &str, name: &str, owner: &Principal) -> Principal {
    if name.is_empty() { owner.clone() } else { Principal::new(principal_type, name) }
}

fn check(code: i16, action: &str) -> Result<(), ClientError> {
    ClientError::check(code, None, || action.to_owned())
}
