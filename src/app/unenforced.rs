//! Metadata inherited from Kafka that Highwater does not enforce. ACLs without an authorizer fail
//! startup unless the operator allows them to go unenforced; everything else is logged.

use std::sync::Arc;

use highwater_broker::Broker;
use highwater_config::{
    ALLOW_UNENFORCED_ACLS, BrokerSettings, Overrides, STANDARD_AUTHORIZER, SchemaValidation,
    ineffective_overrides, reject_restart_only, table,
};
use highwater_metadata::etcd::Incarnation;
use highwater_metadata::{ConfigResource, Image, OpenMetadataError};
use highwater_observe::warn;
use highwater_security::quota::{Quota, QuotaKey};
use highwater_storage::METADATA_DIRECTORY;

/// Limits the warnings about topic and group configs, since every topic could cause one.
const RESOURCE_WARNINGS_MAX: usize = 20;

pub(super) fn reject_acls(
    settings: &BrokerSettings,
    image: &Image,
) -> Result<(), OpenMetadataError> {
    let Some(refusal) = acl_refusal(settings, image) else { return Ok(()) };
    let directory = settings.metadata_log_dir.join(METADATA_DIRECTORY);
    Err(OpenMetadataError::CannotServe { directory, refusals: vec![refusal] })
}

/// Makes a broker without an authorizer leave its cluster once that has ACLs. It is then refused
/// when it joins again.
pub(super) fn leave_on_acls(broker: &Broker, incarnation: Arc<Incarnation>) {
    let settings = BrokerSettings::clone(&broker.settings);
    if settings.enforces_acls() || settings.allows_unenforced_acls() {
        return;
    }
    let check = move |image: &Image| {
        acl_refusal(&settings, image).inspect(|refusal| incarnation.step_down(refusal));
    };
    let check_change = check.clone();
    broker.metadata.subscribe(Box::new(move |_, new| check_change(new)));
    check(&broker.metadata.image());
}

fn acl_refusal(settings: &BrokerSettings, image: &Image) -> Option<String> {
    if settings.enforces_acls() {
        return image.unreadable_acls().next().map(|id| {
            format!(
                "the ACL {id} has a resource type, pattern type, operation or permission that this \
                 release cannot enforce. Remove it in Kafka with kafka-acls.sh"
            )
        });
    }
    let acls = image.acl_records().count();
    (acls > 0 && !settings.allows_unenforced_acls()).then(|| {
        format!(
            "the metadata holds {acls} ACLs, but no authorizer is configured: every client could \
             read, write and delete everything. Set authorizer.class.name={STANDARD_AUTHORIZER} to \
             enforce them, or {ALLOW_UNENFORCED_ACLS}=true to accept that"
        )
    })
}

pub(super) fn warn(settings: &BrokerSettings, image: &Image) {
    let acls = image.acl_records().count();
    if acls > 0 && !settings.enforces_acls() {
        warn!(
            acls,
            "ACLs are not enforced: every client may read, write and delete everything \
             ({ALLOW_UNENFORCED_ACLS}=true)"
        );
    }
    warn_about_quotas(image);
    for resource in [ConfigResource::Broker(settings.node_id), ConfigResource::ClusterDefault] {
        let overrides = image.overrides(&resource);
        let mut ignored = Overrides::clone(&overrides);
        ignored.retain(|key, _| !table::broker(key).is_some_and(|row| row.is_per_listener()));
        if let Err(error) = reject_restart_only(&Overrides::new(), &ignored) {
            warn!("ignoring per-broker listener configs stored in the metadata: {error}");
        }
        for warning in ineffective_overrides(settings, &overrides, table::broker) {
            warn!(?resource, "dynamic config {warning}");
        }
    }
    warn_about_resources(settings, image);
    if settings.gateway_listen().is_none() {
        warn_about_schema_validation(image);
    }
}

fn warn_about_schema_validation(image: &Image) {
    let validating =
        image.configs.iter().filter(|(_, overrides)| SchemaValidation::of(overrides).is_some());
    for (resource, _) in validating.take(RESOURCE_WARNINGS_MAX) {
        warn!(
            ?resource,
            "the topic validates schemas, but the gateway is disabled; its records are rejected"
        );
    }
}

/// Kafka accepts some quotas that are rejected here, such as those for a host name.
fn warn_about_quotas(image: &Image) {
    let invalid = image.quotas().filter_map(|Quota { entity, key, value }| {
        Some((QuotaKey::validate(&entity, &key, value).err()?.to_string(), entity))
    });
    for (reason, entity) in invalid.take(RESOURCE_WARNINGS_MAX) {
        warn!(%entity, ?reason, "a client quota in the metadata is not enforced");
    }
}

fn warn_about_resources(settings: &BrokerSettings, image: &Image) {
    let mut warnings = image.configs.iter().flat_map(|(resource, overrides)| {
        let warnings = match resource {
            ConfigResource::Topic(_) => ineffective_overrides(settings, overrides, table::topic),
            ConfigResource::Group(_) => ineffective_overrides(settings, overrides, table::group),
            _ => Vec::new(),
        };
        warnings.into_iter().map(move |warning| (resource, warning))
    });
    for (resource, warning) in warnings.by_ref().take(RESOURCE_WARNINGS_MAX) {
        warn!(?resource, "dynamic config {warning}");
    }
    if warnings.next().is_some() {
        warn!("more topic and group configs have no effect; omitting their warnings");
    }
}
