//! DescribeAcls, CreateAcls and DeleteAcls requests.

use highwater_kafka::codec;
use highwater_security::acl::{Acl, AclFields};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};

use super::{Client, ClientError, Cluster, Route};

const VERSION: i16 = 3;

impl Cluster {
    /// Returns the first error; the ACLs without an error are still created.
    pub async fn create_acls(&mut self, acls: &[Acl]) -> Result<(), ClientError> {
        let creations = acls.iter().map(Acl::fields).map(|acl| {
            AclCreation::default()
                .with_resource_type(acl.resource_type)
                .with_resource_name(codec::text(acl.name))
                .with_resource_pattern_type(acl.pattern_type)
                .with_principal(codec::text(acl.principal))
                .with_host(codec::text(acl.host))
                .with_operation(acl.operation)
                .with_permission_type(acl.permission)
        });
        let request = CreateAclsRequest::default().with_creations(creations.collect());
        self.on(Route::Controller, async |client| {
            let results = client.connection.call(&request, VERSION).await?.results;
            if results.len() != acls.len() {
                return Err(client.connection.malformed("the response does not match the ACLs"));
            }
            results.iter().try_for_each(|result| {
                check(result.error_code, result.error_message.as_deref(), "creating")
            })
        })
        .await
    }

    /// Deletes and returns the ACLs that `filter` selects.
    pub async fn delete_acls(
        &mut self,
        filter: AclFields<Option<&str>>,
    ) -> Result<Vec<Acl>, ClientError> {
        let filter = DeleteAclsFilter::default()
            .with_resource_type_filter(filter.resource_type)
            .with_resource_name_filter(codec::optional_text(filter.name))
            .with_pattern_type_filter(filter.pattern_type)
            .with_principal_filter(codec::optional_text(filter.principal))
            .with_host_filter(codec::optional_text(filter.host))
            .with_operation(filter.operation)
            .with_permission_type(filter.permission);
        let request = DeleteAclsRequest::default().with_filters(vec![filter]);
        self.on(Route::Controller, async |client| {
            let response = client.connection.call(&request, VERSION).await?;
            let [result] = &response.filter_results[..] else {
                return Err(client.connection.malformed("the response does not match the filter"));
            };
            check(result.error_code, result.error_message.as_deref(), "deleting")?;
            for acl in &result.matching_acls {
                check(acl.error_code, acl.error_message.as_deref(), "deleting")?;
            }
            client.parse_acls(result.matching_acls.iter().map(|acl| AclFields {
                resource_type: acl.resource_type,
                name: acl.resource_name.as_str(),
                pattern_type: acl.pattern_type,
                principal: acl.principal.as_str(),
                host: acl.host.as_str(),
                operation: acl.operation,
                permission: acl.permission_type,
            }))
        })
        .await
    }
}

impl Client {
    pub async fn describe_acls(
        &mut self,
        filter: AclFields<Option<&str>>,
    ) -> Result<Vec<Acl>, ClientError> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(filter.resource_type)
            .with_resource_name_filter(codec::optional_text(filter.name))
            .with_pattern_type_filter(filter.pattern_type)
            .with_principal_filter(codec::optional_text(filter.principal))
            .with_host_filter(codec::optional_text(filter.host))
            .with_operation(filter.operation)
            .with_permission_type(filter.permission);
        let response = self.connection.call(&request, VERSION).await?;
        check(response.error_code, response.error_message.as_deref(), "listing")?;
        self.parse_acls(response.resources.iter().flat_map(|resource| {
            resource.acls.iter().map(|acl| AclFields {
                resource_type: resource.resource_type,
                name: resource.resource_name.as_str(),
                pattern_type: resource.pattern_type,
                principal: acl.principal.as_str(),
                host: acl.host.as_str(),
                operation: acl.operation,
                permission: acl.permission_type,
            })
        }))
    }

    fn parse_acls<'a>(
        &self,
        acls: impl Iterator<Item = AclFields<&'a str>>,
    ) -> Result<Vec<Acl>, ClientError> {
        let acls: Result<_, _> = acls.map(Acl::from_fields).collect();
        acls.map_err(|error| self.connection.malformed(error.to_string()))
    }
}

fn check(code: i16, message: Option<&str>, action: &str) -> Result<(), ClientError> {
    ClientError::check(code, message, || format!("{action} ACLs"))
}
