//! DescribeUserScramCredentials and AlterUserScramCredentials requests.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_kafka::{ErrorCode, codec};
use highwater_security::sasl::scram::{SaltedPassword, ScramMechanism};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};

use super::{Client, ClientError, Cluster, Route};

const VERSION: i16 = 0;

/// The mechanisms and iteration counts of each user.
pub type ScramUsers = BTreeMap<String, Vec<(ScramMechanism, i32)>>;

/// A change of one credential. A broker accepts only one for each user in a request.
#[derive(Clone, Debug)]
pub enum CredentialChange {
    Set(SaltedPassword),
    Delete(ScramMechanism),
}

impl Cluster {
    pub async fn alter_user(
        &mut self,
        name: &str,
        change: &CredentialChange,
    ) -> Result<(), ClientError> {
        let mut request = AlterUserScramCredentialsRequest::default();
        match change {
            CredentialChange::Set(password) => request.upsertions.push(
                ScramCredentialUpsertion::default()
                    .with_name(codec::text(name))
                    .with_mechanism(password.mechanism as i8)
                    .with_iterations(password.iterations)
                    .with_salt(Bytes::from(password.salt.clone()))
                    .with_salted_password(Bytes::copy_from_slice(password.salted.expose())),
            ),
            CredentialChange::Delete(mechanism) => request.deletions.push(
                ScramCredentialDeletion::default()
                    .with_name(codec::text(name))
                    .with_mechanism(*mechanism as i8),
            ),
        }
        self.on(Route::Controller, async |client| {
            let response = client.connection.call(&request, VERSION).await?;
            let [result] = &response.results[..] else {
                return Err(client.connection.malformed("the response does not match the user"));
            };
            let message = result.error_message.as_deref();
            ClientError::check(result.error_code, message, || format!("user {name}"))
        })
        .await
    }
}

impl Client {
    /// Describes all users, or only `name` if that user exists.
    pub async fn describe_users(&mut self, name: Option<&str>) -> Result<ScramUsers, ClientError> {
        let names = name.map(|name| vec![UserName::default().with_name(codec::text(name))]);
        let request = DescribeUserScramCredentialsRequest::default().with_users(names);
        let response = self.connection.call(&request, VERSION).await?;
        let what = || "listing users".to_owned();
        ClientError::check(response.error_code, response.error_message.as_deref(), what)?;
        let mut users = ScramUsers::new();
        let missing = ErrorCode::ResourceNotFound.number();
        for result in response.results.iter().filter(|result| result.error_code != missing) {
            ClientError::check(result.error_code, result.error_message.as_deref(), what)?;
            let credentials = result.credential_infos.iter().filter_map(|credential| {
                Some((
                    ScramMechanism::from_number(credential.mechanism).ok()?,
                    credential.iterations,
                ))
            });
            let mut credentials: Vec<_> = credentials.collect();
            credentials.sort_by_key(|(mechanism, _)| mechanism.name());
            users.insert(result.user.to_string(), credentials);
        }
        Ok(users)
    }
}
